/* These checks test a command plugin with random calls on a leader and a follower (pair.h).
 *
 * Functions that return a text return NULL, or a description of the failure. */
#include <stdio.h>
#include <sys/mman.h>

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/store/types.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/keyspace/type_call.h"
#include "plugins/internal/wal/records/redo.h"
#include "tools/check/damage.h"
#include "tools/check/data_loss.h"
#include "tools/check/pair.h"
#include "tools/check/process.h"

/* Equal hashes do not prove that the values are equal, because a hash covers only what encode()
 * writes. */
static const char *execute_and_compare(struct pair *pair, const struct command *command)
{
    pair_execute(pair, &pair->leader, command);
    if (!pair_read_differs(pair, command, &pair->leader, &pair->follower)) return NULL;
    return "two replicas hold different values, as a read shows: encode(), decode() or "
           "apply_edit() loses data";
}

static int try_replicas(const struct subject *s, struct error *error)
{
    static struct pair pair = {.execute = execute_and_compare};

    return pair_run(&pair, s, s->n_steps / 4, error);
}

static int try_failing_calls(const struct subject *s, struct error *error)
{
    static struct pair pair = {.allocations_fail = true};

    return pair_run(&pair, s, s->n_steps / 8, error);
}

/* ---- probes ---------------------------------------------------------------------------------- */

/* These checks add to the random calls above. They find changes that bypass the log, values
 * that work only in the process that wrote them, and input that a data type does not validate. */

#define STEPS_PER_CALL 16u
#define ENTRIES_BYTES_MAX (64l << 20) /* The second process receives about this much at most. */

/* ---- declared access ------------------------------------------------------------------------- */

/* hash_with_roots() also covers the members of a root that encode() does not write. */
static uint64_t hash_with_roots(struct store *store)
{
    uint64_t hash = pair_hash_keys(store);
    struct store_key key;

    for (size_t k = 0; k < PAIR_KEYS; k++) {
        loom_entry *e = pair_find_key(store, pair_keys[k], &key);

        if (e != NULL && entry_type(e) == ENTRY_TYPE_OBJECT)
            hash = hash_key(object_of(e)->data, object_of(e)->type->object_size, 0, hash);
    }
    return hash;
}

static const char *execute_between_hashes(struct pair *pair, const struct command *command)
{
    uint64_t before = hash_with_roots(pair->leader.store);
    const struct effects_position start = effects_position(&pair->fx);

    pair_execute(pair, &pair->leader, command);
    const struct effects_position end = effects_position(&pair->fx);
    bool has_effects = end.redo != start.redo || end.undo != start.undo;

    if (has_effects || pair->fx.has_failed || hash_with_roots(pair->leader.store) == before)
        return NULL;
    return command->flags & COMMAND_WRITE
               ? "a command changed a value without loom_object_modify(), "
                 "so the change is not logged"
               : "a command that only declares LOOM_KEY_READ changed a value";
}

static const char *compare_replicas(struct pair *pair)
{
    if (pair_hash_keys(pair->leader.store) == pair_hash_keys(pair->follower.store)) return NULL;
    return "the log does not reproduce a change: check the calls of loom_object_modify() and "
           "record_edit()";
}

static int probe_declared_access(const struct subject *s, struct error *error)
{
    static struct pair pair = {.execute = execute_between_hashes, .after_step = compare_replicas};

    return pair_run(&pair, s, s->n_steps / STEPS_PER_CALL, error);
}

/* ---- a replica in another process ------------------------------------------------------------ */

/* The first process writes is_unstable[] to a file, and then each step with its log entry. */
static struct recorded_step {
    struct random before_draw;
    uint64_t now_ms, entry_bytes, values_hash;
    uint64_t reply_hash; /* This is 0 unless the call is a read that can be repeated. */
} step;
/* A command is unstable if a read had another reply when it was repeated, which is allowed. */
static bool is_unstable[PLUGIN_COMMANDS_MAX];
static FILE *recording;

