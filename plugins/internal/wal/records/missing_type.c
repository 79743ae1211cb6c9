/* This file explains why no loaded data type can read a stored value (see missing_type.h). */
#include "plugins/internal/wal/records/missing_type.h"

#include <stdio.h>

#include "core/command/command.h"
#include "core/plugin/bundled.h"
#include "core/store/types.h"

#define HOW_TO_REMOVE                                                                              \
    "To do without the type, start with its plugin, delete its keys, wait until expired keys "     \
    "have been removed, and run SAVE on every node (BGREWRITEAOF under the launcher)"

static int missing_bundled_error(const struct bundled_entry *entry, struct error *error)
{
    bool is_replaced = epoch_set_find(slice_of_text(entry->name)) >= 0;

    return error_set(
        error, LOOM_E_CONFIG,
        "missing data type: a value of type %s needs the bundled plugin %s (%s), which "
        "is %s. Remove %s from [plugins] disable%s. " HOW_TO_REMOVE,
        entry->type, entry->name, entry->file,
        is_replaced ? "replaced by a third-party plugin" : "disabled", entry->name,
        is_replaced ? " and [plugins] commands" : "");
}

int missing_type_error(struct loom_slice id, uint8_t version, struct error *error)
{
    const struct loom_type *type = types_find_id(id);
    char text[TYPES_ID_MAX + 1];

    if (type != NULL)
        return error_set(error, LOOM_E_CONFIG,
                         "unsupported version of a data type: a value of type %s has version %u, "
                         "which the loaded version %u cannot read. Use the build that wrote it",
                         type->name, version, type->version);
    BUNDLED_EACH (entry)
        if (bundled_is_left_out(entry) && entry->type != NULL && slice_equal_text(id, entry->type))
            return missing_bundled_error(entry, error);
    snprintf(text, sizeof text, "%.*s", CMD_SHOWN(id, TYPES_ID_MAX));
    return error_set(error, LOOM_E_CONFIG,
                     "missing data type: no loaded plugin reads a value of type %s. Add the plugin "
                     "that wrote it to [plugins] commands. " HOW_TO_REMOVE,
                     PRINTABLE(sizeof text + 4, text));
}
