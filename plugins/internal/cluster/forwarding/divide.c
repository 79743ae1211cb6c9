/* This file divides a transaction among Raft groups, and combines the replies (divide.h). */
#include "plugins/internal/cluster/forwarding/divide.h"

#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/base/random.h"
#include "core/command/transaction.h"
#include "plugins/internal/acl/category.h"
#include "plugins/internal/acl/permissions.h"
#include "plugins/internal/cluster/forwarding/reach.h"
#include "plugins/internal/cluster/forwarding/upload.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/wal/records/transaction_log.h"
#include "plugins/internal/wal/write/batch.h"

/* A command without keys is copied for each group, so the copies need a limit of their own. */
#define COPIES_BYTES_MAX (4ull * TRANSACTION_BYTES_MAX)
#define NOT_SENT                                                                                   \
    "EXECABORT this command was not executed, "                                                    \
    "because the transaction failed in another Raft group"
#define TOO_LARGE "ERR transaction is too large to be divided among the Raft groups"

/* ---- dividing -------------------------------------------------------------------------------- */

/* The parts of one stage are sent together, after those of the earlier stages have succeeded. */
enum exec_stage { STAGE_WATCHED, STAGE_PLAIN, STAGE_WAKING, EXEC_STAGES };

struct exec_part {
    struct division *division;
    struct request *request; /* NULL after the submit queue has freed it. */
    uint32_t group;
    enum exec_stage stage;
    bool is_sent;
    /* The reply is consumed from the front. If the part has failed, it is an error, and stays. */
    struct reply reply;
    bool has_failed;
};

/* A piece is a command, or the share of a command that one part runs. The plan lists for each
 * command that has no reply yet:
 *
 *   enum gather_kind | n | n x the part of a piece | m | m x the piece of a key (for MGET) */
struct division {
    struct submit_queue *queue;
    struct request *whole;
    struct group_set scope; /* The groups that a command without keys covers. */
    uint32_t *plan;
    size_t n_plan, plan_capacity;
    const char *error; /* Why dividing has failed, or NULL. */
    uint64_t copies_bytes;
    bool is_again;                      /* True for divide_again(). */
    uint32_t n_parts, n_left;           /* n_left counts the parts in flight, and is atomic. */
    uint32_t last_group;                /* The group for a command that can run anywhere. */
    uint16_t part_of[WAL_NODE_IDS_MAX]; /* For each group, 1 plus the index of its part, or 0. */
    struct exec_part parts[];
};

static void division_free(struct division *d)
{
    for (struct exec_part *part = d->parts; part < d->parts + d->n_parts; part++) {
        reply_free(&part->reply);
        if (part->request == NULL) continue;
        part->request->origin = REQUEST_OF_CLIENT;
        request_free(part->request);
    }
    mem_free(MEM_CONN, d->plan);
    mem_free(MEM_CONN, d);
}

static bool division_count_down(struct division *d)
{
    return __atomic_sub_fetch(&d->n_left, 1, __ATOMIC_ACQ_REL) == 0;
}

/* forget_part() runs when a part is freed unfinished, because its submit queue is closed. */
static void forget_part(struct request *request)
{
    struct exec_part *part = request->owner;
    struct division *d = part->division;

    part->request = NULL;
    if (!division_count_down(d)) return;
    request_free(d->whole);
    division_free(d);
}

static void plan_add(struct division *d, uint32_t value)
{
    if (d->n_plan == d->plan_capacity) {
        size_t capacity = 2 * d->plan_capacity + 64;
        uint32_t *plan = mem_realloc(MEM_CONN, d->plan, capacity * sizeof *plan);

        if (plan == NULL) {
            d->error = REQUEST_NO_MEMORY;
            return;
        }
        d->plan = plan;
        d->plan_capacity = capacity;
    }
    d->plan[d->n_plan++] = value;
}

/* part_for() returns the part of a group, and creates it if necessary. It returns NULL if memory is
 * exhausted. */
