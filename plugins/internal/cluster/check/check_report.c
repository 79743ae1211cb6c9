/* This file encodes and decodes the checksum report that the voters of a group append to their
 * gossip.
 *
 *   u8 version (1) | for each data group in which both nodes vote:
 *     u16 group | u8 state | u8 flags | u64 confirmed_index | u64 wanted_index |
 *     u64 first | u32 n | n x u32      checksums of the entries applied since the last report
 *     u64 scrub_index | unless 0, for each of the group's ranges: u64 sum | u64 weighted
 *
 * A node ignores a report with an unknown version. */
#include "plugins/internal/cluster/check/check_private.h"

#define CHECK_REPORT_VERSION 1
#define GROUP_HEAD_BYTES 40u
/* The digest is sent again at this interval, because a full link may drop a report. */
#define DIGEST_AGAIN_MS 5000u

enum {
    REPORT_SCRUBBING = 1,
    REPORT_ASKS_SCRUB = 2,
    /* The sender requests the receiver's snapshot, up to at least wanted_index. */
    REPORT_WANTS_SNAPSHOT = 4,
    REPORT_FORCED = 8, /* An operator ordered that snapshot request. */
    REPORT_UNFIT = 16,
    REPORT_UNSAVED_EVICTOR = 32,
    REPORT_KEEPS_UP = 64,
    REPORT_EXCEEDS_LIMIT = 128
};

size_t check_report_bytes_max(const struct checks *all)
{
    size_t each = GROUP_HEAD_BYTES + all->ring_entries * 4u + all->n_ranges * 16u;

    return 1 + all->c->wal_node->map.n_groups_max * each;
}

/* ---- writing --------------------------------------------------------------------------------- */

static void pack_state(const struct check *check, const struct check_voter *to, struct pack *p)
{
    uint8_t flags = 0;

    if (check->scrub.index != 0) flags |= REPORT_SCRUBBING;
    if (check->is_unfit) flags |= REPORT_UNFIT;
    if (missing_is_unsaved_evictor(check)) flags |= REPORT_UNSAVED_EVICTOR;
    if (check->keeps_up) flags |= REPORT_KEEPS_UP;
    if (check->all->exceeds_limit) flags |= REPORT_EXCEEDS_LIMIT;
    if (check->scrub.asked) flags |= REPORT_ASKS_SCRUB;
    if (check->source == to->id && !member_installing(check->group->member))
        flags |= REPORT_WANTS_SNAPSHOT | (check->forced ? REPORT_FORCED : 0);
    pack_u16(p, check->group->index);
    pack_u8(p, (uint8_t)check->state);
    pack_u8(p, flags);
    pack_u64(p, check->confirmed_index);
    pack_u64(p, check->group->applied);
}

static void pack_sums(const struct check *check, struct check_voter *to, struct pack *p,
                      uint64_t now_ms)
{
    const struct check_sums *sums = &check->sums;
    bool goes_on = to->sent_end > sums->first && to->sent_end <= sums->end;
    uint64_t first = goes_on ? to->sent_end : sums->first;
    bool has_digest =
        to->sent_scrub_index == sums->scrub_index && now_ms < to->sent_scrub_ms + DIGEST_AGAIN_MS;

    pack_u64(p, first);
    pack_u32(p, (uint32_t)(sums->end - first));
    for (uint64_t i = first; i < sums->end; i++) pack_u32(p, check_sum_at(check->all, sums, i));
    to->sent_end = sums->end;
    pack_u64(p, has_digest ? 0 : sums->scrub_index);
    if (has_digest || sums->scrub_index == 0) return;
    for (uint32_t i = 0; i < check->all->n_ranges; i++) {
        pack_u64(p, sums->ranges[i].sum);
        pack_u64(p, sums->ranges[i].weighted);
    }
    to->sent_scrub_index = sums->scrub_index;
    to->sent_scrub_ms = now_ms;
}

struct loom_slice check_report(struct cluster *c, const struct peer *peer, uint64_t now_ms)
{
    struct checks *all = c->checks;
    struct pack p = pack_into(all->report, check_report_bytes_max(all));

    pack_u8(&p, CHECK_REPORT_VERSION);
    if (!peer_is_linked(peer)) return packed(&p);
    DATA_GROUPS_EACH (i, c->wal_node) {
        struct check *check = &all->groups[i];

        if (group_set_has(&all->foreign, i)) continue;
        stall_lock(&check->group->lock);
        struct check_voter *to = check_voter_of(check, peer->id);

        if (to != NULL) {
            if (to->sent_connection_id != peer->connection_id)
                to->sent_end = to->sent_scrub_index = 0;
            to->sent_connection_id = peer->connection_id;
            pack_state(check, to, &p);
            pack_sums(check, to, &p, now_ms);
        }
        pthread_mutex_unlock(&check->group->lock);
    }
    return packed(&p);
}

