/* split.c - see split.h. */
#include "core/replica/split.h"

#include <string.h>

#include "core/base/mem.h"
#include "core/command/transaction_log.h"
#include "core/replica/merge.h"
#include "core/replica/upload.h"

/* Of a cluster's SCAN: see core/command/scan.c. */
#define CURSOR_PLACE_SHIFT 40
#define CURSOR_BITS 53
#define SLOTS 16384u
#define PLACES 256u
#define COUNT_PRESET 10
#define PAGE_BYTES (1u << 20)

struct split {
    struct task *parent;
    enum merge_kind merge;
    uint32_t n_parts, n_left; /* n_left: atomic */
    uint32_t n_keys;
    bool scans; /* its one part is followed by others until the page is full */
    struct group_set scope;
    struct merge_page page;
    uint16_t *order; /* behind parts: for each key the part that has it */
    struct part {    /* the owner of its task */
        struct split *split;
        struct task *task; /* NULL: none yet, or freed */
    } parts[];
};

/* ---- what can be split ----------------------------------------------------------------------- */

enum by { BY_KEYS, BY_GROUPS, BY_CURSOR };

struct way {
    const char *name;
    enum by by;
    enum merge_kind merge;
};

static const struct way *way_of(const struct command *command)
{
    static const struct way ways[] = {
        {"mget", BY_KEYS, MERGE_VALUES},      {"mset", BY_KEYS, MERGE_OK},
        {"del", BY_KEYS, MERGE_NUMBERS},      {"unlink", BY_KEYS, MERGE_NUMBERS},
        {"exists", BY_KEYS, MERGE_NUMBERS},   {"touch", BY_KEYS, MERGE_NUMBERS},
        {"dbsize", BY_GROUPS, MERGE_NUMBERS}, {"keys", BY_GROUPS, MERGE_LISTS},
        {"flushall", BY_GROUPS, MERGE_OK},    {"flushdb", BY_GROUPS, MERGE_OK},
        {"randomkey", BY_GROUPS, MERGE_ANY},  {"scan", BY_CURSOR, MERGE_SAME}};

    for (size_t i = 0; i < sizeof ways / sizeof ways[0]; i++)
        if (strcmp(ways[i].name, command->name) == 0) return &ways[i];
    return NULL;
}

static uint32_t group_of_slot(struct replica *r, uint16_t slot)
{
    return group_of_partition(r, store_partition_of_slot(r->store, slot)->index)->index;
}

static bool leads(const struct replica *r, uint32_t i)
{
    const struct member *member = r->groups[i].member;

    return member != NULL && __atomic_load_n(&member->leads, __ATOMIC_RELAXED);
}

static bool leads_any(const struct replica *r)
{
    for (uint32_t i = 0; i < r->n_groups; i++)
        if (leads(r, i)) return true;
    return false;
}

/* ---- looking --------------------------------------------------------------------------------- */

/* What its keys say. */
struct spread {
    uint32_t n_keys, step;
    uint16_t first_slot;
    bool groups; /* several */
};

/* spread_of - false: it has no keys, or they cannot be made out. */
static bool spread_of(struct replica *r, const struct call *call, struct spread *ret)
{
    const struct command *c = call->command;
    uint32_t few[64], first = c->first_key > 0 ? (uint32_t)c->first_key : 0;
    int n = command_keys(c, call->argc, call->argv, few, 64);

    *ret = (struct spread){.step = c->key_step > 0 ? (uint32_t)c->key_step : 1};
    if (n <= 0) return false;
    /* A key without its value: MSET will say so. */
    if (c->last_key < 0 && (call->argc - first) % ret->step != 0) return false;
    ret->n_keys = (uint32_t)n;
    for (uint32_t i = 0; i < ret->n_keys; i++) {
        struct slice name = call->argv[i < 64 ? few[i] : few[63] + (i - 63) * ret->step];
        uint16_t slot = hash_slot(name.at, name.bytes);

        if (name.bytes > STORE_KEY_MAX) return false;
        if (i == 0) ret->first_slot = slot;
        if (slot == ret->first_slot) continue;
        ret->groups |= group_of_slot(r, slot) != group_of_slot(r, ret->first_slot);
    }
    return true;
}