static const char *execute_reads_twice(struct pair *pair, const struct command *command)
{
    pair_execute(pair, &pair->leader, command);
    step.reply_hash = 0;
    if (!pair_is_repeatable(pair, command)) return NULL;
    step.reply_hash = pair_hash_reply(&pair->leader);
    pair_execute(pair, &pair->leader, command);
    is_unstable[pair->drawn] |= step.reply_hash != pair_hash_reply(&pair->leader);
    return NULL;
}

static const char *record_step(struct pair *pair)
{
    if (ftell(recording) > ENTRIES_BYTES_MAX) return NULL;
    step.before_draw = pair->before_draw;
    step.now_ms = pair->now_ms;
    step.entry_bytes = pair->fx.redo.bytes;
    step.values_hash = pair_hash_keys(pair->leader.store);
    fwrite(&step, sizeof step, 1, recording);
    fwrite(pair->fx.redo.at, 1, step.entry_bytes, recording);
    return NULL;
}

static int probe_other_process(const struct subject *s, struct error *error)
{
    static struct pair pair = {.execute = execute_reads_twice, .after_step = record_step};

    if ((recording = fdopen(memfd_create("entries", 0), "w+")) == NULL)
        return error_set(error, LOOM_E_IO, "cannot create a file for the log entries");
    fseek(recording, sizeof is_unstable, SEEK_SET);
    if (pair_run(&pair, s, s->n_steps / STEPS_PER_CALL, error) != 0) return error->code;
    fseek(recording, 0, SEEK_SET);
    fwrite(is_unstable, sizeof is_unstable, 1, recording);
    if (fflush(recording) != 0 || ferror(recording))
        return error_set(error, LOOM_E_IO, "cannot write the log entries");
    check_process_restart(s, fileno(recording));
}

static const char *replay_step(struct pair *pair, struct loom_slice entry)
{
    pair->random = step.before_draw;
    pair->now_ms = step.now_ms;
    const struct command *command = pair_draw_call(pair);

    if (step.reply_hash != 0 && !is_unstable[pair->drawn]) {
        pair_execute(pair, &pair->follower, command);
        if (pair_hash_reply(&pair->follower) != step.reply_hash)
            return "a read of the same value has a different reply in another process: it must not "
                   "depend on an address, the process id, the system clock or data that encode() "
                   "omits";
    }
    if (pair_apply(pair, entry) == NULL && pair_hash_keys(pair->follower.store) == step.values_hash)
        return NULL;
    return "a replica in another process holds different values: encode() and apply_edit() "
           "must not depend on an address, the process id or the system clock";
}

int conformance_replay_commands(const struct subject *s, struct error *error)
{
    static struct pair pair;
    const char *fault = NULL;

    rewind(stdin);
    if (fread(is_unstable, sizeof is_unstable, 1, stdin) != 1)
        return error_set(error, LOOM_E_IO, "cannot read the log entries");
    if (pair_open(&pair, s, error) != 0) return error->code;
    while (fault == NULL && fread(&step, sizeof step, 1, stdin) == 1) {
        char *entry = mem_alloc(MEM_BUFFER, step.entry_bytes);

        conformance_progress();
        fault = entry != NULL && fread(entry, step.entry_bytes, 1, stdin) == 1
                    ? replay_step(&pair, slice_of(entry, step.entry_bytes))
                    : "cannot read a log entry";
        mem_free(MEM_BUFFER, entry);
    }
    return fault == NULL ? 0 : pair_report(&pair, fault, error);
}

/* ---- damaged input --------------------------------------------------------------------------- */

static struct random damage;
static const struct loom_type *own_type;
static bool restore_has_failed;

static void run_damaged_restore(struct call *call)
{
    struct object_buffer rdb = OBJECT_BUFFER;
    uint16_t version;

    if (partition_find(&call->keys[0], STORE_PEEK) != NULL &&
        type_call_dump(call, own_type, &rdb.writer, &version) == 0 && rdb.bytes > 0) {
        /* The first byte selects the type. */
        struct loom_slice input = damage_copy(&damage, slice_of(rdb.at, rdb.bytes), 1);

        conformance_activity("after restore() received a damaged payload");
        restore_has_failed = type_call_restore(call, input) != 0;
        conformance_activity(NULL);
    }
    mem_free(MEM_BUFFER, rdb.at);
}

