/* This file implements `loomctl status` and `loomctl watch`, from INFO, CONFIG GET and
 * LOOM.DOCTOR. */
#include "tools/loomctl/commands.h"

#include <inttypes.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "core/base/bytes.h"
#include "tools/loomctl/cli/print.h"

#define BAR_CELLS 24
#define WATCH_MS 2000

struct status {
    struct loom_slice node, version, policy; /* All slices are borrowed from the replies. */
    struct loom_slice sync, refusal;         /* sync is empty if the node has no persistence. */
    struct loom_slice loaded; /* Loading progress in percent, or empty once loading has finished. */
    uint64_t uptime_s, items, used_bytes, limit_bytes, rss_bytes, hits, misses, ops_per_s, clients,
        max_clients, evictions, expired, recovery_ms, n_timed, p50_us, p99_us;
    struct loom_slice disk_state;
    bool snapshot_failed, storage_failing, audit_failing, log_failing;
    redisReply *info, *config;
    redisReply *findings; /* This is NULL if the node has refused LOOM.DOCTOR. */
};

/* ---- reading --------------------------------------------------------------------------------- */

static uint64_t number(struct loom_slice info, const char *name)
{
    uint64_t value = 0;

    return bytes_to_u64(link_info_field(info, name), &value) ? value : 0;
}

/* items_of() sums the key counts in the lines "dbN:keys=5,expires=0,...". */
static uint64_t items_of(struct loom_slice info)
{
    uint64_t sum = 0, n;
    char name[16];

    for (int db = 0; db < 16; db++) {
        snprintf(name, sizeof name, "db%d", db);
        if (bytes_to_u64(link_value_in(link_info_field(info, name), "keys", '=', ','), &n))
            sum += n;
    }
    return sum;
}

/* status_read() queries the node. The caller frees the replies, even after a failure. */
static int status_read(struct link *link, struct status *s, struct error *error)
{
    struct loom_slice info;
    int rc = link_ask(link, WORDS("INFO"), &s->info, error);

    if (rc == 0)
        rc =
            link_ask(link, WORDS("CONFIG", "GET", "node.id", "eviction.policy"), &s->config, error);
    if (rc != 0) return rc;
    info = bulk_of(s->info);
    if (s->info->type != REDIS_REPLY_STRING || s->config->type != REDIS_REPLY_ARRAY ||
        link_info_field(info, "loomcache_version").len == 0)
        return error_set(error, LOOM_E_INVALID,
                         "unexpected reply from %s: the server is not a LoomCache node",
                         link->where);
    s->node = link_text(s->config, "node.id");
    s->policy = link_text(s->config, "eviction.policy");
    s->version = link_info_field(info, "loomcache_version");
    s->uptime_s = number(info, "uptime_in_seconds");
    s->items = items_of(info);
    s->used_bytes = number(info, "used_memory_dataset");
    /* If database 0 has a limit of its own, maxmemory is that limit. */
    bool is_divided = link_info_field(info, "node_max_memory").len != 0;

    s->limit_bytes = number(info, is_divided ? "node_max_memory" : "maxmemory");
    s->rss_bytes = number(info, "used_memory_rss");
    s->hits = number(info, "keyspace_hits");
    s->misses = number(info, "keyspace_misses");
    s->ops_per_s = number(info, "instantaneous_ops_per_sec");
    s->clients = number(info, "connected_clients");
    s->max_clients = number(info, "maxclients");
    s->evictions = number(info, "evicted_keys");
    s->expired = number(info, "expired_keys");
    s->sync = link_info_field(info, "wal_sync");
    s->refusal = link_info_field(info, "wal_refusal");
    s->disk_state = link_info_field(info, "disk_state");
    s->storage_failing = number(info, "storage_failing") != 0;
    s->audit_failing = number(info, "audit_failing") != 0;
    s->log_failing = number(info, "log_failing") != 0;
    s->recovery_ms = number(info, "recovery_ms");
    s->loaded = link_info_field(info, "loading_loaded_perc");
    s->snapshot_failed = slice_is(link_info_field(info, "rdb_last_bgsave_status"), "err");
    s->n_timed = number(info, "recent_latency_commands");
    s->p50_us = number(info, "recent_latency_p50_usec");
    s->p99_us = number(info, "recent_latency_p99_usec");
    if (link_ask_for(link, REDIS_REPLY_ARRAY, WORDS("LOOM.DOCTOR", "LOCAL", "LAST"), &s->findings,
                     &(struct error){0}) != 0) {
        freeReplyObject(s->findings);
        s->findings = NULL;
    }
    return 0;
}

