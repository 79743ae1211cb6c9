/* module.c - what the module "scripting" hands to the server. */
#include "core/server/module.h"

#include "core/replica/cluster.h"
#include "modules/scripting/scripting.h"

extern const struct module scripting_module;

struct catalog *catalog_of(const struct server *server)
{
    return module_state(server, &scripting_module);
}

static int scripting_attach(struct server *server, struct error *error)
{
    (void)error;
    if (server->cluster != NULL)
        cluster_listen(server->cluster, BROADCAST_SCRIPT, script_heard, catalog_of(server));
    return 0;
}

static void scripting_close(struct server *server)
{
    catalog_clear(catalog_of(server));
    engines_close();
}

static void scripting_memory_facts(struct facts *f)
{
    const struct catalog *c = catalog_of(f->server);

    FACT(f, "used_memory_lua", engines_bytes(),
         GAUGE("loomcache_script_image_bytes",
               "Compiled scripts that are kept for their next run."));
    FACT(f, "used_memory_scripts", METRIC_READ(c->bytes),
         GAUGE("loomcache_script_text_bytes", "Scripts that are known by their SHA-1."));
    FACT(f, "number_of_cached_scripts",
         METRIC_READ(c->n[CATALOG_EVAL]) + METRIC_READ(c->n[CATALOG_LOAD]));
}

static void scripting_stats_facts(struct facts *f)
{
    FACT(f, "evicted_scripts", METRIC_READ(catalog_of(f->server)->n_evicted));
}

const struct module scripting_module = {
    .name = "scripting",
    .state_bytes = sizeof(struct catalog),
    .commands = (const struct command *const[]){command_rows_eval, command_rows_script, NULL},
    .facts =
        (const struct fact_source[]){{.section = FACTS_MEMORY, .state = scripting_memory_facts},
                                     {.section = FACTS_STATS, .state = scripting_stats_facts},
                                     {0}},
    .start = {[MODULE_ATTACH] = scripting_attach},
    .stop = {[MODULE_CLOSE] = scripting_close},
};
