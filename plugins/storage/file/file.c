/* This file implements the storage backend "file", which keeps values in a log on a local disk (see
 * value_log.h).
 *
 * Live values use at most three quarters of the capacity. A twelfth is kept free for put() and for
 * compaction. The rest may be dead records. If values are dropped in the order in which they were
 * written, whole segments become dead and nothing is ever copied. */
#include <sys/param.h>
#include <unistd.h>

#include "../common/storage_dir.h"
#include "value_log.h"

#define SEGMENTS 128u /* Number of segments in a full log. Each needs a file descriptor. */
#define SEGMENT_MIN_BYTES (128u << 10)
#define SMALL_BYTES (64u << 20) /* A smaller log has few segments and needs more slack. */
#define WRITE_MAX_BYTES (1u << 20)
#define DIR_OVERHEAD_BYTES (32u << 10)

static uint64_t stored_size(const void *self, uint32_t label_bytes, uint32_t value_bytes)
{
    const struct value_log *log = self;
    uint64_t bytes = record_bytes(label_bytes, value_bytes);

    return bytes + bytes / (log->env->capacity_bytes < SMALL_BYTES ? 2 : 3);
}

static uint64_t headroom_bytes(const struct value_log *log)
{
    return MAX(log->env->capacity_bytes / 12, 4 * reserve_bytes(log));
}

static void put(void *self, struct loom_storage_io *const *ios, size_t n)
{
    struct value_log *log = self;
    uint64_t wanted_bytes = reserve_bytes(log) + log->segment_bytes;
    /* Do not compact between two syncs of a shutdown, because a moved value would be recorded at
     * two addresses. */
    bool may_compact = !log->has_manifest;
    /* The values of this batch must not be moved, because the core does not have their addresses
     * yet. */
    uint64_t first_id = log->fresh.segment != NULL ? log->fresh.segment->id : log->last_id + 1;

    manifest_retire(log);
    append_all(log, &log->fresh, ios, n, reserve_bytes(log));
    for (size_t i = 0; i < n; i++)
        if (ios[i]->result == LOOM_E_NOSPACE)
            wanted_bytes += record_bytes(ios[i]->meta_bytes, ios[i]->value_bytes);
    wanted_bytes = MAX(wanted_bytes, headroom_bytes(log));
    while (may_compact && compact_step(log, wanted_bytes, first_id)) continue;
}

static void remove_values(void *self, struct loom_storage_io *const *ios, size_t n)
{
    if (n > 0) manifest_retire(self);
    for (size_t i = 0; i < n; i++) segment_drop(self, ios[i]);
}

/* tick() starts compaction a little earlier than put() would, so that put() rarely has to
 * compact. */
static bool tick(void *self)
{
    struct value_log *log = self;

    log->n_ticks++;
    if (log->has_manifest) return false;
    for (uint32_t slot = 1; slot < log->slots_end; slot++)
        if (log->slots[slot] != NULL) segment_reap(log, log->slots[slot]);
    return compact_step(log, headroom_bytes(log) + log->segment_bytes, UINT64_MAX);
}

static int sync_log(void *self) { return value_log_manifest_write(self); }

static int recover(void *self, int (*found)(void *to, const struct loom_storage_io *io), void *to)
{
    return value_log_manifest_read(self, found, to);
}

static size_t buffers_bytes(const struct value_log *log)
{
    return BLOCK_BYTES + log->values_out_bytes + 2 * LABELS_BUFFER_BYTES + WINDOW_BYTES;
}

/* fini() deletes the segment files unless a manifest makes them usable for a warm start. */
static void fini(void *self)
{
    struct value_log *log = self;

    if (log->dir_fd < 0) return;
    value_log_close_readers(log);
    append_close(log, &log->fresh);
    append_close(log, &log->survivors);
    for (uint32_t slot = 1; slot < log->slots_end; slot++)
        if (log->slots[slot] != NULL) segment_forget(log, log->slots[slot]);
    if (!log->has_manifest) disk_sweep(log);
    log->host->free(log->host, log->buffers, buffers_bytes(log));
    close(log->dir_fd);
}

