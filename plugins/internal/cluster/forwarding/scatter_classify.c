/* This file determines the groups that a command touches (scatter.h). */
#include <string.h>

#include "core/command/command_api.h"
#include "plugins/internal/cluster/forwarding/pop_in_order.h"
#include "plugins/internal/cluster/forwarding/scatter.h"
#include "plugins/internal/common/command_helpers.h"

/* ---- commands that can be split -------------------------------------------------------------- */

const struct command_split *scatter_split_of(const struct command *command)
{
    static const struct command_split declared_read = {SPLIT_BY_KEYS, GATHER_VALUES},
                                      declared_write = {SPLIT_BY_KEYS, GATHER_OK};

    if (command->properties & LOOM_CMD_SPLITS)
        return command->flags & COMMAND_WRITE ? &declared_write : &declared_read;
    return command->split.by != SPLIT_NEVER ? &command->split : NULL;
}

bool scatter_accepts(const struct call *call, char ret_error[SCATTER_ERROR_BYTES])
{
    const struct command *command = call->command;

    if (!(command->flags & COMMAND_WRITE) || !(command->properties & LOOM_CMD_SPLITS)) return true;
    struct reply reply = {0};
    struct call check = {.command = command,
                         .store = call->store,
                         .session = call->session,
                         .reply = &reply,
                         .argc = call->argc,
                         .argv = call->argv,
                         .now_ms = call->now_ms};
    struct command_api_call api;

    command_api_call_begin(&api, &check, command->set);
    command_api_enter(&api);
    command_api_call_end(&api);
    struct loom_slice text = slice_of(reply.at, reply.bytes);
    bool accepts = !reply.failed && !slice_take(&text, "-");

    text = reply.failed ? slice_of_text(REQUEST_NO_MEMORY) : slice_cut(&text, '\r');
    snprintf(ret_error, SCATTER_ERROR_BYTES, "%.*s", (int)text.len, text.data);
    reply_free(&reply);
    return accepts;
}

/* ---- classifying commands -------------------------------------------------------------------- */

/* A spread describes how a command's keys are distributed over the groups. */
struct spread {
    uint32_t n_keys, step;
    uint16_t first_slot;
    bool slots, groups; /* True if the keys are in more than one. */
};

/* spread_of() examines a command's keys. It returns false if the command has no keys or they are
 * invalid. */
static bool spread_of(const struct submit_queue *queue, const struct call *call, struct spread *ret)
{
    struct wal_node *w = queue->wal_node;
    const struct command *c = call->command;
    struct key_positions keys;

    command_key_positions(c, call->argc, call->argv, &keys);
    *ret = (struct spread){.n_keys = keys.n, .step = keys.step};
    if (keys.n == 0 || !scatter_has_whole_steps(c, call->argc, &keys)) return false;
    for (uint32_t i = 0; i < ret->n_keys; i++) {
        struct loom_slice name = call->argv[key_positions_at(&keys, i)];
        uint16_t slot = store_slot(w->store, name, call->session->db);

        if (name.len > STORE_KEY_MAX) return false;
        if (i == 0) ret->first_slot = slot;
        if (slot == ret->first_slot) continue;
        ret->slots = true;
        ret->groups |=
            queue_group_of_slot(queue, slot) != queue_group_of_slot(queue, ret->first_slot);
    }
    return true;
}

bool scatter_stays_in_db(const struct wal_node *w, const struct command *command, uint8_t db)
{
    if (!(store_unsharded(w->store) >> db & 1)) return false;
    if (command->flags & COMMAND_SCRIPT) return command->first_key != 0;
    return command->first_key == 0 && command->shape != SHAPE_ALL_DBS &&
           command->shape != SHAPE_TWO_DBS && scatter_split_of(command) != NULL;
}

bool scatter_cursor_slot(struct loom_slice text, uint16_t *ret)
{
    uint64_t cursor;

    if (!bytes_to_u64(text, &cursor) || cursor >> CURSOR_BITS != 0) return false;
    *ret = (uint16_t)((cursor >> CURSOR_RANGE_SHIFT & (CURSOR_RANGES - 1)) *
                      (HASH_SLOTS / CURSOR_RANGES));
    return true;
}

