/* This file keeps the commands of a script within the keys that the script covers: those of the
 * whole store, of one group, or of the groups that a node in cache mode owns. A command that would
 * see only a part of a database fails, except that a cluster client asks each node for its part. */
#include <stdio.h>
#include <string.h>

#include "core/store/logged.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/scripting/script.h"

static bool covers_all(const struct call *call)
{
    return call_end(call) - call_first(call) == store_n_partitions(call->store) &&
           !script_covers_node();
}

/* ---- the counter of scripts that a split would break ----------------------------------------- */

static bool is_declared_slot(const struct call *script, uint16_t slot)
{
    struct key_positions positions;

    command_key_positions(script->command, script->argc, script->argv, &positions);
    for (uint32_t i = 0; i < positions.n; i++) {
        struct loom_slice name = script->argv[key_positions_at(&positions, i)];

        if (store_slot(script->store, name, script->session->db) == slot) return true;
    }
    return false;
}

/* note_slot() counts a script once if it uses a slot that it did not declare, because that slot may
 * be in another Raft group after a split. HASH_SLOTS stands for all slots of the database. */
static void note_slot(struct script_run *run, uint16_t slot)
{
    const struct call *script = run->api_call.call;
    uint8_t db = run->session.db;

    if (script->n_partitions == 0 || run->has_left_slots || run->known_slot == slot + 1) return;
    if ((store_unsharded(script->store) >> db & 1) ? db == script->session->db
                                                   : is_declared_slot(script, slot)) {
        run->known_slot = slot + 1;
        return;
    }
    run->has_left_slots = true;
    call_note_cross_slot(script, script->store, db);
}

/* ---- keys ------------------------------------------------------------------------------------ */

/* chooses_group() returns true if the script's next key decides where it runs. */
static bool chooses_group(const struct script_run *run)
{
    const struct call *script = run->api_call.call;
    struct key_positions declared;

    if (script_scope == NULL || script_scope->has_group || script_covers_node()) return false;
    script_scope->has_group = true;
    command_key_positions(script->command, script->argc, script->argv, &declared);
    return declared.n == 0;
}

/* use_slot() returns true if the script covers a slot. If not, it may have been moved. */
static bool use_slot(struct script_run *run, const struct call *call, uint16_t slot)
{
    bool is_covered = call_covers(call, store_partition_of_slot(call->store, slot));

    if (script_is_preview()) {
        if (is_covered || !script_move(run, SCRIPT_NEEDS_SLOT, slot)) script_stop(run, UNIT_RUNS);
        return false;
    }
    if (!chooses_group(run)) note_slot(run, slot);
    else if (is_covered) run->known_slot = slot + 1;
    else script_move(run, SCRIPT_NEEDS_SLOT, slot);
    return is_covered;
}

static const char *non_local_error(void)
{
    if (script_covers_node())
        return "Script attempted to access a non local key in a cluster node. Declare it in KEYS";
    return "Script attempted to access a non local key: it is in another Raft group than the "
           "script's KEYS, first key or transaction. Give the keys the same {hash tag}, or use a "
           "database with the setting sharded = false";
}

/* ---- whole databases ------------------------------------------------------------------------- */

static const char *partial_error(struct script_run *run, const struct call *call)
{
    bool is_cache_mode = !store_logged(call->store);

    snprintf(
        run->refusal, sizeof run->refusal,
        "Script attempted to run '%s' on a part of database %u, which is sharded. Send the "
        "command outside of a script, or use an empty database with the setting sharded = false%s",
        call->command->name, call->session->db,
        is_cache_mode ? ". A cluster client can instead send the script without keys to every "
                        "node, with cluster.routing = redirect"
                      : "");
    return run->refusal;
}

/* pattern_of() returns the pattern of KEYS or SCAN, or an empty slice. */
static struct loom_slice pattern_of(const struct call *call)
{
    uint32_t at =
        call->command->properties & PROPERTY_MATCHES_KEYS
            ? 1
            : command_option_value(call->command, call->argc, call->argv, ARG_MATCHES_KEYS);

    return at != 0 ? call->argv[at] : (struct loom_slice){0};
}

/* has_literal_tag() returns true if all keys that match a pattern have the pattern's hash tag. */
static bool has_literal_tag(struct loom_slice pattern)
{
    size_t open = SIZE_MAX;

    for (size_t i = 0; i < pattern.len && memchr("*?[\\", pattern.data[i], 4) == NULL; i++) {
        if (pattern.data[i] == '{' && open == SIZE_MAX) open = i;
        else if (pattern.data[i] == '}' && open != SIZE_MAX) return i > open + 1;
    }
    return false;
}

static const char *check_whole_db(struct script_run *run, const struct call *call)
{
    uint8_t db = call->session->db;
    enum command_shape shape = call->command->shape;
    struct loom_slice pattern = pattern_of(call);

    if (shape != SHAPE_ALL_DBS && shape != SHAPE_TWO_DBS &&
        (store_unsharded(call->store) >> db & 1))
        return use_slot(run, call, STORE_UNSHARDED_SLOT(db)) ? NULL : non_local_error();
    if (!script_covers_node() && has_literal_tag(pattern))
        return use_slot(run, call, store_slot(call->store, pattern, db)) ? NULL : non_local_error();
    note_slot(run, HASH_SLOTS);
    if (covers_all(call)) return NULL;
    if (shape == SHAPE_TWO_DBS)
        return "SWAPDB is not supported in a cluster with more than one Raft group";
    if (script_covers_node()) return NULL;
    if (shape != SHAPE_ALL_DBS) return partial_error(run, call);
    return "Script attempted to flush only one of several groups. Send FLUSHALL outside of a "
           "script, or use FLUSHDB in a database with the setting sharded = false";
}

const char *script_check_keys(struct script_run *run, struct call *call)
{
    struct executor *x = call->executor;
    struct key_positions positions;

    if (!command_key_positions(call->command, call->argc, call->argv, &positions) ||
        positions.n > LOOM_SCRIPT_ARGS)
        return "syntax error";
    if (!executor_keys(x, positions.n)) return script_stop(run, UNIT_NOMEM), "out of memory";
    bool needs_db = call->command->first_key == 0 && (call->command->flags & COMMAND_ROUTED);

    call->keys = x->keys;
    call->n_keys = positions.n;
    if ((needs_db || positions.n > 0) && (store_mismatched(call->store) >> call->session->db & 1) &&
        !covers_all(call))
        return "Script attempted to access a database for which the nodes have different values of "
               "the setting 'sharded'";
    if (needs_db) return check_whole_db(run, call);
    for (uint32_t i = 0; i < positions.n; i++) {
        struct loom_slice name = call->argv[key_positions_at(&positions, i)];

        if (name.len > STORE_KEY_MAX) return "key is too long";
        store_key_make(call->store, name, call->session->db, &x->keys[i]);
        if (!use_slot(run, call, x->keys[i].slot)) return non_local_error();
    }
    return NULL;
}
