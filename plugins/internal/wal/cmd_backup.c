/* This file implements the LOOM.BACKUP command. See cmd_backup.h. */
#include "plugins/internal/wal/cmd_backup.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/server/audit.h"
#include "core/server/cmd_defs.h"
#include "plugins/common/array_sort.h"
#include "plugins/internal/common/disk.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/wal/files/copy_watch.h"
#include "plugins/internal/wal/state/node.h"
#include "plugins/internal/wal/state/sequencer.h"
#include "plugins/internal/wal/wal_plugin.h"

#define NAME_MAX_BYTES 128
#define BARRIER_MS 30000u /* Time that the node may take to catch up with the cluster. */
/* A snapshot is aborted if the node discards a group. A backup starts at most this many. */
#define SNAPSHOTS_MAX 5u

static uint64_t now_ms(void) { return clock_monotonic_ns() / 1000000; }

/* ---- backups in progress --------------------------------------------------------------------- */

static void drop(struct backup *backup)
{
    if (backup->sequence != 0) wal_node_snapshot_unpin(backup->server->wal_node, backup->owner);
    __atomic_fetch_sub(&wal_plugin_of(backup->server)->backups.n, 1, __ATOMIC_RELAXED);
    mem_free(MEM_OTHER, backup->groups);
    *backup = (struct backup){0};
}

/* find() returns the backup of the client with the id owner, or NULL. */
static struct backup *find(struct backups *backups, uint64_t owner)
{
    for (uint32_t i = 0; i < BACKUPS_MAX; i++)
        if (backups->all[i].owner == owner) return &backups->all[i];
    return NULL;
}

/* find_free() returns a free slot, or NULL if all are in use. It reclaims a slot if its lease has
 * expired. */
static struct backup *find_free(struct backups *backups)
{
    for (uint32_t i = 0; i < BACKUPS_MAX; i++) {
        if (backups->all[i].owner != 0 && now_ms() - backups->all[i].touched_ms > BACKUP_LEASE_MS)
            drop(&backups->all[i]);
        if (backups->all[i].owner == 0) return &backups->all[i];
    }
    return NULL;
}

/* find_or_take() returns the client's backup, and creates it if necessary. It returns NULL if
 * BACKUPS_MAX other backups are in progress. */
static struct backup *find_or_take(struct server *server, uint64_t owner, bool is_partial)
{
    struct backups *backups = &wal_plugin_of(server)->backups;
    struct backup *backup = find(backups, owner);

    if (backup == NULL) {
        backup = find_free(backups);
        if (backup == NULL) return NULL;
        *backup = (struct backup){server, .owner = owner, .is_partial = is_partial};
        __atomic_fetch_add(&backups->n, 1, __ATOMIC_RELAXED);
        LOG_INFO("persistence", "backup started: LOOM.BACKUP BEGIN by client %" PRIu64, owner);
    }
    backup->touched_ms = now_ms();
    return backup;
}

void backup_client_gone(struct server *server, uint64_t client_id)
{
    struct backups *backups = &wal_plugin_of(server)->backups;
    struct backup *backup;

    if (__atomic_load_n(&backups->n, __ATOMIC_RELAXED) == 0) return;
    pthread_mutex_lock(&backups->lock);
    backup = find(backups, client_id);
    if (backup != NULL) drop(backup);
    pthread_mutex_unlock(&backups->lock);
}

/* ---- the snapshot's files -------------------------------------------------------------------- */

struct file {
    char name[NAME_MAX_BYTES];
    uint64_t bytes;
};
struct files {
    const char *dir;
    uint64_t sequence;
    struct text all; /* Array of struct file. */
};

/* add_file() adds name to the list if the file belongs to the snapshot. It returns 0 or a negative
 * errno. */
static int add_file(void *arg, const char *name)
{
    struct files *files = arg;
    char path[PATH_MAX];
    struct stat about;

    if (!snapshot_is_of(name, files->sequence)) return 0;
    snprintf(path, sizeof path, "%s/%s", files->dir, name);
    if (stat(path, &about) != 0) return -errno;
    struct file file = {.bytes = (uint64_t)about.st_size};

    snprintf(file.name, sizeof file.name, "%s", name);
    text_add_bytes(&files->all, &file, sizeof file);
    return files->all.failed ? -ENOMEM : 0;
}

static bool is_manifest(const char *name) { return strstr(name, ".manifest") != NULL; }

/* compare_files() sorts the manifest last, in the order in which the files were written. So a copy
 * that contains the manifest is complete. */
static int compare_files(const void *a, const void *b)
{
    const struct file *left = a, *right = b;
    int order = is_manifest(left->name) - is_manifest(right->name);

    return order != 0 ? order : strcmp(left->name, right->name);
}

/* ---- the groups of a cluster member ---------------------------------------------------------- */

