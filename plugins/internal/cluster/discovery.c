/* This file runs the discovery plugin and selects which of the discovered peers the cluster bus
 * connects to. */
#include <stdio.h>
#include <string.h>

#include "core/base/hash.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/plugin/slow.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/options.h"
#include "plugins/internal/cluster/transport/peer_check.h"

#define FAILURE_LASTS_MS 3000u /* The doctor ignores a failure that a retry ends sooner. */

static_assert(PEERS_MAX <= PEER_CHECK_MAX, "every discovered peer must be validated");

struct discovery_check {
    struct peer_check_input peers[PEERS_MAX];
    const struct loom_peer *found[PEERS_MAX];
    struct peer_check_result results[PEERS_MAX];
    struct cluster_target targets[PEERS_MAX];
};

/* choose_targets() validates the discovered peers, stores the usable peers in v->targets and
 * returns their number. It logs the problems with the others, unless they are the same as for the
 * previous list. */
static size_t choose_targets(struct clustering *c, struct discovery_check *v, const char *self)
{
    size_t n = 0, n_targets = 0;

    for (size_t i = 0; i < c->peers.n; i++) {
        const struct loom_peer *peer = &c->peers.all[i];

        v->found[n] = peer;
        if (strlen(peer->name) < CLUSTER_NAME_BYTES && strlen(peer->host) < CLUSTER_HOST_BYTES)
            v->peers[n++] = (struct peer_check_input){peer->name, peer->host, peer->port};
    }
    peer_check_all(v->peers, n, self, v->results);
    uint64_t hash = c->peers.n - n;

    for (size_t i = 0; i < n; i++)
        hash = hash_key(v->results[i].text, strlen(v->results[i].text), 0, hash);
    bool warn = hash != c->warnings_hash;

    c->warnings_hash = hash;
    for (size_t i = 0; i < n; i++) {
        const struct loom_peer *peer = v->found[i];

        if (warn && *v->results[i].text) LOG_WARN("cluster", "discovery: %s", v->results[i].text);
        /* This node is passed on for its zone and machine. The cluster never connects to itself. */
        if (!peer_check_is_usable(v->results[i].status) && v->results[i].status != PEER_CHECK_SELF)
            continue;
        if (peer->cluster_port != 0 || peer->port <= UINT16_MAX - CLUSTER_PORT_OFFSET) {
            struct cluster_target *target = &v->targets[n_targets++];

            snprintf(target->name, sizeof target->name, "%s", peer->name);
            snprintf(target->host, sizeof target->host, "%s", peer->host);
            snprintf(target->zone, sizeof target->zone, "%s", peer->zone);
            snprintf(target->machine, sizeof target->machine, "%s", peer->machine);
            target->port = peer->cluster_port != 0 ? peer->cluster_port
                                                   : (uint16_t)(peer->port + CLUSTER_PORT_OFFSET);
        } else if (warn) {
            LOG_WARN("cluster",
                     "discovery: cannot derive the peer port of '%s': its client port %u plus %u "
                     "exceeds 65535. The node is ignored until it connects to this node",
                     peer->name, peer->port, CLUSTER_PORT_OFFSET);
        }
    }
    if (warn && n < c->peers.n)
        LOG_WARN("cluster",
                 "discovery: %zu invalid peers ignored: their name is longer than %u bytes, or "
                 "their host longer than %u",
                 c->peers.n - n, CLUSTER_NAME_BYTES - 1, CLUSTER_HOST_BYTES - 1);
    return n_targets;
}

static int update_bus_targets(struct clustering *c, const char *self)
{
    struct discovery_check *v = mem_zalloc(MEM_OTHER, sizeof *v);
    int rc = v ? bus_discovered(c->bus, v->targets, choose_targets(c, v, self)) : LOOM_E_NOMEM;

    mem_free(MEM_OTHER, v);
    return rc;
}

static pthread_mutex_t zone_lock = PTHREAD_MUTEX_INITIALIZER;

static void copy_zone(const struct server *server, char ret[DISCOVERY_ZONE_BYTES])
{
    pthread_mutex_lock(&zone_lock);
    snprintf(ret, DISCOVERY_ZONE_BYTES, "%s", cluster_config(server->config)->zone);
    pthread_mutex_unlock(&zone_lock);
}

/* show_zone() makes HELLO, INFO and CONFIG GET report the zone in which discovery lists this node,
 * unless node.zone is set. */
static void show_zone(struct server *server)
{
    struct clustering *c = clustering_of(server);
    const char *shown = cluster_config(server->config)->zone;

    if (*shown != '\0' && !c->shows_discovered_zone) return;
    for (const struct loom_peer *peer = c->peers.all; peer < c->peers.all + c->peers.n; peer++) {
        if (strcmp(peer->name, server->config->node.id) != 0) continue;
        if (strcmp(peer->zone, shown) == 0) return;
        c->shows_discovered_zone = true;
        LOG_INFO("discovery", "zone discovered: this node is in zone '%s'", peer->zone);
        config_lock(server->config);
        pthread_mutex_lock(&zone_lock);
        config_correct_text(server->config, "node.zone", peer->zone, NULL);
        pthread_mutex_unlock(&zone_lock);
        config_unlock(server->config);
        return;
    }
}