static const char crossslot[] = "CROSSSLOT Keys in request don't hash to the same slot";

static enum split_where look_exec(struct replica *r, const struct call *call, uint32_t *ret_group,
                                  const char **ret_error)
{
    struct partition_set partitions = {{0}};
    struct group_set groups;

    if (session_in_multi(call->session)) transaction_partitions(call, &partitions);
    lane_groups_of(r, &partitions, &groups);
    if (group_set_count(&groups) == 0) return SPLIT_NOWHERE;
    if (group_set_count(&groups) > 1) {
        *ret_error = crossslot;
        return SPLIT_REFUSED;
    }
    *ret_group = group_set_next(&groups, 0);
    return SPLIT_ONE;
}

static enum split_where look_all(const struct replica *r, const struct call *call,
                                 const struct way *way, const char **ret_error)
{
    uint64_t cursor;

    if (way == NULL && (call->command->flags & COMMAND_ALL_KEYS)) { /* SWAPDB: there is no other */
        if (r->n_groups == 1) return SPLIT_ONE;
        *ret_error = "ERR SWAPDB needs all keys in one log, and this cluster has several groups";
        return SPLIT_REFUSED;
    }
    if (way == NULL || way->by == BY_KEYS) return SPLIT_NOWHERE;
    if (way->by == BY_CURSOR &&
        (!bytes_to_u64(call->argv[1], &cursor) || cursor >> CURSOR_BITS != 0))
        return SPLIT_NOWHERE;
    return SPLIT_SEVERAL;
}

enum split_where split_look(struct replica *r, const struct call *call, bool strict,
                            uint32_t *ret_group, const char **ret_error)
{
    const struct way *way;
    struct spread spread;

    *ret_group = 0;
    if (!(call->command->flags & COMMAND_ROUTED)) return look_exec(r, call, ret_group, ret_error);
    if (call->command->first_key == 0) return look_all(r, call, way_of(call->command), ret_error);
    if (!spread_of(r, call, &spread)) return SPLIT_NOWHERE;
    *ret_group = group_of_slot(r, spread.first_slot);
    if (!spread.groups) return SPLIT_ONE;
    way = way_of(call->command);
    if (way == NULL || strict) {
        *ret_error = crossslot;
        return SPLIT_REFUSED;
    }
    return SPLIT_SEVERAL;
}

/* ---- making parts ---------------------------------------------------------------------------- */

struct plan {
    uint32_t n_parts;
    struct group_set scope; /* of a SCAN: the groups that it is about */
    uint16_t groups[2 * REPLICA_GROUPS_MAX];
    uint32_t n_keys[REPLICA_GROUPS_MAX]; /* of each part */
};

static struct split *split_new(const struct way *way, uint32_t n_parts, uint32_t n_keys)
{
    struct split *split = mem_zalloc(MEM_CONN, sizeof *split + n_parts * sizeof split->parts[0] +
                                                   n_keys * sizeof split->order[0]);

    if (split == NULL) return NULL;
    split->merge = way->merge;
    split->scans = way->by == BY_CURSOR;
    split->n_parts = split->n_left = n_parts;
    split->n_keys = n_keys;
    split->order = (uint16_t *)(void *)(split->parts + n_parts);
    return split;
}

static void split_free(struct split *split)
{
    for (uint32_t i = 0; i < split->n_parts; i++) {
        struct task *task = split->parts[i].task;

        if (task == NULL) continue;
        task->part = false;
        task_free(task);
    }
    reply_free(&split->page.keys);
    mem_free(MEM_CONN, split);
}

static enum execute_way no_memory(struct lane *lane, struct call *call, struct task **ret)
{
    return lane_refuse(lane, call, "OOM the machine has no memory left for this command", ret);
}

static void adopt_part(struct split *split, uint32_t i, struct task *task,
                       const struct group *group)
{
    split->parts[i] = (struct part){split, task};
    task->part = true;
    task->owner = &split->parts[i];
    task_in_group(task, group);
}

