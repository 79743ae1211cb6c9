/* This is a parser for lists of the form "key=value, key=value", as in the variables
 * OTEL_EXPORTER_OTLP_HEADERS and OTEL_RESOURCE_ATTRIBUTES. Values may be percent-encoded.
 *
 * Thread: [any-thread]. */
#ifndef PLUGINS_COMMON_PAIRS_H
#define PLUGINS_COMMON_PAIRS_H

#include <stdbool.h>
#include <stddef.h>

#define PAIRS_MAX 32
#define PAIRS_TEXT_BYTES 4096 /* The size of the longest option, with its NUL. */
/* This is the format string of the error message for an invalid list. */
#define PAIRS_FORM                                                                                 \
    "expected up to 32 pairs such as key=value, separated by commas. Write a "                     \
    "comma in a value as %%2C, and a percent sign as %%25"

struct pairs {
    size_t n;
    const char *keys[PAIRS_MAX], *values[PAIRS_MAX]; /* These point into `text`. */
    char text[PAIRS_TEXT_BYTES];
};

/* pairs_parse() returns false unless `list` has at most PAIRS_MAX pairs, each key consists of
 * letters, digits and "._-", and each value is not empty and has no control characters. */
bool pairs_parse(struct pairs *ret, const char *list);

#endif
