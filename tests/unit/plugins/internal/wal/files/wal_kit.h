/* This header opens a WAL with small segments and verifies its frames. Each payload is computed from the frame's index,
 * so tests need not store it. */
#ifndef TESTS_UNIT_PLUGINS_INTERNAL_WAL_FILES_WAL_KIT_H
#define TESTS_UNIT_PLUGINS_INTERNAL_WAL_FILES_WAL_KIT_H

#include "plugins/internal/wal/files/wal.h"

#define KIT_SEGMENT_BYTES (64u << 10)
#define KIT_DEADLINE_MS 20000u

/* What recovery handed over. */
struct kit_found {
    uint64_t n_frames, n_bundles;
    uint64_t first_index, last_index; /* of frames in a row; 0: none */
    uint64_t position;                /* after the last frame */
    uint64_t wrong;                   /* frames that nobody appended */
    uint64_t step;                    /* expected between two indexes; 0: 1 */
};

struct kit {
    struct wal_settings settings;
    struct wal *log;
    struct wal_report report;
    struct kit_found found;
    struct error error;
    /* told by the log's thread; atomic */
    uint64_t durable;
    uint64_t n_fatal, n_refused, n_accepted;
    struct error why, why_refused;
};

/* kit_init - settings with sync = always in dir on that disk (NULL: the real one). */
void kit_init(struct kit *kit, struct disk *disk, const char *dir);
/* kit_open - 0 or what wal_open() said (kit->error has its sentence).  kit_start - it must work. */
int kit_open(struct kit *kit, uint64_t from);
void kit_start(struct kit *kit);
void kit_stop(struct kit *kit);
/* kit_append - one bundle of n entries, index to index + n - 1; the position after them. */
uint64_t kit_append(struct kit *kit, uint64_t index, size_t n);
/* kit_payload_bytes - of the entry with this index: from 0 to about 300, now and then 3000, in part
 * compressible.  A given size instead: kit_append_sized(). */
size_t kit_payload_bytes(uint64_t index);
uint64_t kit_append_sized(struct kit *kit, uint64_t index, size_t bytes);
void kit_await_durable(struct kit *kit, uint64_t position);
/* What nobody needs any more: everything before position, which are frames up to index. */
struct kit_released {
    uint64_t position, index;
};
/* kit_live - what a node does with its log, over a few segments: bundles of 1 to 3 in bursts, flushes,
 * releases, seals.  Ends early when the log fails.  Returns the index after the last one appended;
 * *durable_index: of the newest frame known to be on disk then. */
uint64_t kit_live(struct kit *kit, uint64_t next, uint64_t *durable_index, struct kit_released *released);
/* kit_until - wait for a condition, failing the test after KIT_DEADLINE_MS. */
#define kit_until(condition)                                                                                           \
    do {                                                                                                               \
        uint64_t kit_end_ = kit_now_ms() + KIT_DEADLINE_MS;                                                            \
        while (!(condition)) {                                                                                         \
            cr_assert(kit_now_ms() < kit_end_, "waited too long for " #condition);                                     \
            kit_pause();                                                                                               \
        }                                                                                                              \
    } while (0)
uint64_t kit_now_ms(void);
void kit_pause(void);

/* kit_seal - flush, and end the current segment although it is not full. */
int kit_seal(struct wal *log, struct error *error);

#endif