static void set_discovery_failure(struct clustering *c, const char *message)
{
    pthread_mutex_lock(&c->failure_lock);
    snprintf(c->discovery_failure, sizeof c->discovery_failure, "%s", message);
    pthread_mutex_unlock(&c->failure_lock);
}

void discovery_diagnose(struct diagnosis *d)
{
    struct clustering *c = clustering_of(d->server);

    pthread_mutex_lock(&c->failure_lock);
    if (*c->discovery_failure != '\0' && d->trend(d, 0, "fails").unchanged_ms >= FAILURE_LASTS_MS)
        d->report(d, FINDING_WARN, NULL,
                  "discovery failing: %s. New nodes are not found. Check the [discovery] settings "
                  "and the service that they name",
                  c->discovery_failure);
    pthread_mutex_unlock(&c->failure_lock);
}

static void begin_swap(struct clustering *c)
{
    pthread_mutex_lock(&c->failure_lock);
    c->swap.number++;
    c->swap.state = DISCOVERY_SWAPPING;
    pthread_mutex_unlock(&c->failure_lock);
    STORE_RELAXED(c->swap_until_ms, clock_boot_ms() + DISCOVERY_SWAP_WAIT_MS);
}

/* end_swap() publishes the outcome of the swap in progress. `failure` is "" after a success. */
static void end_swap(struct clustering *c, const char *failure)
{
    pthread_mutex_lock(&c->failure_lock);
    if (c->swap.state == DISCOVERY_SWAPPING) {
        c->swap.state = *failure != '\0' ? DISCOVERY_SWAP_FAILED : DISCOVERY_SWAPPED;
        snprintf(c->swap.failure, sizeof c->swap.failure, "%s", failure);
    }
    pthread_mutex_unlock(&c->failure_lock);
    STORE_RELAXED(c->swap_until_ms, 0);
}

static void describe_last_swap(const struct server *server, struct discovery_swap_status *ret)
{
    struct clustering *c = clustering_of(server);

    pthread_mutex_lock(&c->failure_lock);
    *ret = c->swap;
    pthread_mutex_unlock(&c->failure_lock);
}

const struct discovery_service discovery_service = {describe_last_swap, copy_zone};

static bool is_swap_late(const struct clustering *c)
{
    uint64_t until_ms = LOAD_RELAXED(c->swap_until_ms);

    return until_ms != 0 && clock_boot_ms() >= until_ms;
}

void discovery_tick(struct server *server)
{
    if (is_swap_late(clustering_of(server))) STORE_RELAXED(server->plugins_changed, true);
}

static void on_peers_found(void *to, const struct loom_peer *all, size_t n)
{
    struct discovery *from = to;
    struct server *server = from->services.server;
    struct clustering *c = clustering_of(server);

    if (from != c->active && !from->is_new) return;
    if (from->is_starting) {
        cluster_peers_free(&from->early);
        from->has_early = peers_copy(&from->early, all, n);
        return;
    }
    if (from->is_new && c->active != NULL) STORE_RELAXED(server->plugins_changed, true);
    if (from->is_new && !from->has_scale) scaling_forget(server);
    bool takes_over = from->is_new;

    /* The old instance is closed later by discovery_swap(), not from within this callback. */
    from->is_new = false;
    c->active = from;
    set_discovery_failure(c, "");
    int rc = peers_set(&c->peers, all, n);

    if (rc == 0 && c->bus != NULL) show_zone(server);
    if (rc == 0 && c->bus != NULL) rc = update_bus_targets(c, server->config->node.id);
    if (rc != 0)
        LOG_WARN(
            "discovery",
            "cannot store %zu discovered peers: out of memory. The previous list is still in use",
            n);
    if (takes_over) end_swap(c, "");
}

static void on_scaled(void *to, const struct loom_scale *scale)
{
    struct discovery *from = to;

    if (from != clustering_of(from->services.server)->active && !from->is_new) return;
    from->has_scale = true;
    scaling_report(from->services.server, scale);
}

static void on_discovery_failed(void *to, int code, const char *message)
{
    struct discovery *from = to;
    struct clustering *c = clustering_of(from->services.server);

    if (message == NULL || *message == '\0') message = error_name(code);
    LOG_WARN("discovery", "discovery failed: %s. The previous list of peers is still in use",
             message);
    if (c->active == NULL || c->active == from) set_discovery_failure(c, message);
    if (c->active == NULL || c->active == from || !from->is_new) return;
    snprintf(from->failure, sizeof from->failure, "%s", message);
    STORE_RELAXED(from->services.server->plugins_changed, true);
}

