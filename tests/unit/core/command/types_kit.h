/* This header extends fixture.h for the tests of data types. It provides the node `f`, replies formatted on one line,
 * RESTORE of raw bytes, and a loop over allocation failures.
 *
 *     TestSuite(lists, .init = types_open, .fini = types_close);
 *     STEPS({"RPUSH k a b", ":2"}, {"LRANGE k 0 -1", "*2 a b"}, {"LINDEX k 7", "$-1"});
 */
#ifndef TESTS_UNIT_CORE_COMMAND_TYPES_KIT_H
#define TESTS_UNIT_CORE_COMMAND_TYPES_KIT_H

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/common/rdb.h"
#include "tests/unit/core/command/fixture.h"

#define WRONG_TYPE "-WRONGTYPE Operation against a key holding the wrong kind of value"
#define BAD_SYNTAX "-ERR syntax error"
#define BAD_DATA "-ERR Bad data format"

static struct fixture f;

static inline void types_open(void) { fixture_open(&f, &(struct fixture_setup){.types = true}); }
static inline void types_close(void) { fixture_close(&f); }

/* The last reply, with blanks between its lines and without the lengths of strings. */
static inline const char *types_reply(void)
{
    char *to = f.text;

    for (const char *line = f.text, *end; (end = strstr(line, "\r\n")) != NULL; line = end + 2) {
        if (line[0] == '$' && line[1] != '-') continue;
        if (to != f.text) *to++ = ' ';
        to = (char *)memmove(to, line, (size_t)(end - line)) + (end - line);
    }
    *to = '\0';
    return f.text;
}

static inline const char *types_say(const char *line)
{
    fixture_say(&f, line);
    return types_reply();
}

#define STEPS(...)                                                                                                     \
    do {                                                                                                               \
        static const struct fixture_step steps_[] = {__VA_ARGS__};                                                     \
        for (size_t i_ = 0; i_ < sizeof steps_ / sizeof *steps_; i_++) {                                               \
            const char *output_ = types_say(steps_[i_].line);                                                          \
            cr_expect_str_eq(output_, steps_[i_].reply, "%s\ngot:      %s\nexpected: %s", steps_[i_].line, output_,    \
                             steps_[i_].reply);                                                                        \
        }                                                                                                              \
    } while (0)

/* Says head and a number, for each of 0 to n - 1, and tail. */
static inline void types_repeat(const char *head, int n, const char *tail)
{
    char line[128];

    for (int i = 0; i < n; i++) {
        snprintf(line, sizeof line, "%s%d%s", head, i, tail);
        if (fixture_refused(&f, line)) cr_assert_fail("%s", line);
    }
}

static inline const char *types_restore(const char *value, size_t bytes)
{
    char payload[256];

    memcpy(payload, value, bytes);
    struct loom_slice argv[] = {
        {"RESTORE", 7}, {"k", 1}, {"0", 1}, {payload, rdb_seal(payload, bytes, 1)}, {"REPLACE", 7}};
    fixture_run(&f, 5, argv, NULL);
    return types_reply();
}

/* A value, from its type byte on, becomes the key k; no shorter piece of it does, or changes k. */
#define RESTORES(value)                                                                                                \
    do {                                                                                                               \
        cr_expect_str_eq(types_restore(value, sizeof value - 1), "+OK");                                               \
        for (size_t n_ = 1; n_ < sizeof value - 1; n_++) cr_expect_str_eq(types_restore(value, n_), BAD_DATA);         \
    } while (0)
#define REFUSES(value) cr_expect_str_eq(types_restore(value, sizeof value - 1), BAD_DATA)

/* The keys a and b are made copies of A and B, with which they share all nodes.  Whichever allocation
 * of the line fails: if it is refused, they are as they were. */
static inline void types_fail_each(const char *line)
{
    unsigned refusals = 0;

    for (uint64_t k = 1;; k++) {
        char *before[2];

        STEPS({"COPY A a REPLACE", ":1"}, {"COPY B b REPLACE", ":1"});
        for (int i = 0; i < 2; i++) before[i] = strdup(fixture_say(&f, i ? "DUMP b" : "DUMP a"));
        mem_fail_at(k);
        bool refused = fixture_refused(&f, line), reached = mem_count() >= k;
        mem_fail_at(0);
        for (int i = 0; i < 2; i++) {
            cr_expect(!refused || strcmp(before[i], fixture_say(&f, i ? "DUMP b" : "DUMP a")) == 0, "%s, at %d", line,
                      (int)k);
            cr_expect(strcmp(before[i], fixture_say(&f, i ? "DUMP B" : "DUMP A")) == 0, "%s: the copy", line);
            free(before[i]);
        }
        refusals += refused;
        if (reached) continue;
        cr_expect(!refused && refusals > 0, "%s", line);
        return;
    }
}

#endif
