/* This file finds the slots and groups of a transaction, and implements divide_classify(). */
#include "plugins/internal/cluster/forwarding/reach.h"

#include "plugins/internal/cluster/forwarding/divide.h"
#include "plugins/internal/cluster/forwarding/forwarding_layer.h"
#include "plugins/internal/common/command_helpers.h"

/* ---- the slots of a queued command ----------------------------------------------------------- */

uint16_t reach_slot(const struct wal_node *w, const struct queued *q,
                    const struct command_reach *reach, uint32_t i)
{
    return store_slot(w->store, q->argv[key_positions_at(&reach->keys, i)], q->db);
}

struct command_reach reach_of(const struct wal_node *w, const struct queued *q)
{
    const struct command *c = q->command;
    struct command_reach reach = {.kind = REACH_ANY};

    if (q->has_reply || !(c->flags & COMMAND_ROUTED)) return reach;
    if (c->first_key != 0) {
        command_key_positions(c, q->argc, q->argv, &reach.keys);
        if (reach.keys.n > 0 && scatter_has_whole_steps(c, q->argc, &reach.keys))
            reach.kind = REACH_KEYS;
    }
    if (reach.kind == REACH_KEYS) return reach;
    const struct command_split *split = c->first_key == 0 ? scatter_split_of(c) : NULL;

    if (scatter_stays_in_db(w, c, q->db)) {
        reach.kind = REACH_SLOT;
        reach.slot = STORE_UNSHARDED_SLOT(q->db);
    } else if (split != NULL && split->by == SPLIT_BY_CURSOR) {
        if (scatter_cursor_slot(q->argv[1], &reach.slot)) reach.kind = REACH_SLOT;
    } else if (split != NULL ||
               (c->flags & (COMMAND_ALL_KEYS | COMMAND_SCRIPT)) == COMMAND_ALL_KEYS) {
        /* Scripts have COMMAND_ALL_KEYS too, but one without keys can run in any group. */
        reach.kind = REACH_ALL;
    }
    return reach;
}

/* ---- classifying ----------------------------------------------------------------------------- */

/* A span summarizes the slots that a transaction uses. */
struct span {
    uint32_t group; /* The group of the first slot, or REACH_NO_GROUP. */
    uint16_t slot;
    uint8_t db;                 /* A database that is used, and that is sharded if any is. */
    bool has_slots, has_groups; /* True if there is more than one. */
    bool has_keys, needs_all;
    /* True if the watched keys, or those of a command that cannot be split, are in several slots,
     * and if they are in several groups. */
    bool is_atomic, is_indivisible;
};

static void span_add(const struct submit_queue *queue, struct span *span, uint16_t slot, uint8_t db)
{
    if (span->group == REACH_NO_GROUP || (store_unsharded(queue->wal_node->store) >> span->db & 1))
        span->db = db;
    if (span->group == REACH_NO_GROUP) {
        span->slot = slot;
        span->group = queue_group_of_slot(queue, slot);
    } else if (slot != span->slot) {
        span->has_slots = true;
        span->has_groups |= queue_group_of_slot(queue, slot) != span->group;
    }
}

static void span_add_command(const struct submit_queue *queue, struct span *span,
                             const struct queued *q)
{
    const struct wal_node *w = queue->wal_node;
    const struct command_reach reach = reach_of(w, q);
    struct span own = {.group = REACH_NO_GROUP};

    if (reach.kind == REACH_SLOT) span_add(queue, span, reach.slot, q->db);
    if (reach.kind == REACH_ALL) {
        span->needs_all = own.has_slots = true;
        own.has_groups = queue->routes.n_groups > 1;
    }
    for (uint32_t i = 0; reach.kind == REACH_KEYS && i < reach.keys.n; i++) {
        uint16_t slot = reach_slot(w, q, &reach, i);

        span->has_keys = true;
        span_add(queue, span, slot, q->db);
        span_add(queue, &own, slot, q->db);
    }
    if (!own.has_slots || scatter_split_of(q->command) != NULL) return;
    span->is_atomic = true;
    span->is_indivisible |= own.has_groups;
}

/* assign_dbs() gives each queued command the database that it will run in. A queued SELECT can move
 * later keys to other partitions, so these are collected again. */
