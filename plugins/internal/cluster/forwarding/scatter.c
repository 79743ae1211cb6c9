/* This file splits commands that span several groups and tracks their parts. */
#include "plugins/internal/cluster/forwarding/scatter.h"

#include <string.h>

#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "plugins/internal/cluster/forwarding/forwarding_layer.h"
#include "plugins/internal/cluster/forwarding/pop_in_order.h"
#include "plugins/internal/cluster/forwarding/upload.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/wal/write/batch.h"

#define COUNT_DEFAULT 10
#define PAGE_BYTES (1u << 20)

struct scatter {
    struct request *parent;
    enum gather_kind gather;
    uint32_t n_parts, n_left; /* Total and unfinished number of parts. n_left is atomic. */
    uint32_t n_keys;
    bool scans; /* True for SCAN, which has one part at a time until the page is full. */
    /* For SCAN: the partitions that it covers, which stay the same if a group is split, and whether
     * the client's later commands wait, so that it may continue in another group. */
    struct partition_set scope;
    bool is_in_steps;
    struct gather_page page;
    uint16_t *order; /* For each key, the index of its part. The array is stored after parts[]. */
    struct part {    /* A part is the `owner` of its request. */
        struct scatter *scatter;
        struct request *request; /* NULL before the request is created and after it is freed. */
    } parts[];
};

/* ---- making parts ---------------------------------------------------------------------------- */

struct plan {
    uint32_t n_parts;
    struct request *again; /* The request that is to become the parent, or NULL for a new one. */
    bool is_fanned_out;    /* As in struct request. */
    struct partition_set scope; /* For SCAN, as in struct scatter. */
    uint16_t groups[2 * WAL_NODE_GROUPS_MAX];
    uint32_t n_keys[WAL_NODE_GROUPS_MAX]; /* Number of keys in each part. */
};