/* send - the parts are there: on their way. */
static enum execute_way send(struct lane *lane, struct call *call, struct split *split,
                             const struct plan *plan, struct task **ret)
{
    struct task *parent = task_new(lane, call, NULL); /* the one that the client waits for */

    if (parent == NULL) {
        split_free(split);
        return no_memory(lane, call, ret);
    }
    split->parent = *ret = parent;
    for (uint32_t i = 0; i < split->n_parts; i++) {
        struct task *task = split->parts[i].task;

        adopt_part(split, i, task, &lane->replica->groups[plan->groups[i]]);
        if (upload_begin(lane, call, task, plan->groups[i])) continue;
        lane_count(lane, task);
        lane_gather(lane, task, plan->groups[i], call->now_ms);
    }
    return EXECUTE_TAKEN;
}

/* ---- by keys --------------------------------------------------------------------------------- */

static struct slice key_at(const struct call *call, uint32_t step, uint32_t i)
{
    return call->argv[(uint32_t)call->command->first_key + i * step];
}

/* plan_keys - which key goes into which part, in the order of their first keys. */
static void plan_keys(struct replica *r, const struct call *call, uint32_t step, uint32_t n_keys,
                      uint16_t *order, struct plan *plan)
{
    uint16_t part_of[REPLICA_GROUPS_MAX];

    memset(part_of, 0xff, sizeof part_of);
    plan->n_parts = 0;
    for (uint32_t i = 0; i < n_keys; i++) {
        struct slice name = key_at(call, step, i);
        uint32_t group = group_of_slot(r, hash_slot(name.at, name.bytes));

        if (part_of[group] == 0xffff) {
            part_of[group] = (uint16_t)plan->n_parts;
            plan->n_keys[plan->n_parts] = 0;
            plan->groups[plan->n_parts++] = (uint16_t)group;
        }
        order[i] = part_of[group];
        plan->n_keys[order[i]]++;
    }
}

/* The words of all parts, one behind the other: the command, then keys with what belongs to them.
 */
struct words {
    struct slice *argv;
    struct loom_blob **blobs; /* NULL: none */
    uint32_t from[REPLICA_GROUPS_MAX], n[REPLICA_GROUPS_MAX];
};

static bool words_of(const struct call *call, uint32_t step, const struct split *split,
                     const struct plan *plan, struct words *w)
{
    size_t n = (size_t)plan->n_parts + split->n_keys * step;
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
    for (uint32_t i = 0; i < split->n_keys; i++)
        for (uint32_t k = 0; k < step; k++) {
            uint32_t p = split->order[i], to = w->from[p] + w->n[p]++;
            uint32_t arg = (uint32_t)call->command->first_key + i * step + k;

            w->argv[to] = call->argv[arg];
            if (w->blobs != NULL) w->blobs[to] = call->blobs[arg];
        }
    return true;
}

/* make_parts - false: *ret says why not, or the reply does. */
static bool make_parts(struct lane *lane, struct call *call, struct split *split,
                       const struct words *w, struct task **ret)
{
    for (uint32_t p = 0; p < split->n_parts; p++) {
        struct call part = *call;

        part.argc = w->n[p];
        part.argv = w->argv + w->from[p];
        part.blobs = w->blobs != NULL ? w->blobs + w->from[p] : NULL;
        split->parts[p].task = lane_task(lane, &part, NULL, ret);
        if (split->parts[p].task == NULL) return false;
    }
    return true;
}

static enum execute_way by_keys(struct lane *lane, struct call *call, const struct way *way,
                                struct task **ret)
{
    struct replica *r = lane->replica;
    struct words words = {0};
    struct split *split = NULL;
    struct spread spread;
    struct plan plan;
    uint16_t *order;
    bool made = false, has_keys = spread_of(r, call, &spread);

    LOOM_ASSERT(has_keys);
    order = mem_alloc(MEM_BUFFER, spread.n_keys * sizeof *order);
    if (order != NULL) {
        plan_keys(r, call, spread.step, spread.n_keys, order, &plan);
        split = split_new(way, plan.n_parts, spread.n_keys);
    }
    if (split != NULL) memcpy(split->order, order, spread.n_keys * sizeof *order);
    mem_free(MEM_BUFFER, order);
    if (split == NULL || !words_of(call, spread.step, split, &plan, &words))
        no_memory(lane, call, ret);
    else made = make_parts(lane, call, split, &words, ret);
    mem_free(MEM_BUFFER, words.argv);
    mem_free(MEM_BUFFER, words.blobs);
    if (made) return send(lane, call, split, &plan, ret);
    if (split != NULL) split_free(split);
    return EXECUTE_TAKEN;
}

