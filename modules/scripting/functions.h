/* functions.h - the functions that a library registers while it is loaded.
 *
 * In Lua they are one table, which stays in the library's image: callbacks by their names in lower
 * case, and in its array part each such name and the body of its item in a catalog:
 *
 *   u8 flags (and FUNCTIONS_DESCRIBED) | name as it was given | description
 */
#ifndef MODULES_SCRIPTING_FUNCTIONS_H
#define MODULES_SCRIPTING_FUNCTIONS_H

#include "modules/scripting/engine.h"

#define FUNCTIONS_NAME_MAX 1024u
#define FUNCTIONS_BAD_NAME                                                                         \
    "Library names can only contain letters, numbers, or underscores(_) and must be at least one " \
    "character long"

enum {
    FUNCTIONS_NO_WRITES = 1,
    FUNCTIONS_ALLOW_OOM = 2,
    FUNCTIONS_FLAGS = 5,
    FUNCTIONS_DESCRIBED = 128
};
extern const char *const functions_flags[FUNCTIONS_FLAGS]; /* by their bits */

struct registered {
    unsigned flags;
    struct slice name, description; /* borrowed; description.at NULL: it has none */
};

bool functions_is_name(struct slice name);
/* functions_find - a function of a catalog, by its name in any case; NULL: unknown. */
const struct catalog_item *functions_find(const struct catalog *c, struct slice name);
struct registered functions_read(const struct catalog_item *function);

/* Under an engine.  functions_load - run the library on top of the stack, which gives way to the
 * table; false: to its error. */
bool functions_load(lua_State *lua);
/* functions_list - that table's functions, to the newest library of a catalog.  false: the reply
 * says why not. */
bool functions_list(lua_State *lua, struct call *call, struct catalog *to);
void functions_failed(struct call *call, int rc); /* the reply for what catalog_add() says */

#endif
