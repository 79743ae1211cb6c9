/* This file parses and compares the patterns of keys (see pattern.h). */
#include "plugins/internal/sources/pattern.h"

struct key_pattern pattern_parse(const char *text)
{
    const char *id = strstr(text, PATTERN_ID);

    if (id == NULL) return (struct key_pattern){slice_of_text(text), slice_of("", 0), false};
    return (struct key_pattern){slice_of(text, (size_t)(id - text)),
                                slice_of_text(id + strlen(PATTERN_ID)), true};
}

const char *pattern_fault(const char *text)
{
    const struct key_pattern pattern = pattern_parse(text);

    if (*text != '\0' && text[strlen(text) - 1] == '*')
        return "a prefix has no wildcards. Remove the *, or replace it with " PATTERN_ID;
    if (pattern.has_id && (pattern.prefix.len == 0 || strstr(pattern.suffix.data, PATTERN_ID)))
        return "expected some text and then one " PATTERN_ID ", as in user:" PATTERN_ID;
    return NULL;
}

bool pattern_has_id(const struct key_pattern *pattern, struct loom_slice key)
{
    const struct loom_slice prefix = pattern->prefix, suffix = pattern->suffix;

    return key.len > prefix.len + suffix.len &&
           memcmp(key.data + key.len - suffix.len, suffix.data, suffix.len) == 0 &&
           memchr(key.data + prefix.len, ':', key.len - prefix.len - suffix.len) == NULL;
}

/* ---- overlap --------------------------------------------------------------------------------- */

/* Position i of a pattern is byte i of the text in which the id is one byte. The id takes one or
 * more bytes of a key, and the end of a plain prefix takes any number. */
enum { TAKES_NOTHING = -1, TAKES_ID_BYTE = -2, TAKES_ANY_BYTE = -3 };
#define POSITIONS_MAX (PATTERN_BYTES_MAX + 1)

static size_t last_position(const struct key_pattern *p)
{
    return p->prefix.len + p->has_id + p->suffix.len;
}

/* advancing_byte() returns the byte that leads from position i to the next one. */
static int advancing_byte(const struct key_pattern *p, size_t i)
{
    if (i == last_position(p)) return TAKES_NOTHING;
    if (i < p->prefix.len) return (unsigned char)p->prefix.data[i];
    return i == p->prefix.len ? TAKES_ID_BYTE
                              : (unsigned char)p->suffix.data[i - p->prefix.len - 1];
}

/* staying_byte() returns the byte with which a match stays at position i. */
static int staying_byte(const struct key_pattern *p, size_t i)
{
    if (i != p->prefix.len + p->has_id) return TAKES_NOTHING;
    return p->has_id ? TAKES_ID_BYTE : TAKES_ANY_BYTE;
}

static bool bytes_can_agree(int a, int b)
{
    if (a == TAKES_NOTHING || b == TAKES_NOTHING) return false;
    if (a == TAKES_ID_BYTE || b == TAKES_ID_BYTE) return a != ':' && b != ':';
    return a == b || a == TAKES_ANY_BYTE || b == TAKES_ANY_BYTE;
}

/* This searches the product of the two automata, one row of positions at a time. */
bool patterns_overlap(const struct key_pattern *a, const struct key_pattern *b)
{
    bool above[POSITIONS_MAX] = {false}, row[POSITIONS_MAX] = {false};

    for (size_t i = 0; i <= last_position(a); i++) {
        int of_a = i > 0 ? advancing_byte(a, i - 1) : TAKES_NOTHING;

        for (size_t k = 0; k <= last_position(b); k++) {
            int of_b = k > 0 ? advancing_byte(b, k - 1) : TAKES_NOTHING;

            row[k] = (i == 0 && k == 0) || (above[k] && bytes_can_agree(of_a, staying_byte(b, k)));
            if (k == 0) continue;
            row[k] |= (above[k - 1] && bytes_can_agree(of_a, of_b)) ||
                      (row[k - 1] && bytes_can_agree(staying_byte(a, i), of_b));
        }
        memcpy(above, row, sizeof row);
    }
    return a->prefix.len != 0 && b->prefix.len != 0 && row[last_position(b)];
}
