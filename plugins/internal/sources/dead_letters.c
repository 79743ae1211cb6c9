/* This file appends to the dead-letter stream, and implements the commands with which loomctl
 * retries, discards and restores writes. */
#include <inttypes.h>

#include "core/base/mem.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/sources/backlog.h"
#include "plugins/internal/sources/cached.h"
#include "plugins/internal/sources/cmd_source.h"
#include "plugins/internal/sources/command_keys.h"
#include "plugins/internal/sources/reserve.h"

/* An empty stream takes a letter of any size. */
static bool letter_fits(const struct store_key *stream, size_t bytes)
{
    const loom_entry *e = partition_find(stream, STORE_PEEK);

    return e == NULL || entry_charge(e) + bytes <= LOAD_RELAXED(sources.letters_max_bytes);
}

static struct store_key seal_key(const struct call *call)
{
    struct store_key seal;

    store_key_make(call->store, slice_of_text(SOURCE_STATE_SEAL), call->session->db, &seal);
    return seal;
}

static bool is_sealed(const struct store_key *seal)
{
    return state_kind_of_entry(partition_find(seal, STORE_PEEK)) == STATE_SEAL;
}

/* run_sealed() runs a command that creates or extends the stream, and seals a new one. Unless the
 * command replaces it, a key of an application causes LOOM_E_STATE. */
static int run_sealed(const struct call *call, uint32_t argc, const struct loom_slice *argv,
                      bool replaces)
{
    const struct store_key seal = seal_key(call);

    if (is_sealed(&seal)) return run_on_key(call, call->keys, argc, argv, NULL);
    if (!replaces && partition_find(call->keys, STORE_PEEK) != NULL) return LOOM_E_STATE;
    int rc = state_put(&seal, slice_of("", 0), 0);

    if (rc == 0 && (rc = run_on_key(call, call->keys, argc, argv, NULL)) != 0) state_remove(&seal);
    return rc;
}

void verb_letter(const struct source_call *c)
{
    struct call *call = c->call;
    bool has_value = call->argc > SOURCE_CALL_ARGS + 1;
    struct loom_slice error = c->text, outcome = slice_cut(&error, ' ');
    struct state_owner owner;

    if (call->argc == SOURCE_CALL_ARGS ||
        !state_key_parse(call->argv[SOURCE_CALL_ARGS], STATE_PENDING, &owner)) {
        call_error(call, "the leader of the stream lacks the section");
        return;
    }
    const struct loom_slice value = has_value ? call->argv[SOURCE_CALL_ARGS + 1] : slice_of("", 0);
    /* clang-format off */
    const struct loom_slice argv[] = {
        slice_of_text("xadd"), c->name, slice_of_text("*"),
        slice_of_text("source"), slice_of_text(owner.source->name),
        slice_of_text("key"), owner.key,
        slice_of_text("outcome"), outcome,
        slice_of_text("error"), error,
        slice_of_text("version"), call->argv[4],
        slice_of_text("record"), call->argv[SOURCE_CALL_ARGS],
        slice_of_text("value"), value};
    /* clang-format on */
    uint32_t argc = sizeof argv / sizeof *argv - (has_value ? 0 : 2);
    int rc = letter_fits(c->key, value.len + 2 * owner.key.len + c->text.len)
                 ? run_sealed(call, argc, argv, false)
                 : LOOM_E_LIMIT;

    if (rc == LOOM_E_LIMIT) call_error(call, "the stream is full. Run loomctl source list");
    else if (rc == LOOM_E_UNSUPPORTED) call_error(call, "streams are disabled. Enable them");
    else if (rc == LOOM_E_STATE) call_error(call, RESERVE_OCCUPIED, sources.state_db);
    else verb_reply(c, rc, "OK");
}

/* ---- the commands of operators --------------------------------------------------------------- */

