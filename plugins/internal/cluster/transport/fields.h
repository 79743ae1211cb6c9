/* Tagged fields extend the hello and gossip messages without changing their fixed parts.
 *
 *   fields   any number of: u8 tag | u16 bytes | value
 *
 * A receiver looks up the tags that it knows, and uses a default for a tag that is absent. Tags are
 * never reused.
 *
 * Thread: [any-thread]. The functions have no state, and results are borrowed from `fields`.
 * Cost: A lookup scans the fields. */
#ifndef PLUGINS_INTERNAL_CLUSTER_TRANSPORT_FIELDS_H
#define PLUGINS_INTERNAL_CLUSTER_TRANSPORT_FIELDS_H

#include "plugins/common/pack.h"

enum hello_field {
    HELLO_FIELD_PARTITIONS = 1, /* Number: the groups that storage.partitions allows. */
    HELLO_FIELD_ZONE,           /* Text: node.zone. */
    HELLO_FIELD_MACHINE,        /* Text: node.machine. */
    HELLO_FIELD_READER,         /* Number: 1 if node.role is reader. */
    HELLO_FIELD_UNSHARDED,      /* Number: the mask of the unsharded databases. */
    HELLO_FIELD_MODE,           /* Number: cluster.cache_lease, only in cache mode. */
    HELLO_FIELD_TYPE_PLUGINS,   /* Text: the loaded bundled plugins that define a data type. */
    HELLO_FIELD_OMITTED_TYPE_PLUGINS, /* Text: those that are disabled or replaced. */
    HELLO_FIELD_SENTINEL_PORT,        /* Number: cluster.sentinel_port, unless it is 0. */
};

enum gossip_field {
    GOSSIP_FIELD_DEPTHS = 1, /* The splits that the sender knows of (gossip.c). */
    GOSSIP_FIELD_FAULTS,     /* The faults of the sender's disks (gossip.c). */
    GOSSIP_FIELD_FITNESS,    /* Number: what the sender cannot do, unless it is 0 (fitness.h). */
    GOSSIP_FIELD_PAUSE,      /* The milliseconds that the sender will pause (cadence.h). */
};

/* field_put() appends a field of at most UINT16_MAX bytes. */
static inline void field_put(struct pack *p, uint8_t tag, struct loom_slice value)
{
    if (value.len > UINT16_MAX) p->full = true;
    pack_u8(p, tag);
    pack_u16(p, (uint16_t)value.len);
    pack_bytes(p, value.data, value.len);
}

static inline void field_put_number(struct pack *p, uint8_t tag, uint64_t value)
{
    pack_u8(p, tag);
    pack_u16(p, 8);
    pack_u64(p, value);
}

static inline void field_put_text(struct pack *p, uint8_t tag, const char *text)
{
    field_put(p, tag, slice_of(text, strlen(text)));
}

/* field_value() returns the value of the first field with this tag. It returns an empty slice if
 * there is none before the end of the fields or before a truncated field. */
static inline struct loom_slice field_value(struct loom_slice fields, uint8_t tag)
{
    struct unpack u = unpack_of(fields);

    while (unpack_left(&u) > 0) {
        uint8_t found = unpack_u8(&u);
        struct loom_slice value = unpack_slice(&u, unpack_u16(&u));

        if (u.bad) break;
        if (found == tag) return value;
    }
    return slice_of("", 0);
}

/* field_text() copies a text, which is empty if the field is absent. It returns false unless the
 * text fits and consists of printable ASCII without spaces. */
static inline bool field_text(struct loom_slice fields, uint8_t tag, char *ret, size_t capacity)
{
    struct loom_slice value = field_value(fields, tag);

    if (value.len >= capacity) return false;
    for (size_t i = 0; i < value.len; i++)
        if ((unsigned char)value.data[i] <= ' ' || (unsigned char)value.data[i] >= 0x7f)
            return false;
    memcpy(ret, value.data, value.len);
    ret[value.len] = '\0';
    return true;
}

/* field_number() returns the value that field_put_number() wrote, or `absent`. */
static inline uint64_t field_number(struct loom_slice fields, uint8_t tag, uint64_t absent)
{
    struct loom_slice value = field_value(fields, tag);

    return value.len == 8 ? le_get(value.data, 8) : absent;
}

#endif
