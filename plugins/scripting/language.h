/* language.h - the languages that modules and plugins bring (loomcache/script.h), by name.
 *
 * Thread: they are added before threads start; the rest is [any-thread].
 */
#ifndef PLUGINS_SCRIPTING_LANGUAGE_H
#define PLUGINS_SCRIPTING_LANGUAGE_H

#include "plugins/scripting/script.h"

struct language {
    const struct loom_language *ops;
    uint8_t set; /* epoch.h */
};

/* language_register - *ops is static.  LOOM_E_INVALID: it is not sound, or its name is taken;
 * LOOM_E_LIMIT. */
int language_register(const struct loom_language *ops, uint8_t set);
/* language_find - in any case.  NULL: unknown, or its plugin is not in force. */
const struct language *language_find(struct slice name, const struct epochs *epochs);

/* language_run - one reply; with terms.only_compiles none but an error.  false: it was not begun,
 * or not compiled.  How it ended is not told: that may depend on the room for the reply, which is a
 * node's own. */
bool language_run(const struct language *language, struct call *call,
                  const struct loom_source *source, struct script_terms terms);

uint64_t languages_cached_bytes(void);
void languages_drop_caches(void);

#endif