static struct exec_part *part_for(struct division *d, uint32_t group)
{
    const struct request *whole = d->whole;

    if (d->part_of[group] != 0) return &d->parts[d->part_of[group] - 1];
    struct session session = {.id = whole->client,
                              .db = whole->db,
                              .proto = whole->proto,
                              .no_touch = whole->no_touch,
                              .tracks = whole->tracks};
    const struct call call = {
        .command = whole->command, .session = &session, .argc = whole->argc, .argv = whole->argv};
    struct transaction *t = mem_zalloc(MEM_CONN, sizeof *t);
    struct request *request = t != NULL ? request_new(d->queue, &call, NULL) : NULL;

    if (request == NULL) {
        mem_free(MEM_CONN, t);
        return NULL;
    }
    request_set_transaction(request, t);
    request->permissions = permissions_hold(whole->permissions);
    request->is_monitored = whole->is_monitored;
    request->follows = whole->follows;
    request_route(request, group);
    d->parts[d->n_parts] =
        (struct exec_part){.division = d, .request = request, .group = group, .stage = STAGE_PLAIN};
    d->part_of[group] = (uint16_t)++d->n_parts;
    return &d->parts[d->n_parts - 1];
}

static bool can_wake_clients(const struct command *command)
{
    const uint32_t queues = LOOM_CATEGORY_LIST | LOOM_CATEGORY_SORTEDSET | LOOM_CATEGORY_STREAM;

    return (command->flags & COMMAND_PUBLISHES) ||
           ((command->flags & COMMAND_WRITE) && (category_bits(command) & queues));
}

/* add_piece() queues a call in a group's part, and records that in the plan. */
static void add_piece(struct division *d, uint32_t group, const struct call *call)
{
    struct exec_part *part = d->error == NULL ? part_for(d, group) : NULL;

    if (d->error != NULL) return;
    if (part == NULL) {
        d->error = REQUEST_NO_MEMORY;
        return;
    }
    struct transaction *t = part->request->transaction;
    uint64_t held_bytes = t->scratch.held_bytes;

    if (transaction_add(t, call) != 0) d->error = REQUEST_NO_MEMORY;
    d->copies_bytes += t->scratch.held_bytes - held_bytes;
    if (d->copies_bytes > COPIES_BYTES_MAX) d->error = TOO_LARGE;
    if (part->stage == STAGE_PLAIN && !d->is_again && can_wake_clients(call->command))
        part->stage = STAGE_WAKING;
    d->last_group = group;
    plan_add(d, (uint32_t)(part - d->parts));
}

static void add_to_one(struct division *d, uint32_t group, const struct call *call)
{
    plan_add(d, GATHER_SAME);
    plan_add(d, 1);
    add_piece(d, group, call);
    plan_add(d, 0);
}

static void add_to_all(struct division *d, const struct call *call)
{
    static const struct loom_slice dbsize = {"dbsize", 6};
    const struct command_split *split = scatter_split_of(call->command);
    struct call weight = {.command = command_find(dbsize),
                          .store = call->store,
                          .session = call->session,
                          .argc = 1,
                          .argv = &dbsize};
    size_t at = d->n_plan + 1;

    if (split == NULL) {
        d->error = SCATTER_CROSSSLOT;
        return;
    }
    plan_add(d, split->gather);
    plan_add(d, 0);
    const struct group_set scope = split->by == SPLIT_BY_ALL_GROUPS && !d->is_again
                                       ? scatter_scope(d->queue, false)
                                       : d->scope;

    if (!d->is_again && scatter_misses_group(d->queue, &scope)) d->error = SCATTER_NO_LEADER;
    for (uint32_t i = group_set_next(&scope, 0); i < WAL_NODE_IDS_MAX;
         i = group_set_next(&scope, i + 1)) {
        add_piece(d, i, call);
        if (split->gather == GATHER_ANY) add_piece(d, i, &weight);
    }
    if (d->error == NULL) d->plan[at] = (uint32_t)(d->n_plan - at - 1);
    plan_add(d, 0);
}

