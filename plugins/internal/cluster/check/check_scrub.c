/* This file implements scrubs. In a scrub, every member computes a digest of the group's data as of
 * one log entry.
 *
 * That entry is a barrier with the following payload.
 *
 *   u8 version (1) | u64 timestamp_ms | u32 within_ms
 *
 * The scan of the data is spread over within_ms. The size of each step is measured in work done,
 * not in time. */
#include "plugins/internal/cluster/check/check_private.h"

#define SCRUB_VERSION 1
/* Work in one step: about two thousand small keys, or half a millisecond. */
#define STEP_WORK (2 << 20)
/* Maximum pause between two steps, so that a small group finishes early. */
#define PAUSE_MAX_MS 200u
/* Retry interval while a step waits for values that are offloaded to a storage tier. */
#define BACKEND_MS 5u
#define ASKED_MS 1000u /* Minimum interval between two scrubs that members request. */

static struct partition *scrub_partition(const struct check *check, uint32_t i)
{
    return store_partition(check->group->wal_node->store, check->group->first_partition + i);
}

/* ---- the leader ------------------------------------------------------------------------------ */

void check_request_scrub(struct cluster *c)
{
    DATA_GROUPS_EACH (i, c->wal_node) {
        struct check *check = &c->checks->groups[i];

        stall_lock(&check->group->lock);
        check->scrub.asked = true;
        pthread_mutex_unlock(&check->group->lock);
    }
}

static bool scrub_is_asked(struct check *check)
{
    const struct member *m = check->group->member;

    for (uint32_t i = 0; i < m->voters.n_others + m->voters.n_learners; i++) {
        const struct check_voter *voter = check_voter_of(check, m->voters.others[i]);

        if (voter != NULL && voter->asks_scrub &&
            peer_reachable(peer_of_id(check->all->c, voter->id)))
            return true;
    }
    return check->scrub.asked;
}

/* scrub_may_begin() returns true if a majority can take part, no member is still running the
 * previous scrub, and the WAL accepts writes. */
static bool scrub_may_begin(struct check *check)
{
    struct check_voter *voters[RAFT_MEMBERS_MAX];
    uint32_t n = check_voters(check, true, voters);

    for (uint32_t i = 0; i < n; i++)
        if (voters[i]->scrubbing) return false;
    return n > 0 && n + 1 >= check_majority(check) && check->scrub.index == 0 &&
           wal_accepts(check->group->wal_node->log);
}

void scrub_propose_if_due(struct check *check, uint64_t now_ms)
{
    struct cluster *c = check->all->c;
    struct group *group = check->group;
    bool asked = scrub_is_asked(check);
    uint32_t every_ms = asked ? ASKED_MS : c->settings.scrub_interval_ms;
    char payload[16];
    struct pack p = pack_into(payload, sizeof payload);

    /* The requested scrub must wait for the scrub in progress, so that scrub finishes at full
     * speed. */
    if (asked) check->scrub.end_ms = now_ms;
    bool is_due = every_ms != 0 && now_ms >= check->scrub.began_ms + every_ms;

    if (!is_due || !member_leads(group) || !scrub_may_begin(check)) return;
    pack_u8(&p, SCRUB_VERSION);
    pack_u64(&p, group_timestamp(group, c->queue->now_ms));
    pack_u32(&p, asked ? 0 : every_ms / 2);
    if (member_request_barrier(group, packed(&p)) == 0) return;
    check->scrub.began_ms = now_ms;
    member_advance(c->queue, group);
}

/* ---- every member ---------------------------------------------------------------------------- */

void scrub_begin(struct check *check, uint64_t index)
{
    struct group *group = check->group;
    struct scrub *scrub = &check->scrub;
    struct loom_slice payload;
    struct error error;

    if (entry_cache_payload(&group->member->cache, group->wal_node->log, group->index, index,
                            &payload, &error) != 0)
        return;
    struct unpack u = unpack_of(payload);
    uint8_t version = unpack_u8(&u);
    uint64_t timestamp_ms = unpack_u64(&u), within_ms = unpack_u32(&u);

    if (u.bad || version != SCRUB_VERSION) return;
    scrub->began_ms = scrub->end_ms = clock_boot_ms();
    /* A scan cannot be abandoned, because that would leave the keys inconsistently marked. A scan
     * in progress is instead finished at full speed. This member is still catching up and skips the
     * new scrub. In a dispute, it asks for another, because its vote is needed. */
    if (scrub->index != 0) {
        scrub->asked |= check->state == CHECK_DISPUTED;
        return;
    }
    scrub->index = index;
    scrub->end_ms += within_ms;
    scrub->asked = scrub->obsolete = false;
    uint64_t work = 0;

    pthread_mutex_unlock(&group->lock);
    for (uint32_t i = 0; i < group->n_partitions; i++) {
        digest_begin(scrub_partition(check, i), timestamp_ms);
        work += digest_work(scrub_partition(check, i));
    }
    stall_lock(&group->lock);
    scrub->work_left = work;
    __atomic_store_n(&scrub->step_ms, scrub->began_ms + 1, __ATOMIC_RELEASE);
    cluster_wake(check->all->c);
}

