/* This file tests merging the replies to the parts of a split command: sums, order, errors, blobs and invalid
 * replies. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/blob.h"
#include "core/base/mem.h"
#include "plugins/internal/cluster/forwarding/gather.h"

#define PARTS_MAX 8

static const char *sent(const struct reply *reply)
{
    static char text[4096];
    struct iovec pieces[64];
    size_t n = reply_iovecs(reply, 0, pieces, 64), bytes = 0;

    for (size_t i = 0; i < n; i++) {
        cr_assert_lt(bytes + pieces[i].iov_len, sizeof text);
        memcpy(text + bytes, pieces[i].iov_base, pieces[i].iov_len);
        bytes += pieces[i].iov_len;
    }
    text[bytes] = '\0';
    return text;
}

/* texts end with NULL; what comes before in `to` stays. */
static const char *merged(struct gather m, int proto, const char *const *texts)
{
    struct reply parts[PARTS_MAX] = {0}, to = {0};
    static char copy[4096];

    for (; texts[m.n_parts] != NULL; m.n_parts++) {
        reply_begin(&parts[m.n_parts], proto, 0);
        reply_raw(&parts[m.n_parts], texts[m.n_parts], strlen(texts[m.n_parts]));
    }
    m.parts = parts;
    reply_begin(&to, proto, 0);
    reply_simple(&to, "BEFORE");
    gather_replies(&m, &to);
    snprintf(copy, sizeof copy, "%s", sent(&to));
    cr_assert_eq(memcmp(copy, "+BEFORE\r\n", 9), 0);
    for (uint32_t i = 0; i < m.n_parts; i++) reply_free(&parts[i]);
    reply_free(&to);
    return copy + 9;
}
#define MERGED(kind_, proto, ...)                                                                                      \
    merged((struct gather){.kind = kind_}, proto, (const char *const[]){__VA_ARGS__, NULL})

#define NO_ANSWER "-ERR invalid reply from one of the groups that this command spans\r\n"

Test(gather, numbers_are_added)
{
    cr_assert_str_eq(MERGED(GATHER_NUMBERS, 2, ":1\r\n", ":0\r\n", ":41\r\n"), ":42\r\n");
    cr_assert_str_eq(MERGED(GATHER_NUMBERS, 2, ":7\r\n"), ":7\r\n");
    cr_assert_str_eq(merged((struct gather){.kind = GATHER_NUMBERS}, 2, (const char *const[]){NULL}), ":0\r\n");
}

Test(gather, the_first_error_wins)
{
    cr_assert_str_eq(MERGED(GATHER_OK, 2, "+OK\r\n", "+OK\r\n"), "+OK\r\n");
    cr_assert_str_eq(MERGED(GATHER_OK, 2, "+OK\r\n", "-OOM full\r\n", "-ERR later\r\n"), "-OOM full\r\n");
    cr_assert_str_eq(MERGED(GATHER_NUMBERS, 2, ":1\r\n", "-CLUSTERDOWN no\r\n"), "-CLUSTERDOWN no\r\n");
    cr_assert_str_eq(MERGED(GATHER_LISTS, 3, "*1\r\n$1\r\na\r\n", "-ERR x\r\n"), "-ERR x\r\n");
}

#define WRITTEN(...)                                                                                                   \
    merged((struct gather){.kind = GATHER_OK, .is_write = true}, 2, (const char *const[]){__VA_ARGS__, NULL})
#define PARTLY " (in one Raft group; the command may have taken effect in others)\r\n"

Test(gather, the_error_of_a_write_does_not_hide_the_other_parts)
{
    cr_assert_str_eq(WRITTEN("+OK\r\n", "-OOM rolled back\r\n"), "-UNCERTAIN OOM rolled back" PARTLY);
    cr_assert_str_eq(WRITTEN("-CLUSTERDOWN no\r\n", "-UNCERTAIN lost\r\n"), "-CLUSTERDOWN no" PARTLY);
    cr_assert_str_eq(WRITTEN("-OOM full\r\n", "-CLUSTERDOWN no\r\n"), "-OOM full\r\n");
}

Test(gather, values_come_in_the_order_of_the_keys)
{
    static const uint16_t order[] = {1, 0, 2, 0, 1};
    struct gather m = {.kind = GATHER_VALUES, .order = order, .n_order = 5};

    cr_assert_str_eq(merged(m, 2,
                            (const char *const[]){"*2\r\n$1\r\na\r\n$-1\r\n", "*2\r\n$0\r\n\r\n$4\r\n\r\n$1\r\n",
                                                  "*1\r\n$12\r\ntwelve bytes\r\n", NULL}),
                     "*5\r\n$0\r\n\r\n$1\r\na\r\n$12\r\ntwelve bytes\r\n$-1\r\n$4\r\n\r\n$1\r\n");
    cr_assert_str_eq(
        merged(m, 3, (const char *const[]){"*2\r\n_\r\n$1\r\nb\r\n", "*2\r\n_\r\n_\r\n", "*1\r\n_\r\n", NULL}),
        "*5\r\n_\r\n_\r\n_\r\n$1\r\nb\r\n_\r\n");
}

Test(gather, lists_follow_each_other)
{
    cr_assert_str_eq(MERGED(GATHER_LISTS, 2, "*0\r\n", "*2\r\n$1\r\na\r\n$1\r\nb\r\n", "*1\r\n$1\r\nc\r\n"),
                     "*3\r\n$1\r\na\r\n$1\r\nb\r\n$1\r\nc\r\n");
}

