/* snapshot_private.h - inside snapshot*.c: names, the bytes of a file, a manifest's text.
 *
 * The bytes are drawn in README.md.  Integers are little-endian.  What encodes or decodes here
 * touches no disk; what a decoder takes is never trusted: lengths are bounded before they are used.
 */
#ifndef PLUGINS_WAL_JOURNAL_SNAPSHOT_PRIVATE_H
#define PLUGINS_WAL_JOURNAL_SNAPSHOT_PRIVATE_H

#include "plugins/wal/journal/snapshot.h"

#define SNAPSHOT_PATH_BYTES 4096u
#define SNAPSHOT_NAME_BYTES 64u
#define SNAPSHOT_CONFIG_MAX (64u << 10)    /* of a group's configuration */
#define SNAPSHOT_MANIFEST_MAX (48u << 20)  /* 257 groups with the largest configurations fit */
#define SNAPSHOT_GATHERED_MAX (2ull << 30) /* records added at once: a value of 1 GiB fits */

/* ---- names: snapshot_name.c ------------------------------------------------------------------ */

enum snapshot_name {
    SNAPSHOT_NAME_PART = 1,     /* a group's file, being written */
    SNAPSHOT_NAME_SNAP,         /* a group's file */
    SNAPSHOT_NAME_MANIFEST,     /* its group is 0 */
    SNAPSHOT_NAME_MANIFEST_PART /* its group is 0 */
};
void snapshot_name(enum snapshot_name what, uint64_t sequence, uint16_t group,
                   char ret[SNAPSHOT_NAME_BYTES]);
/* snapshot_name_parse - what a file of the folder is; 0: none of ours. */
int snapshot_name_parse(const char *name, uint64_t *ret_sequence, uint16_t *ret_group);
/* snapshot_path - dir/name; "" when that is too long, which no system call accepts. */
void snapshot_path(const char *dir, enum snapshot_name what, uint64_t sequence, uint16_t group,
                   char ret[SNAPSHOT_PATH_BYTES]);
/* snapshot_disk_failed - the sentence of a negative errno: "<path>: offset 4096: cannot write: ..".
 * LOOM_E_NOSPACE, LOOM_E_NOMEM or LOOM_E_IO. */
int snapshot_disk_failed(struct error *error, const char *path, uint64_t offset, const char *what,
                         int negative_errno);

/* ---- a group's file: snapshot_block.c -------------------------------------------------------- */

#define SNAPSHOT_HEAD_BYTES 44u
#define SNAPSHOT_BLOCK_HEAD_BYTES 32u
#define SNAPSHOT_FOOT_BYTES 44u

enum snapshot_coding { SNAPSHOT_RAW = 1, SNAPSHOT_LZ4 = 2 };

struct snapshot_block {
    enum snapshot_coding coding;
    uint32_t stored_bytes, raw_bytes; /* 1 to SNAPSHOT_BLOCK_BYTES each */
    uint64_t rest_bytes; /* raw bytes that were added together with these and follow in the next
                          * blocks; 0: none */
    uint32_t n_records;  /* complete with this block; 0 exactly when rest_bytes is not */
    uint32_t crc;        /* of the head before it and what is stored, seeded with the crc before */
};
struct snapshot_foot {
    uint64_t n_blocks, n_records, raw_bytes, file_bytes;
    uint32_t crc; /* of the foot before it, seeded with the last block's */
};

/* Encoders return the crc that seeds the next one. */
uint32_t snapshot_head_encode(const struct snapshot_file *file, uint8_t ret[SNAPSHOT_HEAD_BYTES]);
/* snapshot_head_decode - 0: the head of this very file; *ret_crc seeds the first block.  Else
 * LOOM_E_CORRUPT, *ret_why a few words. */
int snapshot_head_decode(const uint8_t at[SNAPSHOT_HEAD_BYTES], const struct snapshot_file *file,
                         uint32_t *ret_crc, const char **ret_why);
/* snapshot_block_encode - block's crc is filled in; the head is written, stored bytes are not. */
void snapshot_block_encode(struct snapshot_block *block, uint32_t seed, const void *stored,
                           uint8_t ret[SNAPSHOT_BLOCK_HEAD_BYTES]);
/* snapshot_block_decode - lengths and coding within bounds; the crc has not been looked at. */
int snapshot_block_decode(const uint8_t at[SNAPSHOT_BLOCK_HEAD_BYTES], struct snapshot_block *ret,
                          const char **ret_why);
/* snapshot_block_check - the crc, of head and stored bytes as they lie in the file. */
bool snapshot_block_check(const struct snapshot_block *block, uint32_t seed, const uint8_t *head);
/* snapshot_block_unpack - raw_bytes to to.  false: what is stored is no LZ4 of that size. */
bool snapshot_block_unpack(const struct snapshot_block *block, const void *stored, void *to);
void snapshot_foot_encode(struct snapshot_foot *foot, uint32_t seed,
                          uint8_t ret[SNAPSHOT_FOOT_BYTES]);
int snapshot_foot_decode(const uint8_t at[SNAPSHOT_FOOT_BYTES], uint32_t seed,
                         struct snapshot_foot *ret, const char **ret_why);

/* snapshot_file_read - from head to foot, everything checked; snapshot_read.c.
 *   each      may be NULL: check only.  See snapshot_load().
 *   progress  may be NULL: bytes of the file that were read since the last call.
 * In memory of a few pieces, and of what was added at once. */
struct snapshot_visitor {
    int (*each)(void *arg, uint16_t group, struct slice records, uint64_t n, struct error *error);
    void (*progress)(void *arg, uint64_t bytes);
    void *arg;
};
int snapshot_file_read(struct disk *disk, const char *path, const struct snapshot_file *file,
                       const struct snapshot_visitor *visitor, struct error *error);

/* ---- the manifest: snapshot_manifest.c ------------------------------------------------------- */

/* snapshot_manifest_encode - text on the heap (MEM_OTHER); files: one for each group of the cut.
 * LOOM_E_NOMEM. */
int snapshot_manifest_encode(const struct snapshot_cut *cut, const struct snapshot_file *files,
                             uint64_t taken_ms, struct slice *ret);
/* snapshot_manifest_decode - everything checked.  name is for the sentence; sequence: the one in
 * its file's name.  LOOM_E_CORRUPT, LOOM_E_NOMEM.  snapshot_forget() frees. */
int snapshot_manifest_decode(struct slice text, const char *name, uint64_t sequence,
                             struct snapshot_found *ret, struct error *error);
/* ---- the folder: snapshot_folder.c ----------------------------------------------------------- */

/* snapshot_clear - remove what there is of an attempt with this sequence.  LOOM_E_INVALID: a
 * complete snapshot has it. */
int snapshot_clear(struct disk *disk, const char *dir, uint64_t sequence, struct error *error);

#endif
