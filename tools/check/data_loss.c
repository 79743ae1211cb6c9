/* This file compares copies of values with their originals (see data_loss.h).
 *
 * Functions that return a text return NULL, or a description of the failure. */
#include "tools/check/data_loss.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/store/types.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/keyspace/type_call.h"
#include "tools/check/pair.h"

#define NO_TYPE "the plugin has no data type"

static struct pair replicas;
static struct pair_node origin; /* This node never encodes a value. */
static struct pair_node twin;   /* This is a second in-memory node. */

static const struct loom_type *type_of_subject(const struct subject *s)
{
    return ((const struct loom_command_ops *)s->plugin->ops)->type;
}

static int open_nodes(const struct subject *s, struct error *error)
{
    replicas.now_ms = CONFORMANCE_NOW_MS;
    if (pair_open(&replicas, s, error) != 0 || pair_open_node(&origin, s, 1, error) != 0)
        return error->code;
    return pair_open_node(&twin, s, 2, error);
}

static void clear_node(const struct pair_node *node)
{
    struct partition *p = store_partition(node->store, 0);

    partition_lock(p, replicas.now_ms);
    partition_clear(p, -1);
    partition_unlock(p);
}

static uint64_t origin_bytes(void)
{
    return (uint64_t)store_partition(origin.store, 0)->entry_bytes;
}

/* hash_live_keys() leaves out expired keys, which the nodes remove at different times. */
static uint64_t hash_live_keys(const struct pair_node *node)
{
    struct store_key key;
    uint64_t hash = 0;

    for (size_t k = 0; k < PAIR_KEYS; k++) {
        loom_entry *e = pair_find_key(node->store, pair_keys[k], &key);

        if (e != NULL && !entry_expired(e, replicas.now_ms))
            value_hash(key.partition, e, hash + k + entry_deadline_ms(e), &hash);
    }
    return hash;
}

/* ---- restarts and failovers ------------------------------------------------------------------ */

#define STEPS_PER_FAILOVER_CALL 16u
#define CALLS_PER_CLEAR 512u

/* A write need not be deterministic, and may agree on two nodes by chance. A difference therefore
 * counts only at the end, if the command has never differed between the two in-memory nodes. */
static struct {
    bool is_nondeterministic;
    struct error first_difference;
} verdicts[PLUGIN_COMMANDS_MAX];

static uint64_t hash_outcome(const struct pair_node *node)
{
    return pair_hash_reply(node) + hash_live_keys(node);
}

/* compare_write() follows a call on the origin. It returns true if all nodes still agree. The
 * leader runs between the other two, so that a step of the system clock separates those as well. */
static bool compare_write(const struct command *command)
{
    const bool used_random = replicas.used_random;

    pair_execute(&replicas, &replicas.leader, command);
    pair_execute(&replicas, &twin, command);
    const uint64_t expected = hash_outcome(&origin);
    struct error *first = &verdicts[replicas.drawn].first_difference;

    if (hash_outcome(&twin) != expected) {
        verdicts[replicas.drawn].is_nondeterministic |= !used_random;
        return false;
    }
    if (hash_outcome(&replicas.leader) == expected) return true;
    if (!used_random && first->code == 0)
        pair_report(&replicas,
                    "a write has another result after a restart, a rollback or a failover: "
                    "encode(), decode() or apply_edit() loses data",
                    first);
    return false;
}

/* undo_call() sets *ret_agree to false if the call has made a change that has no undo. */
static const char *undo_call(const struct command *command, bool *ret_agree)
{
    const struct effects_position start = effects_position(&replicas.fx);
    const uint64_t before = pair_hash_keys(replicas.leader.store);

    pair_execute(&replicas, &replicas.leader, command);
    const char *fault = pair_roll_back(&replicas, &start, before);

    *ret_agree = effects_position(&replicas.fx).redo == start.redo;
    return fault;
}

