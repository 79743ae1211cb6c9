/* clustering.c - see clustering.h. */
#include "modules/cluster/clustering.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/base/hash.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/replica/transport/vetted.h"
#include "core/server/process.h"
#include "modules/cluster/options.h"

#define SILENT_ELECTIONS 5u /* election timeouts; in them others have long been elected */
#define SILENT_MIN_MS 1000u /* a busy machine may be silent for so long */

_Static_assert(CLUSTER_PORT_OFFSET == 10000, "what options.c and the files say");
_Static_assert(CONTROL_PEERS_MAX <= VETTED_MAX, "all of them are looked at");

/* ---- who we are ------------------------------------------------------------------------------ */

struct looking {
    const char *id;
    char *host;
    size_t room;
};

static void if_it_is_us(void *arg, const struct control_peer *peer)
{
    struct looking *looking = arg;

    if (looking->host[0] == '\0' && strcmp(peer->name, looking->id) == 0)
        snprintf(looking->host, looking->room, "%s", peer->host);
}

/* A pod named cache-0 is listed as cache-0.service, and only that name resolves for the others. */
static void if_it_is_our_host(void *arg, const struct control_peer *peer)
{
    struct looking *looking = arg;
    size_t n = strlen(looking->id);

    if (looking->host[0] != '\0' || strncmp(peer->host, looking->id, n) != 0) return;
    if (strspn(looking->id, "0123456789.") == n) return; /* node 10 is not at 10.0.0.1 */
    if (peer->host[n] == '\0' || peer->host[n] == '.')
        snprintf(looking->host, looking->room, "%s", peer->host);
}

static bool only_loopback(const struct config *config)
{
    struct config_address all[CONFIG_ADDRESSES_MAX];
    int n = config_addresses(config_cluster_bind(config), all, CONFIG_ADDRESSES_MAX, NULL);

    for (int i = 0; i < n; i++)
        if (!all[i].loopback) return false;
    return true;
}

static void own_host(struct server *server, char *ret, size_t room)
{
    const struct config *config = server->config;
    struct looking looking = {config->node.id, ret, room};

    snprintf(ret, room, "%s", cluster_config(config)->host);
    if (ret[0] != '\0') return;
    control_peers(server->control, if_it_is_us, &looking);
    control_peers(server->control, if_it_is_our_host, &looking);
    if (ret[0] != '\0') return;
    if (only_loopback(config)) snprintf(ret, room, "localhost");
    else if (gethostname(ret, room) != 0 || ret[0] == '\0')
        snprintf(ret, room, "%s", config->node.id);
    ret[room - 1] = '\0';
}

/* ---- opening --------------------------------------------------------------------------------- */

int clustering_open(struct server *server, struct error *error)
{
    const struct config *config = server->config;
    struct mesh_settings settings = {.server = server, .calls = &mesh_calls_cluster};

    if (!cluster_config(config)->enabled) return 0;
    settings.bind = config_cluster_bind(config);
    settings.port = (uint16_t)config_cluster_port(config);
    settings.silence_ms = SILENT_ELECTIONS * cluster_config(config)->election_timeout_ms;
    if (settings.silence_ms < SILENT_MIN_MS) settings.silence_ms = SILENT_MIN_MS;
    return mesh_open(&settings, &server->mesh, error);
}

int clustering_join(struct server *server, struct error *error)
{
    const struct config *config = server->config;
    const struct cluster_config *own = cluster_config(config);
    char host[CLUSTER_NAME_BYTES];
    struct cluster_settings settings = {.host = host,
                                        .client_port = (uint16_t)config->server.port,
                                        .expect = own->expect,
                                        .replicas = own->replicas,
                                        .election_ms = own->election_timeout_ms,
                                        .heartbeat_ms = own->heartbeat_ms,
                                        .wait_ms = own->wait_ms,
                                        .max_staleness_ms = own->max_staleness_ms,
                                        .replace_after_ms = own->replace_after_ms,
                                        .scrub_interval_ms = own->scrub_interval_ms,
                                        .transfer_rate_bytes = own->transfer_rate_bytes,
                                        .lease = own->lease,
                                        .redirect = own->routing == CONFIG_ROUTING_REDIRECT,
                                        .restart = process_restart,
                                        .secret = *own->secret != '\0' ? own->secret : NULL,
                                        .wake = mesh_wake,
                                        .arg = server->mesh};
    int rc;

    if (server->mesh == NULL) return 0;
    own_host(server, host, sizeof host);
    settings.peer_port = mesh_port(server->mesh);
    rc = cluster_open(server->replica, &settings, &server->cluster, error);
    if (rc == 0) rc = mesh_attach(server->mesh, server->cluster, error);
    if (rc == 0)
        LOG_INFO("cluster", "this node is %s at %s port %u for its peers, %u for clients",
                 config->node.id, host, settings.peer_port, settings.client_port);
    return rc;
}

