/* This file implements the test helpers that damage_kit.h declares. */
#include "tests/unit/core/command/damage_kit.h"

#include <criterion/criterion.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/base/mem.h"
#include "core/command/command_api.h"
#include "plugins/command/common/collection.h"
#include "plugins/common/rdb.h"

const char *type_say(struct fixture *f, const char *format, ...)
{
    char line[4096];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    fixture_say(f, line);
    char *to = f->text;
    for (const char *from = f->text, *end; (end = strstr(from, "\r\n")) != NULL; from = end + 2) {
        bool null = strncmp(from, "$-1", 3) == 0;

        if (*from == '$' && !null) continue;
        to = (char *)memmove(to, null ? "nil" : from, (size_t)(end - from)) + (end - from);
        *to++ = ' ';
    }
    to[-1] = '\0';
    return f->text;
}

void type_steps(struct fixture *f, const struct fixture_step *steps, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        const char *reply = type_say(f, "%s", steps[i].line);

        cr_expect_str_eq(reply, steps[i].reply, "%s\n    gave %s\n     not %s", steps[i].line, reply, steps[i].reply);
    }
}

static void say_all(struct fixture *f, const char *const *lines)
{
    for (; *lines != NULL; lines++) fixture_refused(f, *lines);
}

static bool restores(struct fixture *f, char *payload, size_t bytes)
{
    const struct loom_slice argv[] = {slice_of("RESTORE", 7), slice_of("k", 1), slice_of("0", 1),
                                      slice_of(payload, rdb_seal(payload, bytes, RDB_VERSION_MAX)),
                                      slice_of("REPLACE", 7)};

    return strcmp(fixture_run(f, 5, argv, NULL), OK) == 0;
}

size_t type_damage_dump(struct fixture *f, const char *const *lines)
{
    static const char flips[] = {1, 0x40, (char)0x80, (char)0xff};
    char good[2048], bad[sizeof good], *at;
    size_t n_refused = 0;

    const struct execute_item dump = {2, (struct loom_slice[]){slice_of("DUMP", 4), slice_of("model", 5)}, NULL};

    cr_assert_eq(execute_batch(&f->executor, &f->session, &f->reply, &dump, 1, f->now_ms), 1);
    size_t bytes = strtoul(f->reply.at + 1, &at, 10) - RDB_TAIL_BYTES;
    cr_assert_leq(bytes + RDB_TAIL_BYTES, sizeof good);
    memcpy(good, at + 2, bytes);
    cr_assert(restores(f, good, bytes));
    for (size_t i = 0; i < bytes; i++) {
        cr_assert_not(restores(f, memcpy(bad, good, bytes), i), "the first %zu of %zu bytes", i, bytes);
        for (size_t j = 0; j < sizeof flips; j++) {
            memcpy(bad, good, bytes);
            bad[i] ^= flips[j];
            if (restores(f, bad, bytes)) say_all(f, lines);
            else n_refused++;
        }
    }
    return n_refused;
}

static const struct loom_type *damaged_type;
static unsigned seed = 1;

static unsigned below(uint64_t n) { return (unsigned)((unsigned)rand_r(&seed) % n); }

static void run_damage(struct loom_call *call)
{
    static const char odd[] = {0, 1, 2, 3, 0x7f, (char)0x80, (char)0xff};
    unsigned sequence = below(COLLECTION_SEQUENCES);
    struct collection c;
    struct cursor at;
    char noise[128];

    cr_assert_eq(collection_open(&c, call, 0, damaged_type), 0);
    collection_seek(&c, sequence, below(collection_count(&c, sequence) + 1), &at);
    for (size_t i = 0; i < sizeof noise; i++) noise[i] = odd[below(sizeof odd)];
    struct element element = {below(2) ? below(6) : UINT64_MAX, {noise, below(3) * 8}, {noise, below(60)}};
    unsigned kind = below(4);

    if (kind == 3 && at.valid && at.element.value.len - 1 < sizeof noise) { /* one byte of its value */
        element.value.len = at.element.value.len;
        memcpy(noise, at.element.value.data, element.value.len);
        noise[below(element.value.len)] = odd[below(sizeof odd)];
    }
    if (kind == 0) cursor_remove(&at, 1);
    else if (kind == 1) cursor_insert(&at, &element);
    else cursor_set_value(&at, element.value);
    if (collection_commit(&c) == 0) loom_reply_ok(call);
}

void type_damage_elements(struct fixture *f, const struct loom_type *type, unsigned n, const char *const *lines)
{
    static const struct loom_command defs[] = {{.name = "damage",
                                                .run = run_damage,
                                                .arity = 2,
                                                .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1)},
                                                .summary = "Damages a collection."},
                                               {0}};
    static const struct loom_command *const tables[] = {defs, NULL};
    static const struct loom_command_ops ops = {.struct_size = sizeof ops, LOOM_COMMANDS(tables), .group = "test"};

    if (damaged_type == NULL) { /* an executor counts by row */
        executor_close(&f->executor);
        cr_assert_eq(command_api_register(&ops, EPOCH_OWN_SET), 0);
        cr_assert_eq(executor_open(&f->executor, f->store, &(struct error){0}), 0);
    }
    damaged_type = type;
    while (n-- > 0) {
        cr_assert_not(fixture_refused(f, "COPY model k REPLACE"));
        for (unsigned i = below(5); i < 5; i++) cr_assert_not(fixture_refused(f, "DAMAGE k"));
        say_all(f, lines);
    }
}

unsigned type_fail_allocations(struct fixture *f, const char *line, void (*check)(void))
{
    unsigned n_refused = 0;

    for (uint64_t k = 1;; k++) {
        cr_assert_not(fixture_refused(f, "COPY model k REPLACE"));
        mem_fail_at(k);
        bool refused = fixture_refused(f, line), reached = mem_count() >= k;

        mem_fail_at(0);
        cr_assert(reached || !refused, "%s", line);
        if (!reached) return n_refused;
        if (refused) check();
        n_refused += refused;
    }
}
