/* This file implements the commands that work on part of a string: APPEND, STRLEN, GETRANGE
 * (SUBSTR) and SETRANGE.
 *
 * APPEND and SETRANGE keep the key's TTL. */
#include "plugins/command/common/argument.h"
#include "plugins/command/strings/strings.h"

void string_append(struct loom_call *call)
{
    uint64_t more_bytes = call->argv[2].len;
    struct loom_key_info found;
    enum loom_keytype holds = loom_string_stat(call, 0, LOOM_LOOKUP_WRITE, &found);

    if (holds == LOOM_KEYTYPE_OTHER) return;
    if (holds == LOOM_KEYTYPE_NONE) {
        if (loom_string_set_arg(call, 0, 2, 0) != 0) return;
    } else if (more_bytes != 0 && loom_string_setrange_arg(call, 0, found.len, 2) != 0) {
        return;
    }
    loom_key_notify(call, 0, LOOM_EVENT_STRING, "append");
    loom_reply_int(call, (int64_t)(found.len + more_bytes));
}

void string_strlen(struct loom_call *call)
{
    struct loom_key_info found;

    if (loom_string_stat(call, 0, LOOM_LOOKUP_READ, &found) != LOOM_KEYTYPE_OTHER)
        loom_reply_int(call, (int64_t)found.len);
}

void string_getrange(struct loom_call *call)
{
    struct loom_key_info found;
    int64_t start, end;

    if (loom_parse_int(call, call->argv[2], &start) != 0 ||
        loom_parse_int(call, call->argv[3], &end) != 0)
        return;
    if (loom_string_stat(call, 0, LOOM_LOOKUP_READ, &found) == LOOM_KEYTYPE_OTHER) return;
    if (!argument_reversed(start, end) && argument_positions(&start, &end, (int64_t)found.len))
        loom_reply_value_range(call, 0, (uint64_t)start, (uint64_t)(end - start + 1));
    else loom_reply_bulk(call, "", 0);
}

void string_setrange(struct loom_call *call)
{
    uint64_t part_bytes = call->argv[3].len;
    struct loom_key_info found;
    int64_t offset;

    if (loom_parse_int(call, call->argv[2], &offset) != 0) return;
    if (offset < 0) {
        loom_reply_error(call, "ERR offset is out of range");
        return;
    }
    if (loom_string_stat(call, 0, LOOM_LOOKUP_WRITE, &found) == LOOM_KEYTYPE_OTHER) return;
    if (part_bytes != 0) { /* An empty argument neither creates nor modifies the key. */
        uint64_t needed = (uint64_t)offset + part_bytes;

        if (loom_string_setrange_arg(call, 0, (uint64_t)offset, 3) != 0) return;
        loom_key_notify(call, 0, LOOM_EVENT_STRING, "setrange");
        if (needed > found.len) found.len = needed;
    }
    loom_reply_int(call, (int64_t)found.len);
}
