/* This file reads and compares the values in a stored document (text.h). */
#include "text.h"

#include <inttypes.h>

#define NUMBER_BYTE_STEPS 8u

/* ---- strings --------------------------------------------------------------------------------- */

static const char escape_letters[] = "\"\\bfnrt", escaped_bytes[] = "\"\\\b\f\n\r\t";

static void doc_put_utf8(struct doc_text *out, uint32_t code)
{
    static const unsigned char first_bits[] = {0, 0xc0, 0xe0, 0xf0};
    int more = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);

    doc_put_byte(out, (char)(first_bits[more] | code >> 6 * more));
    while (more-- > 0) doc_put_byte(out, (char)(0x80 | (code >> 6 * more & 0x3f)));
}

void doc_put_char(struct doc_text *out, uint32_t code)
{
    if (code >= ' ' && code != '"' && code != '\\') {
        doc_put_utf8(out, code);
        return;
    }
    const char *known = code != 0 ? strchr(escaped_bytes, (int)code) : NULL;

    doc_put_byte(out, '\\');
    if (known != NULL) {
        doc_put_byte(out, escape_letters[known - escaped_bytes]);
    } else {
        doc_put(out, code < 16 ? "u000" : "u001", 4);
        doc_put_byte(out, "0123456789abcdef"[code % 16]);
    }
}

const char *doc_string_end(const char *at)
{
    for (;;) {
        /* memchr() reads no further than the first match, which a stored string always has. */
        const char *quote = memchr(at + 1, '"', LOOM_STRING_MAX_BYTES), *escapes = quote;

        while (escapes[-1] == '\\') escapes--;
        if ((quote - escapes) % 2 == 0) return quote + 1;
        at = quote;
    }
}

int32_t doc_next_char(const char **at)
{
    const unsigned char *p = (const unsigned char *)*at;

    if (*p == '"') return -1;
    if (*p == '\\' && p[1] == 'u') {
        *at += 6;
        return (p[4] - '0') * 16 + (p[5] <= '9' ? p[5] - '0' : (p[5] | 0x20) - 'a' + 10);
    }
    if (*p == '\\') {
        *at += 2;
        return escaped_bytes[strchr(escape_letters, p[1]) - escape_letters];
    }
    int more = (*p >= 0xc0) + (*p >= 0xe0) + (*p >= 0xf0);
    int32_t code = more == 0 ? *p : *p & (0x3f >> more);

    *at += 1 + more;
    while (more-- > 0) code = code << 6 | (*++p & 0x3f);
    return code;
}

void doc_unescape(struct loom_slice string, struct doc_text *out)
{
    const char *at = string.data + 1, *end = string.data + string.len - 1, *escape;

    while ((escape = memchr(at, '\\', (size_t)(end - at))) != NULL) {
        doc_put(out, at, (size_t)(escape - at));
        at = escape;
        doc_put_byte(out, (char)doc_next_char(&at));
    }
    doc_put(out, at, (size_t)(end - at));
}

/* ---- numbers --------------------------------------------------------------------------------- */

static bool doc_has_only_digits(struct loom_slice number)
{
    for (size_t i = 1; i < number.len; i++)
        if (number.data[i] < '0' || number.data[i] > '9') return false;
    return true;
}

struct doc_number doc_number_of(struct loom_slice text)
{
    char copy[DOC_NUMBER_MAX_BYTES + 1];

    memcpy(copy, text.data, text.len);
    copy[text.len] = '\0';
    if (doc_has_only_digits(text)) {
        errno = 0;
        int64_t integer = strtoll(copy, NULL, 10);

        if (errno == 0) return (struct doc_number){true, integer, (double)integer};
    }
    return (struct doc_number){.real = strtod(copy, NULL)};
}

size_t doc_format_number(struct doc_number number, char out[DOC_NUMBER_TEXT_BYTES])
{
    int n_digits = 14;

    if (number.is_integer)
        return (size_t)snprintf(out, DOC_NUMBER_TEXT_BYTES, "%" PRId64, number.integer);
    do snprintf(out, DOC_NUMBER_TEXT_BYTES, "%.*e", n_digits++, number.real);
    while (n_digits < 17 && strtod(out, NULL) != number.real);
    char *end = strchr(out, 'e');
    int exponent = atoi(end + 1);

    for (; end[-1] == '0'; end--) n_digits--;
    if (exponent >= -5 && exponent < 16) {
        int n_decimals = n_digits - 1 - exponent;

        return (size_t)snprintf(out, DOC_NUMBER_TEXT_BYTES, "%.*f", n_decimals > 1 ? n_decimals : 1,
                                number.real);
    }
    end -= end[-1] == '.';
    return (size_t)(end - out + snprintf(end, sizeof "e-324", "e%d", exponent % 1000));
}

/* doc_compare_numbers() compares integers of any size exactly, and other numbers as doubles. */
static int doc_compare_numbers(struct doc_job *job, struct loom_slice a, struct loom_slice b)
{
    doc_spend(job, (a.len + b.len) * NUMBER_BYTE_STEPS);
    if (doc_has_only_digits(a) && doc_has_only_digits(b) && (*a.data == '-') == (*b.data == '-')) {
        int order =
            a.len != b.len ? (a.len > b.len) - (a.len < b.len) : memcmp(a.data, b.data, a.len);

        return *a.data == '-' ? (order < 0) - (order > 0) : order;
    }
    double x = doc_number_of(a).real, y = doc_number_of(b).real;

    return (x > y) - (x < y);
}

