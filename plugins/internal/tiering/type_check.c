/* This file refuses a warm start that needs the data type of a disabled or replaced plugin.
 *
 * The backend identifies the type of a value only by its position in the previous run's list of
 * types. So a value of any type other than string needs all types of that list. */
#include <stdio.h>

#include "core/command/command_api.h"
#include "core/plugin/bundled.h"
#include "core/store/types.h"
#include "plugins/common/rdb.h"
#include "plugins/internal/tiering/tiering.h"

/* lacks_bundled_type() returns true if a bundled data type is missing or replaced. */
static bool lacks_bundled_type(void)
{
    for (unsigned byte = 0; byte <= UINT8_MAX; byte++) {
        const char *name = rdb_type_name(slice_of(&(char){(char)byte}, 1));

        if (name == NULL) continue;
        const struct loom_type *type = types_find(slice_of_text(name));

        if (type == NULL || command_api_set_of_type(type) != EPOCH_OWN_SET) return true;
    }
    return false;
}

static void list_missing_plugins(char *ret, size_t capacity)
{
    size_t n = 0;

    *ret = '\0';
    BUNDLED_EACH (entry)
        if (n < capacity && entry->type != NULL && bundled_is_left_out(entry))
            n += (size_t)snprintf(ret + n, capacity - n, "%s%s (%s)", n > 0 ? ", " : "",
                                  entry->name, entry->file);
}

/* backend_directory() returns the backend's "dir" option, or the backend's name if it has no such
 * option. */
static const char *backend_directory(const struct config *config)
{
    char name[CONFIG_NAME_MAX];

    snprintf(name, sizeof name, "storage.%s.dir", config->storage.backend);
    const struct config_key *key = config_find(config, name);

    return key != NULL ? key->text : config->storage.backend;
}

int tiering_check_types(void *server, struct error *error)
{
    const struct config *config = ((struct server *)server)->config;
    char plugins[170];

    if (!lacks_bundled_type()) return 0;
    list_missing_plugins(plugins, sizeof plugins);
    return error_set(error, LOOM_E_CONFIG,
                     "warm start refused: storage directory %.120s needs the data types of its "
                     "last run, but these plugins are disabled or replaced: %s. Restore [plugins] "
                     "disable and commands, or empty the directory. No value was changed",
                     backend_directory(config), plugins);
}
