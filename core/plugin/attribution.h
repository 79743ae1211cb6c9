/* Crash attribution finds the plugin that a thread is executing when the thread crashes, hangs or
 * is slow. It reads the thread's stack.
 *
 * Shared objects are never unloaded, so the address range of each plugin is fixed, and calls into
 * plugins need no bookkeeping. To name the function, the code takes the plugin's outermost stack
 * frame and picks the nearest function of the plugin's table that starts before that address. */
#ifndef CORE_PLUGIN_ATTRIBUTION_H
#define CORE_PLUGIN_ATTRIBUTION_H

#include "core/plugin/registry.h"

#define ATTRIBUTION_TEXT_BYTES 256

/* This counter advances between the current thread's calls of plugin commands, and of functions
 * such as a policy's init(). The watchdog uses it to distinguish many short calls in one event-loop
 * iteration from one call that never returns. */
extern thread_local volatile uint32_t attribution_n_returns;

/* attribution_add() and attribution_remove() are called by the plugin registry when it adds or
 * removes a plugin. `inside` is any address within the plugin's shared object. */
void attribution_add(const struct plugin *plugin, const void *inside);
void attribution_remove(const struct plugin *plugin);

/* This struct holds the slow-call statistics of one plugin. It outlives the plugin's instances, and
 * slow.c maintains it. */
struct attribution_record {
    uint64_t n_slow; /* The number of slow calls (atomic). */
    /* An atomic NOTE_* state of slow.c that controls which thread may access `where`. */
    uint32_t note;
    char where[ATTRIBUTION_TEXT_BYTES];
    uint64_t quiet_until_ms;
};
/* attribution_record() returns the plugin's record, and never NULL. It may be called on any
 * thread. */
struct attribution_record *attribution_record(const struct plugin *plugin);
/* attribution_each() calls each() for every plugin of `registry`, or of all registries if that is
 * NULL. It takes no lock and may be called on any thread. */
void attribution_each(const struct registry *registry,
                      void (*each)(void *arg, const struct plugin *), void *arg);

/* attribution_find() returns the innermost plugin on the caller's stack, or NULL if there is none.
 * It writes a description to ret[], such as "evict() of eviction policy mine
 * (eviction_mine.so+0x1ba)". It may be called from a signal handler. */
const struct plugin *attribution_find(char ret[ATTRIBUTION_TEXT_BYTES]);
/* attribution_find_kinds() is like attribution_find(), but considers only plugin kinds that have
 * their bit set in `kinds`. If `label` is not NULL, the description uses it instead of a function
 * name. That is for functions that are in no table, such as callbacks. */
const struct plugin *attribution_find_kinds(uint32_t kinds, const char *label,
                                            char ret[ATTRIBUTION_TEXT_BYTES]);

#endif
