/* lane.c - see lane.h. */
#include "core/replica/lane.h"

#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/command/transaction_log.h"
#include "core/replica/cluster_private.h"
#include "core/replica/housekeeping.h"
#include "core/replica/upload.h"

/* What may be under way before clients are asked to wait. */
#define LANE_TASKS_MAX 65536u
#define LANE_BYTES_MAX (128ull << 20)
/* An entry is begun anew above this: it bounds what is applied under a group's lock at once. */
#define LANE_ENTRY_BYTES (4u << 20)
/* One command, with room for the victims that make room for it. */
#define LANE_COMMAND_MAX (LOG_PAYLOAD_MAX - (128u << 20))

/* ---- coming and going ------------------------------------------------------------------------ */

static void list_clear(struct lane_list *list)
{
    list->first = NULL;
    list->last = &list->first;
}

struct lane *lane_open(struct replica *replica, struct executor *executor,
                       const struct lane_hooks *hooks, struct error *error)
{
    struct lane *lane = mem_zalloc(MEM_OTHER, sizeof *lane);

    LOOM_ASSERT(replica->n_lanes < REPLICA_LANES_MAX);
    if (lane == NULL) {
        error_set(error, LOOM_E_NOMEM, "no memory for an I/O thread's log lane");
        return NULL;
    }
    lane->replica = replica;
    lane->executor = executor;
    lane->hooks = *hooks;
    session_init(&lane->session, 0);
    lane->session.authenticated = true;
    for (uint32_t i = 0; i < REPLICA_GROUPS_MAX; i++) list_clear(&lane->gathered[i]);
    list_clear(&lane->done);
    list_clear(&lane->inbox);
    pthread_mutex_init(&lane->inbox_lock, NULL);
    lane->open = true;
    lane->index = replica->n_lanes;
    replica->lanes[lane->index] = lane;
    __atomic_store_n(&replica->n_lanes, lane->index + 1, __ATOMIC_RELEASE);
    return lane;
}

static void free_all(struct lane_list *list)
{
    for (struct task *task = list->first, *next; task != NULL; task = next) {
        next = task->next;
        task_free(task);
    }
    list_clear(list);
}

void lane_close(struct lane *lane)
{
    if (lane == NULL) return;
    for (uint32_t i = 0; i < REPLICA_GROUPS_MAX; i++) free_all(&lane->gathered[i]);
    free_all(&lane->done);
    lane_mute(lane);
    reply_free(&lane->reply);
}

void lane_mute(struct lane *lane)
{
    pthread_mutex_lock(&lane->inbox_lock);
    lane->open = false;
    free_all(&lane->inbox);
    pthread_mutex_unlock(&lane->inbox_lock);
}

void lane_wake(struct lane *lane)
{
    if (METRIC_READ(lane->n_under_way) == 0 && !METRIC_READ(lane->always)) return;
    pthread_mutex_lock(&lane->inbox_lock);
    if (lane->open) lane->hooks.wake(lane->hooks.arg);
    pthread_mutex_unlock(&lane->inbox_lock);
}

void lane_free(struct lane *lane)
{
    pthread_mutex_destroy(&lane->inbox_lock);
    mem_free(MEM_OTHER, lane);
}

/* ---- which groups ---------------------------------------------------------------------------- */

void lane_groups_of(struct replica *r, const struct partition_set *set, struct group_set *ret)
{
    memset(ret, 0, sizeof *ret);
    for (uint32_t w = 0; w < STORE_PARTITIONS_MAX / 64; w++)
        for (uint64_t bits = set->bits[w]; bits != 0; bits &= bits - 1)
            group_set_add(ret,
                          group_of_partition(r, w * 64 + (uint32_t)__builtin_ctzll(bits))->index);
}

