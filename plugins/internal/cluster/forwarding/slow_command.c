/* This file watches the commands of the workers, and the local reads (see slow_command.h).
 *
 * A BROADCAST_SLOW message is:
 *   u64 leader | u16 group | u64 node of the slow command's client, or 0 | u64 its sequence number
 * The sequence number is 0 for a read that has none. */
#include "plugins/internal/cluster/forwarding/slow_command.h"

#include <inttypes.h>

#include "core/base/log.h"
#include "core/command/unit.h"
#include "plugins/common/pack.h"
#include "plugins/internal/cluster/forwarding/forward.h"
#include "plugins/internal/wal/state/delivery.h"
#include "plugins/internal/wal/write/group.h"

#define POLL_MS 50u
#define HANDOVER_AFTER_MS 1000u
#define STUCK_FORGET_MS 500u
/* A longer gap between two polls means that the process was suspended. The rest is not counted. */
#define GAP_MAX_MS 1000u

const char *slow_command_refusal(const struct group *group)
{
    const struct slow_watch_state *watch = &group->member->sessions.watch;
    uint32_t after_ms = LOAD_RELAXED(unit_limits.busy_after_ms);

    if (after_ms == 0 || watch->command_ms < after_ms ||
        watch->n_steps != LOAD_RELAXED(group->worker.n_steps))
        return NULL;
    const char *error =
        unit_busy_error(store_partition(group->wal_node->store, group->first_partition));

    return error != NULL ? error : unit_busy_text(UNIT_COMMAND);
}

uint64_t slow_command_ms(const struct cluster *c)
{
    uint64_t first_ms = LOAD_RELAXED(c->forwarding->slow_first_ms),
             last_ms = LOAD_RELAXED(c->forwarding->slow_last_ms);

    if (last_ms < first_ms || last_ms == 0 || clock_boot_ms() > last_ms + GAP_MAX_MS) return 0;
    return FORWARD_SLOW_MS + last_ms - first_ms;
}

static void note_slow(struct cluster *c, uint64_t now_ms)
{
    if (now_ms > c->forwarding->slow_last_ms + GAP_MAX_MS)
        STORE_RELAXED(c->forwarding->slow_first_ms, now_ms);
    STORE_RELAXED(c->forwarding->slow_last_ms, now_ms);
}

/* extend_deadlines() is for a slow leader. It covers all groups of that node, because they share
 * its threads. */
static void extend_deadlines(struct cluster *c, uint64_t leader, uint64_t now_ms)
{
    DATA_GROUPS_EACH (i, c->wal_node) {
        struct group *group = cluster_group_at(c, i);

        if (group->member == NULL) continue;
        struct forward_sessions *all = &group->member->sessions;

        pthread_mutex_lock(&group->lock);
        if (all->target.id == leader) all->slow_ms = now_ms;
        if (i == 0 && (all->target.id == leader || leader == c->wal_node->self))
            note_slow(c, now_ms);
        pthread_mutex_unlock(&group->lock);
    }
}

int slow_command_receive(void *cluster, struct loom_slice message)
{
    struct cluster *c = cluster;
    struct unpack u = unpack_of(message);
    uint64_t leader = unpack_u64(&u), index = unpack_u16(&u), node = unpack_u64(&u);
    uint64_t number = unpack_u64(&u);

    if (u.bad || !cluster_may_have_data_group(c, index)) return LOOM_E_INVALID;
    struct group *group = cluster_group_at(c, (uint32_t)index);

    extend_deadlines(c, leader, clock_boot_ms());
    if (node != c->wal_node->self || group->member == NULL) return 0;
    pthread_mutex_lock(&group->lock);
    if (group->member->sessions.target.id == leader) forward_mark_slow(group, number);
    pthread_mutex_unlock(&group->lock);
    return 0;
}

