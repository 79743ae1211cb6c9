/* This file implements the probes, which are clients that test the rules for time and for messages. Each I/O thread has
 * one probe.
 *
 * The probes share one lock at a time. It is a new key with a TTL of a few milliseconds, which they renew and read just
 * when it expires. The lock must last as long as it was renewed for, and must never be found again once it was missed.
 *
 * Between two locks, they publish messages from scripts and transactions. A message must not be sent twice, nor before
 * the write that precedes it is committed. Some scripts are killed, and must leave neither a write nor a message. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/command/unit.h"
#include "core/protocol/inline.h"
#include "plugins/internal/wal/write/submit_queue.h"
#include "tests/sim/sim_private.h"

#define TTL_MAX_MS 40
#define AROUND_US 3000    /* The lock is probed within this time before and after its expected end. */
#define AFTER_US 20000    /* A lock that was missed is probed for this much longer. */
#define BETWEEN_US 800000 /* Maximum time between two locks. */
#define ANNOUNCE "redis.call([[publish]],[[count]],redis.call([[incr]],KEYS[1]))"
#define DOOMED                                                                                                         \
    "redis.call([[publish]],[[count]],redis.call([[incrby]],KEYS[1],9999))while(1)do(redis.call)([[sim.kill]])end"

static bool evicts(const struct sim *sim) { return sim->setup.max_items > 0; }

/* ---- messages -------------------------------------------------------------------------------- */

/* The payload is the first letter of the channel, and a number. */
static void hear_message(void *arg, struct loom_slice payload)
{
    struct sim *sim = arg;
    uint64_t n = 0;
    bool is_count = payload.data[0] == 'c';

    if (!bytes_to_u64(slice_of(payload.data + 1, payload.len - 1), &n) || n >= SIM_MESSAGES_MAX) {
        sim_wrong(sim, "a killed script has had an effect: %.*s", (int)payload.len, payload.data);
        return;
    }
    if (is_count && evicts(sim)) return;
    if (sim->heard[is_count][n]) sim_wrong(sim, "a message was sent twice: %.*s", (int)payload.len, payload.data);
    sim->heard[is_count][n] = true;
    if (is_count && n > sim->announced) sim->announced = n;
    sim->result->counts[COUNT_MESSAGES]++;
}

/* The real PUBLISH needs a server with connections. This one holds its message in the same way. */
static void run_publish(struct call *call)
{
    const struct loom_slice parts[] = {slice_of(call->argv[1].data, 1), call->argv[2]};
    char text[32];

    if (!effects_hold(hear_message, sim_current, parts, 2))
        hear_message(sim_current, slice_of(text, (size_t)snprintf(text, sizeof text, "%c%.*s", parts[0].data[0],
                                                                  (int)parts[1].len, parts[1].data)));
    reply_int(call->reply, 1);
}

static void kill_unit(struct slow_unit *slow, void *arg)
{
    (void)arg;
    slow->is_killed = true;
}

/* SIM.KILL takes a millisecond, during which another thread kills the script that has called it.
 *
 * The Lua engine notices that after a fixed number of commands, or when its timer of real CPU time fires. The timer's
 * signal is ignored, so that a seed repeats exactly. The engine has already installed its handler at this point. */
static void run_kill(struct call *call)
{
    static bool ignores_timer;

    if (!ignores_timer) ignores_timer = signal(SIGVTALRM, SIG_IGN) != SIG_ERR;
    sim_current->now_us += 1000;
    unit_each_slow(kill_unit, NULL);
    reply_ok(call->reply);
}

const struct command probe_commands[] = {
    {.name = "sim.kill", .run = run_kill, .arity = 1, .flags = COMMAND_PUBLISHES},
    {.name = "publish", .run = run_publish, .arity = 3, .flags = COMMAND_PUBLISHES},
    {0}};

/* ---- replies --------------------------------------------------------------------------------- */

static void lock_found(struct sim_probe *p, bool is_renewed)
{
    struct sim *sim = p->thread->node->sim;
    struct sim_lock *lock = &sim->lock;

    if (p->was_missed) sim_wrong(sim, "a lock came back after it had expired: %s", p->line);
    if (!is_renewed || p->asked_us + lock->ttl_us < lock->until_us) return;
    lock->until_us = p->asked_us + lock->ttl_us;
    sim->result->counts[COUNT_RENEWED_LOCKS]++;
}