/* groups_of - every group whose data the command may touch.  false: its keys cannot be made out. */
static bool groups_of(struct replica *r, const struct call *call, struct group_set *ret)
{
    uint32_t few[64];
    int n = command_keys(call->command, call->argc, call->argv, few, 64);

    memset(ret, 0, sizeof *ret);
    if (call->command->flags & COMMAND_ALL_KEYS ||
        (r->cluster != NULL && call->command->first_key == 0)) {
        for (uint32_t i = 0; i < r->n_groups; i++) group_set_add(ret, i);
        return true;
    }
    if (n <= 0) return false;
    uint32_t step = call->command->key_step > 0 ? (uint32_t)call->command->key_step : 1;

    for (int i = 0; i < n; i++) {
        uint32_t arg = i < 64 ? few[i] : few[63] + (uint32_t)(i - 63) * step;
        struct slice name = call->argv[arg];

        if (name.bytes > STORE_KEY_MAX) return false;
        group_set_add(
            ret, group_of_partition(
                     r, store_partition_of_slot(r->store, hash_slot(name.at, name.bytes))->index)
                     ->index);
    }
    return true;
}

/* ---- taking commands ------------------------------------------------------------------------- */

const char *lane_refusal(struct replica *r, char *room, size_t bytes)
{
    if (__builtin_expect(log_accepts(r->log) && !METRIC_READ(r->stopping), 1)) return NULL;
    if (METRIC_READ(r->stopping)) return "MISCONF this node is shutting down: no more changes";
    pthread_mutex_lock(&r->status_lock);
    snprintf(room, bytes,
             "MISCONF the log cannot grow (%s): changes are refused until it can, "
             "reads go on",
             r->status.refusal[0] != '\0' ? r->status.refusal : "the log of the node says why");
    pthread_mutex_unlock(&r->status_lock);
    return room;
}

static const char too_large[] =
    "ERR the command is larger than an entry of the log may be (896 MiB)";

enum execute_way lane_refuse(struct lane *lane, struct call *call, const char *error,
                             struct task **ret)
{
    reply_begin(&lane->reply, call->session->proto, 0);
    reply_error(&lane->reply, "%s", error);
    *ret = task_said(lane, &lane->reply, call->silent);
    if (*ret == NULL) call_failed(call, LOOM_E_NOMEM);
    return EXECUTE_TAKEN;
}

static void submit_gathered(struct lane *lane, uint32_t i, uint64_t now_ms)
{
    struct task *tasks = lane->gathered[i].first;

    lane->gathered_bytes[i] = 0;
    lane->dirty.bits[i / 64] &= ~(1ull << (i % 64));
    if (tasks == NULL) return;
    list_clear(&lane->gathered[i]);
    if (lane->replica->cluster != NULL) route(lane, &lane->replica->groups[i], tasks, now_ms);
    else group_propose(lane, &lane->replica->groups[i], tasks, now_ms);
}

void lane_gather(struct lane *lane, struct task *task, uint32_t group, uint64_t now_ms)
{
    if (lane->gathered_bytes[group] + task->bytes > LANE_ENTRY_BYTES)
        submit_gathered(lane, group, now_ms);
    if (lane->replica->cluster != NULL) task_in_group(task, &lane->replica->groups[group]);
    lane_list_add(&lane->gathered[group], task);
    lane->gathered_bytes[group] += task->bytes;
    group_set_add(&lane->dirty, group);
}

void lane_count(struct lane *lane, const struct task *task)
{
    METRIC_ADD(lane->n_under_way, 1);
    lane->bytes_under_way += task->bytes;
    METRIC_ADD(lane->n_proposed, 1);
}

void lane_continue(struct lane *lane, struct task *task, uint32_t group)
{
    lane_count(lane, task);
    lane_gather(lane, task, group, lane->now_ms);
    lane_wake(lane); /* this turn's tasks may have been proposed already */
}

/* take - the task is on its way. */
static void take(struct lane *lane, struct task *task, const struct group_set *groups,
                 const struct call *call)
{
    uint32_t first = group_set_next(groups, 0);
    uint64_t now_ms = call->now_ms;

    if (upload_begin(lane, call, task, first)) return;
    lane_count(lane, task);
    if (group_set_count(groups) == 1) {
        lane_gather(lane, task, first, now_ms);
        return;
    }
    /* What was gathered before comes before. */
    for (uint32_t i = first; i < lane->replica->n_groups; i++)
        if (group_set_has(groups, i)) submit_gathered(lane, i, now_ms);
    cross_propose(lane, task, groups, now_ms);
}

static enum execute_way propose_exec(struct lane *lane, struct call *call, struct task **ret)
{
    struct partition_set partitions;
    struct group_set groups;
    uint8_t db = call->session->db;
    bool was_off = call->session->reply_off;
    struct transaction *t = transaction_take(call, &partitions);

