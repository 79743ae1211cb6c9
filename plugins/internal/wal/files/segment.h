/* This header declares the functions that name, list and quarantine WAL segment files and that read
 * and write their headers. docs/reference/file-formats.md shows the file format. reader.h reads the
 * frames of a segment, and wal_write.c decides which segment is written.
 *
 * Thread: any, as long as no other thread uses the same struct segment. */
#ifndef PLUGINS_INTERNAL_WAL_FILES_SEGMENT_H
#define PLUGINS_INTERNAL_WAL_FILES_SEGMENT_H

#include "core/base/error.h"
#include "plugins/internal/common/disk.h"
#include "plugins/internal/wal/files/format.h"
#include "plugins/internal/wal/files/frame.h"

#define SEGMENT_HEADER_BYTES 64u
#define SEGMENT_NAME_BYTES 21u /* 16 digits, ".dat" and a NUL byte. */
#define SEGMENT_PATH_BYTES 4096u
/* These bytes of a segment are not available for frames: the header and the space for a seal. */
#define SEGMENT_OVERHEAD_BYTES (SEGMENT_HEADER_BYTES + FRAME_HEAD_BYTES)
#define SEGMENT_PREPARED "prepared.tmp" /* File name of the preallocated next segment. */
#define SEGMENT_QUARANTINE "quarantine"

struct segment {
    uint64_t number;
    uint64_t first;  /* WAL position of the first frame. */
    uint64_t synced; /* The WAL was on disk up to this position when the segment was begun. */
    uint64_t bytes;  /* Size of the file. */
    uint32_t seed;   /* Seed of the checksums of the frame heads. */
    uint8_t node_uuid[16];
    bool copied; /* True if the file is a copy of the file that the node wrote. */
    /* Recovery or the writer maintains the remaining fields. */
    uint64_t end; /* WAL position after the last frame. */
    uint64_t n_frames;
    bool sealed;
    /* Monotonic time at which the segment was released, or 0 while it is needed. */
    uint64_t released_ms;
};

/* segment_offset() converts a WAL position to an offset in the segment's file. */
static inline uint64_t segment_offset(const struct segment *segment, uint64_t position)
{
    return SEGMENT_HEADER_BYTES + (position - segment->first);
}
static inline uint64_t segment_position(const struct segment *segment, uint64_t offset)
{
    return segment->first + (offset - SEGMENT_HEADER_BYTES);
}

void segment_name(char at[SEGMENT_NAME_BYTES], uint64_t number);
/* segment_path() writes "dir/name" to at, or "dir/<number>.dat" if name is NULL. It returns
 * LOOM_E_LIMIT if the path is too long. */
int segment_path(char at[SEGMENT_PATH_BYTES], const char *dir, uint64_t number, const char *name,
                 struct error *error);
/* segment_begin() writes the header of segment to fd and sets segment->seed and segment->end. The
 * caller must have set number, first, synced and node_uuid. It returns 0 or a negative errno. */
int segment_begin(struct disk *disk, int fd, struct segment *segment);
/* segment_open() opens segment number and validates its header. The caller must close *ret_fd.
 * Errors: LOOM_E_IO, LOOM_E_CORRUPT, LOOM_E_UNSUPPORTED. */
int segment_open(struct disk *disk, const char *dir, uint64_t number, enum disk_open_mode how,
                 struct segment *ret, int *ret_fd, struct error *error);
/* segment_read_header() is like segment_open(), but closes the file again. */
int segment_read_header(struct disk *disk, const char *dir, uint64_t number, struct segment *ret,
                        struct error *error);
/* segment_list() returns the numbers of the segments in dir in ascending order. Free *ret_numbers
 * with mem_free(MEM_LOG).
 * Errors: LOOM_E_IO, LOOM_E_NOMEM. */
int segment_list(struct disk *disk, const char *dir, uint64_t **ret_numbers, size_t *ret_n,
                 struct error *error);
/* segment_quarantine() moves a segment to dir/quarantine/. If the name exists there, it appends
 * ".1", ".2" and so on. It does not sync the directories.
 * Errors: LOOM_E_IO. */
int segment_quarantine(struct disk *disk, const char *dir, uint64_t number, struct error *error);
/* segment_quarantine_copy() is like segment_quarantine(), but copies the range [0, bytes) of the
 * open file fd and leaves the segment in place. */
int segment_quarantine_copy(struct disk *disk, const char *dir, uint64_t number, int fd,
                            uint64_t bytes, struct error *error);
/* segment_io_error() sets the error "cannot <action> WAL segment <path>: <reason>" for the negative
 * errno rc. It returns LOOM_E_IO. */
int segment_io_error(struct error *error, const char *dir, uint64_t number, const char *action,
                     int rc);

#endif
