/* This file implements CLIENT PAUSE and CLIENT UNPAUSE. During a pause, new commands from this
 * node's clients wait in order. Commands that have already started continue, including blocking
 * commands. */
#include "core/command/transaction.h"
#include "core/server/conn_requests.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/admin/introspect_traits.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/scripting/api.h"

#define WRITE_FLAGS (COMMAND_WRITE | COMMAND_PUBLISHES)

static struct pause *pause_of(const struct server *server) { return &admin_of(server)->pause; }

/* pause_set() starts, extends or ends a pause. An active pause is never shortened or weakened
 * unless force is set. If until_ms is 0, the pause ends when force is set or its deadline has
 * passed. */
static void pause_set(struct server *server, uint64_t until_ms, bool all, bool force)
{
    struct pause *pause = pause_of(server);

    pthread_mutex_lock(&pause->lock);
    uint64_t old_ms = LOAD_RELAXED(server->paused_until_ms);

    if (old_ms > clock_boot_ms() && !force) {
        all |= pause->all;
        if (until_ms < old_ms) until_ms = old_ms;
    }
    STORE_RELAXED(pause->all, all);
    STORE_RELAXED(server->paused_until_ms, until_ms);
    server_enable_filter(server, &pause_filter, until_ms != 0);
    pthread_mutex_unlock(&pause->lock);
    if (until_ms == 0) requests_wake(server);
}

void pause_tick(struct server *server, uint64_t every_ms)
{
    (void)every_ms;
    if (LOAD_RELAXED(server->paused_until_ms) != 0) pause_set(server, 0, false, false);
}

/* pause_is_write() returns true for a command that waits during CLIENT PAUSE WRITE. As in Redis,
 * PFCOUNT is one, and a change of the script cache is not. */
static bool pause_is_write(const struct call *call, const struct command *command,
                           const struct loom_slice *argv)
{
    const struct scripting_api *scripting = service_find(SERVICE_SCRIPTING);

    if (!(command->flags & WRITE_FLAGS)) return traits_has_flag(command, "may_replicate", false);
    if (slice_begins(slice_of_text(command->name), "script|")) return false;
    return !(command->flags & COMMAND_SCRIPT) || scripting == NULL ||
           !scripting->declares_no_writes(server_of(call), argv, call->now_ms);
}

static bool pause_call_is_write(const struct call *call)
{
    if (!call_ends_multi(call)) return pause_is_write(call, call->command, call->argv);
    for (const struct queued *q = call->session->transaction->first; q != NULL; q = q->next)
        if (pause_is_write(call, q->command, q->argv)) return true;
    return false;
}

static bool pause_admits(struct call *call, bool again)
{
    const struct server *server = server_of(call);
    uint64_t until_ms = LOAD_RELAXED(server->paused_until_ms);

    if (until_ms == 0 || again || clock_boot_ms() >= until_ms || LOAD_RELAXED(server->stopping))
        return true;
    if (LOAD_RELAXED(pause_of(server)->all) || pause_call_is_write(call)) return false;
    uint32_t flags = call->command->flags | transaction_flags(call->session);

    call->keeps_expired = (flags & (COMMAND_READ | COMMAND_WRITE | COMMAND_ADMIN)) == COMMAND_READ;
    return true;
}

void client_pause(struct call *call)
{
    bool all = call->argc == 3 || slice_is(call->argv[3], "all");
    int64_t ms;

    if (call->argc > 4) {
        call_error(call,
                   "unknown subcommand or wrong number of arguments for '%.*s'. Try CLIENT HELP.",
                   CMD_SHOWN(call->argv[1], 128));
    } else if (!all && !slice_is(call->argv[3], "write")) {
        call_error(call, "CLIENT PAUSE mode must be WRITE or ALL");
    } else if (call_timeout(call, 2, &ms)) {
        pause_set(server_of(call), clock_boot_ms() + (uint64_t)ms, all, false);
        reply_ok(call->reply);
    }
}

void client_unpause(struct call *call)
{
    pause_set(server_of(call), 0, false, true);
    reply_ok(call->reply);
}

const struct command_filter pause_filter = {.before = pause_admits};
