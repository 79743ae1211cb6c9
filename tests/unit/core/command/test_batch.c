/* This file tests batches whose commands use the same key, and so share its hash and a batch lock. */
#include <criterion/criterion.h>
#include <string.h>

#include "core/command/prepare.h"
#include "core/protocol/inline.h"
#include "tests/unit/core/command/fixture.h"

#define N 4

static struct fixture f;

static void begin(void) { fixture_open(&f, NULL); }
static void end(void) { fixture_close(&f); }

TestSuite(same_key, .init = begin, .fini = end);

static void expect_batch(const char *const lines[N], bool is_locked, const char *replies)
{
    char copies[N][32];
    struct loom_slice argv[N][16];
    struct execute_item items[N];
    struct prepared all[N];

    for (size_t i = 0; i < N; i++) {
        size_t bytes = strlen(lines[i]);

        memcpy(copies[i], lines[i], bytes);
        items[i] = (struct execute_item){.argc = (uint32_t)inline_split(copies[i], bytes, argv[i]), .argv = argv[i]};
    }
    pthread_mutex_t *lock = prepare_batch(&f.executor, f.session.db, items, N, all);

    cr_assert_eq(lock != NULL, is_locked);
    reply_begin(&f.reply, 2, 0);
    execute_batch(&f.executor, &f.session, &f.reply, items, N, f.now_ms);
    cr_assert_eq(reply_waiting(&f.reply), strlen(replies));
    cr_assert_arr_eq(f.reply.at + f.reply.start, replies, strlen(replies));
    if (lock == NULL) return;
    cr_assert_eq(pthread_mutex_trylock(lock), 0, "the batch lock was not released");
    pthread_mutex_unlock(lock);
}

Test(same_key, releases_the_batch_lock_after_an_error)
{
    expect_batch((const char *[]){"INCR a", "INCR a", "GET a", "INCRBY a x"}, true,
                 INT("1") INT("2") BULK("1", "2") NOT_INTEGER);
}

Test(same_key, keeps_similar_keys_apart)
{
    expect_batch((const char *[]){"INCR ab", "INCR ab", "INCR a", "INCR ab"}, false,
                 INT("1") INT("2") INT("1") INT("3"));
    expect_batch((const char *[]){"INCR ab", "INCR ab", "INCR ab", "INCR ac"}, false,
                 INT("4") INT("5") INT("6") INT("1"));
}

Test(same_key, takes_no_batch_lock_with_a_command_of_several_keys)
{
    expect_batch((const char *[]){"DEL a b", "INCR a", "INCR a", "INCR a"}, false, INT("0") INT("1") INT("2") INT("3"));
    expect_batch((const char *[]){"INCR a", "INCR a", "DEL a b", "INCR a"}, false, INT("4") INT("5") INT("1") INT("1"));
}
