/* This file splits commands that span several groups and tracks their parts. */
#include "plugins/cluster/replica/forwarding/scatter.h"

#include <string.h>

#include "core/base/mem.h"
#include "plugins/cluster/replica/forwarding/upload.h"
#include "plugins/cluster/replica/group/member.h"
#include "plugins/wal/replica/forwarding/batch.h"

/* These constants describe the SCAN cursor of a cluster. See plugins/keyspace/scan.c. */
#define CURSOR_RANGE_SHIFT 40
#define CURSOR_BITS 53
#define CURSOR_RANGES 256u
#define COUNT_DEFAULT 10
#define PAGE_BYTES (1u << 20)

struct scatter {
    struct request *parent;
    enum gather_kind gather;
    uint32_t n_parts, n_left; /* Total and unfinished number of parts. n_left is atomic. */
    uint32_t n_keys;
    bool scans; /* True for SCAN, which has one part at a time until the page is full. */
    struct group_set scope;
    struct gather_page page;
    uint16_t *order; /* For each key, the index of its part. The array is stored after parts[]. */
    struct part {    /* A part is the `owner` of its request. */
        struct scatter *scatter;
        struct request *request; /* NULL before the request is created and after it is freed. */
    } parts[];
};

/* ---- commands that can be split -------------------------------------------------------------- */

