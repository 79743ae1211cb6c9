/* This file implements the replicated metadata: scripts, function libraries and ACL users (see
 * metadata.h). */
#include "plugins/internal/common/metadata.h"

#include <string.h>
#include <sys/param.h>

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/base/metric.h"
#include "core/base/random.h"
#include "core/command/script_host.h"
#include "core/store/effects.h"
#include "core/store/logged.h"
#include "plugins/internal/common/mem_limit_part.h"

#define HEAD_BYTES 4u
#define LIMIT_PARTS 8u
/* A full standalone node has little work memory, and a flush needs as much again for its undo. */
#define INSTANCE_PARTS 32u

void metadata_install(struct metadata *c, struct store *store)
{
    c->is_stored = true;
    store_partition(store, 0)->metadata = c;
}

static bool kind_is_script(unsigned kind) { return kind <= METADATA_LOAD; }

static uint64_t item_bytes(const struct metadata_item *item)
{
    return METADATA_ITEM_BYTES + item->name.len + item->body.len;
}

static uint64_t item_fingerprint(const struct metadata_item *item)
{
    return hash_key(item->name.data, item->name.len, item->kind, item->hash);
}

void metadata_drop(struct metadata_item *item)
{
    if (item != NULL && __atomic_sub_fetch(&item->refs, 1, __ATOMIC_ACQ_REL) == 0)
        mem_free(MEM_SCRIPT, item);
}

static struct metadata_item *item_new(unsigned kind, struct loom_slice name, struct loom_slice body)
{
    struct metadata_item *item =
        mem_alloc(MEM_SCRIPT, sizeof *item + HEAD_BYTES + name.len + body.len);
    const char head[HEAD_BYTES] = {METADATA_TAG, (char)kind, (char)name.len, (char)(name.len >> 8)};

    if (item == NULL) return NULL;
    *item = (struct metadata_item){
        .hash = hash_key(body.data, body.len, 0, 0), .refs = 1, .kind = (uint8_t)kind};
    memcpy(item->section, head, sizeof head);
    char *at = item->section + HEAD_BYTES;

    item->name = slice_of(memcpy(at, name.data, name.len), name.len);
    item->body = slice_of(memcpy(at + name.len, body.data, body.len), body.len);
    return item;
}

/* ---- chains and queues ----------------------------------------------------------------------- */

static size_t metadata_chain(const struct metadata *c, struct loom_slice name)
{
    return hash_key(name.data, name.len, 0, c->seed) % METADATA_CHAINS;
}

struct metadata_item *metadata_find(const struct metadata *c, enum metadata_kind kind,
                                    struct loom_slice name)
{
    for (struct metadata_item *at = c->chains[metadata_chain(c, name)]; at != NULL; at = at->chain)
        if ((kind_is_script(kind) ? kind_is_script(at->kind) : at->kind == kind) &&
            slice_equal(at->name, name))
            return at;
    return NULL;
}

static struct metadata_queue *metadata_queue(struct metadata *c, const struct metadata_item *item)
{
    return &c->queues[kind_is_script(item->kind) ? item->kind : METADATA_LIBRARY];
}

static void metadata_enqueue(struct metadata *c, struct metadata_item *item)
{
    struct metadata_queue *queue = metadata_queue(c, item);

    item->older = queue->newest;
    item->newer = NULL;
    *(item->older != NULL ? &item->older->newer : &queue->oldest) = item;
    queue->newest = item;
}

static void metadata_dequeue(struct metadata *c, const struct metadata_item *item)
{
    struct metadata_queue *queue = metadata_queue(c, item);

    *(item->older != NULL ? &item->older->newer : &queue->oldest) = item->newer;
    *(item->newer != NULL ? &item->newer->older : &queue->newest) = item->older;
}

static void metadata_count(struct metadata *c, const struct metadata_item *item, int64_t sign)
{
    uint64_t *bytes = kind_is_script(item->kind) ? &c->script_bytes : &c->library_bytes;

    METRIC_ADD(c->version, 1);
    METRIC_ADD(c->n[item->kind], (uint64_t)sign);
    METRIC_ADD(*bytes, (uint64_t)sign * item_bytes(item));
    c->sum += (uint64_t)sign * item_fingerprint(item);
}

