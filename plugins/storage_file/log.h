/* log.h - values in a log of segments (Rosenblum and Ousterhout, 1992).  A segment is two files:
 *
 *   loom-ID.values   the values, each at a multiple of 16, without a header: a get is one pread
 *   loom-ID.labels   for each of them: check, label_bytes, value_bytes (32 bits each), label
 *
 * so that compaction and a warm start find the labels without reading values.  Memory holds a bit
 * per record: is it in use?  A segment without such a record is deleted.  A place is
 *
 *   | slot of the segment: 12 | number of the record: 24 | offset of the value / 16: 28 |
 *
 * Readers take no lock: a segment's id, values_fd and is_direct stay while a place is in use.
 * All else is the writer's.  Functions return 0 or LOOM_E_*, and have logged why.
 */
#ifndef PLUGINS_STORAGE_FILE_LOG_H
#define PLUGINS_STORAGE_FILE_LOG_H

#include <loomcache/storage.h>

#define BLOCK_BYTES 4096u /* what O_DIRECT accepts on every disk */
#define VALUE_ALIGN 16u
#define OFFSET_BITS 28
#define RECORD_BITS 24
#define SLOTS 4096u /* 0 is not used: no place is 0 */
#define RECORDS_MAX (1u << RECORD_BITS)
#define SEGMENT_MAX_BYTES ((uint64_t)VALUE_ALIGN << OFFSET_BITS)
#define LABELS_BUFFER_BYTES (LOOM_LABEL_MAX + BLOCK_BYTES)
#define WINDOW_BYTES (256u << 10) /* of values that compaction reads at once */
#define RECORDS_AT_ONCE 512u
#define NAME_BYTES 32
#define MANIFEST "loom.manifest"

struct label_head {
    uint32_t check, label_bytes, value_bytes;
};

/* Where a record begins, or a segment ends. */
struct cursor {
    uint64_t labels_at, values_at;
    uint32_t record;
};

struct segment {
    uint64_t id; /* in its files' names; grows with time */
    uint32_t slot;
    int values_fd;
    struct cursor end;
    struct cursor compacted; /* records before it have been offered to moved() */
    uint64_t disk_bytes;
    uint64_t live_bytes; /* record_bytes() of those in use; 0: none is */
    uint8_t *live;       /* a bit per record */
    size_t live_room;
    uint64_t resume_tick; /* compaction could not read it, and leaves it until then */
    bool is_direct, is_head, is_dirty;
    bool is_unsafe; /* a sync has failed: a second would succeed without writing anything */
};

/* A segment that is appended to. */
struct head {
    struct segment *segment; /* NULL: none yet */
    int labels_fd;
    char tail[BLOCK_BYTES]; /* its last, partial block, which the next write repeats */
};

struct log {
    /* options */
    const char *dir;
    bool is_direct; /* until the file system refuses it */

    const struct loom_host *host;
    const struct loom_storage_env *env;
    uint64_t *n_written, *n_compacted, *n_errors, *disk_gauge, *segments_gauge;

    int dir_fd;
    bool has_manifest; /* nothing has changed since it was written */
    uint64_t segment_bytes, limit_bytes, disk_bytes;
    uint64_t last_id, n_ticks;
    uint32_t n_segments, slots_end;
    struct segment *slots[SLOTS];
    /* What has survived a compaction is old, and leaves at another time than what is new. */
    struct head fresh, survivors;
    struct segment *victim; /* being compacted, or NULL */

    char *buffers; /* the four below */
    char *values_out, *labels_out, *labels_in, *window;
    size_t values_out_bytes;
};

static inline uint64_t round_up(uint64_t bytes, uint64_t to) { return (bytes + to - 1) / to * to; }

/* record_bytes - on disk; the last byte stands for its bit in the manifest. */
static inline uint64_t record_bytes(uint32_t label_bytes, uint32_t value_bytes)
{
    return round_up(value_bytes, VALUE_ALIGN) + sizeof(struct label_head) + label_bytes + 1;
}

static inline void cursor_pass(struct cursor *cursor, const struct loom_io *io)
{
    cursor->labels_at += sizeof(struct label_head) + io->label_bytes;
    cursor->values_at += round_up(io->value_bytes, VALUE_ALIGN);
    cursor->record++;
}

