/* This parser turns a command's syntax string into the argument tree of COMMAND DOCS.
 *
 *   key [NX | XX] [EX seconds | KEEPTTL] [name ...]
 *
 *   lowercase       an argument                    [...]     optional
 *   UPPERCASE       a keyword                      <a | b>   alternatives
 *   WORD argument   an argument after a keyword    [x ...]   any number of repetitions
 *
 * No tree is stored. A node is a substring of the syntax, and its children are parsed from that
 * substring on demand. A test checks every built-in syntax string with syntax_is_valid(). */
#ifndef PLUGINS_INTERNAL_ADMIN_INTROSPECT_SYNTAX_H
#define PLUGINS_INTERNAL_ADMIN_INTROSPECT_SYNTAX_H

#include "core/base/bytes.h"

enum syntax_kind {
    SYNTAX_ARGUMENT, /* An argument. token is set if a keyword precedes it. */
    SYNTAX_TOKEN,    /* A keyword without an argument. */
    SYNTAX_ONE_OF,   /* The children are alternatives. */
    SYNTAX_BLOCK     /* The children form a sequence. */
};

struct syntax_node {
    enum syntax_kind kind;
    struct loom_slice name, token; /* Substrings of the syntax, which may be empty. */
    bool optional, multiple;
    /* The unparsed text of the children. A whole syntax string is the text of a SYNTAX_BLOCK. */
    struct loom_slice children;
};

/* syntax_next() removes the first child from parent and stores it in *ret. It returns false if no
 * child is left. */
bool syntax_next(struct syntax_node *parent, struct syntax_node *ret);
/* syntax_is_valid() returns true if the brackets match and all alternatives are inside brackets. */
bool syntax_is_valid(const char *line);

#endif