static const struct plugin *plugin_of(const struct discovery *d)
{
    return d->services.instance != NULL ? d->services.instance->plugin : NULL;
}

static int start_discovery(struct server *server, struct discovery *d, const struct plugin *plugin,
                           struct error *error)
{
    const struct loom_discovery_ops *ops = plugin->ops;
    int rc = host_services_open(&d->services, server, plugin, error);

    if (rc != 0) return rc;
    d->sink = (struct loom_discovery_sink){.struct_size = sizeof d->sink,
                                           .set_peers = on_peers_found,
                                           .failed = on_discovery_failed,
                                           .set_scale = on_scaled,
                                           .ctx = d};
    d->has_scale = false;
    d->failure[0] = '\0';
    d->is_new = true;
    d->is_starting = clustering_of(server)->active != NULL;
    SLOW_CALL(rc = ops->init(d->services.instance->self, &d->services.instance->host, &d->sink));
    if (rc != 0 && clustering_of(server)->active == d) clustering_of(server)->active = NULL;
    d->is_starting = false;
    if (rc == 0 && d->has_early) on_peers_found(d, d->early.all, d->early.n);
    d->has_early = false;
    cluster_peers_free(&d->early);
    return rc == 0 ? 0 : host_services_failed(&d->services, rc, error);
}

int discovery_open(struct server *server, struct error *error)
{
    const struct plugin *plugin = server->config->discovery_plugin;
    struct clustering *c = clustering_of(server);
    int rc = plugin != NULL ? start_discovery(server, &c->discoveries[0], plugin, error) : 0;

    if (plugin != NULL && rc == 0) c->active = &c->discoveries[0];
    return rc;
}

static bool is_configured(const struct discovery *d, const struct plugin *wanted)
{
    return plugin_of(d) == wanted && !host_services_is_stale(&d->services);
}

/* restore_setting() keeps an edit of the file pending, so that the next reload tries it again. */
static void restore_setting(struct config_key *key, const char *text)
{
    if (key == NULL || strcmp(key->text, text) == 0 || config_correct_locked(key, text, NULL) != 0)
        return;
    char *loaded = key->origin != CONFIG_FROM_CLIENT ? mem_strdup(MEM_CONFIG, text) : NULL;

    if (loaded == NULL) return;
    mem_free(MEM_CONFIG, key->loaded);
    key->loaded = loaded;
}

/* undo_swap() stops the new plugin, and makes the settings describe the old one again. */
static void undo_swap(struct server *server, const struct discovery *old, struct discovery *failed)
{
    const struct plugin *plugin = plugin_of(old);
    struct config *config = server->config;
    char text[OPTION_TEXT_MAX], failure[sizeof failed->failure];
    struct option_value value;

    snprintf(failure, sizeof failure, "%s found no list of peers: %.200s", plugin_of(failed)->name,
             *failed->failure != '\0' ? failed->failure : "its time limit has passed");
    host_services_close(&failed->services);
    config_lock(config);
    config->discovery_plugin = plugin;
    restore_setting(config_find(config, "discovery.plugin"), plugin->name);
    for (size_t i = 0; i < options_count(plugin->options); i++) {
        option_load(&plugin->options[i], old->services.instance->self, &value);
        restore_setting(config_find_in(config, plugin->section, plugin->options[i].key),
                        option_format(&value, text, sizeof text));
    }
    config_unlock(config);
    LOG_ERROR("discovery", "discovery swap failed: %s. The plugin %s remains in use", failure,
              plugin->name);
    end_swap(clustering_of(server), failure);
}

int discovery_swap(struct server *server, struct error *error)
{
    const struct plugin *wanted = server->config->discovery_plugin;
    struct clustering *c = clustering_of(server);
    struct discovery *old = c->active;

    if (old == NULL) return 0;
    struct discovery *other = &c->discoveries[old == &c->discoveries[0]];

    old->is_new = false;
    if (other->is_new && is_configured(other, wanted)) {
        if (*other->failure != '\0' || is_swap_late(c)) undo_swap(server, old, other);
        else host_services_update(&other->services);
        return 0;
    }
    host_services_close(&other->services);
    end_swap(c, "another change has replaced it");
    if (is_configured(old, wanted)) {
        host_services_update(&old->services);
        return 0;
    }
    int rc = start_discovery(server, other, wanted, error);

    if (rc != 0 || !other->is_new) return rc;
    begin_swap(c);
    LOG_INFO("discovery",
             "discovery plugin started: %s takes over from %s with its first list of peers",
             wanted->name, plugin_of(old)->name);
    return 0;
}

void discovery_close(struct server *server)
{
    struct clustering *c = clustering_of(server);

    scaling_close(server);
    host_services_close(&c->discoveries[1].services);
    host_services_close(&c->discoveries[0].services);
    c->active = NULL;
    cluster_peers_free(&c->peers);
}
