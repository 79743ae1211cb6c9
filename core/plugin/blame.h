/* blame.h - which plugin a thread is in, read off its stack when something has gone wrong.
 *
 * Objects are never unloaded, so the addresses of each are known; no call notes where it goes.
 * The function is the one of the plugin's table that begins last before its outermost frame.
 */
#ifndef CORE_PLUGIN_BLAME_H
#define CORE_PLUGIN_BLAME_H

#include "core/plugin/registry.h"

#define BLAME_TEXT_BYTES 256

/* Of this thread from commands of plugins: many in one turn of its loop are no endless one. */
extern _Thread_local volatile uint32_t blame_n_returns;

/* blame_add, blame_remove - by the registry.  inside: any address in the plugin's file. */
void blame_add(const struct plugin *plugin, const void *inside);
void blame_remove(const struct plugin *plugin);

/* blame_stack - the innermost plugin on the caller's stack, and "evict() of eviction policy mine
 * (eviction_mine.so+0x1ba)"; NULL: there is none.  For a signal's handler. */
const struct plugin *blame_stack(char ret[BLAME_TEXT_BYTES]);
/* blame_crashes - from now on a fatal signal is logged with that, before it takes its course. */
void blame_crashes(void);

#endif
