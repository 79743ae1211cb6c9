/* This file asks discovery for the scale, and hands over the groups at shutdown (scaling.h). */
#include "plugins/internal/cluster/scaling.h"

#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/plugin/slow.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/options.h"

#define TICK_MS 250u
#define URGENT_REFRESH_MS 2000u /* The interval while a member is unreachable or stopping. */
#define REFRESH_MS 30000u
#define ASK_MS 10000u /* A stopping node waits this long for the scale, and then uses the last. */
#define SCALING_TRANSFER_MS 2000u
#define SCALE_BYTES_1_0 24u

static struct scaling *scaling_of(const struct server *server)
{
    return &clustering_of(server)->scaling;
}

/* ---- the scale ------------------------------------------------------------------------------- */

static void refresh_scale(struct server *server)
{
    struct scaling *own = scaling_of(server);
    const struct discovery *active = &clustering_of(server)->discovery;

    if (active->services.instance == NULL || !active->has_scale) return;
    const struct loom_discovery_ops *ops = active->services.instance->plugin->ops;

    own->refreshed_ms = clock_boot_ms();
    if (own->unanswered_ms == 0) own->unanswered_ms = own->refreshed_ms;
    if (ops->refresh != NULL) SLOW_CALL(ops->refresh(active->services.instance->self));
}

static void refresh_if_due(uv_timer_t *timer)
{
    struct server *server = timer->data;
    const struct scaling *own = scaling_of(server);

    if (server->cluster == NULL || !own->is_reported) return;
    bool is_urgent = own->step == SCALING_LEAVING || cluster_misses_member(server->cluster);

    if (clock_boot_ms() >= own->refreshed_ms + (is_urgent ? URGENT_REFRESH_MS : REFRESH_MS))
        refresh_scale(server);
}

void scaling_publish(struct server *server)
{
    if (server->cluster != NULL) cluster_scaled(server->cluster, &scaling_of(server)->scale);
}

void scaling_report(struct server *server, const struct loom_scale *scale)
{
    struct scaling *own = scaling_of(server);

    if (clustering_of(server)->bus == NULL || own->step == SCALING_TRANSFERRING ||
        cluster_config(server->config)->leave_timeout_ms == 0)
        return;
    if (scale == NULL || scale->struct_size < SCALE_BYTES_1_0 || scale->prefix == NULL ||
        strnlen(scale->prefix, CLUSTER_NAME_BYTES) == CLUSTER_NAME_BYTES) {
        LOG_WARN("discovery", "invalid scale ignored: it needs a prefix of at most %u bytes",
                 CLUSTER_NAME_BYTES - 1);
        return;
    }
    if (!own->is_reported || scale->count != own->scale.count || scale->first != own->scale.first)
        LOG_INFO("discovery", "scale changed: %u nodes are meant to run, from %s%u", scale->count,
                 scale->prefix, scale->first);
    snprintf(own->scale.prefix, sizeof own->scale.prefix, "%s", scale->prefix);
    own->scale.first = scale->first;
    own->scale.count = scale->count;
    if (own->unanswered_ms != 0) own->scale.asked_ms = own->unanswered_ms;
    own->unanswered_ms = 0;
    own->is_reported = true;
    scaling_publish(server);
    if (own->timer.data != NULL) return;
    uv_timer_init(&server->uv, &own->timer);
    own->timer.data = server;
    uv_timer_start(&own->timer, refresh_if_due, TICK_MS, TICK_MS);
}

void scaling_forget(struct server *server)
{
    scaling_of(server)->scale.count = 0;
    scaling_of(server)->is_reported = false;
    scaling_publish(server);
}

void scaling_close(struct server *server)
{
    struct scaling *own = scaling_of(server);

    own->step = SCALING_TRANSFERRING; /* Later reports must not start the timer again. */
    if (own->timer.data != NULL) uv_close((uv_handle_t *)&own->timer, NULL);
}

/* ---- stopping -------------------------------------------------------------------------------- */

static void begin_step(struct scaling *own, enum scaling_step step, uint32_t limit_ms)
{
    own->step = step;
    own->step_until_ms = clock_boot_ms() + limit_ms;
}

/* In cache mode, a node may wait for an election and for two changes of the voters. Each change
 * waits until the earlier leases have expired. */
static uint32_t transfer_limit_ms(const struct server *server)
{
    uint32_t lease_ms = cluster_config(server->config)->cache_lease_ms;

    return SCALING_TRANSFER_MS + (config_is_cache(server->config) ? 3 * lease_ms : 0);
}

