/* This file aligns the steady clock with that of the first group's leader (cluster_time.h). */
#include "plugins/internal/cluster/membership/cluster_time.h"

#include "core/base/clock.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/cluster/membership/membership_layer.h"

#define TIME_INTERVAL_MS 250
#define WINDOW_MS 1000
/* A clock may lag this much without being corrected. Clocks are moved in whole seconds, so this
 * must exceed half a second. */
#define BEHIND_MAX_MS 750
/* A clock may be this far ahead without being corrected, because a congested connection has the
 * same effect. */
#define AHEAD_MAX_MS 3000
#define TIME_MAX_MS (UINT64_C(1) << 50)

int cluster_time_receive(struct cluster *c, struct loom_slice payload, uint64_t boot_ms,
                         struct error *error)
{
    struct unpack u = unpack_of(payload);
    uint64_t leader_ms = unpack_u64(&u);

    if (payload.len != sizeof leader_ms || leader_ms > TIME_MAX_MS)
        return error_set(error, LOOM_E_INVALID,
                         "invalid time message from peer: wrong size or value out of range");
    int64_t offset_ms = (int64_t)(leader_ms - boot_ms);

    if (c->membership->time.since_ms == 0 || offset_ms > c->membership->time.offset_ms)
        c->membership->time.offset_ms = offset_ms;
    if (c->membership->time.since_ms == 0) c->membership->time.since_ms = boot_ms;
    return 0;
}

static void cluster_time_broadcast(struct cluster *c, uint64_t steady_ms, uint64_t boot_ms)
{
    char at[sizeof steady_ms];

    if (boot_ms < c->membership->time.next_send_ms || bootstrap_state(c) != BOOTSTRAP_FORMED)
        return;
    c->membership->time.next_send_ms = boot_ms + TIME_INTERVAL_MS;
    le_put(at, steady_ms, sizeof at);
    peers_send_control_all(c, LINK_TIME, slice_of(at, sizeof at));
}

int64_t cluster_time_tick(struct cluster *c, uint64_t steady_ms, uint64_t boot_ms)
{
    const struct group *groups = c->wal_node->groups;
    uint64_t target_ms = steady_ms, timestamp_ms = 0;

    if (__atomic_load_n(&groups[0].member, __ATOMIC_ACQUIRE) != NULL && member_leads(&groups[0])) {
        c->membership->time.since_ms = 0;
        cluster_time_broadcast(c, steady_ms, boot_ms);
    } else if (c->membership->time.since_ms != 0) {
        uint64_t leader_ms = boot_ms + (uint64_t)c->membership->time.offset_ms;
        bool over = boot_ms - c->membership->time.since_ms >= WINDOW_MS;

        if (over || leader_ms > steady_ms) target_ms = leader_ms;
        if (over) c->membership->time.since_ms = 0;
    }
    DATA_GROUPS_EACH (i, c->wal_node)
        if (LOAD_RELAXED(groups[i].log.clock_ms) > timestamp_ms)
            timestamp_ms = LOAD_RELAXED(groups[i].log.clock_ms);
    /* This thread may have been paused since it read the clock, while other threads wrote newer
     * timestamps. */
    if (clock_boot_ms() - boot_ms > TIME_INTERVAL_MS) return 0;
    int64_t by_ms = (int64_t)((target_ms > timestamp_ms ? target_ms : timestamp_ms) - steady_ms);

    return by_ms > BEHIND_MAX_MS || by_ms < -AHEAD_MAX_MS ? by_ms : 0;
}
