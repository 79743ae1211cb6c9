/* This file maintains this node's copy of the replicated ACL state. See acl.h and README.md.
 *
 * In a cluster, the node reads the state three times per election timeout. The read is
 * linearizable, like the read of a key, so its result was current at some moment after the read was
 * sent. The node relies on the result for one election timeout from the time of sending. This
 * period is the lease. */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/protocol/reply_reader.h"
#include "core/server/conn_requests.h"
#include "plugins/internal/acl/acl.h"
#include "plugins/internal/common/metadata.h"
#include "plugins/internal/disk/disk_bounded.h"

#define READS_PER_LEASE 3u
#define NS_PER_MS 1000000u

/* ---- internal requests ----------------------------------------------------------------------- */

static void acl_request_finish(struct acl_request *request)
{
    struct acl *acl = request->acl;

    __atomic_store_n(&request->state, ACL_REQUEST_DONE, __ATOMIC_RELEASE);
    update_queue_wake(acl);
}

static void acl_request_store_reply(struct acl_request *request, const struct reply *reply)
{
    struct iovec chunk;

    while (!request->reply.failed && reply_iovecs(reply, request->reply.used, &chunk, 1) == 1)
        text_add_bytes(&request->reply, chunk.iov_base, chunk.iov_len);
    if (request->reply.failed) text_free(&request->reply);
}

static void on_acl_request_done(void *acl_request, struct pending_reply *request)
{
    const struct reply reply = pending_reply_peek(request);

    acl_request_store_reply(acl_request, &reply);
    acl_request_finish(acl_request);
}

static void acl_request_submit(struct loop *loop, void *arg)
{
    struct acl_request *request = arg;

    if (requests_submit(loop, request->argc, request->argv, on_acl_request_done, request) != 0)
        acl_request_finish(request);
}

static void acl_request_add_number(struct acl_request *request, uint64_t number)
{
    char *digits = request->numbers[request->argc - 2];

    request->argv[request->argc++] = slice_of(digits, bytes_from_u64(digits, number));
}

static void acl_request_begin(struct acl *acl, struct acl_request *request, const char *verb,
                              uint64_t now_ns)
{
    text_free(&request->reply);
    *request = (struct acl_request){acl,    ACL_REQUEST_SENT,
                                    now_ns, acl->state.fingerprint,
                                    2,      .argv = {{"loom.users", 10}, {verb, 3}}};
    acl_request_add_number(request, request->fingerprint);
}

static void acl_request_send(struct acl_request *request)
{
    if (loop_post(request->acl->server->loops[0], acl_request_submit, request) != 0)
        acl_request_finish(request);
}

/* acl_request_take() returns true if the request has finished. It then marks the request as idle,
 * and the caller may read the reply. */
static bool acl_request_take(struct acl_request *request)
{
    if (__atomic_load_n(&request->state, __ATOMIC_ACQUIRE) != ACL_REQUEST_DONE) return false;
    request->state = ACL_REQUEST_IDLE;
    return true;
}

/* ---- versions -------------------------------------------------------------------------------- */

/* update_users_marker() creates or removes the marker file that records that the log stores users.
 * A starting node needs this information before it has replayed its log or reached another node, to
 * decide whether the users in its own files are authoritative.
 *
 * A member adds the version and the users, because it may have no replica of group 0. After a
 * restart without a majority, they are its last known users. */
static void update_users_marker(struct acl *acl)
{
    struct acl_state *state = &acl->state;
    bool has_users = state->version != 0;
    uint64_t fingerprint = acl->server->cluster != NULL ? state->fingerprint : 0;
    struct text text = {0};

    if (state->data_dir == NULL) state->has_users_marker = has_users;
    if (state->data_dir == NULL ||
        (state->has_users_marker == has_users && state->marker_fingerprint == fingerprint &&
         !state->is_marker_uncertain))
        return;
    if (fingerprint != 0) {
        text_add(&text, "%" PRIu64 " %" PRIu64 "\n", state->version, fingerprint);
        text_add_bytes(&text, state->text.at, state->text.used);
    }
    const struct loom_slice body = has_users ? text_bytes(&text) : slice_of(NULL, 0);
    int rc = text.failed
                 ? -ENOMEM
                 : disk_bounded_save(state->data_dir, STATE_FILE_USERS, body, DISK_BOUNDED_WAIT_MS);

    text_free(&text);
    if (rc != 0 && rc != -ETIMEDOUT) return;
    state->is_marker_uncertain = rc != 0;
    state->has_users_marker = rc == 0 && has_users;
    state->marker_fingerprint = fingerprint;
}

