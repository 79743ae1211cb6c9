/* This file opens, closes and drives the consistency check, and records the checksums of applied
 * entries. */
#include "plugins/internal/cluster/check/check_private.h"

#include "core/base/mem.h"
#include "core/store/extension.h"

/* The size of the checksum rings limits how far members may lag and still compare every entry. The
 * first value is the total for all groups, and the second is the minimum for each group. */
#define RING_ENTRIES 32768u
#define RING_ENTRIES_MIN 512u

/* check_of() returns the check state of a group, or NULL for the membership group. */
static struct check *check_of(const struct group *group)
{
    const struct wal_node *w = group->wal_node;

    return group->index != wal_node_membership_id(w) ? &w->cluster->checks->groups[group->index]
                                                     : NULL;
}

/* ---- checksums ------------------------------------------------------------------------------- */

void check_applied(struct group *group, uint64_t index, uint32_t mismatches)
{
    const struct cached_entry *entry = entry_cache_at(&group->member->cache, index);
    struct check *check = check_of(group);

    if (group->lacks_keys && check->missing_term != 0) member_add_job(group, JOB_MISSING);
    if (check == NULL || check->state == CHECK_QUARANTINED) return;
    check_sum_add(check->all, &check->sums, index, mismatches);
    if (entry->type == RAFT_BARRIER && entry->bytes > 0) scrub_begin(check, index);
}

/* ---- opening and closing --------------------------------------------------------------------- */