/* The write keeps its version, so the database ignores it if the row has been written since. */
static void run_requeue(struct call *call)
{
    struct pending_write write = {.flags = PENDING_UNVERIFIED};
    struct state_owner owner;
    struct store_key key;
    int rc;

    if (call->argc > 3) write.value = slice_of(call->argv[3].data, call->argv[3].len);
    if (call->argc > 4 || !bytes_to_u64(call->argv[2], &write.version) || write.version == 0 ||
        write.version / VERSIONS_PER_MS > call->now_ms) {
        call_error(call, "expected the record, the version and the value of a dead letter");
    } else if (call->session->db != sources.state_db ||
               !state_key_parse(call->argv[1], STATE_PENDING, &owner) ||
               !owner.source->env.stores) {
        call_error(call, "no section of the leader can write this record of database %u",
                   sources.state_db);
    } else if (reserve_is_still_occupied()) {
        call_error(call, RESERVE_OCCUPIED, sources.state_db);
    } else if (partition_find(call->keys, STORE_PEEK) != NULL) {
        call_error(call, "a later write of this key is pending");
    } else if (!backlog_has_space(owner.source, write.value.len)) {
        reply_error(call->reply, "TRYAGAIN the backlog of source %s is full", owner.source->name);
    } else if ((rc = pending_write_put(call->keys, &write)) != 0) {
        call_failed(call, rc);
    } else {
        store_key_make(call->store, owner.key, owner.db, &key);
        if (key.slot == call->keys->slot && !owner.is_former) cached_drop(owner.source, &key);
        backlog_note_written(owner.source, call->keys, write.version);
        reply_ok(call->reply);
    }
}

static void run_queued(struct call *call)
{
    struct pending_write write = {0};
    struct value_view view = {0};
    int rc = call->session->db == sources.state_db && state_kind_of(call->argv[1]) == STATE_PENDING
                 ? pending_write_get(call->keys, &write, &view)
                 : 0;

    if (rc < 0) call_failed(call, rc);
    else reply_int(call->reply, rc == 1 ? (int64_t)write.version : 0);
    value_release(&view);
}

/* remove_letters() also removes a seal that has no letters, whatever has the name of its stream, so
 * that an operator can always free the database. */
static int remove_letters(struct call *call, const struct store_key *seal, int64_t *ret_n)
{
    const struct loom_slice length[] = {slice_of_text("xlen"), call->argv[1]};
    int64_t n_letters = 0;
    int rc = run_on_key(call, call->keys, 2, length, &n_letters);

    if (rc == LOOM_E_INVALID) rc = 0, n_letters = 0; /* The key has another type. */
    if (rc == 0 && n_letters > 0) {
        struct loom_slice *argv = mem_alloc(MEM_BUFFER, call->argc * sizeof *argv);

        if (argv == NULL) return LOOM_E_NOMEM;
        memcpy(argv, call->argv, call->argc * sizeof *argv);
        argv[0] = slice_of_text("xdel");
        rc = run_on_key(call, call->keys, call->argc, argv, ret_n);
        mem_free(MEM_BUFFER, argv);
    }
    if (rc != 0 || *ret_n < n_letters) return rc;
    state_remove(call->keys);
    state_remove(seal);
    return 0;
}

static void run_discard_letters(struct call *call)
{
    const struct store_key seal = seal_key(call);
    int64_t n_removed = 0;
    int rc = 0;

    if (state_kind_of(call->argv[1]) != STATE_LETTERS) rc = LOOM_E_INVALID;
    else if (is_sealed(&seal)) rc = remove_letters(call, &seal, &n_removed);
    else if (call->session->db != sources.state_db) rc = LOOM_E_INVALID;
    else if (partition_find(call->keys, STORE_PEEK) != NULL) rc = LOOM_E_STATE;
    if (rc == LOOM_E_INVALID)
        call_error(call, "expected the key " STATE_LETTERS_KEY " of database %u, and stream IDs",
                   sources.state_db);
    else if (rc == LOOM_E_STATE) call_error(call, RESERVE_OCCUPIED, sources.state_db);
    else if (rc != 0) call_failed(call, rc);
    else reply_int(call->reply, n_removed);
}

/* adopt_letters() takes a payload of LOOM.RESTORE. The stream gets its seal in the same command,
 * because a client could change it between two commands. */
static int adopt_letters(const struct call *call)
{
    bool continues = call->argc == 4;
    const struct store_key seal = seal_key(call);
    const struct loom_slice argv[] = {slice_of_text("loom.restore"), call->argv[1],
                                      slice_of_text("0"), call->argv[2],
                                      slice_of_text(continues ? "append" : "replace")};

    if (call->argc > 4 || (continues && (!slice_is(call->argv[3], "append") || !is_sealed(&seal))))
        return LOOM_E_INVALID;
    return run_sealed(call, sizeof argv / sizeof *argv, argv, true);
}

/* adopt_write() can be repeated, but returns LOOM_E_BUSY instead of replacing another write. */
static int adopt_write(const struct call *call)
{
    struct pending_write write, old;
    struct value_view view;

    if (call->argc > 3 || state_kind_of(call->argv[1]) != STATE_PENDING ||
        !pending_write_parse(call->argv[2], &write))
        return LOOM_E_INVALID;
    int rc = pending_write_get(call->keys, &old, &view);

    value_release(&view);
    if (rc == 1) return old.version == write.version ? 0 : LOOM_E_BUSY;
    return rc < 0 ? rc : state_put(call->keys, call->argv[2], 0);
}