static void announce_slow(struct cluster *c, const struct group *group, uint64_t node,
                          uint64_t number, uint64_t now_ms)
{
    char at[8 + 2 + 8 + 8];
    struct pack p = pack_into(at, sizeof at);

    extend_deadlines(c, c->wal_node->self, now_ms);
    pack_u64(&p, c->wal_node->self);
    pack_u16(&p, group->index);
    pack_u64(&p, node);
    pack_u64(&p, number);
    cluster_broadcast(c, BROADCAST_SLOW, (struct loom_slice[]){packed(&p)}, 1);
}

static void announce_slow_batch(struct cluster *c, const struct group *group, uint64_t now_ms)
{
    const struct slow_watch_state *watch = &group->member->sessions.watch;
    const struct worker *worker = &group->worker;
    uint64_t node = __atomic_load_n(&worker->origin_node, __ATOMIC_ACQUIRE);
    uint64_t number = __atomic_load_n(&worker->origin_number, __ATOMIC_ACQUIRE);
    bool is_slow =
        watch->command_ms >= FORWARD_SLOW_MS && watch->n_steps == LOAD_RELAXED(worker->n_steps);

    announce_slow(c, group, is_slow ? node : 0, number, now_ms);
}

/* is_slow_batch_unresolved() returns true if a batch that was slow still waits for its commit, or
 * to be applied after an undo. That can take as long again, or forever with faulty disks. */
static bool is_slow_batch_unresolved(const struct group *group)
{
    const struct slow_watch_state *watch = &group->member->sessions.watch;
    const struct write_batch *oldest = group->head;

    return watch->batch_ms >= FORWARD_SLOW_MS && oldest != NULL && !oldest->is_abandoned &&
           oldest->effects.number <= watch->batch &&
           !LOAD_RELAXED(group->wal_node->majority_at_fault);
}

static void watch_batch(struct group *group, uint64_t gap_ms)
{
    struct slow_watch_state *watch = &group->member->sessions.watch;

    watch->has_batch = group->open != NULL || (member_unproposed(group) != NULL &&
                                               !LOAD_RELAXED(group->wal_node->majority_at_fault));
    if ((watch->has_batch && watch->batch == group->last_batch) ||
        is_slow_batch_unresolved(group)) {
        watch->batch_ms += gap_ms;
    } else {
        watch->batch = group->last_batch;
        watch->batch_ms = 0;
    }
}

static uint64_t gap_since(uint64_t polled_ms, uint64_t now_ms)
{
    return now_ms - polled_ms < GAP_MAX_MS ? now_ms - polled_ms : GAP_MAX_MS;
}

static void watch_worker(struct group *group, uint64_t now_ms)
{
    struct slow_watch_state *watch = &group->member->sessions.watch;
    uint64_t n_steps = LOAD_RELAXED(group->worker.n_steps);
    uint64_t gap_ms = gap_since(watch->polled_ms, now_ms);

    watch_batch(group, gap_ms);
    watch->command_ms = watch->n_steps == n_steps && n_steps % 2 ? watch->command_ms + gap_ms : 0;
    watch->n_steps = n_steps;
    watch->polled_ms = now_ms;
}

/* successor_of() returns a member that could take the group over from a command that has run for
 * this long, or 0. The members take turns, in case one of them cannot. */
static uint64_t successor_of(struct group *group, uint64_t ms)
{
    const struct voters *voters = &group->member->voters;
    uint64_t id = 0;

    pthread_mutex_lock(&group->lock);
    if (voters->n_others > 0 && member_leads(group))
        id = voters->others[ms / HANDOVER_AFTER_MS % voters->n_others];
    pthread_mutex_unlock(&group->lock);
    return id != 0 && peer_reachable(peer_of_id(cluster_of(group), id)) ? id : 0;
}

/* may_never_return() returns true if the thread is in the code of a third party's command. Bundled
 * code ends by itself, and a client must not be able to stop a node with a slow command. */
static bool may_never_return(const struct running_command *running)
{
    return LOAD_RELAXED(LOAD_RELAXED(running->executor)->n_in_plugin) != 0;
}

