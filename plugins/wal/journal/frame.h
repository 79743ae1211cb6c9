/* frame.h - one frame of the log as bytes: 40 of head, the payload, zeros up to a multiple of 8.
 * README.md draws it.
 *
 * A frame is made in two steps.  The appending thread packs (LZ4) and puts it into memory with the
 * payload's checksum; the thread that writes it to a file finishes it: only then is it known what
 * is on disk already, and in which segment it lies.  Both are part of the head's checksum, so that
 * a frame is good in one place only.  This file knows bytes, no files.  [any-thread]
 */
#ifndef PLUGINS_WAL_JOURNAL_FRAME_H
#define PLUGINS_WAL_JOURNAL_FRAME_H

#include <string.h>

#include "plugins/wal/journal/log.h"

#define FRAME_HEAD_BYTES 40u
#define FRAME_LZ4_MIN 512u        /* shorter payloads are not worth the time */
#define FRAME_LZ4_MAX (16u << 20) /* longer ones would hold up the appending thread */
#define FRAME_LZ4_HASTE 8         /* LZ4's acceleration: clients wait meanwhile */
#define FRAME_LZ4_RATIO_MAX 256u  /* LZ4 cannot do better than 255 */

/* Kinds that the log keeps to itself, behind the last frame and outside of positions. */
enum frame_kind {
    FRAME_SEAL = 0xf0, /* the segment ends here; index: how many frames, term: its last position */
    FRAME_CLOSE = 0xf1 /* the log was closed in order here; overwritten by what comes next */
};

enum frame_flag {
    FRAME_LAST = 1, /* of a bundle */
    FRAME_LZ4 = 2   /* the payload is u32 length and an LZ4 block of it */
};

/* The head as it lies in the file. */
struct frame_head {
    uint32_t crc;
    uint32_t payload_crc, stored_bytes;
    uint32_t unsynced_bytes; /* this many bytes before it were not on disk when it was written */
    uint8_t kind, type;
    uint16_t group;
    uint8_t flags, zero[3];
    uint64_t index, term;
};

/* frame_bytes - of a frame with so much stored payload. */
static inline uint64_t frame_bytes(uint64_t stored_bytes)
{
    return FRAME_HEAD_BYTES + ((stored_bytes + 7) & ~(uint64_t)7);
}

/* A payload as it will be stored. */
struct frame_packed {
    struct slice stored;
    uint32_t crc;
    uint8_t flags;
};
/* frame_pack - compress where it helps (into scratch, frame_pack_room() bytes; else, and without
 * scratch, the payload itself is stored) and compute the checksum.  Returns the bytes of scratch
 * used. */
size_t frame_pack_room(struct slice payload);
size_t frame_pack(struct slice payload, char *scratch, struct frame_packed *ret);
/* frame_put - everything but what frame_finish() adds.  Returns frame_bytes(). */
uint64_t frame_put(char *at, const struct log_frame *frame, const struct frame_packed *packed,
                   bool last);
/* frame_put_mark - a seal or a close. */
void frame_put_mark(char *at, enum frame_kind kind, uint64_t index, uint64_t term);
/* frame_finish - seed: of the segment; synced: everything before that position is on disk. */
void frame_finish(char *at, uint32_t seed, uint64_t position, uint64_t synced);

/* frame_head_peek - unchecked: of a frame in memory that was put there by frame_put(). */
static inline struct frame_head frame_head_peek(const char *at)
{
    struct frame_head head;

    memcpy(&head, at, sizeof head);
    return head;
}

/* frame_head_get - FRAME_HEAD_BYTES at at: does the head check out in this place? */
bool frame_head_get(const char *at, uint32_t seed, uint64_t position, struct frame_head *ret);
/* frame_synced - everything before this position was on disk when the frame at position was
 * written. */
static inline uint64_t frame_synced(const struct frame_head *head, uint64_t position)
{
    return position - (head->unsynced_bytes < position ? head->unsynced_bytes : position);
}
bool frame_is_mark(const struct frame_head *head);
/* frame_payload_good - stored_bytes of them at payload. */
bool frame_payload_good(const struct frame_head *head, const char *payload);
/* frame_unpack - the frame as it was appended; the payload is unpacked into *scratch (grown with
 * mem_realloc(MEM_BUFFER), its size in *room), or points to where it is.  LOOM_E_CORRUPT: LZ4 says
 * no; LOOM_E_NOMEM. */
int frame_unpack(const struct frame_head *head, const char *payload, char **scratch, size_t *room,
                 struct log_frame *ret);

#endif
