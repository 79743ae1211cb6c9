/* This file prefetches the values of a command from tiered storage (see fetch.h). */
#include "plugins/internal/tiering/fetch.h"

#include "core/command/transaction.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/command_properties.h"

struct fetching {
    struct store *store;
    uint64_t now_ms;
    int64_t budget_bytes;
    struct fetched fetched;
};

static bool ignores_values(const struct command *command, uint32_t argc,
                           const struct loom_slice *argv)
{
    return (command->properties & LOOM_CMD_NO_VALUE_READ) &&
           !(command_option_flags(command, argc, argv) & LOOM_ARG_READS_VALUE);
}

static void fetch_keys(struct fetching *f, const struct command *command, uint32_t argc,
                       const struct loom_slice *argv, uint8_t db)
{
    struct key_positions positions;
    struct store_key key;

    if (command->first_key == 0 || ignores_values(command, argc, argv) ||
        !command_key_positions(command, argc, argv, &positions))
        return;
    for (uint32_t i = 0; i < positions.n && f->budget_bytes > 0; i++) {
        struct loom_slice name = argv[key_positions_at(&positions, i)];

        if (name.len > STORE_KEY_MAX) continue;
        store_key_make(f->store, name, db, &key);
        enum tier_value value = tier_queue_fetch(&key, &f->budget_bytes, f->now_ms);

        if (value > f->fetched.worst) f->fetched.worst = value;
        f->fetched.n_missing += value != TIER_READY;
    }
}

static void fetch_queued(struct fetching *f, const struct transaction *t)
{
    for (struct transaction_cursor at = {0}; transaction_next(t, &at);)
        if (!at.q->has_reply) fetch_keys(f, at.q->command, at.q->argc, at.q->argv, at.db);
}

struct fetched fetch_call(const struct call *call)
{
    struct fetching f = {call->store, call->now_ms, tier_fetch_budget_bytes(call->store), {0}};
    const struct session *session = call->session;

    if (!session_in_multi(session))
        fetch_keys(&f, call->command, call->argc, call->argv, session->db);
    else if (call_ends_multi(call)) fetch_queued(&f, session->transaction);
    return f.fetched;
}

enum tier_value fetch_ahead(struct store *store, const struct command *command, uint32_t argc,
                            const struct loom_slice *argv, uint8_t db, uint64_t now_ms)
{
    struct fetching f = {store, now_ms, tier_fetch_budget_bytes(store), {0}};

    fetch_keys(&f, command, argc, argv, db);
    if (f.fetched.n_missing > 0) tier_wake_reader(store);
    return f.fetched.worst;
}
