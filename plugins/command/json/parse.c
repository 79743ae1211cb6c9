/* This file validates JSON (RFC 8259), and converts it to the stored form that text.h describes. */
#include "text.h"

/* ---- scalars --------------------------------------------------------------------------------- */

size_t doc_utf8_bytes(const char *at, const char *end)
{
    const unsigned char *p = (const unsigned char *)at;
    size_t n = *p < 0x80 ? 1 : *p < 0xe0 ? 2 : *p < 0xf0 ? 3 : 4;

    if (n == 1) return 1;
    if (*p < 0xc2 || *p > 0xf4 || n > (size_t)(end - at)) return 0;
    for (size_t i = 1; i < n; i++)
        if ((p[i] & 0xc0) != 0x80) return 0;
    /* These are overlong forms, surrogates, and code points above U+10FFFF. */
    if ((*p == 0xe0 && p[1] < 0xa0) || (*p == 0xf0 && p[1] < 0x90) || (*p == 0xed && p[1] > 0x9f) ||
        (*p == 0xf4 && p[1] > 0x8f))
        return 0;
    return n;
}

/* scan_code_unit() returns the value of "\uXXXX" and advances *at, or returns -1. */
static int32_t scan_code_unit(const char **at, const char *end)
{
    const char *p = *at;
    int32_t unit = 0;

    if (end - p < 6 || p[0] != '\\' || p[1] != 'u') return -1;
    for (int i = 2; i < 6; i++) {
        int letter = p[i] | 0x20;

        if (p[i] >= '0' && p[i] <= '9') unit = unit * 16 + p[i] - '0';
        else if (letter >= 'a' && letter <= 'f') unit = unit * 16 + letter - 'a' + 10;
        else return -1;
    }
    *at += 6;
    return unit;
}

/* scan_escape() returns the code point of the escape at *at, or -1 if the escape is invalid. */
static int32_t scan_escape(const char **at, const char *end, char quote)
{
    static const char letters[] = "\\/bfnrt", bytes[] = "\\/\b\f\n\r\t";

    if (end - *at < 2) return -1;
    const char letter = (*at)[1], *known = memchr(letters, letter, sizeof letters - 1);

    if (known != NULL || letter == quote) {
        *at += 2;
        return known != NULL ? bytes[known - letters] : quote;
    }
    int32_t high = scan_code_unit(at, end);

    if (high < 0xd800 || high > 0xdfff) return high;
    int32_t low = high < 0xdc00 ? scan_code_unit(at, end) : -1;

    return low >= 0xdc00 && low <= 0xdfff ? 0x10000 + (high - 0xd800) * 0x400 + low - 0xdc00 : -1;
}

static const char *scan_plain_chars(const char *at, const char *end, char quote)
{
    while (at < end) {
        unsigned char byte = (unsigned char)*at;
        size_t n = byte < 0x80 ? byte >= ' ' && byte != '"' && byte != '\\' && *at != quote
                               : doc_utf8_bytes(at, end);

        if (n == 0) break;
        at += n;
    }
    return at;
}

static const char *scan_string(const char **at, const char *end, struct doc_text *out)
{
    const char quote = *(*at)++;

    doc_put_byte(out, '"');
    for (;;) {
        const char *plain = *at;
        int32_t code;

        *at = scan_plain_chars(plain, end, quote);
        doc_put(out, plain, (size_t)(*at - plain));
        if (*at == end) return "a closing quote";
        if (**at == quote) break;
        if (**at == '"') code = *(*at)++;
        else if (**at != '\\') return "UTF-8 without control characters";
        else if ((code = scan_escape(at, end, quote)) < 0) return "a valid escape";
        doc_put_char(out, (uint32_t)code);
    }
    ++*at;
    doc_put_byte(out, '"');
    return NULL;
}

static bool scan_byte(const char **at, const char *end, char byte)
{
    bool is_there = *at < end && **at == byte;

    *at += is_there;
    return is_there;
}

static bool scan_digits(const char **at, const char *end)
{
    const char *start = *at, *p = start;

    while (p < end && *p >= '0' && *p <= '9') p++;
    *at = p;
    return p > start;
}

static const char *scan_number(const char **at, const char *end, struct doc_text *out)
{
    const char *start = *at;
    bool has_large_exponent = false;

    scan_byte(at, end, '-');
    if (!scan_byte(at, end, '0') && !scan_digits(at, end)) return "a value";
    if (scan_byte(at, end, '.') && !scan_digits(at, end)) return "a digit";
    if (scan_byte(at, end, 'e') || scan_byte(at, end, 'E')) {
        bool is_negative = !scan_byte(at, end, '+') && scan_byte(at, end, '-');
        const char *exponent = *at;

        if (!scan_digits(at, end)) return "a digit";
        has_large_exponent = !is_negative && *at - exponent > 2;
    }
    struct loom_slice text = loom_slice_of(start, (size_t)(*at - start));

    if (text.len > DOC_NUMBER_MAX_BYTES) return "a number of at most 2048 characters";
    /* A number of 200 digits with an exponent of 99 is still a finite double. */
    if ((has_large_exponent || text.len > 200) && !isfinite(doc_number_of(text).real))
        return "a number in the range of a double";
    doc_put(out, text.data, text.len);
    return NULL;
}

const char *doc_scan_scalar(const char **at, const char *end, struct doc_text *out)
{
    if (*at == end) return "a value";
    if (**at == '"' || **at == '\'') return scan_string(at, end, out);
    const char *keyword = **at == 't'   ? "true"
                          : **at == 'f' ? "false"
                          : **at == 'n' ? "null"
                                        : NULL;

    if (keyword == NULL) return scan_number(at, end, out);
    size_t len = strlen(keyword);

    if ((size_t)(end - *at) < len || memcmp(*at, keyword, len) != 0) return "a value";
    doc_put(out, keyword, len);
    *at += len;
    return NULL;
}

