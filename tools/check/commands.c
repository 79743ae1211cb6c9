/* These checks test a command plugin. A leader executes random calls of its commands and records
 * their effects. It rolls some calls back, which must restore its values. A follower applies the
 * log entries of the other calls, and must then hold the same values. The leader is compacted and
 * removes expired elements. The follower repeatedly encodes and decodes its values, as a restart
 * from a snapshot would.
 *
 * Functions that return a text return NULL, or a description of the failure. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/command/command_api.h"
#include "core/command/execute.h"
#include "core/plugin/bundled.h"
#include "core/store/element_expiry.h"
#include "core/store/logged.h"
#include "core/store/object.h"
#include "core/store/store_private.h"
#include "core/store/types.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/stub_host.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/keyspace/type_call.h"
#include "plugins/internal/scripting/script.h"
#include "plugins/internal/wal/records/redo.h"
#include "tools/check/conformance.h"
#include "tools/check/damage.h"
#include "tools/check/process.h"

#define ARGUMENTS_MAX 12u
#define PLUGIN_COMMANDS_MAX 512u
#define PAIR_KEYS 4u

struct wal_node {
    struct store *store;
    struct executor executor;
    struct reply reply;
};

struct pair {
    struct wal_node leader, follower;
    struct store_log log;
    struct effects fx;
    struct plugin_instance *instance;
    const struct command *commands[PLUGIN_COMMANDS_MAX];
    size_t n_commands;
    struct random random;
    /* The current call is commands[drawn] with these arguments. */
    size_t drawn;
    struct loom_slice argv[ARGUMENTS_MAX];
    uint32_t argc;
    bool used_random; /* True if the latest call has used loom_random(). */
    uint64_t now_ms;

    /* The remaining members select a check, and may be zero. */
    bool allocations_fail;
    /* execute() runs the current call at the leader, instead of pair_execute(). */
    const char *(*execute)(struct pair *pair, const struct command *command);
    /* after_step() runs when the follower has applied the entry in fx.redo. */
    const char *(*after_step)(struct pair *pair);
    struct random before_draw; /* The state from which pair_draw_call() repeats the call. */
};

#define REPLY_BYTES_MAX (1u << 20)
#define DIFFERENT "two replicas hold different values"

static const char *const pair_keys[PAIR_KEYS] = {"a", "b", "c", "d"};
static const char *const words[] = {"0",
                                    "1",
                                    "2",
                                    "3",
                                    "7",
                                    "-1",
                                    "100",
                                    "0.5",
                                    "",
                                    "x",
                                    "y",
                                    "apple",
                                    "9223372036854775807",
                                    "-9223372036854775808"};
#define COUNT(all) (sizeof(all) / sizeof *(all))

/* register_callees() registers the commands that a command with LOOM_CMD_SCRIPT may call. */
static void register_callees(const struct plugin *subject)
{
    static const struct command *const tables[] = {keyspace_key_commands, keyspace_expire_commands};

    script_host = &scripting_host;
    for (size_t i = 0; i < COUNT(tables); i++) command_register(tables[i]);
    /* A bundled plugin that is not installed is left out, as it would be in the node. */
    BUNDLED_EACH (entry)
        if ((entry->flags & BUNDLED_COMMANDS) && strcmp(entry->name, subject->name) != 0)
            bundled_open(entry, registry_path(subject->registry), NULL);
    command_api_register_bundled();
}

static int pair_open(struct pair *pair, const struct subject *s, struct error *error)
{
    int rc = stub_host_open(s->plugin, s->settings, s->n_settings, &pair->instance, error);

    if (rc == 0 && (rc = stub_host_start(pair->instance)) != 0)
        return plugin_instance_failed(pair->instance, rc, error);
    register_callees(s->plugin);
    const size_t n_callees = command_count();

    if (rc == 0) rc = command_api_register_plugin(pair->instance, error);
    for (size_t i = n_callees; rc == 0 && i < command_count(); i++) {
        const struct command *command = command_at(i);

        if (command->children == NULL) pair->commands[pair->n_commands++] = command;
        for (command = command->children;
             command != NULL && command->name != NULL && pair->n_commands < PLUGIN_COMMANDS_MAX / 2;
             command++)
            pair->commands[pair->n_commands++] = command;
    }
    for (size_t i = 0; rc == 0 && i < 2; i++) {
        struct wal_node *w = i == 0 ? &pair->leader : &pair->follower;

        if ((w->store = conformance_store_open(s, "lru", 0, i + 1, error)) == NULL)
            return error->code;
        store_set_logged(w->store);
        rc = executor_open(&w->executor, w->store, error);
    }
    if (rc == 0) rc = store_log_attach(&pair->log, pair->leader.store, 0, 1);
    pair->fx = (struct effects){.store = pair->leader.store, .log = &pair->log, .n_partitions = 1};
    random_seed(&pair->random, 1);
    if (rc != 0 || pair->n_commands > 0) return rc;
    return ((const struct loom_command_ops *)s->plugin->ops)->language != NULL
               ? 0
               : error_set(error, LOOM_E_STATE, "the plugin defines no commands");
}

