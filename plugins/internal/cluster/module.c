/* This file defines the cluster module and its startup and shutdown steps. */
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/server/audit.h"
#include "core/server/process.h"
#include "plugins/internal/cluster/cache/cache.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/membership/cluster_file.h"
#include "plugins/internal/cluster/options.h"
#include "plugins/internal/cluster/settings/settings.h"
#include "plugins/internal/disk/disk_bounded.h"
#include "plugins/internal/tls/api.h"
#include "plugins/internal/wal/options.h"

#define CLOSE_PEERS_MS 3000
/* A silent connection is closed after this many election timeouts. By then new leaders have been
 * elected. */
#define SILENT_ELECTIONS 5u
/* Minimum for that timeout, because a busy machine can be silent for this long. */
#define SILENT_MIN_MS 1000u

static_assert(CLUSTER_PORT_OFFSET == 10000,
              "options.c and the configuration files document this offset as 10000");

/* ---- opening --------------------------------------------------------------------------------- */

/* check_open_peers() refuses to start if other machines could join without authentication. */
static int check_open_peers(const struct config *config, struct error *error)
{
    if (!cluster_config(config)->enabled || !config_cluster_is_open(config) ||
        config->server.allow_open)
        return 0;
    return error_set(
        error, LOOM_E_CONFIG,
        "refused to start with an unprotected peer port: other machines could join this cluster on "
        "port %u, and then read and write without a password. Set [cluster] secret or [tls] peers "
        "= on, or set [server] allow_open = true if the network is trusted",
        config_cluster_port(config));
}

/* clustering_prepare() runs before the data directory is locked, so a refusal changes nothing. */
static int clustering_prepare(struct server *server, struct error *error)
{
    if (!server->config->server.persistence_enabled) return 0;
    return cluster_file_check_protocol(wal_config(server->config)->persistence.dir, error);
}

static int open_cache_mode(struct server *server, struct bus_settings *bus, struct error *error)
{
    struct clustering *own = clustering_of(server);
    uint32_t lease_ms = cluster_config(server->config)->cache_lease_ms;

    cache_make_queue_ops(&own->cache_ops);
    server->request_ops = &own->cache_ops;
    bus->calls = &bus_calls_cache;
    /* Commands wait for a silent owner until its connection closes. */
    bus->silence_ms = lease_ms > SILENT_MIN_MS ? lease_ms : SILENT_MIN_MS;
    return cache_mode_open(server->store, server->config->node.id, &own->cache, error);
}

static int clustering_open(struct server *server, struct error *error)
{
    const struct config *config = server->config;
    struct bus_settings settings = {.server = server, .calls = &bus_calls_cluster};

    if (!cluster_config(config)->enabled) return 0;
    client_view_apply(server, error);
    client_view_start(server);
    if (check_open_peers(config, error) != 0) return error->code;
    server->routes_reads = true;
    server->broadcast = &clustering_broadcast;
    settings.tls = tls_find();
    settings.certificates = server->certificates;
    settings.bind = config_cluster_bind(config);
    settings.has_secret = *cluster_config(config)->secret != '\0';
    settings.port = (uint16_t)config_cluster_port(config);
    settings.silence_ms = SILENT_ELECTIONS * cluster_config(config)->election_timeout_ms;
    if (settings.silence_ms < SILENT_MIN_MS) settings.silence_ms = SILENT_MIN_MS;
    if (config_is_cache(config) && open_cache_mode(server, &settings, error) != 0)
        return error->code;
    return bus_open(&settings, &clustering_of(server)->bus, error);
}

static void report_members(void *server, const char *description)
{
    audit_report(server, &(struct audit_event){AUDIT_MEMBER, .outcome = AUDIT_DONE}, "%s",
                 description);
}

/* restart_process() executes the program again in this process, without flushing anything. It
 * returns only on failure. */
static void restart_process(void)
{
    /* The real path is used because executing /proc/self/exe would rename the process to "exe". */
    char path[PATH_MAX];
    sigset_t none;

    if (process_argv == NULL || uv_exepath(path, &(size_t){sizeof path}) != 0) return;
    /* Unblock all signals, because the new program inherits the calling thread's signal mask. */
    sigemptyset(&none);
    pthread_sigmask(SIG_SETMASK, &none, NULL);
    execv(path, process_argv);
}

