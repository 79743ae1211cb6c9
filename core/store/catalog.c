/* This file implements the replicated metadata: scripts, function libraries and ACL users (see
 * metadata.h). */
#include "core/store/catalog.h"

#include <string.h>

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/base/metric.h"

#define HEAD_BYTES 4u

static bool kind_is_script(unsigned kind) { return kind <= CATALOG_LOAD; }

static uint64_t item_bytes(const struct catalog_item *item)
{
    return CATALOG_ITEM_BYTES + item->name.bytes + item->body.bytes;
}

static uint64_t item_fingerprint(const struct catalog_item *item)
{
    return hash_key(item->name.at, item->name.bytes, item->kind, item->hash);
}

static void item_drop(struct catalog_item *item)
{
    if (__atomic_sub_fetch(&item->refs, 1, __ATOMIC_ACQ_REL) == 0) mem_free(MEM_OTHER, item);
}

static struct catalog_item *item_new(unsigned kind, struct slice name, struct slice body)
{
    struct catalog_item *item =
        mem_alloc(MEM_OTHER, sizeof *item + HEAD_BYTES + name.bytes + body.bytes);
    const char head[HEAD_BYTES] = {CATALOG_TAG, (char)kind, (char)name.bytes,
                                   (char)(name.bytes >> 8)};

    if (item == NULL) return NULL;
    *item = (struct catalog_item){
        .hash = hash_key(body.at, body.bytes, 0, 0), .refs = 1, .kind = (uint8_t)kind};
    memcpy(item->section, head, sizeof head);
    char *at = item->section + HEAD_BYTES;

    item->name = slice_of(memcpy(at, name.at, name.bytes), name.bytes);
    item->body = slice_of(memcpy(at + name.bytes, body.at, body.bytes), body.bytes);
    return item;
}

/* ---- chains and queues ----------------------------------------------------------------------- */

static size_t catalog_chain(struct slice name)
{
    return hash_key(name.at, name.bytes, 0, 0) % CATALOG_CHAINS;
}

struct catalog_item *catalog_find(const struct catalog *c, enum catalog_kind kind,
                                  struct slice name)
{
    for (struct catalog_item *at = c->chains[catalog_chain(name)]; at != NULL; at = at->chain)
        if ((kind_is_script(kind) ? kind_is_script(at->kind) : at->kind == kind) &&
            slice_equal(at->name, name))
            return at;
    return NULL;
}

static struct catalog_queue *catalog_queue(struct catalog *c, const struct catalog_item *item)
{
    return &c->queues[kind_is_script(item->kind) ? item->kind : CATALOG_LIBRARY];
}

static void catalog_enqueue(struct catalog *c, struct catalog_item *item)
{
    struct catalog_queue *queue = catalog_queue(c, item);

    item->older = queue->newest;
    item->newer = NULL;
    *(item->older != NULL ? &item->older->newer : &queue->oldest) = item;
    queue->newest = item;
}

static void catalog_dequeue(struct catalog *c, const struct catalog_item *item)
{
    struct catalog_queue *queue = catalog_queue(c, item);

    *(item->older != NULL ? &item->older->newer : &queue->oldest) = item->newer;
    *(item->newer != NULL ? &item->newer->older : &queue->newest) = item->older;
}

static void catalog_count(struct catalog *c, const struct catalog_item *item, int64_t sign)
{
    uint64_t *bytes = kind_is_script(item->kind) ? &c->script_bytes : &c->library_bytes;

    METRIC_ADD(c->n[item->kind], (uint64_t)sign);
    METRIC_ADD(*bytes, (uint64_t)sign * item_bytes(item));
    c->sum += (uint64_t)sign * item_fingerprint(item);
}

static void catalog_link(struct catalog *c, struct catalog_item *item)
{
    struct catalog_item **chain = &c->chains[catalog_chain(item->name)];

    item->chain = *chain;
    *chain = item;
    catalog_enqueue(c, item);
    catalog_count(c, item, 1);
    if (item->kind == CATALOG_FUNCTION)
        item->library = item->older->kind == CATALOG_LIBRARY ? item->older : item->older->library;
}

