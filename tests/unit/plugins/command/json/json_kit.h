/* This header lets the JSON tests write commands and replies without escapes. Arguments are separated by spaces, an
 * underscore in a command stands for a space inside an argument, and a backquote stands for a double quote. An expected
 * reply that ends with "..." is a prefix. */
#ifndef TESTS_UNIT_PLUGINS_COMMAND_JSON_JSON_KIT_H
#define TESTS_UNIT_PLUGINS_COMMAND_JSON_JSON_KIT_H

#include "tests/unit/core/command/types_kit.h"

#define NO_KEY "-ERR could not perform this operation on a key that doesn't exist"
#define TOO_EXPENSIVE "-ERR JSON command too expensive..."
#define TOO_DEEP "-ERR JSON document too deep..."

static inline const char *doc_say(const char *line)
{
    char *copy = strdup(line), *word = copy;
    struct loom_slice argv[1024];
    uint32_t argc = 0;

    for (size_t i = 0, n = strlen(line); i <= n; i++) {
        copy[i] = line[i] == '`' ? '"' : line[i] == '_' ? ' ' : line[i];
        if (line[i] != ' ' && i < n) continue;
        argv[argc++] = slice_of(word, (size_t)(copy + i - word));
        word = copy + i + 1;
    }
    fixture_run(&f, argc, argv, NULL);
    free(copy);
    types_reply();
    for (char *quote = f.text; (quote = strchr(quote, '"')) != NULL;) *quote = '`';
    return f.text;
}

static inline void doc_expect(const char *line, const char *expected)
{
    const char *reply = doc_say(line);
    size_t n = strlen(expected);
    bool is_prefix = n > 3 && strcmp(expected + n - 3, "...") == 0;

    cr_expect(strncmp(reply, expected, is_prefix ? n - 3 : n + 1) == 0, "%.200s\ngot:      %.200s\nexpected: %.200s",
              line, reply, expected);
}

#define DOC_STEPS(...)                                                                                                 \
    do {                                                                                                               \
        static const struct fixture_step steps_[] = {__VA_ARGS__};                                                     \
        for (size_t i_ = 0; i_ < sizeof steps_ / sizeof *steps_; i_++) doc_expect(steps_[i_].line, steps_[i_].reply);  \
    } while (0)

/* doc_expect_large() is like doc_expect(). In the line, <N:text> stands for N copies of the text, in which # is the
 * number of the copy. */
static inline void doc_expect_large(const char *line, const char *expected)
{
    char *text, *part;
    size_t bytes;
    FILE *out = open_memstream(&text, &bytes);

    for (const char *open; (open = strchr(line, '<')) != NULL; line = strchr(open, '>') + 1) {
        fwrite(line, 1, (size_t)(open - line), out);
        for (long i = 0, n = strtol(open + 1, &part, 10); i < n; i++)
            for (const char *at = part + 1; *at != '>'; at++)
                if (*at == '#') fprintf(out, "%ld", i);
                else putc_unlocked(*at, out);
    }
    fputs(line, out);
    fclose(out);
    doc_expect(text, expected);
    free(text);
}

#define LARGE_STEPS(...)                                                                                               \
    do {                                                                                                               \
        static const struct fixture_step steps_[] = {__VA_ARGS__};                                                     \
        for (size_t i_ = 0; i_ < sizeof steps_ / sizeof *steps_; i_++)                                                 \
            doc_expect_large(steps_[i_].line, steps_[i_].reply);                                                       \
    } while (0)

#endif
