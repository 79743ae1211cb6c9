/* This file finds values in a JSON text (see json_view.h). */
#include "tools/loomctl/json_view.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* take_value() skips one punctuation mark, and then takes everything up to the next mark of the
 * same level. */
static struct slice take_value(struct slice *rest)
{
    size_t first = 1, end, depth = 0;
    bool is_in_string = false;

    if (rest->bytes == 0 || memchr("[{,:", rest->at[0], 4) == NULL) return slice_of("", 0);
    while (first < rest->bytes && (uint8_t)rest->at[first] <= ' ') first++;
    for (end = first; end < rest->bytes; end++) {
        char c = rest->at[end];

        if (is_in_string && c == '\\' && end + 1 < rest->bytes) end++;
        else if (c == '"') is_in_string = !is_in_string;
        else if (is_in_string) continue;
        else if (c == '[' || c == '{') depth++;
        else if (depth == 0 && memchr("]},:", c, 4) != NULL) break;
        else if (c == ']' || c == '}') depth--;
    }
    struct slice value = slice_of(rest->at + first, end - first);

    *rest = slice_of(rest->at + end, rest->bytes - end);
    while (value.bytes > 0 && (uint8_t)value.at[value.bytes - 1] <= ' ') value.bytes--;
    return value;
}

bool json_view_next(struct slice *rest, struct slice *ret)
{
    *ret = take_value(rest);
    return ret->bytes > 0;
}

struct slice json_view_member(struct slice object, const char *name)
{
    struct slice key, value;

    while (json_view_next(&object, &key) && json_view_next(&object, &value))
        if (key.bytes == strlen(name) + 2 && memcmp(key.at + 1, name, key.bytes - 2) == 0)
            return value;
    return slice_of("", 0);
}

double json_view_number(struct slice object, const char *name, double otherwise)
{
    struct slice value = json_view_member(object, name);
    char text[40], *end;

    if (value.bytes >= sizeof text) return otherwise;
    snprintf(text, sizeof text, "%.*s", (int)value.bytes, value.at);
    double number = strtod(text, &end);

    return end != text && *end == '\0' && isfinite(number) ? number : otherwise;
}

bool json_view_is_true(struct slice object, const char *name)
{
    return slice_is(json_view_member(object, name), "true");
}

char *json_view_text(struct slice object, const char *name, char *at, size_t capacity)
{
    struct slice value = json_view_member(object, name);
    size_t n = 0;

    for (size_t i = 1; i + 1 < value.bytes && value.at[0] == '"'; i++) {
        char c = value.at[i];

        if (n + 1 == capacity) {
            memcpy(at + n - 3, "...", 3);
            break;
        }
        if (c == '\\' && memchr("\\\"/", c = value.at[++i], 3) == NULL) c = '?';
        at[n++] = c >= ' ' && c <= '~' ? c : '?';
    }
    at[n] = '\0';
    return at;
}