const struct split *scatter_split_of(const struct command *command)
{
    static const struct split splits[] = {
        {"mget", BY_KEYS, GATHER_VALUES},           {"mset", BY_KEYS, GATHER_OK},
        {"del", BY_KEYS, GATHER_NUMBERS},           {"unlink", BY_KEYS, GATHER_NUMBERS},
        {"exists", BY_KEYS, GATHER_NUMBERS},        {"touch", BY_KEYS, GATHER_NUMBERS},
        {"dbsize", BY_GROUPS, GATHER_NUMBERS},      {"loom.evicted", BY_GROUPS, GATHER_NUMBERS},
        {"keys", BY_GROUPS, GATHER_LISTS},          {"flushall", BY_GROUPS, GATHER_OK},
        {"flushdb", BY_GROUPS, GATHER_OK},          {"randomkey", BY_GROUPS, GATHER_ANY},
        {"scan", BY_CURSOR, GATHER_SAME},           {"script|load", BY_ALL_GROUPS, GATHER_SAME},
        {"script|flush", BY_ALL_GROUPS, GATHER_OK}, {"script|exists", BY_ALL_GROUPS, GATHER_EVERY},
        {"function|load", BY_GROUPS, GATHER_SAME},  {"function|delete", BY_GROUPS, GATHER_OK},
        {"function|flush", BY_GROUPS, GATHER_OK},   {"function|restore", BY_GROUPS, GATHER_OK}};

    for (size_t i = 0; i < sizeof splits / sizeof splits[0]; i++)
        if (strcmp(splits[i].name, command->name) == 0) return &splits[i];
    return NULL;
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
static bool spread_of(struct replica *r, const struct call *call, struct spread *ret)
{
    const struct command *c = call->command;
    struct key_positions keys;

    command_key_positions(c, call->argc, call->argv, &keys);
    *ret = (struct spread){.n_keys = keys.n, .step = keys.step};
    if (keys.n == 0 || !scatter_has_whole_steps(c, call->argc, &keys)) return false;
    for (uint32_t i = 0; i < ret->n_keys; i++) {
        struct slice name = call->argv[key_positions_at(&keys, i)];
        uint16_t slot = store_slot(r->store, name, call->session->db);

        if (name.bytes > STORE_KEY_MAX) return false;
        if (i == 0) ret->first_slot = slot;
        if (slot == ret->first_slot) continue;
        ret->slots = true;
        ret->groups |= group_of_slot(r, slot)->index != group_of_slot(r, ret->first_slot)->index;
    }
    return true;
}

bool scatter_stays_in_db(const struct replica *r, const struct command *command, uint8_t db)
{
    if (!(store_unsharded(r->store) >> db & 1)) return false;
    if (command->flags & COMMAND_SCRIPT) return command->first_key != 0;
    return command->first_key == 0 && command->shape != SHAPE_ALL_DBS &&
           command->shape != SHAPE_TWO_DBS && scatter_split_of(command) != NULL;
}

bool scatter_cursor_slot(struct slice text, uint16_t *ret)
{
    uint64_t cursor;

    if (!bytes_to_u64(text, &cursor) || cursor >> CURSOR_BITS != 0) return false;
    *ret = (uint16_t)((cursor >> CURSOR_RANGE_SHIFT & (CURSOR_RANGES - 1)) *
                      (HASH_SLOTS / CURSOR_RANGES));
    return true;
}

static enum scatter_where classify_keyless(const struct replica *r, const struct call *call,
                                           const struct split *split, const char **ret_error)
{
    uint16_t slot;

    /* A command that only reads scripts or functions can run in any group. */
    if ((call->command->flags & COMMAND_SCRIPT) && (split == NULL || r->map.n_initial == 1))
        return SCATTER_ONE;
    /* SWAPDB is the only command that reaches this branch. */
    if (split == NULL && (call->command->flags & COMMAND_ALL_KEYS)) {
        if (r->map.n_initial == 1) return SCATTER_ONE;
        *ret_error = "ERR SWAPDB is not supported in a cluster with more than one Raft group";
        return SCATTER_REFUSED;
    }
    if (split == NULL || split->by == BY_KEYS) return SCATTER_NOWHERE;
    if (split->by == BY_CURSOR && !scatter_cursor_slot(call->argv[1], &slot))
        return SCATTER_NOWHERE;
    return SCATTER_SEVERAL;
}

enum scatter_where scatter_classify(struct replica *r, const struct call *call, bool strict,
                                    uint32_t *ret_group, const char **ret_error)
{
    const struct split *split;
    struct spread spread;

    *ret_group = 0;
    bool has_keys = call->command->first_key != 0 && spread_of(r, call, &spread);

    /* A cluster-aware client adds up the replies of all nodes, so only a script may ignore that. */
    if (!has_keys && (!strict || (call->command->flags & COMMAND_SCRIPT)) &&
        scatter_stays_in_db(r, call->command, call->session->db)) {
        *ret_group = group_of_slot(r, STORE_UNSHARDED_SLOT(call->session->db))->index;
        return SCATTER_ONE;
    }
    if (call->command->first_key == 0)
        return classify_keyless(r, call, scatter_split_of(call->command), ret_error);
    /* A script without keys runs in the first group. */
    if (!has_keys) return call->command->flags & COMMAND_SCRIPT ? SCATTER_ONE : SCATTER_NOWHERE;
    *ret_group = group_of_slot(r, spread.first_slot)->index;
    if (!spread.slots) return SCATTER_ONE;
    split = scatter_split_of(call->command);
    if (split == NULL)
        store_note_cross_slot(r->store, call->session->db, call->command->name, call->now_ms);
    if (!spread.groups) return SCATTER_ONE;
    if (split == NULL || strict) {
        *ret_error = SCATTER_CROSSSLOT;
        return SCATTER_REFUSED;
    }
    return SCATTER_SEVERAL;
}

/* ---- making parts ---------------------------------------------------------------------------- */

struct plan {
    uint32_t n_parts;
    struct group_set scope; /* For a command without keys, the groups that it covers. */
    uint16_t groups[2 * REPLICA_GROUPS_MAX];
    uint32_t n_keys[REPLICA_GROUPS_MAX]; /* Number of keys in each part. */
};

static struct scatter *scatter_new(const struct split *split, uint32_t n_parts, uint32_t n_keys)
{
    struct scatter *scatter =
        mem_zalloc(MEM_CONN, sizeof *scatter + n_parts * sizeof scatter->parts[0] +
                                 n_keys * sizeof scatter->order[0]);

    if (scatter == NULL) return NULL;
    scatter->gather = split->gather;
    scatter->scans = split->by == BY_CURSOR;
    scatter->n_parts = scatter->n_left = n_parts;
    scatter->n_keys = n_keys;
    scatter->order = (uint16_t *)(void *)(scatter->parts + n_parts);
    return scatter;
}

static void scatter_free(struct scatter *scatter)
{
    for (uint32_t i = 0; i < scatter->n_parts; i++) {
        struct request *request = scatter->parts[i].request;

        if (request == NULL) continue;
        request->origin = REQUEST_OF_CLIENT;
        request_free(request);
    }
    reply_free(&scatter->page.keys);
    mem_free(MEM_CONN, scatter);
}

static void adopt_part(struct scatter *scatter, uint32_t i, struct request *request,
                       const struct group *group)
{
    scatter->parts[i] = (struct part){scatter, request};
    request->origin = REQUEST_OF_SCATTER;
    request->forget = scatter_forget;
    request->owner = &scatter->parts[i];
    request_in_group(request, group);
}

/* scatter_send() creates the parent request and submits all parts. */
static enum execute_action scatter_send(struct submit_queue *queue, struct call *call,
                                        struct scatter *scatter, const struct plan *plan,
                                        struct request **ret)
{
    /* The client waits for the parent request. */
    struct request *parent = request_new(queue, call, NULL);

    if (parent == NULL) {
        scatter_free(scatter);
        return submit_queue_refuse(queue, call, REQUEST_NO_MEMORY, ret);
    }
    scatter->parent = *ret = parent;
    for (uint32_t i = 0; i < scatter->n_parts; i++) {
        struct request *request = scatter->parts[i].request;

        adopt_part(scatter, i, request, &queue->replica->groups[plan->groups[i]]);
        if (upload_begin(queue, call, request, plan->groups[i])) continue;
        submit_queue_count(queue, request);
        submit_queue_add(queue, request, plan->groups[i], call->now_ms);
    }
    return EXECUTE_TAKEN;
}

/* ---- by keys --------------------------------------------------------------------------------- */

/* plan_keys() assigns each key to a part. The parts are ordered by their first keys. */
static void plan_keys(struct replica *r, const struct call *call, uint32_t step, uint32_t n_keys,
                      uint16_t *order, struct plan *plan)
{
    uint16_t part_of[REPLICA_GROUPS_MAX];

    memset(part_of, 0xff, sizeof part_of);
    plan->n_parts = 0;
    for (uint32_t i = 0; i < n_keys; i++) {
        struct slice name = call->argv[(uint32_t)call->command->first_key + i * step];
        uint32_t group = group_of_slot(r, store_slot(r->store, name, call->session->db))->index;

        if (part_of[group] == 0xffff) {
            part_of[group] = (uint16_t)plan->n_parts;
            plan->n_keys[plan->n_parts] = 0;
            plan->groups[plan->n_parts++] = (uint16_t)group;
        }
        order[i] = part_of[group];
        plan->n_keys[order[i]]++;
    }
}

/* A part_arguments holds the argument vectors of all parts, concatenated. Each vector has the
 * command name, followed by the part's keys and their values. */
struct part_arguments {
    struct slice *argv;
    struct loom_blob **blobs; /* NULL if the command has no blobs. */
    uint32_t from[REPLICA_GROUPS_MAX], n[REPLICA_GROUPS_MAX];
};

static bool build_arguments(const struct call *call, uint32_t step, const struct scatter *scatter,
                            const struct plan *plan, struct part_arguments *w)
{
    size_t n = (size_t)plan->n_parts + scatter->n_keys * step;
    uint32_t at = 0;

    w->argv = mem_alloc(MEM_BUFFER, n * sizeof *w->argv);
    w->blobs = call->blobs != NULL ? mem_zalloc(MEM_BUFFER, n * sizeof(struct loom_blob *)) : NULL;
    if (w->argv == NULL || (call->blobs != NULL && w->blobs == NULL)) return false;
    for (uint32_t p = 0; p < plan->n_parts; p++) {
        w->from[p] = at;
        w->n[p] = 1;
        w->argv[at] = call->argv[0];
        at += 1 + plan->n_keys[p] * step;
    }
    for (uint32_t i = 0; i < scatter->n_keys; i++)
        for (uint32_t k = 0; k < step; k++) {
            uint32_t p = scatter->order[i], to = w->from[p] + w->n[p]++;
            uint32_t arg = (uint32_t)call->command->first_key + i * step + k;

            w->argv[to] = call->argv[arg];
            if (w->blobs != NULL) w->blobs[to] = call->blobs[arg];
        }
    return true;
}

static enum execute_action by_keys(struct submit_queue *queue, struct call *call,
                                   const struct split *split, struct request **ret)
{
    struct replica *r = queue->replica;
    struct part_arguments arguments = {0};
    struct scatter *scatter = NULL;
    struct spread spread;
    struct plan plan;
    uint16_t *order;
    bool made = false, has_keys = spread_of(r, call, &spread);

    LOOM_ASSERT(has_keys);
    order = mem_alloc(MEM_BUFFER, spread.n_keys * sizeof *order);
    if (order != NULL) {
        plan_keys(r, call, spread.step, spread.n_keys, order, &plan);
        scatter = scatter_new(split, plan.n_parts, spread.n_keys);
    }
    if (scatter != NULL) memcpy(scatter->order, order, spread.n_keys * sizeof *order);
    mem_free(MEM_BUFFER, order);
    if (scatter == NULL || !build_arguments(call, spread.step, scatter, &plan, &arguments))
        submit_queue_refuse(queue, call, REQUEST_NO_MEMORY, ret);
    else made = true;
    for (uint32_t p = 0; made && p < scatter->n_parts; p++) {
        struct call part = *call;

        part.argc = arguments.n[p];
        part.argv = arguments.argv + arguments.from[p];
        part.blobs = arguments.blobs != NULL ? arguments.blobs + arguments.from[p] : NULL;
        scatter->parts[p].request = submit_queue_request(queue, &part, NULL, ret);
        made = scatter->parts[p].request != NULL;
    }
    mem_free(MEM_BUFFER, arguments.argv);
    mem_free(MEM_BUFFER, arguments.blobs);
    if (made) return scatter_send(queue, call, scatter, &plan, ret);
    if (scatter != NULL) scatter_free(scatter);
    return EXECUTE_TAKEN;
}

/* ---- without keys ---------------------------------------------------------------------------- */

static enum execute_action same_to_all(struct submit_queue *queue, struct call *call,
                                       const struct split *split, const struct plan *plan,
                                       struct request **ret)
{
    struct scatter *scatter = scatter_new(split, plan->n_parts, 0);
    static const struct slice dbsize = {"dbsize", 6};

    if (scatter == NULL) return submit_queue_refuse(queue, call, REQUEST_NO_MEMORY, ret);
    scatter->scope = plan->scope;
    for (uint32_t i = 0; i < plan->n_parts; i++) {
        struct call part = *call;

        if (split->gather == GATHER_ANY && i % 2 == 1) {
            part.command = command_find(dbsize);
            part.argv = &dbsize;
        }
        scatter->parts[i].request = submit_queue_request(queue, &part, NULL, ret);
        if (scatter->parts[i].request == NULL) {
            scatter_free(scatter);
            return EXECUTE_TAKEN;
        }
    }
    return scatter_send(queue, call, scatter, plan, ret);
}

/* end_scan() replies with an empty final page, after a cluster-aware client has scanned all groups
 * that this node leads. */
static enum execute_action end_scan(struct submit_queue *queue, struct call *call,
                                    struct request **ret)
{
    reply_begin(&queue->reply, call->session->proto, 0);
    reply_array(&queue->reply, 2);
    reply_bulk(&queue->reply, "0", 1);
    reply_array(&queue->reply, 0);
    *ret = request_new_completed(queue, &queue->reply, call->silent);
    if (*ret == NULL) call_failed(call, LOOM_E_NOMEM);
    return EXECUTE_TAKEN;
}

/* group_of_cursor() returns the group that a cursor is in or, if that group is not in scope, the
 * next group in scope. A group that receives another group's cursor scans from its beginning. The
 * function returns n_groups if no group remains. */
static uint32_t group_of_cursor(struct replica *r, uint64_t cursor, const struct group_set *scope)
{
    uint32_t range = cursor >> CURSOR_RANGE_SHIFT & (CURSOR_RANGES - 1);
    uint32_t group = group_of_slot(r, (uint16_t)(range * (HASH_SLOTS / CURSOR_RANGES)))->index;

    while (group < r->map.n_initial && !group_set_has(scope, group)) group++;
    return group;
}

static enum execute_action by_cursor(struct submit_queue *queue, struct call *call,
                                     const struct split *split, struct group_set scope,
                                     struct request **ret)
{
    struct plan plan = {.n_parts = 1, .scope = scope};
    uint64_t cursor = 0;

    bytes_to_u64(call->argv[1], &cursor);
    plan.groups[0] = (uint16_t)group_of_cursor(queue->replica, cursor, &plan.scope);
    if (plan.groups[0] == queue->replica->map.n_initial) return end_scan(queue, call, ret);
    call->session->in_steps = queue->replica->map.n_initial > 1;
    return same_to_all(queue, call, split, &plan, ret);
}

/* next_scan() creates the SCAN request that continues at cursor after n_found keys were found. Its
 * COUNT is the number of keys still missing. It returns NULL if no keys are missing or memory is
 * exhausted. */
static struct request *next_scan(const struct request *scan, uint64_t n_found, uint64_t cursor)
{
    struct session session = {.id = scan->client, .db = scan->db, .proto = scan->proto};
    struct slice *argv = mem_alloc(MEM_BUFFER, (scan->argc + 2) * sizeof *argv);
    struct call call = {.command = scan->command, .session = &session, .argc = 4, .argv = argv};
    struct request *next = NULL;
    uint64_t count = COUNT_DEFAULT;
    char digits[2][20];

    if (argv == NULL) return NULL;
    for (uint32_t i = 2; i + 1 < scan->argc; i += 2) {
        if (slice_is(scan->argv[i], "count") && bytes_to_u64(scan->argv[i + 1], &count)) continue;
        argv[call.argc++] = scan->argv[i];
        argv[call.argc++] = scan->argv[i + 1];
    }
    if (n_found < count) {
        argv[0] = scan->argv[0];
        argv[1] = slice_of(digits[0], bytes_from_u64(digits[0], cursor));
        argv[2] = slice_of("count", 5);
        argv[3] = slice_of(digits[1], bytes_from_u64(digits[1], count - n_found));
        next = request_new(scan->queue, &call, NULL);
    }
    mem_free(MEM_BUFFER, argv);
    return next;
}

/* continue_scan() handles a finished SCAN part. It returns true if the part reached the end of its
 * group before the page was full and a part for the next group has replaced it. Otherwise it
 * returns false, and the part holds the final reply. */
static bool continue_scan(struct submit_queue *queue, struct scatter *scatter)
{
    struct replica *r = queue->replica;
    struct request *part = scatter->parts[0].request, *next = NULL;
    struct gather_page *page = &scatter->page;
    uint64_t n_before = page->n;

    reply_begin(&queue->reply, part->proto, 0);
    request_take_reply(part, &queue->reply);
    if (gather_page_add(page, &queue->reply)) {
        uint32_t group = group_of_cursor(r, page->cursor, &scatter->scope);

        if (group == r->map.n_initial) page->cursor = 0;
        if (page->cursor != 0 && r->groups[group].first_partition > part->first_partition &&
            reply_waiting(&page->keys) < PAGE_BYTES)
            next = next_scan(part, page->n - n_before, page->cursor);
        if (next != NULL) {
            next->follows = part->follows;
            scatter->parent->took_ns += part->took_ns;
            part->origin = REQUEST_OF_CLIENT;
            request_free(part);
            adopt_part(scatter, 0, next, &r->groups[group]);
            submit_queue_continue(queue, next, group);
            return true;
        }
        gather_page_reply(page, &queue->reply);
    }
    request_keep_reply(part, &queue->reply);
    return false;
}

struct group_set scatter_scope(const struct replica *r, bool strict)
{
    struct group_set scope = {{0}};

    for (uint32_t i = 0; strict && i < r->map.n_initial; i++)
        if (r->groups[i].member != NULL && member_leads(&r->groups[i])) group_set_add(&scope, i);
    if (group_set_count(&scope) == 0)
        for (uint32_t i = 0; i < r->map.n_initial; i++) group_set_add(&scope, i);
    return scope;
}

enum execute_action scatter_propose(struct submit_queue *queue, struct call *call, bool strict,
                                    struct request **ret)
{
    const struct replica *r = queue->replica;
    const struct split *split = scatter_split_of(call->command);

    *ret = NULL;
    LOOM_ASSERT(split != NULL);
    if (split->by == BY_KEYS) return by_keys(queue, call, split, ret);
    struct plan plan = {.scope = scatter_scope(r, strict && split->by != BY_ALL_GROUPS)};

    if (split->by == BY_CURSOR) return by_cursor(queue, call, split, plan.scope, ret);
    for (uint32_t i = 0; i < r->map.n_initial; i++) {
        if (!group_set_has(&plan.scope, i)) continue;
        plan.groups[plan.n_parts++] = (uint16_t)i;
        /* RANDOMKEY has a second part for each group that counts its keys, so that the choice is
         * uniform. */
        if (split->gather == GATHER_ANY) plan.groups[plan.n_parts++] = (uint16_t)i;
    }
    return same_to_all(queue, call, split, &plan, ret);
}

/* ---- combining the replies ------------------------------------------------------------------- */

static void gather_parts(struct submit_queue *queue, struct scatter *scatter)
{
    struct request *parent = scatter->parent;
    struct gather gather = {.kind = scatter->gather,
                            .n_parts = scatter->n_parts,
                            .order = scatter->order,
                            .n_order = scatter->n_keys};

    for (uint32_t i = 0; i < scatter->n_parts; i++)
        parent->took_ns += scatter->parts[i].request->took_ns;
    if (parent->silent) return;
    gather.parts = mem_zalloc(MEM_BUFFER, scatter->n_parts * sizeof *gather.parts);
    /* request_reply() reports the missing reply as an out-of-memory error. */
    if (gather.parts == NULL) return;
    for (uint32_t i = 0; i < scatter->n_parts; i++) {
        reply_begin(&gather.parts[i], parent->proto, 0);
        request_reply(scatter->parts[i].request, &gather.parts[i]);
    }
    if (gather.kind == GATHER_ANY) random_entropy(&gather.draw, sizeof gather.draw);
    pending_reply_begin(&queue->reply, parent->proto);
    gather_replies(&gather, &queue->reply);
    request_keep_reply(parent, &queue->reply);
    for (uint32_t i = 0; i < scatter->n_parts; i++) reply_free(&gather.parts[i]);
    mem_free(MEM_BUFFER, gather.parts);
}

/* scatter_count_down() counts one part as finished. It returns true if that was the last part. */
static bool scatter_count_down(struct scatter *scatter)
{
    return __atomic_sub_fetch(&scatter->n_left, 1, __ATOMIC_ACQ_REL) == 0;
}

static bool has_all_parts(const struct scatter *scatter)
{
    for (uint32_t i = 0; i < scatter->n_parts; i++)
        if (scatter->parts[i].request == NULL) return false;
    return true;
}

struct request *scatter_done(struct submit_queue *queue, struct request *request)
{
    struct scatter *scatter = ((struct part *)request->owner)->scatter;
    struct request *parent = scatter->parent;

    if (scatter->scans && continue_scan(queue, scatter)) return NULL;
    if (!scatter_count_down(scatter)) return NULL;
    if (has_all_parts(scatter)) {
        gather_parts(queue, scatter);
        parent->done = true;
    } else {
        request_free(parent);
        parent = NULL;
    }
    scatter_free(scatter);
    return parent;
}

void scatter_forget(struct request *request)
{
    struct part *part = request->owner;
    struct scatter *scatter = part->scatter;

    part->request = NULL;
    if (!scatter_count_down(scatter)) return;
    request_free(scatter->parent);
    scatter_free(scatter);
}