static void lock_missed(struct sim_probe *p)
{
    struct sim *sim = p->thread->node->sim;
    struct sim_lock *lock = &sim->lock;

    if (!evicts(sim) && sim->now_us + (sim->setup.clock_offset_ms + 2) * 1000 < p->until_us)
        sim_wrong(sim, "a lock expired too early: %s", p->line);
    if (lock->missed_us != 0) return;
    lock->missed_us = sim->now_us;
    if ((sim->setup.faults.transfer == 0 && sim->setup.clock_offset_ms == 0) || sim->calm || sim_below(sim, 2) == 0)
        return;
    /* The next leader's clock may be behind. The clients pause their writes, which would tell it the time. */
    sim_hand_over(sim, node_group_of(p->thread->node, lock->key));
    sim->reads_until_us = sim->now_us + AFTER_US;
    sim->hot_key[0] = '\0';
}

static void probe_understand(struct sim_probe *p, const char *text)
{
    struct sim *sim = p->thread->node->sim;
    struct sim_lock *lock = &sim->lock;

    sim->result->counts[COUNT_KILLED_SCRIPTS] += strstr(text, "killed") != NULL;
    if (text[0] == '-') return;
    if (strcmp(p->line, "GET announced") == 0 && text[0] == '$' &&
        (text[1] == '-' ? 0 : strtoull(strchr(text, '\n') + 1, NULL, 10)) < p->announced)
        sim_wrong(sim, "message %llu was sent, but its write is not visible", (unsigned long long)p->announced);
    if (p->lock != lock->number) return;
    if (strncmp(p->line, "SET", 3) == 0) {
        lock->until_us = p->asked_us + lock->ttl_us;
        for (uint32_t i = 0; i < sim->setup.n_nodes * SIM_THREADS; i++)
            probe_soon(&sim->nodes[i / SIM_THREADS].threads[i % SIM_THREADS].probe);
    } else if (strncmp(text, "$-1", 3) == 0 || strncmp(text, ":0", 2) == 0) {
        lock_missed(p);
    } else {
        lock_found(p, text[0] == ':');
    }
}

static void probe_hears(struct sim_probe *p)
{
    struct sim_node *node = p->thread->node;
    char text[80] = "";
    size_t bytes = reply_waiting(&node->reply);

    /* A server closes the connection if it had no memory for the reply. */
    if (node->reply.failed && node->sim->may_lack_memory) strcpy(text, "-UNCERTAIN");
    else reply_flatten(&node->reply, 0, text, bytes < sizeof text ? bytes : sizeof text - 1);
    reply_begin(&node->reply, 2, 0);
    if (node->sim->setup.verbose)
        fprintf(stderr, "%8.3f s: a probe at %s asked at %.3f s: %s: %.*s\n", (double)node->sim->now_us / 1e6,
                node->name, (double)p->asked_us / 1e6, p->line, (int)strcspn(text, "\r"), text);
    probe_understand(p, text);
    probe_soon(p);
}

void probe_done(struct sim_probe *p)
{
    struct sim_node *node = p->thread->node;

    reply_begin(&node->reply, 2, 0);
    request_conclude(p->request, &p->session);
    request_reply(p->request, &node->reply);
    request_free(p->request);
    p->request = NULL;
    p->session.waiting = SESSION_CLEAR;
    probe_hears(p);
}

/* ---- commands -------------------------------------------------------------------------------- */

static enum execute_action probe_propose(void *arg, struct call *call, const struct store_key *key)
{
    struct sim_probe *p = arg;
    enum execute_action way = submit_queue_propose(p->thread->queue, call, key, &p->request);

    if (p->request != NULL) p->request->owner = p;
    return way;
}

static void probe_execute(struct sim_probe *p, const char *text)
{
    struct sim_node *node = p->thread->node;
    struct loom_slice argv[8];
    char line[sizeof p->line];

    snprintf(line, sizeof line, "%s", text);
    const struct execute_item item = {(uint32_t)inline_split(line, strlen(line), argv), argv, NULL};

    reply_begin(&node->reply, 2, 0);
    p->thread->executor.hooks = (struct execute_hooks){.propose = probe_propose, .arg = p};
    execute_batch(&p->thread->executor, &p->session, &node->reply, &item, 1, node_unix_ms(node));
    p->thread->executor.hooks = (struct execute_hooks){0};
}

static bool lock_is_probed(const struct sim *sim)
{
    return sim->lock.until_us != 0 && (sim->lock.missed_us == 0 || sim->now_us < sim->lock.missed_us + AFTER_US);
}