/* The keys of one command, assigned to pieces. */
struct key_pieces {
    uint32_t n_pieces;
    uint16_t groups[WAL_NODE_GROUPS_MAX];
    uint16_t *order; /* For each key, the index of its piece. */
};

/* add_key_pieces() adds one command for each piece, without the keys and values of the others. */
static void add_key_pieces(struct division *d, const struct call *call,
                           const struct key_positions *keys, const struct key_pieces *pieces)
{
    struct loom_slice *argv = mem_alloc(MEM_BUFFER, call->argc * sizeof *argv);
    struct blob **blobs = mem_zalloc(MEM_BUFFER, call->argc * sizeof(struct blob *));
    const uint32_t first = key_positions_at(keys, 0), end = first + keys->n * keys->step;
    struct call piece = *call;

    if (argv == NULL || blobs == NULL) d->error = REQUEST_NO_MEMORY;
    piece.argv = argv;
    piece.blobs = call->blobs != NULL ? blobs : NULL;
    for (uint32_t p = 0; d->error == NULL && p < pieces->n_pieces; p++) {
        piece.argc = 0;
        for (uint32_t arg = 0; arg < call->argc; arg++) {
            if (arg >= first && arg < end && pieces->order[(arg - first) / keys->step] != p)
                continue;
            blobs[piece.argc] = call->blobs != NULL ? call->blobs[arg] : NULL;
            argv[piece.argc++] = call->argv[arg];
        }
        add_piece(d, pieces->groups[p], &piece);
    }
    mem_free(MEM_BUFFER, argv);
    mem_free(MEM_BUFFER, blobs);
}

static void add_by_keys(struct division *d, const struct call *call, const struct queued *q,
                        const struct command_reach *reach)
{
    struct wal_node *w = d->queue->wal_node;
    struct key_pieces pieces = {.order =
                                    mem_alloc(MEM_BUFFER, reach->keys.n * sizeof *pieces.order)};
    const struct command_split *split;

    if (pieces.order == NULL) {
        d->error = REQUEST_NO_MEMORY;
        return;
    }
    for (uint32_t i = 0; i < reach->keys.n; i++) {
        uint32_t group = queue_group_of_slot(d->queue, reach_slot(w, q, reach, i)), p = 0;

        while (p < pieces.n_pieces && pieces.groups[p] != group) p++;
        if (p == pieces.n_pieces) pieces.groups[pieces.n_pieces++] = (uint16_t)group;
        pieces.order[i] = (uint16_t)p;
    }
    if (pieces.n_pieces == 1) {
        add_to_one(d, pieces.groups[0], call);
    } else if ((split = scatter_split_of(call->command)) == NULL) {
        d->error = SCATTER_CROSSSLOT;
    } else if (!scatter_accepts(call, (char[SCATTER_ERROR_BYTES]){0})) {
        d->error =
            "EXECABORT Transaction discarded because a write to several Raft groups failed the "
            "check of its arguments. Send that command alone to see its error";
    } else {
        plan_add(d, split->gather);
        plan_add(d, pieces.n_pieces);
        add_key_pieces(d, call, &reach->keys, &pieces);
        plan_add(d, split->gather == GATHER_VALUES ? reach->keys.n : 0);
        for (uint32_t i = 0; split->gather == GATHER_VALUES && i < reach->keys.n; i++)
            plan_add(d, pieces.order[i]);
    }
    mem_free(MEM_BUFFER, pieces.order);
}

/* add_watched() gives the watched keys to the part of their group. That part borrows them from the
 * whole transaction, which outlives it. */
