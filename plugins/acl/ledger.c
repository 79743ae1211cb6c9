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

#include "core/base/disk.h"
#include "core/base/log.h"
#include "core/server/conn_requests.h"
#include "plugins/acl/acl.h"

#define MARK_FILE "users"
#define ASKED_FILE "users-asked"
#define READS_PER_LEASE 3u
#define MS 1000000u

/* ---- internal requests ----------------------------------------------------------------------- */

static void errand_end(struct errand *errand)
{
    struct acl *acl = errand->acl;

    __atomic_store_n(&errand->state, ERRAND_DONE, __ATOMIC_RELEASE);
    keeper_wake(acl);
}

static void errand_hear(struct errand *errand, const struct reply *reply)
{
    struct iovec piece;

    while (!errand->said.failed && reply_iovecs(reply, errand->said.used, &piece, 1) == 1)
        text_add_bytes(&errand->said, piece.iov_base, piece.iov_len);
    if (errand->said.failed) text_free(&errand->said);
}

static void on_errand_done(void *errand, struct promise *request)
{
    const struct reply reply = promise_peek_reply(request);

    errand_hear(errand, &reply);
    errand_end(errand);
}

static void errand_submit(struct loop *loop, void *arg)
{
    struct errand *errand = arg;

    if (requests_submit(loop, errand->argc, errand->argv, on_errand_done, errand) != 0)
        errand_end(errand);
}

static void errand_add_number(struct errand *errand, uint64_t number)
{
    char *digits = errand->numbers[errand->argc - 2];

    errand->argv[errand->argc++] = slice_of(digits, bytes_from_u64(digits, number));
}

static void errand_begin(struct acl *acl, struct errand *errand, const char *verb, uint64_t now_ns)
{
    text_free(&errand->said);
    *errand = (struct errand){
        acl, ERRAND_SENT, now_ns, acl->ledger.print, 2, .argv = {{"loom.users", 10}, {verb, 3}}};
    errand_add_number(errand, errand->print);
}

static void errand_send(struct errand *errand)
{
    if (loop_post(errand->acl->server->loops[0], errand_submit, errand) != 0) errand_end(errand);
}

/* acl_request_take() returns true if the request has finished. It then marks the request as idle,
 * and the caller may read the reply. */
static bool errand_take(struct errand *errand)
{
    if (__atomic_load_n(&errand->state, __ATOMIC_ACQUIRE) != ERRAND_DONE) return false;
    errand->state = ERRAND_IDLE;
    return true;
}

/* ---- versions -------------------------------------------------------------------------------- */

/* update_users_marker() creates or removes the marker file that records that the log stores users.
 * A starting node needs this information before it has replayed its log or reached another node, to
 * decide whether the users in its own files are authoritative. */
static int ledger_mark(struct ledger *ledger, bool has_users)
{
    static const char text[] = "The log in this folder keeps users.\n";
    char path[PATH_MAX];
    int rc;

    if (ledger->folder == NULL || ledger->is_marked == has_users) return 0;
    snprintf(path, sizeof path, "%s/" MARK_FILE, ledger->folder);
    if (has_users)
        rc = disk_replace(disk_real(), ledger->folder, MARK_FILE, text, sizeof text - 1, NULL);
    else rc = unlink(path) == 0 || errno == ENOENT ? 0 : -errno;
    if (rc == 0) ledger->is_marked = has_users;
    return rc;
}

/* write_asked_marker() records that this member has read from the cluster that the log stores no
 * users. From now on, the first ACL update cannot proceed until this member has written its `users`
 * marker. The file distinguishes this member from one that joined later and has not read yet, which
 * also lacks the `users` marker. */
static void ledger_note_asked(struct ledger *ledger)
{
    static const char text[] = "This node has asked its cluster for users.\n";

    if (ledger->has_asked || ledger->version != 0) return;
    ledger->has_asked =
        disk_replace(disk_real(), ledger->folder, ASKED_FILE, text, sizeof text - 1, NULL) == 0;
}

