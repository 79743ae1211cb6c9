/* This file reports the state of the storage backend in INFO, the metrics and /health. */
#include "core/store/tier.h"
#include "plugins/tiering/tiering.h"

static void tell_problems(struct facts *f, const struct tier_status *s)
{
    const char *name = f->server->config->storage.backend;

    if (s->hangs) facts_problem(f, PROBLEM_WARNING, "storage backend %s does not answer", name);
    if (s->write_failure != 0)
        facts_problem(f, PROBLEM_WARNING, "storage backend %s takes no more values: %s", name,
                      s->write_failure == LOOM_E_NOSPACE ? "its disk is full"
                                                         : error_name((int)s->write_failure));
    if (s->read_failure != 0)
        facts_problem(f, PROBLEM_WARNING, "storage backend %s has not given a value back: %s", name,
                      error_name((int)s->read_failure));
}

void tiering_facts(struct facts *f)
{
    bool has_tier = !f->describing && store_has_tier(f->server->store);
    struct tier_status s = {0};

    if (has_tier) tier_status(f->server->store, &s);
    FACT(f, NULL, s.hangs || s.write_failure != 0 || s.read_failure != 0,
         GAUGE("loomcache_storage_failing", "1 while the backend is full, fails or hangs."));
    if (!facts_if(f, has_tier)) return;
    FACT(f, "storage_values", s.n_values,
         GAUGE("loomcache_storage_values", "Values that the storage backend has."));
    FACT(f, "storage_bytes", s.stored_bytes, FACT_SIZE,
         GAUGE("loomcache_storage_bytes", "What they take of the backend."));
    FACT(f, "storage_capacity", s.capacity_bytes, FACT_SIZE,
         GAUGE("loomcache_storage_capacity_bytes",
               "storage.max_stored, or less while the disk has less."));
    FACT(f, "storage_cold_keys", s.n_cold,
         GAUGE("loomcache_storage_cold_keys", "Keys that the eviction policy has given up."));
    FACT(f, "storage_cold_bytes", s.cold_bytes, FACT_SIZE,
         GAUGE("loomcache_storage_cold_bytes", "What they take of the memory."));
    FACT(f, "storage_writes", s.n_writes,
         COUNTER("loomcache_storage_writes_total", "Values that were put into the backend."));
    FACT(f, "storage_written_bytes", s.written_bytes,
         COUNTER("loomcache_storage_written_bytes_total", "Their bytes."));
    FACT(f, "storage_reads", s.n_reads,
         COUNTER("loomcache_storage_reads_total", "Values that were asked of the backend."));
    FACT(f, "storage_read_bytes", s.read_bytes,
         COUNTER("loomcache_storage_read_bytes_total", "Bytes that it gave back."));
    FACT(f, "storage_locked_reads", s.n_locked_reads,
         COUNTER("loomcache_storage_locked_reads_total",
                 "Reads from the backend for which a thread waited with a partition's lock held."));
    for (int i = 0; i < 2; i++)
        FACT(f, i == 0 ? "storage_write_errors" : "storage_read_errors",
             i == 0 ? s.n_write_errors : s.n_read_errors,
             COUNTER("loomcache_storage_errors_total", "Values for which the backend has failed."),
             LABELS("operation", i == 0 ? "write" : "read"));
    tell_problems(f, &s);
}
