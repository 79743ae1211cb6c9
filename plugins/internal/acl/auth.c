/* This file authenticates connections and authorizes their commands. It implements the interface in
 * core/server/login.h.
 *
 * A connection whose user has all permissions is not checked again until the node's lease on the
 * ACL state (acl.h) expires or auth_sweep() resets it.
 *
 * Thread: the connection's I/O thread. */
#include <stdio.h>
#include <string.h>

#include "core/command/arguments.h"
#include "core/command/transaction.h"
#include "core/command/unit.h"
#include "core/server/audit.h"
#include "core/server/client_ops.h"
#include "core/server/conn_filter.h"
#include "core/server/conn_requests.h"
#include "core/server/conn_unauth.h"
#include "core/server/module.h"
#include "plugins/internal/acl/acl.h"
#include "plugins/internal/acl/password.h"
#include "plugins/internal/acl/unconfirmed.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/conn_describe.h"

#define CLIENT_BYTES 768
#define ERROR_BYTES (REFUSAL_TEXT_BYTES + 16)
/* Diagnosis waits at most this long for a lease, whatever cluster.wait is. */
#define DIAGNOSIS_WAIT_NS UINT64_C(3000000000)
/* This value of authorize_from_ns marks a call that the last known users have authorized. It is in
 * the past, so the next call is checked again. */
#define AUTHORIZED_UNCONFIRMED 1u

static const char needs_own_credential[] = USERS_UNCONFIRMED
    ": this command needs a credential from this node's own configuration. Use server.requirepass "
    "or [users], or add one and send SIGHUP";

/* ---- a connection's user --------------------------------------------------------------------- */

/* conn_set_user() sets the connection's user and takes over the caller's reference. A NULL user
 * clears it. */
static void conn_set_user(struct conn *conn, struct user *user)
{
    struct user *previous = conn->login.user;

    pthread_mutex_lock(&conn->loop->conns_lock);
    conn->login.user = user;
    conn->login.name = user != NULL ? user->name : NULL;
    pthread_mutex_unlock(&conn->loop->conns_lock);
    conn->session.permissions = user != NULL ? user->limits : NULL;
    conn->session.authorize_from_ns = 0;
    user_drop(previous);
}

/* conn_refresh_user() updates the connection to the current definition of its user. It returns
 * false if that user has been deleted. */
static bool conn_refresh_user(struct acl *acl, struct conn *conn)
{
    uint32_t generation = __atomic_load_n(&acl->user_table.generation, __ATOMIC_ACQUIRE);
    struct conn_login *login = &conn->login;

    if (login->user != NULL && login->generation == generation) return true;
    bool is_local;
    struct user *user = user_table_find(
        &acl->user_table, login->user != NULL ? user_name(login->user) : USER_DEFAULT, &is_local);

    if (user == NULL ||
        (login->user != NULL && user->created_version != login->user->created_version)) {
        user_drop(user);
        return false;
    }
    conn_set_user(conn, user);
    login->generation = generation;
    login->is_local_user = is_local;
    return true;
}

static void auth_end(struct conn *conn)
{
    conn_set_user(conn, NULL);
    conn->login.is_verified = conn->login.is_lookup_pending = false;
    conn->login.fingerprint = 0;
}

/* conn_login_is_stale() returns true if the connection was admitted, with or without a login, while
 * the node's users were unconfirmed, and the current users would not have admitted it in the same
 * way. */
static bool conn_login_is_stale(struct acl *acl, const struct conn *conn)
{
    const struct conn_login *login = &conn->login;

    if (login->is_verified) return false;
    /* A reload may have made the user local. Its new credential must not fall to this client. */
    if (login->is_local_user)
        return login->fingerprint == 0 ? !user_is_open(login->user)
                                       : !user_admits(login->user, login->fingerprint);
    if (login->fingerprint == 0) return user_table_default_is_restricted(&acl->user_table);
    return LOAD_RELAXED(acl->state.version) >= VERSION_FIRST &&
           !user_admits(login->user, login->fingerprint);
}

/* subscriber_may_stay() returns false if the login of a subscriber cannot be trusted any more. A
 * subscriber receives data without sending commands, so it is not checked otherwise. */
