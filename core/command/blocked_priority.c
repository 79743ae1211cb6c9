/* This file determines whether a command must yield to blocked clients (see blocked_priority.h). */
#include "core/command/blocked_priority.h"

#include <string.h>

#include "core/command/transaction.h"
#include "core/store/waiter.h"

/* This struct describes an iteration over the keys of a call. For EXEC, it covers the keys of all
 * queued commands. */
struct key_walk {
    const struct call *call;
    /* If true, the iteration visits only partitions in which blocked clients currently have
     * priority. Otherwise, it visits all partitions that have blocked clients. */
    bool only_with_priority;
    void (*each)(void *arg, const struct store_key *key);
    void *arg;
};

static void visit_key(const struct key_walk *walk, const struct store_key *key)
{
    struct partition *p = key->partition;

    if (walk->only_with_priority
            ? LOAD_RELAXED(p->waiting.n_prioritized) == 0
            : LOAD_RELAXED(p->waiting.n_keys[0]) + LOAD_RELAXED(p->waiting.n_proxies) == 0)
        return;
    partition_lock(p, walk->call->now_ms);
    walk->each(walk->arg, key);
    partition_unlock(p);
}

static void visit_arguments(const struct key_walk *walk, const struct command *command,
                            uint32_t argc, const struct loom_slice *argv)
{
    struct key_positions positions;
    struct store_key key;

    if (command->first_key == 0 || !command_key_positions(command, argc, argv, &positions)) return;
    for (uint32_t i = 0; i < positions.n; i++) {
        struct loom_slice name = argv[key_positions_at(&positions, i)];

        if (name.len > STORE_KEY_MAX) continue;
        store_key_make(walk->call->store, name, walk->call->session->db, &key);
        visit_key(walk, &key);
    }
}

static void visit_keys(const struct key_walk *walk, const struct store_key *key)
{
    const struct call *call = walk->call;

    if (session_in_multi(call->session)) {
        if (strcmp(call->command->name, "exec") != 0) return;
        for (const struct queued *q = call->session->transaction->first; q != NULL; q = q->next)
            if (!q->has_reply) visit_arguments(walk, q->command, q->argc, q->argv);
    } else if (key != NULL) {
        visit_key(walk, key);
    } else {
        visit_arguments(walk, call->command, call->argc, call->argv);
    }
}

static bool is_push(const struct call *call, const struct store_key *key)
{
    return key != NULL && command_is_of_type(call->command) &&
           (call->command->flags & COMMAND_GROWS) && !session_in_multi(call->session);
}

static bool is_compound(const struct call *call)
{
    return session_in_multi(call->session) || (call->command->flags & COMMAND_SCRIPT);
}

static void yield_on(void *arg, const struct store_key *key)
{
    struct call *call = arg;
    const struct execute_hooks *hooks = &call->executor->hooks;
    struct watch *watch = call->yielded ? NULL : waiter_priority_find(key, !is_compound(call));

    if (watch != NULL) call->yielded = hooks->yield(hooks->arg, call, key->partition, watch);
}

bool priority_yields(struct call *call, const struct store_key *key)
{
    const struct key_walk walk = {call, true, yield_on, call};

    if (call->executor->hooks.propose == NULL || !is_push(call, key)) visit_keys(&walk, key);
    return call->yielded;
}

bool priority_yields_locked(struct call *call)
{
    for (uint32_t i = 0; i < call->n_keys; i++) yield_on(call, &call->keys[i]);
    return call->yielded;
}

void priority_each_supplied_key(const struct call *call, const struct store_key *key,
                                void (*each)(void *arg, const struct store_key *key), void *arg)
{
    const struct key_walk walk = {call, false, each, arg};

    if (is_push(call, key) || is_compound(call)) visit_keys(&walk, key);
}
