/* This header declares the internals of the snapshot_*.c files: file names, the encoding of a group
 * file, and the manifest.
 *
 * docs/reference/file-formats.md shows the file format. Integers are little-endian. The encoders
 * and decoders do no I/O. The decoders do not trust their input, and check each length before they
 * use it. */
#ifndef PLUGINS_INTERNAL_WAL_FILES_SNAPSHOT_PRIVATE_H
#define PLUGINS_INTERNAL_WAL_FILES_SNAPSHOT_PRIVATE_H

#include "plugins/internal/wal/files/format.h"
#include "plugins/internal/wal/files/snapshot.h"

#define SNAPSHOT_PATH_BYTES 4096u
#define SNAPSHOT_NAME_BYTES 64u
#define SNAPSHOT_CONFIG_MAX (64u << 10) /* Largest Raft configuration of one group, in bytes. */
/* Enough for 257 groups with the largest configurations. */
#define SNAPSHOT_MANIFEST_MAX (48u << 20)
/* Most bytes in one snapshot_add() call. A 1 GiB value fits. */
#define SNAPSHOT_GATHERED_MAX (2ull << 30)

/* ---- names: snapshot_dir.c ------------------------------------------------------------------- */

enum snapshot_name {
    SNAPSHOT_NAME_PART = 1, /* A group file that is being written. */
    SNAPSHOT_NAME_SNAP,     /* A finished group file. */
    SNAPSHOT_NAME_MANIFEST, /* The manifest. The group argument is 0. */
    /* The manifest while it is being written. The group argument is 0. */
    SNAPSHOT_NAME_MANIFEST_PART
};
void snapshot_name(enum snapshot_name kind, uint64_t sequence, uint16_t group,
                   char ret[SNAPSHOT_NAME_BYTES]);
/* snapshot_name_parse() returns the enum snapshot_name value for a file name, or 0 if the file does
 * not belong to a snapshot. */
int snapshot_name_parse(const char *name, uint64_t *ret_sequence, uint16_t *ret_group);
/* snapshot_path() writes the path of a snapshot file in dir to ret. If the path is too long, it
 * writes "", which every system call rejects. */
void snapshot_path(const char *dir, enum snapshot_name kind, uint64_t sequence, uint16_t group,
                   char ret[SNAPSHOT_PATH_BYTES]);
/* snapshot_disk_failed() sets an error of the form "snapshot I/O failed: <path>: offset 4096:
 * cannot <action>: <reason>".
 * Returns: LOOM_E_NOSPACE, LOOM_E_NOMEM or LOOM_E_IO, depending on negative_errno. */
int snapshot_disk_failed(struct error *error, const char *path, uint64_t offset, const char *action,
                         int negative_errno);

/* ---- a group's file: snapshot_block.c -------------------------------------------------------- */

#define SNAPSHOT_HEAD_BYTES 44u
#define SNAPSHOT_BLOCK_HEAD_BYTES 32u
#define SNAPSHOT_FOOTER_BYTES 44u

enum snapshot_coding { SNAPSHOT_RAW = 1, SNAPSHOT_LZ4 = 2 };

struct snapshot_block {
    enum snapshot_coding coding;
    /* Compressed and uncompressed size, each from 1 to SNAPSHOT_BLOCK_BYTES. */
    uint32_t stored_bytes, raw_bytes;
    /* Uncompressed bytes of the same snapshot_add() call that follow in the next blocks, or 0. */
    uint64_t rest_bytes;
    /* Number of records that this block completes. It is 0 if and only if rest_bytes is not 0. */
    uint32_t n_records;
    uint32_t crc; /* CRC of the block's header and stored bytes, seeded with the previous CRC. */
};
struct snapshot_footer {
    uint64_t n_blocks, n_records, raw_bytes, file_bytes;
    uint32_t crc; /* CRC of the rest of the footer, seeded with the last block's CRC. */
};

/* snapshot_head_encode() writes the file header to ret. It returns the header's CRC, which seeds
 * the CRC of the first block. */
