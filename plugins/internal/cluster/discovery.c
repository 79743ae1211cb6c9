/* This file runs the discovery plugin and selects which of the discovered peers the cluster bus
 * connects to.
 *
 * A plugin may register the node in init() and deregister it in fini(), so the last of these calls
 * must always be the init() of the instance in use. A swap therefore stops the old instance first,
 * and keeps its plugin and options as the fallback. The new plugin is a candidate until its first
 * list of peers arrives. If it fails, the fallback is started again. The list of peers outlives
 * the instances. */
#include <stdio.h>
#include <string.h>

#include "core/base/hash.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/config/config_builds.h"
#include "core/plugin/slow.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/options.h"
#include "plugins/internal/cluster/transport/peer_check.h"

#define FAILURE_LASTS_MS 3000u /* The doctor ignores a failure that a retry ends sooner. */
#define RESTART_RETRY_MS 2000u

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
    snprintf(c->discovery_failure, sizeof c->discovery_failure, "%.299s", message);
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

/* ---- the outcome of a swap ------------------------------------------------------------------- */

static void begin_swap(struct clustering *c, const struct plugin *plugin, uint32_t digest)
{
    pthread_mutex_lock(&c->failure_lock);
    c->swap.number++;
    c->swap.state = DISCOVERY_SWAPPING;
    pthread_mutex_unlock(&c->failure_lock);
    c->discovery.candidate = plugin;
    c->discovery.candidate_digest = digest;
    STORE_RELAXED(c->discovery.due_ms, clock_boot_ms() + LOOM_DISCOVERY_FIRST_REPORT_MS);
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
    c->discovery.candidate = NULL;
    STORE_RELAXED(c->discovery.due_ms, 0);
}

static void describe_last_swap(const struct server *server, struct discovery_swap_status *ret)
{
    struct clustering *c = clustering_of(server);

    pthread_mutex_lock(&c->failure_lock);
    *ret = c->swap;
    pthread_mutex_unlock(&c->failure_lock);
}

static bool is_restart_needed; /* True after a trial, until discovery_swap() runs. It is atomic. */

static void note_discovery_trial(void) { STORE_RELAXED(is_restart_needed, true); }

const struct discovery_service discovery_service = {
    .last_swap = describe_last_swap, .zone = copy_zone, .note_trial = note_discovery_trial};

static bool is_discovery_due(const struct discovery *d)
{
    uint64_t due_ms = LOAD_RELAXED(d->due_ms);

    return due_ms != 0 && clock_boot_ms() >= due_ms;
}

void discovery_tick(struct server *server)
{
    const struct discovery *d = &clustering_of(server)->discovery;

    if (is_discovery_due(d) || LOAD_RELAXED(is_restart_needed))
        STORE_RELAXED(server->plugins_changed, true);
}

/* ---- the fallback ---------------------------------------------------------------------------- */

static void forget_fallback(struct discovery_fallback *fallback)
{
    for (char **value = fallback->values; value < fallback->values + OPTIONS_MAX; value++) {
        if (*value != NULL) explicit_bzero(*value, strlen(*value)); /* It may be a secret. */
        mem_free(MEM_CONFIG, *value);
    }
    *fallback = (struct discovery_fallback){0};
}

static bool is_fallback(const struct discovery *d, const struct plugin *plugin, uint32_t digest)
{
    return d->fallback.plugin == plugin && d->fallback.digest == digest;
}

/* keep_fallback() makes the running instance the fallback. It copies the options, because the
 * settings already describe the candidate, which may be a build with other options. */