static inline uint64_t place_at(const struct segment *segment, const struct cursor *cursor)
{
    return ((uint64_t)segment->slot << RECORD_BITS | cursor->record) << OFFSET_BITS |
           cursor->values_at / VALUE_ALIGN;
}
static inline uint32_t place_slot(uint64_t place) { return place >> (RECORD_BITS + OFFSET_BITS); }
static inline uint32_t place_record(uint64_t place) { return (place >> OFFSET_BITS) % RECORDS_MAX; }
static inline uint64_t place_offset(uint64_t place)
{
    return place % (1u << OFFSET_BITS) * VALUE_ALIGN;
}

static inline bool is_live(const struct segment *segment, uint32_t record)
{
    return segment->live[record / 8] >> record % 8 & 1;
}

static inline uint64_t free_bytes(const struct log *log)
{
    return log->limit_bytes > log->disk_bytes ? log->limit_bytes - log->disk_bytes : 0;
}

/* reserve_bytes - what put() leaves to compaction: the largest segment that it can meet. */
static inline uint64_t reserve_bytes(const struct log *log) { return 2 * log->segment_bytes; }

/* ---- disk.c: files by their names in the folder ---------------------------------------------- */

/* disk_failed - [any-thread] logs and counts errno; returns its code. */
int disk_failed(const struct log *log, const char *verb, const char *name);
int disk_damaged(const struct log *log, const char *name, const char *how);
/* disk_open - the descriptor.  With O_CREAT it is a new file. */
int disk_open(const struct log *log, const char *name, int flags);
/* disk_read, disk_write - all of it: 0, or -1 with errno, which is ENODATA beyond the end. */
int disk_read(int fd, void *to, size_t bytes, uint64_t at);
int disk_write(int fd, const void *from, size_t bytes, uint64_t at);
int disk_remove(const struct log *log, const char *name);
/* disk_sweep - removes the files of segments that are in no slot. */
int disk_sweep(const struct log *log);
uint32_t disk_check(const void *at, size_t bytes, uint64_t seed);

/* ---- segment.c ------------------------------------------------------------------------------- */

enum part { VALUES, LABELS };
const char *segment_name(uint64_t id, enum part part, char ret[NAME_BYTES]);
/* segment_add - into a free slot, without files.  NULL: no memory. */
struct segment *segment_add(struct log *log, uint32_t slot, uint64_t id);
int segment_open(struct log *log, struct segment *segment, int flags);
/* segment_grow - room for so many bits. */
int segment_grow(struct log *log, struct segment *segment, uint32_t n_records);
/* segment_account - its files are as long as `end` says. */
void segment_account(struct log *log, struct segment *segment, const struct cursor *end);
/* segment_forget - its files stay. */
void segment_forget(struct log *log, struct segment *segment);
/* segment_reap - deletes it if nothing in it is in use.  Where that fails it stays in its slot. */
void segment_reap(struct log *log, struct segment *segment);
void segment_drop(struct log *log, const struct loom_io *io);
/* segment_read - [any-thread] bytes of the file of values. */
int segment_read(const struct log *log, const struct segment *segment, char *to, size_t bytes,
                 uint64_t at);
/* segment_labels - how many records, at least one, from `from` on, in use or not.  Their labels
 * are good until the next call. */
int segment_labels(struct log *log, const struct segment *segment, int labels_fd,
                   struct cursor from, struct loom_io ret[RECORDS_AT_ONCE]);
static inline uint64_t label_seed(const struct segment *segment, uint32_t record)
{
    return segment->id << RECORD_BITS | record;
}

/* ---- append.c -------------------------------------------------------------------------------- */

/* append_all - sets place or result of each, and leaves keep_bytes free.  One whose value is NULL
 * is copied from its place. */
void append_all(struct log *log, struct head *head, struct loom_io *const *all, size_t n,
                uint64_t keep_bytes);
void append_close(struct log *log, struct head *head);

/* ---- compact.c ------------------------------------------------------------------------------- */

/* compact_step - copies a window, or one value, unless wanted_bytes are free or will be once the
 * core has dropped what was moved.  Only out of segments below that id.
 * false: it has done nothing. */
bool compact_step(struct log *log, uint64_t wanted_bytes, uint64_t below_id);

/* ---- manifest.c: sync() and recover() -------------------------------------------------------- */

int manifest_write(struct log *log);
int manifest_read(struct log *log, int (*found)(void *to, const struct loom_io *io), void *to);
/* manifest_retire - before a change: after a crash there is nothing to read. */
void manifest_retire(struct log *log);

#endif