static bool subscriber_may_stay(struct acl *acl, struct conn *conn)
{
    bool is_listening = session_is_subscribed(&conn->session) || conn->session.monitors;
    bool is_outdated = !conn->login.is_local_user && LOAD_RELAXED(acl->updates.is_outdated);

    return !conn_login_is_stale(acl, conn) && !(is_listening && is_outdated);
}

static bool modules_keep_client(struct conn *conn)
{
    if (conn->session.permissions == NULL) return true;
    for (uint32_t bits = client_used_slots(conn); bits != 0; bits &= bits - 1) {
        const struct client_ops *ops = client_slot_ops[__builtin_ctz(bits)];

        if (ops->permissions_changed != NULL && !ops->permissions_changed(conn)) return false;
    }
    return true;
}

void auth_sweep(struct acl *acl, struct loop *loop)
{
    for (struct conn *conn = LIST_FIRST(&loop->conns), *next; conn != NULL; conn = next) {
        const struct session *session = &conn->session;

        next = LIST_NEXT(conn, link);
        if (conn->login.is_lookup_pending && conn->filter != NULL) filter_of(conn)->log_in(conn);
        /* A connection without a user is checked at its next command anyway, or it is an internal
         * connection. */
        if (conn->login.user == NULL) continue;
        conn->session.authorize_from_ns = 0;
        if (conn_refresh_user(acl, conn) &&
            (!session->is_subscriber || subscriber_may_stay(acl, conn)) &&
            modules_keep_client(conn))
            continue;
        /* This connection may have sent the ACL update itself, so let it receive its pending
         * replies before it closes. */
        if (conn_has_requests(conn) && conn->blocked == NULL && !session->is_subscriber)
            conn_finish(conn);
        else conn_close(conn, "the client's ACL user was deleted or its access was revoked");
    }
}

/* ---- refusals -------------------------------------------------------------------------------- */

static void record_denial(const struct call *call, struct denial denial)
{
    struct server *server = server_of(call);
    struct audit_event event = {denial.reason == DENIED_AUTH ? AUDIT_LOGIN : AUDIT_ACCESS,
                                AUDIT_DENIED, call->detached ? NULL : call->session,
                                .user = denial.user};
    char client[CLIENT_BYTES];

    /* The script runs from a log entry, and its client may be on another node. */
    if (call->detached) {
        snprintf(client, sizeof client, "cmd=%s user=%.*s", call->command->name,
                 CMD_SHOWN(denial.user, USER_NAME_MAX));
    } else {
        STORE_RELAXED(call->session->last_command, call->command);
        conn_describe(conn_of(call->session), client, sizeof client);
    }
    denial.client = client;
    denials_add(&acl_of(server)->denials, &denial);
    if (denial.reason == DENIED_AUTH) audit_report(server, &event, "wrong password");
    else
        audit_report(server, &event, "%s: %s %.*s", call->command->name,
                     denial_reason_name(denial.reason), CMD_SHOWN(denial.object, 256));
}

static void record_refusal(const struct call *call, const struct refusal *refusal,
                           const char *context)
{
    static const enum denial_reason reasons[] = {[REFUSED_DATABASE] = DENIED_DB,
                                                 [REFUSED_COMMAND] = DENIED_COMMAND,
                                                 [REFUSED_KEY] = DENIED_KEY,
                                                 [REFUSED_PATTERN] = DENIED_KEY,
                                                 [REFUSED_CHANNEL] = DENIED_CHANNEL};

    if (refusal->kind == REFUSED_TIMEOUT) return; /* No rule has denied the command. */
    record_denial(call, (struct denial){reasons[refusal->kind], context, refusal->object,
                                        .user = call->session->permissions->name});
}

static void auth_script_refused(const struct call *script, const struct refusal *refusal)
{
    record_refusal(script, refusal, "lua");
}

/* auth_hold_if_pending() holds the call, and returns true, if earlier replies are still pending. An
 * error reply must not overtake them. */
static bool auth_hold_if_pending(struct call *call)
{
    if (call->session->waiting == SESSION_CLEAR) return false;
    call->session->reply_skip_next = call->silent && !call->session->reply_off;
    call->executor->hooks.hold(call->executor->hooks.arg, call);
    return true;
}

static enum execute_action auth_refuse(struct call *call, const char *error)
{
    if (auth_hold_if_pending(call)) return EXECUTE_HOLD;
    if (!call_ends_multi(call)) {
        reply_error(call->reply, "%s", error);
        return EXECUTE_TAKEN;
    }
    reply_error(call->reply, "EXECABORT Transaction discarded because of: %s", error);
    transaction_free(call->session);
    return EXECUTE_TAKEN;
}