static void add_watched(struct division *d)
{
    const struct transaction *t = d->whole->transaction;
    const struct store *store = d->queue->wal_node->store;

    for (uint32_t i = 0; i < t->n_fingerprints; i++) {
        uint16_t slot = store_slot(store, t->fingerprints[i].key, t->fingerprints[i].db);
        struct exec_part *part = part_for(d, queue_group_of_slot(d->queue, slot));

        if (part == NULL) {
            d->error = REQUEST_NO_MEMORY;
            return;
        }
        struct transaction *own = part->request->transaction;

        part->stage = STAGE_WATCHED;
        own->fingerprints = t->fingerprints;
        own->n_fingerprints = t->n_fingerprints;
        partition_set_add(&own->partitions, store_partition_of_slot(store, slot)->index);
    }
}

static void add_commands(struct division *d)
{
    struct wal_node *w = d->queue->wal_node;
    const struct transaction *t = d->whole->transaction;
    uint32_t first = reach_first_group(d->queue, t);

    d->last_group = first != REACH_NO_GROUP ? first : group_set_next(&d->scope, 0);
    for (const struct queued *q = t->first; q != NULL && d->error == NULL; q = q->next) {
        const struct command_reach reach = reach_of(w, q);
        struct session session = {.db = q->db};
        const struct call call = {.command = q->command,
                                  .store = w->store,
                                  .session = &session,
                                  .argc = q->argc,
                                  .argv = q->argv,
                                  .blobs = q->blobs};

        if (q->has_reply) continue;
        if (reach.kind == REACH_KEYS) add_by_keys(d, &call, q, &reach);
        else if (reach.kind == REACH_ALL) add_to_all(d, &call);
        else
            add_to_one(d,
                       reach.kind == REACH_SLOT ? queue_group_of_slot(d->queue, reach.slot)
                                                : d->last_group,
                       &call);
    }
}

/* ---- sending --------------------------------------------------------------------------------- */

/* send_parts() submits the parts of the next stage that has any, and returns their number. */
static uint32_t send_parts(struct division *d)
{
    struct submit_queue *queue = d->queue;
    struct session session = {0}; /* The client's own session is held by divide_propose(). */
    const struct call call = {.session = &session, .now_ms = queue->now_ms};
    enum exec_stage stage = EXEC_STAGES;
    uint32_t n = 0;

    for (uint32_t i = 0; i < d->n_parts; i++)
        if (!d->parts[i].is_sent && d->parts[i].stage < stage) stage = d->parts[i].stage;
    for (uint32_t i = 0; i < d->n_parts; i++) n += d->parts[i].stage == stage;
    d->n_left = n;
    for (struct exec_part *part = d->parts; part < d->parts + d->n_parts; part++) {
        struct request *request = part->request;

        if (part->stage != stage) continue;
        part->is_sent = true;
        request->bytes += transaction_bytes(request->transaction);
        request->origin = REQUEST_OF_EXEC;
        request->forget = forget_part;
        request->owner = part;
        if (!upload_begin(queue, &call, request, part->group))
            submit_queue_continue(queue, request, part->group);
    }
    return n;
}

static void fail_whole(struct submit_queue *queue, struct request *whole, const char *error)
{
    reply_begin(&queue->reply, whole->proto, 0);
    reply_error(&queue->reply, "%s", error);
    request_keep_reply(whole, &queue->reply);
    whole->done = true;
}

/* divide() submits the parts of an EXEC request, or completes it with an error. It returns true if
 * some of the parts will be submitted only later. */
static bool divide(struct submit_queue *queue, struct request *whole, struct group_set scope,
                   bool is_again)
{
    struct wal_node *w = queue->wal_node;
    struct division *d = mem_zalloc(MEM_CONN, sizeof *d + w->map.n_groups_max * sizeof d->parts[0]);

    if (d == NULL) {
        fail_whole(queue, whole, REQUEST_NO_MEMORY);
        return false;
    }
    d->queue = queue;
    d->whole = whole;
    d->scope = scope;
    d->is_again = is_again;
    add_watched(d);
    add_commands(d);
    if (d->error != NULL || d->n_parts == 0) {
        fail_whole(queue, whole, d->error != NULL ? d->error : SCATTER_CROSSSLOT);
        division_free(d);
        return false;
    }
    return send_parts(d) < d->n_parts ||
           (w->cluster != NULL && upload_is_large(w->cluster, whole->bytes));
}

