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

/* What is held against a plugin, beyond the life of its instances. */
struct blame_record {
    uint64_t n_slow; /* atomic; this and the rest are slow.c's */
    uint32_t note;   /* atomic: whose where is */
    char where[BLAME_TEXT_BYTES];
    uint64_t quiet_until_ms;
};
/* blame_record - never NULL.  [any-thread] */
struct blame_record *blame_record(const struct plugin *plugin);
/* blame_each - every plugin of a registry (NULL: of all), without its lock.  [any-thread] */
void blame_each(const struct registry *registry, void (*each)(void *arg, const struct plugin *),
                void *arg);

/* blame_stack - the innermost plugin on the caller's stack, and "evict() of eviction policy mine
 * (eviction_mine.so+0x1ba)"; NULL: there is none.  For a signal's handler. */
const struct plugin *blame_stack(char ret[BLAME_TEXT_BYTES]);
/* blame_among - the same, of the kinds whose bits are set.  called: NULL, or what to call a
 * function that is known to be in no table. */
const struct plugin *blame_among(uint32_t kinds, const char *called, char ret[BLAME_TEXT_BYTES]);
/* blame_crashes - from now on a fatal signal is logged with that, before it takes its course. */
void blame_crashes(void);

#endif
