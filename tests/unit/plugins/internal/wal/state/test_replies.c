/* This file tests the replies that a Raft group stores for forwarding sessions. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/base/mem.h"
#include "plugins/internal/wal/state/replies.h"

static struct replies replies, loaded;

static void clear_all(void)
{
    replies_clear(&replies);
    replies_clear(&loaded);
    cr_assert_eq(mem_used(MEM_LOG), 0);
}

TestSuite(replies, .fini = clear_all, .timeout = 60);

/* add - a reply of so many bytes that says which it is. */
static void add(uint64_t stream, uint64_t acknowledged, uint64_t number, size_t bytes)
{
    struct reply reply = {0};

    for (size_t i = 0; i < bytes; i++) reply_raw(&reply, &(char){(char)(number + i)}, 1);
    replies_add(&replies, &(struct record_number){stream, acknowledged, number, false}, &reply);
    reply_free(&reply);
}

static bool has(struct replies *in, uint64_t stream, uint64_t number, size_t bytes)
{
    struct reply reply = {0};
    bool found = replies_find(replies_of(in, stream), number, &reply);

    cr_assert_eq(reply.bytes, found ? bytes : 0);
    for (size_t i = 0; i < reply.bytes; i++) cr_assert(reply.at[i] == (char)(number + i));
    reply_free(&reply);
    return found;
}

Test(replies, each_is_kept_until_it_is_acknowledged)
{
    for (uint64_t n = 200; n < 20000; n += 2) {
        add(7, n - 100, n, 2 + n % 13);
        cr_assert(has(&replies, 7, n, 2 + n % 13) && !has(&replies, 7, n - 1, 0) && !has(&replies, 7, n - 100, 0));
        cr_assert(n < 298 || has(&replies, 7, n - 98, 2 + (n - 98) % 13));
    }
    cr_assert_lt(mem_used(MEM_LOG), 8192);
}

Test(replies, one_mark_stands_for_the_replies_that_their_own_node_has)
{
    struct reply reply = {0};

    add(1, 0, 2, 5);
    replies_add(&replies, &(struct record_number){.session_id = 1, .number = 9},
                &(struct reply){.at = &(char){REPLIES_AT_ORIGIN}, .bytes = 1});
    cr_assert(has(&replies, 1, 2, 5) && replies_find(replies_of(&replies, 1), 4, &reply));
    cr_assert(reply.bytes > 1 && reply.at[0] == '-');
    reply_free(&reply);
}

Test(replies, the_stream_that_was_used_least_recently_makes_space)
{
    for (uint64_t stream = 1; stream <= REPLIES_SESSIONS_MAX; stream++) add(stream, 0, 1, 5);
    add(1, 0, 2, 5);
    add(1000, 0, 1, 5);
    cr_assert(replies_of(&replies, 2) == NULL && has(&replies, 1, 1, 5) && has(&replies, 3, 1, 5));
}

Test(replies, an_idle_stream_keeps_its_number_only)
{
    add(1, 0, 4, 5);
    replies_sweep(&replies);
    add(2, 0, 9, 5);
    cr_assert(has(&replies, 1, 4, 5));
    replies_sweep(&replies);
    cr_assert(!has(&replies, 1, 4, 0) && has(&replies, 2, 9, 5));
    cr_assert(replies_of(&replies, 1)->applied == 4 && replies_of(&replies, 1)->forgotten == 4);
}

Test(replies, a_snapshot_has_them_as_they_were)
{
    static char section[REPLIES_SECTION_BYTES];
    struct replies *copy;
    struct error error;

    add(1, 0, 1, 10);
    add(1, 1, 2, 3);
    add(1, 1, 5, 2 * REPLIES_SECTION_BYTES + 7);
    add(1, 1, 6, 4);
    add(2, 8, 8, 2);
    cr_assert_eq(replies_copy(&replies, &copy), 0);
    add(1, 6, 7, 4);
    for (size_t bytes; (bytes = replies_save(copy, section)) > 0;)
        cr_assert_eq(replies_load(&loaded, slice_of(section, bytes), &error), 0);
    replies_copy_drop(copy);
    cr_assert(!has(&loaded, 1, 1, 0) && has(&loaded, 1, 2, 3) && has(&loaded, 1, 5, 2 * REPLIES_SECTION_BYTES + 7));
    cr_assert(has(&loaded, 1, 6, 4) && replies_of(&loaded, 1)->applied == 6 && replies_of(&loaded, 2)->applied == 8);
    cr_assert_eq(replies_load(&loaded, slice_of(section, 20), &error), LOOM_E_CORRUPT);
}