/* ---- printing -------------------------------------------------------------------------------- */

static void print_status_json(const struct status *s)
{
    double n_reads = (double)(s->hits + s->misses);
    json_t *status = JSON_OF(
        {"node", json_of_text(s->node)}, {"version", json_of_text(s->version)},
        {"policy", json_of_text(s->policy)}, {"uptime_seconds", json_of_u64(s->uptime_s)},
        {"items", json_of_u64(s->items)}, {"memory_used_bytes", json_of_u64(s->used_bytes)},
        {"memory_limit_bytes", json_of_u64(s->limit_bytes)},
        {"memory_rss_bytes", json_of_u64(s->rss_bytes)}, {"hits", json_of_u64(s->hits)},
        {"misses", json_of_u64(s->misses)},
        {"hit_ratio", n_reads > 0 ? json_of_decimal((double)s->hits / n_reads, 6) : json_null()},
        {"ops_per_second", json_of_u64(s->ops_per_s)}, {"connections", json_of_u64(s->clients)},
        {"connections_limit", json_of_u64(s->max_clients)},
        {"evictions", json_of_u64(s->evictions)}, {"expired", json_of_u64(s->expired)});

    if (s->sync.len > 0)
        status = JSON_WITH(
            status, {"sync", json_of_text(s->sync)}, {"loading", json_boolean(s->loaded.len > 0)},
            {"last_start_ms", json_of_u64(s->recovery_ms)},
            {"snapshot_failed", json_boolean(s->snapshot_failed)},
            {"refusal", json_of_text(s->refusal)}, {"disk_state", json_of_text(s->disk_state)});
    json_t *findings = s->findings != NULL ? json_array() : json_null();

    for (size_t i = 0; s->findings != NULL && i < s->findings->elements; i++)
        json_push(&findings, doctor_finding_json(s->findings->element[i]));
    status = JSON_WITH(status, {"findings", findings},
                       {"latency_p50_us", s->n_timed > 0 ? json_of_u64(s->p50_us) : json_null()},
                       {"latency_p99_us", s->n_timed > 0 ? json_of_u64(s->p99_us) : json_null()});
    print_json(JSON_WITH(status, {"storage_failing", json_boolean(s->storage_failing)},
                         {"audit_failing", json_boolean(s->audit_failing)},
                         {"log_failing", json_boolean(s->log_failing)}));
}

static void print_line(const char *name, struct loom_slice value)
{
    printf("%-12s %s\n", name, PLAIN(128, value));
}

static void print_uptime(uint64_t s)
{
    fputs("uptime       ", stdout);
    if (s >= 86400) printf("%" PRIu64 " d ", s / 86400);
    if (s >= 3600) printf("%" PRIu64 " h ", s / 3600 % 24);
    if (s >= 60) printf("%" PRIu64 " min ", s / 60 % 60);
    printf("%" PRIu64 " s\n", s % 60);
}

static void print_memory(const struct status *s)
{
    const struct printed used = print_bytes(s->used_bytes), rss = print_bytes(s->rss_bytes);
    char bar[BAR_CELLS + 1];
    double share = s->limit_bytes ? (double)s->used_bytes / (double)s->limit_bytes : 0;
    size_t full = share < 1 ? (size_t)(share * BAR_CELLS) : BAR_CELLS;

    if (s->limit_bytes == 0) {
        printf("memory       %s for items, no limit; process %s\n", used.text, rss.text);
        return;
    }
    memset(bar, '.', BAR_CELLS);
    memset(bar, '#', full);
    bar[BAR_CELLS] = '\0';
    printf("memory       [%s] %.1f%%  %s of %s for items; process %s\n", bar, 100 * share,
           used.text, print_bytes(s->limit_bytes).text, rss.text);
}

