/* These functions validate a descriptor, which is one implementation that a plugin file provides
 * (see loomcache/plugin.h).
 *
 * They check only the static tables: versions, sizes, names, required functions and options. They
 * never call code of the plugin. */
#ifndef CORE_PLUGIN_DESCRIPTOR_H
#define CORE_PLUGIN_DESCRIPTOR_H

#include "core/plugin/registry.h"

/* descriptor_take() validates a descriptor and creates a struct plugin with its kind, name, about,
 * ops, options and instance_bytes.
 * Ownership: *ret is a single MEM_CONFIG allocation, which the caller frees.
 * Errors: LOOM_E_NOMEM, or LOOM_E_CONFIG with a message that does not include the file's name. */
int descriptor_take(const struct loom_descriptor *descriptor, struct plugin **ret,
                    struct error *error);
/* descriptor_function() returns the name of the plugin function with the highest start address
 * between `from` and `address`, or NULL if there is none. It stores that start address in
 * *ret_begin. It is safe to call from a signal handler. */
const char *descriptor_function(const struct plugin *plugin, uintptr_t from, uintptr_t address,
                                uintptr_t *ret_begin);

#endif
