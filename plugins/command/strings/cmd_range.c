/* This file implements the commands that work on part of a string: APPEND, STRLEN, GETRANGE
 * (SUBSTR) and SETRANGE.
 *
 * APPEND and SETRANGE keep the key's TTL. */
#include "plugins/command/common/argument.h"
#include "plugins/command/strings/strings.h"

void string_append(struct loom_call *call)
{
    uint64_t more_bytes = call->argv[2].bytes;
    struct loom_found found;
    enum loom_holds holds = loom_find_string(call, 0, LOOM_AS_WRITE, &found);

    if (holds == LOOM_HOLDS_OTHER) return;
    if (holds == LOOM_HOLDS_NOTHING) {
        if (loom_write_argument(call, 0, 2, 0) != 0) return;
    } else if (more_bytes != 0 && loom_edit_argument(call, 0, found.bytes, 2) != 0) {
        return;
    }
    loom_notify(call, 0, LOOM_EVENT_STRING, "append");
    loom_reply_int(call, (int64_t)(found.bytes + more_bytes));
}

void string_strlen(struct loom_call *call)
{
    struct loom_found found;

    if (loom_find_string(call, 0, LOOM_AS_READ, &found) != LOOM_HOLDS_OTHER)
        loom_reply_int(call, (int64_t)found.bytes);
}

void string_getrange(struct loom_call *call)
{
    struct loom_found found;
    int64_t start, end;

    if (argument_int(call, 2, &start) != 0 || argument_int(call, 3, &end) != 0) return;
    if (loom_find_string(call, 0, LOOM_AS_READ, &found) == LOOM_HOLDS_OTHER) return;
    if (!argument_reversed(start, end) && argument_positions(&start, &end, (int64_t)found.bytes))
        loom_reply_part(call, 0, (uint64_t)start, (uint64_t)(end - start + 1));
    else loom_reply_bulk(call, "", 0);
}

void string_setrange(struct loom_call *call)
{
    uint64_t part_bytes = call->argv[3].bytes;
    struct loom_found found;
    int64_t offset;

    if (argument_int(call, 2, &offset) != 0) return;
    if (offset < 0) {
        loom_reply_error(call, "ERR offset is out of range");
        return;
    }
    if (loom_find_string(call, 0, LOOM_AS_WRITE, &found) == LOOM_HOLDS_OTHER) return;
    if (part_bytes != 0) { /* An empty argument neither creates nor modifies the key. */
        uint64_t needed = (uint64_t)offset + part_bytes;

        if (loom_edit_argument(call, 0, (uint64_t)offset, 3) != 0) return;
        loom_notify(call, 0, LOOM_EVENT_STRING, "setrange");
        if (needed > found.bytes) found.bytes = needed;
    }
    loom_reply_int(call, (int64_t)found.bytes);
}
