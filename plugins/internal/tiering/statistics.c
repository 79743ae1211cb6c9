/* This file reports the state of the storage backend in INFO, the metrics and the doctor. */
#include "plugins/internal/tiering/tier.h"
#include "plugins/internal/tiering/tiering.h"

void tiering_check(struct diagnosis *d)
{
    const char *name = d->server->config->storage.backend;
    struct tier_status s = {0};

    if (store_has_tier(d->server->store)) tier_status(d->server->store, &s);
    if (s.hangs)
        d->report(d, FINDING_BAD, NULL,
                  "storage backend %s timed out: it is not responding. Check its disk", name);
    if (s.write_failure != 0)
        d->report(d, FINDING_BAD, NULL,
                  "storage backend %s cannot store more values: %s. Check its disk", name,
                  s.write_failure == LOOM_E_NOSPACE ? "its disk is full"
                                                    : error_name((int)s.write_failure));
    if (s.read_failure != 0)
        d->report(d, FINDING_BAD, NULL,
                  "storage backend %s failed to read a value: %s. Check its disk", name,
                  error_name((int)s.read_failure));
}

void tiering_statistics(struct statistics_reader *f)
{
    bool has_tier = !f->describing && store_has_tier(f->server->store);
    struct tier_status s = {0};

    if (has_tier) tier_status(f->server->store, &s);
    bool is_failing = s.hangs || s.write_failure != 0 || s.read_failure != 0;

    STATISTIC(
        f, "storage_failing", is_failing,
        GAUGE("loomcache_storage_failing",
              "1 while the storage backend is full, failing or not responding, otherwise 0."));
    if (!statistics_if(f, has_tier)) return;
    STATISTIC(f, "storage_values", s.n_values,
              GAUGE("loomcache_storage_values", "Number of values in the storage backend."));
    STATISTIC(f, "storage_bytes", s.stored_bytes, STATISTIC_SIZE,
              GAUGE("loomcache_storage_bytes",
                    "Bytes that the stored values use in the storage backend."));
    STATISTIC(
        f, "storage_capacity", s.capacity_bytes, STATISTIC_SIZE,
        GAUGE("loomcache_storage_capacity_bytes",
              "Capacity of the storage backend: storage.max_stored, or less while the disk is "
              "short of space."));
    STATISTIC(f, "storage_cold_keys", s.n_cold,
              GAUGE("loomcache_storage_cold_keys",
                    "Number of cold keys, which the eviction policy has "
                    "chosen to keep only in the storage backend."));
    STATISTIC(f, "storage_cold_bytes", s.cold_bytes, STATISTIC_SIZE,
              GAUGE("loomcache_storage_cold_bytes", "Memory that the cold keys still use."));
    STATISTIC(f, "storage_writes", s.n_writes,
              COUNTER("loomcache_storage_writes_total",
                      "Values written to the storage backend, including probes after a failure."));
    STATISTIC(
        f, "storage_written_bytes", s.written_bytes,
        COUNTER("loomcache_storage_written_bytes_total", "Bytes written to the storage backend."));
    STATISTIC(
        f, "storage_reads", s.n_reads,
        COUNTER("loomcache_storage_reads_total", "Values requested from the storage backend."));
    STATISTIC(
        f, "storage_read_bytes", s.read_bytes,
        COUNTER("loomcache_storage_read_bytes_total", "Bytes read from the storage backend."));
    STATISTIC(f, "storage_locked_reads", s.n_locked_reads,
              COUNTER("loomcache_storage_locked_reads_total",
                      "Reads from the storage backend that a thread waited for while it held a "
                      "partition lock."));
    for (int i = 0; i < 2; i++)
        STATISTIC(
            f, i == 0 ? "storage_write_errors" : "storage_read_errors",
            i == 0 ? s.n_write_errors : s.n_read_errors,
            COUNTER("loomcache_storage_errors_total",
                    "Values that the storage backend failed to write or read, including probes."),
            LABELS("operation", i == 0 ? "write" : "read"));
}
