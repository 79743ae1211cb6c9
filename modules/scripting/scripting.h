/* scripting.h - what the commands of this module and module.c have of each other. */
#ifndef MODULES_SCRIPTING_SCRIPTING_H
#define MODULES_SCRIPTING_SCRIPTING_H

#include "core/server/server.h"
#include "modules/scripting/catalog.h"
#include "modules/scripting/engine.h"

#define SCRIPT_UNKNOWN "NOSCRIPT No matching script. Please use EVAL."

extern const struct command command_rows_eval[], command_rows_script[];

struct catalog *catalog_of(const struct server *server); /* [any-thread] */

/* script_parse - a body and its shebang; *ret borrows it.  false: the reply says what is wrong. */
bool script_parse(struct call *call, struct slice body, struct script *ret);
/* script_heard - another node's SCRIPT LOAD ('L', then the body) or FLUSH ('F').  arg: the catalog.
 * LOOM_E_INVALID: it is neither.  [the cluster's thread] */
int script_heard(void *arg, struct slice payload);

#endif
