/* This fuzz target tests redo_apply() and the apply_edit() of collections. The input is the records of a log entry,
 * which is applied to two differently configured stores that hold values of all types. It must be applied or refused in
 * the same way by both, and the commands of all types must then handle the values. The two parts of the input
 * also test the encoder and the decoder of deltas. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "core/plugin/registry.h"
#include "plugins/common/pack.h"
#include "plugins/internal/wal/records/log_entry.h"
#include "tests/kit/effects_kit.h"

#define INPUT_MAX (8u << 10)
#define STRING_MAX_BYTES (1u << 20)
#define NOW_MS 1700000000000ull

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The key with a capital letter holds a tree. %1$d is a counter. */
static const char *const trees[] = {"HSET H f%1$d %1$d",        "RPUSH L %1$d", "SADD S m%1$d", "ZADD Z %1$d m%1$d",
                                    "XADD X %1$d-1 f %1$0300d", "APPEND a %1$d"};
/* clang-format off */
static const char *const before[] = {
    "SET b 1 PX 5", "HSET h a 1", "RPUSH l a", "SADD s 1", "ZADD z 1 a", "XADD x 1-1 f v", "HPEXPIRE H 5 FIELDS 1 f1",
    "XGROUP CREATE X g 0", "XREADGROUP GROUP g c COUNT 3 STREAMS X >"};
static const char *const after[] = {
    "HGETALL H", "HRANDFIELD H -3", "HSET H f1 1 new 2", "HDEL H f2 f3", "HPERSIST H FIELDS 1 f1", "DUMP H",
    "LRANGE L 0 -1", "LSET L 0 a", "LMOVE L L LEFT RIGHT", "RPOP L 3", "DUMP L", "SMEMBERS S", "SRANDMEMBER S -3",
    "SPOP S 3", "SPOP S", "DUMP S", "ZRANGE Z 0 -1 WITHSCORES", "ZRANDMEMBER Z -3", "ZINCRBY Z 1 m1", "ZPOPMIN Z 3",
    "DUMP Z", "XINFO STREAM X FULL", "XADD X * f v", "XAUTOCLAIM X g d 0 0", "XDEL X 2-1", "XTRIM X MAXLEN 1", "DUMP X",
    "APPEND a x", "HGETALL h", "LPOP l", "SPOP s", "ZPOPMIN z", "XRANGE x - +", "FUNCTION LIST", "FUNCTION FLUSH"};
/* clang-format on */

static struct store_policy choice;
static struct loom_slice first_entry; /* The entry that stores the initial values. */

static void open_node(struct effects_node *node, bool compresses)
{
    const struct store_settings settings = {.n_partitions = 2,
                                            .inline_max = compresses ? 64 : 1024,
                                            .compress = compresses ? STORE_COMPRESS_LZ4 : STORE_COMPRESS_NONE,
                                            .compress_min = 32,
                                            .hash_seed = 1 + compresses};

    effects_node_open(node, store_open(&settings, &choice, &(struct error){0}), NOW_MS);
}

/* The plugins lie beside the directory of the test programs. */
static void prepare(void)
{
    struct effects_node leader;
    struct registry *registry;
    struct error error;
    char text[4096 + 16];
    ssize_t n = readlink("/proc/self/exe", text, 4096);

    ASSERT(n > 0);
    text[n] = '\0';
    *strrchr(text, '/') = '\0';
    strcpy(strrchr(text, '/'), "/plugins");
    if (registry_create(text, &registry, &error) != 0 ||
        registry_find(registry, PLUGIN_EVICTION, "s3fifo", &choice.plugin, &error) != 0) {
        fprintf(stderr, "fuzz_redo: %s\n", error.text);
        exit(1);
    }
    effects_kit_register();
    open_node(&leader, false);
    effects_node_begin(&leader);
    for (size_t k = 0; k < sizeof trees / sizeof *trees; k++)
        for (int i = 1; i <= (trees[k][0] == 'X' ? 20 : 140); i++) {
            snprintf(text, sizeof text, trees[k], i);
            effects_node_say(&leader, text);
        }
    for (size_t k = 0; k < sizeof before / sizeof *before; k++) effects_node_say(&leader, before[k]);
    const struct loom_slice sealed = effects_node_seal(&leader);
    char *copy = malloc(sealed.len);

    ASSERT(copy != NULL);
    first_entry = slice_of(memcpy(copy, sealed.data, sealed.len), sealed.len);
    effects_node_close(&leader);
}

/* has_long_string() returns true if a record asks for so much memory that the fuzzer would be slow. */
static bool has_long_string(struct loom_slice records)
{
    struct effect_record record = {0};

    while (log_entry_next(&records, &record, NULL) == 1) {
        struct unpack u = unpack_of(record.body);
        uint64_t bytes = record.kind == EFFECT_SPLICE ? record.number : 0;

        unpack_u32(&u);
        if (record.kind == EFFECT_DELTA && !u.bad) varint_take(&u.at, u.end, &bytes);
        if (bytes > STRING_MAX_BYTES && bytes <= STORE_VALUE_MAX) return true;
    }
    return false;
}

/* fuzz_delta() takes one part of the input as an old value, and the rest both as a delta and as a new value. The parts
 * have allocations of their own, so that a read beyond either is noticed. */
static void fuzz_delta(const uint8_t *data, size_t size)
{
    size_t old_bytes = size * data[0] / 256, bytes = size - old_bytes, n;
    char *old = memcpy(malloc(old_bytes + !old_bytes), data, old_bytes), *delta = malloc(bytes), *at = NULL;
    char *next = memcpy(malloc(bytes), data + old_bytes, bytes);
    char *end = bytes >= 16 ? effect_delta_write(delta, slice_of(old, old_bytes), slice_of(next, bytes)) : NULL;

    if (effect_delta_apply(slice_of(next, bytes), slice_of(old, old_bytes), &at, &n) == 0) mem_free(MEM_BUFFER, at);
    if (end != NULL) {
        ASSERT(effect_delta_apply(slice_of(delta, (size_t)(end - delta)), slice_of(old, old_bytes), &at, &n) == 0);
        ASSERT(n == bytes && memcmp(at, next, n) == 0);
        mem_free(MEM_BUFFER, at);
    }
    free(old);
    free(next);
    free(delta);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct effects_node node;
    uint32_t mismatches[2];
    uint64_t digests[2];
    int rc[2];

    if (size > INPUT_MAX || has_long_string(slice_of(data, size))) return 0;
    if (size != 0) fuzz_delta(data, size);
    if (choice.plugin == NULL) prepare();
    for (int i = 0; i < 2; i++) {
        open_node(&node, i == 1);
        ASSERT(effects_node_apply(&node, first_entry, &mismatches[i]) == 0 && mismatches[i] == 0);
        effects_node_begin(&node);
        effects_append(&node.fx, slice_of(data, size));
        rc[i] = effects_node_apply(&node, effects_node_seal(&node), &mismatches[i]);
        ASSERT(rc[i] == 0 || rc[i] == LOOM_E_CORRUPT || rc[i] == LOOM_E_UNSUPPORTED);
        digests[i] = effects_node_digest(&node);
        effects_node_begin(&node);
        for (size_t k = 0; i == 0 && k < sizeof after / sizeof *after; k++) effects_node_say(&node, after[k]);
        effects_node_close(&node);
    }
    ASSERT(rc[0] == rc[1] && mismatches[0] == mismatches[1] && digests[0] == digests[1]);
    return 0;
}