/* run_adopt() accepts any database, because the backup may have another state database. */
static void run_adopt(struct call *call)
{
    if (!reserve_prepare_adoption()) {
        reply_error(call->reply, "TRYAGAIN the node is preparing to protect the state of sources");
        return;
    }
    int rc =
        state_kind_of(call->argv[1]) == STATE_LETTERS ? adopt_letters(call) : adopt_write(call);

    if (rc == 0) reserve_note_state(call->store, call->session->db);
    if (rc == LOOM_E_INVALID)
        call_error(call, "expected the name and the value of a source's record in a backup");
    else if (rc == LOOM_E_BUSY)
        call_error(call, "this key holds a write that has not reached its source yet. Wait until "
                         "the backlog is empty");
    else if (rc == LOOM_E_STATE) call_error(call, RESERVE_OCCUPIED, call->session->db);
    else if (rc < 0) call_failed(call, rc);
    else reply_ok(call->reply);
}

static void remove_if_stranded(void *n_removed, const struct store_key *key)
{
    if (state_kind_of(name_of_key(key)) != STATE_PENDING) return;
    const struct source *source = state_source_of(name_of_key(key));

    if (source == NULL || !source->env.stores) *(int64_t *)n_removed += state_remove(key);
}

static void run_abandon(struct call *call)
{
    int64_t n_removed = 0;
    int rc = 0;

    for (uint32_t i = call_first(call); rc == 0 && i < call_end(call); i++) {
        uint64_t cursor = 0;

        do
            rc = state_scan(store_partition(call->store, i), sources.state_db, &cursor,
                            remove_if_stranded, &n_removed);
        while (rc == 0 && cursor != 0);
    }
    if (rc != 0) call_failed(call, rc);
    else reply_int(call->reply, n_removed);
}

/* COMMAND_ADMIN would write the values to the audit log. */
#define OPERATOR (COMMAND_WRITE | COMMAND_NO_MULTI | COMMAND_NO_SCRIPT)
#define OPERATOR_ACL(equivalents)                                                                  \
    .acl.categories = LOOM_CATEGORY_ADMIN, .acl.redis_commands = equivalents
/* A record names a key of any database, so the user needs all keys and all databases. */
#define RECORD_KEY CMD_KEYS(1, 1, 1), .shape = SHAPE_ALL_DBS

const struct command sources_commands[] = {
    CMD_DEF("loom.requeue", run_requeue, -3, OPERATOR, "server", "1.0.0", "record version [value]",
            "Makes a dead letter of a source a pending write again, for loomctl source retry.",
            RECORD_KEY, LOOM_PERMS(LOOM_PERM_WRITE), OPERATOR_ACL("set del"),
            .properties = LOOM_CMD_NO_VALUE_READ | LOOM_CMD_NO_LOAD),
    CMD_DEF("loom.queued", run_queued, 2, COMMAND_READ | COMMAND_NO_MULTI | COMMAND_NO_SCRIPT,
            "server", "1.0.0", "record",
            "Returns the version of a source's pending write, or 0, for loomctl source retry.",
            RECORD_KEY, LOOM_PERMS(LOOM_PERM_READ), OPERATOR_ACL("")),
    CMD_DEF("loom.adopt", run_adopt, -3, OPERATOR | COMMAND_GROWS, "server", "1.0.0",
            "record value [APPEND]",
            "Creates the state of a source from a record of a backup, for loomctl restore.",
            RECORD_KEY, LOOM_PERMS(LOOM_PERM_WRITE), OPERATOR_ACL("set del"),
            .properties = LOOM_CMD_NO_VALUE_READ | LOOM_CMD_NO_LOAD),
    CMD_DEF("loom.discard", run_discard_letters, -3, OPERATOR, "server", "1.0.0", "key id [id ...]",
            "Removes dead letters of sources, for loomctl source discard.", CMD_KEYS(1, 1, 1),
            LOOM_PERMS(LOOM_PERM_WRITE), OPERATOR_ACL(""),
            .properties = LOOM_CMD_NO_VALUE_READ | LOOM_CMD_NO_LOAD),
    CMD_DEF("loom.abandon", run_abandon, 1, OPERATOR | COMMAND_ALL_KEYS, "server", "1.0.0", "",
            "Removes the pending writes of sources whose section is missing or cannot write.",
            .shape = SHAPE_ALL_DBS, OPERATOR_ACL(""), CMD_SPLIT(ALL_GROUPS, NUMBERS)),
    {.name = NULL},
};
