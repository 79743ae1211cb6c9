/* An event is one operation on a sampled key. A node's store and a trace file both supply events to
 * a simulation. */
#ifndef PLUGINS_INTERNAL_ADVISOR_EVENT_H
#define PLUGINS_INTERNAL_ADVISOR_EVENT_H

#include <stdint.h>

#define ADVISOR_KEY_BYTES 16u
#define ADVISOR_ALL_DBS 0xffu

/* These numbers are part of the trace format. */
enum advisor_event_kind {
    ADVISOR_HIT = 0,
    ADVISOR_MISS = 1,
    /* A miss that a follower has reported only after the write that followed it. */
    ADVISOR_LATE_MISS = 2,
    ADVISOR_WRITE = 3,
    ADVISOR_RESIZE = 4, /* The size has changed, which does not count as an access. */
    ADVISOR_DELETE = 5,
    ADVISOR_CLEAR = 6,   /* The database db was emptied, or all if db is ADVISOR_ALL_DBS. */
    ADVISOR_SET_TTL = 7, /* Only the TTL was written. It is an access if the key had one. */
    ADVISOR_EVENT_KINDS
};

struct advisor_event {
    uint64_t hash;
    uint64_t time_ms, expires_ms; /* Unix times. expires_ms is 0 for a key without a TTL. */
    uint32_t charged_bytes;       /* The bytes that count against the limit, or 0 for a miss. */
    uint8_t kind, db;
    uint8_t key_bytes;
    char key[ADVISOR_KEY_BYTES]; /* The start of the key, which a policy may read. */
};

#endif