static const struct command restore_defs[] = {
    CMD_DEF("damaged-restore", run_damaged_restore, 2, COMMAND_WRITE | COMMAND_GROWS, "generic",
            "1.0.0", "key", "Restores a damaged dump of the key.", CMD_KEYS(1, 1, 1)),
    {.name = NULL},
};

/* A value that restore() accepts stays in the key, as it would on a node. It must therefore
 * replicate, and survive the later commands. */
static const char *execute_or_restore(struct pair *pair, const struct command *command)
{
    const char *name = pair_keys[random_below(&damage, PAIR_KEYS)];
    struct store_key key;
    loom_entry *e = pair_find_key(pair->leader.store, name, &key);
    bool is_own = e != NULL && value_type(e) == own_type;
    bool can_restore = is_own && own_type->dump != NULL && own_type->restore != NULL;

    if (!can_restore || random_below(&damage, 4) != 0) {
        pair_execute(pair, &pair->leader, command);
        return NULL;
    }
    uint64_t before = pair_hash_keys(pair->leader.store);

    pair->argc = 2;
    pair->argv[0] = slice_of_text(restore_defs->name);
    pair->argv[1] = slice_of_text(name);
    restore_has_failed = false;
    pair_execute(pair, &pair->leader, command_at(0));
    if (!restore_has_failed || pair_hash_keys(pair->leader.store) == before) return NULL;
    return "restore() changed the key, although it refused a damaged payload";
}

static const char *damage_edits(struct pair *pair, const struct object *object)
{
    struct effect_record record = {0};
    struct log_entry entry;
    const char *fault = NULL;
    bool is_same_key;

    if (own_type->apply_edit == NULL) return NULL;
    if (log_entry_parse(slice_of(pair->fx.redo.at, pair->fx.redo.bytes), &entry,
                        &(struct error){0}) != 0)
        return NULL;
    while (fault == NULL && log_entry_next(&entry.records, &record, &is_same_key) == 1)
        if (record.kind == EFFECT_PATCH) fault = damage_patch(&damage, object, record.body);
    return fault;
}

static const char *damage_one_value(struct pair *pair)
{
    const char *name = pair_keys[random_below(&damage, PAIR_KEYS)];
    struct store_key key;
    struct value_view view;
    loom_entry *e = pair_find_key(pair->follower.store, name, &key);

    if (e == NULL || value_type(e) != own_type) return NULL;
    if (entry_type(e) == ENTRY_TYPE_OBJECT) {
        const char *fault = damage_decode(&damage, object_of(e));

        return fault != NULL ? fault : damage_edits(pair, object_of(e));
    }
    if (own_type->validate == NULL || value_read(key.partition, e, &view) != 0) return NULL;
    conformance_activity("after validate() received a damaged value");
    own_type->validate(damage_copy(&damage, slice_of(view.at, view.bytes), 0));
    conformance_activity(NULL);
    value_release(&view);
    return NULL;
}

static int probe_damaged_input(const struct subject *s, struct error *error)
{
    static struct pair pair = {.execute = execute_or_restore, .after_step = damage_one_value};

    own_type = ((const struct loom_command_ops *)s->plugin->ops)->type;
    if (own_type == NULL) return error_set(error, 0, "the plugin has no data type");
    random_seed(&damage, 1);
    ASSERT(command_count() == 0);
    command_register(restore_defs);
    return pair_run(&pair, s, s->n_steps / STEPS_PER_CALL, error);
}

/* ---- the run --------------------------------------------------------------------------------- */

const struct conformance_check command_checks[] = {
    {"keeps two replicas equal under random calls", try_replicas, true},
    {"leaves valid values when allocations fail", try_failing_calls, false},
    {"changes values only as it declares", probe_declared_access, false},
    {"agrees with a replica in another process", probe_other_process, false},
    {"loses no data in restarts and failovers", data_loss_try_failovers, false},
    {"loses no data in copies of growing values", data_loss_try_copies, false},
    {"validates damaged values", probe_damaged_input, false},
    {0},
};
