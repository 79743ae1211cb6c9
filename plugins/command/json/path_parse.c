/* This file compiles the text of a path to the tree that path.h declares. A function that returns
 * NULL or false has failed the job. */
#include "path.h"

/* These limits bound the stack. Each nested filter may walk the whole depth of a document. */
#define NESTING_MAX 64
#define FILTER_NESTING 8
#define INDEX_MAX ((1ll << 53) - 1)

struct path_reader {
    struct doc_job *job;
    const char *start, *at, *end;
    struct doc_text texts; /* The names and literals in their stored form. */
    int nesting;
};

static bool reader_expects(struct path_reader *r, const char *expected)
{
    return doc_fail(r->job, "ERR invalid JSONPath at offset %td: expected %s", r->at - r->start,
                    expected);
}

static bool reader_sees(const struct path_reader *r, const char *bytes)
{
    return r->at < r->end && *r->at != '\0' && strchr(bytes, *r->at) != NULL;
}

static bool reader_takes(struct path_reader *r, const char *text)
{
    size_t len = strlen(text);

    if ((size_t)(r->end - r->at) < len || memcmp(r->at, text, len) != 0) return false;
    r->at += len;
    return true;
}

static void reader_skip_blanks(struct path_reader *r)
{
    while (reader_sees(r, " \t\n\r")) r->at++;
}

/* reader_takes_token() also skips the whitespace on both sides. */
static bool reader_takes_token(struct path_reader *r, const char *text)
{
    reader_skip_blanks(r);
    if (!reader_takes(r, text)) return false;
    reader_skip_blanks(r);
    return true;
}

static void *reader_new(struct path_reader *r, size_t bytes)
{
    void *memory = doc_alloc(r->job, bytes);

    return memory != NULL ? memset(memory, 0, bytes) : NULL;
}

static bool reader_scalar(struct path_reader *r, struct loom_slice *ret)
{
    size_t start = r->texts.len;
    const char *expected = doc_scan_scalar(&r->at, r->end, &r->texts);

    *ret = loom_slice_of(r->texts.data + start, r->texts.len - start);
    return expected == NULL || reader_expects(r, expected);
}

/* ---- filters --------------------------------------------------------------------------------- */

static bool reader_segments(struct path_reader *r, struct jsonpath_query *query, bool has_dot);
static struct jsonpath_expr *reader_logical(struct path_reader *r, enum jsonpath_expr_kind kind);
static struct jsonpath_expr *reader_operand(struct path_reader *r);

static struct jsonpath_expr *reader_new_expr(struct path_reader *r, enum jsonpath_expr_kind kind,
                                             struct jsonpath_expr *operands)
{
    struct jsonpath_expr *expr = reader_new(r, sizeof *expr);

    if (expr != NULL) *expr = (struct jsonpath_expr){.kind = kind, .operands = operands};
    return expr;
}

static bool reader_nests(struct path_reader *r, int levels)
{
    r->nesting += levels;
    return r->nesting <= NESTING_MAX || reader_expects(r, "fewer nested filters and parentheses");
}

static bool expr_is_query(const struct jsonpath_expr *expr)
{
    return expr->kind == EXPR_RELATIVE || expr->kind == EXPR_ABSOLUTE;
}

static bool reader_has_value(struct path_reader *r, const struct jsonpath_expr *expr)
{
    if (expr == NULL) return false;
    if (expr_is_query(expr) ? expr->query.is_singular : expr->kind < EXPR_MATCH) return true;
    return reader_expects(r, "an operand with a single value");
}

static struct jsonpath_expr *reader_call(struct path_reader *r, enum jsonpath_expr_kind kind)
{
    reader_skip_blanks(r);
    struct jsonpath_expr *first = reader_nests(r, 1) ? reader_operand(r) : NULL;

    if (first == NULL) return NULL;
    if (kind != EXPR_COUNT && kind != EXPR_VALUE) reader_has_value(r, first);
    else if (!expr_is_query(first)) reader_expects(r, "a query as the argument");
    if (kind == EXPR_MATCH || kind == EXPR_SEARCH) {
        if (reader_takes_token(r, ",")) reader_has_value(r, first->next = reader_operand(r));
        else reader_expects(r, "','");
    }
    if (!reader_takes_token(r, ")")) reader_expects(r, "')'");
    r->nesting--;
    return reader_new_expr(r, kind, first);
}

