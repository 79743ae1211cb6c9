/* This file decompresses LZF, which Redis uses for longer strings in RDB data. LoomCache never
 * compresses with LZF.
 *
 * A control byte c below 32 is followed by c + 1 literal bytes. Any other control byte starts a
 * back reference. Its three high bits are the length minus two; if they are 7, the next byte is
 * added to the length. Its five low bits and the following byte are the distance minus one. */
#include <string.h>

#include "plugins/common/pack.h"
#include "plugins/common/rdb.h"

/* lzf_repeat() copies a back reference. If source and destination overlap, it copies byte by byte,
 * because it must read bytes that it has just written. */
static void lzf_repeat(char *to, size_t distance, size_t n)
{
    if (distance >= n) memcpy(to, to - distance, n);
    else
        for (; n > 0; n--, to++) *to = *(to - distance);
}

int lzf_unpack(struct loom_slice from, char *to, size_t to_bytes)
{
    struct unpack u = unpack_of(from);
    size_t done = 0;

    for (size_t n; !u.bad && unpack_left(&u) > 0; done += n) {
        size_t control = unpack_u8(&u), distance = 0;

        n = control + 1;
        if (control >= 32) {
            n = 2 + (control >> 5) + (control >> 5 == 7 ? unpack_u8(&u) : 0);
            distance = 1 + ((control & 0x1f) << 8) + unpack_u8(&u);
        }
        if (n > to_bytes - done || distance > done) return LOOM_E_CORRUPT;
        if (distance == 0) unpack_bytes(&u, to + done, n);
        else lzf_repeat(to + done, distance, n);
    }
    return !u.bad && done == to_bytes ? 0 : LOOM_E_CORRUPT;
}