static void measure(struct value_log *log, uint64_t capacity_bytes)
{
    uint64_t least = MIN(SEGMENT_MIN_BYTES, capacity_bytes / 32);
    /* Allow for the file system's own metadata: the directory and the extent trees. */
    uint64_t overhead = DIR_OVERHEAD_BYTES + capacity_bytes / 128;

    log->segment_bytes =
        round_up(MIN(MAX(capacity_bytes / SEGMENTS, least + 1), SEGMENT_MAX_BYTES), BLOCK_BYTES);
    log->limit_bytes = capacity_bytes > overhead ? capacity_bytes - overhead : 0;
    log->values_out_bytes = MIN(2 * log->segment_bytes, WRITE_MAX_BYTES);
}

/* begin_empty() deletes the manifest and all segments. It syncs the directory first, so that the
 * old manifest cannot reappear after a power failure. */
static int begin_empty(struct value_log *log)
{
    int rc = disk_remove(log, MANIFEST);

    if (rc == 0 && fsync(log->dir_fd) != 0) rc = value_log_disk_failed(log, "sync", ".");
    return rc != 0 ? rc : disk_sweep(log);
}

static int init(void *self, const struct loom_host *host, const struct loom_storage_env *env)
{
    struct value_log *log = self;
    int rc;

    log->host = host;
    log->env = env;
    log->dir_fd = -1;
    log->n_written =
        host->counter(host, "written_bytes", "Bytes written to disk, including compaction.");
    log->n_compacted = host->counter(host, "compacted_bytes",
                                     "Bytes of values and labels that compaction has moved.");
    log->n_errors = host->counter(host, "errors", "Failed system calls and detected corruption.");
    log->disk_gauge =
        host->gauge(host, "disk_bytes", "Size of the segment files, including dead values.");
    log->segments_gauge =
        host->gauge(host, "segments", "Number of segments. Each keeps one file open.");
    if (env->capacity_bytes == 0) return 0;
    if ((rc = storage_dir_check_version(host, log->dir, MANIFEST)) != 0) return rc;
    measure(log, env->capacity_bytes);
    if ((log->buffers = host->alloc(host, buffers_bytes(log))) == NULL) return LOOM_E_NOMEM;
    log->values_out = log->buffers + -(uintptr_t)log->buffers % BLOCK_BYTES;
    log->labels_out = log->values_out + log->values_out_bytes;
    log->labels_in = log->labels_out + LABELS_BUFFER_BYTES;
    log->window = log->labels_in + LABELS_BUFFER_BYTES;
    log->has_manifest = env->is_warm;
    rc = log->dir_fd = storage_dir_open(host, log->dir);
    if (rc >= 0 && !env->is_warm && (rc = begin_empty(log)) != 0) {
        host->set_error(
            host, rc, "dir",
            "cannot delete the values of the previous run; see the server log for the cause");
        close(log->dir_fd);
    }
    if (rc < 0) host->free(host, log->buffers, buffers_bytes(log));
    return MIN(rc, 0);
}

static int validate_options(const void *self, const struct loom_host *host)
{
    return storage_dir_check(host, ((const struct value_log *)self)->dir);
}

static const struct loom_option options[] = {
    STORAGE_DIR_OPTION(struct value_log, dir),
    LOOM_OPTION(BOOL, "direct", struct value_log, is_direct, "false", 0, 0,
                "Whether values bypass the page cache (O_DIRECT), if the file system supports it."),
    LOOM_OPTION_END};

static const struct loom_storage_ops ops = {.struct_size = sizeof ops,
                                            .instance_size = sizeof(struct value_log),
                                            .options = options,
                                            .validate_options = validate_options,
                                            .init = init,
                                            .fini = fini,
                                            .put = put,
                                            .get = value_log_get,
                                            .remove = remove_values,
                                            .stored_size = stored_size,
                                            .tick = tick,
                                            .sync = sync_log,
                                            .recover = recover,
                                            .parallel_reads = value_log_parallel_reads,
                                            .try_get = value_log_try_get};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_STORAGE("file",
                                  "stores values in an append-only log on a local disk or SSD",
                                  &ops))
