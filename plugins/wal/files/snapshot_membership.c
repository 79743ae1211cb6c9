/* This file recognizes the record of a cluster's membership group in a snapshot, so that a node
 * without the cluster code can skip it. members_codec.c defines the layout. */
#include "core/base/pack.h"
#include "plugins/wal/files/snapshot.h"

#define FORMAT 1
#define HEAD_BYTES 40   /* The fields between the format and the number of members. */
#define MEMBER_BYTES 33 /* The fields of a member before its three strings. */
#define AUDITS_MAX 64

static void skip_strings(struct unpack *u, int n)
{
    while (n-- > 0) unpack_slice(u, unpack_u16(u));
}

bool snapshot_is_membership(struct slice records, uint64_t n_records)
{
    struct unpack u = unpack_of(records);

    if (n_records != 1 || unpack_u8(&u) != FORMAT) return false;
    unpack_slice(&u, HEAD_BYTES);
    for (uint32_t n = unpack_u32(&u); n > 0 && !u.bad; n--) {
        unpack_slice(&u, MEMBER_BYTES);
        skip_strings(&u, 3);
    }
    unpack_slice(&u, unpack_u32(&u) * (uint64_t)sizeof(uint64_t)); /* The removed ids. */
    for (uint64_t i = 0, n = unpack_u64(&u); i < n && i < AUDITS_MAX; i++) {
        unpack_u64(&u);
        skip_strings(&u, 1);
    }
    return !u.bad && unpack_left(&u) == 0;
}