static void give_up_group(struct cluster *c, struct group *group,
                          const struct running_command *running, uint64_t ms, uint64_t now_ms)
{
    const char *name = LOAD_RELAXED(running->name);
    uint64_t timeout_ms = LOAD_RELAXED(unit_limits.timeout_ms);
    struct error error;

    if (timeout_ms == 0 || ms < timeout_ms + HANDOVER_AFTER_MS) return;
    bool is_overdue = ms >= 2 * timeout_ms && ms >= timeout_ms + 3 * HANDOVER_AFTER_MS;

    c->groups->stuck_until_ms = now_ms + STUCK_FORGET_MS;
    if (is_overdue && !may_never_return(running)) {
        LOG_WARN("cluster",
                 "command does not return: %s has run in group %u for %" PRIu64
                 " ms. The node waits for it",
                 name, group->index, ms);
    } else if (is_overdue) {
        error_set(&error, LOOM_E_STATE,
                  "command does not return: %s has run in group %u for %" PRIu64
                  " ms, at least twice server.command_timeout. Restart the node",
                  name, group->index, ms);
        unit_exit_stuck(error.text);
    }
    uint64_t successor = successor_of(group, ms);

    if (successor == 0) return;
    int rc = member_transfer(c->queue, group, successor, now_ms, &error);

    if (rc == 0)
        LOG_WARN("cluster",
                 "command does not return: %s has run for %" PRIu64 " ms. Handing over group %u",
                 name, ms, group->index);
}

uint64_t slow_command_poll(struct cluster *c, struct group *group, uint64_t now_ms)
{
    const struct slow_watch_state *watch = &group->member->sessions.watch;
    bool is_worker_idle =
        LOAD_RELAXED(group->worker.n_steps) == watch->n_steps && watch->n_steps % 2 == 0;

    if (is_worker_idle && watch->batch_ms == 0 && !watch->has_batch) return UINT64_MAX;
    if (now_ms < watch->polled_ms + POLL_MS) return watch->polled_ms + POLL_MS;
    pthread_mutex_lock(&group->lock);
    watch_worker(group, now_ms);
    bool leads = member_leads(group);

    pthread_mutex_unlock(&group->lock);
    if (leads && watch->batch_ms >= FORWARD_SLOW_MS) announce_slow_batch(c, group, now_ms);
    give_up_group(c, group, &group->worker.running, watch->command_ms, now_ms);
    return now_ms + POLL_MS;
}

static void watch_read(struct cluster *c, struct queue_reads *reads, uint64_t now_ms)
{
    uint64_t n_steps = __atomic_load_n(&reads->n_steps, __ATOMIC_ACQUIRE);
    bool is_same_read = n_steps == reads->polled_steps && n_steps % 2;

    c->forwarding->has_running_read |= n_steps % 2;
    reads->polled_steps = n_steps;
    reads->command_ms =
        is_same_read ? reads->command_ms + gap_since(c->forwarding->reads_polled_ms, now_ms) : 0;
    if (reads->command_ms < FORWARD_SLOW_MS) return;
    struct group *group = cluster_group_at(c, LOAD_RELAXED(reads->group));

    if (member_leads(group)) announce_slow(c, group, 0, 0, now_ms);
    give_up_group(c, group, &reads->running, reads->command_ms, now_ms);
}

uint64_t slow_command_poll_reads(struct cluster *c, uint64_t now_ms)
{
    uint32_t n = __atomic_load_n(&c->wal_node->n_queues, __ATOMIC_ACQUIRE);

    if (now_ms >= c->forwarding->reads_polled_ms + POLL_MS) {
        c->forwarding->has_running_read = false;
        for (uint32_t i = 0; i < n; i++) watch_read(c, &c->wal_node->queues[i]->reads, now_ms);
        c->forwarding->reads_polled_ms = now_ms;
    }
    return c->forwarding->has_running_read ? c->forwarding->reads_polled_ms + POLL_MS : UINT64_MAX;
}
