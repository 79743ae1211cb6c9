/* These helpers for commands (core/command/command.h) are needed only by internal plugins.
 *
 * Thread: the one that runs the call. */
#ifndef PLUGINS_INTERNAL_COMMON_COMMAND_HELPERS_H
#define PLUGINS_INTERNAL_COMMON_COMMAND_HELPERS_H

#include "core/base/text.h"
#include "core/command/command.h"
#include "core/command/execute.h"
#include "core/command/session.h"
#include "core/command/unit.h"
#include "core/server/server.h"

/* charge_unit() is the callback for struct array_order and for glob_set_charge(). */
static inline bool charge_unit(void *unused, uint64_t bytes)
{
    (void)unused;
    return unit_charge(bytes);
}

/* command_find_in() is like command_find(), but returns NULL for a command that does not exist in
 * the given epochs. */
static inline const struct command *command_find_in(struct loom_slice name,
                                                    const struct epochs *epochs)
{
    const struct command *command = command_find(name);

    return command != NULL && command_is_active(command, epochs) ? command : NULL;
}

/* command_keys() stores the argument indexes of up to `capacity` keys in ret[]. It returns the
 * total number of keys, or -1 if the arguments do not match the definition. */
static inline int command_keys(const struct command *command, uint32_t argc,
                               const struct loom_slice *argv, uint32_t *ret, uint32_t capacity)
{
    struct key_positions positions;

    if (!command_key_positions(command, argc, argv, &positions)) return -1;
    for (uint32_t i = 0; i < positions.n && i < capacity; i++)
        ret[i] = key_positions_at(&positions, i);
    return (int)positions.n;
}

/* call_is_exec() returns true if a proposed call is EXEC, which is the only command that is
 * proposed without being a read or a write itself. */
static inline bool call_is_exec(const struct call *call)
{
    return !(call->command->flags & COMMAND_ROUTED);
}

/* call_ends_multi() returns true if a client's call is the EXEC of its open transaction. */
static inline bool call_ends_multi(const struct call *call)
{
    return session_in_multi(call->session) && strcmp(call->command->name, "exec") == 0;
}

/* call_lock() and call_unlock() lock and unlock one partition for a command with COMMAND_OWN_LOCKS.
 * They do nothing inside EXEC, which already holds the locks. */
static inline void call_lock(const struct call *call, struct partition *p)
{
    if (!call->locked) partition_lock(p, call->now_ms);
}
static inline void call_unlock(const struct call *call, struct partition *p)
{
    if (!call->locked) partition_unlock(p);
}

/* call_spans_groups() returns true if the call covers several Raft groups of a cluster, which only
 * one with COMMAND_INSPECTS can. In cache mode, each partition is a group. */
static inline bool call_spans_groups(const struct call *call)
{
    const struct store_log *log = LOAD_ACQUIRE(store_partition(call->store, 0)->log);
    bool spans = log == NULL;

    if (!(call->command->flags & COMMAND_INSPECTS) || call->n_partitions != 0 ||
        server_of(call) == NULL || server_of(call)->cluster == NULL)
        return false;
    for (uint32_t i = 1; i < call_end(call); i++)
        spans |= LOAD_ACQUIRE(store_partition(call->store, i)->log) != log;
    return spans;
}

/* call_lock_all() calls run() with all partitions of the call locked, so that a command with
 * COMMAND_OWN_LOCKS sees the keyspace of one instant. Raft groups must not wait for each other, so
 * run() is left to use call_lock() if the call spans several. */
static inline void call_lock_all(struct call *call, void (*run)(struct call *call))
{
    struct partition_set all = {{0}};

    if (call->locked || call_spans_groups(call)) {
        run(call);
        return;
    }
    for (uint32_t i = call_first(call); i < call_end(call); i++) partition_set_add(&all, i);
    execute_lock(call, &all);
    call->locked = true;
    run(call);
    call->locked = false;
    partition_set_unlock(&all, call->store);
}

/* call_note_cross_slot() counts an atomic command that has used several slots of a database. */
static inline void call_note_cross_slot(const struct call *call, struct store *store, uint8_t db)
{
    struct cross_slot_use *use = store_cross_slot(store, db);

    STORE_RELAXED(use->last_command, call->command->name);
    STORE_RELAXED(use->last_ms, call->now_ms);
    __atomic_fetch_add(&use->n, 1, __ATOMIC_RELAXED);
}

/* text_reply() replies with the text as a verbatim string, or with an error if memory ran out while
 * the text was built. It frees the text. */
static inline void text_reply(struct call *call, struct text *text)
{
    if (text->failed) call_failed(call, LOOM_E_NOMEM);
    else reply_verbatim(call->reply, "txt", text_bytes(text));
    text_free(text);
}

/* call_timeout() is like call_i64() for a timeout in milliseconds. It rejects a negative value, and
 * a value that overflows when it is added to call->now_ms. */
static inline bool call_timeout(struct call *call, uint32_t arg, int64_t *ret)
{
    if (!bytes_to_i64(call->argv[arg], ret))
        return call_error(call, "timeout is not an integer or out of range");
    if (*ret < 0) return call_error(call, "timeout is negative");
    return *ret <= INT64_MAX - (int64_t)call->now_ms || call_error(call, "timeout is out of range");
}

#endif