/* ---- without keys ---------------------------------------------------------------------------- */

/* plan_groups - RANDOMKEY has two parts in each: the second counts the keys, for a fair draw. */
static void plan_groups(const struct replica *r, const struct way *way, bool strict,
                        struct plan *plan)
{
    *plan = (struct plan){0};
    for (uint32_t i = 0; i < r->n_groups; i++) {
        if (strict && !leads(r, i)) continue;
        plan->groups[plan->n_parts++] = (uint16_t)i;
        if (way->merge == MERGE_ANY) plan->groups[plan->n_parts++] = (uint16_t)i;
    }
}

static enum execute_way same_to_all(struct lane *lane, struct call *call, const struct way *way,
                                    const struct plan *plan, struct task **ret)
{
    struct split *split = split_new(way, plan->n_parts, 0);
    static const struct slice dbsize = {"dbsize", 6};

    if (split == NULL) return no_memory(lane, call, ret);
    split->scope = plan->scope;
    for (uint32_t i = 0; i < plan->n_parts; i++) {
        struct call part = *call;

        if (way->merge == MERGE_ANY && i % 2 == 1) {
            part.command = command_find(dbsize);
            part.argv = &dbsize;
        }
        split->parts[i].task = lane_task(lane, &part, NULL, ret);
        if (split->parts[i].task == NULL) {
            split_free(split);
            return EXECUTE_TAKEN;
        }
    }
    return send(lane, call, split, plan, ret);
}

/* end_scan - a strict client has been through all that this node leads. */
static enum execute_way end_scan(struct lane *lane, struct call *call, struct task **ret)
{
    reply_begin(&lane->reply, call->session->proto, 0);
    reply_array(&lane->reply, 2);
    reply_bulk(&lane->reply, "0", 1);
    reply_array(&lane->reply, 0);
    *ret = task_said(lane, &lane->reply, call->silent);
    if (*ret == NULL) call_failed(call, LOOM_E_NOMEM);
    return EXECUTE_TAKEN;
}

/* group_of_cursor - the one that it is in, or else the next one in scope, which begins
 * anew at a cursor that is not its own.  n_groups: there is none. */
static uint32_t group_of_cursor(struct replica *r, uint64_t cursor, const struct group_set *scope)
{
    uint32_t place = cursor >> CURSOR_PLACE_SHIFT & (PLACES - 1);
    uint32_t group = group_of_slot(r, (uint16_t)(place * (SLOTS / PLACES)));

    while (group < r->n_groups && !group_set_has(scope, group)) group++;
    return group;
}

static enum execute_way by_cursor(struct lane *lane, struct call *call, const struct way *way,
                                  bool strict, struct task **ret)
{
    struct plan plan = {.n_parts = 1};
    uint64_t cursor = 0;

    bytes_to_u64(call->argv[1], &cursor);
    for (uint32_t i = 0; i < lane->replica->n_groups; i++)
        if (!strict || leads(lane->replica, i)) group_set_add(&plan.scope, i);
    plan.groups[0] = (uint16_t)group_of_cursor(lane->replica, cursor, &plan.scope);
    if (plan.groups[0] == lane->replica->n_groups) return end_scan(lane, call, ret);
    call->session->in_steps = lane->replica->n_groups > 1;
    return same_to_all(lane, call, way, &plan, ret);
}

/* next_scan - a SCAN that found n_found keys, again from a cursor for those that are missing.
 * NULL: none are, or no memory. */
static struct task *next_scan(const struct task *scan, uint64_t n_found, uint64_t cursor)
{
    struct session session = {.id = scan->client, .db = scan->db, .proto = scan->proto};
    struct slice *argv = mem_alloc(MEM_BUFFER, (scan->argc + 2) * sizeof *argv);
    struct call call = {.command = scan->command, .session = &session, .argc = 4, .argv = argv};
    struct task *next = NULL;
    uint64_t count = COUNT_PRESET;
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
        next = task_new(scan->lane, &call, NULL);
    }
    mem_free(MEM_BUFFER, argv);
    return next;
}

