/* segment.h - a segment file: its name, its header, and which ones a folder has.  README.md draws
 * the bytes.  Not the frames in it (reader.h), not the choice of which is written (log.c).
 *
 * Thread: [any-thread], on values of one's own.
 */
#ifndef PLUGINS_WAL_JOURNAL_SEGMENT_H
#define PLUGINS_WAL_JOURNAL_SEGMENT_H

#include "core/base/disk.h"
#include "core/base/error.h"
#include "plugins/wal/journal/frame.h"

#define SEGMENT_VERSION 1u
#define SEGMENT_HEADER_BYTES 64u
#define SEGMENT_NAME_BYTES 21u /* 16 digits, ".dat", NUL */
#define SEGMENT_PATH_BYTES 4096u
/* What a segment cannot use for frames: its header, and room for a seal. */
#define SEGMENT_OVERHEAD_BYTES (SEGMENT_HEADER_BYTES + FRAME_HEAD_BYTES)
#define SEGMENT_PREPARED "prepared.tmp" /* the next one, not begun yet */
#define SEGMENT_QUARANTINE "quarantine"

struct segment {
    uint64_t number;
    uint64_t first;  /* position of its first frame */
    uint64_t synced; /* everything before this position was on disk when it was begun */
    uint64_t bytes;  /* of the file */
    uint32_t seed;   /* of its frames' checksums */
    uint8_t node_uuid[16];
    bool copied; /* this file is not the one that was written: the folder was copied */
    /* Found by reading it, or kept by its writer: */
    uint64_t end; /* position after its last frame */
    uint64_t n_frames;
    bool sealed;
    uint64_t released_ms; /* monotonic, when it was released; 0: it is needed */
};

/* segment_offset - where in the file a position lies. */
static inline uint64_t segment_offset(const struct segment *segment, uint64_t position)
{
    return SEGMENT_HEADER_BYTES + (position - segment->first);
}
static inline uint64_t segment_position(const struct segment *segment, uint64_t offset)
{
    return segment->first + (offset - SEGMENT_HEADER_BYTES);
}

void segment_name(char at[SEGMENT_NAME_BYTES], uint64_t number);
/* segment_path - dir/name, or dir/<number>.dat when name is NULL.  LOOM_E_LIMIT: too long. */
int segment_path(char at[SEGMENT_PATH_BYTES], const char *dir, uint64_t number, const char *name,
                 struct error *error);
/* segment_begin - number, first, synced and node_uuid are set: fill in the seed and write the
 * header into a file that becomes this segment.  A negative errno. */
int segment_begin(struct disk *disk, int fd, struct segment *segment);
/* segment_open - read and check the header of segment number.  LOOM_E_IO; LOOM_E_CORRUPT. */
int segment_open(struct disk *disk, const char *dir, uint64_t number, enum disk_how how,
                 struct segment *ret, int *ret_fd, struct error *error);
/* segment_look - the same, and the file is closed again. */
int segment_look(struct disk *disk, const char *dir, uint64_t number, struct segment *ret,
                 struct error *error);
/* segment_list - the numbers of the segments in a folder, ascending; free with
 * mem_free(MEM_BUFFER). LOOM_E_IO, LOOM_E_NOMEM. */
int segment_list(struct disk *disk, const char *dir, uint64_t **ret_numbers, size_t *ret_n,
                 struct error *error);
/* segment_quarantine - move it to dir/quarantine/; a name that is taken gets ".1", ".2" ...  Not
 * synced.  LOOM_E_IO. */
int segment_quarantine(struct disk *disk, const char *dir, uint64_t number, struct error *error);
/* segment_quarantine_copy - the same with a copy: [0, bytes) of the open file. */
int segment_quarantine_copy(struct disk *disk, const char *dir, uint64_t number, int fd,
                            uint64_t bytes, struct error *error);
/* segment_io - LOOM_E_IO with "dir/0000000000000003.dat: what: Input/output error". */
int segment_io(struct error *error, const char *dir, uint64_t number, const char *what, int rc);

#endif
