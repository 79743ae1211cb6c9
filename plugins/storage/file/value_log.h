/* The storage backend "file" keeps values in an append-only value log that consists of segments
 * (Rosenblum and Ousterhout, 1992). A segment is two files:
 *
 *   loom-ID.values   the values, each at a multiple of 16, without headers: a get is one read
 *   loom-ID.labels   for each value: check, label_bytes, value_bytes (32 bits each), label
 *
 * A label is the metadata that the core stores with a value (loomcache/storage.h). The separate
 * file lets compaction and a warm start find the labels without reading values. A bitmap in memory
 * records which records are live. A segment without live records is deleted. The address of a value
 * (loom_storage_io.place) has these bits:
 *
 *   | slot of the segment: 12 | number of the record: 24 | offset of the value / 16: 28 |
 *
 * Thread: Reader threads take no lock, because a segment's id, values_fd and is_direct do not
 * change while it has a live record. All other state belongs to the writer thread.
 * Errors: Unless stated otherwise, functions return 0 or a LOOM_E_* code and log the cause. */
#ifndef PLUGINS_STORAGE_FILE_VALUE_LOG_H
#define PLUGINS_STORAGE_FILE_VALUE_LOG_H

#include <loomcache/storage.h>

#define BLOCK_BYTES 4096u /* O_DIRECT accepts this alignment on every disk. */
#define VALUE_ALIGN 16u
#define OFFSET_BITS 28
#define RECORD_BITS 24
#define SLOTS 4096u /* Maximum number of segments. Slot 0 is unused, so that no address is 0. */
#define RECORDS_MAX (1u << RECORD_BITS)
#define SEGMENT_MAX_BYTES ((uint64_t)VALUE_ALIGN << OFFSET_BITS)
#define LABELS_BUFFER_BYTES (LOOM_STORAGE_META_MAX + BLOCK_BYTES)
#define WINDOW_BYTES (256u << 10) /* Compaction reads this many bytes of values in one step. */
#define RECORDS_AT_ONCE 512u
#define AIO_READERS 64u /* Maximum number of threads that use Linux AIO at the same time. */
#define NAME_BYTES 32
#define MANIFEST "loom.manifest-2"

struct label_head {
    uint32_t check, label_bytes, value_bytes;
};

/* A cursor is a position in a segment: the start of a record, or the end. */
struct cursor {
    uint64_t labels_at, values_at;
    uint32_t record;
};

struct segment {
    uint64_t id; /* Number in the file names. Newer segments have higher ids. */
    uint32_t slot;
    int values_fd;
    struct cursor end;
    struct cursor compacted; /* Compaction has processed the records before this position. */
    uint64_t disk_bytes;
    uint64_t live_bytes; /* Sum of record_bytes() over the live records. */
    uint8_t *live;       /* Bitmap with one bit per record, set while the record is live. */
    size_t live_capacity;
    uint64_t resume_tick; /* After a read error, compaction skips the segment until this tick. */
    bool is_direct, is_head, is_dirty;
    /* True if a sync has failed. A retry could succeed without writing anything. */
    bool is_unsafe;
};

/* A head is a segment that is open for appending. */
struct head {
    struct segment *segment; /* NULL if no segment is open. */
    int labels_fd;
    /* Copy of the last, partial block of values. The next write rewrites that block. */
    char tail[BLOCK_BYTES];
};

/* A thread takes one of these for a batch of direct reads. It is set up at its first use. */
struct aio_reader {
    bool is_taken;         /* Atomic. */
    unsigned long context; /* The kernel's aio_context_t, or 0. */
    char *buffer;
};

struct value_log {
    /* These fields are set from the options. */
    const char *dir;
    bool is_direct; /* True to use O_DIRECT. It is cleared if the file system rejects O_DIRECT. */

    const struct loom_host *host;
    const struct loom_storage_env *env;
    uint64_t *n_written, *n_compacted, *n_errors, *disk_gauge, *segments_gauge;

    int dir_fd;
    bool has_manifest; /* True while the manifest on disk matches the current state. */
    uint64_t segment_bytes, limit_bytes, disk_bytes;
    uint64_t last_id, n_ticks;
    uint32_t n_segments, slots_end;
    struct segment *slots[SLOTS];
    /* New values and values copied by compaction go to separate heads, because they have different
     * lifetimes. */
    struct head fresh, survivors;
    struct segment *victim; /* The segment that is being compacted, or NULL. */

    char *buffers; /* One allocation that holds the four buffers below. */
    char *values_out, *labels_out, *labels_in, *window;
    size_t values_out_bytes;

    /* These fields belong to the reader threads. */
    struct aio_reader aio_readers[AIO_READERS];
    bool lacks_aio; /* Atomic. */
};

static inline uint64_t round_up(uint64_t bytes, uint64_t to) { return (bytes + to - 1) / to * to; }

/* record_bytes() returns the disk space of a record. One extra byte accounts for its bit in the
 * manifest. */
static inline uint64_t record_bytes(uint32_t label_bytes, uint32_t value_bytes)
{
    return round_up(value_bytes, VALUE_ALIGN) + sizeof(struct label_head) + label_bytes + 1;
}