/* auth_postpone() arranges for the call to be retried later and returns true if that is possible. A
 * command that EXEC runs cannot wait. A blocked command is retried by the blocking mechanism
 * instead. */
static bool auth_postpone(struct call *call)
{
    struct conn *conn = conn_of(call->session);

    return !call->locked && call->reply == &conn->loop->reply && conn->blocked == NULL &&
           requests_postpone(call);
}

/* slow_leader_ms() returns for how long a slow command has delayed the renewal of the lease. */
static uint64_t slow_leader_ms(const struct acl *acl)
{
    const struct server *server = acl->server;

    return server->cluster != NULL ? server->broadcast->slow_ms(server->cluster) : 0;
}

/* may_kill_without_lease() returns true for SCRIPT KILL and FUNCTION KILL while a slow command
 * delays the lease. Only they can end that delay, so the last confirmed users authorize them. */
static bool may_kill_without_lease(const struct acl *acl, const struct call *call)
{
    const char *name = call->command->name;

    return (strcmp(name, "script|kill") == 0 || strcmp(name, "function|kill") == 0) &&
           slow_leader_ms(acl) != 0;
}

/* auth_wait_for_lease() handles a call while the node cannot confirm that its users are current. It
 * postpones the call for up to cluster.wait and then refuses it. */
static enum execute_action auth_wait_for_lease(struct acl *acl, struct call *call)
{
    if (!LOAD_RELAXED(acl->server->serving))
        return auth_refuse(call, "LOADING LoomCache is loading the dataset in memory");
    uint32_t busy_after_ms = LOAD_RELAXED(unit_limits.busy_after_ms);

    if (busy_after_ms != 0 && slow_leader_ms(acl) >= busy_after_ms)
        return auth_refuse(call, unit_busy_text(UNIT_COMMAND));
    if (LOAD_RELAXED(acl->state.unconfirmed_ns) < acl->state.wait_ns && auth_postpone(call))
        return EXECUTE_HOLD;
    if (acl_is_in_cache_cluster(acl->server) && LOAD_RELAXED(acl->state.is_provisional))
        return auth_refuse(call, "CLUSTERDOWN this node has not reached a majority of the cluster "
                                 "since its start. Run loomctl cluster status");
    return auth_refuse(call, needs_own_credential);
}

/* ---- commands -------------------------------------------------------------------------------- */

/* may_use_file_users() returns true if a node without a lease may authorize by the users in its own
 * files. That requires that the node has never learned of replicated users. Once the node can query
 * a cluster, commands that access data or pub/sub wait for the result instead. */
static bool may_use_file_users(const struct acl *acl, bool needs_data)
{
    const struct cluster *cluster = acl->server->cluster;

    if (!__atomic_load_n(&acl->state.is_provisional, __ATOMIC_ACQUIRE)) return false;
    /* In cache mode, a command waits for the cluster to form, and would then be executed. */
    if (acl_is_in_cache_cluster(acl->server)) return !needs_data;
    return !needs_data || cluster == NULL || !LOAD_RELAXED(acl->server->serving) ||
           !acl->server->broadcast->is_formed(cluster);
}

bool acl_lacks_lease(const struct server *server)
{
    return LOAD_RELAXED(acl_of(server)->state.unconfirmed_ns) != 0;
}

/* may_use_last_known() returns true if the node has been without a lease for longer than a failover
 * takes, and may therefore fall back on the last users that it knew. */
static bool may_use_last_known(const struct acl *acl)
{
    uint64_t unconfirmed_ns = LOAD_RELAXED(acl->state.unconfirmed_ns);

    return __atomic_load_n(&acl->state.is_last_known, __ATOMIC_ACQUIRE) &&
           (unconfirmed_ns >= acl->state.wait_ns || unconfirmed_ns >= DIAGNOSIS_WAIT_NS);
}