/* reads_all_keys() returns true if the transaction has a command such as DBSIZE or SCAN. */
static bool reads_all_keys(const struct transaction *t)
{
    for (const struct queued *q = t->first; q != NULL; q = q->next) {
        const struct command_split *split = scatter_split_of(q->command);

        if (split != NULL && (split->by == SPLIT_BY_GROUPS || split->by == SPLIT_BY_CURSOR))
            return true;
    }
    return false;
}

enum execute_action divide_propose(struct submit_queue *queue, struct call *exec, bool strict,
                                   struct request **ret)
{
    struct group_set groups, scope = scatter_scope(queue, strict);

    if (strict && reads_all_keys(exec->session->transaction) &&
        scatter_awaits_leader(queue, exec, &scope))
        return EXECUTE_HOLD;
    *ret = submit_queue_exec(queue, exec, &groups);
    if (*ret == NULL) return EXECUTE_TAKEN;
    queue->now_ms = exec->now_ms;
    if (divide(queue, *ret, scope, false)) exec->session->in_steps = true;
    return EXECUTE_TAKEN;
}

void divide_again(struct submit_queue *queue, struct request *exec)
{
    uint32_t group;
    enum scatter_where where = reach_again(queue, exec, &group);

    if (where != SCATTER_SEVERAL) {
        scatter_send_again(queue, exec, group, where == SCATTER_REFUSED ? SCATTER_CROSSSLOT : NULL);
        return;
    }
    if (exec->transaction->n_fingerprints == 0) {
        divide(queue, exec, scatter_scope_of(exec), true);
        if (!exec->done) return;
    } else { /* A split discards the versions of the watched keys. */
        reply_begin(&queue->reply, exec->proto, 0);
        reply_null_array(&queue->reply);
        request_keep_reply(exec, &queue->reply);
    }
    exec->done = false; /* The result must reach the owner like any other reply. */
    submit_queue_count(queue, exec);
    request_deliver(queue, exec);
}

/* ---- combining the replies ------------------------------------------------------------------- */

static bool has_succeeded(struct exec_part *part)
{
    return part->is_sent && request_reply_starts_with(part->request, "*") &&
           !request_reply_starts_with(part->request, "*-1");
}

static void open_reply(struct exec_part *part, uint8_t proto)
{
    reply_begin(&part->reply, proto, 0);
    if (part->is_sent) request_reply(part->request, &part->reply);
    else reply_error(&part->reply, NOT_SENT);
    part->has_failed = gather_take_array(&part->reply) < 0;
}

/* take_piece() moves the reply to a part's next command to the end of `to`. */
static bool take_piece(struct exec_part *part, struct reply *to)
{
    if (!part->has_failed) return gather_move_value(to, &part->reply);
    reply_copy(to, &part->reply, 0, reply_waiting(&part->reply));
    return reply_waiting(&part->reply) > 0;
}

/* gather_command() writes the reply to the command at *plan, and advances *plan. `pieces` has space
 * for two replies of each part. */
static bool gather_command(struct division *d, const struct command *command, const uint32_t **plan,
                           struct reply *pieces, struct reply *to)
{
    const uint32_t *at = *plan, n = at[1], n_order = at[2 + n];
    struct gather gather = {.kind = (enum gather_kind)at[0],
                            .is_write = command->flags & COMMAND_WRITE,
                            .parts = pieces,
                            .n_parts = n,
                            .n_order = n_order};

