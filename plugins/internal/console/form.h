/* This header declares the parser for the parameters of a request. A query string and a POST body
 * have the same format, application/x-www-form-urlencoded.
 *
 * Thread: any. The functions do not allocate. */
#ifndef PLUGINS_INTERNAL_CONSOLE_FORM_H
#define PLUGINS_INTERNAL_CONSOLE_FORM_H

#include "plugins/internal/common/http.h"

#define FORM_FIELDS_MAX 16

struct form {
    uint32_t n;
    struct form_field {
        struct loom_slice name, value; /* Both point into `decoded`. */
    } fields[FORM_FIELDS_MAX];
    char decoded[HTTP_REQUEST_BYTES];
};

/* form_parse() returns false if the text is too long, has too many fields, repeats a name, or has a
 * "%" without two hexadecimal digits. */
bool form_parse(struct loom_slice text, struct form *ret);
/* form_get() returns the value of a field, or `preset` if the field is missing. If preset is NULL,
 * the result for a missing field has a NULL address. */
struct loom_slice form_get(const struct form *form, const char *name, const char *preset);
/* form_unescape() replaces each \xNN in the value of a field with its byte. Call it only once for a
 * field. */
void form_unescape(struct form *form, const char *name);

#endif