/* may_run_unconfirmed() returns true if the last known users may decide about the call. */
static bool may_run_unconfirmed(struct acl *acl, const struct call *call)
{
    if (!may_use_last_known(acl)) return false;
    enum unconfirmed_use use = unconfirmed_use_of(call->command);

    if (use != UNCONFIRMED_RECOVERY) return use == UNCONFIRMED_DIAGNOSIS;
    /* A revoked user gains nothing from a command that needs no credential at all. */
    struct user *anyone = user_table_open_default(&acl->user_table);
    bool is_open =
        anyone != NULL && permissions_allow(anyone->permissions, call->command, call->argc,
                                            call->argv, call->session->db, &(struct refusal){0});

    user_drop(anyone);
    return is_open;
}

bool auth_is_unconfirmed(const struct call *call)
{
    return call->session->authorize_from_ns == AUTHORIZED_UNCONFIRMED;
}

static bool accesses_data(const struct call *call)
{
    return (call->command->flags & COMMAND_ROUTED) || call_ends_multi(call) ||
           (category_bits(call->command) & LOOM_CATEGORY_PUBSUB);
}

/* refuse_queued() makes `error` the reply of the queued command q, which then does not run. */
static int refuse_queued(struct transaction *t, struct queued *q, const char *error)
{
    char *text = scratch_take(&t->scratch, strlen(error) + 4);

    if (text == NULL) return LOOM_E_NOMEM;
    arguments_drop(q->argc, q->blobs);
    q->blobs = NULL;
    q->argc = 1;
    /* Any command that accesses no data works as a placeholder. */
    q->command = command_find(slice_of("multi", 5));
    q->has_reply = true;
    q->argv[0] = slice_of(text, (size_t)sprintf(text, "-%s\r\n", error));
    return 0;
}

static enum execute_action refuse_by_rules(struct call *call, const struct refusal *refusal)
{
    bool is_denied = refusal->kind != REFUSED_PATTERN && refusal->kind != REFUSED_TIMEOUT;
    char text[REFUSAL_TEXT_BYTES], error[ERROR_BYTES];

    snprintf(error, sizeof error, "%s %s", is_denied ? "NOPERM" : "ERR",
             refusal_text(refusal, call->session->permissions, false, text));
    return auth_refuse(call, error);
}

/* authorize_queued() checks the queued commands again at EXEC, because the permissions may have
 * changed since they were queued. */
static enum execute_action authorize_queued(struct call *call)
{
    static const char *const reasons[] = {
        [REFUSED_DATABASE] = "no permission to access the database",
        [REFUSED_COMMAND] = "no permission to execute the command or subcommand",
        [REFUSED_KEY] = "no permission to touch the specified keys",
        [REFUSED_PATTERN] = "no permission to touch the specified keys",
        [REFUSED_CHANNEL] = "no permission to access one of the channels used as arguments"};
    struct transaction *t = call->session->transaction;
    uint8_t db = call->session->db;
    char error[ERROR_BYTES];
    struct permissions_timer timer = {0};
    struct refusal refusal;

    for (struct queued *q = t->first; q != NULL && !t->aborted; q = q->next) {
        if (q->has_reply) continue;
        if (permissions_allow_timed(call->session->permissions, q->command, q->argc, q->argv, db,
                                    &timer, &refusal)) {
            db = command_db_after(q->command, q->argv, db);
            continue;
        }
        if (refusal.kind == REFUSED_TIMEOUT) return refuse_by_rules(call, &refusal);
        record_refusal(call, &refusal, "multi");
        snprintf(error, sizeof error,
                 "NOPERM ACLs rules changed between the moment the transaction was accumulated and "
                 "the EXEC call. This command is no longer allowed for the following reason: %s",
                 reasons[refusal.kind]);
        if (refuse_queued(t, q, error) != 0) return auth_refuse(call, REQUEST_NO_MEMORY);
    }
    return EXECUTE_NOW;
}

static enum execute_action authorize_permissions(struct call *call)
{
    struct session *session = call->session;
    struct transaction *t = session_in_multi(session) ? session->transaction : NULL;
    uint8_t db = t != NULL && t->selected != 0 ? (uint8_t)(t->selected - 1) : session->db;
    struct refusal refusal;

    if (permissions_allow(session->permissions, call->command, call->argc, call->argv, db,
                          &refusal)) {
        if (t != NULL) t->selected = (uint8_t)(command_db_after(call->command, call->argv, db) + 1);
        return t != NULL && call_ends_multi(call) ? authorize_queued(call) : EXECUTE_NOW;
    }
    if (auth_hold_if_pending(call)) return EXECUTE_HOLD;
    record_refusal(call, &refusal, t != NULL ? "multi" : "toplevel");
    return refuse_by_rules(call, &refusal);
}