/* write_asked_marker() records that this member has read from the cluster that the log stores no
 * users. From now on, the first ACL update cannot proceed until this member has written its `users`
 * marker. The file distinguishes this member from one that joined later and has not read yet, which
 * also lacks the `users` marker. */
static void write_asked_marker(struct acl_state *state)
{
    if (state->data_dir == NULL || state->has_asked_marker || state->version != 0) return;
    state->has_asked_marker = disk_bounded_save(state->data_dir, STATE_FILE_USERS_ASKED,
                                                slice_of("", 0), DISK_BOUNDED_WAIT_MS) == 0;
}

/* acl_state_install() makes the given version and serialized users active on this node. The caller
 * must hold edit_lock. */
static int acl_state_install(struct acl *acl, uint64_t version, struct loom_slice text)
{
    struct acl_state *state = &acl->state;
    struct text copy = {0};

    text_add_bytes(&copy, text.data, text.len);
    int rc = copy.failed ? LOOM_E_NOMEM
                         : user_table_set_replicated(&acl->user_table,
                                                     version >= VERSION_FIRST ? &text : NULL);

    if (rc != 0) {
        LOG_ERROR("acl", "cannot activate replicated ACL users: version %" PRIu64 ": %s", version,
                  error_name(rc));
        text_free(&copy);
        return rc;
    }
    text_free(&state->text);
    state->text = copy;
    state->fingerprint = acl_state_fingerprint(version, text);
    STORE_RELAXED(state->version, version);
    return 0;
}

/* acl_state_renew_lease() renews the lease. The caller guarantees that the local copy was current
 * at some moment after since_ns. */
static void acl_state_renew_lease(struct acl *acl, uint64_t since_ns)
{
    struct acl_state *state = &acl->state;
    bool is_leased = acl->server->cluster != NULL && state->version != 0;
    uint64_t until_ns = is_leased ? since_ns + state->lease_ns : ACL_NO_EXPIRY;
    uint64_t was_ns = state->lease_expiry_ns;

    /* Until the marker file is written, this node does not announce its version to other nodes. */
    update_users_marker(acl);
    __atomic_store_n(&state->is_last_known, true, __ATOMIC_RELEASE);
    if (was_ns != ACL_NO_EXPIRY && was_ns > until_ns) return;
    STORE_RELAXED(state->unconfirmed_ns, 0);
    __atomic_store_n(&state->lease_expiry_ns, until_ns, __ATOMIC_RELEASE);
    __atomic_store_n(&state->is_provisional, false, __ATOMIC_RELEASE);
    if (was_ns <= clock_monotonic_ns()) requests_wake(acl->server);
}

/* acl_state_apply_reply() processes the reply to a LOOM.USERS GET. It returns false if the reply is
 * an error or cannot be used. */
static bool acl_state_apply_reply(struct acl *acl, const struct acl_request *read)
{
    struct loom_slice rest = text_bytes(&read->reply);
    struct reply_token reply = reply_read(&rest);
    uint64_t version;

    if (reply.type == ':' && reply.n == 0) return true;
    if (reply.type != '$' || !bytes_to_u64(slice_cut(&reply.text, '\n'), &version)) return false;
    /* Ignore the reply if a write by this node has overtaken the read. Otherwise accept it even if
     * its version is older, which happens when an operator has continued the cluster from a replica
     * that lacked the latest entries. */
    if (read->fingerprint != acl->state.fingerprint && version <= acl->state.version) return true;
    pthread_mutex_lock(&acl->user_table.edit_lock);
    int rc = acl_state_install(acl, version, reply.text);

    pthread_mutex_unlock(&acl->user_table.edit_lock);
    return rc == 0;
}