static const char *fail_over(void)
{
    const struct pair_node former = replicas.leader;

    effects_reset(&replicas.fx);
    store_log_detach(&replicas.log, former.store);
    replicas.leader = replicas.follower;
    replicas.follower = former;
    replicas.fx.store = replicas.leader.store;
    return store_log_attach(&replicas.log, replicas.leader.store, 0, 1) == 0 ? NULL
                                                                             : "out of memory";
}

static const char *step_with_failovers(const struct command *command)
{
    const char *fault = NULL;
    bool agree = true;

    pair_begin_entry(&replicas);
    if (random_below(&replicas.random, 8) == 0) {
        fault = undo_call(command, &agree);
    } else {
        pair_execute(&replicas, &origin, command);
        if (!pair_is_repeatable(&replicas, command)) agree = compare_write(command);
        else if (pair_read_differs(&replicas, command, &origin, &replicas.leader))
            fault = "a read has another reply after a restart, a rollback or a failover: encode(), "
                    "decode() or apply_edit() loses data";
    }
    if (fault == NULL && (!agree || replicas.now_ms % CALLS_PER_CLEAR == 0)) {
        clear_node(&origin);
        clear_node(&twin);
        fault = pair_maintain_leader(&replicas, true);
    }
    if (fault == NULL) fault = pair_replicate(&replicas);
    if (fault == NULL && random_below(&replicas.random, 16) == 0)
        fault = pair_reload_follower(&replicas);
    return fault == NULL && random_below(&replicas.random, 8) == 0 ? fail_over() : fault;
}

int data_loss_try_failovers(const struct subject *s, struct error *error)
{
    char excused[300] = "";
    bool had_value = false;

    if (type_of_subject(s) == NULL) return error_set(error, 0, NO_TYPE);
    if (open_nodes(s, error) != 0) return error->code;
    for (uint64_t i = 0; i < s->n_steps / STEPS_PER_FAILOVER_CALL; i++, replicas.now_ms++) {
        const struct command *command = pair_draw_call(&replicas);
        const char *fault = command != NULL ? step_with_failovers(command) : NULL;

        if (fault != NULL) return pair_report(&replicas, fault, error);
        had_value |= origin_bytes() > 0;
        conformance_progress();
    }
    for (size_t i = 0; i < replicas.n_commands; i++) {
        const size_t used = strlen(excused);

        if (verdicts[i].is_nondeterministic)
            snprintf(excused + used, sizeof excused - used, " %s", replicas.commands[i]->name);
        else if (verdicts[i].first_difference.code != 0)
            return (*error = verdicts[i].first_difference).code;
    }
    if (!had_value)
        return error_set(error, 0,
                         CONFORMANCE_SKIP "no random call has stored the same value on two nodes");
    if (*excused == '\0') return 0;
    return error_set(error, 0, "except for commands that are not deterministic:%s", excused);
}

/* ---- copies of large values ------------------------------------------------------------------ */

#define STEPS_PER_GROWING_CALL 64u
#define LARGE_BYTES (16 * LOOM_CHUNK_BYTES)
/* A write may cost O(n), so the growth also ends after an amount of CPU time. */
#define GROWTH_NS 2000000000ull
#define ALL_GROWTH_NS 20000000000ull
#define MIXED_CALLS 256u
#define READS_PER_COPY 64u
/* These lengths do not fit into 8 and 16 bits. */
#define LONG_WORD_BYTES 300u
#define HUGE_WORD_BYTES 66000u

static const struct loom_type *copied_type;
static struct object_buffer dumped = OBJECT_BUFFER;
static int dump_status;
static uint32_t n_numbers; /* The numbers below this one have been arguments of a write. */

static void run_copy_dump(struct call *call)
{
    uint16_t version;

    dumped.bytes = 0;
    dump_status = type_call_dump(call, copied_type, &dumped.writer, &version);
}

static void run_copy_restore(struct call *call)
{
    dump_status = type_call_restore(call, slice_of(dumped.at, dumped.bytes));
}