/* refuse_unauthenticated() replies NOAUTH and marks the connection as unauthenticated, because its
 * login is no longer valid. If `closes` is true, or the connection is a subscriber, it is closed
 * after the reply. */
static enum execute_action refuse_unauthenticated(struct call *call, bool closes)
{
    struct conn *conn = conn_of(call->session);

    if (auth_hold_if_pending(call)) return EXECUTE_HOLD;
    auth_refuse(call, "NOAUTH Authentication required.");
    conn->session.authenticated = false;
    conn->session.close_after_reply |= closes || conn->session.is_subscriber;
    if (!conn->unauth.listed) unauth_add(conn);
    return EXECUTE_TAKEN;
}

/* auth_authorize() is the executor's hook that authorizes a command. It reads the lease before the
 * users, because the control thread replaces the users before it renews the lease. */
static enum execute_action auth_authorize(struct call *call)
{
    struct conn *conn = conn_of(call->session);
    struct acl *acl = acl_of(conn->loop->server);
    uint64_t until_ns = __atomic_load_n(&acl->state.lease_expiry_ns, __ATOMIC_ACQUIRE);

    if (conn->login.is_trusted) conn->session.authorize_from_ns = ACL_NO_EXPIRY;
    if (conn->login.is_trusted || (call->command->flags & COMMAND_NO_AUTH)) return EXECUTE_NOW;
    if (!conn_refresh_user(acl, conn)) return refuse_unauthenticated(call, true);
    conn->session.authorize_from_ns = 0;
    if (conn->login.is_local_user) until_ns = ACL_NO_EXPIRY;
    if (until_ns == ACL_NO_EXPIRY || clock_monotonic_ns() < until_ns) {
        if (conn_login_is_stale(acl, conn)) return refuse_unauthenticated(call, false);
        conn->login.is_verified = true;
    } else if (may_kill_without_lease(acl, call) || may_run_unconfirmed(acl, call)) {
        if (conn_login_is_stale(acl, conn)) return refuse_unauthenticated(call, false);
        until_ns = conn->session.authorize_from_ns = AUTHORIZED_UNCONFIRMED;
    } else if (!may_use_file_users(acl, accesses_data(call))) {
        if (until_ns != LOAD_RELAXED(acl->state.lease_expiry_ns)) return auth_authorize(call);
        enum execute_action way = auth_wait_for_lease(acl, call);

        conn->session.filtered = false; /* No filter has seen this call yet. */
        return way;
    }
    if (conn->session.permissions != NULL) return authorize_permissions(call);
    conn->session.authorize_from_ns = until_ns;
    return EXECUTE_NOW;
}

static bool auth_permits(const struct call *call)
{
    struct conn *conn = conn_of(call->session);
    struct acl *acl = acl_of(conn->loop->server);
    bool has_lease = acl_state_has_lease(&acl->state, clock_monotonic_ns());

    if (conn->login.is_trusted) return true;
    if (!conn_refresh_user(acl, conn) || conn_login_is_stale(acl, conn)) return false;
    if (!has_lease && !conn->login.is_local_user && !may_use_file_users(acl, false) &&
        !may_kill_without_lease(acl, call))
        return false;
    return conn->session.permissions == NULL ||
           permissions_allow(conn->session.permissions, call->command, call->argc, call->argv,
                             conn->session.db, &(struct refusal){0});
}

/* ---- logins ---------------------------------------------------------------------------------- */

void auth_resume(struct conn *conn, struct user *user, uint64_t fingerprint)
{
    conn_set_user(conn, user);
    /* No user table has generation 0, so the next command looks up the user again. */
    conn->login.generation = 0;
    conn->login.is_verified = conn->login.is_lookup_pending = false;
    conn->login.fingerprint = fingerprint;
    conn->session.authenticated = true;
    unauth_remove(conn);
}

/* conn_log_in() logs the connection in as `user` and takes over the caller's reference. `method`
 * names the credential for the audit log. It returns false if the audit log cannot accept the
 * event. */