Test(gather, any_is_one_that_is_there_by_its_weight)
{
    int seen[2] = {0};

    cr_assert_str_eq(MERGED(GATHER_ANY, 2, "$-1\r\n", ":5\r\n"), "$-1\r\n");
    cr_assert_str_eq(MERGED(GATHER_ANY, 3, "_\r\n", ":0\r\n"), "_\r\n");
    for (uint64_t draw = 0; draw < 10; draw++) {
        const char *text =
            merged((struct gather){.kind = GATHER_ANY, .draw = draw}, 2,
                   (const char *const[]){"$1\r\na\r\n", ":0\r\n", "$-1\r\n", ":7\r\n", "$1\r\nb\r\n", ":9\r\n", NULL});

        cr_assert(strcmp(text, "$1\r\na\r\n") == 0 || strcmp(text, "$1\r\nb\r\n") == 0, "%s", text);
        seen[text[4] - 'a']++;
    }
    cr_assert(seen[0] == 1 && seen[1] == 9);
}

Test(gather, an_invalid_reply_is_reported)
{
    static const uint16_t order[] = {0, 1};
    struct gather m = {.kind = GATHER_VALUES, .order = order, .n_order = 2};
    static const char *const bad[][3] = {
        {"*1\r\n$1\r\na\r\n", "*2\r\n$1\r\na\r\n"}, /* too many */
        {"*1\r\n$1\r\na\r\n", "*0\r\n"},
        {"*1\r\n$1\r\na\r\n", "+OK\r\n"},
        {"*1\r\n$1\r\na\r\n", "*1\r\n$5\r\na\r\n"}, /* shorter than it says */
        {"*1\r\n$1\r\na\r\n", "*1\r\n*2\r\n:1\r\n"},
        {"*1\r\n$1\r\na\r\n", "*1\r\n$-2\r\na\r\n"},
        {"*1\r\n$1\r\na\r\n", "*1\r\n$9223372036854775807\r\na\r\n"},
        {"*1\r\n$1\r\na\r\n", "*1"},
        {"*1\r\n$1\r\na\r\n", "*1\r\n"},
        {"*1\r\n$1\r\na\r\n", ""},
    };

    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++)
        cr_assert_str_eq(merged(m, 2, bad[i]), NO_ANSWER, "case %zu", i);
    cr_assert_str_eq(MERGED(GATHER_NUMBERS, 2, ":1\r\n", "+OK\r\n"), NO_ANSWER);
    cr_assert_str_eq(MERGED(GATHER_NUMBERS, 2, ":x\r\n"), NO_ANSWER);
    cr_assert_str_eq(MERGED(GATHER_LISTS, 2, ":1\r\n"), NO_ANSWER);
    cr_assert_str_eq(MERGED(GATHER_LISTS, 2, "*-1\r\n"), NO_ANSWER);
    cr_assert_str_eq(MERGED(GATHER_OK, 2, ""), NO_ANSWER);
    cr_assert_str_eq(MERGED(GATHER_SAME, 2, ":1\r\n", ":1\r\n"), ":1\r\n");
    cr_assert_str_eq(MERGED(GATHER_SAME, 2, "*2\r\n$1\r\n0\r\n*0\r\n"), "*2\r\n$1\r\n0\r\n*0\r\n");
}

Test(gather, blobs_change_hands)
{
    static const uint16_t order[] = {0, 1, 0};
    struct blob *blob = blob_new(5000);
    struct reply parts[2] = {0}, to = {0};
    struct gather m = {.kind = GATHER_VALUES, .parts = parts, .n_parts = 2, .order = order, .n_order = 3};
    struct iovec pieces[16];

    memset(blob_data(blob), 'x', 5000);
    reply_begin(&parts[0], 2, 0);
    reply_begin(&parts[1], 2, 0);
    reply_array(&parts[0], 2);
    reply_blob(&parts[0], blob, blob_data(blob), 5000);
    reply_bulk(&parts[0], "small", 5);
    reply_array(&parts[1], 1);
    reply_blob(&parts[1], blob, blob_data(blob) + 1, 4000);
    reply_begin(&to, 2, 0);
    gather_replies(&m, &to);
    cr_assert_eq(reply_waiting(&to), 4 + (7 + 5000 + 2) + (7 + 4000 + 2) + 11);
    cr_assert_eq(to.n_blobs, 2);
    cr_assert_eq(reply_iovecs(&to, 0, pieces, 16), 5);
    cr_assert_eq(memcmp(pieces[0].iov_base, "*3\r\n$5000\r\n", 11), 0);
    cr_assert_eq(pieces[1].iov_base, blob_data(blob));
    cr_assert_eq(pieces[3].iov_base, blob_data(blob) + 1);
    reply_free(&parts[0]);
    reply_free(&parts[1]);
    reply_free(&to);
    blob_drop(blob);
    cr_assert_eq(mem_used(MEM_BUFFER), 0);
}

Test(gather, a_part_that_failed_fails_the_whole)
{
    struct reply parts[2] = {0}, to = {0};
    struct gather m = {.kind = GATHER_LISTS, .parts = parts, .n_parts = 2};

    reply_begin(&parts[0], 2, 0);
    reply_array(&parts[0], 0);
    reply_begin(&parts[1], 2, 20);
    reply_bulk(&parts[1], "more than what it may have", 26);
    cr_assert_eq(parts[1].failed, REPLY_OVER_LIMIT);
    reply_begin(&to, 2, 0);
    gather_replies(&m, &to);
    cr_assert_eq(to.failed, REPLY_OVER_LIMIT);
    reply_free(&parts[0]);
    reply_free(&parts[1]);
    reply_free(&to);
}