static const struct command copy_defs[] = {
    CMD_DEF("copy-dump", run_copy_dump, 2, COMMAND_READ, "generic", "1.0.0", "key",
            "Dumps the key.", CMD_KEYS(1, 1, 1)),
    CMD_DEF("copy-restore", run_copy_restore, 2, COMMAND_WRITE | COMMAND_GROWS, "generic", "1.0.0",
            "key", "Restores the latest dump.", CMD_KEYS(1, 1, 1)),
    {.name = NULL},
};

/* draw_varied_call() makes the first key "a". It replaces some other arguments with long words or
 * with numbers, which are new for a write, so that collections grow. */
static const struct command *draw_varied_call(size_t drawn, bool allows_long)
{
    static char numbers[PAIR_ARGUMENTS_MAX][16], letters[HUGE_WORD_BYTES];
    const struct command *command = pair_draw_arguments(&replicas, drawn);
    struct random *random = &replicas.random;
    bool has_key = false;

    for (size_t i = 0; letters[sizeof letters - 1] == '\0'; i++) letters[i] = (char)('a' + i % 23);
    for (uint32_t i = strchr(replicas.commands[drawn]->name, '|') != NULL ? 2 : 1;
         command != NULL && i < replicas.argc; i++) {
        struct loom_slice *word = &replicas.argv[i];
        bool is_key = false;

        for (size_t k = 0; k < PAIR_KEYS; k++) is_key |= word->data == pair_keys[k];
        if (is_key && !has_key) *word = slice_of_text(pair_keys[0]);
        has_key |= is_key;
        if (is_key || random_below(random, 4) == 0) continue;
        const uint32_t number = command->flags & COMMAND_WRITE
                                    ? n_numbers++
                                    : (uint32_t)random_below(random, n_numbers + 1);

        *word = slice_of(numbers[i], (size_t)snprintf(numbers[i], sizeof *numbers, "%u", number));
        if (allows_long && random_below(random, 4) == 0)
            *word = slice_of(letters, random_below(random, 8) ? LONG_WORD_BYTES : HUGE_WORD_BYTES);
    }
    return command;
}

static const char *copy_by_dump(loom_entry *e, const char *name, const struct store_key *to)
{
    replicas.argc = 2;
    replicas.argv[0] = slice_of_text(copy_defs[0].name);
    replicas.argv[1] = slice_of_text(name);
    pair_execute(&replicas, &origin, command_at(0));
    if (dump_status != 0) return "dump() failed";
    replicas.argv[0] = slice_of_text(copy_defs[1].name);
    pair_execute(&replicas, &twin, command_at(1));
    partition_lock(to->partition, replicas.now_ms);
    loom_entry *copy = partition_find(to, STORE_PEEK);

    if (copy != NULL) partition_expire(to, copy, loom_entry_expires_ms(e), NULL);
    partition_unlock(to->partition);
    return dump_status == 0 ? NULL : "restore() rejected the output of dump()";
}

static const char *copy_to_twin(const char *name, bool by_dump)
{
    struct store_key from, to;
    loom_entry *e = pair_find_key(origin.store, name, &from);
    const char *fault = NULL;
    struct value_view view;

    if (e == NULL || entry_expired(e, replicas.now_ms)) return NULL;
    pair_find_key(twin.store, name, &to);
    if (by_dump && value_type(e) == copied_type) return copy_by_dump(e, name, &to);
    partition_lock(to.partition, replicas.now_ms);
    if (entry_type(e) == ENTRY_TYPE_OBJECT) {
        fault = pair_put_copy(e, &to, NULL);
    } else if (value_read(from.partition, e, &view) == 0) {
        partition_put(&to,
                      &(struct store_put){.value = {view.at, view.bytes},
                                          .expires_ms = loom_entry_expires_ms(e),
                                          .kind = entry_type(e)},
                      NULL);
        value_release(&view);
    }
    partition_unlock(to.partition);
    return fault;
}