/* acl_state_install() makes the given version and serialized users active on this node. The caller
 * must hold edit_lock. */
static int ledger_adopt(struct acl *acl, uint64_t version, struct slice text)
{
    struct ledger *ledger = &acl->ledger;
    struct text copy = {0};

    text_add_bytes(&copy, text.at, text.bytes);
    int rc = copy.failed ? LOOM_E_NOMEM
                         : directory_keep(&acl->directory, version >= VERSION_FIRST ? &text : NULL);

    if (rc != 0) {
        LOG_ERROR("acl", "version %" PRIu64 " of the users cannot be taken over: %s", version,
                  error_name(rc));
        text_free(&copy);
        return rc;
    }
    text_free(&ledger->text);
    ledger->text = copy;
    ledger->print = ledger_print(version, text);
    METRIC_SET(ledger->version, version);
    return 0;
}

/* acl_state_renew_lease() renews the lease. The caller guarantees that the local copy was current
 * at some moment after since_ns. */
static void ledger_trust(struct acl *acl, uint64_t since_ns)
{
    struct ledger *ledger = &acl->ledger;
    bool is_leased = acl->server->cluster != NULL && ledger->version != 0;
    uint64_t until_ns = is_leased ? since_ns + ledger->lease_ns : FOR_EVER;
    uint64_t was_ns = ledger->sure_until_ns;

    /* Until the marker file is written, this node does not announce its version to other nodes. */
    ledger_mark(ledger, ledger->version != 0);
    if (was_ns != FOR_EVER && was_ns > until_ns) return;
    METRIC_SET(ledger->unsure_ns, 0);
    __atomic_store_n(&ledger->sure_until_ns, until_ns, __ATOMIC_RELEASE);
    __atomic_store_n(&ledger->is_provisional, false, __ATOMIC_RELEASE);
    if (was_ns <= clock_monotonic_ns()) requests_wake(acl->server);
}

/* acl_state_apply_reply() processes the reply to a LOOM.USERS GET. It returns false if the reply is
 * an error or cannot be used. */
static bool ledger_hear(struct acl *acl, const struct errand *read)
{
    struct slice rest = text_bytes(&read->said);
    uint64_t version;

    if (slice_is(rest, ":0\r\n")) return true;
    if (rest.bytes == 0 || rest.at[0] != '$') return false;
    ini_take_line(&rest);
    if (!bytes_to_u64(ini_take_line(&rest), &version) || rest.bytes < 2) return false;
    /* Ignore the reply if a write by this node has overtaken the read. Otherwise accept it even if
     * its version is older, which happens when an operator has continued the cluster from a replica
     * that lacked the latest entries. */
    if (read->print != acl->ledger.print && version <= acl->ledger.version) return true;
    pthread_mutex_lock(&acl->directory.edit_lock);
    int rc = ledger_adopt(acl, version, slice_of(rest.at, rest.bytes - 2));

    pthread_mutex_unlock(&acl->directory.edit_lock);
    return rc == 0;
}

/* acl_state_read_local() reads the ACL state from the local store, without contacting other nodes.
 * It returns false on failure. */
static bool ledger_read_here(struct acl *acl)
{
    struct partition *first = store_partition(acl->server->store, 0);
    struct errand read = {.print = acl->ledger.print};
    struct reply reply = {0};

    reply_begin(&reply, 2, 0);
    stall_lock(&first->lock);
    ledger_reply(acl->server->store, read.print, &reply);
    pthread_mutex_unlock(&first->lock);
    if (reply.failed == REPLY_WELL) errand_hear(&read, &reply);
    bool is_heard = ledger_hear(acl, &read);

    reply_free(&reply);
    text_free(&read.said);
    return is_heard;
}

