/* This file implements PFADD, PFCOUNT and PFMERGE, which store a HyperLogLog in a string. It also
 * has the plugin's command table. */
#include <loomcache/command.h>

#include "plugins/command/hyperloglog/sketch.h"

static int reply_corrupt(struct loom_call *call)
{
    return loom_reply_error(call, "INVALIDOBJ Corrupted HLL object detected");
}

/* get_sketch() stores the key's HyperLogLog in *ret, or sketch_empty if the key does not exist. It
 * replies with an error if the key holds any other value. */
static int get_sketch(struct loom_call *call, uint32_t key, struct loom_slice *ret)
{
    struct loom_value held;
    int rc = loom_value_get(call, key, NULL, &held);

    *ret = rc == 0 && held.packed.data != NULL ? held.packed : sketch_empty;
    if (rc != 0 || sketch_has_valid_header(*ret)) return rc;
    return loom_reply_error(call, "WRONGTYPE Key is not a valid HyperLogLog string value.");
}

static void run_pfadd(struct loom_call *call)
{
    struct register_update few[16], *updates = few;
    size_t n = call->argc - 2;
    struct loom_slice old;
    struct sketch sketch;

    if (get_sketch(call, 0, &old) != 0) return;
    if (n > sizeof few / sizeof *few &&
        (updates = loom_temp_alloc(call, n * sizeof *updates)) == NULL)
        return;
    for (size_t i = 0; i < n; i++) updates[i] = sketch_update_for(call->argv[2 + i]);
    if (!sketch_add(old, updates, n, &sketch)) {
        reply_corrupt(call);
        return;
    }
    bool changed = sketch.bytes > 0 || old.data == sketch_empty.data;
    struct loom_slice bytes = sketch.bytes > 0 ? (struct loom_slice){sketch.at, sketch.bytes} : old;
    if (changed && loom_value_set(call, 0, NULL, bytes, LOOM_KEEP_TTL) != 0) return;
    if (changed) loom_key_notify(call, 0, LOOM_EVENT_STRING, "pfadd");
    loom_reply_int(call, changed);
}

/* merge_keys() merges the HyperLogLogs of all of the command's keys into registers. It sets
 * *ret_dense if any of them is dense. */
static int merge_keys(struct loom_call *call, uint8_t registers[SKETCH_REGISTERS], bool *ret_dense)
{
    struct loom_slice sketch;

    *ret_dense = false;
    for (uint32_t key = 0; key < call->n_keys; key++) {
        if (get_sketch(call, key, &sketch) != 0) return LOOM_E_INVALID;
        if (!sketch_merge(sketch, registers)) return reply_corrupt(call);
        *ret_dense |= sketch_is_dense(sketch);
    }
    return 0;
}

static void run_pfcount(struct loom_call *call)
{
    struct loom_slice sketch;
    uint64_t count;

    if (call->n_keys > 1) {
        uint8_t registers[SKETCH_REGISTERS] = {0};
        bool dense;

        if (merge_keys(call, registers, &dense) == 0)
            loom_reply_int(call, (int64_t)sketch_count_registers(registers));
    } else if (get_sketch(call, 0, &sketch) == 0) {
        if (hll_count(sketch, &count)) loom_reply_int(call, (int64_t)count);
        else reply_corrupt(call);
    }
}

static void run_pfmerge(struct loom_call *call)
{
    uint8_t registers[SKETCH_REGISTERS] = {0};
    struct sketch sketch;
    bool dense;

    if (merge_keys(call, registers, &dense) != 0) return;
    sketch_write(registers, !dense, &sketch);
    struct loom_slice bytes = {sketch.at, sketch.bytes};
    if (loom_value_set(call, 0, NULL, bytes, LOOM_KEEP_TTL) != 0) return;
    loom_key_notify(call, 0, LOOM_EVENT_STRING, "pfadd");
    loom_reply_ok(call);
}

/* clang-format off */
static const struct loom_command definitions[] = {
    {.name = "pfadd", .run = run_pfadd, .arity = -2, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1)}, .since = "2.8.9",
     .syntax = "key [element ...]",
     .summary = "Adds elements to a HyperLogLog, and returns 1 if that changed it.",
     LOOM_PERMS(LOOM_PERM_WRITE), .no_undo_argc = 3},
    {.name = "pfcount", .run = run_pfcount, .arity = -2, .keys = {LOOM_KEYS(LOOM_KEY_READ, 1, -1)},
     .since = "2.8.9", .syntax = "key [key ...]",
     .summary = "Estimates the number of distinct elements in the union of HyperLogLogs."},
    {.name = "pfmerge", .run = run_pfmerge, .arity = -2, .growth = LOOM_GROWTH_BY_ARGS,
     .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1), LOOM_KEYS(LOOM_KEY_READ, 2, -1)}, .since = "2.8.9",
     .syntax = "destkey [sourcekey ...]",
     .summary = "Merges the source HyperLogLogs into the destination HyperLogLog.",
     LOOM_PERMS_BY_KEY(LOOM_PERM_READ_WRITE, LOOM_PERM_READ)},
    {0},
};
/* clang-format on */

static const struct loom_command *const tables[] = {definitions, NULL};

const struct loom_command_ops hyperloglog_commands = {
    .struct_size = sizeof hyperloglog_commands, LOOM_COMMANDS(tables), .group = "hyperloglog"};
