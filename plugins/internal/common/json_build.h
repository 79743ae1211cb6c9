/* These functions build Jansson values from the node's data.
 *
 * Ownership: a function takes over every value that is passed to it, and the caller owns the
 * result. Errors: NULL stands for a value that could not be allocated. A container that receives
 * NULL is freed and becomes NULL, so the caller checks only the finished document. Cost: an object
 * takes about 300 bytes, and a member about 100. Only the console counts that memory (router.c).
 * Elsewhere, limit the number of values, and do not keep them.
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_COMMON_JSON_BUILD_H
#define PLUGINS_INTERNAL_COMMON_JSON_BUILD_H

#include <jansson.h>

#include "core/base/text.h"

/* json_of_text() returns a string in which each byte of invalid UTF-8 is U+FFFD. json_of_string()
 * does the same for a C string. */
json_t *json_of_text(struct loom_slice text);
json_t *json_of_string(const char *text);
/* json_of_bytes() returns a string of printable ASCII, with \xNN for every other byte and for the
 * backslash. Use it for keys and values, because it loses nothing. */
json_t *json_of_bytes(struct loom_slice bytes);
/* json_of_u64() returns an integer. Above INT64_MAX, which is Jansson's limit, it returns a string
 * with the exact digits. */
json_t *json_of_u64(uint64_t value);
/* json_of_decimal() returns a number that is rounded to n_decimals places, and written with at most
 * 15 digits unless it is an integer. For NaN and infinity, it returns null. */
json_t *json_of_decimal(double value, unsigned n_decimals);

/* json_push() appends a value to *array. */
void json_push(json_t **array, json_t *value);
/* json_put() adds a member to *object. json_put_named() accepts any bytes as its name. */
void json_put(json_t **object, const char *name, json_t *value);
void json_put_named(json_t **object, struct loom_slice name, json_t *value);

/* JSON_OF({"a", x}, {"b", y}) returns a new object. JSON_WITH() adds members to an object, and
 * returns it. The members keep their order, but C may evaluate their values in any order. */
#define JSON_OF(...) JSON_WITH(json_object(), __VA_ARGS__)
#define JSON_WITH(object, ...) json_with(object, (const struct json_pair[]){__VA_ARGS__, {0}})
struct json_pair {
    const char *name;
    json_t *value;
};
json_t *json_with(json_t *object, const struct json_pair *pairs);

/* json_write() appends a value to *out without white space. On failure it sets out->failed. */
void json_write(json_t *value, struct text *out);
/* json_print() writes a value as one line. If memory ran out, it writes nothing and returns false.
 * ferror() reports the errors of the stream. */
bool json_print(json_t *value, FILE *out);

#endif