static bool ledger_is_due(const struct ledger *ledger, uint64_t now_ns)
{
    if (ledger->doubted_ns > ledger->read.sent_ns) return true;
    if (ledger->sure_until_ns == FOR_EVER && ledger->doubted_ns == 0) return false;
    bool is_well = ledger_is_sure(ledger, now_ns) && ledger->doubted_ns == 0;

    return now_ns >= ledger->read.sent_ns + ledger->lease_ns / (is_well ? READS_PER_LEASE : 20);
}

bool ledger_step(struct acl *acl, uint64_t now_ns)
{
    struct ledger *ledger = &acl->ledger;
    struct errand *read = &ledger->read;
    const struct cluster *cluster = acl->server->cluster;

    if (cluster == NULL && ledger->doubted_ns != 0 && ledger_read_here(acl)) {
        ledger->doubted_ns = 0;
        ledger_trust(acl, now_ns);
    }
    if (cluster == NULL || !acl->server->broadcast->carries(cluster, BROADCAST_USERS)) return false;
    bool is_renewed = errand_take(read) && ledger_hear(acl, read);

    if (is_renewed) ledger_trust(acl, read->sent_ns);
    if (is_renewed) ledger_note_asked(ledger);
    if (is_renewed && read->sent_ns >= ledger->doubted_ns) ledger->doubted_ns = 0;
    if (METRIC_READ(read->state) == ERRAND_IDLE && ledger_is_due(ledger, now_ns)) {
        errand_begin(acl, read, "get", now_ns);
        errand_send(read);
    }
    return is_renewed;
}

void ledger_tick(struct server *server, uint64_t every_ms)
{
    struct ledger *ledger = &acl_of(server)->ledger;

    if (!__atomic_load_n(&server->serving, __ATOMIC_ACQUIRE) || server->cluster == NULL ||
        ledger_is_sure(ledger, clock_monotonic_ns()))
        return;
    if (!METRIC_READ(ledger->is_provisional) ||
        server->broadcast->carries(server->cluster, BROADCAST_USERS))
        __atomic_fetch_add(&ledger->unsure_ns, every_ms * MS, __ATOMIC_RELAXED);
}

/* ---- updates --------------------------------------------------------------------------------- */

void ledger_propose(struct acl *acl, struct text *text, uint64_t now_ns)
{
    struct ledger *ledger = &acl->ledger;
    struct errand *write = &ledger->write;
    struct slice old = text_bytes(&ledger->text), new = text_bytes(text);
    size_t head = 0, tail = 0, most = old.bytes < new.bytes ? old.bytes : new.bytes;

    text_free(&ledger->proposed);
    ledger->proposed = *text;
    *text = (struct text){0};
    errand_begin(acl, write, "set", now_ns);
    ledger->proposed_version = ledger->version + 1;
    /* An in-memory node has no log, so it applies the update directly. */
    if (ledger->folder == NULL) {
        if (ledger->version == 0) ledger->proposed_version = VERSION_FIRST;
        if (ledger_adopt(acl, ledger->proposed_version, new) == 0) text_add(&write->said, ":1\r\n");
        errand_end(write);
        return;
    }
    while (head < most && old.at[head] == new.at[head]) head++;
    while (head + tail < most && old.at[old.bytes - tail - 1] == new.at[new.bytes - tail - 1])
        tail++;
    errand_add_number(write, head);
    errand_add_number(write, old.bytes - head - tail);
    write->argv[write->argc++] = slice_of(new.at + head, new.bytes - head - tail);
    errand_send(write);
}

