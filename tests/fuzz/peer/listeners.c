/* This file gives the fuzzer's node the real listeners of all broadcast topics. They need a server, so it opens one
 * without ports. The server's only I/O thread is parked while an input runs, because the clock is simulated then. */
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/server/config_core.h"
#include "core/server/loop.h"
#include "core/server/module.h"
#include "plugins/internal/cluster/cache/cache.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/node/node_layer.h"
#include "tests/fuzz/peer/peer_fuzz.h"
#include "tests/kit/store_kit.h"

static struct server host;
static struct cache_mode *idle_mode;
static struct cluster *idle; /* The plugins listen to this cluster, which never starts. */
static sem_t is_parked, may_continue;

static void park(struct loop *loop, void *arg)
{
    (void)loop, (void)arg;
    sem_post(&is_parked);
    while (sem_wait(&may_continue) != 0) continue;
}

/* run_io_thread() lets the I/O thread do everything that has been posted to it. */
static void run_io_thread(bool was_parked)
{
    must(loop_post(host.loops[0], park, NULL) == 0, "the I/O thread takes work", "");
    if (was_parked) sem_post(&may_continue);
    while (sem_wait(&is_parked) != 0) continue;
}

static void load_host_config(struct error *error)
{
    static char path[4096];
    struct config_args args = {.mode = CONFIG_RUN};
    const char *const sets[] = {path,
                                "exporter.plugins=",
                                "health.port=0",
                                "server.threads=1",
                                "server.persistence_enabled=false",
                                "server.keyspace_events=KEAm",
                                "cluster.enabled=no",
                                "storage.max_memory=64MiB"};

    snprintf(path, sizeof path, "plugins.path=%s/plugins", getenv("LOOM_BUILD_DIR"));
    for (size_t i = 0; i < sizeof sets / sizeof *sets; i++) args.sets[args.n_sets++] = sets[i];
    must(config_load(&args, NULL, &host.config, error) == 0, "the server has a configuration", error->text);
}

void listeners_prepare(void)
{
    const struct store_settings store = {.n_partitions = 4, .inline_max = 4096};
    const struct cluster_settings settings = {.host = "idle", .cache_lease_ms = 1000};
    struct error error = {0};

    load_host_config(&error);
    sem_init(&is_parked, 0, 0);
    sem_init(&may_continue, 0, 0);
    TAILQ_INIT(&host.memory_queue.all);
    clock_steady_init(&host.clocks[0], clock_unix_ms(), uv_hrtime() / 1000000, 0);
    server_apply_limits(&host, NULL);
    bool is_open = uv_loop_init(&host.uv) == 0 && (host.store = store_kit_open("fifo", &store, &error)) != NULL &&
                   modules_create(&host, &error) == 0 && modules_start(&host, MODULE_PREPARE, &error) == 0 &&
                   modules_start(&host, MODULE_OPEN, &error) == 0 &&
                   (host.loops[0] = loop_start(&host, 0, &error)) != NULL;

    must(is_open, "the server opens", error.text);
    run_io_thread(false);
    host.n_loops = 1;
    is_open = cache_mode_open(store_kit_open("fifo", &store, &error), "idle", &idle_mode, &error) == 0 &&
              cache_attach(idle_mode, &settings, &idle, &error) == 0;
    host.cluster = idle;
    host.broadcast = &clustering_broadcast;
    must(is_open && modules_start(&host, MODULE_ATTACH, &error) == 0 && modules_start(&host, MODULE_LOAD, &error) == 0,
         "the plugins start", error.text);
    surveys_start(&host);
    cluster_listen(idle, BROADCAST_WAIT, copies_receive, &host);
}

void listeners_attach(struct cluster *c)
{
    for (uint32_t topic = 0; topic < BROADCAST_TOPICS; topic++)
        if (idle->node->listeners[topic].receive != NULL) c->node->listeners[topic] = idle->node->listeners[topic];
    host.cluster = c;
    host.wal_node = c->wal_node;
}

void listeners_detach(void)
{
    host.cluster = idle;
    host.wal_node = NULL;
    run_io_thread(true);
}

/* ---- settings ---------------------------------------------------------------------------------------------------- */

static int accept_record(void *arg, struct loom_slice record, const char *client, struct error *error)
{
    (void)arg, (void)record, (void)client, (void)error;
    return 0;
}

static int pretend_to_apply(void *arg, struct loom_slice record, uint64_t *ret_version, struct error *error)
{
    (void)ret_version;
    return accept_record(arg, record, "", error);
}

static void tick_later(void *arg) { (void)arg; }

void open_lenient_settings(struct settings_protocol *p, struct cluster *c)
{
    const struct settings_hooks hooks = {accept_record, pretend_to_apply, tick_later, NULL, c->settings.replicas};
    struct text files = {0};
    struct error error = {0};

    setting_put(&files, &(struct setting){.name = "name", .value = "1", .file_value = "1"});
    must(settings_protocol_open(p, c, &hooks, &files, &error) == 0 && settings_protocol_restore(p, &error) == 0,
         "the protocol of the settings starts", error.text);
    text_free(&files);
}