/* acl_state_read_local() reads the ACL state from the local store, without contacting other nodes.
 * It returns false on failure. That state is committed on a standalone node, which calls this only
 * while it has no update in progress. A member calls it at startup, and gets no lease from it. */
static bool acl_state_read_local(struct acl *acl)
{
    struct partition *first = store_partition(acl->server->store, 0);
    struct acl_request read = {.fingerprint = acl->state.fingerprint};
    struct reply reply = {0};

    reply_begin(&reply, 2, 0);
    store_lock(&first->lock);
    acl_state_reply(first->metadata, read.fingerprint, &reply);
    pthread_mutex_unlock(&first->lock);
    if (reply.failed == REPLY_NO_FAILURE) acl_request_store_reply(&read, &reply);
    bool is_applied = acl_state_apply_reply(acl, &read);

    reply_free(&reply);
    text_free(&read.reply);
    return is_applied;
}

/* read_cached_users() completes a read in cache mode. The node's own copy is sufficient there,
 * because an update is acknowledged only after every reachable node has it. */
static void read_cached_users(struct acl *acl, struct acl_request *read)
{
    struct metadata metadata = {0};
    struct reply reply = {0};

    reply_begin(&reply, 2, 0);
    if (acl->server->broadcast->copy_users(acl->server->cluster, &metadata))
        acl_state_reply(&metadata, read->fingerprint, &reply);
    if (reply.failed == REPLY_NO_FAILURE) acl_request_store_reply(read, &reply);
    reply_free(&reply);
    metadata_clear(&metadata);
    acl_request_finish(read);
}

static bool is_read_due(const struct acl_state *state, uint64_t now_ns)
{
    if (state->refresh_after_ns > state->read.sent_ns) return true;
    if (state->lease_expiry_ns == ACL_NO_EXPIRY && state->refresh_after_ns == 0) return false;
    bool is_healthy = acl_state_has_lease(state, now_ns) && state->refresh_after_ns == 0;

    return now_ns >= state->read.sent_ns + state->lease_ns / (is_healthy ? READS_PER_LEASE : 20);
}

bool acl_state_step(struct acl *acl, uint64_t now_ns)
{
    struct acl_state *state = &acl->state;
    struct acl_request *read = &state->read;
    const struct cluster *cluster = acl->server->cluster;

    if (cluster == NULL && state->refresh_after_ns != 0 && acl_state_read_local(acl)) {
        state->refresh_after_ns = 0;
        acl_state_renew_lease(acl, now_ns);
    }
    if (cluster == NULL || !acl->server->broadcast->is_formed(cluster)) return false;
    bool is_renewed = acl_request_take(read) && acl_state_apply_reply(acl, read);

    if (is_renewed) acl_state_renew_lease(acl, read->sent_ns);
    if (is_renewed) write_asked_marker(state);
    if (is_renewed && read->sent_ns >= state->refresh_after_ns) state->refresh_after_ns = 0;
    if (LOAD_RELAXED(read->state) == ACL_REQUEST_IDLE && is_read_due(state, now_ns)) {
        acl_request_begin(acl, read, "get", now_ns);
        if (acl_is_in_cache_cluster(acl->server)) read_cached_users(acl, read);
        else acl_request_send(read);
    }
    return is_renewed;
}

void acl_state_tick(struct server *server, uint64_t every_ms)
{
    struct acl_state *state = &acl_of(server)->state;

    if (!__atomic_load_n(&server->serving, __ATOMIC_ACQUIRE) || server->cluster == NULL ||
        acl_state_has_lease(state, clock_monotonic_ns()))
        return;
    /* A slow command delays the read, but does not mean that the majority is lost. */
    if (server->broadcast->slow_ms(server->cluster) != 0) return;
    if (!LOAD_RELAXED(state->is_provisional) || acl_is_in_cache_cluster(server) ||
        server->broadcast->is_formed(server->cluster))
        __atomic_fetch_add(&state->unconfirmed_ns, every_ms * NS_PER_MS, __ATOMIC_RELAXED);
}

/* ---- updates --------------------------------------------------------------------------------- */