static struct jsonpath_expr *reader_operand(struct path_reader *r)
{
    static const char *const functions[] = {"length(", "count(", "value(", "match(", "search("};
    struct loom_slice literal;

    for (int i = 0; i <= EXPR_SEARCH - EXPR_LENGTH; i++)
        if (reader_takes(r, functions[i])) return reader_call(r, EXPR_LENGTH + i);
    struct jsonpath_expr *expr = reader_new_expr(r, EXPR_LITERAL, NULL);

    if (expr == NULL) return NULL;
    if (reader_sees(r, "@$")) {
        expr->kind = *r->at++ == '@' ? EXPR_RELATIVE : EXPR_ABSOLUTE;
        return reader_segments(r, &expr->query, false) ? expr : NULL;
    }
    if (!reader_scalar(r, &literal)) return NULL;
    expr->value = doc_root(literal);
    return expr;
}

static struct jsonpath_expr *reader_comparison(struct path_reader *r, bool is_negated)
{
    static const struct {
        const char *text;
        enum jsonpath_expr_kind kind;
    } operators[] = {{"==", EXPR_EQUAL},         {"!=", EXPR_NOT_EQUAL}, {"<=", EXPR_LESS_EQUAL},
                     {">=", EXPR_GREATER_EQUAL}, {"<", EXPR_LESS},       {">", EXPR_GREATER},
                     {"=~", EXPR_SEARCH}};
    struct jsonpath_expr *left = reader_operand(r);

    if (left == NULL) return NULL;
    for (size_t i = 0; !is_negated && i < sizeof operators / sizeof *operators; i++) {
        if (!reader_takes_token(r, operators[i].text)) continue;
        if (reader_has_value(r, left)) reader_has_value(r, left->next = reader_operand(r));
        return reader_new_expr(r, operators[i].kind, left);
    }
    if (expr_is_query(left) || left->kind >= EXPR_MATCH) return left;
    reader_expects(r, "a comparison");
    return NULL;
}

static struct jsonpath_expr *reader_condition(struct path_reader *r)
{
    bool is_negated = reader_takes_token(r, "!");
    struct jsonpath_expr *expr;

    if (reader_takes(r, "(")) {
        expr = reader_nests(r, 1) ? reader_logical(r, EXPR_OR) : NULL;
        r->nesting--;
        if (!reader_takes_token(r, ")")) reader_expects(r, "')'");
    } else {
        expr = reader_comparison(r, is_negated);
    }
    if (r->job->failed) return NULL;
    return is_negated ? reader_new_expr(r, EXPR_NOT, expr) : expr;
}

/* reader_logical() reads a list of operands with "||" or "&&" between them. */
static struct jsonpath_expr *reader_logical(struct path_reader *r, enum jsonpath_expr_kind kind)
{
    struct jsonpath_expr *first = NULL, **link = &first;

    do {
        *link = kind == EXPR_OR ? reader_logical(r, EXPR_AND) : reader_condition(r);
        if (*link == NULL) return NULL;
        link = &(*link)->next;
    } while (reader_takes_token(r, kind == EXPR_OR ? "||" : "&&"));
    return first->next == NULL ? first : reader_new_expr(r, kind, first);
}

/* ---- segments -------------------------------------------------------------------------------- */

/* reader_integer() returns `absent` if no integer follows. */
static int64_t reader_integer(struct path_reader *r, int64_t absent)
{
    int64_t value = 0;

    if (reader_takes(r, "0")) return 0;
    bool is_negative = reader_takes(r, "-");

    if (!reader_sees(r, "123456789")) {
        if (is_negative) reader_expects(r, "a digit from 1 to 9");
        return absent;
    }
    while (reader_sees(r, "0123456789") && value <= INDEX_MAX) value = value * 10 + *r->at++ - '0';
    if (value > INDEX_MAX) reader_expects(r, "an index below 2^53");
    return is_negative ? -value : value;
}

