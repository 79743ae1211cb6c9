/* scripting.h - what the commands of this module and module.c have of each other. */
#ifndef MODULES_SCRIPTING_SCRIPTING_H
#define MODULES_SCRIPTING_SCRIPTING_H

#include "core/server/server.h"
#include "modules/scripting/engine.h"
#include "modules/scripting/known.h"

#define SCRIPT_UNKNOWN "NOSCRIPT No matching script. Please use EVAL."

/* Of a row that is about the catalog: it locks, and goes to its group, as a script does. */
#define CATALOG_ROW (COMMAND_SCRIPT | COMMAND_ALL_KEYS | COMMAND_NO_SCRIPT | COMMAND_PROTOCOL_3)

extern const struct command command_rows_eval[], command_rows_script[], command_rows_function[];

struct known *known_of(const struct server *server); /* [any-thread] */

/* catalog_of - the one that a locked call reads. */
static inline struct catalog *catalog_of(const struct call *call)
{
    return store_partition(call->store, call_first(call))->catalog;
}
/* catalogs_are_in_force - no member runs a release without them, or did when the entry was made. */
bool catalogs_are_in_force(const struct call *call);
/* catalogs_change - each that the call has locked, until change() fails; returns its result.  There
 * are several on a node of its own with several groups, which may become a cluster. */
int catalogs_change(struct call *call, int (*change)(struct catalog *c, void *arg), void *arg);
/* catalogs_are_all_locked - false: the reply says that a transaction cannot reach all groups. */
bool catalogs_are_all_locked(struct call *call);
/* catalogs_count - of this node's groups: the most that one has; bytes and evictions of all. */
struct catalogs_count {
    uint64_t n[CATALOG_KINDS], bytes, n_evicted;
} catalogs_count(const struct store *store);

/* script_parse - a body and its shebang; *ret borrows it.  false: the reply says what is wrong. */
bool script_parse(struct call *call, struct slice body, struct script *ret);
/* script_parse_library - the same of a library; *ret_name borrows it too. */
bool script_parse_library(struct call *call, struct slice body, struct script *ret,
                          struct slice *ret_name);

#endif