static void catalog_unlink(struct catalog *c, const struct catalog_item *item)
{
    struct catalog_item **at = &c->chains[catalog_chain(item->name)];

    while (*at != item) at = &(*at)->chain;
    *at = item->chain;
    catalog_dequeue(c, item);
    catalog_count(c, item, -1);
}

/* ---- writes ---------------------------------------------------------------------------------- */

void catalog_touch(struct catalog *c, struct catalog_item *script)
{
    catalog_dequeue(c, script);
    catalog_enqueue(c, script);
}

void catalog_remove(struct catalog *c, struct catalog_item *item)
{
    while (item != NULL) {
        struct catalog_item *next = catalog_next_function(item);

        catalog_unlink(c, item);
        item_drop(item);
        item = next;
    }
}

/* metadata_can_fit() returns true if an item of this size can be added, evicting scripts if
 * necessary. A script from EVAL may not evict scripts from SCRIPT LOAD. */
static bool metadata_can_fit(const struct catalog *c, enum catalog_kind kind, uint64_t bytes)
{
    uint64_t used = kind_is_script(kind) ? 0 : c->library_bytes;

    if (kind == CATALOG_EVAL && c->script_bytes + bytes > CATALOG_BYTES_MAX) {
        used = c->script_bytes;
        for (const struct catalog_item *at = c->queues[kind].oldest; at != NULL; at = at->newer)
            used -= item_bytes(at);
    }
    return used + bytes <= CATALOG_BYTES_MAX;
}

int catalog_add(struct catalog *c, enum catalog_kind kind, struct slice name, struct slice body)
{
    struct catalog_item *known = kind_is_script(kind) ? catalog_find(c, kind, name) : NULL;
    uint64_t bytes = CATALOG_ITEM_BYTES + name.bytes + body.bytes;

    if (known != NULL && known->kind >= kind) {
        catalog_touch(c, known);
        return 0;
    }
    if (name.bytes > CATALOG_NAME_MAX || !metadata_can_fit(c, kind, bytes)) return LOOM_E_LIMIT;
    struct catalog_item *item = item_new(kind, name, body);

    if (item == NULL) return LOOM_E_NOMEM;
    catalog_remove(c, known);
    while (kind_is_script(kind) && (c->script_bytes + bytes > CATALOG_BYTES_MAX ||
                                    (kind == CATALOG_EVAL && c->n[kind] >= CATALOG_EVALS_MAX))) {
        catalog_remove(c, c->queues[c->n[CATALOG_EVAL] > 0 ? CATALOG_EVAL : CATALOG_LOAD].oldest);
        METRIC_ADD(c->n_evicted, 1);
    }
    catalog_link(c, item);
    return 0;
}

static void catalog_clear_users(struct catalog *c)
{
    if (c->users == NULL) return;
    c->sum -= item_fingerprint(c->users);
    item_drop(c->users);
    c->users = NULL;
}

int catalog_set_users(struct catalog *c, struct slice version, struct slice text)
{
    struct catalog_item *item = item_new(CATALOG_USERS, version, text);

    if (item == NULL) return LOOM_E_NOMEM;
    catalog_clear_users(c);
    c->users = item;
    c->sum += item_fingerprint(item);
    return 0;
}

static void catalog_clear_queue(struct catalog *c, enum catalog_kind kind)
{
    while (c->queues[kind].oldest != NULL) catalog_remove(c, c->queues[kind].oldest);
}

void catalog_clear_scripts(struct catalog *c)
{
    catalog_clear_queue(c, CATALOG_EVAL);
    catalog_clear_queue(c, CATALOG_LOAD);
}

void catalog_clear_libraries(struct catalog *c) { catalog_clear_queue(c, CATALOG_LIBRARY); }

void catalog_clear(struct catalog *c)
{
    catalog_clear_scripts(c);
    catalog_clear_libraries(c);
    catalog_clear_users(c);
    c->settled_us = 0;
}