/* ---- recording ------------------------------------------------------------------------------- */

struct loom_slice metadata_section(const struct metadata_item *item)
{
    return slice_of(item->section, HEAD_BYTES + item->name.len + item->body.len);
}

static int undo_link(void *c, struct loom_slice section)
{
    return metadata_apply(c, section, false);
}
static int undo_unlink(void *c, struct loom_slice section)
{
    return metadata_apply(c, section, true);
}

/* metadata_record() records that an item is being added or removed. */
static void metadata_record(struct metadata *c, const struct metadata_item *item, bool is_added)
{
    struct loom_slice section = metadata_section(item);

    if (!effects_are_recorded() || !c->is_stored) return;
    effects_on_undo(is_added ? undo_link : undo_unlink, c, section);
    hazard_mark_other(effects_current);
    if (!is_added) section.len -= item->body.len;
    effects_add(effects_current,
                &(struct effect_record){is_added ? EFFECT_METADATA_ADD : EFFECT_METADATA_REMOVE,
                                        .number = c->slot, .body = section});
}

static void metadata_link(struct metadata *c, struct metadata_item *item)
{
    while (c->seed == 0) random_entropy(&c->seed, sizeof c->seed);
    struct metadata_item **chain = &c->chains[metadata_chain(c, item->name)];

    metadata_record(c, item, true);
    item->chain = *chain;
    *chain = item;
    metadata_enqueue(c, item);
    metadata_count(c, item, 1);
    if (item->kind == METADATA_FUNCTION)
        item->library = item->older->kind == METADATA_LIBRARY ? item->older : item->older->library;
}

static void metadata_unlink(struct metadata *c, const struct metadata_item *item)
{
    struct metadata_item **at = &c->chains[metadata_chain(c, item->name)];

    metadata_record(c, item, false);
    while (*at != item) at = &(*at)->chain;
    *at = item->chain;
    metadata_dequeue(c, item);
    metadata_count(c, item, -1);
    if (item->kind == METADATA_LIBRARY && c->is_stored)
        __atomic_fetch_add(&script_library_generation, 1, __ATOMIC_RELAXED);
}

/* ---- writes ---------------------------------------------------------------------------------- */

void metadata_touch(struct metadata *c, struct metadata_item *script)
{
    metadata_dequeue(c, script);
    metadata_enqueue(c, script);
}

struct metadata_item *metadata_hold(struct metadata *c, enum metadata_kind kind,
                                    struct loom_slice name, bool is_use, uint64_t *ret_version)
{
    pthread_mutex_lock(&c->lock);
    struct metadata_item *item = metadata_find(c, kind, name);

    if (item != NULL) __atomic_fetch_add(&item->refs, 1, __ATOMIC_RELAXED);
    if (item != NULL && is_use && kind_is_script(kind)) metadata_touch(c, item);
    *ret_version = c->version;
    pthread_mutex_unlock(&c->lock);
    return item;
}

/* Functions are removed before their library, so that an undo adds them after it. */
void metadata_remove(struct metadata *c, struct metadata_item *item)
{
    struct metadata_item *last = item;

    while (last != NULL && metadata_next_function(last) != NULL) last = last->newer;
    while (last != NULL) {
        struct metadata_item *previous = last != item ? last->older : NULL;

        metadata_unlink(c, last);
        metadata_drop(last);
        last = previous;
    }
}

/* metadata_can_fit() returns true if an item of this size can be added, evicting scripts if
 * necessary. A script from EVAL may not evict scripts from SCRIPT LOAD. */
static bool metadata_can_fit(const struct metadata *c, enum metadata_kind kind, uint64_t bytes,
                             uint64_t max_bytes)
{
    uint64_t used = kind_is_script(kind) ? 0 : c->library_bytes;

    if (kind == METADATA_EVAL && c->script_bytes + bytes > max_bytes) {
        used = c->script_bytes;
        for (const struct metadata_item *at = c->queues[kind].oldest; at != NULL; at = at->newer)
            used -= item_bytes(at);
    }
    return used + bytes <= max_bytes;
}