/* scan_on - its part is done.  true: that has come to the end of its group before the page was
 * full, and another has taken its place; false: the part's reply is that of the whole. */
static bool scan_on(struct lane *lane, struct split *split)
{
    struct replica *r = lane->replica;
    struct task *part = split->parts[0].task, *next = NULL;
    struct merge_page *page = &split->page;
    uint64_t n_before = page->n;

    reply_begin(&lane->reply, part->proto, 0);
    task_take_reply(part, &lane->reply);
    if (merge_page_add(page, &lane->reply)) {
        uint32_t group = group_of_cursor(r, page->cursor, &split->scope);

        if (group == r->n_groups) page->cursor = 0;
        if (page->cursor != 0 && r->groups[group].first_partition > part->first_partition &&
            reply_waiting(&page->keys) < PAGE_BYTES)
            next = next_scan(part, page->n - n_before, page->cursor);
        if (next != NULL) {
            next->follows = part->follows;
            split->parent->took_ns += part->took_ns;
            part->part = false;
            task_free(part);
            adopt_part(split, 0, next, &r->groups[group]);
            lane_continue(lane, next, group);
            return true;
        }
        merge_page_reply(page, &lane->reply);
    }
    task_keep_reply(part, &lane->reply);
    return false;
}

enum execute_way split_propose(struct lane *lane, struct call *call, bool strict, struct task **ret)
{
    const struct way *way = way_of(call->command);
    struct plan plan;

    *ret = NULL;
    LOOM_ASSERT(way != NULL);
    if (way->by == BY_KEYS) return by_keys(lane, call, way, ret);
    if (way->by == BY_CURSOR)
        return by_cursor(lane, call, way, strict && leads_any(lane->replica), ret);
    plan_groups(lane->replica, way, strict, &plan);
    if (plan.n_parts == 0) plan_groups(lane->replica, way, false, &plan);
    return same_to_all(lane, call, way, &plan, ret);
}

/* ---- putting together ------------------------------------------------------------------------ */

static void merge_parts(struct lane *lane, struct split *split)
{
    struct task *parent = split->parent;
    struct merge merge = {.kind = split->merge,
                          .n_parts = split->n_parts,
                          .order = split->order,
                          .n_order = split->n_keys};

    for (uint32_t i = 0; i < split->n_parts; i++) parent->took_ns += split->parts[i].task->took_ns;
    if (parent->silent) return;
    merge.parts = mem_zalloc(MEM_BUFFER, split->n_parts * sizeof *merge.parts);
    if (merge.parts == NULL) return; /* task_reply() says so */
    for (uint32_t i = 0; i < split->n_parts; i++) {
        reply_begin(&merge.parts[i], parent->proto, 0);
        task_reply(split->parts[i].task, &merge.parts[i]);
    }
    if (merge.kind == MERGE_ANY) random_entropy(&merge.draw, sizeof merge.draw);
    reply_begin(&lane->reply, parent->proto, lane->hooks.reply_max);
    merge_replies(&merge, &lane->reply);
    task_keep_reply(parent, &lane->reply);
    for (uint32_t i = 0; i < split->n_parts; i++) reply_free(&merge.parts[i]);
    mem_free(MEM_BUFFER, merge.parts);
}

/* last_of - one part less.  true: there is none left. */
static bool last_of(struct split *split)
{
    return __atomic_sub_fetch(&split->n_left, 1, __ATOMIC_ACQ_REL) == 0;
}

static bool whole(const struct split *split)
{
    for (uint32_t i = 0; i < split->n_parts; i++)
        if (split->parts[i].task == NULL) return false;
    return true;
}

struct task *split_done(struct lane *lane, struct task *task)
{
    struct split *split = ((struct part *)task->owner)->split;
    struct task *parent = split->parent;

    if (split->scans && scan_on(lane, split)) return NULL;
    if (!last_of(split)) return NULL;
    if (whole(split)) {
        merge_parts(lane, split);
        parent->done = true;
    } else {
        task_free(parent);
        parent = NULL;
    }
    split_free(split);
    return parent;
}

void split_forget(struct task *task)
{
    struct part *part = task->owner;
    struct split *split = part->split;

    part->task = NULL;
    if (!last_of(split)) return;
    task_free(split->parent);
    split_free(split);
}
