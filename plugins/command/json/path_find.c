/* This file finds the matches of a path (path.h). It passes each selected value on to the next
 * segment at once, so it keeps no intermediate lists. A function of the walk returns false when the
 * walk must stop, because it has enough matches or the job has failed. */
#include "path.h"

struct path_walk {
    struct doc_job *job;
    struct doc_node root;
    const struct jsonpath_segment *stop; /* A value that reaches this segment is a match. */
    bool wants_one;
    struct jsonpath_matches *matches; /* If this is NULL, only the next two fields are set. */
    struct doc_node first;
    size_t n;
};

static bool walk_segment(struct path_walk *w, const struct jsonpath_segment *segment,
                         struct doc_node *node);

/* ---- filters --------------------------------------------------------------------------------- */

/* filter_run_query() sets the fields `value` and n_values of a query. */
static void filter_run_query(const struct path_walk *outer, struct jsonpath_expr *expr,
                             struct doc_node *current, bool wants_one)
{
    struct path_walk w = {.job = outer->job, .root = outer->root, .wants_one = wants_one};

    if (expr->kind == EXPR_ABSOLUTE && expr->document == w.root.at) return;
    walk_segment(&w, expr->query.first, expr->kind == EXPR_ABSOLUTE ? &w.root : current);
    expr->document = w.root.at;
    expr->value = w.first;
    expr->n_values = w.n;
}

/* filter_length() returns -1 for a value that has no length. */
static int64_t filter_length(struct doc_job *job, const struct doc_node *value)
{
    int64_t n = 0;

    if (value == NULL) return -1;
    if (*value->at != '"') return doc_is_container(value) ? doc_count(job, value) : -1;
    for (const char *at = value->at + 1; doc_spend(job, 2) && doc_next_char(&at) >= 0;) n++;
    return n;
}

/* filter_value() returns the value of an operand, or NULL if it has none. A computed number is
 * written to `digits`. */
static struct doc_node *filter_value(const struct path_walk *w, struct jsonpath_expr *expr,
                                     struct doc_node *current, char digits[DOC_NUMBER_TEXT_BYTES])
{
    struct doc_number number = {.is_integer = true};

    if (expr->kind == EXPR_LITERAL) return &expr->value;
    if (!doc_spend(w->job, DOC_VISIT_STEPS)) return NULL;
    if (expr->kind == EXPR_LENGTH) {
        number.integer = filter_length(w->job, filter_value(w, expr->operands, current, digits));
        if (number.integer < 0) return NULL;
    } else {
        struct jsonpath_expr *query = expr->operands != NULL ? expr->operands : expr;

        filter_run_query(w, query, current, false);
        if (expr->kind != EXPR_COUNT) return query->n_values == 1 ? &query->value : NULL;
        number.integer = (int64_t)query->n_values;
    }
    expr->value = doc_root(loom_slice_of(digits, doc_format_number(number, digits)));
    return &expr->value;
}

static bool filter_compare(const struct path_walk *w, struct jsonpath_expr *expr,
                           struct doc_node *current)
{
    char digits[2][DOC_NUMBER_TEXT_BYTES];
    struct doc_node *a = filter_value(w, expr->operands, current, digits[0]);
    struct doc_node *b = filter_value(w, expr->operands->next, current, digits[1]);
    enum jsonpath_expr_kind kind = expr->kind;
    bool has_both = a != NULL && b != NULL;

    if (kind == EXPR_MATCH || kind == EXPR_SEARCH)
        return has_both && *a->at == '"' && *b->at == '"' &&
               doc_regex_matches(w->job, &expr->regex, b->at, a->at, kind == EXPR_MATCH);
    if (has_both && kind >= EXPR_LESS &&
        (kind >= EXPR_GREATER ? doc_is_less(w->job, b, a) : doc_is_less(w->job, a, b)))
        return true;
    if (kind == EXPR_LESS || kind == EXPR_GREATER) return false;
    return (has_both ? doc_equal(w->job, a, b, false) : a == b) != (kind == EXPR_NOT_EQUAL);
}

static bool filter_accepts(const struct path_walk *w, struct jsonpath_expr *expr,
                           struct doc_node *current)
{
    if (!doc_spend(w->job, DOC_VISIT_STEPS)) return false;
    switch (expr->kind) {
    case EXPR_RELATIVE:
    case EXPR_ABSOLUTE: filter_run_query(w, expr, current, true); return expr->n_values > 0;
    case EXPR_NOT: return !filter_accepts(w, expr->operands, current);
    case EXPR_AND:
    case EXPR_OR:
        for (struct jsonpath_expr *part = expr->operands; part != NULL; part = part->next)
            if (filter_accepts(w, part, current) == (expr->kind == EXPR_OR))
                return expr->kind == EXPR_OR;
        return expr->kind == EXPR_AND;
    default: return filter_compare(w, expr, current);
    }
}