    *plan = at + 3 + n + n_order;
    if (n == 1) return take_piece(&d->parts[at[2]], to);
    for (uint32_t i = 0; i < n; i++) {
        reply_begin(&pieces[i], to->proto, 0);
        if (!take_piece(&d->parts[at[2 + i]], &pieces[i])) return false;
    }
    uint16_t *order = mem_alloc(MEM_BUFFER, (n_order + 1) * sizeof *order);

    if (order == NULL) return false;
    for (uint32_t i = 0; i < n_order; i++) order[i] = (uint16_t)at[3 + n + i];
    gather.order = order;
    if (gather.kind == GATHER_ANY) random_entropy(&gather.draw, sizeof gather.draw);
    gather_replies(&gather, to);
    mem_free(MEM_BUFFER, order);
    return true;
}

static bool gather_commands(struct division *d, struct reply *to)
{
    const struct transaction *t = d->whole->transaction;
    struct reply *pieces = mem_zalloc(MEM_BUFFER, 2 * d->n_parts * sizeof *pieces);
    const uint32_t *plan = d->plan;
    bool is_valid = pieces != NULL;

    reply_array(to, t->n_commands);
    for (const struct queued *q = t->first; is_valid && q != NULL; q = q->next)
        if (q->has_reply) reply_raw(to, q->argv[0].data, q->argv[0].len);
        else is_valid = gather_command(d, q->command, &plan, pieces, to);
    for (uint32_t i = 0; pieces != NULL && i < 2 * d->n_parts; i++) reply_free(&pieces[i]);
    mem_free(MEM_BUFFER, pieces);
    return is_valid;
}

/* sole_error() returns NULL if any part has succeeded, or if only some have lost their replies.
 * Otherwise it returns the part that supplies the reply, which is an error, or null after a watched
 * key has changed. UNCERTAIN comes first, because any other error would claim that nothing was
 * executed. */
static struct exec_part *sole_error(struct division *d)
{
    struct exec_part *worst = NULL;
    uint32_t n_lost = 0;

    for (struct exec_part *part = d->parts; part < d->parts + d->n_parts; part++) {
        if (has_succeeded(part)) return NULL;
        if (!part->is_sent) continue;
        n_lost += request_reply_starts_with(part->request, "-" REQUEST_REPLY_LOST);
        if (worst == NULL || request_reply_starts_with(part->request, "-UNCERTAIN")) worst = part;
    }
    return n_lost == 0 || n_lost == d->n_parts ? worst : NULL;
}

static void gather_division(struct submit_queue *queue, struct division *d)
{
    struct request *whole = d->whole;
    struct exec_part *failed = sole_error(d);

    pending_reply_begin(&queue->reply, whole->proto);
    for (uint32_t i = 0; i < d->n_parts; i++) {
        whole->took_ns += d->parts[i].request->took_ns;
        open_reply(&d->parts[i], whole->proto);
    }
    bool was_refusable = mem_set_refusable(true);
    bool is_gathered =
        failed != NULL ? take_piece(failed, &queue->reply) : gather_commands(d, &queue->reply);

    mem_set_refusable(was_refusable);
    if (!is_gathered) {
        fail_whole(queue, whole,
                   "UNCERTAIN the transaction was executed in several Raft groups, "
                   "but their replies could not be combined");
        return;
    }
    request_keep_reply(whole, &queue->reply);
    whole->done = true;
}

struct request *divide_done(struct submit_queue *queue, struct request *request)
{
    struct division *d = ((struct exec_part *)request->owner)->division;
    struct request *whole = d->whole;
    bool has_failed = false;

    if (!division_count_down(d)) return NULL;
    for (struct exec_part *part = d->parts; part < d->parts + d->n_parts; part++) {
        if (part->request == NULL) {
            request_free(whole);
            division_free(d);
            return NULL;
        }
        has_failed |= part->is_sent && !has_succeeded(part);
    }
    if (!has_failed && send_parts(d) > 0) return NULL;
    gather_division(queue, d);
    division_free(d);
    return whole;
}