int ledger_outcome(struct acl *acl, uint64_t *ret_version, struct error *error)
{
    struct ledger *ledger = &acl->ledger;
    struct errand *write = &ledger->write;

    if (!errand_take(write)) return LOOM_E_BUSY;
    struct slice said = text_bytes(&write->said);

    if (!slice_is(said, ":1\r\n")) {
        if (ledger->folder != NULL) ledger->doubted_ns = clock_monotonic_ns();
        if (slice_is(said, ":0\r\n")) return LOOM_E_CANCELLED;
        if (said.bytes < 3 || said.at[0] != '-')
            return error_set(error, LOOM_E_NOMEM, REQUEST_NO_MEMORY);
        return error_set(error, LOOM_E_STATE, "%.*s", (int)said.bytes - 3, said.at + 1);
    }
    *ret_version = ledger->proposed_version;
    /* A read has already installed this version or a later one. */
    if (write->print != ledger->print) return 0;
    pthread_mutex_lock(&acl->directory.edit_lock);
    int rc = ledger_adopt(acl, ledger->proposed_version, text_bytes(&ledger->proposed));

    pthread_mutex_unlock(&acl->directory.edit_lock);
    if (rc == 0) ledger_trust(acl, write->sent_ns);
    else ledger->doubted_ns = clock_monotonic_ns();
    return 0;
}

/* ---- startup and shutdown -------------------------------------------------------------------- */

static uint64_t setting_ns(const struct config *config, const char *name)
{
    return config_find(config, name)->value.as.whole * MS;
}

int ledger_open(struct acl *acl, struct error *error)
{
    const struct config *config = acl->server->config;
    struct ledger *ledger = &acl->ledger;
    char path[PATH_MAX];

    if (acl->server->log == NULL) return 0;
    ledger->folder = config_find(config, "persistence.dir")->text;
    if (acl->server->cluster != NULL) {
        ledger->lease_ns = setting_ns(config, "cluster.election_timeout");
        ledger->wait_ns = setting_ns(config, "cluster.wait");
    }
    snprintf(path, sizeof path, "%s/" MARK_FILE, ledger->folder);
    ledger->is_marked = access(path, F_OK) == 0;
    if (!ledger->is_marked && errno != ENOENT)
        return error_set(error, LOOM_E_IO, "cannot look for %.300s: %s", path, strerror(errno));
    snprintf(path, sizeof path, "%s/" ASKED_FILE, ledger->folder);
    ledger->has_asked = access(path, F_OK) == 0;
    METRIC_SET(ledger->is_provisional, !ledger->is_marked);
    METRIC_SET(ledger->sure_until_ns, 0);
    return 0;
}

/* warn_if_file_ignored() warns if the ACL file differs from the replicated users. An operator who
 * has edited the file would otherwise assume that it is active. */
static void warn_of_unread(struct directory *d)
{
    pthread_mutex_lock(&d->edit_lock);
    bool differs = d->filed.n != d->kept.n;

    for (uint32_t i = 0; !differs && i < d->kept.n; i++)
        differs = !slice_equal(d->filed.all[i]->line, d->kept.all[i]->line);
    if (d->has_kept && differs && *d->path != '\0')
        LOG_WARN("acl",
                 "the users in force are those that the log keeps, and %s says otherwise: ACL LOAD "
                 "puts the file in force, ACL SAVE overwrites it",
                 d->path);
    pthread_mutex_unlock(&d->edit_lock);
}

int ledger_load(struct acl *acl, struct error *error)
{
    struct ledger *ledger = &acl->ledger;
    const struct cluster *cluster = acl->server->cluster;

    if (ledger->folder == NULL) return 0;
    if (!ledger_read_here(acl))
        return error_set(error, LOOM_E_CORRUPT, "the users that the log keeps cannot be read");
    warn_of_unread(&acl->directory);
    bool has_users = ledger->is_marked || ledger->version != 0;

    /* If a member has the `users-asked` marker but no `users` marker, the log cannot contain users.
     * The first ACL update would have needed this member to write the `users` marker. */
    if (cluster == NULL || (!has_users && ledger->has_asked &&
                            acl->server->broadcast->carries(cluster, BROADCAST_USERS)))
        ledger_trust(acl, 0);
    else if (has_users) METRIC_SET(ledger->is_provisional, false);
    return 0;
}

void ledger_close(struct ledger *ledger)
{
    text_free(&ledger->text);
    text_free(&ledger->proposed);
    text_free(&ledger->read.said);
    text_free(&ledger->write.said);
}