uint64_t metadata_max_bytes(const struct store *store)
{
    uint64_t n_groups = 0;

    for (uint32_t i = 0; store != NULL && i < store_n_partitions(store); i++)
        n_groups += LOAD_RELAXED(store_partition(store, i)->metadata) != NULL;
    uint64_t bytes = mem_limit_part(MAX(LIMIT_PARTS * n_groups, INSTANCE_PARTS));

    return bytes < METADATA_BYTES_MAX ? bytes : METADATA_BYTES_MAX;
}

static void metadata_evict_script(struct metadata *c)
{
    metadata_remove(c, c->queues[c->n[METADATA_EVAL] > 0 ? METADATA_EVAL : METADATA_LOAD].oldest);
    METRIC_ADD(c->n_evicted, 1);
}

void metadata_trim_scripts(struct metadata *c, uint64_t max_bytes)
{
    while (c->script_bytes > max_bytes) metadata_evict_script(c);
}

/* metadata_reuse() returns true if the script is cached already, and marks it as used. */
static bool metadata_reuse(struct metadata *c, enum metadata_kind kind, struct metadata_item *known)
{
    if (known == NULL || known->kind < kind) return false;
    metadata_touch(c, known);
    return true;
}

/* metadata_insert() adds an item, which replaces `known` unless that is NULL. */
static int metadata_insert(struct metadata *c, enum metadata_kind kind, struct loom_slice name,
                           struct loom_slice body, struct metadata_item *known, uint64_t max_bytes)
{
    uint64_t bytes = METADATA_ITEM_BYTES + name.len + body.len;

    if (name.len > METADATA_NAME_MAX || !metadata_can_fit(c, kind, bytes, max_bytes))
        return LOOM_E_LIMIT;
    struct metadata_item *item = item_new(kind, name, body);

    if (item == NULL) return LOOM_E_NOMEM;
    metadata_remove(c, known);
    if (kind_is_script(kind)) metadata_trim_scripts(c, max_bytes - bytes);
    if (kind == METADATA_EVAL && c->n[kind] >= METADATA_EVALS_MAX) metadata_evict_script(c);
    metadata_link(c, item);
    return 0;
}

int metadata_add(struct metadata *c, enum metadata_kind kind, struct loom_slice name,
                 struct loom_slice body)
{
    struct metadata_item *known = kind_is_script(kind) ? metadata_find(c, kind, name) : NULL;

    if (metadata_reuse(c, kind, known)) return 0;
    return metadata_insert(c, kind, name, body, known, METADATA_BYTES_MAX);
}

int metadata_add_script(struct metadata *c, const struct store *store, enum metadata_kind kind,
                        struct loom_slice name, struct loom_slice body)
{
    pthread_mutex_lock(&c->lock);
    struct metadata_item *known = metadata_find(c, kind, name);
    int rc = metadata_reuse(c, kind, known)
                 ? 0
                 : metadata_insert(c, kind, name, body, known, metadata_max_bytes(store));

    pthread_mutex_unlock(&c->lock);
    return rc;
}

static void metadata_clear_users(struct metadata *c)
{
    if (c->users == NULL) return;
    metadata_record(c, c->users, false);
    c->sum -= item_fingerprint(c->users);
    metadata_drop(c->users);
    c->users = NULL;
}

int metadata_set_users(struct metadata *c, struct loom_slice version, struct loom_slice text)
{
    struct metadata_item *item = item_new(METADATA_USERS, version, text);

    if (item == NULL) return LOOM_E_NOMEM;
    metadata_clear_users(c);
    metadata_record(c, item, true);
    c->users = item;
    c->sum += item_fingerprint(item);
    return 0;
}

static void metadata_clear_queue(struct metadata *c, enum metadata_kind kind)
{
    while (c->queues[kind].oldest != NULL) metadata_remove(c, c->queues[kind].oldest);
}

void metadata_clear_scripts(struct metadata *c)
{
    metadata_clear_queue(c, METADATA_EVAL);
    metadata_clear_queue(c, METADATA_LOAD);
}

void metadata_clear_libraries(struct metadata *c) { metadata_clear_queue(c, METADATA_LIBRARY); }

