/* This command plugin has an object type with expiring elements that supports compaction. An object is a sorted list of
 * times. ALARMS.ADD key milliseconds adds an element, and returns the number of elements that have not expired. */
#include <loomcache/args.h>
#include <loomcache/command.h>
#include <string.h>

struct alarm {
    struct alarm *next;
    uint64_t at_ms;
};
struct alarms {
    struct alarm *first;
    uint64_t n, last_ms;
};

static bool add(struct alarms *all, struct loom_heap *heap, uint64_t at_ms)
{
    struct alarm *alarm = heap->alloc(heap, sizeof *alarm), **link = &all->first;

    if (alarm == NULL) return false;
    while (*link != NULL && (*link)->at_ms < at_ms) link = &(*link)->next;
    *alarm = (struct alarm){*link, at_ms};
    *link = alarm;
    all->n++;
    if (at_ms > all->last_ms) all->last_ms = at_ms;
    return true;
}

static void encode(const void *object, uint64_t *cursor, struct loom_writer *to)
{
    for (const struct alarm *a = ((const struct alarms *)object)->first; a != NULL; a = a->next)
        to->write(to, &a->at_ms, 8);
    *cursor = 0;
}

static int decode(void *object, struct loom_heap *heap, struct loom_slice piece)
{
    uint64_t at_ms;

    if (piece.len % 8 != 0) return LOOM_E_CORRUPT;
    for (size_t at = piece.len; at > 0; at -= 8) {
        memcpy(&at_ms, piece.data + at - 8, 8);
        if (!add(object, heap, at_ms)) return LOOM_E_NOMEM;
    }
    return 0;
}

static uint64_t next_expiry_ms(const void *object)
{
    const struct alarms *all = object;

    return all->first != NULL ? all->first->at_ms : 0;
}

static uint64_t count_expired(const void *object, uint64_t now_ms)
{
    uint64_t n = 0;

    for (const struct alarm *a = ((const struct alarms *)object)->first; a && a->at_ms <= now_ms; a = a->next) n++;
    return n;
}

static int remove_expired(void *object, struct loom_heap *heap, uint64_t now_ms, uint32_t limit)
{
    struct alarms *all = object;

    for (struct alarm *a; (a = all->first) != NULL && a->at_ms <= now_ms && limit-- > 0; all->n--) {
        all->first = a->next;
        heap->free(heap, a, sizeof *a);
    }
    return 0;
}

static bool release(void *object, struct loom_heap *heap, uint32_t budget)
{
    remove_expired(object, heap, UINT64_MAX, budget);
    return next_expiry_ms(object) == 0;
}

/* The cursor is the number of elements that have been visited. */
static void compact(void *object, struct loom_heap *heap, uint64_t *cursor, int64_t *budget)
{
    struct alarm **link = &((struct alarms *)object)->first;
    uint64_t i = 0;

    for (; *link != NULL && *budget > 0; link = &(*link)->next)
        if (i++ >= *cursor) *link = heap->relocate(heap, *link, sizeof **link, budget);
    *cursor = *link != NULL ? i : 0;
}

static const struct loom_type type = {.struct_size = sizeof type,
                                      .version = 1,
                                      .name = "alarms",
                                      .object_size = sizeof(struct alarms),
                                      .encode = encode,
                                      .decode = decode,
                                      .release = release,
                                      .next_expiry_ms = next_expiry_ms,
                                      .count_expired = count_expired,
                                      .remove_expired = remove_expired,
                                      .expiry_event = "rang",
                                      .expiry_event_class = LOOM_EVENT_GENERIC,
                                      .compact = compact};

static void run_add(struct loom_call *c)
{
    struct loom_object object;
    struct loom_value held;
    int64_t ms;

    if (loom_parse_int(c, c->argv[2], &ms) || loom_value_get(c, 0, &type, &held)) return;
    if (held.object != NULL ? loom_object_modify(c, 0, &object) : loom_object_new(c, &type, &object)) return;
    struct alarms *all = object.data;

    if (!add(all, object.heap, c->now_ms + (ms > 0 ? (uint32_t)ms : 0) + 1)) {
        loom_reply_nomem(c);
        return;
    }
    if ((held.object == NULL && loom_object_store(c, 0, object, 0) != 0) ||
        loom_object_set_last_expiry(c, 0, all->last_ms) != 0)
        return;
    /* A command removes at most one expired element, and leaves the others to the host. */
    if (next_expiry_ms(all) <= c->now_ms && remove_expired(all, object.heap, c->now_ms, 1) == 0)
        loom_object_report_expired(c, 0, 1);
    loom_reply_int(c, (int64_t)(all->n - count_expired(all, c->now_ms)));
}

static const struct loom_command commands[] = {
    {.name = "alarms.add",
     .run = run_add,
     .arity = 3,
     .growth = LOOM_GROWTH_BY_ARGS,
     .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1)},
     .summary = "Adds an element that expires."},
    {0},
};
static const struct loom_command *const tables[] = {commands, NULL};
static const struct loom_command_ops ops = {.struct_size = sizeof ops, LOOM_COMMANDS(tables), .type = &type};

LOOM_PLUGIN("LoomCache", "1.0", "Apache-2.0", LOOM_PROVIDES_COMMANDS("alarms", "Sorted times that expire.", &ops))