static struct scatter *scatter_new(const struct command_split *split, uint32_t n_parts,
                                   uint32_t n_keys)
{
    struct scatter *scatter =
        mem_zalloc(MEM_CONN, sizeof *scatter + n_parts * sizeof scatter->parts[0] +
                                 n_keys * sizeof scatter->order[0]);

    if (scatter == NULL) return NULL;
    scatter->gather = split->gather;
    scatter->scans = split->by == SPLIT_BY_CURSOR;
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

static void adopt_part(struct scatter *scatter, uint32_t i, struct request *request, uint32_t group)
{
    scatter->parts[i] = (struct part){scatter, request};
    request->origin = REQUEST_OF_SCATTER;
    request->forget = scatter_forget;
    request->owner = &scatter->parts[i];
    request->parent = scatter->parent;
    request_route(request, group);
}

/* inherit() gives a part the properties of its parent that a struct call does not carry. */
static void inherit(struct request *part, const struct request *parent)
{
    part->once = parent->once;
    part->follows = parent->follows;
    part->is_suspect = parent->is_suspect;
    part->is_monitored = parent->is_monitored;
}

/* scatter_send() creates the parent request and submits all parts. */
static enum execute_action scatter_send(struct submit_queue *queue, struct call *call,
                                        struct scatter *scatter, const struct plan *plan,
                                        struct request **ret)
{
    /* The client waits for the parent request. */
    struct request *parent = plan->again != NULL ? plan->again : request_new(queue, call, NULL);

    if (parent == NULL) {
        scatter_free(scatter);
        return submit_queue_refuse(queue, call, REQUEST_NO_MEMORY, ret);
    }
    scatter->parent = *ret = parent;
    for (uint32_t i = 0; i < scatter->n_parts; i++) {
        struct request *request = scatter->parts[i].request;

        adopt_part(scatter, i, request, plan->groups[i]);
        request->is_fanned_out = plan->is_fanned_out;
        if (plan->again != NULL) inherit(request, parent);
        if (upload_begin(queue, call, request, plan->groups[i])) continue;
        submit_queue_count(queue, request);
        submit_queue_add(queue, request, plan->groups[i], call->now_ms);
    }
    return EXECUTE_TAKEN;
}

/* ---- by keys --------------------------------------------------------------------------------- */

/* plan_keys() assigns each key to a part. The parts are ordered by their first keys. */
static void plan_keys(const struct submit_queue *queue, const struct call *call, uint32_t step,
                      uint32_t n_keys, uint16_t *order, struct plan *plan)
{
    struct wal_node *w = queue->wal_node;
    uint16_t part_of[WAL_NODE_GROUPS_MAX];

    memset(part_of, 0xff, sizeof part_of);
    plan->n_parts = 0;
    for (uint32_t i = 0; i < n_keys; i++) {
        struct loom_slice name = call->argv[(uint32_t)call->command->first_key + i * step];
        uint32_t group = queue_group_of_slot(queue, store_slot(w->store, name, call->session->db));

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
 * arguments before the keys, the part's keys with their values, and the arguments after them. */
struct part_arguments {
    struct loom_slice *argv;
    struct blob **blobs; /* NULL if the command has no blobs. */
    uint32_t from[WAL_NODE_GROUPS_MAX], n[WAL_NODE_GROUPS_MAX];
};

static void add_arguments(struct part_arguments *w, uint32_t part, const struct call *call,
                          uint32_t first, uint32_t n)
{
    for (uint32_t arg = first; arg < first + n; arg++) {
        uint32_t to = w->from[part] + w->n[part]++;

        w->argv[to] = call->argv[arg];
        if (w->blobs != NULL) w->blobs[to] = call->blobs[arg];
    }
}

static bool build_arguments(const struct call *call, uint32_t step, const struct scatter *scatter,
                            const struct plan *plan, struct part_arguments *w)
{
    const uint32_t first = (uint32_t)call->command->first_key, end = first + scatter->n_keys * step;
    const uint32_t n_repeated = first + call->argc - end;
    size_t n = (size_t)plan->n_parts * n_repeated + scatter->n_keys * step;
    uint32_t at = 0;

    w->argv = mem_alloc(MEM_BUFFER, n * sizeof *w->argv);
    w->blobs = call->blobs != NULL ? mem_zalloc(MEM_BUFFER, n * sizeof(struct blob *)) : NULL;
    if (w->argv == NULL || (call->blobs != NULL && w->blobs == NULL)) return false;
    for (uint32_t p = 0; p < plan->n_parts; p++) {
        w->from[p] = at;
        add_arguments(w, p, call, 0, first);
        at += n_repeated + plan->n_keys[p] * step;
    }
    for (uint32_t i = 0; i < scatter->n_keys; i++)
        add_arguments(w, scatter->order[i], call, first + i * step, step);
    for (uint32_t p = 0; p < plan->n_parts; p++) add_arguments(w, p, call, end, call->argc - end);
    return true;
}

static enum execute_action by_keys(struct submit_queue *queue, struct call *call,
                                   const struct command_split *split, struct request *again,
                                   struct request **ret)
{
    struct part_arguments arguments = {0};
    struct scatter *scatter = NULL;
    struct key_positions keys;
    struct plan plan = {.again = again};
    uint16_t *order;
    bool made = false;

    command_key_positions(call->command, call->argc, call->argv, &keys);
    order = mem_alloc(MEM_BUFFER, keys.n * sizeof *order);
    if (order != NULL) {
        plan_keys(queue, call, keys.step, keys.n, order, &plan);
        scatter = scatter_new(split, plan.n_parts, keys.n);
    }
    if (scatter != NULL) memcpy(scatter->order, order, keys.n * sizeof *order);
    mem_free(MEM_BUFFER, order);
    if (scatter == NULL || !build_arguments(call, keys.step, scatter, &plan, &arguments))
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
                                       const struct command_split *split, const struct plan *plan,
                                       struct request **ret)
{
    struct scatter *scatter = scatter_new(split, plan->n_parts, 0);
    static const struct loom_slice dbsize = {"dbsize", 6};

    if (scatter == NULL) return submit_queue_refuse(queue, call, REQUEST_NO_MEMORY, ret);
    scatter->scope = plan->scope;
    scatter->is_in_steps = call->session->in_steps;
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
 * function returns WAL_NODE_IDS_MAX if no group remains. */
static uint32_t group_of_cursor(const struct submit_queue *queue, uint64_t cursor,
                                const struct partition_set *scope)
{
    uint32_t n = queue->wal_node->map.n_partitions;
    uint32_t i = (cursor >> CURSOR_RANGE_SHIFT & (CURSOR_RANGES - 1)) * n / CURSOR_RANGES;

    while (i < n && !(scope->bits[i / 64] >> (i % 64) & 1)) i++;
    return i < n ? queue->routes.of[i].id : WAL_NODE_IDS_MAX;
}

static enum execute_action by_cursor(struct submit_queue *queue, struct call *call,
                                     const struct command_split *split, struct group_set scope,
                                     struct request **ret)
{
    struct plan plan = {.n_parts = 1};
    uint64_t cursor = 0;

    for (uint32_t i = 0; i < queue->wal_node->map.n_partitions; i++)
        if (group_set_has(&scope, queue->routes.of[i].id)) partition_set_add(&plan.scope, i);
    bytes_to_u64(call->argv[1], &cursor);
    plan.groups[0] = (uint16_t)group_of_cursor(queue, cursor, &plan.scope);
    if (plan.groups[0] == WAL_NODE_IDS_MAX) return end_scan(queue, call, ret);
    call->session->in_steps = queue->routes.n_groups > 1;
    return same_to_all(queue, call, split, &plan, ret);
}

/* next_scan() creates the SCAN request that continues at cursor after n_found keys were found. Its
 * COUNT is the number of keys still missing. It returns NULL if no keys are missing or memory is
 * exhausted. */
static struct request *next_scan(const struct request *scan, uint64_t n_found, uint64_t cursor)
{
    struct session session = {.id = scan->client, .db = scan->db, .proto = scan->proto};
    struct loom_slice *argv = mem_alloc(MEM_BUFFER, (scan->argc + 2) * sizeof *argv);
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
    struct wal_node *w = queue->wal_node;
    struct request *part = scatter->parts[0].request, *next = NULL;
    struct gather_page *page = &scatter->page;
    uint64_t n_before = page->n;

    reply_begin(&queue->reply, part->proto, 0);
    request_take_reply(part, &queue->reply);
    if (gather_page_add(page, &queue->reply)) {
        uint32_t group = group_of_cursor(queue, page->cursor, &scatter->scope);

        if (group == WAL_NODE_IDS_MAX) page->cursor = 0;
        bool has_next_group = page->cursor != 0 && scatter->is_in_steps &&
                              w->groups[group].first_partition > part->first_partition;

        if (has_next_group && reply_waiting(&page->keys) < PAGE_BYTES)
            next = next_scan(part, page->n - n_before, page->cursor);
        if (next != NULL) {
            next->follows = part->follows;
            scatter->parent->took_ns += part->took_ns;
            part->origin = REQUEST_OF_CLIENT;
            request_free(part);
            adopt_part(scatter, 0, next, group);
            submit_queue_continue(queue, next, group);
            return true;
        }
        gather_page_reply(page, &queue->reply);
    }
    request_keep_reply(part, &queue->reply);
    return false;
}

struct group_set scatter_scope(const struct submit_queue *queue, bool strict)
{
    const struct wal_node *w = queue->wal_node;
    struct group_set all = {{0}}, led = {{0}};

    for (uint32_t i = 0; i < w->map.n_partitions; i++) {
        const struct group *group = &w->groups[queue->routes.of[i].id];

        group_set_add(&all, group->index);
        if (strict && w->sequencer->leads(group)) group_set_add(&led, group->index);
    }
    return group_set_count(&led) > 0 ? led : all;
}

bool scatter_misses_group(const struct submit_queue *queue, const struct group_set *scope)
{
    struct cluster *c = queue->wal_node->cluster;
    bool misses = false;

    if (c == NULL || group_set_count(scope) == queue->routes.n_groups) return false;
    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; !misses && i < queue->wal_node->map.n_partitions; i++) {
        uint32_t group = queue->routes.of[i].id;
        uint64_t leader = c->transport->leaders[group].id;

        misses =
            !group_set_has(scope, group) && (leader == 0 || !peer_is_linked(peer_of_id(c, leader)));
    }
    pthread_mutex_unlock(&c->lock);
    return misses;
}

bool scatter_awaits_leader(const struct submit_queue *queue, struct call *call,
                           const struct group_set *scope)
{
    call->postponed =
        scatter_misses_group(queue, scope) &&
        call->executor->waited_ns / 1000000 < queue->wal_node->cluster->settings.wait_ms;
    return call->postponed;
}

static enum execute_action by_groups(struct submit_queue *queue, struct call *call,
                                     const struct command_split *split, struct group_set scope,
                                     bool strict, struct request *again, struct request **ret)
{
    struct plan plan = {.again = again, .is_fanned_out = strict};

    for (uint32_t i = group_set_next(&scope, 0); i < WAL_NODE_IDS_MAX;
         i = group_set_next(&scope, i + 1)) {
        plan.groups[plan.n_parts++] = (uint16_t)i;
        /* RANDOMKEY has a second part for each group that counts its keys, so that the choice is
         * uniform. */
        if (split->gather == GATHER_ANY) plan.groups[plan.n_parts++] = (uint16_t)i;
    }
    return same_to_all(queue, call, split, &plan, ret);
}

enum execute_action scatter_propose(struct submit_queue *queue, struct call *call, bool strict,
                                    struct request **ret)
{
    const struct command_split *split = scatter_split_of(call->command);
    char error[SCATTER_ERROR_BYTES];

    *ret = NULL;
    if (split == NULL) return pop_propose(queue, call, ret);
    if (!scatter_accepts(call, error)) return submit_queue_refuse(queue, call, error, ret);
    if (split->by == SPLIT_BY_KEYS) return by_keys(queue, call, split, NULL, ret);
    const struct group_set scope = scatter_scope(queue, strict && split->by != SPLIT_BY_ALL_GROUPS);

    if (scatter_awaits_leader(queue, call, &scope)) return EXECUTE_HOLD;
    if (scatter_misses_group(queue, &scope))
        return submit_queue_refuse(queue, call, SCATTER_NO_LEADER, ret);
    if (split->by == SPLIT_BY_CURSOR) return by_cursor(queue, call, split, scope, ret);
    return by_groups(queue, call, split, scope, strict, NULL, ret);
}

/* ---- after a split of the group -------------------------------------------------------------- */

struct group_set scatter_scope_of(const struct request *request)
{
    struct group_set scope = {{0}};

    for (uint32_t i = 0; i < request->n_partitions; i++)
        group_set_add(&scope, request->queue->routes.of[request->first_partition + i].id);
    return scope;
}

void scatter_send_again(struct submit_queue *queue, struct request *request, uint32_t group,
                        const char *error)
{
    struct session session = {0}; /* The client's own session is held since the first upload. */
    const struct call call = {.session = &session, .now_ms = queue->now_ms};

    request_route(request, group);
    if (error == NULL && upload_begin(queue, &call, request, group)) return;
    submit_queue_count(queue, request);
    if (error != NULL) request_fail(queue, request, error);
    else submit_queue_add(queue, request, group, queue->now_ms);
}

/* split_again() makes the request the parent of new parts. */
static void split_again(struct submit_queue *queue, struct request *request, struct call *call)
{
    const struct command_split *split = scatter_split_of(call->command);
    struct request *made = NULL;

    if (split == NULL) made = pop_begin(queue, request) ? request : NULL;
    else if (split->by == SPLIT_BY_KEYS) by_keys(queue, call, split, request, &made);
    else
        by_groups(queue, call, split, scatter_scope_of(request), request->is_fanned_out, request,
                  &made);
    if (made == request) return;
    if (made != NULL) request_free(made);
    scatter_send_again(queue, request, request->group, REQUEST_NO_MEMORY);
}

void scatter_again(struct submit_queue *queue, struct request *request)
{
    struct session session = {.id = request->client,
                              .db = request->db,
                              .proto = request->proto,
                              .no_touch = request->no_touch,
                              .tracks = request->tracks,
                              .permissions = request->permissions};
    struct call call = {.command = request->command,
                        .executor = queue->executor,
                        .store = queue->wal_node->store,
                        .session = &session,
                        .reply = &queue->reply,
                        .argc = request->argc,
                        .argv = request->argv,
                        .blobs = request->blobs,
                        .now_ms = queue->now_ms,
                        .silent = request->silent};
    const char *error = SCATTER_CROSSSLOT;
    char invalid[SCATTER_ERROR_BYTES];
    uint32_t group = request->group;
    enum scatter_where where = scatter_classify_again(request, &call, &group, &error);

    if (where == SCATTER_SEVERAL && !scatter_accepts(&call, invalid))
        scatter_send_again(queue, request, group, invalid);
    else if (where == SCATTER_SEVERAL) split_again(queue, request, &call);
    else scatter_send_again(queue, request, group, where == SCATTER_REFUSED ? error : NULL);
}

/* ---- combining the replies ------------------------------------------------------------------- */

static void gather_parts(struct submit_queue *queue, struct scatter *scatter)
{
    struct request *parent = scatter->parent;
    struct gather gather = {.kind = scatter->gather,
                            .is_write = scatter->parts[0].request->logged,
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
    bool was_refusable = mem_set_refusable(true);

    gather_replies(&gather, &queue->reply);
    mem_set_refusable(was_refusable);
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
    if (pop_is_divisible(request->command)) return pop_done(queue, request);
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
