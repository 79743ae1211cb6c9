/* This file compares encoded messages with the bytes that other releases send. A round trip would prove nothing,
 * because one table drives both encoding and decoding. */
#include <criterion/criterion.h>

#include "plugins/internal/cluster/snapshot/install_private.h"
#include "plugins/internal/cluster/transport/message.h"

/* counting - after a first byte the numbers 1, 2, 3 ..., of as many bytes as the digits say. */
static struct loom_slice counting(int first, const char *widths)
{
    static char bytes[256];
    char *at = le_put(bytes, (uint64_t)first, 1);

    for (size_t i = 0; i < strlen(widths); i++) at = le_put(at, i + 1, (size_t)(widths[i] - '0'));
    return slice_of(bytes, (size_t)(at - bytes));
}

Test(layouts, messages_of_raft)
{
    static const struct {
        const char *widths;
        struct raft_message message;
    } cases[] = {
        {"888884", {.kind = RAFT_APPEND, .term = 1, .append = {2, 3, 4, 6, NULL}}},
        {"88888", {.kind = RAFT_APPEND_RESULT, .term = 1, .append_result = {2, 3}}},
        {"88811", {.kind = RAFT_VOTE, .term = 1, .vote = {2, 3, 4, 5}}},
        {"811", {.kind = RAFT_VOTE_RESULT, .term = 1, .vote_result = {2, 3}}},
        {"88884", {.kind = RAFT_INSTALL, .term = 1, .install = {2, 3, 4, {"12345", 5}}}},
        {"8888", {.kind = RAFT_TIMEOUT_NOW, .term = 1, .timeout_now = {2, 3}}},
    };
    char head[MESSAGE_HEAD_MAX];

    for (int i = 0; i < 6; i++) {
        size_t bytes = message_head(&cases[i].message, cases[i].message.kind == RAFT_APPEND ? 5 : 4, 4, 5, head);

        cr_assert(slice_equal(slice_of(head, bytes), counting(i + 1, cases[i].widths)), "kind %d", i + 1);
    }
}

Test(layouts, an_offer_of_a_snapshot)
{
    /* From the format on; the uuid counts as two numbers, and so do the 15 bytes of configuration. */
    struct loom_slice rest = counting(0, "12888888888884487");
    char bytes[256] = {INSTALL_BEGIN};
    struct install_frame frame;
    const struct install_offer *o = &frame.offer;

    memcpy(bytes + 8, rest.data, rest.len - 15); /* Zeros follow: no splits, and the configuration. */
    bytes[9] = 3;                                /* The format. */
    cr_assert_eq(install_frame_parse(slice_of(bytes, 8 + rest.len + 1), &frame, NULL), 0);
    const uint64_t found[] = {o->file.group,        o->term,           o->last_index,     o->last_term,
                              o->config_index,      o->stamp_ms,       o->file.sequence,  o->file.node_uuid[0],
                              o->file.node_uuid[8], o->file.n_records, o->file.raw_bytes, o->file.file_bytes,
                              o->file.crc,          o->config.len};

    for (size_t i = 0; i < sizeof found / sizeof *found; i++) cr_assert_eq(found[i], i + 2);
}