/* ---- selectors ------------------------------------------------------------------------------- */

/* slice_bound() converts a bound of a slice to an index from `low` to low + n. */
static int64_t slice_bound(int64_t bound, int64_t n, int64_t low, int64_t absent)
{
    if (bound == JSONPATH_NO_BOUND) return absent;
    if (bound < 0) bound += n;
    return bound < low ? low : bound > low + n ? low + n : bound;
}

static bool walk_backward(struct path_walk *w, const struct jsonpath_selector *s,
                          const struct jsonpath_segment *next, const struct doc_node *array)
{
    int64_t n = doc_count(w->job, array), i = 0;
    const char **starts = doc_alloc(w->job, (size_t)n * sizeof *starts);
    struct doc_node child;

    if (starts == NULL) return false;
    DOC_EACH (w->job, array, child) starts[i++] = child.at;
    if (w->job->failed) return false;
    for (i = slice_bound(s->start, n, -1, n - 1); i > slice_bound(s->stop, n, -1, -1); i += s->step)
        if (!walk_segment(w, next, &(struct doc_node){.at = starts[i], .depth = array->depth + 1}))
            return false;
    return true;
}

static bool walk_slice(struct path_walk *w, const struct jsonpath_selector *s,
                       const struct jsonpath_segment *next, const struct doc_node *array)
{
    struct doc_node child;

    if (*array->at != '[' || s->step == 0) return true;
    if (s->step < 0) return walk_backward(w, s, next, array);
    int64_t n = doc_count(w->job, array), i = 0;
    int64_t start = slice_bound(s->start, n, 0, 0), stop = slice_bound(s->stop, n, 0, n);

    DOC_EACH (w->job, array, child) {
        if (i >= stop) break;
        if (i >= start && (i - start) % s->step == 0 && !walk_segment(w, next, &child))
            return false;
        i++;
    }
    return true;
}

static bool walk_selector(struct path_walk *w, const struct jsonpath_selector *s,
                          const struct jsonpath_segment *next, const struct doc_node *node)
{
    struct doc_node child;

    if (!doc_spend(w->job, DOC_VISIT_STEPS)) return false;
    if (s->kind == SELECT_SLICE) return walk_slice(w, s, next, node);
    if (s->kind == SELECT_NAME)
        return !doc_member(w->job, node, s->name, &child) || walk_segment(w, next, &child);
    if (s->kind == SELECT_INDEX) {
        int64_t index = s->start < 0 ? s->start + doc_count(w->job, node) : s->start;

        return !doc_element(w->job, node, index, &child) || walk_segment(w, next, &child);
    }
    DOC_EACH (w->job, node, child)
        if ((s->kind == SELECT_ALL || filter_accepts(w, s->filter, &child)) &&
            !walk_segment(w, next, &child))
            return false;
    return true;
}

static bool walk_add_match(struct path_walk *w, const struct doc_node *node)
{
    struct jsonpath_matches *list = w->matches;

    if (w->n++ == 0) w->first = *node;
    if (list == NULL) return !w->wants_one;
    if (list->n == JSONPATH_MATCHES_MAX)
        return doc_fail(w->job, "ERR JSONPath has too many matches: the limit is %u",
                        JSONPATH_MATCHES_MAX);
    if (list->n == list->capacity) {
        struct doc_node *nodes = doc_grow(w->job, list->nodes, &list->capacity, sizeof *nodes);

        if (nodes == NULL) return false;
        list->nodes = nodes;
    }
    list->nodes[list->n++] = *node;
    return !w->wants_one;
}

/* Each call for a further segment is one level deeper in the document, which bounds the stack. */
static bool walk_segment(struct path_walk *w, const struct jsonpath_segment *segment,
                         struct doc_node *node)
{
    struct doc_node child = {0};

    if (w->job->failed) return false;
    if (segment == w->stop) return walk_add_match(w, node);
    if (!doc_is_container(node)) return true;
    for (const struct jsonpath_selector *s = segment->selectors; s != NULL; s = s->next)
        if (!walk_selector(w, s, segment->next, node)) return false;
    if (!segment->is_descendant) return true;
    DOC_EACH (w->job, node, child)
        if (!walk_segment(w, segment, &child)) return false;
    if (w->job->failed) return false;
    if (child.end != NULL) node->end = child.end + 1; /* The caller need not skip the value. */
    return true;
}

bool jsonpath_find(struct doc_job *job, const struct jsonpath *path, struct loom_slice document,
                   enum jsonpath_extent extent, struct jsonpath_matches *matches)
{
    struct path_walk w = {.job = job,
                          .root = doc_root(document),
                          .stop = extent == JSONPATH_PARENTS ? path->query.last : NULL,
                          .wants_one = extent == JSONPATH_FIRST,
                          .matches = matches};

    walk_segment(&w, path->query.first, &w.root);
    return !job->failed;
}