static struct backup_group group_now(const struct backup *backup, uint32_t i)
{
    struct wal_node *w = backup->server->wal_node;
    struct backup_group now = {.index = 1};

    if (i >= wal_node_ids_max(w)) return (struct backup_group){0};
    if (!backup->is_partial)
        now.index = wal_node_sequencer(w)->barrier_index(backup->server->cluster, i);
    stall_lock(&w->groups[i].lock);
    now.first_partition = w->groups[i].first_partition;
    now.n_partitions = w->groups[i].n_partitions;
    pthread_mutex_unlock(&w->groups[i].lock);
    return now.n_partitions > 0 ? now : (struct backup_group){0};
}

static int record_groups(struct backup *backup, struct error *error)
{
    if (backup->server->cluster == NULL) return 0;
    if (backup->groups == NULL)
        backup->groups = mem_alloc(MEM_OTHER, WAL_NODE_IDS_MAX * sizeof *backup->groups);
    if (backup->groups == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory");
    for (uint32_t i = 0; i < WAL_NODE_IDS_MAX; i++) backup->groups[i] = group_now(backup, i);
    return 0;
}

/* reply_backup_groups() omits a group that has split since record_groups(), because its file may
 * hold either range. A range only narrows, so an unchanged range is the one in the snapshot. */
static void reply_backup_groups(struct reply *reply, const struct backup *backup)
{
    uint32_t width = HASH_SLOTS / store_n_partitions(backup->server->store), n = 0;

    reply_text(reply, "groups");
    size_t header = reply_later(reply);

    for (uint32_t i = 0; i < WAL_NODE_IDS_MAX; i++) {
        struct backup_group before = backup->groups[i], now = group_now(backup, i);

        if (before.index == 0 || now.index == 0 || now.n_partitions != before.n_partitions)
            continue;
        reply_array(reply, 4);
        reply_int(reply, i);
        reply_int(reply, before.first_partition * width);
        reply_int(reply, before.n_partitions * width);
        reply_int(reply, (int64_t)before.index);
        n++;
    }
    reply_array_at(reply, header, n);
}

/* ---- BEGIN ----------------------------------------------------------------------------------- */

static bool require_persistence(struct call *call)
{
    if (server_of(call)->wal_node != NULL) return true;
    call_error(call, "cannot back up: %s", wal_why_off(server_of(call)));
    return false;
}

/* require_disk() keeps the I/O thread from reading a disk that is known to be stalled. */
static bool require_disk(struct call *call)
{
    if (!require_persistence(call)) return false;
    if (wal_node_disk_fault(server_of(call)->wal_node) != DISK_FAULT_STALLED) return true;
    call_error(call, "cannot back up: the disk is stalled. Use another node, or try again later");
    return false;
}

static void reply_pending(struct call *call)
{
    struct wal_node_status status;

    wal_node_status(server_of(call)->wal_node, &status);
    reply_map(call->reply, 2);
    reply_pair_text(call->reply, "state", "pending");
    reply_pair_int(call->reply, "percent", status.snapshot_running ? status.snapshot_percent : 0);
}

static void reply_ready(struct call *call, const struct backup *backup)
{
    uint64_t sequence = backup->sequence;
    struct files files = {wal_data_dir(server_of(call)), .sequence = sequence};
    int rc = disk_real()->ops->list(disk_real(), files.dir, add_file, &files);
    struct file *all = (void *)files.all.at;
    size_t n = files.all.used / sizeof *all;

    if (rc != 0) {
        call_error(call, "cannot list the snapshot files: %s", strerror(-rc));
    } else {
        array_sort(all, n, sizeof *all, compare_files);
        reply_map(call->reply, 3 + (backup->groups != NULL));
        reply_pair_text(call->reply, "state", "ready");
        reply_pair_int(call->reply, "sequence", (int64_t)sequence);
        reply_text(call->reply, "files");
        reply_array(call->reply, n);
        for (size_t i = 0; i < n; i++) {
            reply_array(call->reply, 2);
            reply_text(call->reply, all[i].name);
            reply_int(call->reply, (int64_t)all[i].bytes);
        }
        if (backup->groups != NULL) reply_backup_groups(call->reply, backup);
    }
    text_free(&files.all);
}

/* catch_up() checks whether this node has every write that any node acknowledged before BEGIN. It
 * returns 0 if so, LOOM_E_TIMEOUT if the node is still catching up, or another code with error
 * set. */
static int catch_up(struct backup *backup, struct error *error)
{
    const struct sequencer *sequencer = wal_node_sequencer(backup->server->wal_node);
    struct cluster *cluster = backup->server->cluster;

    if (backup->barrier == 0) {
        backup->barrier = sequencer->barrier(cluster);
        backup->begun_ms = now_ms();
    }
    if (sequencer->barrier_reached(cluster, backup->barrier)) return 0;
    if (now_ms() - backup->begun_ms < BARRIER_MS) return LOOM_E_TIMEOUT;
    return error_set(error, LOOM_E_STATE,
                     "this node could not catch up with the cluster within %u s. Check with "
                     "`loomctl cluster status` that every group has a leader, or use --partial to "
                     "back up only the data on this node",
                     BARRIER_MS / 1000);
}

/* next_snapshot() returns the value that wal_node_status.snapshots cannot reach without a snapshot
 * that is requested from now on. */
static uint64_t next_snapshot(struct wal_node *wal_node)
{
    struct wal_node_status status;

    wal_node_status(wal_node, &status);
    return status.snapshots + status.snapshot_running + 1;
}

/* advance() takes the next step toward a pinned snapshot without blocking. It returns 0 when the
 * snapshot is pinned, LOOM_E_TIMEOUT while it is not ready, or another code with error set. A
 * snapshot that was already running at BEGIN is too old. Any later one will do, also one of
 * another client, because snapshots may follow each other without a pause. */
static int advance(struct backup *backup, struct error *error)
{
    struct wal_node *wal_node = backup->server->wal_node;
    bool is_member = backup->server->cluster != NULL;
    struct wal_node_status status;
    int rc;

    if (backup->sequence == 0) {
        backup->started |= backup->wanted != 0 && next_snapshot(wal_node) > backup->wanted;
        if (!backup->started) {
            rc = is_member && !backup->is_partial ? catch_up(backup, error) : 0;
            if (rc == 0) rc = record_groups(backup, error);
            if (rc != 0) return rc;
            backup->wanted = next_snapshot(wal_node);
            rc = wal_node_snapshot_start(wal_node, error);
            backup->started = rc == 0;
            return rc == 0 || rc == LOOM_E_BUSY ? LOOM_E_TIMEOUT : rc;
        }
        wal_node_status(wal_node, &status);
        rc = status.snapshots >= backup->wanted ? 0 : wal_node_snapshot_wait(wal_node, 0, error);
        if (rc == LOOM_E_CANCELLED && ++backup->n_aborted < SNAPSHOTS_MAX) {
            backup->started = false;
            backup->wanted = 0;
            return LOOM_E_TIMEOUT;
        }
        if (rc != 0) return rc;
    }
    return wal_node_snapshot_pin(wal_node, backup->owner, backup->sequence, BACKUP_LEASE_MS,
                                 &backup->sequence, error);
}

/* is_recorded() writes BEGIN to the audit log. If that fails, it replies with an error and returns
 * false. A client repeats BEGIN until the snapshot is ready, and only the first call is audited. */
static bool is_recorded(struct call *call, struct backups *backups, bool partial)
{
    const struct audit_event event = {AUDIT_BACKUP, AUDIT_ACCEPTED, .session = call->session};

    pthread_mutex_lock(&backups->lock);
    bool has_begun = find(backups, call->session->id) != NULL;

    pthread_mutex_unlock(&backups->lock);
    if (has_begun ||
        audit_report(server_of(call), &event, "loom.backup|begin%s", partial ? " PARTIAL" : ""))
        return true;
    reply_error(call->reply, AUDIT_REFUSAL);
    return false;
}

static void run_begin(struct call *call)
{
    struct backups *backups = &wal_plugin_of(server_of(call))->backups;
    struct error error = {0};
    struct backup_group groups[WAL_NODE_IDS_MAX];
    struct backup *backup, ready = {0};
    int rc = LOOM_E_LIMIT;
    bool partial = call->argc == 3 && slice_is(call->argv[2], "partial");

    if (!require_disk(call)) return;
    if (call->argc > 3 || (call->argc == 3 && !partial)) {
        call_syntax_error(call);
        return;
    }
    if (!is_recorded(call, backups, partial)) return;
    pthread_mutex_lock(&backups->lock);
    backup = find_or_take(server_of(call), call->session->id, partial);
    if (backup == NULL)
        error_set(&error, rc, "too many backups in progress (limit %u). Try again later",
                  BACKUPS_MAX);
    else rc = advance(backup, &error);
    if (rc == 0) ready = *backup;
    else if (backup != NULL && rc != LOOM_E_TIMEOUT) drop(backup);
    if (ready.groups != NULL) ready.groups = memcpy(groups, ready.groups, sizeof groups);
    pthread_mutex_unlock(&backups->lock);
    if (rc == 0) reply_ready(call, &ready);
    else if (rc == LOOM_E_TIMEOUT) reply_pending(call);
    else call_error(call, "backup failed: %s", *error.text ? error.text : error_name(rc));
}

/* ---- READ, END ------------------------------------------------------------------------------- */

/* may_read() renews the client's lease and returns true if name is a file of its pinned snapshot.
 * Otherwise it replies with an error. */
static bool may_read(struct call *call, const char *name)
{
    struct backups *backups = &wal_plugin_of(server_of(call))->backups;
    const char *why = "no backup is ready on this connection: run LOOM.BACKUP BEGIN first";
    struct backup *backup;

    pthread_mutex_lock(&backups->lock);
    backup = find(backups, call->session->id);
    if (backup != NULL && backup->sequence != 0) {
        why = snapshot_is_of(name, backup->sequence) ? NULL : "this file is not part of the backup";
        backup->touched_ms = now_ms();
        if (why == NULL &&
            wal_node_snapshot_pin(server_of(call)->wal_node, backup->owner, backup->sequence,
                                  BACKUP_LEASE_MS, &backup->sequence, NULL) != 0) {
            drop(backup);
            why = "the backup has expired: run LOOM.BACKUP BEGIN again";
        }
    }
    pthread_mutex_unlock(&backups->lock);
    if (why != NULL) call_error(call, "%s", why);
    return why == NULL;
}

/* read_into() reads up to n bytes at the offset at directly into the reply buffer. The length is
 * computed from the file size in advance and verified after the read. It returns 0 or a negative
 * errno. */
static int read_into(struct reply *reply, int fd, uint64_t at, uint64_t n)
{
    struct disk *disk = disk_real();
    int64_t bytes = disk->ops->size(disk, fd);
    char *to, *body;
    ssize_t got;

    if (bytes < 0) return (int)bytes;
    if (at >= (uint64_t)bytes) n = 0;
    else if (n > (uint64_t)bytes - at) n = (uint64_t)bytes - at;
    to = reply_reserve(reply, n + REPLY_HEAD_BYTES + 2);
    if (to == NULL) return 0; /* The reply is marked as failed, which closes the connection. */
    body = reply_head(to, '$', n);
    got = n == 0 ? 0 : disk_read_all(disk, fd, at, body, n);
    if (got < 0) return (int)got;
    if ((uint64_t)got != n) return -EIO;
    memcpy(body + n, "\r\n", 2);
    reply_commit(reply, body + n + 2);
    return 0;
}

static void run_read(struct call *call)
{
    struct loom_slice given = call->argv[2];
    char name[NAME_MAX_BYTES], path[PATH_MAX];
    uint64_t at, n;
    int fd, rc;

    if (!require_disk(call)) return;
    if (!bytes_to_u64(call->argv[3], &at) || !bytes_to_u64(call->argv[4], &n)) {
        call_error(call, "value is not an integer or out of range");
        return;
    }
    /* A name that is truncated at NAME_MAX_BYTES or at a NUL byte is still checked by
     * may_read(). */
    snprintf(name, sizeof name, "%.*s", (int)(given.len < INT_MAX ? given.len : 0), given.data);
    if (!may_read(call, name)) return;
    snprintf(path, sizeof path, "%s/%s", wal_data_dir(server_of(call)), name);
    fd = copy_watch_disk()->ops->open(copy_watch_disk(), path, DISK_READ);
    rc = fd < 0 ? fd : read_into(call->reply, fd, at, n < BACKUP_READ_MAX ? n : BACKUP_READ_MAX);
    if (fd >= 0) disk_real()->ops->close(disk_real(), fd);
    if (rc != 0) call_error(call, "cannot read backup file %s: %s", name, strerror(-rc));
}

static void run_end(struct call *call)
{
    if (!require_persistence(call)) return;
    if (call->argc > 3 || (call->argc == 3 && !slice_is(call->argv[2], "succeeded"))) {
        call_syntax_error(call);
        return;
    }
    if (call->argc == 3)
        STORE_RELAXED(wal_plugin_of(server_of(call))->backups.succeeded_ms, clock_unix_ms());
    backup_client_gone(server_of(call), call->session->id);
    reply_ok(call->reply);
}

/* ---- the table ------------------------------------------------------------------------------- */

#define DEF(name, run, arity, syntax, summary)                                                     \
    CMD_DEF("loom.backup|" name, run, arity, COMMAND_ADMIN | COMMAND_NO_MULTI, "server", "1.0.0",  \
            syntax, summary)

const struct command cmd_defs_backup[] = {
    DEF("begin", run_begin, -2, "[PARTIAL]",
        "Takes and pins a snapshot for a backup. Returns its files once it is complete."),
    DEF("end", run_end, -2, "[SUCCEEDED]", "Ends the backup and unpins its snapshot."),
    DEF("help", cmd_help, 2, "", "Lists the subcommands."),
    DEF("read", run_read, 5, "name offset count",
        "Returns up to 1 MiB of a file of the pinned snapshot."),
    CMD_END,
};

#undef DEF
