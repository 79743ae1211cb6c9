/* This file implements the stored form of an item and its CAS numbers (see item.h). */
#include "item.h"

#include <endian.h>

#define STATE_MASK 3u
#define FLAGS_SHIFT 2
#define WIDE_CAS 16u
#define HEADER_MIN_BYTES 8u
#define ON_STACK_BYTES 2048u

/* A generated CAS number is a time in milliseconds, followed by this many bits of a counter. */
#define COUNTER_BITS 14
/* The generator overtakes a stored number that is at most one day ahead of the clock. A larger
 * number comes from a client, which must not be able to exhaust the generator. */
#define CAS_AHEAD_MAX (86400000ull << COUNTER_BITS)

static const uint8_t flags_bytes[] = {0, 1, 2, 4};

static uint64_t mc_item_word(const char *bytes)
{
    uint64_t word;

    memcpy(&word, bytes, sizeof word);
    return le64toh(word);
}

static inline bool mc_item_decode(struct loom_slice packed, struct mc_item *item)
{
    if (packed.len < HEADER_MIN_BYTES) return false;
    const uint8_t *bytes = (const uint8_t *)packed.data;
    size_t first = HEADER_MIN_BYTES + !!(bytes[0] & WIDE_CAS);
    size_t end = first + flags_bytes[bytes[0] >> FLAGS_SHIFT & 3];

    if (bytes[0] >= 2 * WIDE_CAS || packed.len < end) return false;
    item->state = bytes[0] & STATE_MASK;
    item->cas =
        bytes[0] & WIDE_CAS ? mc_item_word(packed.data + 1) : mc_item_word(packed.data) >> 8;
    item->flags = 0;
    for (size_t i = end; i > first; i--) item->flags = item->flags << 8 | bytes[i - 1];
    item->data = loom_slice_of(bytes + end, packed.len - end);
    return item->cas != 0;
}

/* mc_item_encode() returns the size of the header. It may write 13 bytes. */
static size_t mc_item_encode(const struct mc_item *item, char *to)
{
    unsigned size_code = (item->flags > 0) + (item->flags > UINT8_MAX) + (item->flags > UINT16_MAX);
    bool is_wide = item->cas >> 56 != 0;
    uint64_t cas = htole64(item->cas);
    uint32_t flags = htole32(item->flags);

    to[0] = (char)(item->state | size_code << FLAGS_SHIFT | (is_wide ? WIDE_CAS : 0));
    memcpy(to + 1, &cas, sizeof cas);
    memcpy(to + HEADER_MIN_BYTES + is_wide, &flags, sizeof flags);
    return HEADER_MIN_BYTES + is_wide + flags_bytes[size_code];
}

static bool mc_item_validate(struct loom_slice packed)
{
    struct mc_item item;

    return mc_item_decode(packed, &item);
}

const struct loom_type mc_item_type = {
    .struct_size = sizeof mc_item_type,
    .version = 1,
    .name = "memcached",
    .validate = mc_item_validate,
};

int mc_item_load(struct loom_call *c, enum loom_lookup mode, struct mc_item *ret)
{
    struct loom_key_info info;
    struct loom_value value;
    enum loom_keytype type = loom_key_stat(c, 0, mode, &info);

    *ret =
        (struct mc_item){.expires_ms = info.expires_ms, .is_string = type == LOOM_KEYTYPE_STRING};
    if (type == LOOM_KEYTYPE_NONE) return 0;
    int rc = loom_value_get(c, 0, ret->is_string ? NULL : &mc_item_type, &value);

    if (rc != 0) return rc;
    ret->data = value.packed;
    if (ret->is_string || mc_item_decode(value.packed, ret)) return 0;
    return loom_reply_error(c, "ERR the stored item is corrupt: delete the key");
}

int mc_item_save(struct loom_call *c, const struct mc_item *item, struct loom_slice suffix)
{
    const struct loom_type *type = item->is_string ? NULL : &mc_item_type;
    char packed[ON_STACK_BYTES];
    int rc;

    if (item->expires_ms == MC_ITEM_EXPIRED_MS) {
        loom_key_delete(c, 0);
        return 0;
    }
    size_t len = item->is_string ? 0 : mc_item_encode(item, packed);

    if (len + item->data.len + suffix.len > sizeof packed) {
        const struct loom_slice parts[] = {{packed, len}, item->data, suffix};

        rc = loom_value_set_parts(c, 0, type, parts, suffix.len > 0 ? 3 : 2, item->expires_ms);
    } else {
        memcpy(packed + len, item->data.data, item->data.len);
        len += item->data.len;
        if (suffix.len > 0) memcpy(packed + len, suffix.data, suffix.len);
        rc = loom_value_set(c, 0, type, loom_slice_of(packed, len + suffix.len), item->expires_ms);
    }
    if (rc == 0)
        loom_key_notify(c, 0, item->is_string ? LOOM_EVENT_STRING : LOOM_EVENT_MODULE, c->name);
    return rc;
}

/* mc_item_mix() is a bijection, so two strings that differ in one word get different states. */
static uint64_t mc_item_mix(uint64_t x)
{
    x = (x ^ x >> 32) * 0x9e3779b97f4a7c15u;
    x = (x ^ x >> 29) * 0xbf58476d1ce4e5b9u;
    return x ^ x >> 32;
}

uint64_t mc_item_cas(const struct mc_item *item)
{
    if (!item->is_string) return item->cas;
    uint64_t hash = mc_item_mix(item->data.len + 1);
    char last[8] = {0};
    size_t i = 0;

    for (; i + 8 <= item->data.len; i += 8)
        hash = mc_item_mix(hash ^ mc_item_word(item->data.data + i));
    memcpy(last, item->data.data + i, item->data.len - i);
    return mc_item_mix(hash ^ mc_item_word(last)) >> 2 | 1ull << 62;
}

uint64_t mc_item_age_s(const struct loom_call *c, const struct mc_item *item)
{
    uint64_t written_ms = item->cas >> COUNTER_BITS;

    return written_ms > c->now_ms / 2 && written_ms < c->now_ms ? (c->now_ms - written_ms) / 1000
                                                                : 0;
}

uint64_t mc_item_next_cas(struct loom_call *c, uint64_t old_cas)
{
    static _Alignas(64) uint64_t last_cas;
    uint64_t now = c->now_ms << COUNTER_BITS;
    uint64_t last = __atomic_load_n(&last_cas, __ATOMIC_RELAXED), floor = 0;

    /* Each millisecond starts at a random count, because another process with another clock may
     * have used the same millisecond for this key. */
    if (last < now) floor = now + (loom_random(c) >> (64 - COUNTER_BITS + 1));
    if (old_cas > floor && old_cas < now + CAS_AHEAD_MAX) floor = old_cas;
    while (last < floor && !__atomic_compare_exchange_n(&last_cas, &last, floor, true,
                                                        __ATOMIC_RELAXED, __ATOMIC_RELAXED)) {
    }
    return __atomic_add_fetch(&last_cas, 1, __ATOMIC_RELAXED);
}