uint32_t scaling_begin_stop(struct shutdown *s)
{
    struct scaling *own = scaling_of(s->server);
    bool standalone = clustering_of(s->server)->bus == NULL;

    shutdown_set_outcome(s,
                         standalone ? "this node is the only voter" : "this node leads no groups");
    if (!own->is_reported || s->server->cluster == NULL) {
        begin_step(own, SCALING_TRANSFERRING, transfer_limit_ms(s->server));
        return transfer_limit_ms(s->server);
    }
    begin_step(own, SCALING_ASKING, ASK_MS);
    own->stopped_ms = clock_boot_ms();
    refresh_scale(s->server);
    return ASK_MS + cluster_config(s->server->config)->leave_timeout_ms +
           transfer_limit_ms(s->server);
}

/* decide_departure() ends the step SCALING_ASKING once an answer is newer than the stop. */
static void decide_departure(struct shutdown *s, bool late)
{
    struct scaling *own = scaling_of(s->server);
    uint32_t limit_ms = cluster_config(s->server->config)->leave_timeout_ms;
    bool is_old = own->scale.asked_ms < own->stopped_ms;

    if (is_old && late)
        LOG_WARN("cluster",
                 "cannot confirm the scale: discovery has not answered within %u s, so the last "
                 "scale of %u nodes applies. Keep this node's data directory while it is a member",
                 ASK_MS / 1000, own->scale.count);
    if (is_old && !late) {
        if (own->unanswered_ms == 0) refresh_scale(s->server);
    } else if (cluster_is_scaled_away(s->server->cluster)) {
        LOG_INFO("cluster",
                 "leaving the cluster: this node was scaled away, and waits up to %u s for its "
                 "groups to move",
                 limit_ms / 1000);
        shutdown_set_outcome(s, "this node was scaled away, and has left the cluster");
        begin_step(own, SCALING_LEAVING, limit_ms);
    } else if (cluster_awaits_voters(s->server->cluster)) {
        LOG_INFO("cluster",
                 "delaying the shutdown: a group would lose its majority, so this node waits up to "
                 "%u s for the new nodes to copy the data",
                 limit_ms / 1000);
        begin_step(own, SCALING_COPYING, limit_ms);
    } else {
        begin_step(own, SCALING_TRANSFERRING, transfer_limit_ms(s->server));
    }
}

/* watch_departure() ends the step SCALING_LEAVING if the node should not wait any longer. */
static void watch_departure(struct shutdown *s, bool late)
{
    if (!late && cluster_is_scaled_away(s->server->cluster)) return;
    if (late)
        LOG_WARN("cluster",
                 "cannot leave the cluster: the groups have not moved within "
                 "cluster.leave_timeout. Keep this node's data directory until the other nodes "
                 "have removed it. If a group has no leader, scale up again");
    shutdown_set_outcome(s, "this node stopped before it had left the cluster");
    scaling_forget(s->server);
    begin_step(scaling_of(s->server), SCALING_TRANSFERRING, transfer_limit_ms(s->server));
}

/* The first call of bus_transfer() makes the bus thread start the removal or the transfers. */
bool scaling_may_stop(struct shutdown *s, bool late)
{
    struct scaling *own = scaling_of(s->server);
    struct bus *bus = clustering_of(s->server)->bus;

    if (own->step == SCALING_ASKING) decide_departure(s, clock_boot_ms() >= own->step_until_ms);
    if (own->step == SCALING_ASKING) return false;
    if (own->step == SCALING_COPYING) {
        if (clock_boot_ms() < own->step_until_ms && cluster_awaits_voters(s->server->cluster))
            return false;
        begin_step(own, SCALING_TRANSFERRING, transfer_limit_ms(s->server));
    }
    if (own->step == SCALING_LEAVING) watch_departure(s, clock_boot_ms() >= own->step_until_ms);
    uint32_t n = bus != NULL ? bus_transfer(bus) : 0;

    late |= own->step == SCALING_TRANSFERRING && clock_boot_ms() >= own->step_until_ms;
    if (late && n == UINT32_MAX) shutdown_set_outcome(s, "the cluster bus thread did not respond");
    else if (late && n > 0)
        shutdown_set_outcome(
            s, "this node still leads %u groups; the other members will elect new leaders", n);
    return n == 0 || late;
}