void acl_state_propose(struct acl *acl, struct text *text, uint64_t now_ns)
{
    struct acl_state *state = &acl->state;
    struct acl_request *write = &state->write;
    struct loom_slice old = text_bytes(&state->text), new = text_bytes(text);
    size_t head = 0, tail = 0, most = old.len < new.len ? old.len : new.len;

    text_free(&state->proposed);
    state->proposed = *text;
    *text = (struct text){0};
    acl_request_begin(acl, write, "set", now_ns);
    state->proposed_version = state->version + 1;
    /* A node that does not log its users applies the update directly. */
    if (!user_table_is_logged(&acl->user_table)) {
        if (state->version == 0) state->proposed_version = VERSION_FIRST;
        if (acl_state_install(acl, state->proposed_version, new) == 0)
            text_add(&write->reply, ":1\r\n");
        acl_request_finish(write);
        return;
    }
    while (head < most && old.data[head] == new.data[head]) head++;
    while (head + tail < most && old.data[old.len - tail - 1] == new.data[new.len - tail - 1])
        tail++;
    acl_request_add_number(write, head);
    acl_request_add_number(write, old.len - head - tail);
    write->argv[write->argc++] = slice_of(new.data + head, new.len - head - tail);
    acl_request_send(write);
}

int acl_state_take_result(struct acl *acl, uint64_t *ret_version, struct error *error)
{
    struct acl_state *state = &acl->state;
    struct acl_request *write = &state->write;

    if (!acl_request_take(write)) return LOOM_E_BUSY;
    struct loom_slice rest = text_bytes(&write->reply);
    const struct reply_token reply = reply_read(&rest);

    if (reply.type != ':' || reply.n != 1) {
        if (user_table_is_logged(&acl->user_table)) state->refresh_after_ns = clock_monotonic_ns();
        if (reply.type == ':' && reply.n == 0) return LOOM_E_CANCELLED;
        if (reply.type != '-') return error_set(error, LOOM_E_NOMEM, REQUEST_NO_MEMORY);
        return error_set(error, LOOM_E_STATE, "%.*s", (int)reply.text.len, reply.text.data);
    }
    *ret_version = state->proposed_version;
    /* A read has already installed this version or a later one. */
    if (write->fingerprint != state->fingerprint) return 0;
    pthread_mutex_lock(&acl->user_table.edit_lock);
    int rc = acl_state_install(acl, state->proposed_version, text_bytes(&state->proposed));

    pthread_mutex_unlock(&acl->user_table.edit_lock);
    if (rc == 0) acl_state_renew_lease(acl, write->sent_ns);
    else state->refresh_after_ns = clock_monotonic_ns();
    return 0;
}

/* ---- startup and shutdown -------------------------------------------------------------------- */

static uint64_t setting_ns(const struct config *config, const char *name)
{
    return config_find(config, name)->value.as.integer * NS_PER_MS;
}

int acl_state_open(struct acl *acl, struct error *error)
{
    const struct config *config = acl->server->config;
    struct acl_state *state = &acl->state;
    char path[PATH_MAX];

    if (!user_table_is_logged(&acl->user_table)) return 0;
    if (acl->server->cluster != NULL) {
        state->lease_ns = setting_ns(config, "cluster.election_timeout");
        state->wait_ns = setting_ns(config, "cluster.wait");
    }
    STORE_RELAXED(state->is_provisional, true);
    STORE_RELAXED(state->lease_expiry_ns, 0);
    if (acl_is_in_cache_cluster(acl->server)) return 0;
    state->data_dir = config_find(config, "persistence.dir")->text;
    snprintf(path, sizeof path, "%s/%s", state->data_dir, state_file_name(STATE_FILE_USERS));
    state->has_users_marker = access(path, F_OK) == 0;
    if (!state->has_users_marker && errno != ENOENT)
        return error_set(error, LOOM_E_IO, "cannot access ACL marker file %.300s: %s", path,
                         strerror(errno));
    snprintf(path, sizeof path, "%s/%s", state->data_dir, state_file_name(STATE_FILE_USERS_ASKED));
    state->has_asked_marker = access(path, F_OK) == 0;
    STORE_RELAXED(state->is_provisional, !state->has_users_marker);
    return 0;
}

/* warn_if_file_ignored() warns if the ACL file differs from the replicated users. An operator who
 * has edited the file would otherwise assume that it is active. */
