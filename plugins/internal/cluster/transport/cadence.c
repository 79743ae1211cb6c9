/* This file decides when periodic messages are sent (cadence.h). */
#include "plugins/internal/cluster/transport/cadence.h"

#include <sys/param.h>

#include "core/base/crc32c.h"
#include "plugins/internal/cluster/transport/transport_layer.h"

/* An idle node sends gossip to this many peers per heartbeat, up to the longest interval. */
#define PEERS_PER_BEAT 2u
#define FREQUENT_MS 1000u
/* Gossip for an active peer waits at most this long for a packet. The failure detector tolerates
 * several times as much. */
#define WAIT_MAX_MS 50u

uint64_t cadence_next_ms(const struct cluster *c, uint64_t after_ms, uint64_t interval_ms)
{
    return raft_next_beat_ms(c->wal_node->self, after_ms, interval_ms);
}

uint64_t cadence_idle_ms(const struct cluster *c)
{
    uint64_t n_linked = 0, heartbeat_ms = c->settings.heartbeat_ms;

    for (uint32_t i = 0; i < cluster_n_peers(c); i++)
        n_linked += peer_is_linked(&c->transport->peers[i]);
    return heartbeat_ms *
           MAX(MIN(n_linked / PEERS_PER_BEAT, CADENCE_IDLE_MAX_MS / heartbeat_ms), 1);
}

void cadence_restart(struct cadence *cadence, uint64_t now_ms)
{
    cadence->frequent_until_ms = now_ms + FREQUENT_MS;
}

bool cadence_note(struct cadence *cadence, const struct loom_slice *parts, size_t n_parts,
                  uint64_t now_ms)
{
    uint32_t checksum = 0;

    for (size_t i = 0; i < n_parts; i++) checksum = crc32c(checksum, parts[i].data, parts[i].len);
    if (checksum != cadence->checksum) cadence_restart(cadence, now_ms);
    cadence->checksum = checksum;
    return now_ms < cadence->frequent_until_ms;
}

bool cadence_is_active(const struct peer *peer, uint64_t now_ms)
{
    return now_ms < peer->cadence.active_ms + FREQUENT_MS;
}

bool cadence_is_due(const struct cluster *c, const struct peer *peer, uint64_t now_ms)
{
    uint64_t heartbeat_ms = c->settings.heartbeat_ms, age_ms = now_ms - peer->cadence.sent_ms;

    if (now_ms >= peer->cadence.due_ms) return true;
    if (!cadence_is_active(peer, now_ms) || age_ms < heartbeat_ms * 3 / 4) return false;
    /* A peer that has just become active does not wait for the end of the pause. */
    return link_waiting(peer->out) || age_ms > heartbeat_ms + WAIT_MAX_MS;
}

uint32_t cadence_plan(const struct cluster *c, struct peer *peer, bool has_changed, uint64_t now_ms)
{
    uint64_t heartbeat_ms = c->settings.heartbeat_ms;
    bool is_active = cadence_is_active(peer, now_ms);
    uint64_t interval_ms = has_changed || is_active ? heartbeat_ms : cadence_idle_ms(c);

    peer->cadence.sent_ms = now_ms;
    peer->cadence.due_ms = is_active ? now_ms + heartbeat_ms + MIN(heartbeat_ms / 2, WAIT_MAX_MS)
                                     : cadence_next_ms(c, now_ms, interval_ms);
    return (uint32_t)(interval_ms - heartbeat_ms);
}
