/* The settings record holds all cluster-wide settings (../settings/README.md). It is part of the
 * membership table, or of the table of cache mode, and is only ever replaced as a whole.
 *
 *   u64 version | u64 id | u64 id of the previous record | u8 cluster.replicas | the settings
 *
 * The id is random. Two records can have the same version, if they were proposed concurrently or
 * belong to different clusters. The settings are a list (../settings/list.h), which the tables do
 * not interpret. An empty slice stands for no record, and has 0 in all fields.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_CLUSTER_PLACEMENT_SETTINGS_RECORD_H
#define PLUGINS_INTERNAL_CLUSTER_PLACEMENT_SETTINGS_RECORD_H

#include "plugins/common/pack.h"
#include "plugins/internal/cluster/placement/ring.h"

#define SETTINGS_RECORD_BYTES_MAX (32u << 10)

struct settings_record {
    uint32_t bytes;
    char at[SETTINGS_RECORD_BYTES_MAX];
};

struct settings_fields {
    uint64_t version, id, previous_id;
    uint32_t replicas;
    struct loom_slice list; /* It is borrowed from the record. */
};

static inline struct settings_fields settings_record_parse(struct loom_slice record)
{
    struct unpack u = unpack_of(record);
    struct settings_fields ret;

    ret.version = unpack_u64(&u);
    ret.id = unpack_u64(&u);
    ret.previous_id = unpack_u64(&u);
    ret.replicas = unpack_u8(&u);
    ret.list = unpack_rest(&u);
    if (u.bad) ret = (struct settings_fields){.list = slice_of("", 0)};
    return ret;
}

static inline bool settings_record_is_valid(struct loom_slice record)
{
    const struct settings_fields fields = settings_record_parse(record);

    return record.len == 0 || (record.len <= SETTINGS_RECORD_BYTES_MAX && fields.id != 0 &&
                               fields.replicas >= 1 && fields.replicas <= RING_REPLICAS_MAX);
}

static inline struct loom_slice settings_record_bytes(const struct settings_record *record)
{
    return slice_of(record->at, record->bytes);
}

static inline uint64_t settings_record_id(const struct settings_record *record)
{
    return settings_record_parse(settings_record_bytes(record)).id;
}

/* settings_record_store() copies a valid record. */
static inline void settings_record_store(struct settings_record *to, struct loom_slice record)
{
    to->bytes = (uint32_t)record.len;
    if (record.len > 0) memmove(to->at, record.data, record.len);
}

/* settings_record_follows() returns true if `next` was derived from `present`. No other record may
 * replace it, because that would undo a change. */
bool settings_record_follows(struct loom_slice next, const struct settings_record *present);

#endif
