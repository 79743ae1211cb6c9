/* This file tests that, in a test build, a slice of any borrowed buffer reads a poison pattern after its lifetime
 * ends. */
#include <criterion/criterion.h>
#include <string.h>

#include "core/base/buffer_poison.h"
#include "core/protocol/reply.h"
#include "core/protocol/scratch.h"
#include "plugins/internal/wal/records/forward_record.h"

static bool poisoned(const char *at) { return (unsigned char)*at == BUFFER_POISON; }

Test(buffer_poison, what_may_not_be_overwritten_is_borrowed_as_a_copy)
{
    const struct loom_slice bytes = slice_of("lent", 4), borrowed = buffer_borrow(bytes);

    cr_assert(borrowed.data != bytes.data && slice_equal(borrowed, bytes));
    buffer_return(borrowed, bytes);
}

Test(buffer_poison, scratch_ends_with_its_reset)
{
    struct scratch scratch = {0};
    const char *stale = memcpy(scratch_take(&scratch, 4), "lent", 4);

    scratch_reset(&scratch, 4096);
    cr_assert(poisoned(stale) && poisoned(stale + 3));
    scratch_reset(&scratch, 0);
}

Test(buffer_poison, a_reply_ends_with_the_next)
{
    struct reply reply = {0};

    reply_ok(&reply);
    reply_begin(&reply, 2, 0);
    cr_assert(poisoned(reply.at));
    reply_free(&reply);
}

Test(buffer_poison, a_payload_ends_with_the_next)
{
    struct record_buffer buffer = {0};

    record_upload(&buffer, 1);
    record_reset(&buffer);
    cr_assert(poisoned(buffer.at));
    record_free(&buffer);
}