static inline void cursor_pass(struct cursor *cursor, const struct loom_storage_io *io)
{
    cursor->labels_at += sizeof(struct label_head) + io->meta_bytes;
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

static inline uint64_t free_bytes(const struct value_log *log)
{
    return log->limit_bytes > log->disk_bytes ? log->limit_bytes - log->disk_bytes : 0;
}

/* reserve_bytes() returns the space that put() leaves free for compaction. It is the size of the
 * largest segment that compaction may have to copy. */
static inline uint64_t reserve_bytes(const struct value_log *log) { return 2 * log->segment_bytes; }

/* ---- disk.c: files in the backend's directory ------------------------------------------------ */

/* value_log_disk_failed() logs and counts the error in errno, and returns the matching LOOM_E_*
 * code.
 * Thread: any. */
int value_log_disk_failed(const struct value_log *log, const char *verb, const char *name);
/* disk_damaged() logs and counts a corrupt file, and returns LOOM_E_CORRUPT. */
int disk_damaged(const struct value_log *log, const char *name, const char *how);
/* disk_open() opens a file in the directory and returns its descriptor or a LOOM_E_* code. With
 * O_CREAT the file must not exist yet. */
int disk_open(const struct value_log *log, const char *name, int flags);
/* disk_read() and disk_write() transfer exactly bytes bytes at the offset at. They return 0, or -1
 * with errno set. errno is ENODATA for a read past the end of the file. */
int disk_read(int fd, void *to, size_t bytes, uint64_t at);
int disk_write(int fd, const void *from, size_t bytes, uint64_t at);
/* disk_write_back() writes a range from the page cache to the disk and waits for it, without making
 * it durable. It returns 0, or -1 with errno set. */
int disk_write_back(int fd, size_t bytes, uint64_t at);
int disk_remove(const struct value_log *log, const char *name);
/* disk_sweep() deletes the files of all segments that are not in a slot. */
int disk_sweep(const struct value_log *log);
/* disk_check() returns a 32-bit checksum. */
uint32_t disk_check(const void *at, size_t bytes, uint64_t seed);

/* ---- segment.c ------------------------------------------------------------------------------- */

enum part { VALUES, LABELS };
const char *value_log_segment_name(uint64_t id, enum part part, char ret[NAME_BYTES]);
/* segment_add() creates a segment without files in a free slot. It returns NULL if memory is
 * exhausted. */
struct segment *segment_add(struct value_log *log, uint32_t slot, uint64_t id);
int value_log_segment_open(struct value_log *log, struct segment *segment, int flags);
/* segment_grow() enlarges the segment's bitmap to hold n_records bits. */
int segment_grow(struct value_log *log, struct segment *segment, uint32_t n_records);
/* segment_account() updates the disk usage for files that extend to the position end. */
void segment_account(struct value_log *log, struct segment *segment, const struct cursor *end);
/* segment_forget() frees the segment and its slot, but keeps its files. */
void segment_forget(struct value_log *log, struct segment *segment);
/* segment_reap() deletes the segment if it has no live records and is not a head. If the files
 * cannot be deleted, the segment stays in its slot. */
void segment_reap(struct value_log *log, struct segment *segment);
/* segment_drop() marks the record at io->location as dead, which may delete its segment. */
void segment_drop(struct value_log *log, const struct loom_storage_io *io);
/* segment_read() reads bytes bytes at the offset at of the segment's values file.
 * Thread: any. */
int segment_read(const struct value_log *log, const struct segment *segment, char *to, size_t bytes,
                 uint64_t at);
/* segment_labels() reads the records, live or dead, that begin at from into ret. It returns their
 * number, which is at least 1, or a LOOM_E_* code. The labels are valid until the next call. */
int segment_labels(struct value_log *log, const struct segment *segment, int labels_fd,
                   struct cursor from, struct loom_storage_io ret[RECORDS_AT_ONCE]);
static inline uint64_t label_seed(const struct segment *segment, uint32_t record)
{
    return segment->id << RECORD_BITS | record;
}

/* ---- read.c: get(), try_get() and parallel_reads() ------------------------------------------- */

void value_log_get(void *self, struct loom_storage_io *const *ios, size_t n);
bool value_log_try_get(void *self, const struct loom_storage_io *io);
size_t value_log_parallel_reads(const void *self);
/* value_log_close_readers() frees the AIO contexts and their buffers. No get() may be running. */
void value_log_close_readers(struct value_log *log);

/* ---- append.c -------------------------------------------------------------------------------- */

/* append_all() appends n values and sets the result of each, and its place on success. It leaves
 * keep_bytes of the capacity free. If a value pointer is NULL, the value is copied from its current
 * place. */
void append_all(struct value_log *log, struct head *head, struct loom_storage_io *const *ios,
                size_t n, uint64_t keep_bytes);
void append_close(struct value_log *log, struct head *head);

/* ---- compact.c ------------------------------------------------------------------------------- */

/* compact_step() copies the live values in up to WINDOW_BYTES of a segment, or one larger value. It
 * does nothing if wanted_bytes are free, or will be free once the core has dropped the old copies
 * of moved values. It chooses only segments with an id below below_id. It returns true if it made
 * progress. */
bool compact_step(struct value_log *log, uint64_t wanted_bytes, uint64_t below_id);

/* ---- manifest.c: sync() and recover() -------------------------------------------------------- */

int value_log_manifest_write(struct value_log *log);
int value_log_manifest_read(struct value_log *log,
                            int (*found)(void *to, const struct loom_storage_io *io), void *to);
/* manifest_retire() deletes the manifest. It must be called before any write, so that a start after
 * a crash cannot use stale data. */
void manifest_retire(struct value_log *log);

#endif