static void warn_if_file_ignored(struct user_table *table)
{
    pthread_mutex_lock(&table->edit_lock);
    bool differs = table->from_file.n != table->replicated.n;

    for (uint32_t i = 0; !differs && i < table->replicated.n; i++)
        differs = !slice_equal(table->from_file.all[i]->line, table->replicated.all[i]->line);
    if (table->has_replicated && differs && *table->path != '\0')
        LOG_WARN("acl",
                 "ACL file ignored: %s differs from the users in the WAL, which take precedence. "
                 "Run ACL LOAD to activate the file, or ACL SAVE to overwrite it",
                 table->path);
    pthread_mutex_unlock(&table->edit_lock);
}

/* With acl.storage = config, the WAL can still have users, for example from a backup. */
static void warn_if_wal_ignored(struct acl *acl)
{
    struct partition *first = store_partition(acl->server->store, 0);

    store_lock(&first->lock);
    bool has_users = first->metadata->users != NULL;

    pthread_mutex_unlock(&first->lock);
    if (has_users)
        LOG_WARN("acl", "ACL users in the WAL ignored: with acl.storage = config, as under the "
                        "launcher, users come only from the configuration. Define them there");
}

/* install_marked_users() activates the users in the body of the marker file, unless the store has
 * newer ones. It returns false if the body is invalid. */
static bool install_marked_users(struct acl *acl, struct loom_slice text)
{
    uint64_t version, fingerprint;

    if (text.len == 0) return acl->state.version != 0; /* The node was standalone. */
    if (!bytes_to_u64(slice_cut(&text, ' '), &version) ||
        !bytes_to_u64(slice_cut(&text, '\n'), &fingerprint) ||
        fingerprint != acl_state_fingerprint(version, text))
        return false;
    acl->state.marker_fingerprint = fingerprint;
    if (version <= acl->state.version) return true;
    pthread_mutex_lock(&acl->user_table.edit_lock);
    int rc = acl_state_install(acl, version, text);

    pthread_mutex_unlock(&acl->user_table.edit_lock);
    return rc == 0;
}

/* load_users_marker() verifies the marker file, and returns true if it is valid. On a member, it
 * also restores the last users that the member knew. */
static bool load_users_marker(struct acl *acl)
{
    const char *dir = acl->state.data_dir;
    struct text body;
    struct error why;
    int rc = state_file_read(disk_real(), dir, STATE_FILE_USERS, &body, &why);

    if (rc == 0 && acl->server->cluster != NULL && !install_marked_users(acl, text_bytes(&body)))
        rc = state_file_corrupt(dir, STATE_FILE_USERS, "it has no usable users", &why);
    text_free(&body);
    if (rc != 0) LOG_ERROR("acl", "%s", why.text);
    acl->state.is_marker_uncertain = rc != 0;
    return rc == 0;
}

int acl_state_load(struct acl *acl, struct error *error)
{
    struct acl_state *state = &acl->state;
    const struct cluster *cluster = acl->server->cluster;

    if (acl->user_table.is_stored_in_config) warn_if_wal_ignored(acl);
    if (state->data_dir == NULL) return 0;
    if (!acl_state_read_local(acl))
        return error_set(error, LOOM_E_CORRUPT, "cannot load the ACL users stored in the WAL");
    bool is_known = state->has_users_marker ? load_users_marker(acl) : state->version != 0;

    if (cluster != NULL) __atomic_store_n(&state->is_last_known, is_known, __ATOMIC_RELEASE);
    warn_if_file_ignored(&acl->user_table);
    bool has_users = state->has_users_marker || state->version != 0;

    /* If a member has the `users-asked` marker but no `users` marker, the log cannot contain users.
     * The first ACL update would have needed this member to write the `users` marker. */
    if (cluster == NULL ||
        (!has_users && state->has_asked_marker && acl->server->broadcast->is_formed(cluster)))
        acl_state_renew_lease(acl, 0);
    else if (has_users) STORE_RELAXED(state->is_provisional, false);
    return 0;
}

void acl_state_close(struct acl_state *state)
{
    text_free(&state->text);
    text_free(&state->proposed);
    text_free(&state->read.reply);
    text_free(&state->write.reply);
}
