/* This file implements INFO. Section names are case-insensitive, and each requested section is
 * printed once. */
#include "core/server/cmd_defs.h"
#include "plugins/internal/cluster/client_view_api.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/monitoring/monitoring.h"

static const struct {
    const char *title; /* The heading, which is also the section's case-insensitive name. */
    bool usual;        /* True if the section is shown when INFO has no arguments. */
} sections[STATISTICS_SECTIONS] = {
    [STATISTICS_SERVER] = {"Server", true},
    [STATISTICS_CLIENTS] = {"Clients", true},
    [STATISTICS_MEMORY] = {"Memory", true},
    [STATISTICS_PERSISTENCE] = {"Persistence", true},
    [STATISTICS_STATS] = {"Stats", true},
    [STATISTICS_REPLICATION] = {"Replication", true},
    [STATISTICS_SENTINEL] = {"Sentinel", true},
    [STATISTICS_CPU] = {"CPU", true},
    [STATISTICS_MODULES] = {"Modules", true},
    [STATISTICS_COMMANDSTATS] = {"Commandstats", false},
    [STATISTICS_ERRORSTATS] = {"Errorstats", true},
    [STATISTICS_LATENCYSTATS] = {"Latencystats", false},
    [STATISTICS_CLUSTER] = {"Cluster", true},
    [STATISTICS_KEYSPACE] = {"Keyspace", true},
    [STATISTICS_HOTKEYS] = {"Hotkeys", false},
    [STATISTICS_LOOMCACHE] = {"LoomCache", true},
};

static bool is_requested(const struct call *call, enum statistics_section section)
{
    for (uint32_t i = 1; i < call->argc; i++) {
        if (slice_is(call->argv[i], sections[section].title)) return true;
        if (slice_is(call->argv[i], "all") || slice_is(call->argv[i], "everything")) return true;
        if (slice_is(call->argv[i], "default") && sections[section].usual) return true;
    }
    return call->argc == 1 && sections[section].usual;
}

void info_run(struct call *call)
{
    struct text text = {0};
    struct statistics_reader reader = {.server = server_of(call), .info = &text, .call = call};
    /* A Sentinel has its own section in place of the one on replication. */
    enum statistics_section omitted = client_view_mode(call) == CLIENT_MODE_SENTINEL
                                          ? STATISTICS_REPLICATION
                                          : STATISTICS_SENTINEL;

    for (enum statistics_section i = 0; i < STATISTICS_SECTIONS; i++) {
        if (i == omitted || !is_requested(call, i)) continue;
        statistics_line(&reader, "%s# %s", text.used == 0 ? "" : "\r\n", sections[i].title);
        statistics_read(&reader, i);
    }
    text_reply(call, &text);
}