int clustering_start(struct server *server, struct error *error)
{
    return server->mesh != NULL ? mesh_start(server->mesh, error) : 0;
}

/* ---- discovery ------------------------------------------------------------------------------- */

struct taking {
    size_t n, n_long;
    struct cluster_target all[CONTROL_PEERS_MAX];
    struct vetted_peer peers[CONTROL_PEERS_MAX];
    struct vetted verdicts[CONTROL_PEERS_MAX];
};

static void take(void *arg, const struct control_peer *peer)
{
    struct taking *taking = arg;
    struct cluster_target *target;

    if (strlen(peer->name) >= CLUSTER_NAME_BYTES || strlen(peer->host) >= CLUSTER_NAME_BYTES) {
        taking->n_long++;
        return;
    }
    if (taking->n == CONTROL_PEERS_MAX) return;
    target = &taking->all[taking->n];
    *target = (struct cluster_target){.port = peer->port};
    snprintf(target->name, sizeof target->name, "%s", peer->name);
    snprintf(target->host, sizeof target->host, "%s", peer->host);
    taking->peers[taking->n++] = (struct vetted_peer){target->name, target->host, target->port};
}

/* The port for peers, from the one for clients.  false: there is none. */
static bool to_peer_port(struct cluster_target *target)
{
    if (target->port > UINT16_MAX - CLUSTER_PORT_OFFSET) return false;
    target->port = (uint16_t)(target->port + CLUSTER_PORT_OFFSET);
    return true;
}

/* Keep those to connect to; say, unless it was said of the last set, what is wrong with others. */
static void vet(struct taking *taking, const char *self)
{
    static uint64_t said;
    uint64_t saying = taking->n_long;
    size_t n = 0;

    vetted_check(taking->peers, taking->n, self, taking->verdicts);
    for (size_t i = 0; i < taking->n; i++)
        saying = hash_key(taking->verdicts[i].text, strlen(taking->verdicts[i].text), 0, saying);
    for (size_t i = 0; i < taking->n; i++) {
        const char *text = taking->verdicts[i].text;

        if (text[0] != '\0' && saying != said) LOG_WARN("cluster", "discovery: %s", text);
        if (!vetted_is_used(taking->verdicts[i].verdict)) continue;
        taking->all[n] = taking->all[i];
        if (to_peer_port(&taking->all[n])) n++;
        else if (saying != said)
            LOG_WARN("cluster",
                     "discovery: '%s' at port %u has no port for peers, %u more: it is left out "
                     "until it connects by itself",
                     taking->all[i].name, taking->all[i].port, CLUSTER_PORT_OFFSET);
    }
    if (taking->n_long > 0 && saying != said)
        LOG_WARN("cluster", "discovery: %zu peers with a name or host of more than %u bytes",
                 taking->n_long, CLUSTER_NAME_BYTES - 1);
    taking->n = n;
    said = saying;
}

void clustering_discovered(struct server *server, struct control *control)
{
    struct taking *taking;

    if (server->mesh == NULL) return;
    taking = mem_zalloc(MEM_OTHER, sizeof *taking);
    if (taking != NULL) {
        control_peers(control, take, taking);
        vet(taking, server->config->node.id);
    }
    if (taking == NULL || mesh_discovered(server->mesh, taking->all, taking->n) != 0)
        LOG_WARN("cluster", "no memory for what discovery said: the last set stays in force");
    mem_free(MEM_OTHER, taking);
}

/* ---- closing --------------------------------------------------------------------------------- */

void clustering_stop(struct server *server)
{
    if (server->mesh == NULL) return;
    mesh_stop(server->mesh);
    while (!mesh_ended(server->mesh)) uv_sleep(1);
}

void clustering_close(struct server *server)
{
    if (server->cluster != NULL) cluster_close(server->cluster);
    server->cluster = NULL;
    mesh_close(server->mesh);
    server->mesh = NULL;
}
