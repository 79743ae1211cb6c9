/* This header defines the byte encoding of one WAL frame: a 40-byte head, the payload, and zero
 * padding up to a multiple of 8 bytes. docs/reference/file-formats.md shows the layout.
 *
 * A frame is built in two steps. The appending thread compresses the payload (LZ4) and copies the
 * frame into a memory buffer with the payload's checksum. The thread that writes the frame to a
 * file then finishes the head, because only that thread has the frame's segment and the position up
 * to which the WAL is synced. The head's checksum covers both, so a frame is valid only at the
 * location for which it was written.
 *
 * These functions do no file I/O.
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_WAL_FILES_FRAME_H
#define PLUGINS_INTERNAL_WAL_FILES_FRAME_H

#include <string.h>

#include "plugins/internal/wal/files/wal.h"

#define FRAME_HEAD_BYTES 40u
#define FRAME_LZ4_MIN 512u /* Shorter payloads are not worth compressing. */
/* Compressing longer payloads would delay the appending thread too much. */
#define FRAME_LZ4_MAX (16u << 20)
/* LZ4 acceleration factor. It favors speed, because clients wait during compression. */
#define FRAME_LZ4_ACCELERATION 8
#define FRAME_LZ4_RATIO_MAX 256u /* LZ4 cannot compress by a factor of more than 255. */

/* A mark is an internal frame that follows the last frame of a segment. Marks do not advance the
 * WAL position. These are their kinds. */
enum frame_kind {
    /* The segment ends here. The head's index is the number of frames in the segment, and its term
     * is the position after the last frame. */
    FRAME_SEAL = 0xf0,
    FRAME_CLOSE = 0xf1 /* The WAL was closed cleanly here. The next frame overwrites this mark. */
};

enum frame_flag {
    FRAME_LAST = 1, /* This is the last frame of an atomic batch. */
    FRAME_LZ4 = 2   /* The payload is a u32 uncompressed length followed by one LZ4 block. */
};

/* This is the on-disk layout of a frame's head. */
struct frame_head {
    uint32_t crc;
    uint32_t payload_crc, stored_bytes;
    /* Number of bytes before this frame that were not yet synced when it was written. */
    uint32_t unsynced_bytes;
    uint8_t kind, type;
    uint16_t group;
    uint8_t flags, zero[3];
    uint64_t index, term;
};

/* frame_bytes() returns the size of a frame, with head and padding, that stores stored_bytes of
 * payload. */
static inline uint64_t frame_bytes(uint64_t stored_bytes)
{
    return FRAME_HEAD_BYTES + ((stored_bytes + 7) & ~(uint64_t)7);
}

/* This struct describes a payload in the form in which it will be stored, compressed or not. */
struct frame_packed {
    struct loom_slice stored;
    uint32_t crc;
    uint8_t flags;
};
/* frame_pack() compresses payload into scratch if that saves space, and computes the checksum.
 * scratch must hold frame_pack_scratch_bytes(payload) bytes. If scratch is NULL or compression does
 * not help, ret->stored points to the payload itself.
 * Returns: the number of bytes of scratch that were used. */
size_t frame_pack_scratch_bytes(struct loom_slice payload);
size_t frame_pack(struct loom_slice payload, char *scratch, struct frame_packed *ret);
/* frame_put() writes the frame to at, except for the fields that frame_finish() sets. last marks
 * the end of an atomic batch. It returns the size of the frame in bytes. */
uint64_t frame_put(char *at, const struct wal_frame *frame, const struct frame_packed *packed,
                   bool last);
/* frame_put_mark() writes a seal or a close mark to at. frame_finish() must follow. */
void frame_put_mark(char *at, enum frame_kind kind, uint64_t index, uint64_t term);
/* frame_finish() sets the head's unsynced_bytes and checksum. seed is the segment's checksum seed.
 * The WAL is on disk up to the position synced. */
void frame_finish(char *at, uint32_t seed, uint64_t position, uint64_t synced);

/* frame_head_peek() returns the head that frame_put() wrote at at, without validating it. */
static inline struct frame_head frame_head_peek(const char *at)
{
    struct frame_head head;

    memcpy(&head, at, sizeof head);
    return head;
}

/* frame_head_get() validates the FRAME_HEAD_BYTES bytes at at. If they are a valid head for this
 * segment seed and WAL position, it sets *ret and returns true. */
bool frame_head_get(const char *at, uint32_t seed, uint64_t position, struct frame_head *ret);
/* frame_synced() returns the position up to which the WAL was on disk when the frame at position
 * was written. */
static inline uint64_t frame_synced(const struct frame_head *head, uint64_t position)
{
    return position - (head->unsynced_bytes < position ? head->unsynced_bytes : position);
}
bool frame_is_mark(const struct frame_head *head);
/* frame_payload_good() returns true if the head->stored_bytes bytes at payload match the payload
 * checksum in head. */
bool frame_payload_good(const struct frame_head *head, const char *payload);
/* frame_unpack() restores the frame as it was appended. A compressed payload is decompressed into
 * *scratch, which has *capacity bytes and grows with mem_realloc(MEM_LOG). Otherwise
 * ret->payload points to payload.
 * Errors: LOOM_E_CORRUPT if decompression fails; LOOM_E_NOMEM. */
int frame_unpack(const struct frame_head *head, const char *payload, char **scratch,
                 size_t *capacity, struct wal_frame *ret);

#endif
