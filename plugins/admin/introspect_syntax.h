/* introspect_syntax.h - a row's syntax line as the tree of arguments that COMMAND DOCS tells.
 *
 *   key [NX | XX] [EX seconds | KEEPTTL] [name ...]
 *
 *   lower case      an argument           [...]          optional
 *   UPPER CASE      a word as it stands   <a | b>        one of
 *   WORD argument   an argument after a word             [x ...]   once more, any number of times
 *
 * The tree is not built: a node is a piece of the line, and its children are read off that piece.
 * Lines are constants of the program; a test asks syntax_is_valid() of each.
 */
#ifndef PLUGINS_ADMIN_INTROSPECT_SYNTAX_H
#define PLUGINS_ADMIN_INTROSPECT_SYNTAX_H

#include "core/base/bytes.h"

enum syntax_kind {
    SYNTAX_ARGUMENT, /* name; token when a word stands before it */
    SYNTAX_TOKEN,    /* a word alone */
    SYNTAX_ONE_OF,   /* children are alternatives */
    SYNTAX_BLOCK     /* children follow each other */
};

struct syntax_node {
    enum syntax_kind kind;
    struct slice name, token; /* of the line; empty: none */
    bool optional, multiple;
    struct slice children; /* their text; empty: none.  A whole line is that of a SYNTAX_BLOCK */
};

/* syntax_next - takes the first child off parent; false: none is left. */
bool syntax_next(struct syntax_node *parent, struct syntax_node *ret);
/* syntax_is_valid - brackets match, and alternatives stand inside them. */
bool syntax_is_valid(const char *line);

#endif
