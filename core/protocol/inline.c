/* This file parses inline commands (see inline.h). */
#include "core/protocol/inline.h"

#include <string.h>

static bool blank(char c) { return c == ' ' || (c >= '\t' && c <= '\r'); }

size_t inline_count(struct loom_slice line)
{
    size_t n = 0;
    bool in_word = false;

    /* Whitespace inside quotes makes the count too high, which is harmless. */
    for (size_t i = 0; i < line.len; i++) {
        n += !in_word && !blank(line.data[i]);
        in_word = !blank(line.data[i]);
    }
    return n;
}

static int hex_digit(char c)
{
    if (c >= '0' && c <= '9') return c - '0';
    if (c >= 'a' && c <= 'f') return c - 'a' + 10;
    if (c >= 'A' && c <= 'F') return c - 'A' + 10;
    return -1;
}

/* escape() decodes one escape sequence of a double-quoted string into *ret and returns the position
 * after it. `from` points at the backslash, which must be followed by at least one byte. */
static char *escape(char *from, const char *end, char *ret)
{
    static const char letters[] = "nrtba", controls[] = "\n\r\t\b\a";

    if (from[1] == 'x' && end - from >= 4 && hex_digit(from[2]) >= 0 && hex_digit(from[3]) >= 0) {
        *ret = (char)(hex_digit(from[2]) << 4 | hex_digit(from[3]));
        return from + 4;
    }
    const char *letter = memchr(letters, from[1], sizeof letters - 1);

    *ret = letter != NULL ? controls[letter - letters] : from[1];
    return from + 2;
}

/* unquote() copies the quoted part of an argument to *to, with `from` pointing at the opening
 * quote. It returns the position after the closing quote. It returns NULL if that quote is missing
 * or is not followed by whitespace or the end of the line. */
static char *unquote(char *from, const char *end, char **to)
{
    char quote = *from++;

    while (from < end && *from != quote) {
        if (*from == '\\' && end - from >= 2 && quote == '"') {
            from = escape(from, end, (*to)++);
        } else if (*from == '\\' && end - from >= 2 && from[1] == '\'') {
            *(*to)++ = '\'';
            from += 2;
        } else {
            *(*to)++ = *from++;
        }
    }
    if (from == end) return NULL;
    from++;
    return from == end || blank(*from) ? from : NULL;
}

int inline_split(char *line, size_t bytes, struct loom_slice *args)
{
    char *from = line, *end = line + bytes;
    int n = 0;

    for (;;) {
        char *to, *start;
        while (from < end && blank(*from)) from++;
        if (from == end) return n;
        to = start = from;
        /* Unquoting in place is safe, because the output is never longer than the input. */
        while (from < end && !blank(*from)) {
            if (*from == '"' || *from == '\'') {
                from = unquote(from, end, &to);
                if (from == NULL) return -1;
            } else {
                *to++ = *from++;
            }
        }
        args[n++] = slice_of(start, (size_t)(to - start));
    }
}

bool inline_is_http(struct loom_slice line)
{
    static const char version[] = " HTTP/1.";
    /* The extra byte is the minor version digit. */
    const size_t n_version = sizeof version - 1 + 1;
    size_t i = 0;

    while (line.len > 0 && (line.data[line.len - 1] == '\n' || line.data[line.len - 1] == '\r'))
        line.len--;
    while (i < line.len && i < 16 && line.data[i] >= 'A' && line.data[i] <= 'Z') i++;
    if (i == 0 || line.len < i + 2 + n_version || line.data[i] != ' ') return false;
    i++;
    if (line.data[i] != '/' && line.data[i] != '*' && memcmp(line.data + i, "http", 4) != 0)
        return false;
    line.data += line.len - n_version;
    return memcmp(line.data, version, sizeof version - 1) == 0 && line.data[n_version - 1] >= '0' &&
           line.data[n_version - 1] <= '9';
}