void metadata_clear(struct metadata *c)
{
    metadata_clear_scripts(c);
    metadata_clear_libraries(c);
    metadata_clear_users(c);
}

uint64_t metadata_library_bytes(const struct metadata_item *library)
{
    uint64_t bytes = 0;

    for (const struct metadata_item *at = library; at != NULL; at = metadata_next_function(at))
        bytes += item_bytes(at);
    return bytes;
}

void metadata_move_libraries(struct metadata *to, struct metadata *from)
{
    for (struct metadata_item *item; (item = from->queues[METADATA_LIBRARY].oldest) != NULL;) {
        metadata_unlink(from, item);
        metadata_link(to, item);
    }
}

uint64_t metadata_digest(const struct metadata *c) { return c->sum; }

/* ---- snapshots ------------------------------------------------------------------------------- */

int metadata_copy(const struct metadata *c, struct metadata_copy *ret)
{
    size_t n = c->users != NULL;

    *ret = (struct metadata_copy){0};
    for (unsigned kind = 0; kind < METADATA_KINDS; kind++) n += c->n[kind];
    if (n > 0 && (ret->items = mem_alloc(MEM_OTHER, n * sizeof(struct metadata_item *))) == NULL)
        return LOOM_E_NOMEM;
    for (unsigned kind = 0; n > 0 && kind < METADATA_FUNCTION; kind++)
        for (struct metadata_item *at = c->queues[kind].oldest; at != NULL; at = at->newer) {
            __atomic_fetch_add(&at->refs, 1, __ATOMIC_RELAXED);
            ret->items[ret->n_items++] = at;
        }
    if (c->users != NULL) {
        __atomic_fetch_add(&c->users->refs, 1, __ATOMIC_RELAXED);
        ret->items[ret->n_items++] = c->users;
    }
    return 0;
}

struct loom_slice metadata_copy_section(const struct metadata_copy *copy, size_t i)
{
    return metadata_section(copy->items[i]);
}

void metadata_copy_drop(struct metadata_copy *copy)
{
    for (size_t i = 0; i < copy->n_items; i++) metadata_drop(copy->items[i]);
    mem_free(MEM_OTHER, copy->items);
    *copy = (struct metadata_copy){0};
}

static int apply_section(struct metadata *c, struct loom_slice section, bool adds)
{
    const unsigned char *head = (const unsigned char *)section.data;
    size_t name_bytes = section.len >= HEAD_BYTES ? head[2] | (size_t)head[3] << 8 : 0;

    if (name_bytes == 0 || HEAD_BYTES + name_bytes > section.len) return LOOM_E_CORRUPT;
    struct loom_slice name = slice_of(head + HEAD_BYTES, name_bytes);
    struct loom_slice body =
        slice_of(name.data + name_bytes, section.len - HEAD_BYTES - name_bytes);

    if (head[1] == METADATA_USERS) {
        if (adds) return c->users == NULL ? metadata_set_users(c, name, body) : LOOM_E_CORRUPT;
        metadata_clear_users(c);
        return 0;
    }
    if (head[1] >= METADATA_KINDS) return LOOM_E_CORRUPT;
    struct metadata_item *known = metadata_find(c, head[1], name);

    if (!adds) metadata_remove(c, known);
    if (!adds) return 0;
    if (known != NULL || (head[1] == METADATA_FUNCTION && c->n[METADATA_LIBRARY] == 0))
        return LOOM_E_CORRUPT;
    return metadata_add(c, head[1], name, body);
}

int metadata_apply(struct metadata *c, struct loom_slice section, bool adds)
{
    pthread_mutex_lock(&c->lock);
    int rc = apply_section(c, section, adds);

    pthread_mutex_unlock(&c->lock);
    return rc;
}

int metadata_load_section(struct metadata *c, struct loom_slice section, struct error *error)
{
    int rc = metadata_apply(c, section, true);

    if (rc == LOOM_E_NOMEM)
        return error_set(error, rc,
                         "cannot load scripts and functions from the snapshot: out of memory");
    if (rc == 0) return 0;
    return error_set(error, LOOM_E_CORRUPT,
                     "invalid script or function in the snapshot: section of %zu bytes",
                     section.len);
}
