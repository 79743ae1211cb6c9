/* info.c - INFO: the facts of the sections that are asked for, in any case, each once. */
#include "core/server/cmd_rows.h"
#include "modules/observe/observe.h"

static const struct {
    const char *name, *title;
    bool usual; /* shown when no section is named */
} sections[FACTS_SECTIONS] = {
    [FACTS_SERVER] = {"server", "Server", true},
    [FACTS_CLIENTS] = {"clients", "Clients", true},
    [FACTS_MEMORY] = {"memory", "Memory", true},
    [FACTS_PERSISTENCE] = {"persistence", "Persistence", true},
    [FACTS_STATS] = {"stats", "Stats", true},
    [FACTS_REPLICATION] = {"replication", "Replication", true},
    [FACTS_CPU] = {"cpu", "CPU", true},
    [FACTS_COMMANDSTATS] = {"commandstats", "Commandstats", false},
    [FACTS_ERRORSTATS] = {"errorstats", "Errorstats", true},
    [FACTS_LATENCYSTATS] = {"latencystats", "Latencystats", false},
    [FACTS_CLUSTER] = {"cluster", "Cluster", true},
    [FACTS_KEYSPACE] = {"keyspace", "Keyspace", true},
    [FACTS_LOOMCACHE] = {"loomcache", "LoomCache", true},
};

static bool is_asked_for(const struct call *call, enum fact_section section)
{
    for (uint32_t i = 1; i < call->argc; i++) {
        if (slice_is(call->argv[i], sections[section].name)) return true;
        if (slice_is(call->argv[i], "all") || slice_is(call->argv[i], "everything")) return true;
        if (slice_is(call->argv[i], "default") && sections[section].usual) return true;
    }
    return call->argc == 1 && sections[section].usual;
}

void info_run(struct call *call)
{
    struct text text = {0};
    struct facts facts = {.server = server_of(call), .info = &text};

    for (enum fact_section i = 0; i < FACTS_SECTIONS; i++) {
        if (!is_asked_for(call, i)) continue;
        facts_line(&facts, "%s# %s", text.used == 0 ? "" : "\r\n", sections[i].title);
        facts_read(&facts, i);
    }
    text_reply(call, &text);
}