static void print_disk(const struct status *s)
{
    if (s->sync.len == 0) {
        puts("disk         persistence is disabled (server.persistence_enabled = false)");
    } else if (s->loaded.len > 0) {
        printf("disk         loading data: %s %%\n", PLAIN(512, s->loaded));
    } else {
        printf("disk         sync %s; recovery took %.1f s%s\n", PLAIN(512, s->sync),
               (double)s->recovery_ms / 1000,
               s->snapshot_failed ? "; THE LAST SNAPSHOT FAILED: see the node's log" : "");
        if (s->refusal.len > 0)
            printf("             WRITES ARE REFUSED: %s\n", PLAIN(512, s->refusal));
    }
    if (s->loaded.len > 0 && slice_is(s->disk_state, "stalled"))
        puts("             THE DISK IS STALLED");
    if (s->storage_failing)
        puts("             THE STORAGE BACKEND IS FULL, FAILING OR NOT RESPONDING");
    if (s->audit_failing) puts("             THE AUDIT LOG CANNOT BE WRITTEN");
    if (s->log_failing) puts("             THE SERVER LOG CANNOT BE WRITTEN");
}

static void print_status_text(const struct status *s)
{
    print_line("node", s->node);
    print_line("version", s->version);
    print_uptime(s->uptime_s);
    print_line("policy", s->policy);
    printf("items        %" PRIu64 "\n", s->items);
    print_memory(s);
    if (s->hits + s->misses == 0) puts("hit ratio    - (no reads yet)");
    else
        printf("hit ratio    %.2f%%  (%" PRIu64 " hits, %" PRIu64 " misses)\n",
               100 * (double)s->hits / (double)(s->hits + s->misses), s->hits, s->misses);
    printf("ops/s        %" PRIu64 "\n", s->ops_per_s);
    if (s->n_timed == 0) puts("latency      - (no recent commands)");
    else
        printf("latency      p50 %.3f ms, p99 %.3f ms\n", (double)s->p50_us / 1000,
               (double)s->p99_us / 1000);
    printf("connections  %" PRIu64 " of %" PRIu64 "\n", s->clients, s->max_clients);
    printf("evictions    %" PRIu64 "  (expired: %" PRIu64 ")\n", s->evictions, s->expired);
    print_disk(s);
    if (s->findings == NULL) puts("doctor       - (the node has refused LOOM.DOCTOR)");
    else if (s->findings->elements == 0)
        puts("doctor       no problems found by this node's periodic checks");
    for (size_t i = 0; s->findings != NULL && i < s->findings->elements; i++) {
        fputs(i == 0 ? "doctor       " : "             ", stdout);
        doctor_print_finding(s->findings->element[i]);
    }
}

int status_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct status status = {0};
    int rc = status_read(link, &status, error);

    if (rc == 0 && args->json) print_status_json(&status);
    else if (rc == 0) print_status_text(&status);
    freeReplyObject(status.info);
    freeReplyObject(status.config);
    freeReplyObject(status.findings);
    return rc;
}

/* ---- watch ----------------------------------------------------------------------------------- */

int status_watch(struct link *link, const struct ctl_args *args, struct error *error)
{
    bool screen = !args->json && isatty(STDOUT_FILENO);

    for (uint32_t n = 1;; n++) {
        int rc;
        if (screen) fputs("\033[H\033[2J", stdout);
        rc = status_run(link, args, error);
        if (rc != 0) return rc;
        /* main() reports the error, for example that the reader has closed the pipe. */
        if (fflush(stdout) != 0 || print_json_has_failed()) return 0;
        if (args->count != 0 && n == args->count) return 0;
        poll(NULL, 0, args->interval_ms != 0 ? (int)args->interval_ms : WATCH_MS);
        if (!screen && !args->json) putchar('\n');
    }
}