static int clustering_join(struct server *server, struct error *error)
{
    const struct config *config = server->config;
    const struct cluster_config *own = cluster_config(config);
    struct bus *bus = clustering_of(server)->bus;
    struct cluster_settings settings = {.client_port = (uint16_t)config_client_port(config),
                                        .sentinel_port = (uint16_t)own->sentinel_port,
                                        .expect = own->expect,
                                        .replicas = own->replicas,
                                        .election_ms = own->election_timeout_ms,
                                        .heartbeat_ms = own->heartbeat_ms,
                                        .wait_ms = own->wait_ms,
                                        .max_staleness_ms = own->max_staleness_ms,
                                        .replace_after_ms = own->replace_after_ms,
                                        .scrub_interval_ms = own->scrub_interval_ms,
                                        .transfer_rate_bytes = own->transfer_rate_bytes,
                                        .cache_lease_ms =
                                            config_is_cache(config) ? own->cache_lease_ms : 0,
                                        .lease = own->lease,
                                        .redirect = own->routing == CONFIG_ROUTING_REDIRECT,
                                        .exec_by_group = own->exec_by_group,
                                        .auto_rejoin = own->auto_rejoin,
                                        .restart = restart_process,
                                        .secret = *own->secret != '\0' ? own->secret : NULL,
                                        .second_secret = own->second_secret,
                                        .wake = bus_wake,
                                        .arg = bus,
                                        .members_changed = report_members,
                                        .owner = server,
                                        .save_file = disk_bounded_save};

    snprintf(settings.labels.zone, MEMBERS_LABEL_BYTES, "%s", own->zone);
    snprintf(settings.labels.machine, MEMBERS_LABEL_BYTES, "%s", own->machine);
    settings.labels.is_reader = own->role == CONFIG_ROLE_READER;
    const struct loom_discovery_ops *discovery =
        config->discovery_plugin != NULL ? config->discovery_plugin->ops : NULL;

    settings.discovers_labels = discovery != NULL && (discovery->hints & LOOM_HINT_LOCATIONS);
    if (bus == NULL) {
        discovery_skip(server);
        return 0;
    }
    /* Start discovery first, because it may supply this node's host name. */
    int rc = discovery_open(server, error);

    if (rc != 0) return rc;
    settings.host = identity_announce(server);
    settings.peer_port = bus_port(bus);
    if (config_is_cache(config))
        rc = cache_attach(clustering_of(server)->cache, &settings, &server->cluster, error);
    else rc = cluster_open(server->wal_node, &settings, &server->cluster, error);
    if (rc == 0) rc = settings_open(server, error);
    if (rc == 0) scaling_publish(server);
    if (rc == 0) rc = bus_attach(bus, server->cluster, error);
    if (rc == 0)
        LOG_INFO("cluster", "cluster address: node %s at %s, peer port %u, client port %u",
                 config->node.id, settings.host, settings.peer_port, settings.client_port);
    return rc;
}

static void clustering_tick(struct server *server, uint64_t every_ms)
{
    (void)every_ms;
    discovery_tick(server);
    faults_tick(server);
    sentinel_tick(server);
    client_view_tick(server);
}

static int clustering_start(struct server *server, struct error *error)
{
    struct bus *bus = clustering_of(server)->bus;

    if (bus == NULL) return 0;
    if (is_replicated(server))
        cluster_listen(server->cluster, BROADCAST_WAIT, copies_receive, server);
    surveys_start(server);
    return settings_start(server, error) != 0 ? error->code : bus_start(bus, error);
}

/* ---- stopping -------------------------------------------------------------------------------- */

static void clustering_cancel(struct server *server)
{
    if (server->cluster != NULL) cluster_forbid_restart(server->cluster);
}

static uint32_t close_peers(struct shutdown *s)
{
    struct bus *bus = clustering_of(s->server)->bus;

    if (bus == NULL) {
        shutdown_set_outcome(s, "this node is the only voter");
        return 0;
    }
    shutdown_set_outcome(s, "peer connections: %u", LOAD_RELAXED(bus_stats(bus)->n_links));
    bus_stop(bus);
    return CLOSE_PEERS_MS;
}

static bool peers_are_closed(struct shutdown *s, bool late)
{
    struct bus *bus = clustering_of(s->server)->bus;

    if (bus == NULL || bus_ended(bus)) return true;
    if (late) shutdown_set_outcome(s, "timed out waiting for the cluster bus thread to exit");
    s->phase_failed = late;
    return false;
}

/* Leadership is transferred before the shutdown phases of the WAL, and peer connections are closed
 * after them. */
static const struct shutdown_phase cluster_phases[] = {
    {SHUTDOWN_DRAIN + 10, "transfer leadership", scaling_begin_stop, scaling_may_stop},
    {SHUTDOWN_CLOSE_CLIENTS + 20, "close peer connections", close_peers, peers_are_closed},
    {0},
};

static void clustering_detach(struct server *server)
{
    settings_stop(server);
    discovery_close(server);
}

static void clustering_halt(struct server *server)
{
    struct bus *bus = clustering_of(server)->bus;

    if (bus == NULL) return;
    bus_stop(bus);
    while (!bus_ended(bus)) uv_sleep(1);
}

static void clustering_close(struct server *server)
{
    settings_close(server);
    if (is_replicated(server)) cluster_close(server->cluster);
    cache_mode_close(clustering_of(server)->cache);
    server->cluster = NULL;
    topology_free(clustering_of(server)->diagnosed);
    bus_close(clustering_of(server)->bus);
}

const struct module cluster_module = {
    .name = "cluster",
    .options = &cluster_options,
    .state_bytes = sizeof(struct clustering),
    .commands = (const struct command *const[]){command_defs_cluster, command_defs_sentinel,
                                                command_defs_wait, NULL},
    .statistics = cluster_statistics,
    .phases = cluster_phases,
    .services = (const struct service[]){{SERVICE_SURVEY,
                                          &(const struct survey_service){surveys_ask_unattended}},
                                         {SERVICE_SETTINGS, &settings_service},
                                         {SERVICE_DISCOVERY, &discovery_service},
                                         {LOOM_EXT_NODE, &identity_extension},
                                         {SERVICE_CLIENT_VIEW, &client_view_service},
                                         {SERVICE_CHECKS, cluster_checks},
                                         {SERVICE_CHECKS, settings_checks},
                                         {0}},
    .check_config = check_open_peers,
    .tick = clustering_tick,
    .start = {[MODULE_PREPARE] = clustering_prepare,
              [MODULE_OPEN] = clustering_open,
              [MODULE_ATTACH] = clustering_join,
              [MODULE_LOAD] = settings_restore,
              [MODULE_SERVE] = clustering_start},
    .surveyed = cross_slot_surveyed,
    .plugins_changed = discovery_swap,
    .stop = {[MODULE_CANCEL] = clustering_cancel,
             [MODULE_DETACH] = clustering_detach,
             [MODULE_HALT] = clustering_halt,
             [MODULE_CLOSE] = clustering_close},
};
