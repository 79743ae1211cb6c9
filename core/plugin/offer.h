/* offer.h - is what a shared object offers something that may be called?
 *
 * Only what a table can show: versions, sizes, names, functions that are there or not, options.
 * Nothing of the plugin is called here.
 */
#ifndef CORE_PLUGIN_OFFER_H
#define CORE_PLUGIN_OFFER_H

#include "core/plugin/registry.h"

/* offer_take - a plugin with kind, name, about, ops, options and instance_bytes, in one allocation
 * of MEM_CONFIG.  LOOM_E_CONFIG with a sentence that goes on after the file's name: "offers
 * loom.eviction/2, this host ..."; LOOM_E_NOMEM. */
int offer_take(const struct loom_offer *offer, struct plugin **ret, struct error *error);
/* offer_function - the name of the plugin's function that begins last at or before this address,
 * and not before `from`; NULL: none does.  Safe in a signal's handler. */
const char *offer_function(const struct plugin *plugin, uintptr_t from, uintptr_t address,
                           uintptr_t *ret_begin);

#endif
