/* rdb_lzf.c - unpack LZF, in which Redis keeps longer strings.  We never pack with it.
 *
 * A control byte c below 32 is followed by c + 1 literals.  From 32 on it is a reference: its three
 * high bits are the length less two (7: a byte with 7 less follows), its five low bits and the next
 * byte the distance less one. */
#include <string.h>

#include "core/base/pack.h"
#include "plugins/common/rdb.h"

/* lzf_repeat - the copy may read what it has just written: then byte by byte. */
static void lzf_repeat(char *to, size_t distance, size_t n)
{
    if (distance >= n) memcpy(to, to - distance, n);
    else
        for (; n > 0; n--, to++) *to = *(to - distance);
}

int lzf_unpack(struct slice from, char *to, size_t to_bytes)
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