int checks_open(struct cluster *c, struct error *error)
{
    uint32_t n = c->wal_node->map.n_initial, n_ids = wal_node_ids_max(c->wal_node);
    struct checks *all = mem_zalloc(MEM_OTHER, sizeof *all + n_ids * sizeof all->groups[0]);

    if (all == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot open the cluster: out of memory");
    c->checks = all;
    all->c = c;
    all->ring_entries = RING_ENTRIES / n > RING_ENTRIES_MIN ? RING_ENTRIES / n : RING_ENTRIES_MIN;
    all->n_ranges = DIGEST_RANGES / n;
    pthread_mutex_init(&all->lock, NULL);
    all->report = mem_alloc(MEM_OTHER, check_report_bytes_max(all));
    bool good = all->report != NULL && digest_attach(c->wal_node->store) == 0;

    for (uint32_t i = 0; good && i < n_ids; i++) {
        struct check *check = &all->groups[i];
        struct group *group = cluster_group_at(c, i);

        check->all = all;
        check->group = group;
        check->scrub.began_ms = clock_boot_ms();
        good = check_sums_open(all, &check->sums);
    }
    if (!good) return error_set(error, LOOM_E_NOMEM, "cannot open the cluster: out of memory");
    return evidence_load(all, error);
}

void checks_close(struct cluster *c)
{
    struct checks *all = c->checks;

    if (all == NULL) return;
    for (uint32_t i = 0; i < wal_node_ids_max(c->wal_node); i++) {
        check_sums_close(&all->groups[i].sums);
        for (uint32_t k = 0; k < CLUSTER_NODES_MAX; k++)
            check_voter_drop(&all->groups[i].voters[k]);
    }
    pthread_mutex_destroy(&all->lock);
    mem_free(MEM_OTHER, all->report);
    mem_free(MEM_OTHER, all);
    c->checks = NULL;
}

/* ---- periodic work --------------------------------------------------------------------------- */

/* can_be_outvoted() returns false if a scrub of a damaged copy would end in a dispute, which stops
 * the transfers that a returning voter needs. It also returns false during a repair. */
static bool can_be_outvoted(struct check *check)
{
    struct check_voter *voters[RAFT_MEMBERS_MAX];
    const struct group *group = check->group;

    return group->member == NULL || group->raft == NULL || !check_takes_part(check) ||
           (check_is_consistent(group) &&
            check_voters(check, true, voters) >= check_majority(check));
}

/* scrub_after_io_errors() repeats a scrub that could not read all values. That either starts the
 * repair, or ends a dispute that the errors have caused. */
static void scrub_after_io_errors(struct check *check, uint64_t now_ms)
{
    struct scrub *scrub = &check->scrub;

    if (scrub->retry.pause_ms != 0 && scrub->index == 0 && retry_due(&scrub->retry, now_ms))
        scrub->asked |= check->state == CHECK_DISPUTED || can_be_outvoted(check);
}

/* A node of a large cluster is a member of few groups, and its reports skip the others. */
static void note_membership(struct check *check)
{
    struct group_set *foreign = &check->all->foreign;
    const struct group *group = check->group;

    if (group->member == NULL || group->member->voters.belongs) {
        group_set_remove(foreign, group->index);
    } else if (!group_set_has(foreign, group->index)) {
        group_set_add(foreign, group->index);
        for (uint32_t i = 0; i < CLUSTER_NODES_MAX; i++) check_voter_drop(&check->voters[i]);
    }
}

static void check_group(struct check *check, uint64_t now_ms)
{
    struct group *group = check->group;
    struct error error;
    uint64_t transfer_target = 0;

    stall_lock(&group->lock);
    note_membership(check);
    if (group->member != NULL && group->raft != NULL) {
        check->keeps_up = group->applied >= check->polled_commit;
        check->polled_commit = group->commit;
        check_votes_count(check, now_ms);
        uint64_t source = missing_poll(check, now_ms), successor = quarantine_poll(check);

        transfer_target = source != 0 ? source : successor;
        scrub_after_io_errors(check, now_ms);
        scrub_propose_if_due(check, now_ms);
    }
    pthread_mutex_unlock(&group->lock);
    if (transfer_target == 0) return;
    int rc = member_transfer(check->all->c->queue, group, transfer_target, now_ms, &error);

    if (rc != 0 && rc != LOOM_E_BUSY && rc != LOOM_E_STATE)
        wal_node_broken(group->wal_node, &error);
}

/* scrub_after_damage() starts the repair of a value that the storage tier has lost, because this
 * node cannot take a snapshot until then. */
static void scrub_after_damage(struct cluster *c)
{
    bool *has_damage = &store_extensions(c->wal_node->store)->tier_has_damage;

    if (!LOAD_RELAXED(*has_damage)) return;
    DATA_GROUPS_EACH (i, c->wal_node) {
        struct check *check = &c->checks->groups[i];

        stall_lock(&check->group->lock);
        bool can = can_be_outvoted(check);

        pthread_mutex_unlock(&check->group->lock);
        if (!can) return;
    }
    STORE_RELAXED(*has_damage, false);
    check_request_scrub(c);
}

uint64_t checks_poll(struct cluster *c, uint64_t now_ms)
{
    struct checks *all = c->checks;

    if (now_ms >= all->next_check_ms) {
        all->next_check_ms = cadence_next_ms(c, now_ms, c->settings.heartbeat_ms);
        scrub_after_damage(c);
        if (!wal_node_lacks_keys(c->wal_node)) missing_keys_close(&c->wal_node->eviction.missing);
        DATA_GROUPS_EACH (i, c->wal_node) check_group(&all->groups[i], now_ms);
        check_memory_poll(all);
    }
    evidence_save(all, now_ms);
    /* The cluster thread runs at least once per heartbeat interval, so the next regular check needs
     * no timer. */
    return scrubs_step(all, now_ms);
}

/* ---- queries and notifications --------------------------------------------------------------- */

bool check_is_quarantined(const struct group *group)
{
    const struct check *check = check_of(group);

    return check != NULL && LOAD_RELAXED(check->state) == CHECK_QUARANTINED;
}

bool check_awaits_snapshot(const struct group *group)
{
    const struct check *check = check_of(group);

    return check != NULL && check->source != 0;
}

bool check_may_send_snapshot(const struct group *group, const struct peer *to)
{
    const struct check *check = check_of(group);

    if (check == NULL || check->state == CHECK_CONSISTENT) return true;
    return check->state == CHECK_DISPUTED && check->voters[to->index] != NULL &&
           check->voters[to->index]->forced;
}

bool check_is_consistent(const struct group *group)
{
    const struct voters *voters = &group->member->voters;
    struct check *check = check_of(group);

    for (uint32_t i = 0; check != NULL && i < voters->n_others; i++) {
        const struct check_voter *voter = check_voter_of(check, voters->others[i]);

        if (voter != NULL && voter->state != CHECK_CONSISTENT) return false;
    }
    return check == NULL || check->state == CHECK_CONSISTENT;
}

bool check_may_lead(const struct group *group, uint64_t id)
{
    struct check *check = check_of(group);
    const struct check_voter *voter = check != NULL ? check_voter_of(check, id) : NULL;

    return voter == NULL || voter->state != CHECK_QUARANTINED;
}

bool check_has_backlog(const struct group *group, uint64_t id)
{
    struct check *check = check_of(group);
    const struct check_voter *voter = check != NULL ? check_voter_of(check, id) : NULL;

    return voter != NULL && !voter->keeps_up;
}

bool check_lacks_data(const struct group *group, uint64_t id)
{
    struct check *check = check_of(group);
    const struct check_voter *voter = check != NULL ? check_voter_of(check, id) : NULL;

    return voter != NULL &&
           (voter->applied < voter->first_commit || voter->state == CHECK_QUARANTINED);
}

bool check_awaits_keys(const struct group *group)
{
    const struct check *check = check_of(group);

    return check != NULL && LOAD_RELAXED(check->awaits_keys);
}

bool check_drops_keys(struct group *group)
{
    struct checks *all = cluster_of(group)->checks;

    if (!LOAD_RELAXED(all->may_drop_keys) || !load_could_evict(group->wal_node->store))
        return false;
    STORE_RELAXED(all->must_drop_keys, true);
    return true;
}

void check_replaced(struct group *group)
{
    struct check *check = check_of(group);

    if (check == NULL) return;
    if (check->state != CHECK_CONSISTENT && group->applied > 0)
        __atomic_fetch_add(&check->all->n_reinstalls, 1, __ATOMIC_RELAXED);
    quarantine_end(check, group->applied > 0
                              ? "the data was reinstalled from another member's snapshot"
                              : "the group has moved to other nodes");
}

void check_split(struct group *parent, struct group *child, bool has_keys)
{
    struct check *from = check_of(parent), *to = check_of(child);

    /* A scan cannot be abandoned. Both halves finish it, and discard the digest. */
    if (from->scrub.index != 0) {
        from->scrub.obsolete = to->scrub.obsolete = true;
        from->scrub.asked = to->scrub.asked = has_keys;
        to->scrub.index = from->scrub.index;
        __atomic_store_n(&to->scrub.step_ms, clock_boot_ms() + 1, __ATOMIC_RELEASE);
    }
    to->scrub.began_ms = from->scrub.began_ms;
    if (!has_keys || from->state == CHECK_CONSISTENT) return;
    STORE_RELAXED(to->state, from->state);
    STORE_RELAXED(child->keeps_rest, parent->keeps_rest);
    STORE_RELEASE(child->lacks_keys, parent->lacks_keys);
    STORE_RELAXED(to->awaits_keys, from->awaits_keys);
    to->saved_state = from->saved_state;
    to->differs_index = from->differs_index;
    to->scrub.asked = true;
    evidence_add(to, "inherits the state of group %u, from which it was split", parent->index);
}

void check_view(struct cluster *c, struct check_view *ret)
{
    const struct checks *all = c->checks;

    *ret = (struct check_view){.n_compared = LOAD_RELAXED(all->n_compared),
                               .n_scrubs = LOAD_RELAXED(all->n_scrubs),
                               .n_divergences = LOAD_RELAXED(all->n_divergences),
                               .n_reinstalls = LOAD_RELAXED(all->n_reinstalls)};
    DATA_GROUPS_EACH (i, c->wal_node) {
        ret->states[i] = (uint8_t)LOAD_RELAXED(all->groups[i].state);
        ret->awaits_keys[i] = LOAD_RELAXED(all->groups[i].awaits_keys);
        ret->n_quarantined += ret->states[i] == CHECK_QUARANTINED;
        ret->n_disputed += ret->states[i] == CHECK_DISPUTED;
    }
}
