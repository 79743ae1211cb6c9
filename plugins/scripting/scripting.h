/* scripting.h - what the commands of this module and module.c have of each other. */
#ifndef PLUGINS_SCRIPTING_SCRIPTING_H
#define PLUGINS_SCRIPTING_SCRIPTING_H

#include "core/server/server.h"
#include "plugins/scripting/known.h"
#include "plugins/scripting/language.h"

#define SCRIPT_UNKNOWN "NOSCRIPT No matching script. Please use EVAL."

/* Of a row that is about the catalog: it locks, and goes to its group, as a script does. */
#define CATALOG_ROW (COMMAND_SCRIPT | COMMAND_ALL_KEYS | COMMAND_NO_SCRIPT | COMMAND_PROTOCOL_3)

extern const struct command command_rows_eval[], command_rows_script[], command_rows_function[];

struct known *known_of(const struct server *server); /* [any-thread] */

/* scripting_stalled - an I/O thread is: beyond the threshold its idle clients are answered. */
void scripting_stalled(struct loop *loop);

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

/* A script as a client sent it, its shebang understood.  It borrows the text. */
struct script {
    const struct language *language;
    struct loom_source source;
    struct script_terms terms;
};

/* script_parse - hash: as a catalog has it, or 0.  false: the reply says what is wrong. */
bool script_parse(struct call *call, struct slice text, uint64_t hash, struct script *ret);
bool script_parse_library(struct call *call, struct slice text, uint64_t hash, struct script *ret,
                          struct slice *ret_name);
struct slice script_language_of(struct slice library); /* its name, as it is written there */

#endif
