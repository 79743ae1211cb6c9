/* functions.h - the functions of libraries, as items of a catalog.  An item's name is in lower
 * case, and its body is
 *
 *   u8 enum loom_function_flag, and FUNCTIONS_DESCRIBED | name as it was given | description
 */
#ifndef PLUGINS_SCRIPTING_FUNCTIONS_H
#define PLUGINS_SCRIPTING_FUNCTIONS_H

#include "plugins/scripting/scripting.h"

#define FUNCTIONS_BAD_NAME                                                                         \
    "Library names can only contain letters, numbers, or underscores(_) and must be at least one " \
    "character long"

enum { FUNCTIONS_FLAGS = 5, FUNCTIONS_DESCRIBED = 128 };
extern const char *const functions_flags[FUNCTIONS_FLAGS]; /* by their bits */

struct registered {
    unsigned flags;
    struct slice name, description; /* borrowed; description.at NULL: it has none */
};

bool functions_is_name(struct slice name);
/* functions_find - a function of a catalog, by its name in any case; NULL: unknown. */
const struct catalog_item *functions_find(const struct catalog *c, struct slice name);
struct registered functions_read(const struct catalog_item *function);

/* functions_compile - the newest library of a catalog, which gets its functions.  false: the reply
 * says why not. */
bool functions_compile(struct call *call, const struct script *library, struct catalog *to);
void functions_failed(struct call *call, int rc); /* the reply for what catalog_add() says */

#endif
