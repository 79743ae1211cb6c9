/* This header declares the functions that write, read and delete snapshots on disk. A snapshot
 * consists of one file per Raft group and a manifest:
 *
 *   snapshot-<sequence>-g<group>.part -> .snap   blocks of records, each with LZ4 and a CRC32C
 *   snapshot-<sequence>.manifest                 text that describes the group files
 *
 * The manifest is written last and renamed into place, so it exists only if all group files do.
 *
 * A snapshot holds the state of every group of the node at one moment, which is called the cut.
 * Records are opaque here; records/checkpoint.h defines them. docs/reference/file-formats.md
 * shows the file format.
 *
 * Thread: each writer and each reader belongs to one thread. */
#ifndef PLUGINS_INTERNAL_WAL_FILES_SNAPSHOT_H
#define PLUGINS_INTERNAL_WAL_FILES_SNAPSHOT_H

#include "core/base/error.h"
#include "plugins/internal/common/disk.h"
#include "plugins/internal/wal/files/wal.h"

/* This is the maximum number of record bytes in one block, before compression. A larger
 * snapshot_add() call spans several blocks. */
#define SNAPSHOT_BLOCK_BYTES (256u << 10)

#define SNAPSHOT_DEPTH_MAX 8u /* One group can be halved this often, which gives 256 groups. */

struct split_point { /* The log entry that halved a group. */
    uint64_t index, term;
};

/* This struct holds the Raft state of one group at the moment of the snapshot. */
struct snapshot_group {
    uint16_t group;
    uint64_t index, term;  /* Index and term of the last applied entry. */
    uint64_t config_index; /* Index of the last committed configuration at or before index. */
    /* That configuration, encoded as in the WAL. The bytes are borrowed. */
    struct loom_slice config;
    uint64_t current_term, vote; /* The group's current Raft term and this node's vote in it. */
    /* The number of splits that led to the group's range. The other two members count only if it is
     * not 0, and are those of struct group. */
    uint32_t depth;
    bool has_left;
    struct split_point splits[SNAPSHOT_DEPTH_MAX];
};

struct snapshot_cut {
    uint64_t sequence;     /* Number that increases with every snapshot of this node. */
    uint64_t position;     /* WAL position from which recovery replays. */
    uint64_t timestamp_ms; /* Newest timestamp of an applied entry, in Unix time. */
    uint8_t node_uuid[16];
    uint32_t n_groups;
    const struct snapshot_group *groups; /* Array of n_groups elements, sorted by group number. */
    uint16_t membership_id; /* Number of the membership group, or 0 if the snapshot has none. */
};

struct snapshot_totals {
    uint64_t n_records, raw_bytes, disk_bytes;
};

/* ---- writing --------------------------------------------------------------------------------- */

struct snapshot_writer;
/* snapshot_begin() creates a writer for a new snapshot and copies *cut. It deletes the files of an
 * interrupted attempt with the same sequence number.
 * Errors: LOOM_E_INVALID if a complete snapshot has that number; LOOM_E_IO, LOOM_E_NOSPACE,
 * LOOM_E_NOMEM. Each sets error. */
int snapshot_begin(struct disk *disk, const char *dir, const struct snapshot_cut *cut,
                   struct snapshot_writer **ret, struct error *error);
/* snapshot_set_reserve() makes the writer fail with LOOM_E_NOSPACE if a write would leave less than
 * bytes free on the disk. This keeps space available for the WAL. */
void snapshot_set_reserve(struct snapshot_writer *writer, uint64_t bytes);
/* snapshot_add() adds n complete records to a group's file. Groups may be added in any order. The
 * records are copied into the group's current block, which is compressed and written when it is
 * full. The files are synced every few MiB, so that no later sync has much data to wait for. A
 * reader receives the records of one call in one callback, possibly together with records of other
 * calls.
 * Errors: LOOM_E_LIMIT if records exceeds 2 GiB. Any other error is permanent: later calls return
 * it again, and the caller must call snapshot_commit(), which also returns it, or
 * snapshot_abort(). */
int snapshot_add(struct snapshot_writer *writer, uint16_t group, struct loom_slice records,
                 uint64_t n, struct error *error);
/* snapshot_add_large() is like snapshot_add() for records that consist of two parts, which it does
 * not have to join in memory. head is at most a block, and neither part is empty. */
int snapshot_add_large(struct snapshot_writer *writer, uint16_t group, struct loom_slice head,
                       struct loom_slice rest, uint64_t n, struct error *error);
/* snapshot_commit() flushes and syncs the group files, reads back and verifies every block, and
 * then writes the manifest. It frees the writer, even on failure. */
int snapshot_commit(struct snapshot_writer *writer, struct snapshot_totals *ret,
                    struct error *error);
/* snapshot_abort() deletes the writer's files and frees the writer. */
void snapshot_abort(struct snapshot_writer *writer);
/* snapshot_written() returns the number of bytes written so far. */
uint64_t snapshot_written(const struct snapshot_writer *writer);

/* ---- reading --------------------------------------------------------------------------------- */