static void plan_lock(struct sim *sim, struct sim_probe *p)
{
    struct sim_lock *lock = &sim->lock;

    if (!lock_is_probed(sim)) {
        *lock = (struct sim_lock){.number = lock->number + 1,
                                  .ttl_us = 1000 * (2 + sim_below(sim, TTL_MAX_MS)),
                                  .next_us = sim->now_us + sim_below(sim, BETWEEN_US)};
        snprintf(lock->key, sizeof lock->key, "lock%u", lock->number);
        snprintf(p->line, sizeof p->line, "SET %s 1 PX %u", lock->key, (unsigned)(lock->ttl_us / 1000));
    } else if (sim->now_us >= sim->reads_until_us && sim_below(sim, 6) == 0) {
        snprintf(p->line, sizeof p->line, "PEXPIRE %s %u", lock->key, (unsigned)(lock->ttl_us / 1000));
        if (sim->setup.faults.worker != 0 && sim_below(sim, 4) == 0) sim->due_pauses |= 1u << STEP_WRITE;
        if (sim->setup.faults.worker != 0 && sim_below(sim, 8) == 0) sim->due_pauses |= 1u << STEP_LOCAL_READ;
    } else {
        snprintf(p->line, sizeof p->line, "GET %s", lock->key);
    }
    p->lock = lock->number;
    p->was_missed = lock->missed_us != 0;
    p->until_us = lock->until_us;
}

static void plan_message(struct sim *sim, struct sim_probe *p)
{
    uint64_t dice = sim_below(sim, 4);

    p->lock = UINT32_MAX;
    p->announced = sim->announced;
    if (dice == 0) {
        snprintf(p->line, sizeof p->line, "GET announced");
    } else if (dice == 1 && !sim->may_lack_memory) { /* A script without undo cannot be killed. */
        snprintf(p->line, sizeof p->line, "EVAL " DOOMED " 1 announced");
    } else if (dice <= 2) {
        snprintf(p->line, sizeof p->line, "EVAL " ANNOUNCE " 1 announced");
    } else {
        snprintf(p->line, sizeof p->line, "PUBLISH unique %u", ++sim->n_messages);
        probe_execute(p, "MULTI");
        probe_execute(p, "INCR transactions");
        probe_execute(p, p->line);
        snprintf(p->line, sizeof p->line, "EXEC");
    }
}

void probe_soon(struct sim_probe *p)
{
    if (p->thread == NULL || p->request != NULL) return;
    struct sim_node *node = p->thread->node;
    struct sim *sim = node->sim;
    uint64_t from_us = sim->lock.until_us - AROUND_US;
    uint64_t delay_us = !lock_is_probed(sim)    ? sim_below(sim, BETWEEN_US / 2)
                        : from_us > sim->now_us ? from_us - sim->now_us + sim_below(sim, 2 * AROUND_US)
                                                : sim_below(sim, 2 * AROUND_US);

    p->number = ++sim->n_probe_events;
    sim_at(sim, 1 + delay_us,
           (struct sim_event){.kind = EVENT_PROBE,
                              .node = node->index,
                              .other = (uint32_t)(p->thread - node->threads),
                              .life = p->number});
}

void probe_event(struct sim_probe *p)
{
    struct sim_node *node = p->thread->node;
    struct sim *sim = node->sim;

    if (!thread_can_run(p->thread)) {
        probe_soon(p);
        return;
    }
    if (lock_is_probed(sim) || sim->now_us >= sim->lock.next_us) plan_lock(sim, p);
    else plan_message(sim, p);
    p->asked_us = sim->now_us;
    probe_execute(p, p->line);
    if (p->request == NULL) probe_hears(p);
    else if (p->request->done) probe_done(p);
    else node_turn_soon(node, 5);
}

void probe_check_start(struct sim_node *node, const struct request *request, uint64_t start_ms)
{
    for (const struct sim_thread *thread = node->threads; thread < node->threads + SIM_THREADS; thread++) {
        const struct sim_probe *p = &thread->probe;

        if (p->request == request && start_ms < SIM_UNIX_MS + p->asked_us / 1000 + node->clock_offset_ms)
            sim_wrong(node->sim, "a command ran at a time before it was sent: %s", p->line);
    }
}

void probe_start(struct sim_thread *thread)
{
    struct sim_probe *p = &thread->probe;

    *p = (struct sim_probe){.thread = thread};
    session_init(&p->session, 60 + (uint64_t)(thread - thread->node->threads));
    p->session.authenticated = true;
    if (thread->node->sim->setup.mixers) probe_soon(p);
}

void probe_stop(struct sim_probe *p)
{
    if (p->request != NULL) p->request->owner = NULL;
    session_close(&p->session);
    *p = (struct sim_probe){0};
}