/* ---- values ---------------------------------------------------------------------------------- */

static const char *doc_container_end(const char *at)
{
    for (uint32_t depth = 0;;) {
        if (*at == '"') {
            at = doc_string_end(at);
            continue;
        }
        char folded = (char)(*at++ | 0x20); /* This turns square brackets into braces. */

        if (folded == '{') depth++;
        else if (folded == '}' && --depth == 0) return at;
    }
}

struct loom_slice doc_value(struct doc_job *job, struct doc_node *node)
{
    if (node->end == NULL) {
        const char *at = node->at;

        if (*at == '"') at = doc_string_end(at);
        else if (doc_is_container(node)) at = doc_container_end(at);
        else
            while (*at != ',' && *at != ']' && *at != '}') at++;
        node->end = at;
        doc_spend(job, (uint64_t)(at - node->at));
    }
    return loom_slice_of(node->at, (size_t)(node->end - node->at));
}

static bool doc_move_to(struct doc_job *job, struct doc_node *child, const char *at, bool is_member)
{
    child->name_bytes = is_member ? (uint32_t)(doc_string_end(at) + 1 - at) : 0;
    child->at = at + child->name_bytes;
    child->end = NULL;
    return doc_spend(job, DOC_VISIT_STEPS + child->name_bytes);
}

bool doc_first(struct doc_job *job, const struct doc_node *parent, struct doc_node *child)
{
    if (!doc_is_container(parent) || parent->at[1] == ']' || parent->at[1] == '}') return false;
    child->depth = parent->depth + 1;
    return doc_move_to(job, child, parent->at + 1, *parent->at == '{');
}

bool doc_next(struct doc_job *job, struct doc_node *child)
{
    doc_value(job, child);
    return *child->end == ',' && doc_move_to(job, child, child->end + 1, child->name_bytes != 0);
}

int64_t doc_count(struct doc_job *job, const struct doc_node *parent)
{
    struct doc_node child;
    int64_t n = 0;

    DOC_EACH (job, parent, child) n++;
    return n;
}

bool doc_element(struct doc_job *job, const struct doc_node *array, int64_t index,
                 struct doc_node *ret)
{
    bool exists = *array->at == '[' && index >= 0 && doc_first(job, array, ret);

    while (exists && index-- > 0) exists = doc_next(job, ret);
    return exists;
}

bool doc_member(struct doc_job *job, const struct doc_node *object, struct loom_slice name,
                struct doc_node *ret)
{
    bool exists = *object->at == '{' && doc_first(job, object, ret);

    while (exists && !loom_slice_equal(doc_name(ret), name)) exists = doc_next(job, ret);
    return exists;
}

const char *doc_type_name(struct doc_job *job, struct doc_node *node)
{
    switch (*node->at) {
    case '{': return "object";
    case '[': return "array";
    case '"': return "string";
    case 'n': return "null";
    case 't':
    case 'f': return "boolean";
    default: break;
    }
    struct loom_slice text = doc_value(job, node);

    doc_spend(job, text.len * NUMBER_BYTE_STEPS);
    return doc_number_of(text).is_integer ? "integer" : "number";
}

/* Members usually have the same order in both objects, so a name is searched for only if not. */
static bool doc_children_equal(struct doc_job *job, const struct doc_node *a,
                               const struct doc_node *b, bool is_strict)
{
    struct doc_node x, y, found;
    bool has_x = doc_first(job, a, &x), has_y = doc_first(job, b, &y);

    for (; has_x && has_y; has_x = doc_next(job, &x), has_y = doc_next(job, &y)) {
        bool is_in_order = *a->at == '[' || loom_slice_equal(doc_name(&x), doc_name(&y));

        if (!is_in_order && !doc_member(job, b, doc_name(&x), &found)) return false;
        if (!doc_equal(job, &x, is_in_order ? &y : &found, is_strict)) return false;
    }
    return has_x == has_y;
}

bool doc_equal(struct doc_job *job, struct doc_node *a, struct doc_node *b, bool is_strict)
{
    if (doc_is_number(a) ? !doc_is_number(b) : *a->at != *b->at) return false;
    if (doc_is_container(a)) return doc_children_equal(job, a, b, is_strict);
    struct loom_slice x = doc_value(job, a), y = doc_value(job, b);

    if (!doc_is_number(a)) return x.len == y.len && doc_spend(job, x.len) && loom_slice_equal(x, y);
    return doc_compare_numbers(job, x, y) == 0 &&
           (!is_strict || doc_has_only_digits(x) == doc_has_only_digits(y));
}

bool doc_is_less(struct doc_job *job, struct doc_node *a, struct doc_node *b)
{
    if (doc_is_number(a) && doc_is_number(b))
        return doc_compare_numbers(job, doc_value(job, a), doc_value(job, b)) < 0;
    if (*a->at != '"' || *b->at != '"') return false;
    for (const char *x = a->at + 1, *y = b->at + 1; doc_spend(job, 4);) {
        int32_t left = doc_next_char(&x), right = doc_next_char(&y);

        if (left != right || left < 0) return left < right;
    }
    return false;
}
