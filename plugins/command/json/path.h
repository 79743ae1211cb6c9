/* This header declares paths: JSONPath (RFC 9535) with the extensions of Redis, and Redis' legacy
 * paths, which have the same syntax without the leading "$". job.h describes errors and
 * ownership. */
#ifndef PLUGINS_COMMAND_JSON_PATH_H
#define PLUGINS_COMMAND_JSON_PATH_H

#include "pattern.h"

#define JSONPATH_MAX_BYTES 65536u
#define JSONPATH_MATCHES_MAX (1u << 21)
#define JSONPATH_NO_BOUND INT64_MIN

enum jsonpath_selector_kind { SELECT_NAME, SELECT_INDEX, SELECT_ALL, SELECT_SLICE, SELECT_FILTER };

struct jsonpath_selector {
    enum jsonpath_selector_kind kind;
    struct jsonpath_selector *next; /* The next selector of a union. */
    union {
        struct loom_slice name; /* The name in its stored form, with quotes. */
        struct {
            int64_t start, stop, step; /* An index is `start`. */
        };
        struct jsonpath_expr *filter;
    };
};

struct jsonpath_segment {
    struct jsonpath_segment *next;
    struct jsonpath_selector *selectors;
    bool is_descendant;
};

/* A query without segments selects its starting point. */
struct jsonpath_query {
    struct jsonpath_segment *first, *last;
    bool is_singular; /* The query has only single names and indexes. */
};

enum jsonpath_expr_kind {
    EXPR_LITERAL,
    EXPR_RELATIVE, /* A query that begins with "@". */
    EXPR_ABSOLUTE, /* A query that begins with "$". */
    EXPR_LENGTH,
    EXPR_COUNT,
    EXPR_VALUE,
    /* The remaining kinds are true or false. */
    EXPR_MATCH,
    EXPR_SEARCH,
    EXPR_EQUAL,
    EXPR_NOT_EQUAL,
    EXPR_LESS,
    EXPR_LESS_EQUAL,
    EXPR_GREATER,
    EXPR_GREATER_EQUAL,
    EXPR_NOT,
    EXPR_AND,
    EXPR_OR
};

struct jsonpath_expr {
    enum jsonpath_expr_kind kind;
    struct jsonpath_expr *operands, *next; /* `next` is the next operand of the parent. */
    struct jsonpath_query query;
    struct doc_regex *regex;
    /* `value` is a literal, or the first of the n_values matches of a query. An absolute query is
     * evaluated once for each document, and `document` is the last one. */
    struct doc_node value;
    size_t n_values;
    const char *document;
};

struct jsonpath {
    struct loom_slice text;
    struct jsonpath_query query;
    bool is_legacy;
};

struct jsonpath_matches {
    struct doc_node *nodes;
    size_t n, capacity;
};

/* jsonpath_parse() compiles `text`, which must outlive the result. */
bool jsonpath_parse(struct doc_job *job, struct loom_slice text, struct jsonpath *ret);

/* This enum selects all matches of a path, its first match, or the matches of the path without its
 * last segment. */
enum jsonpath_extent { JSONPATH_ALL, JSONPATH_FIRST, JSONPATH_PARENTS };

/* jsonpath_find() appends the matches in a stored document to *matches, in the order of RFC 9535.
 * One value may match several times, and a match may lie inside another. */
bool jsonpath_find(struct doc_job *job, const struct jsonpath *path, struct loom_slice document,
                   enum jsonpath_extent extent, struct jsonpath_matches *matches);

#endif
