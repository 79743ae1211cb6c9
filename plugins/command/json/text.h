/* This header declares the stored form of a JSON document, and the functions that read it.
 *
 * A document is valid JSON in UTF-8 without whitespace or duplicate member names. A string has
 * only the escapes that JSON requires, so equal strings have equal bytes. A number is kept as it
 * was written. doc_parse() produces this form, and all other functions rely on it: they stop at a
 * closing quote or bracket, and do not check lengths. job.h describes errors and ownership. */
#ifndef PLUGINS_COMMAND_JSON_TEXT_H
#define PLUGINS_COMMAND_JSON_TEXT_H

#include "job.h"

#define DOC_DEPTH_MAX 128u
#define DOC_NUMBER_MAX_BYTES 2048u
#define DOC_NUMBER_TEXT_BYTES 32 /* This holds any result of doc_format_number(). */

/* ---- writing --------------------------------------------------------------------------------- */

/* This struct is a text under construction. Its creator provides enough space. If `data` is NULL,
 * the text is only measured. */
struct doc_text {
    char *data;
    size_t len;
};

static inline void doc_put(struct doc_text *out, const char *data, size_t len)
{
    if (out->data != NULL && len > 0) memcpy(out->data + out->len, data, len);
    out->len += len;
}

static inline void doc_put_byte(struct doc_text *out, char byte)
{
    if (out->data != NULL) out->data[out->len] = byte;
    out->len++;
}

/* doc_put_char() appends a code point in the form that it has inside a stored string. */
void doc_put_char(struct doc_text *out, uint32_t code);

/* ---- parsing (parse.c) ----------------------------------------------------------------------- */

/* doc_parse() validates JSON, and appends its stored form to `out`, which needs space for input.len
 * bytes. Of members with the same name, the first gives the position and the last gives the value.
 * It stores the depth of the nested arrays and objects in *ret_depth. */
bool doc_parse(struct doc_job *job, struct loom_slice input, struct doc_text *out,
               uint32_t *ret_depth);

/* doc_is_stored_form() returns true if the functions below can safely read `text`. It allocates no
 * memory, so it does not look for duplicate names. */
bool doc_is_stored_form(struct loom_slice text);

/* doc_scan_scalar() is like doc_parse() for the string, number or keyword at *at, and advances *at.
 * It also accepts the single quotes of JSONPath, which may double the length of a string.
 * Returns: NULL, or a description of the text that was expected at *at. */
const char *doc_scan_scalar(const char **at, const char *end, struct doc_text *out);

/* doc_utf8_bytes() returns the length of the UTF-8 sequence at `at`, or 0 if it is invalid. */
size_t doc_utf8_bytes(const char *at, const char *end);

/* ---- values ---------------------------------------------------------------------------------- */

/* This struct is a value inside a stored text. Its first byte shows its type. */
struct doc_node {
    const char *at;
    const char *end;     /* This is NULL until doc_value() has found the end. */
    uint32_t name_bytes; /* The length of `"name":` before a member's value, or 0. */
    uint32_t depth;      /* The number of arrays and objects around the value. */
};

static inline struct doc_node doc_root(struct loom_slice text)
{
    return (struct doc_node){text.data, text.data + text.len, 0, 0};
}

static inline bool doc_is_container(const struct doc_node *node)
{
    return *node->at == '[' || *node->at == '{';
}

static inline bool doc_is_number(const struct doc_node *node)
{
    return *node->at == '-' || (*node->at >= '0' && *node->at <= '9');
}

/* doc_name() returns the name of a member, with its quotes. */
static inline struct loom_slice doc_name(const struct doc_node *member)
{
    return loom_slice_of(member->at - member->name_bytes, member->name_bytes - 1);
}

/* doc_value() returns the text of a value. The first call for a node takes linear time. */
struct loom_slice doc_value(struct doc_job *job, struct doc_node *node);

/* doc_first() and doc_next() move *child to the first or the next element or member. They return
 * false if there is none, or if the job has failed. */
bool doc_first(struct doc_job *job, const struct doc_node *parent, struct doc_node *child);
bool doc_next(struct doc_job *job, struct doc_node *child);

/* DOC_EACH() is a loop over the children of a value, of which a scalar has none. */
#define DOC_EACH(job, parent, child)                                                               \
    for (bool more_##child = doc_first(job, parent, &(child)); more_##child;                       \
         more_##child = doc_next(job, &(child)))

/* doc_count() returns the number of children. doc_element() and doc_member() find a child of an
 * array by its index from 0, or of an object by its stored name. All three take linear time. */
int64_t doc_count(struct doc_job *job, const struct doc_node *parent);
bool doc_element(struct doc_job *job, const struct doc_node *array, int64_t index,
                 struct doc_node *ret);
bool doc_member(struct doc_job *job, const struct doc_node *object, struct loom_slice name,
                struct doc_node *ret);

/* doc_type_name() returns the name that JSON.TYPE gives to a value. */
const char *doc_type_name(struct doc_job *job, struct doc_node *node);

/* doc_equal() compares two values, and ignores the order of members. If `is_strict` is true, an
 * integer differs from a number with a fraction or an exponent. */
bool doc_equal(struct doc_job *job, struct doc_node *a, struct doc_node *b, bool is_strict);

/* doc_is_less() returns true if both values are numbers or both are strings, and a is less. */
bool doc_is_less(struct doc_job *job, struct doc_node *a, struct doc_node *b);

/* ---- strings and numbers --------------------------------------------------------------------- */

/* doc_string_end() takes the opening quote of a string, and returns the end of the closing one. */
const char *doc_string_end(const char *at);

/* doc_next_char() returns the code point at *at inside a string, and advances *at. At the closing
 * quote it returns -1 and does not advance. */
int32_t doc_next_char(const char **at);

/* doc_unescape() appends the bytes that a stored string with its quotes stands for. */
void doc_unescape(struct loom_slice string, struct doc_text *out);

/* `real` is always set. `integer` is set for a number without a fraction or an exponent that fits
 * into 64 bits. */
struct doc_number {
    bool is_integer;
    int64_t integer;
    double real;
};

/* doc_number_of() converts a valid number of at most DOC_NUMBER_MAX_BYTES. */
struct doc_number doc_number_of(struct loom_slice text);

/* doc_format_number() writes a finite number as Redis does, and returns its length. */
size_t doc_format_number(struct doc_number number, char out[DOC_NUMBER_TEXT_BYTES]);

#endif