/* This struct holds a parsed manifest from the data directory. */
struct snapshot_found {
    struct snapshot_cut cut; /* This struct owns cut.groups and their configurations. */
    struct snapshot_totals totals;
    char name[64];     /* File name of the manifest. */
    uint64_t taken_ms; /* Unix time at which the manifest was written. */
    void *memory;
};
#define SNAPSHOT_FOUND_MAX 64
/* snapshot_list() stores up to SNAPSHOT_FOUND_MAX valid manifests in ret, newest first. It skips an
 * invalid manifest and passes the error message to bad(), which may be NULL. Free each result with
 * snapshot_found_free(). A manifest of another version fails the call with LOOM_E_UNSUPPORTED. */
int snapshot_list(struct disk *disk, const char *dir, struct snapshot_found *ret, size_t *ret_n,
                  void (*bad)(void *arg, const char *message), void *arg, struct error *error);
void snapshot_found_free(struct snapshot_found *found);
/* snapshot_verify() checks that all files of the snapshot exist and that every block is valid.
 * Otherwise it returns LOOM_E_CORRUPT, with the file and the offset in error. */
int snapshot_verify(struct disk *disk, const char *dir, const struct snapshot_found *found,
                    void (*progress)(void *arg, uint64_t done, uint64_t all), void *arg,
                    struct error *error);
/* snapshot_is_of() returns true if name is the name of a finished group file or of the manifest of
 * the snapshot with this sequence number. Backups use it. */
bool snapshot_is_of(const char *name, uint64_t sequence);
/* snapshot_load() reads one group's file and calls each() with n decompressed records at a time.
 * The records are valid until each() returns. A non-zero result of each() stops the load and is
 * returned.
 * Thread: different threads may load different groups concurrently. */
int snapshot_load(struct disk *disk, const char *dir, const struct snapshot_found *found,
                  uint16_t group,
                  int (*each)(void *arg, uint16_t group, struct loom_slice records, uint64_t n,
                              struct error *error),
                  void *arg, struct error *error);
/* ---- a single group file, as sent to or received from another node --------------------------- */

/* This struct holds the expected properties of a group's file. A reader checks all of them against
 * the file. */
struct snapshot_file {
    uint16_t group;
    uint64_t sequence;
    uint8_t node_uuid[16]; /* UUID of the node that wrote the file. */
    uint64_t n_records, raw_bytes, file_bytes;
    uint32_t crc; /* The last of the file's chained CRCs, which is stored in the footer. */
};
#define SNAPSHOT_FILE_NAME_BYTES 64u
/* snapshot_manifest_file() returns the manifest's description of a group's file, or NULL if the
 * snapshot has no such group. */
const struct snapshot_file *snapshot_manifest_file(const struct snapshot_found *found,
                                                   uint16_t group);
/* snapshot_file_name() writes the name of a finished group file, without the directory, to ret. */
void snapshot_file_name(const struct snapshot_file *file, char ret[SNAPSHOT_FILE_NAME_BYTES]);

/* A snapshot reader reads one group file block by block, with the same checks as snapshot_load().
 * It needs 1.3 MiB of memory, plus a buffer for the largest snapshot_add() call that spans several
 * blocks. */
struct snapshot_reader;
/* snapshot_reader_open() opens the group file at path. If each is NULL, the reader only verifies
 * the file.
 * Errors: LOOM_E_CORRUPT, LOOM_E_IO, LOOM_E_NOMEM. */
int snapshot_reader_open(struct disk *disk, const char *path, const struct snapshot_file *file,
                         int (*each)(void *arg, uint16_t group, struct loom_slice records,
                                     uint64_t n, struct error *error),
                         void *arg, struct snapshot_reader **ret, struct error *error);
/* snapshot_reader_step() processes one block. If it returns 0 with *ret_more false, the whole file
 * has been read and is valid. It may return a LOOM_E_* code or the non-zero result of each(), and
 * the reader must then be closed. */
int snapshot_reader_step(struct snapshot_reader *reader, bool *ret_more, struct error *error);
/* snapshot_reader_at() returns the number of file bytes processed so far. */
uint64_t snapshot_reader_at(const struct snapshot_reader *reader);
/* snapshot_reader_pending_bytes() returns the size of the large records that the next step may
 * deliver, or 0. */
uint64_t snapshot_reader_pending_bytes(const struct snapshot_reader *reader);
void snapshot_reader_close(struct snapshot_reader *reader);

/* ---- removing -------------------------------------------------------------------------------- */

/* snapshot_delete() deletes the manifest and then the group files. It returns 0 or a LOOM_E_*
 * code. */
int snapshot_delete(struct disk *disk, const char *dir, const struct snapshot_found *found);
/* snapshot_sweep() deletes the leftovers of snapshots that a crash interrupted: .part files, and
 * .snap files without a manifest. It returns the number of deleted files or a LOOM_E_* code. Do not
 * call it while a snapshot is being written. */
int snapshot_sweep(struct disk *disk, const char *dir);

#endif
