/* durability.c - see durability.h. */
#include "modules/durable/durability.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/server/loop.h"
#include "core/server/timekeeping.h"
#include "modules/durable/options.h"

#define PROGRESS_MS 1000

_Static_assert((int)CONFIG_SYNC_ALWAYS == LOG_SYNC_ALWAYS &&
                   (int)CONFIG_SYNC_INTERVAL == LOG_SYNC_INTERVAL &&
                   (int)CONFIG_SYNC_NEVER == LOG_SYNC_NEVER,
               "persistence.sync is passed on as it is");

struct durability {
    struct server *server;
    uv_async_t ended; /* from the recovery thread */
    uv_timer_t progress;
    int n_closing;
    pthread_t thread;
    bool recovering;                /* the thread has not been joined */
    uint64_t seen_entries, seen_ns; /* when progress was said last */
    void (*over)(struct server *server, int rc, const struct error *error);
    int rc; /* the thread's, until it is joined */
    struct error error;
};

/* ---- opening --------------------------------------------------------------------------------- */

/* The node cannot go on.  Most often the log cannot be written any more: what the kernel kept of it
 * is unknown, so nothing may be answered from here on.  Whoever calls may hold locks. */
static void on_fatal(void *arg, const struct error *error)
{
    (void)arg;
    LOG_ERROR("persistence", "%s; the node ends at once", error->text);
    fprintf(stderr, "loomcache: %s\n", error->text);
    fflush(stderr);
    _exit(DURABILITY_EXIT);
}

static int open_replica(struct server *server, struct error *error)
{
    const struct config *config = server->config;
    const struct durable_config *own = durable_config(config);
    const struct replica_settings settings = {.dir = own->persistence.dir,
                                              .node_id = config->node.id,
                                              .n_groups = own->groups,
                                              .sync = (enum log_sync)own->persistence.sync,
                                              .interval_ms = own->persistence.interval_ms,
                                              .segment_bytes = own->persistence.segment_bytes,
                                              .reserve_bytes = own->persistence.reserve_bytes,
                                              .retain_ms = own->persistence.retain_ms,
                                              .retain_bytes = own->persistence.retain_bytes,
                                              .snapshot_entries = own->snapshot.entries,
                                              .snapshot_memory_bytes = own->snapshot.memory_bytes,
                                              .snapshot_rate_bytes = own->snapshot.rate_bytes,
                                              .fatal = on_fatal,
                                              .arg = server};

    return replica_open(&settings, server->store, &server->replica, error);
}

int durability_open(struct server *server, struct error *error)
{
    struct durability *d;

    if (!server->config->server.persistence_enabled) return 0;
    d = mem_zalloc(MEM_OTHER, sizeof *d);
    if (d == NULL) return error_set(error, LOOM_E_NOMEM, "no memory for the recovery");
    d->server = server;
    server->durability = d;
    return open_replica(server, error);
}

void durability_gate(struct server *server, bool closed)
{
    if (server->replica == NULL) return;
    for (uint32_t i = 0; i < server->n_loops; i++)
        METRIC_SET(server->loops[i]->executor.loading, closed);
}

void durability_apply(struct server *server)
{
    const struct durable_config *own = durable_config(server->config);

    if (server->replica == NULL || !replica_ready(server->replica)) return;
    replica_set_sync(server->replica, (enum log_sync)own->persistence.sync,
                     own->persistence.interval_ms);
    replica_set_snapshot_entries(server->replica, own->snapshot.entries);
}

/* ---- progress -------------------------------------------------------------------------------- */

const char *durability_phase(enum replica_phase phase)
{
    switch (phase) {
    case REPLICA_OPENING: return "opening";
    case REPLICA_LOADING: return "loading a snapshot";
    case REPLICA_REPLAYING: return "replaying the log";
    case REPLICA_READY: return "ready";
    case REPLICA_FAILED: return "failed";
    case REPLICA_CLOSED: return "closed";
    }
    return "unknown";
}

