/* This file implements DELIFEQ, DELEX and DIGEST, and the comparisons that SET shares with them.
 *
 * A digest is the 64-bit XXH3 hash of a value in 16 hexadecimal digits, as in Redis. Clients
 * compute it themselves, so it must never change. */
#include <inttypes.h>
#include <stdio.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "plugins/command/common/argument.h"
#include "plugins/command/strings/set_options.h"
#include "plugins/command/strings/strings.h"

#define DIGEST_BYTES 16

static const char *digest_of(struct loom_slice value, char ret[DIGEST_BYTES + 1])
{
    snprintf(ret, DIGEST_BYTES + 1, "%016" PRIx64, (uint64_t)XXH3_64bits(value.data, value.len));
    return ret;
}

int string_compare(struct loom_call *call, uint32_t options, uint32_t arg)
{
    bool wants_equal = options & (SET_OPTION_IFEQ | SET_OPTION_IFDEQ);
    char digest[DIGEST_BYTES + 1];
    struct loom_slice value;
    int rc = loom_string_get(call, 0, LOOM_LOOKUP_NOTOUCH, &value);

    if (rc != 0) return rc;
    if (value.data == NULL) return !wants_equal;
    if (options & (SET_OPTION_IFEQ | SET_OPTION_IFNE))
        return loom_slice_equal(value, call->argv[arg]) == wants_equal;
    if (call->argv[arg].len != DIGEST_BYTES)
        return loom_reply_error(call, "ERR must be exactly 16 hexadecimal characters");
    return loom_slice_is(call->argv[arg], digest_of(value, digest)) == wants_equal;
}

static void remove_if(struct loom_call *call, int holds)
{
    if (holds > 0) loom_key_delete(call, 0);
    if (holds >= 0) loom_reply_int(call, holds);
}

void string_delifeq(struct loom_call *call)
{
    remove_if(call, string_compare(call, SET_OPTION_IFEQ, 2));
}

/* The checks are in the same order as in Redis: a missing key hides an invalid condition. */
void string_delex(struct loom_call *call)
{
    if (call->argc != 2 && call->argc != 4) {
        loom_reply_error(call, "ERR wrong number of arguments for 'delex' command");
        return;
    }
    enum loom_keytype holds = loom_key_stat(call, 0, LOOM_LOOKUP_NOTOUCH, NULL);
    uint32_t comparison = call->argc == 4 ? set_options_comparison(call->argv[2]) : 0;

    if (holds == LOOM_KEYTYPE_NONE || call->argc == 2) remove_if(call, holds != LOOM_KEYTYPE_NONE);
    else if (holds != LOOM_KEYTYPE_STRING)
        loom_reply_error(call, "ERR Key should be of string type if conditions are specified");
    else if (comparison == 0)
        loom_reply_error(call, "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
    else remove_if(call, string_compare(call, comparison, 3));
}

void string_digest(struct loom_call *call)
{
    char digest[DIGEST_BYTES + 1];
    struct loom_slice value;

    if (loom_string_get(call, 0, LOOM_LOOKUP_READ, &value) != 0) return;
    if (value.data == NULL) loom_reply_null(call);
    else loom_reply_bulk(call, digest_of(value, digest), DIGEST_BYTES);
}