/* draw_word() returns a random argument. Sometimes it picks an uppercase keyword from the command's
 * syntax string. */
static struct loom_slice draw_word(struct pair *pair, const struct command *command)
{
    static const char capitals[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZ";
    const char *at = command->syntax + random_below(&pair->random, strlen(command->syntax) + 1);

    while (at > command->syntax && strchr(capitals, at[-1]) != NULL) at--;
    if (strspn(at, capitals) > 0) return slice_of(at, strspn(at, capitals));
    return slice_of_text(words[random_below(&pair->random, COUNT(words))]);
}

/* pair_draw_call() chooses the next call. It returns NULL if this step has none. */
static const struct command *pair_draw_call(struct pair *pair)
{
    /* The plugin is only a scripting language, and the checks cannot generate its scripts. */
    if (pair->n_commands == 0) return NULL;
    pair->before_draw = pair->random;
    pair->drawn = random_below(&pair->random, pair->n_commands);
    const struct command *command = pair->commands[pair->drawn];
    const char *bar = strchr(command->name, '|');
    uint32_t positions[ARGUMENTS_MAX];

    pair->argc =
        (uint32_t)(command->arity > 0 ? command->arity
                                      : -command->arity + (int)random_below(&pair->random, 4));
    if (pair->argc > ARGUMENTS_MAX) return NULL;
    for (uint32_t i = 1; i < pair->argc; i++) pair->argv[i] = draw_word(pair, command);
    pair->argv[0] = slice_of(command->name, strcspn(command->name, "|"));
    if (bar != NULL) pair->argv[1] = slice_of_text(bar + 1);
    for (int i = command_keys(command, pair->argc, pair->argv, positions, ARGUMENTS_MAX); i-- > 0;)
        pair->argv[positions[i]] = slice_of_text(pair_keys[random_below(&pair->random, PAIR_KEYS)]);
    return command;
}

/* ---- the leader's effects -------------------------------------------------------------------- */

static void pair_execute(struct pair *pair, struct wal_node *w, const struct command *command)
{
    struct session session;
    struct call call = {.command = command,
                        .executor = &w->executor,
                        .store = w->store,
                        .session = &session,
                        .reply = &w->reply,
                        .argc = pair->argc,
                        .argv = pair->argv,
                        .now_ms = pair->now_ms,
                        .n_partitions = 1,
                        .detached = true};

    session_init(&session, 0);
    reply_begin(&w->reply, 3, REPLY_BYTES_MAX);
    effects_current = w == &pair->leader ? &pair->fx : NULL;
    execute_detached(&w->executor, &call, NULL);
    effects_current = NULL;
    pair->used_random = call.seed != 0;
}

static void begin_entry(struct pair *pair)
{
    effects_reset(&pair->fx);
    pair->log.resolved = pair->fx.number++;
    log_entry_begin(&pair->fx, epochs_newest());
}

/* pair_apply() applies a log entry to the follower. */
static const char *pair_apply(struct pair *pair, struct loom_slice bytes)
{
    struct log_entry entry;
    struct effect_record record = {0};
    struct redo redo = {pair->follower.store, &entry, .n_partitions = 1};
    bool is_same_key;

    int rc = log_entry_parse(bytes, &entry, &(struct error){0});

    if (rc != 0) return "the log entry is malformed";
    redo_begin(&redo);
    while (rc == 0 && (rc = log_entry_next(&entry.records, &record, &is_same_key)) == 1)
        rc = redo_apply(&redo, &record, is_same_key);
    redo_end(&redo);
    if (rc != 0) return "validate() or decode() rejected a value that the plugin wrote";
    return redo.mismatches != 0 ? DIFFERENT : NULL;
}

static const char *replicate(struct pair *pair)
{
    log_entry_finish(&pair->fx, pair->now_ms, LOG_ENTRY_SPANS);
    effects_drop_undo(&pair->fx);
    return pair_apply(pair, slice_of(pair->fx.redo.at, pair->fx.redo.bytes));
}

/* ---- values ---------------------------------------------------------------------------------- */

/* pair_find_key() also finds a key that has expired. */
static loom_entry *pair_find_key(struct store *store, const char *name, struct store_key *ret_key)
{
    store_key_make(store, slice_of_text(name), 0, ret_key);
    return key_index_find(&ret_key->partition->keys, &ret_key->key);
}

static uint64_t pair_hash_keys(struct store *store)
{
    uint64_t sum = 0;

    for (size_t k = 0; k < PAIR_KEYS; k++) {
        struct store_key key;
        loom_entry *e = pair_find_key(store, pair_keys[k], &key);
        uint64_t hash = 0;

        if (e != NULL) value_hash(key.partition, e, entry_deadline_ms(e), &hash);
        sum += hash * (2 * k + 1);
    }
    return sum;
}

/* reload_object() replaces the key's object with a copy made by encode() and decode(). It returns
 * NULL, or a description of the failure. */
static const char *reload_object(const struct store_key *key, loom_entry *e)
{
    const struct object *from = object_of(e);
    struct object *to = object_new(from->type, 0);
    int rc = object_copy_by_chunks(from, to);

    to->charge = to->heap_bytes;
    to->generation = from->generation;
    to->ends_ms = from->ends_ms;
    to->key_expires_ms = from->key_expires_ms;
    if (rc == 0)
        partition_put(key,
                      &(struct store_put){.value = {"", 0},
                                          .blob = &to->blob,
                                          .old = e,
                                          .expires_ms = loom_entry_expires_ms(e),
                                          .kind = ENTRY_TYPE_OBJECT},
                      NULL);
    blob_drop(&to->blob);
    return rc == 0 ? NULL : "decode() rejected the output of encode()";
}

/* remove_expired_elements() does one step of the background expiry in the key's object. It returns
 * NULL, or a description of the failure. */
static const char *remove_expired_elements(const struct store_key *key, loom_entry *e)
{
    const struct object *object = object_of(e);
    const struct loom_type *type = object->type;
    uint64_t now_ms = key->partition->now_ms;

    if (type->remove_expired == NULL) return NULL;
    uint64_t n = type->count_expired(object->data, now_ms);
    uint64_t next_ms = type->next_expiry_ms(object->data);

    if ((n > 0) != (next_ms != 0 && next_ms <= now_ms))
        return "next_expiry_ms() and count_expired() contradict each other";
    if (element_expiry_step(key, e) != 0) return "remove_expired() failed";
    n -= n < ELEMENT_EXPIRY_STEP ? n : ELEMENT_EXPIRY_STEP;
    object = object_of(partition_find(key, STORE_PEEK));
    return type->count_expired(object->data, now_ms) == n
               ? NULL
               : "remove_expired() removed the wrong number of elements";
}

/* maintain_leader() removes expired elements, and sometimes all keys. It returns NULL, or a
 * description of the failure. */
static const char *maintain_leader(struct pair *pair, bool removes_keys)
{
    struct partition *p = store_partition(pair->leader.store, 0);
    const char *fault = NULL;
    struct store_key key;

    effects_current = &pair->fx;
    partition_lock(p, pair->now_ms);
    for (size_t k = 0; fault == NULL && k < PAIR_KEYS; k++) {
        pair_find_key(pair->leader.store, pair_keys[k], &key);
        loom_entry *e = partition_find(&key, STORE_PEEK);

        if (e != NULL && removes_keys) partition_remove(&key, e);
        else if (e != NULL && entry_type(e) == ENTRY_TYPE_OBJECT)
            fault = remove_expired_elements(&key, e);
    }
    partition_unlock(p);
    effects_current = NULL;
    return fault;
}

static const char *reload_follower(struct pair *pair)
{
    struct partition *p = store_partition(pair->follower.store, 0);
    const char *fault = NULL;
    struct store_key key;

    partition_apply(p, pair->now_ms);
    for (size_t k = 0; fault == NULL && k < PAIR_KEYS; k++) {
        loom_entry *e = pair_find_key(pair->follower.store, pair_keys[k], &key);

        if (e != NULL && entry_type(e) == ENTRY_TYPE_OBJECT) fault = reload_object(&key, e);
    }
    partition_unlock(p);
    return fault;
}

/* roll_back() undoes the call, unless it has made a change that has no undo. `before` is the hash
 * of the leader's keys before the call. */
static const char *roll_back(struct pair *pair, const struct effects_position *to, uint64_t before)
{
    struct partition *p = store_partition(pair->leader.store, 0);

    partition_apply(p, pair->now_ms);
    int rc = effects_undo(&pair->fx, to);

    partition_unlock(p);
    if (rc == LOOM_E_STATE && !pair->fx.has_failed) return NULL;
    effects_truncate(&pair->fx, to);
    pair->fx.has_failed = false;
    /* The change can be neither logged nor undone, so both stores start again without keys. */
    if (rc == LOOM_E_STATE) {
        for (size_t k = 0; k < PAIR_KEYS; k++)
            effects_add(&pair->fx,
                        &(struct effect_record){EFFECT_DELETE, .key = slice_of_text(pair_keys[k])});
        return maintain_leader(pair, true);
    }
    if (rc != 0) return "apply_edit() rejected an inverse edit that the plugin described";
    return pair_hash_keys(pair->leader.store) == before ? NULL
                                                        : "a rollback did not restore the values";
}

/* compare_with_parts() repeats a call with LOOM_CMD_SPLITS for each key alone, as a cluster may. */
static const char *compare_with_parts(struct pair *pair, const struct command *command)
{
    static char whole[REPLY_BYTES_MAX];
    const struct reply *reply = &pair->leader.reply;
    struct loom_slice argv[ARGUMENTS_MAX], rest = slice_of(whole, reply->bytes - reply->start);
    const uint32_t argc = pair->argc, first = (uint32_t)command->first_key;
    const int n_keys = command_keys(command, argc, pair->argv, NULL, 0);
    char head[16];

    if (n_keys <= 0 || reply->failed || pair->used_random || rest.len > sizeof whole) return NULL;
    memcpy(whole, reply->at + reply->start, rest.len);
    if (slice_begins(rest, "-")) return NULL;
    snprintf(head, sizeof head, "*%d\r\n", n_keys);
    bool agrees = slice_take(&rest, head);

    memcpy(argv, pair->argv, sizeof argv);
    pair->argc = argc - (uint32_t)n_keys + 1;
    memcpy(pair->argv + first + 1, argv + first + n_keys, (pair->argc - first - 1) * sizeof *argv);
    for (int i = 0; agrees && i < n_keys; i++) {
        pair->argv[first] = argv[first + (uint32_t)i];
        pair_execute(pair, &pair->leader, command);
        struct loom_slice part = slice_of(reply->at + reply->start, reply->bytes - reply->start);

        agrees = slice_take(&part, "*1\r\n") && part.len <= rest.len &&
                 memcmp(part.data, rest.data, part.len) == 0;
        if (agrees) rest = slice_of(rest.data + part.len, rest.len - part.len);
    }
    memcpy(pair->argv, argv, sizeof argv);
    pair->argc = argc;
    return agrees ? NULL
                  : "a command with LOOM_CMD_SPLITS must reply with one array element for each "
                    "key, which does not depend on the other keys";
}

/* step_pair() runs one call, in which the allocation number fail_at fails unless that is 0. */
static const char *step_pair(struct pair *pair, uint64_t fail_at)
{
    const struct command *command = pair_draw_call(pair);
    bool undoes = random_below(&pair->random, 8) == 0, inspects = pair->now_ms % 8 == 0;
    uint64_t before = undoes || fail_at != 0 ? pair_hash_keys(pair->leader.store) : 0;
    const char *fault = NULL;

    if (command == NULL) return NULL;
    begin_entry(pair);
    const struct effects_position start = effects_position(&pair->fx);

    mem_fail_at(fail_at);
    if (pair->execute != NULL) fault = pair->execute(pair, command);
    else pair_execute(pair, &pair->leader, command);
    mem_fail_at(0);
    if (fault == NULL && fail_at == 0 && (command->api_def->flags & LOOM_CMD_SPLITS) &&
        (command->flags & COMMAND_READ) && pair->instance->n_faults == 0)
        fault = compare_with_parts(pair, command);
    if (fault != NULL) return fault;
    if (pair->instance->n_faults > 0)
        return "a command violated the plugin API (see the log line above)";
    if (undoes || pair->fx.has_failed) fault = roll_back(pair, &start, before);
    /* Without the removal, values would only grow. */
    if (fault == NULL && inspects) fault = maintain_leader(pair, pair->now_ms % 512 == 0);
    if (fault == NULL) fault = replicate(pair);
    if (fault == NULL && pair->after_step != NULL) fault = pair->after_step(pair);
    conformance_compact(pair->leader.store, pair->now_ms);
    if (fault == NULL && inspects) fault = reload_follower(pair);
    if (fault != NULL || !inspects) return fault;
    return pair_hash_keys(pair->leader.store) == pair_hash_keys(pair->follower.store) ? NULL
                                                                                      : DIFFERENT;
}

/* pair_report() sets an error that names the current call, and returns its code. */
static int pair_report(const struct pair *pair, const char *fault, struct error *error)
{
    char line[300] = "";

    for (size_t i = 0, n = 0; i < pair->argc && n < sizeof line; i++)
        n += (size_t)snprintf(line + n, sizeof line - n, " \"%.*s\"", (int)pair->argv[i].len,
                              pair->argv[i].data);
    return error_set(error, LOOM_E_STATE, "%s, at or shortly before the command%s", fault, line);
}

static int close_pair(struct pair *pair, uint64_t before, struct error *error)
{
    effects_free(&pair->fx);
    store_log_detach(&pair->log, pair->leader.store);
    store_close(pair->leader.store);
    store_close(pair->follower.store);
    if (mem_used(MEM_BLOB) == before) return 0;
    return error_set(error, LOOM_E_STATE,
                     "memory leak: %" PRIu64 " bytes are still allocated after release()",
                     mem_used(MEM_BLOB) - before);
}

/* pair_run() opens the replicas, runs n random calls, and closes the replicas. */
static int pair_run(struct pair *pair, const struct subject *s, uint64_t n, struct error *error)
{
    uint64_t before = mem_used(MEM_BLOB);

    if (pair_open(pair, s, error) != 0) return error->code;
    for (pair->now_ms = CONFORMANCE_NOW_MS; n > 0; n--, pair->now_ms++) {
        const char *fault =
            step_pair(pair, pair->allocations_fail ? random_below(&pair->random, 8) : 0);

        if (fault != NULL) return pair_report(pair, fault, error);
        conformance_progress();
    }
    return close_pair(pair, before, error);
}

static int try_replicas(const struct subject *s, struct error *error)
{
    static struct pair pair;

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
/* A command is unstable if two replicas in one process gave different replies, which is allowed. */
static bool is_unstable[PLUGIN_COMMANDS_MAX];
static FILE *recording;

/* hash_reply() ignores the order of the lines, which may depend on the seed of a hash table. */
static uint64_t hash_reply(const struct reply *reply)
{
    uint64_t sum = 1;

    for (size_t from = reply->start, i = from; i < reply->bytes; i++) {
        if (reply->at[i] != '\n') continue;
        sum += hash_key(reply->at + from, i - from, 0, 0);
        from = i + 1;
    }
    return sum;
}

static const char *execute_reads_twice(struct pair *pair, const struct command *command)
{
    const uint32_t kinds = COMMAND_READ | COMMAND_WRITE | COMMAND_SCRIPT | COMMAND_BLOCKS;

    pair_execute(pair, &pair->leader, command);
    step.reply_hash = 0;
    if ((command->flags & kinds) != COMMAND_READ || command->first_key == 0 || pair->used_random)
        return NULL;
    pair_execute(pair, &pair->follower, command);
    step.reply_hash = hash_reply(&pair->leader.reply);
    is_unstable[pair->drawn] |= step.reply_hash != hash_reply(&pair->follower.reply);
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
        if (hash_reply(&pair->follower.reply) != step.reply_hash)
            return "a read of the same value has a different reply in another process: it must not "
                   "depend on an address, the process id or the system clock";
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
    {"validates damaged values", probe_damaged_input, false},
    {0},
};