static bool reader_selector(struct path_reader *r, struct jsonpath_selector *s)
{
    if (reader_takes(r, "*")) {
        s->kind = SELECT_ALL;
    } else if (reader_sees(r, "'\"")) {
        s->kind = SELECT_NAME;
        reader_scalar(r, &s->name);
    } else if (reader_takes(r, "?")) {
        s->kind = SELECT_FILTER;
        if (reader_nests(r, FILTER_NESTING)) s->filter = reader_logical(r, EXPR_OR);
        r->nesting -= FILTER_NESTING;
    } else {
        s->start = reader_integer(r, JSONPATH_NO_BOUND);
        s->kind = reader_takes_token(r, ":") ? SELECT_SLICE : SELECT_INDEX;
        if (s->kind == SELECT_SLICE) {
            s->stop = reader_integer(r, JSONPATH_NO_BOUND);
            s->step = reader_takes_token(r, ":") ? reader_integer(r, 1) : 1;
        } else if (s->start == JSONPATH_NO_BOUND) {
            reader_expects(r, "a quoted name, an index, a slice, '*' or a filter");
        }
    }
    return !r->job->failed;
}

/* Redis allows a leading digit and most punctuation in a name after a dot, as in $.1.user-id. */
static bool reader_shorthand(struct path_reader *r, struct jsonpath_selector *s)
{
    const char *name = r->at;
    size_t n;

    s->kind = reader_takes(r, "*") ? SELECT_ALL : SELECT_NAME;
    if (s->kind == SELECT_ALL) return true;
    while (r->at < r->end && (unsigned char)*r->at > ' ' &&
           !reader_sees(r, ".[]()*,?'\"\\=!<>&|~") && (n = doc_utf8_bytes(r->at, r->end)) > 0)
        r->at += n;
    if (r->at == name) return reader_expects(r, "a member name or '*'");
    s->name = loom_slice_of(r->texts.data + r->texts.len, (size_t)(r->at - name) + 2);
    doc_put_byte(&r->texts, '"');
    doc_put(&r->texts, name, s->name.len - 2);
    doc_put_byte(&r->texts, '"');
    return true;
}

static bool reader_selectors(struct path_reader *r, struct jsonpath_selector **link)
{
    if (!reader_takes(r, "["))
        return (*link = reader_new(r, sizeof **link)) != NULL && reader_shorthand(r, *link);
    reader_skip_blanks(r);
    do {
        if ((*link = reader_new(r, sizeof **link)) == NULL || !reader_selector(r, *link))
            return false;
        link = &(*link)->next;
    } while (reader_takes_token(r, ","));
    return reader_takes(r, "]") || reader_expects(r, "',' or ']'");
}

/* If `has_dot` is true, the first segment is read as if a dot came before it. */
static bool reader_segments(struct path_reader *r, struct jsonpath_query *query, bool has_dot)
{
    *query = (struct jsonpath_query){.is_singular = true};
    for (struct jsonpath_segment **link = &query->first;; link = &(*link)->next, has_dot = false) {
        const char *before = r->at;

        if (!has_dot) reader_skip_blanks(r);
        if (!has_dot && !reader_sees(r, ".[")) {
            r->at = before;
            return true;
        }
        struct jsonpath_segment *segment = reader_new(r, sizeof *segment);

        if (segment == NULL) return false;
        query->last = *link = segment;
        segment->is_descendant = reader_takes(r, ".") && reader_takes(r, ".");
        if (!reader_selectors(r, &segment->selectors)) return false;
        if (segment->is_descendant || segment->selectors->next != NULL ||
            segment->selectors->kind > SELECT_INDEX)
            query->is_singular = false;
    }
}

bool jsonpath_parse(struct doc_job *job, struct loom_slice text, struct jsonpath *ret)
{
    struct path_reader r = {job, text.data, text.data, text.data + text.len, {0}, 0};

    /* A legacy path may begin with a name such as "$ref". */
    bool is_legacy = !reader_takes(&r, "$") || (r.at < r.end && !reader_sees(&r, ".[ \t\n\r"));

    *ret = (struct jsonpath){text, {.is_singular = true}, is_legacy};
    if (text.len == 1 && (*text.data == '$' || *text.data == '.')) return !job->failed;
    if (text.len > JSONPATH_MAX_BYTES)
        return doc_fail(job, "ERR JSONPath too long: the limit is %u bytes", JSONPATH_MAX_BYTES);
    if (is_legacy) r.at = r.start;
    /* The stored form of a name or a literal has at most twice its length, and two quotes. */
    r.texts.data = doc_alloc(job, 2 * text.len + 2);
    return r.texts.data != NULL && reader_segments(&r, &ret->query, is_legacy) &&
           (r.at == r.end || reader_expects(&r, "'.', '[' or the end of the path"));
}