uint64_t catalog_library_bytes(const struct catalog_item *library)
{
    uint64_t bytes = 0;

    for (const struct catalog_item *at = library; at != NULL; at = catalog_next_function(at))
        bytes += item_bytes(at);
    return bytes;
}

void catalog_move_libraries(struct catalog *to, struct catalog *from)
{
    for (struct catalog_item *item; (item = from->queues[CATALOG_LIBRARY].oldest) != NULL;) {
        catalog_unlink(from, item);
        catalog_link(to, item);
    }
}

uint64_t catalog_digest(const struct catalog *c) { return c->sum + c->settled_us; }

/* ---- snapshots ------------------------------------------------------------------------------- */

int catalog_copy(const struct catalog *c, struct catalog_copy *ret)
{
    size_t n = c->users != NULL;

    *ret = (struct catalog_copy){.settled = {CATALOG_TAG, CATALOG_KINDS}};
    for (unsigned kind = 0; kind < CATALOG_KINDS; kind++) n += c->n[kind];
    if (n > 0 && (ret->items = mem_alloc(MEM_OTHER, n * sizeof(struct catalog_item *))) == NULL)
        return LOOM_E_NOMEM;
    for (unsigned kind = 0; n > 0 && kind < CATALOG_FUNCTION; kind++)
        for (struct catalog_item *at = c->queues[kind].oldest; at != NULL; at = at->newer) {
            __atomic_fetch_add(&at->refs, 1, __ATOMIC_RELAXED);
            ret->items[ret->n_items++] = at;
        }
    if (c->users != NULL) {
        __atomic_fetch_add(&c->users->refs, 1, __ATOMIC_RELAXED);
        ret->items[ret->n_items++] = c->users;
    }
    memcpy(ret->settled + 2, &c->settled_us, sizeof c->settled_us);
    ret->n_sections = n + (c->settled_us != 0);
    return 0;
}

struct slice catalog_copy_section(const struct catalog_copy *copy, size_t i)
{
    if (i == copy->n_items) return slice_of(copy->settled, sizeof copy->settled);
    const struct catalog_item *item = copy->items[i];

    return slice_of(item->section, HEAD_BYTES + item->name.bytes + item->body.bytes);
}

void catalog_copy_drop(struct catalog_copy *copy)
{
    for (size_t i = 0; i < copy->n_items; i++) item_drop(copy->items[i]);
    mem_free(MEM_OTHER, copy->items);
    *copy = (struct catalog_copy){0};
}

int catalog_load(struct catalog *c, struct slice section, struct error *error)
{
    const unsigned char *head = (const unsigned char *)section.at;
    size_t name_bytes = section.bytes >= HEAD_BYTES ? head[2] | (size_t)head[3] << 8 : 0;
    int rc = LOOM_E_CORRUPT;

    if (section.bytes == CATALOG_SETTLED_BYTES && head[1] == CATALOG_KINDS) {
        memcpy(&c->settled_us, head + 2, sizeof c->settled_us);
        return 0;
    }
    if (name_bytes > 0 && HEAD_BYTES + name_bytes <= section.bytes) {
        struct slice name = slice_of(head + HEAD_BYTES, name_bytes);
        struct slice body = slice_of(name.at + name_bytes, section.bytes - HEAD_BYTES - name_bytes);

        if (head[1] == CATALOG_USERS && c->users == NULL) rc = catalog_set_users(c, name, body);
        else if (head[1] < CATALOG_KINDS && catalog_find(c, head[1], name) == NULL &&
                 (head[1] != CATALOG_FUNCTION || c->n[CATALOG_LIBRARY] > 0))
            rc = catalog_add(c, head[1], name, body);
    }
    if (rc == LOOM_E_NOMEM)
        return error_set(error, rc,
                         "cannot load scripts and functions from the snapshot: out of memory");
    if (rc == 0) return 0;
    return error_set(error, LOOM_E_CORRUPT,
                     "invalid script or function in the snapshot: section of %zu bytes",
                     section.bytes);
}
