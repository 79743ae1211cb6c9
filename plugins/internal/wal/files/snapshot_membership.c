/* This file recognizes the record of a cluster's membership group in a snapshot, so that a node
 * without the cluster code can skip it. members_codec.c defines the layout. */
#include "core/base/pack.h"
#include "plugins/internal/wal/files/snapshot.h"

#define SETTINGS_BYTES 64u
#define FORMAT 2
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
    uint8_t format = unpack_u8(&u);

    if (n_records != 1 || format < 1 || format > FORMAT) return false;
    unpack_slice(&u, HEAD_BYTES);
    uint32_t n_members = unpack_u32(&u);

    for (uint32_t n = n_members; n > 0 && !u.bad; n--) {
        unpack_slice(&u, MEMBER_BYTES);
        skip_strings(&u, 3);
    }
    unpack_slice(&u, unpack_u32(&u) * (uint64_t)sizeof(uint64_t)); /* The removed ids. */
    for (uint64_t i = 0, n = unpack_u64(&u); i < n && i < AUDITS_MAX; i++) {
        unpack_u64(&u);
        skip_strings(&u, 1);
    }
    if (format >= 2) unpack_slice(&u, SETTINGS_BYTES);
    for (uint32_t n = n_members; format >= 2 && n > 0 && !u.bad; n--) { /* The labels. */
        skip_strings(&u, 2);
        unpack_u8(&u);
    }
    return !u.bad && unpack_left(&u) == 0;
}