    if (t == NULL) return EXECUTE_TAKEN;
    /* As it is now, the same as in the executor: CLIENT REPLY may have been one of its commands. */
    call->silent = (call->silent && !was_off) || call->session->reply_off;
    struct task *task = task_new(lane, call, NULL);

    if (task == NULL) {
        transaction_forget(t);
        call_failed(call, LOOM_E_NOMEM);
        return EXECUTE_TAKEN;
    }
    task->transaction = t;
    task->logged = true;
    task->swaps = transaction_swaps(t);
    task->bytes += transaction_bytes(t);
    lane_groups_of(lane->replica, &partitions, &groups);
    if (group_set_next(&groups, 0) == REPLICA_GROUPS_MAX) group_set_add(&groups, 0);
    task->follows = call->session->waiting != SESSION_CLEAR;
    task->db = db;
    /* After a SELECT in it, the database of what follows depends on whether it runs. */
    task->concludes = call->session->db != db;
    if (task->concludes) call->session->waiting = SESSION_HELD;
    take(lane, task, &groups, call);
    *ret = task;
    return EXECUTE_TAKEN;
}

struct task *lane_task(struct lane *lane, struct call *call, const struct store_key *key,
                       struct task **ret_refused)
{
    bool logged = call->command->flags & COMMAND_LOGGED;
    struct task *task = task_new(lane, call, key);

    *ret_refused = NULL;
    if (task == NULL) {
        lane_refuse(lane, call, "OOM the machine has no memory left for this command", ret_refused);
        return NULL;
    }
    if (logged && task->bytes > LANE_COMMAND_MAX) {
        task_free(task);
        lane_refuse(lane, call, too_large, ret_refused);
        return NULL;
    }
    task->logged = logged;
    task->swaps = key == NULL && strcmp(call->command->name, "swapdb") == 0;
    task->follows = call->session->waiting != SESSION_CLEAR;
    return task;
}

/* propose_task - it touches these groups. */
static enum execute_way propose_task(struct lane *lane, struct call *call,
                                     const struct store_key *key, const struct group_set *groups,
                                     struct task **ret)
{
    struct task *refused, *task = lane_task(lane, call, key, &refused);

    *ret = task != NULL ? task : refused;
    if (task != NULL) take(lane, task, groups, call);
    return EXECUTE_TAKEN;
}

static enum execute_way here_or_held(const struct call *call)
{
    return call->session->waiting == SESSION_CLEAR ? EXECUTE_NOW : EXECUTE_HOLD;
}

/* propose_watch - WATCH on a node of a cluster; refusal: why it cannot go into the log, or NULL. */
static enum execute_way propose_watch(struct lane *lane, struct call *call, uint32_t group,
                                      const char *refusal, struct task **ret)
{
    struct cluster *c = lane->replica->cluster;
    struct group_set groups = {{0}};
    char why[400];

    if (session_in_multi(call->session) ||
        (form_state(c) == FORM_FORMED && !protocol_in_force(c, PROTOCOL_2)))
        return EXECUTE_NOW;
    group_set_add(&groups, group);
    if (refusal == NULL && METRIC_READ(call->executor->loading))
        refusal = "LOADING LoomCache is loading the dataset in memory";
    if (refusal == NULL && route_look(lane, call, true, &groups, why, sizeof why) == ROUTE_REFUSED)
        refusal = why;
    if (transaction_watch_ask(call)) {
        if (refusal != NULL) lane_refuse(lane, call, refusal, ret);
        else propose_task(lane, call, NULL, &groups, ret);
    }
    if (*ret != NULL) (*ret)->concludes = true;
    else transaction_watch_answer(call->session, VERSIONS_NEVER);
    return EXECUTE_TAKEN;
}

