/* This file damages the input of a data type (see damage.h). */
#include "tools/check/damage.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "core/base/mem.h"
#include "tools/check/conformance.h"

#define INPUT_BYTES_MAX (1u << 20)
#define GUARD_BYTES (16u << 20)
#define ADDED_BYTES_MAX 2048u
#define SPARE_HEAP_BYTES (1u << 20) /* A damaged size must not exhaust the machine's memory. */
#define CANARY "canary of a heap"

struct loom_slice damage_copy(struct random *random, struct loom_slice intact, size_t n_kept)
{
    static const unsigned char extremes[] = {0, 0x7f, 0x80, 0xff};
    static char *area;
    uint64_t how = random_below(random, 6);
    size_t bytes = intact.len;

    if (area == NULL) {
        area = mmap(NULL, INPUT_BYTES_MAX + GUARD_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1,
                    0);
        ASSERT(area != MAP_FAILED);
        ASSERT(mprotect(area, INPUT_BYTES_MAX, PROT_READ | PROT_WRITE) == 0);
    }
    if (how == 0 && bytes > n_kept) bytes = n_kept + random_below(random, bytes - n_kept);
    if (how == 1) bytes += 1 + random_below(random, random_below(random, 2) ? 16 : ADDED_BYTES_MAX);
    if (bytes > INPUT_BYTES_MAX) bytes = INPUT_BYTES_MAX;
    char *at = area + INPUT_BYTES_MAX - bytes;

    for (size_t i = 0; i < bytes; i++) at[i] = intact.len > 0 ? intact.data[i % intact.len] : 'x';
    if (how >= 2 && bytes > n_kept) {
        /* Lengths and counts are usually near the beginning. */
        size_t range = bytes - n_kept > 32 && random_below(random, 2) ? 32 : bytes - n_kept;
        size_t i = n_kept + random_below(random, range), n = how == 5 ? 8 : 1;

        if (how <= 3) at[i] = (char)(at[i] ^ 1 << random_below(random, 8));
        else memset(at + i, extremes[random_below(random, 4)], n < bytes - i ? n : bytes - i);
    }
    return (struct loom_slice){at, bytes};
}

/* ---- an object on a heap that detects overflows ---------------------------------------------- */

struct probe {
    struct loom_heap heap;
    const struct loom_type *type;
    void *root;
    size_t used_bytes, max_bytes;
    const char *fault;
};

static void *probe_alloc(struct loom_heap *heap, size_t bytes)
{
    struct probe *probe = (struct probe *)heap;

    if (bytes > probe->max_bytes - probe->used_bytes) return NULL;
    size_t *block = malloc(sizeof *block + bytes + sizeof CANARY);

    if (block == NULL) return NULL;
    probe->used_bytes += *block = bytes;
    memcpy((char *)(block + 1) + bytes, CANARY, sizeof CANARY);
    return block + 1;
}

static void probe_free(struct loom_heap *heap, void *at, size_t bytes)
{
    struct probe *probe = (struct probe *)heap;

    if (at == NULL) return;
    size_t *block = (size_t *)at - 1;

    probe->used_bytes -= *block;
    if (*block != bytes)
        probe->fault = "after damaged input, the type passed the wrong size to free()";
    else if (memcmp((char *)at + bytes, CANARY, sizeof CANARY) != 0)
        probe->fault =
            "decode() or apply_edit() wrote beyond an allocation when given damaged input";
    else free(block);
}

static void probe_unaccount(struct loom_heap *heap, size_t bytes)
{
    ((struct probe *)heap)->used_bytes -= bytes;
}

/* open_probe() decodes a copy of the object, and returns the result of decode(). It damages one
 * chunk unless `random` is NULL. */
static int open_probe(struct probe *probe, const struct object *from, struct random *random)
{
    const struct loom_type *type = from->type;
    struct object_buffer chunk = OBJECT_BUFFER;
    uint64_t cursor = 0;
    int rc;

    *probe =
        (struct probe){.heap = {sizeof probe->heap, .alloc = probe_alloc, .free = probe_free,
                                .unaccount = probe_unaccount},
                       .type = type,
                       .max_bytes = type->object_size + 2 * from->heap_bytes + SPARE_HEAP_BYTES};
    probe->root = probe_alloc(&probe->heap, type->object_size);
    ASSERT(probe->root != NULL);
    memset(probe->root, 0, type->object_size);
    do {
        chunk.bytes = 0;
        type->encode(from->data, &cursor, &chunk.writer);
        struct loom_slice input = {chunk.at, chunk.bytes};

        if (random != NULL && (cursor == 0 || random_below(random, 2) == 0)) {
            input = damage_copy(random, slice_of(chunk.at, chunk.bytes), 0);
            random = NULL;
        }
        rc = type->decode(probe->root, &probe->heap, input);
    } while (rc == 0 && cursor != 0);
    mem_free(MEM_BUFFER, chunk.at);
    return rc;
}

/* close_probe() releases the copy. It first encodes a copy that a node would have kept. */
static const char *close_probe(struct probe *probe, bool is_kept)
{
    struct object_buffer chunk = OBJECT_BUFFER;

    for (uint64_t cursor = 0; is_kept; is_kept = cursor != 0, chunk.bytes = 0)
        probe->type->encode(probe->root, &cursor, &chunk.writer);
    mem_free(MEM_BUFFER, chunk.at);
    while (!probe->type->release(probe->root, &probe->heap, 1024)) continue;
    probe_free(&probe->heap, probe->root, probe->type->object_size);
    conformance_activity(NULL);
    if (probe->fault != NULL || probe->used_bytes == 0) return probe->fault;
    return "memory leak: release() did not free an object that had received damaged input";
}

const char *damage_decode(struct random *random, const struct object *object)
{
    struct probe probe;

    conformance_activity("after decode() received a damaged chunk");
    return close_probe(&probe, open_probe(&probe, object, random) == 0);
}

const char *damage_patch(struct random *random, const struct object *object, struct loom_slice edit)
{
    struct probe probe;
    int rc = open_probe(&probe, object, NULL);

    conformance_activity("after apply_edit() received a damaged edit");
    if (rc == 0) probe.type->apply_edit(probe.root, &probe.heap, damage_copy(random, edit, 0));
    return close_probe(&probe, rc == 0);
}
