/* This header declares the registry of the script languages that modules and plugins provide
 * (loomcache/script.h).
 *
 * Thread: languages are registered before other threads start. Any thread may call the other
 * functions. */
#ifndef PLUGINS_INTERNAL_SCRIPTING_LANGUAGE_H
#define PLUGINS_INTERNAL_SCRIPTING_LANGUAGE_H

#include "plugins/internal/scripting/script.h"

struct language {
    const struct loom_language *ops;
    uint8_t set; /* The command set (epoch.h) of the plugin that provides the language. */
};

/* language_register() adds a language. *ops must have static lifetime.
 * Errors: LOOM_E_INVALID if *ops is invalid or its name is in use, or LOOM_E_LIMIT if the registry
 * is full. */
int language_register(const struct loom_language *ops, uint8_t set);
/* language_find() looks up a language by name, ignoring case. It returns NULL if the language is
 * unknown or its plugin is not active in `epochs`. */
const struct language *language_find(struct loom_slice name, const struct epochs *epochs);

/* language_run() runs a script and writes one reply. With options.only_compiles it compiles the
 * script, and writes a reply only on error.
 * Returns: false if the script was not started or did not compile. The result does not indicate how
 * the script ended, because that may depend on the size limit of the reply, which differs between
 * nodes. */
bool language_run(const struct language *language, struct call *call,
                  const struct loom_script_code *source, struct script_options options);

/* languages_cached_bytes() returns the memory that all languages use for compiled scripts.
 * languages_drop_caches() frees that memory. */
uint64_t languages_cached_bytes(void);
void languages_drop_caches(void);

#endif