static enum scatter_where classify_keyless(const struct submit_queue *queue,
                                           const struct call *call,
                                           const struct command_split *split,
                                           const char **ret_error)
{
    uint16_t slot;

    /* A command that only reads scripts or functions can run in any group. */
    if ((call->command->flags & COMMAND_SCRIPT) && (split == NULL || queue->routes.n_groups == 1))
        return SCATTER_ONE;
    /* SWAPDB is the only command that reaches this branch. */
    if (split == NULL && (call->command->flags & COMMAND_ALL_KEYS)) {
        if (queue->routes.n_groups == 1) return SCATTER_ONE;
        *ret_error = "ERR SWAPDB is not supported in a cluster with more than one Raft group";
        return SCATTER_REFUSED;
    }
    if (split == NULL || split->by == SPLIT_BY_KEYS) return SCATTER_NOWHERE;
    if (split->by == SPLIT_BY_CURSOR && !scatter_cursor_slot(call->argv[1], &slot))
        return SCATTER_NOWHERE;
    return SCATTER_SEVERAL;
}

enum scatter_where scatter_classify(const struct submit_queue *queue, const struct call *call,
                                    bool strict, uint32_t *ret_group, const char **ret_error)
{
    struct wal_node *w = queue->wal_node;
    const struct command_split *split;
    struct spread spread;

    *ret_group = 0;
    bool has_keys = call->command->first_key != 0 && spread_of(queue, call, &spread);

    /* SWAPDB uses all slots and cannot be divided, so a split would break it. */
    if (call->command->shape == SHAPE_TWO_DBS)
        call_note_cross_slot(call, w->store, call->session->db);
    /* A cluster-aware client adds up the replies of all nodes, so a read must not ignore that. */
    bool may_use_one_group =
        !has_keys && (!strict || (call->command->flags & (COMMAND_SCRIPT | COMMAND_WRITE)));

    if (may_use_one_group && scatter_stays_in_db(w, call->command, call->session->db)) {
        *ret_group = queue_group_of_slot(queue, STORE_UNSHARDED_SLOT(call->session->db));
        return SCATTER_ONE;
    }
    if (call->command->first_key == 0)
        return classify_keyless(queue, call, scatter_split_of(call->command), ret_error);
    /* A script without keys begins in the first group (script_route.h). */
    if (!has_keys) return call->command->flags & COMMAND_SCRIPT ? SCATTER_ONE : SCATTER_NOWHERE;
    *ret_group = queue_group_of_slot(queue, spread.first_slot);
    if (!spread.slots) return SCATTER_ONE;
    split = scatter_split_of(call->command);
    if (split == NULL) call_note_cross_slot(call, w->store, call->session->db);
    if (split == NULL && pop_is_divisible(call->command))
        __atomic_fetch_add(&store_cross_slot(w->store, call->session->db)->n_divisible, 1,
                           __ATOMIC_RELAXED);
    if (!spread.groups) return SCATTER_ONE;
    if ((split == NULL && !pop_may_divide(w, call->command)) || strict) {
        *ret_error = SCATTER_CROSSSLOT;
        return SCATTER_REFUSED;
    }
    return SCATTER_SEVERAL;
}

static bool covers_slot(const struct request *request, uint16_t slot)
{
    const struct partition *p = store_partition_of_slot(request->queue->wal_node->store, slot);

    return p->index - request->first_partition < request->n_partitions;
}

enum scatter_where scatter_classify_again(const struct request *request, const struct call *call,
                                          uint32_t *ret_group, const char **ret_error)
{
    const struct submit_queue *queue = request->queue;
    const struct command_split *split = scatter_split_of(call->command);
    uint16_t slot = STORE_UNSHARDED_SLOT(request->db);
    struct spread spread;

    if (request->hashed) {
        slot = request->key.slot;
    } else if (call->command->first_key != 0 && spread_of(queue, call, &spread)) {
        if (spread.groups)
            return split != NULL || pop_may_divide(queue->wal_node, call->command)
                       ? SCATTER_SEVERAL
                       : SCATTER_REFUSED;
        slot = spread.first_slot;
    } else if (!scatter_stays_in_db(queue->wal_node, call->command, request->db) ||
               !covers_slot(request, slot)) {
        if (call->command->first_key != 0) return SCATTER_ONE;
        if (split == NULL || split->by != SPLIT_BY_CURSOR)
            return classify_keyless(queue, call, split, ret_error);
        if (!scatter_cursor_slot(call->argv[1], &slot) || !covers_slot(request, slot))
            return SCATTER_ONE;
    }
    *ret_group = queue_group_of_slot(queue, slot);
    return SCATTER_ONE;
}