uint32_t snapshot_head_encode(const struct snapshot_file *file, uint8_t ret[SNAPSHOT_HEAD_BYTES]);
/* snapshot_head_decode() returns 0 if at is a valid header that matches file. *ret_crc then seeds
 * the CRC of the first block. Otherwise it returns LOOM_E_CORRUPT with a short reason in
 * *ret_why. */
int snapshot_head_decode(const uint8_t at[SNAPSHOT_HEAD_BYTES], const struct snapshot_file *file,
                         uint32_t *ret_crc, const char **ret_why);
/* snapshot_block_encode() sets block->crc and writes the block's header to ret. It does not copy
 * the stored bytes. */
void snapshot_block_encode(struct snapshot_block *block, uint32_t seed, const void *stored,
                           uint8_t ret[SNAPSHOT_BLOCK_HEAD_BYTES]);
/* snapshot_block_decode() parses a block header and checks its lengths and encoding. It does not
 * check the CRC. */
int snapshot_block_decode(const uint8_t at[SNAPSHOT_BLOCK_HEAD_BYTES], struct snapshot_block *ret,
                          const char **ret_why);
/* snapshot_block_check() returns true if the block's CRC matches. head points to the block's
 * header, which the stored bytes follow. */
bool snapshot_block_check(const struct snapshot_block *block, uint32_t seed, const uint8_t *head);
/* snapshot_block_unpack() writes the block's raw_bytes uncompressed bytes to to. It returns false
 * if the stored bytes do not decompress to that size. */
bool snapshot_block_unpack(const struct snapshot_block *block, const void *stored, void *to);
void snapshot_footer_encode(struct snapshot_footer *foot, uint32_t seed,
                            uint8_t ret[SNAPSHOT_FOOTER_BYTES]);
int snapshot_footer_decode(const uint8_t at[SNAPSHOT_FOOTER_BYTES], uint32_t seed,
                           struct snapshot_footer *ret, const char **ret_why);

/* snapshot_file_read(), in snapshot_read.c, reads and verifies a whole group file. visitor->each is
 * called as in snapshot_load(); if it is NULL, the file is only verified. visitor->progress may be
 * NULL, and receives the number of bytes read since its last call. Memory use is a few blocks plus
 * the data of the largest snapshot_add() call. */
struct snapshot_visitor {
    int (*each)(void *arg, uint16_t group, struct loom_slice records, uint64_t n,
                struct error *error);
    void (*progress)(void *arg, uint64_t bytes);
    void *arg;
};
int snapshot_file_read(struct disk *disk, const char *path, const struct snapshot_file *file,
                       const struct snapshot_visitor *visitor, struct error *error);

/* ---- the manifest: snapshot_manifest.c ------------------------------------------------------- */

/* snapshot_manifest_encode() returns the manifest's text in *ret, allocated as MEM_BACKGROUND.
 * files has one element for each group in cut.
 * Errors: LOOM_E_NOMEM. */
int snapshot_manifest_encode(const struct snapshot_cut *cut, const struct snapshot_file *files,
                             uint64_t taken_ms, struct loom_slice *ret);
/* snapshot_manifest_decode() parses and validates a manifest. name is used in error messages.
 * sequence is the number in the manifest's file name. Free *ret with snapshot_found_free().
 * Errors: LOOM_E_CORRUPT, LOOM_E_UNSUPPORTED, LOOM_E_NOMEM. */
int snapshot_manifest_decode(struct loom_slice text, const char *name, uint64_t sequence,
                             struct snapshot_found *ret, struct error *error);
/* ---- the directory: snapshot_dir.c ----------------------------------------------------------- */

/* snapshot_clear() deletes the files of an unfinished snapshot with this sequence number. It
 * returns LOOM_E_INVALID if a complete snapshot has that number. */
int snapshot_clear(struct disk *disk, const char *dir, uint64_t sequence, struct error *error);

#endif
