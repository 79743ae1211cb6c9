/* This header stores the functions of libraries as items of the replicated metadata
 * (plugins/internal/common/metadata.h). An item's name is the function's name in lower case. Its
 * body is:
 *
 *   u8 flags (enum loom_function_flag, FUNCTIONS_DESCRIBED) | name in original case | description
 */
#ifndef PLUGINS_INTERNAL_SCRIPTING_FUNCTIONS_H
#define PLUGINS_INTERNAL_SCRIPTING_FUNCTIONS_H

#include "plugins/internal/scripting/scripting.h"

#define FUNCTIONS_BAD_NAME                                                                         \
    "Library names can only contain letters, numbers, or underscores(_) and must be at least one " \
    "character long"

enum { FUNCTIONS_FLAGS = 5, FUNCTIONS_DESCRIBED = 128 };
/* The names of the function flags, indexed by bit position. */
extern const char *const functions_flags[FUNCTIONS_FLAGS];

struct function_info {
    unsigned flags;
    /* Both are borrowed from the item. description.data is NULL if the function has no
     * description. */
    struct loom_slice name, description;
};

/* functions_is_name() returns true if `name` is valid for a function or library. */
bool functions_is_name(struct loom_slice name);
/* functions_lower() writes a name of at most that size in lowercase, and returns the result. */
struct loom_slice functions_lower(struct loom_slice name, char to[LOOM_FUNCTION_NAME_BYTES]);
/* functions_find() looks up a function by name, ignoring case. It returns NULL if the function is
 * unknown. */
struct metadata_item *functions_find(const struct metadata *c, struct loom_slice name);
/* functions_read() decodes the body of a function's item. */
struct function_info functions_read(const struct metadata_item *function);

/* functions_compile() compiles `library`, which must be the newest library in `to`, and adds the
 * functions that it registers. On failure it writes an error reply and returns false. */
bool functions_compile(struct call *call, const struct script *library, struct metadata *to);
/* functions_failed() writes the error reply for an error code from metadata_add(). */
void functions_failed(struct call *call, int rc);

#endif