static void on_progress(uv_timer_t *timer)
{
    struct durability *d = timer->data;
    struct replica_status status;
    uint64_t now_ns = clock_monotonic_ns(), entries, ns = now_ns - d->seen_ns;

    replica_status(d->server->replica, &status);
    entries = status.replayed_entries - d->seen_entries;
    d->seen_entries = status.replayed_entries;
    d->seen_ns = now_ns;
    LOG_INFO("persistence",
             "%s: %u %%, %" PRIu64 " of %" PRIu64 " MiB, %" PRIu64 " entries, %.0f entries/s",
             durability_phase(status.phase), status.percent, status.done_bytes >> 20,
             status.all_bytes >> 20, status.replayed_entries,
             ns == 0 ? 0.0 : (double)entries * 1e9 / (double)ns);
}

static void say_recovered(const struct durability *d)
{
    const struct server *server = d->server;
    struct replica_status status;
    struct partition_stats stats;

    replica_status(server->replica, &status);
    store_stats(server->store, &stats);
    LOG_INFO("persistence",
             "the data are there: %" PRIu64 " items in %u group%s, persistence.dir = %s",
             stats.n_items, status.n_groups, status.n_groups == 1 ? "" : "s",
             durable_config(server->config)->persistence.dir);
}

/* ---- the recovery thread --------------------------------------------------------------------- */

static void *recover(void *arg)
{
    struct durability *d = arg;

    d->rc = replica_recover(d->server->replica, &d->error);
    uv_async_send(&d->ended);
    return NULL;
}

static void on_ended(uv_async_t *ended)
{
    struct durability *d = ended->data;
    struct server *server = d->server;

    if (!d->recovering) return;
    pthread_join(d->thread, NULL);
    d->recovering = false;
    uv_timer_stop(&d->progress);
    if (d->rc == 0) {
        timekeeping_resume(server);
        say_recovered(d);
    }
    d->over(server, d->rc, &d->error);
}

int durability_recover(struct server *server,
                       void (*over)(struct server *server, int rc, const struct error *error),
                       struct error *error)
{
    struct durability *d = server->durability;
    int rc;

    if (server->replica == NULL) return 0;
    rc = uv_async_init(&server->uv, &d->ended, on_ended);
    if (rc != 0) return error_set(error, LOOM_E_IO, "no event loop: %s", uv_strerror(rc));
    uv_timer_init(&server->uv, &d->progress);
    d->ended.data = d->progress.data = d;
    d->n_closing = 2;
    d->over = over;
    d->seen_ns = clock_monotonic_ns();
    if (pthread_create(&d->thread, NULL, recover, d) != 0)
        return error_set(error, LOOM_E_IO, "cannot start the recovery: the limit on threads?");
    d->recovering = true;
    uv_timer_start(&d->progress, on_progress, PROGRESS_MS, PROGRESS_MS);
    return 0;
}

bool durability_recovering(const struct server *server)
{
    return server->durability != NULL && server->durability->recovering;
}

void durability_cancel(struct server *server)
{
    if (durability_recovering(server)) replica_cancel(server->replica);
}

/* ---- closing --------------------------------------------------------------------------------- */

static void on_closed(uv_handle_t *handle)
{
    struct durability *d = handle->data;

    if (--d->n_closing == 0) mem_free(MEM_OTHER, d);
}

void durability_close(struct server *server)
{
    struct durability *d = server->durability;

    if (d == NULL) return;
    if (d->recovering) {
        replica_cancel(server->replica);
        pthread_join(d->thread, NULL);
        d->recovering = false;
    }
    if (server->replica != NULL) replica_close(server->replica);
    server->replica = NULL;
    server->durability = NULL;
    if (d->n_closing == 0) {
        mem_free(MEM_OTHER, d);
        return;
    }
    uv_close((uv_handle_t *)&d->ended, on_closed);
    uv_close((uv_handle_t *)&d->progress, on_closed);
}