/* ---- arrays and objects ---------------------------------------------------------------------- */

struct doc_parser {
    struct doc_job *job; /* This is NULL if the text is only validated. */
    const char *at, *end, *expected;
    struct doc_text *out;
    uint32_t max_depth;
    struct doc_key *names; /* The member names of all open objects. They point into `out`. */
    size_t n_names, names_capacity, input_bytes;
    char *spare; /* Space in which an object is rebuilt without its duplicates. */
};

static bool parser_expects(struct doc_parser *p, const char *expected)
{
    p->expected = expected;
    return expected == NULL;
}

/* parser_peek() skips whitespace, and returns the next byte, or 0 at the end. */
static char parser_peek(struct doc_parser *p)
{
    for (; p->at < p->end; p->at++)
        if (*p->at != ' ' && *p->at != '\n' && *p->at != '\r' && *p->at != '\t') return *p->at;
    return 0;
}

static bool parser_copies(struct doc_parser *p, char byte)
{
    if (parser_peek(p) != byte) return false;
    doc_put_byte(p->out, *p->at++);
    return true;
}

static bool parser_read_name(struct doc_parser *p)
{
    size_t start = p->out->len;

    if (parser_peek(p) != '"') return parser_expects(p, "a member name in double quotes");
    if (!parser_expects(p, scan_string(&p->at, p->end, p->out))) return false;
    if (p->job != NULL) {
        if (p->n_names == p->names_capacity)
            p->names = doc_grow(p->job, p->names, &p->names_capacity, sizeof *p->names);
        if (p->names == NULL) return false;
        p->names[p->n_names++] =
            (struct doc_key){p->out->data + start, (uint32_t)(p->out->len - start), 0};
    }
    return parser_copies(p, ':') || parser_expects(p, "':'");
}

/* parser_drop_duplicates() looks at the object that was just written at the offset `start`. */
static bool parser_drop_duplicates(struct doc_parser *p, size_t start, struct doc_key *names,
                                   size_t n)
{
    struct doc_node object = {.at = p->out->data + start}, member;
    size_t i = 1;

    if (!doc_sort(p->job, names, n)) return false;
    while (i < n && !doc_keys_equal(&names[i - 1], &names[i])) i++;
    if (i == n) return true;
    if (p->spare == NULL && (p->spare = doc_alloc(p->job, p->input_bytes)) == NULL) return false;
    struct doc_text unique = {p->spare, 0};

    DOC_EACH (p->job, &object, member) {
        const struct doc_key *name = doc_search(p->job, names, n, doc_name(&member));

        if (name->data != doc_name(&member).data) continue;
        while (name + 1 < names + n && doc_keys_equal(name, name + 1)) name++;
        struct doc_node last = {.at = name->data + name->number + 1};

        doc_put_byte(&unique, unique.len == 0 ? '{' : ',');
        doc_put(&unique, name->data, name->number + 1 + doc_value(p->job, &last).len);
    }
    p->out->len = start;
    doc_put(p->out, unique.data, unique.len);
    doc_put_byte(p->out, '}');
    return !p->job->failed;
}

static bool parser_read_value(struct doc_parser *p, uint32_t depth)
{
    const char opening = parser_peek(p), closing = opening == '{' ? '}' : ']';
    size_t start = p->out->len, first_name = p->n_names;

    if (p->job != NULL && !doc_spend(p->job, DOC_VISIT_STEPS)) return false;
    if (opening == '\'') return parser_expects(p, "a value");
    if (opening != '{' && opening != '[')
        return parser_expects(p, doc_scan_scalar(&p->at, p->end, p->out));
    if (depth == DOC_DEPTH_MAX) return parser_expects(p, "at most 128 levels of nesting");
    if (depth == p->max_depth) p->max_depth++;
    parser_copies(p, opening);
    if (parser_copies(p, closing)) return true;
    do {
        if (opening == '{' && !parser_read_name(p)) return false;
        if (!parser_read_value(p, depth + 1)) return false;
    } while (parser_copies(p, ','));
    if (!parser_copies(p, closing))
        return parser_expects(p, opening == '{' ? "',' or '}'" : "',' or ']'");
    size_t n_names = p->n_names - first_name;

    p->n_names = first_name;
    return n_names < 2 || parser_drop_duplicates(p, start, p->names + first_name, n_names);
}

static bool parser_read_all(struct doc_parser *p, struct loom_slice input)
{
    p->at = input.data;
    p->end = input.data + input.len;
    p->input_bytes = input.len;
    if (!parser_read_value(p, 0)) return false;
    parser_peek(p);
    return p->at == p->end || parser_expects(p, "the end of the text");
}

bool doc_parse(struct doc_job *job, struct loom_slice input, struct doc_text *out,
               uint32_t *ret_depth)
{
    struct doc_parser p = {.job = job, .out = out};
    bool is_valid = parser_read_all(&p, input);

    *ret_depth = p.max_depth;
    if (is_valid || job->failed) return !job->failed;
    return doc_fail(job, "ERR invalid JSON at offset %td: expected %s", p.at - input.data,
                    p.expected);
}

bool doc_is_stored_form(struct loom_slice text)
{
    struct doc_text measured = {0};

    /* Whitespace and every needless escape would make the stored form shorter. */
    return text.len > 0 && parser_read_all(&(struct doc_parser){.out = &measured}, text) &&
           measured.len == text.len;
}