static int keep_fallback(struct discovery *d, struct error *error)
{
    const struct plugin_instance *instance = d->services.instance;
    const struct loom_option *options = instance->plugin->options;
    char text[OPTION_TEXT_MAX];
    struct option_value value;
    bool ok = true;

    forget_fallback(&d->fallback);
    for (size_t i = 0; ok && i < options_count(options); i++) {
        option_load(&options[i], instance->self, &value);
        d->fallback.values[i] = mem_strdup(MEM_CONFIG, option_format(&value, text, sizeof text));
        ok = d->fallback.values[i] != NULL;
    }
    explicit_bzero(text, sizeof text);
    if (!ok) return error_set(error, LOOM_E_NOMEM, "cannot restart discovery: out of memory");
    d->fallback.plugin = instance->plugin;
    d->fallback.digest = d->services.digest;
    return 0;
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

static void restore_settings(struct config *config, struct discovery_fallback *fallback)
{
    const struct plugin *plugin = fallback->plugin;

    config_lock(config);
    config_restore_build(config, plugin);
    config->discovery_plugin = plugin;
    restore_setting(config_find(config, "discovery.plugin"), plugin->name);
    for (size_t i = 0; i < options_count(plugin->options); i++)
        restore_setting(config_find_in(config, plugin->section, plugin->options[i].key),
                        fallback->values[i]);
    fallback->digest = host_services_digest(config, plugin);
    config_unlock(config);
}

/* ---- the plugin's reports -------------------------------------------------------------------- */

static void accept_peers(struct discovery *d, const struct loom_peer *all, size_t n)
{
    struct server *server = d->services.server;
    struct clustering *c = clustering_of(server);

    if (d->is_new && !d->has_scale) scaling_forget(server);
    d->is_new = false;
    set_discovery_failure(c, "");
    int rc = peers_set(&c->peers, all, n);

    if (rc == 0 && c->bus != NULL) show_zone(server);
    if (rc == 0 && c->bus != NULL) rc = update_bus_targets(c, server->config->node.id);
    if (rc != 0)
        LOG_WARN(
            "discovery",
            "cannot store %zu discovered peers: out of memory. The previous list is still in use",
            n);
}

static void on_peers_found(void *to, const struct loom_peer *all, size_t n)
{
    struct discovery *d = to;

    if (d->is_starting) {
        cluster_peers_free(&d->early);
        d->has_early = peers_copy(&d->early, all, n);
    } else if (!d->is_stopping) {
        forget_fallback(&d->fallback);
        accept_peers(d, all, n);
        end_swap(clustering_of(d->services.server), "");
    }
}

static void on_scaled(void *to, const struct loom_scale *scale)
{
    struct discovery *d = to;

    if (d->is_stopping) return;
    d->has_scale = true;
    scaling_report(d->services.server, scale);
}

static void on_discovery_failed(void *to, int code, const char *message)
{
    struct discovery *d = to;
    struct server *server = d->services.server;

    if (d->is_stopping) return;
    if (message == NULL || *message == '\0') message = error_name(code);
    LOG_WARN("discovery", "discovery failed: %s. The previous list of peers is still in use",
             message);
    set_discovery_failure(clustering_of(server), message);
    snprintf(d->failure, sizeof d->failure, "%s", message);
    /* discovery_swap() stops the candidate later, because this is one of its callbacks. */
    if (d->candidate != NULL || d->is_starting) STORE_RELAXED(server->plugins_changed, true);
}

/* ---- starting and stopping ------------------------------------------------------------------- */

/* init_discovery() starts the instance that has just been opened. */
static int init_discovery(struct discovery *d, struct error *error)
{
    struct plugin_instance *instance = d->services.instance;
    const struct loom_discovery_ops *ops = instance->plugin->ops;
    int rc;

    d->sink = (struct loom_discovery_sink){.struct_size = sizeof d->sink,
                                           .set_peers = on_peers_found,
                                           .failed = on_discovery_failed,
                                           .set_scale = on_scaled,
                                           .ctx = d};
    d->has_scale = false;
    d->failure[0] = '\0';
    d->is_new = d->is_starting = true;
    SLOW_CALL(rc = ops->init(instance->self, &instance->host, &d->sink));
    d->is_starting = false;
    if (rc == 0 && d->has_early) accept_peers(d, d->early.all, d->early.n);
    d->has_early = false;
    cluster_peers_free(&d->early);
    return rc == 0 ? 0 : host_services_failed(&d->services, rc, error);
}

static int start_discovery(struct server *server, struct error *error)
{
    struct discovery *d = &clustering_of(server)->discovery;
    int rc = host_services_open(&d->services, server, server->config->discovery_plugin, error);

    return rc != 0 ? rc : init_discovery(d, error);
}

static void stop_discovery(struct discovery *d)
{
    d->is_stopping = true;
    host_services_close(&d->services);
    d->is_stopping = false;
}

/* start_fallback() ends a swap in progress with `outcome`. It sets no time limit for the first
 * list, because no other plugin could take over. If init() fails, the doctor reports that, and
 * discovery_tick() causes a retry. */
static int start_fallback(struct server *server, const char *outcome, struct error *error)
{
    struct clustering *c = clustering_of(server);
    struct discovery *d = &c->discovery;
    const struct plugin *plugin = d->fallback.plugin;
    struct option_setting settings[OPTIONS_MAX];
    size_t n = options_count(plugin->options);
    struct error failure = {0};

    for (size_t i = 0; i < n; i++)
        settings[i] = (struct option_setting){plugin->options[i].key, d->fallback.values[i],
                                              "the previous settings"};
    set_discovery_failure(c, "");
    int rc = host_services_open_with(&d->services, server, plugin, settings, n, &failure);

    if (rc == 0) rc = init_discovery(d, &failure);
    if (d->candidate != NULL)
        LOG_ERROR("discovery", "discovery swap failed: %s. The plugin %s remains in use", outcome,
                  plugin->name);
    end_swap(c, outcome);
    if (rc != 0) {
        STORE_RELAXED(d->due_ms, clock_boot_ms() + RESTART_RETRY_MS);
        set_discovery_failure(c, failure.text);
        return error_set(error, rc, "%s", failure.text);
    }
    host_services_update(&d->services);
    forget_fallback(&d->fallback);
    LOG_INFO("discovery", "discovery plugin restarted: %s", plugin->name);
    return 0;
}

/* undo_swap() stops the candidate, and returns to the fallback and its settings. */
static int undo_swap(struct server *server, const char *reason, struct error *error)
{
    struct discovery *d = &clustering_of(server)->discovery;
    char failure[sizeof d->failure];

    snprintf(failure, sizeof failure, "%s found no list of peers: %.200s", d->candidate->name,
             reason);
    stop_discovery(d);
    restore_settings(server->config, &d->fallback);
    return start_fallback(server, failure, error);
}

/* start_candidate() begins a swap, or continues the one whose instance has been stopped. */
static int start_candidate(struct server *server, uint32_t digest, struct error *error)
{
    const struct plugin *wanted = server->config->discovery_plugin;
    struct clustering *c = clustering_of(server);
    struct discovery *d = &c->discovery;
    bool continues = d->candidate == wanted && d->candidate_digest == digest;
    struct error failure = {0};
    int rc = start_discovery(server, &failure);

    if (rc != 0 && continues) return undo_swap(server, failure.text, error);
    if (rc != 0) return error_set(error, rc, "%s", failure.text);
    if (!continues && (d->is_new || d->candidate != NULL)) begin_swap(c, wanted, digest);
    if (!d->is_new) end_swap(c, "");
    LOG_INFO("discovery", "discovery plugin started: %s replaces %s", wanted->name,
             d->fallback.plugin->name);
    return 0;
}

int discovery_open(struct server *server, struct error *error)
{
    if (server->config->discovery_plugin == NULL) return 0;
    int rc = start_discovery(server, error);

    clustering_of(server)->discovery.is_open = rc == 0;
    return rc;
}

void discovery_skip(struct server *server)
{
    struct discovery *d = &clustering_of(server)->discovery;

    d->skipped = server->config->discovery_plugin;
    if (d->skipped != NULL) d->skipped_digest = host_services_digest(server->config, d->skipped);
}

/* check_unchanged() keeps a standalone node from reporting a swap that has started nothing. */
static int check_unchanged(struct config *config, const struct discovery *d, struct error *error)
{
    const struct plugin *wanted = config->discovery_plugin;

    if (strcmp(wanted->name, d->skipped->name) == 0 &&
        host_services_digest(config, wanted) == d->skipped_digest)
        return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "a standalone node runs no discovery plugin. Set [cluster] enabled = true, "
                     "and restart the node");
}