/* scrub_note_errors() returns false if the digest must not count. I/O errors may pass, and may hit
 * several members at once, so they count only if they are still there after the first pause. */
static bool scrub_note_errors(struct scrub *scrub, bool has_io_errors, uint64_t now_ms)
{
    if (!has_io_errors) scrub->retry = (struct retry){0};
    else if (retry_due(&scrub->retry, now_ms)) retry_failed(&scrub->retry, now_ms);
    return scrub->retry.pause_ms != RETRY_FIRST_MS;
}

/* scrub_end() publishes the digest in `ranges`, unless it is not whole. */
static void scrub_end(struct check *check, const struct digest_range *ranges, bool whole,
                      uint64_t now_ms)
{
    size_t n = check->all->n_ranges;

    /* The votes on the previous scrub are counted before its digest is overwritten. */
    check_votes_count(check, now_ms);
    if (whole && !check->scrub.obsolete) {
        memcpy(check->sums.ranges, &ranges[check_first_range(check->group)], n * sizeof ranges[0]);
        check->sums.scrub_index = check->scrub.index;
        check_vote_open_scrub(check);
    }
    check->scrub.index = 0;
}

/* scrub_pause_ms() returns the pause that spreads the remaining steps evenly over the remaining
 * time. */
static uint64_t scrub_pause_ms(const struct scrub *scrub, uint64_t now_ms)
{
    uint64_t left_ms = scrub->end_ms > now_ms ? scrub->end_ms - now_ms : 0;
    uint64_t pause_ms = left_ms / (scrub->work_left / STEP_WORK + 2);

    return pause_ms < PAUSE_MAX_MS ? pause_ms : PAUSE_MAX_MS;
}

void check_scrub_step(struct group *group)
{
    struct check *check = &cluster_of(group)->checks->groups[group->index];
    struct scrub *scrub = &check->scrub;
    struct digest_range ranges[DIGEST_RANGES] = {{0}};
    uint64_t now_ms = clock_boot_ms();
    int64_t budget = STEP_WORK;
    bool holds = false, done = true, whole = true, has_io_errors = false;

    pthread_mutex_unlock(&group->lock);
    for (uint32_t i = 0; i < group->n_partitions; i++)
        holds |= !digest_step_held(scrub_partition(check, i), &budget);
    for (uint32_t i = 0; done && i < group->n_partitions; i++)
        done = digest_step(scrub_partition(check, i), &budget);
    for (uint32_t i = 0; done && i < group->n_partitions; i++) {
        whole &= digest_end(scrub_partition(check, i), ranges);
        has_io_errors |= digest_has_io_errors(scrub_partition(check, i));
    }
    stall_lock(&group->lock);
    if (done) whole &= scrub_note_errors(scrub, has_io_errors, now_ms);
    scrub->work_left -= scrub->work_left < STEP_WORK ? scrub->work_left : STEP_WORK;
    if (done) scrub_end(check, ranges, whole, now_ms);
    else if (budget > 0) STORE_RELAXED(scrub->step_ms, now_ms + BACKEND_MS);
    else STORE_RELAXED(scrub->step_ms, now_ms + (holds ? 0 : scrub_pause_ms(scrub, now_ms)));
    cluster_wake(check->all->c);
}

uint64_t scrubs_step(struct checks *all, uint64_t now_ms)
{
    uint32_t n = wal_node_n_ids(all->c->wal_node), first = all->next_group;
    uint64_t next_ms = UINT64_MAX;
    bool stepped = false;

    for (uint32_t i = first; i < first + n; i++) {
        struct check *check = &all->groups[i % n];
        uint64_t step_ms = __atomic_load_n(&check->scrub.step_ms, __ATOMIC_ACQUIRE);

        if (step_ms != 0 && step_ms <= now_ms && !stepped) {
            stall_lock(&check->group->lock);
            STORE_RELAXED(check->scrub.step_ms, step_ms = 0);
            member_add_job(check->group, JOB_SCRUB);
            pthread_mutex_unlock(&check->group->lock);
            stepped = true;
            all->next_group = (i + 1) % n;
        }
        if (step_ms != 0 && step_ms < next_ms) next_ms = step_ms;
    }
    return next_ms;
}