static bool conn_log_in(struct conn *conn, struct user *user, uint64_t fingerprint,
                        bool is_verified, const char *method)
{
    const struct audit_event event = {AUDIT_LOGIN, AUDIT_ACCEPTED, &conn->session,
                                      .user = user_name(user)};
    struct acl *acl = acl_of(conn->loop->server);

    if (!audit_report(acl->server, &event, "by %s", method)) {
        user_drop(user);
        return false;
    }
    auth_resume(conn, user, fingerprint);
    conn->login.is_verified = is_verified;
    return true;
}

static bool auth_as(struct conn *conn, struct loom_slice name, const char *method)
{
    struct acl *acl = acl_of(conn->loop->server);
    bool has_lease = acl_state_has_lease(&acl->state, clock_monotonic_ns()), is_local;
    struct user *user = user_table_find(&acl->user_table, name, &is_local);

    if (user != NULL && user->is_on)
        return conn_log_in(conn, user, user_login_fingerprint(user), has_lease || is_local, method);
    user_drop(user);
    conn->login.is_lookup_pending = !has_lease;
    return false;
}

/* attempt_may_begin() applies login throttling. If it returns false, the call has been answered
 * with an error or postponed. */
static bool attempt_may_begin(struct acl *acl, struct call *call, struct loom_slice name,
                              uint64_t key)
{
    const struct audit_event event = {AUDIT_LOGIN, AUDIT_DENIED, call->session, .user = name};
    enum throttle_answer answer = throttle_check(&acl->throttle, key, clock_boot_ms());

    if (answer == THROTTLE_TRY) return true;
    if (answer == THROTTLE_WAIT && auth_postpone(call)) return false;
    audit_report(acl->server, &event, "login throttled: too many failed attempts");
    reply_error(call->reply, "TRYAGAIN login refused: too many failed logins from this address");
    return false;
}

static bool auth_by_password(struct call *call, struct loom_slice name, struct loom_slice password)
{
    struct conn *conn = conn_of(call->session);
    struct acl *acl = acl_of(conn->loop->server);
    bool has_lease = acl_state_has_lease(&acl->state, clock_monotonic_ns()), is_local;
    struct user *user = user_table_find(&acl->user_table, name, &is_local);
    struct sockaddr_storage from = {0};

    conn_peer_address(conn, &from);
    uint64_t key = throttle_key(&acl->throttle, &from, user != NULL ? name : slice_of("", 0));

    /* A client must be able to log in to kill a script. The next lease verifies its login. */
    bool is_unconfirmed = !has_lease && !is_local && !may_use_file_users(acl, user == NULL) &&
                          (user == NULL || slow_leader_ms(acl) == 0);

    if (is_unconfirmed && !may_use_last_known(acl)) {
        auth_wait_for_lease(acl, call);
    } else if (attempt_may_begin(acl, call, name, key)) {
        if (user_accepts_password(user, password)) {
            if (conn_log_in(conn, user, user_password_fingerprint(user, password),
                            has_lease || is_local, "password"))
                return true;
            reply_error(call->reply, AUDIT_REFUSAL);
            return false;
        }
        throttle_count_failure(&acl->throttle, key, clock_boot_ms());
        record_denial(call, (struct denial){DENIED_AUTH, call->locked ? "multi" : "toplevel",
                                            slice_of_text("AUTH"), .user = name});
        /* The majority may know a newer password, so a client must not give this one up. */
        if (is_unconfirmed)
            reply_error(call->reply, USERS_UNCONFIRMED
                        ", and the last known users do not accept this username-password pair");
        else
            reply_error(call->reply,
                        "WRONGPASS invalid username-password pair or user is disabled.");
    }
    user_drop(user);
    return false;
}

static bool auth_user_exists(struct server *server, struct loom_slice name)
{
    struct user *user = user_table_find(&acl_of(server)->user_table, name, NULL);

    user_drop(user);
    return user != NULL;
}

static int auth_set_password(struct server *server, struct error *error)
{
    int rc = user_table_set_password(&acl_of(server)->user_table, "server.requirepass", error);

    update_queue_wake(acl_of(server));
    return rc;
}

const struct login_ops auth_ops = {.as = auth_as,
                                   .by_password = auth_by_password,
                                   .authorize = auth_authorize,
                                   .permits = auth_permits,
                                   .script_refused = auth_script_refused,
                                   .end = auth_end,
                                   .exists = auth_user_exists,
                                   .set_password = auth_set_password,
                                   .hash_password = password_hash};
