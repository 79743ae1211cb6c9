/* This file implements INFO. Section names are case-insensitive, and each requested section is
 * printed once. */
#include "core/server/cmd_rows.h"
#include "plugins/monitoring/observe.h"

static const struct {
    const char *title; /* The heading, which is also the section's case-insensitive name. */
    bool usual;        /* True if the section is shown when INFO has no arguments. */
} sections[FACTS_SECTIONS] = {
    [FACTS_SERVER] = {"Server", true},
    [FACTS_CLIENTS] = {"Clients", true},
    [FACTS_MEMORY] = {"Memory", true},
    [FACTS_PERSISTENCE] = {"Persistence", true},
    [FACTS_STATS] = {"Stats", true},
    [FACTS_REPLICATION] = {"Replication", true},
    [FACTS_CPU] = {"CPU", true},
    [FACTS_COMMANDSTATS] = {"Commandstats", false},
    [FACTS_ERRORSTATS] = {"Errorstats", true},
    [FACTS_LATENCYSTATS] = {"Latencystats", false},
    [FACTS_CLUSTER] = {"Cluster", true},
    [FACTS_KEYSPACE] = {"Keyspace", true},
    [FACTS_LOOMCACHE] = {"LoomCache", true},
};

static bool is_requested(const struct call *call, enum fact_section section)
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
    struct facts reader = {.server = server_of(call), .info = &text};

    for (enum fact_section i = 0; i < FACTS_SECTIONS; i++) {
        if (!is_requested(call, i)) continue;
        facts_line(&reader, "%s# %s", text.used == 0 ? "" : "\r\n", sections[i].title);
        facts_read(&reader, i);
    }
    text_reply(call, &text);
}