static void assign_dbs(const struct wal_node *w, struct transaction *t)
{
    for (struct transaction_cursor at = {0}; transaction_next(t, &at);) at.q->db = at.db;
    /* An earlier attempt of a script has added all partitions of the group in which it ran. */
    if (store_unsharded(w->store) == 0 && !(t->flags & COMMAND_SCRIPT)) return;
    t->partitions = (struct partition_set){{0}};
    for (const struct queued *q = t->first; q != NULL; q = q->next) {
        struct command_reach reach = {0};

        command_key_positions(q->command, q->argc, q->argv, &reach.keys);
        for (uint32_t i = 0; i < reach.keys.n; i++)
            partition_set_add(
                &t->partitions,
                store_partition_of_slot(w->store, reach_slot(w, q, &reach, i))->index);
    }
}

static struct span span_of(const struct submit_queue *queue, const struct transaction *t,
                           uint8_t db)
{
    struct store *store = queue->wal_node->store;
    struct span span = {.group = REACH_NO_GROUP, .db = db}, watched = span;

    for (const struct queued *q = t->first; q != NULL; q = q->next)
        span_add_command(queue, &span, q);
    for (uint32_t i = 0; t->n_fingerprints == 0 && i < t->watched.capacity; i++) {
        const struct watched *w = &t->watched.slots[i];
        uint8_t physical;

        if (w->watch == NULL) continue;
        const struct loom_slice name = watch_key(w->watch, &physical);
        uint16_t slot = store_slot(store, name, w->db);

        span_add(queue, &span, slot, w->db);
        span_add(queue, &watched, slot, w->db);
    }
    for (const struct watched_fingerprint *w = t->fingerprints;
         t->n_fingerprints > 0 && w < t->fingerprints + t->n_fingerprints; w++)
        span_add(queue, &span, store_slot(store, w->key, w->db), w->db);
    span.has_keys |= t->watched.n > 0 || t->n_fingerprints > 0;
    span.is_atomic |= watched.has_slots;
    span.is_indivisible |= watched.has_groups;
    span.has_slots |= span.needs_all;
    span.has_groups |= span.needs_all && queue->routes.n_groups > 1;
    return span;
}

uint32_t reach_first_group(const struct submit_queue *queue, const struct transaction *t)
{
    return span_of(queue, t, 0).group;
}

static void note_span(struct wal_node *w, const struct call *exec, const struct span *span)
{
    struct transaction *t = exec->session->transaction;

    if (!span->has_slots || (!span->has_keys && !span->is_atomic) || t->is_counted) return;
    t->is_counted = true;
    call_note_cross_slot(exec, w->store, span->db);
    if (!span->is_atomic)
        __atomic_fetch_add(&store_cross_slot(w->store, span->db)->n_divisible, 1, __ATOMIC_RELAXED);
}

static bool may_divide(const struct wal_node *w, const struct span *span)
{
    return !span->is_indivisible &&
           (!span->has_keys ||
            (w->cluster != NULL && LOAD_RELAXED(w->cluster->settings.exec_by_group)));
}

enum scatter_where reach_again(const struct submit_queue *queue, const struct request *exec,
                               uint32_t *ret_group)
{
    const struct span span = span_of(queue, exec->transaction, exec->db);

    *ret_group = span.group != REACH_NO_GROUP ? span.group : exec->group;
    if (!span.has_groups) return SCATTER_ONE;
    return may_divide(queue->wal_node, &span) ? SCATTER_SEVERAL : SCATTER_REFUSED;
}

enum scatter_where divide_classify(const struct submit_queue *queue, const struct call *exec,
                                   uint32_t *ret_group, const char **ret_error)
{
    struct wal_node *w = queue->wal_node;
    struct transaction *t = exec->session->transaction;

    *ret_group = 0;
    if (!session_in_multi(exec->session)) return SCATTER_NOWHERE;
    assign_dbs(w, t);
    const struct span span = span_of(queue, t, exec->session->db);

    note_span(w, exec, &span);
    if (!span.has_groups) {
        *ret_group = span.group != REACH_NO_GROUP ? span.group : 0;
        return span.group != REACH_NO_GROUP ||
                       (t->flags & (COMMAND_ROUTED | COMMAND_SCRIPT | COMMAND_INSPECTS))
                   ? SCATTER_ONE
                   : SCATTER_NOWHERE;
    }
    if (may_divide(w, &span)) return SCATTER_SEVERAL;
    *ret_error = SCATTER_CROSSSLOT;
    return SCATTER_REFUSED;
}

void cluster_set_exec_by_group(struct cluster *c, bool is_on)
{
    STORE_RELAXED(c->settings.exec_by_group, is_on);
}