/* A dump need not preserve the representation, on which hashes and the cursors of a scan depend. */
static const char *compare_copy(bool by_dump)
{
    const char *fault = NULL;

    clear_node(&twin);
    for (size_t k = 0; fault == NULL && k < PAIR_KEYS; k++)
        fault = copy_to_twin(pair_keys[k], by_dump);
    if (fault == NULL && !by_dump && hash_live_keys(&twin) != hash_live_keys(&origin))
        return "a value changes when it is encoded and decoded";
    for (uint32_t i = 0; fault == NULL && i < READS_PER_COPY; i++) {
        const size_t drawn = random_below(&replicas.random, replicas.n_commands);

        if (replicas.commands[drawn]->flags & COMMAND_WRITE) continue;
        const struct command *command = draw_varied_call(drawn, i % 8 == 0);

        if (command == NULL || (by_dump && strstr(command->syntax, "cursor") != NULL)) continue;
        pair_execute(&replicas, &origin, command);
        if (pair_read_differs(&replicas, command, &origin, &twin))
            fault = by_dump ? "a read of a copy has another reply: dump() or restore() loses data"
                            : "a read of a copy has another reply: encode() or decode() loses data";
        conformance_progress();
    }
    return fault;
}

/* grow_values() mostly calls one command. The others create the values that it may need. It
 * compares copies whenever the size or the number of calls has doubled. */
static const char *grow_values(size_t grower, uint64_t n_calls, bool allows_long)
{
    const bool can_dump = copied_type->dump != NULL && copied_type->restore != NULL;
    const uint64_t ends_ns =
        clock_thread_ns() + MIN(GROWTH_NS, ALL_GROWTH_NS / replicas.n_commands);
    uint64_t compared_bytes = 0;
    const char *fault = NULL;

    clear_node(&origin);
    n_numbers = 0;
    for (uint64_t i = 1; fault == NULL && i <= n_calls && compared_bytes < LARGE_BYTES; i++) {
        const bool mixes =
            (i < MIXED_CALLS || origin_bytes() == 0) && random_below(&replicas.random, 2) == 0;
        const struct command *command = draw_varied_call(
            mixes ? random_below(&replicas.random, replicas.n_commands) : grower, allows_long);

        if (command != NULL) pair_execute(&replicas, &origin, command);
        conformance_progress();
        if (i % 64 == 0 && clock_thread_ns() > ends_ns) n_calls = i;
        if (origin_bytes() <= 2 * compared_bytes && (i & (i - 1)) != 0 && i < n_calls) continue;
        compared_bytes = origin_bytes();
        if ((fault = compare_copy(false)) == NULL && can_dump) fault = compare_copy(true);
    }
    return fault;
}

int data_loss_try_copies(const struct subject *s, struct error *error)
{
    const uint64_t n_calls = s->n_steps / STEPS_PER_GROWING_CALL;
    uint64_t largest_bytes = 0;

    if ((copied_type = type_of_subject(s)) == NULL) return error_set(error, 0, NO_TYPE);
    ASSERT(command_count() == 0);
    command_register(copy_defs);
    if (open_nodes(s, error) != 0) return error->code;
    for (size_t i = 0; i < 2 * replicas.n_commands; i++) {
        const bool allows_long = i % 2 == 1;

        if (!(replicas.commands[i / 2]->flags & COMMAND_WRITE)) continue;
        const char *fault =
            grow_values(i / 2, allows_long ? MIN(n_calls, 512) : n_calls, allows_long);

        largest_bytes = MAX(largest_bytes, origin_bytes());
        if (fault == NULL) continue;
        pair_report(&replicas, fault, error);
        return error_wrap(error, "with %" PRIu64 " bytes of values", origin_bytes());
    }
    if (largest_bytes == 0)
        return error_set(error, 0, CONFORMANCE_SKIP "no random call has stored a value");
    return error_set(error, 0, "the values grew to %" PRIu64 " bytes", largest_bytes);
}
