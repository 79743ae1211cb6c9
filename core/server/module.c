/* This file keeps the list of modules and their states, and runs their startup and shutdown steps
 * (see module.h). */
#include "core/server/module.h"

#include "core/base/mem.h"
#include "core/plugin/bundled.h"
#include "core/server/client_ops.h"

const struct module *modules[SERVER_MODULES_MAX + 1];
const struct client_ops *client_slot_ops[CONN_SLOTS];

void modules_collect(void)
{
    uint32_t n = 0, n_slots = 0;

    BUNDLED_EACH (entry) {
        const struct plugin *plugin = bundled_plugin(entry);

        if (plugin == NULL || plugin->kind != PLUGIN_INTERNAL) continue;
        ASSERT(n < SERVER_MODULES_MAX);
        modules[n++] = plugin->ops;
    }
    MODULES_EACH (module) {
        if (module->client == NULL) continue;
        ASSERT(n_slots < CONN_SLOTS);
        module->client->slot = n_slots;
        client_slot_ops[n_slots++] = module->client;
    }
}

const void *service_find(const char *id)
{
    MODULES_EACH (module)
        for (const struct service *s = module->services; s != NULL && s->id != NULL; s++)
            if (strcmp(s->id, id) == 0) return s->table;
    return NULL;
}

int modules_create(struct server *server, struct error *error)
{
    MODULES_EACH (module) {
        void *state = mem_zalloc(MEM_OTHER, module->state_bytes);

        if (state == NULL)
            return error_set(error, LOOM_E_NOMEM, "cannot allocate memory for module %s",
                             module->name);
        ASSERT(server->n_modules < SERVER_MODULES_MAX);
        server->module_states[server->n_modules++] = state;
    }
    return 0;
}

void modules_free(struct server *server)
{
    while (server->n_modules > 0) mem_free(MEM_OTHER, server->module_states[--server->n_modules]);
}

void *module_state(const struct server *server, const struct module *module)
{
    uint32_t i = 0;

    while (i < server->n_modules && modules[i] != module) i++;
    ASSERT(i < server->n_modules);
    return server->module_states[i];
}

int modules_start(struct server *server, enum module_start step, struct error *error)
{
    int rc = 0;

    MODULES_EACH (module)
        if (rc == 0 && module->start[step] != NULL) rc = module->start[step](server, error);
    return rc;
}

void modules_stop(struct server *server, enum module_stop step)
{
    for (uint32_t i = server->n_modules; i-- > 0;)
        if (modules[i]->stop[step] != NULL) modules[i]->stop[step](server);
}