/* propose_clustered - on a node of a cluster. */
static enum execute_way propose_clustered(struct lane *lane, struct call *call,
                                          const struct store_key *key, bool exec, struct task **ret)
{
    struct replica *r = lane->replica;
    bool strict = call->session->cluster_client || r->cluster->settings.redirect;
    enum split_where where = SPLIT_ONE;
    struct group_set groups = {{0}};
    const char *error = NULL;
    uint32_t group = 0;
    char why[400];

    if (key != NULL) group = group_of_partition(r, key->partition->index)->index;
    else where = split_look(r, call, strict, &group, &error);
    if (where == SPLIT_NOWHERE) return here_or_held(call);
    if (call->command->flags & COMMAND_WATCHES) return propose_watch(lane, call, group, error, ret);
    if (where == SPLIT_REFUSED) return lane_refuse(lane, call, error, ret);
    if (where == SPLIT_ONE) group_set_add(&groups, group);
    switch (route_look(lane, call, exec, &groups, why, sizeof why)) {
    case ROUTE_NOW: return EXECUTE_NOW;
    case ROUTE_SPLIT: return split_propose(lane, call, strict, ret);
    case ROUTE_REFUSED: return lane_refuse(lane, call, why, ret);
    case ROUTE_ON: break;
    }
    return exec ? propose_exec(lane, call, ret) : propose_task(lane, call, key, &groups, ret);
}

enum execute_way lane_propose(struct lane *lane, struct call *call, const struct store_key *key,
                              struct task **ret)
{
    struct replica *r = lane->replica;
    bool exec = !(call->command->flags & COMMAND_ROUTED);
    bool logged = exec || (call->command->flags & COMMAND_WRITE);
    struct group_set groups = {{0}};
    char why[400];
    const char *refused;

    struct call inner;

    *ret = NULL;
    if (call->session->waiting == SESSION_CLEAR) call->session->in_steps = false;
    if (call->session->in_steps) return EXECUTE_HOLD;
    if (once_is(call->command) && once_inner(call, &inner, why, sizeof why) != NULL)
        return lane_refuse(lane, call, why, ret);
    if (r->cluster != NULL) return propose_clustered(lane, call, key, exec, ret);
    if (call->command->flags & COMMAND_WATCHES) return EXECUTE_NOW;
    if (key != NULL) group_set_add(&groups, group_of_partition(r, key->partition->index)->index);
    else if (!exec && !groups_of(r, call, &groups)) return here_or_held(call);
    if (!logged && group_set_count(&groups) != 1) return EXECUTE_HOLD;
    refused = logged ? lane_refusal(r, why, sizeof why) : NULL;
    if (refused != NULL) return lane_refuse(lane, call, refused, ret);
    if (exec) return propose_exec(lane, call, ret);
    return propose_task(lane, call, key, &groups, ret);
}

/* ---- delivering ------------------------------------------------------------------------------ */

static void splice(struct lane_list *list, struct task *first, struct task *last)
{
    last->next = NULL;
    *list->last = first;
    list->last = &last->next;
}

/* hand_in - these are done, first to last, all of one lane. */
static void hand_in(struct lane *lane, struct task *first, struct task *last)
{
    bool idle, open;

    pthread_mutex_lock(&lane->inbox_lock);
    open = lane->open;
    idle = lane->inbox.first == NULL;
    if (open) splice(&lane->inbox, first, last);
    if (open && idle) lane->hooks.wake(lane->hooks.arg);
    pthread_mutex_unlock(&lane->inbox_lock);
    if (open) return;
    last->next = NULL;
    for (struct task *next; first != NULL; first = next) {
        next = first->next;
        task_free(first);
    }
}

void lane_deliver_all(struct lane *from, struct task *tasks)
{
    while (tasks != NULL) {
        struct task *first = tasks, *last = tasks;

        while (last->next != NULL && last->next->lane == first->lane) last = last->next;
        tasks = last->next;
        if (first->lane == from) splice(&from->done, first, last);
        else hand_in(first->lane, first, last);
    }
}

void lane_deliver(struct lane *from, struct task *task)
{
    task->next = NULL;
    lane_deliver_all(from, task);
}

static void take_inbox(struct lane *lane)
{
    struct task *tasks;

    pthread_mutex_lock(&lane->inbox_lock);
    tasks = lane->inbox.first;
    list_clear(&lane->inbox);
    pthread_mutex_unlock(&lane->inbox_lock);
    for (struct task *next; tasks != NULL; tasks = next) {
        next = tasks->next;
        lane_list_add(&lane->done, tasks);
    }
}