/* ---- reading --------------------------------------------------------------------------------- */

struct group_report {
    uint16_t group;
    uint8_t state, flags;
    uint64_t confirmed_index, wanted_index, first, scrub_index;
    struct unpack checksums, ranges; /* These readers point into the message. */
};

static bool unpack_group_report(const struct checks *all, struct unpack *u,
                                struct group_report *ret)
{
    ret->group = unpack_u16(u);
    ret->state = unpack_u8(u);
    ret->flags = unpack_u8(u);
    ret->confirmed_index = unpack_u64(u);
    ret->wanted_index = unpack_u64(u);
    ret->first = unpack_u64(u);
    ret->checksums = unpack_of(unpack_slice(u, (uint64_t)unpack_u32(u) * 4));
    ret->scrub_index = unpack_u64(u);
    ret->ranges = unpack_of(unpack_slice(u, ret->scrub_index != 0 ? all->n_ranges * 16u : 0));
    return !u->bad && cluster_may_have_data_group(all->c, ret->group) &&
           ret->state <= CHECK_QUARANTINED && ret->first <= INT64_MAX;
}

/* offer_snapshot() sends a quarantined member a snapshot that includes at least index, the last
 * entry that the member has applied. */
static void offer_snapshot(struct check *check, uint64_t id, uint64_t index)
{
    struct raft_message wanted = {.kind = RAFT_INSTALL, .peer = id, .term = INSTALL_TERM_REPAIR};

    if (index > check->group->applied || member_installing(check->group->member)) return;
    wanted.install.last_index = index;
    hooks_of(check->group)->send_snapshot(check->all->c, check->group, &wanted);
}

static void take_group_report(struct check *check, struct check_voter *from,
                              struct group_report *report)
{
    struct check_sums *sums = &from->sums;

    from->state = (enum check_state)report->state;
    from->scrubbing = report->flags & REPORT_SCRUBBING;
    from->asks_scrub = report->flags & REPORT_ASKS_SCRUB;
    from->forced = report->flags & REPORT_FORCED;
    from->is_unfit = report->flags & REPORT_UNFIT;
    from->is_unsaved_evictor = report->flags & REPORT_UNSAVED_EVICTOR;
    from->keeps_up = report->flags & REPORT_KEEPS_UP;
    from->exceeds_limit = report->flags & REPORT_EXCEEDS_LIMIT;
    from->confirmed_index = report->confirmed_index;
    from->applied = report->wanted_index;
    from->reported_ms = LOAD_RELAXED(check->all->c->now_ms);
    if (from->state == CHECK_QUARANTINED) sums->first = sums->end = sums->scrub_index = 0;
    for (uint64_t i = report->first; unpack_left(&report->checksums) > 0; i++)
        check_sum_add(check->all, sums, i, unpack_u32(&report->checksums));
    if (report->scrub_index != 0) sums->scrub_index = report->scrub_index;
    for (uint32_t i = 0; unpack_left(&report->ranges) > 0; i++) {
        sums->ranges[i].sum = unpack_u64(&report->ranges);
        sums->ranges[i].weighted = unpack_u64(&report->ranges);
    }
    if (report->flags & REPORT_WANTS_SNAPSHOT)
        offer_snapshot(check, from->id, report->wanted_index);
}

int check_report_receive(struct cluster *c, const struct peer *peer, struct unpack *u,
                         struct error *error)
{
    if (unpack_u8(u) != CHECK_REPORT_VERSION) return 0;
    while (unpack_left(u) > 0) {
        struct group_report report;

        if (!unpack_group_report(c->checks, u, &report))
            return error_set(error, LOOM_E_INVALID, "invalid checksum report from peer '%s'",
                             peer->name);
        struct check *check = &c->checks->groups[report.group];

        stall_lock(&check->group->lock);
        struct check_voter *from = check_voter_of(check, peer->id);

        /* A scrub sums the keys by slot, and the two nodes give some keys different slots. */
        if (peer->mismatched_dbs != 0) {
            report.scrub_index = 0;
            report.ranges = unpack_of(slice_of("", 0));
        }
        if (from != NULL) take_group_report(check, from, &report);
        pthread_mutex_unlock(&check->group->lock);
    }
    return 0;
}
