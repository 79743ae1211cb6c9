/* This header declares the functions that the scripting commands and module.c share. */
#ifndef PLUGINS_INTERNAL_SCRIPTING_SCRIPTING_H
#define PLUGINS_INTERNAL_SCRIPTING_SCRIPTING_H

#include "core/server/server.h"
#include "plugins/internal/scripting/language.h"
#include "plugins/internal/scripting/local_scripts.h"

#define SCRIPT_UNKNOWN "NOSCRIPT No matching script. Please use EVAL."

/* Flags for a command that accesses the script cache. Such a command takes locks and is routed to
 * its Raft group like a script. */
#define SCRIPT_CACHE_FLAGS (COMMAND_SCRIPT | COMMAND_ALL_KEYS | COMMAND_NO_SCRIPT)

extern const struct command command_defs_eval[], command_defs_script[], command_defs_function[];

/* local_scripts_of() returns the node's local script cache. Any thread may call it. */
struct local_scripts *local_scripts_of(const struct server *server);

/* function_stats_local() answers FUNCTION STATS from this node's state. It locks no partition. */
void function_stats_local(struct call *call);

/* scripting_on_busy() is called while a slow unit blocks an I/O thread. Once the unit exceeds
 * server.script_busy_after, it answers the thread's idle clients. From then on,
 * the filter refuses commands on the threads that are not blocked. */
void scripting_on_busy(struct loop *loop);
extern const struct command_filter busy_filter;

/* script_cache_find() looks up a function or a script for a call that may have locked only one
 * partition. It ignores case. If is_use is true, a script becomes one of the most recently used.
 * The item is valid until the next lookup or the end of the call. The result is NULL if there is
 * none. script_cache_has_text() returns true if this thread has recently found a script with this
 * text, and the cache has not changed since. */
struct metadata_item *script_cache_find(const struct call *call, enum metadata_kind kind,
                                        struct loom_slice name, bool is_use);
bool script_cache_has_text(const struct call *call, const struct loom_script_code *source);
/* script_cache_update() calls update() for the metadata of each Raft group that the call has
 * locked. It stops at the first error and returns it. A standalone node can have several groups,
 * because it may become a cluster later. */
int script_cache_update(struct call *call, int (*update)(struct metadata *c, void *arg), void *arg);
/* script_cache_is_all_locked() returns false, after writing an error reply, if the call is in a
 * transaction that does not cover all Raft groups. */
bool script_cache_is_all_locked(struct call *call);
/* script_cache_totals() returns statistics for this node's Raft groups. The item counts are the
 * maximum over the groups, and the bytes and evictions are sums. */
struct script_cache_totals {
    uint64_t n[METADATA_KINDS], bytes, n_evicted;
} script_cache_totals(const struct store *store);

/* A script with its shebang line parsed. It borrows the text that the client sent. */
struct script {
    const struct language *language;
    struct loom_script_code source;
    struct script_options options;
};

/* script_parse() parses the optional shebang line of a script. script_parse_library() parses the
 * mandatory one of a library and returns the library's name. `hash` is the hash from the script
 * cache, or 0 to compute it. On failure both write an error reply and return false. */
bool script_parse(struct call *call, struct loom_slice text, uint64_t hash, struct script *ret);
bool script_parse_library(struct call *call, struct loom_slice text, uint64_t hash,
                          struct script *ret, struct loom_slice *ret_name);
/* script_declares_no_writes() implements scripting_api.declares_no_writes() (api.h). */
bool script_declares_no_writes(struct server *server, const struct loom_slice *argv,
                               uint64_t now_ms);
/* script_language_of() returns the language name as written in a library's shebang line. */
struct loom_slice script_language_of(struct loom_slice library);

#endif