static void deliver_all(struct lane *lane)
{
    while (lane->done.first != NULL) {
        struct task *tasks = lane->done.first;

        list_clear(&lane->done);
        for (struct task *task = tasks, *next; task != NULL; task = next) {
            next = task->next;
            task->done = true;
            METRIC_SET(lane->n_under_way, lane->n_under_way - 1);
            lane->bytes_under_way -= task->bytes;
            if (task->uploads) {
                upload_done(lane, task);
                continue;
            }
            if (task->part) task = split_done(lane, task);
            if (task != NULL) lane->hooks.done(lane->hooks.arg, task);
        }
    }
}

/* deliver - what is done is answered once the log has it: with sync = interval or never that means
 * the kernel.  While the disk has no room the answers stay here; a tick, or space, tries again. */
static void deliver(struct lane *lane)
{
    struct replica *r = lane->replica;

    if (METRIC_READ(r->sync) != LOG_SYNC_ALWAYS && log_write(r->log) != 0) return;
    deliver_all(lane);
}

/* ---- the turn -------------------------------------------------------------------------------- */

/* advance_all - apply what is durable by now. */
static void advance_all(struct lane *lane)
{
    struct replica *r = lane->replica;
    struct group_set waiting = {{0}};

    for (uint32_t i = 0; i < r->n_groups; i++)
        if (__atomic_load_n(&r->groups[i].waiting, __ATOMIC_ACQUIRE)) group_set_add(&waiting, i);
    group_advance(lane, waiting);
}

/* sync_alone - with one client there is nobody to keep waiting, and two switches between threads
 * cost as much as half an fdatasync. */
static bool sync_alone(struct lane *lane)
{
    struct replica *r = lane->replica;

    if (lane->hooks.alone == NULL || !lane->hooks.alone(lane->hooks.arg) ||
        log_sync_here(r->log) != 0)
        return false;
    advance_all(lane);
    for (uint32_t i = 0; i < __atomic_load_n(&r->n_lanes, __ATOMIC_ACQUIRE); i++)
        if (r->lanes[i] != lane) lane_wake(r->lanes[i]);
    return true;
}

void lane_time(struct lane *lane, uint64_t now_ms) { lane->now_ms = now_ms; }

void lane_turn(struct lane *lane, uint64_t now_ms)
{
    struct replica *r = lane->replica;
    uint32_t n = r->n_groups, start = lane->next_share++ % n;

    lane->now_ms = now_ms;
    if (lane->n_under_way == 0 && lane->done.first == NULL) return;
    /* Lanes begin at different groups, so that they seldom wait for each other. */
    for (uint32_t k = 0; k < n; k++) {
        uint32_t i = (start + k) % n;

        if (group_set_has(&lane->dirty, i)) submit_gathered(lane, i, now_ms);
    }
    /* Reads of a cluster put nothing into the log. */
    if (METRIC_READ(r->sync) == LOG_SYNC_ALWAYS &&
        log_position(r->log) != log_durable_position(r->log) && !sync_alone(lane))
        log_write(r->log);
    deliver(lane);
}

void lane_run(struct lane *lane)
{
    advance_all(lane);
    take_inbox(lane);
    deliver(lane);
}

/* ---- housekeeping ---------------------------------------------------------------------------- */

bool lane_tick(struct lane *lane, uint64_t now_ms, uint32_t budget_us)
{
    struct replica *r = lane->replica;
    uint32_t n = METRIC_READ(r->n_lanes), n_mine = (r->n_groups + n - 1) / n;
    bool behind = false;

    if (!replica_ready(r)) return false;
    lane->now_ms = now_ms;
    for (uint32_t i = lane->index; i < r->n_groups; i += n) {
        struct group *group = &r->groups[i];
        bool clustered = __atomic_load_n(&group->member, __ATOMIC_ACQUIRE) != NULL;

        if (clustered && !member_leads(group)) continue;
        if (log_accepts(r->log))
            behind |= housekeeping_step(lane, group, now_ms, (budget_us + n_mine - 1) / n_mine);
    }
    if (METRIC_READ(r->sync) == LOG_SYNC_ALWAYS) log_write(r->log);
    deliver(lane);
    if (lane->index == 0) snapshotter_due(r);
    return behind;
}

bool lane_congested(const struct lane *lane)
{
    return lane->n_under_way > LANE_TASKS_MAX || lane->bytes_under_way > LANE_BYTES_MAX ||
           cut_full(lane->replica->store);
}