int discovery_swap(struct server *server, struct error *error)
{
    struct discovery *d = &clustering_of(server)->discovery;
    bool was_tried = __atomic_exchange_n(&is_restart_needed, false, __ATOMIC_RELAXED);

    if (!d->is_open) return d->skipped != NULL ? check_unchanged(server->config, d, error) : 0;
    const struct plugin *wanted = server->config->discovery_plugin;
    const struct plugin_instance *running = d->services.instance;
    uint32_t digest = host_services_digest(server->config, wanted);

    if (running != NULL && running->plugin == wanted && d->services.digest == digest) {
        if (d->candidate != NULL && (*d->failure != '\0' || is_discovery_due(d)))
            return undo_swap(server, *d->failure ? d->failure : "its time limit has passed", error);
        /* After a list from init(), the fallback was kept in case the change is rolled back. */
        if (d->candidate == NULL) forget_fallback(&d->fallback);
        host_services_update(&d->services);
        if (!was_tried) return 0;
    }
    if (running != NULL && d->candidate == NULL && !is_fallback(d, wanted, digest) &&
        keep_fallback(d, error) != 0)
        return LOOM_E_NOMEM;
    stop_discovery(d);
    if (!is_fallback(d, wanted, digest)) return start_candidate(server, digest, error);
    return start_fallback(server, "another change has replaced it", error);
}

void discovery_close(struct server *server)
{
    struct clustering *c = clustering_of(server);

    scaling_close(server);
    c->discovery.is_open = false;
    c->discovery.is_closed = true;
    stop_discovery(&c->discovery);
    forget_fallback(&c->discovery.fallback);
    cluster_peers_free(&c->peers);
}
