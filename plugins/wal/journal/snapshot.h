/* snapshot.h - snapshots on disk: one file per group, and a manifest that makes them one whole.
 *
 *   snapshot-<sequence>-g<group>.part -> .snap      blocks of records, LZ4, CRC32C each
 *   snapshot-<sequence>.manifest                    text: what it holds; written last, renamed into
 *                                                   place, so it exists only when all files do
 *
 * A snapshot is the state of every group of the node at one moment: the cut.  Records are opaque
 * here (core/store writes and reads them).  The bytes are drawn in README.md.
 *
 * Thread: a writer and a reader belong to one thread each.
 */
#ifndef PLUGINS_WAL_JOURNAL_SNAPSHOT_H
#define PLUGINS_WAL_JOURNAL_SNAPSHOT_H

#include "core/base/bytes.h"
#include "core/base/disk.h"
#include "core/base/error.h"
#include "plugins/wal/journal/log.h"

#define SNAPSHOT_BLOCK_BYTES                                                                       \
    (256u                                                                                          \
     << 10) /* of records, before compression; what is added at once                          \
                  * and is larger lies in several */

/* Where a group stood at the cut. */
struct snapshot_group {
    uint16_t group;
    uint64_t index, term;        /* of the last entry applied */
    uint64_t config_index;       /* of the last committed configuration at or before index */
    struct slice config;         /* its payload as it stands in the log (borrowed) */
    uint64_t current_term, vote; /* what the group had promised at the cut */
};

struct snapshot_cut {
    uint64_t sequence; /* rises with every snapshot of this node */
    uint64_t position; /* of the log: recovery reads from here */
    uint64_t stamp_ms; /* the newest time stamp of an applied entry, unix */
    uint8_t node_uuid[16];
    uint32_t n_groups;
    const struct snapshot_group *groups; /* n_groups of them, by group */
};

struct snapshot_totals {
    uint64_t n_records, raw_bytes, disk_bytes;
};

/* ---- writing --------------------------------------------------------------------------------- */

struct snapshot_writer;
/* snapshot_begin - LOOM_E_IO, LOOM_E_NOSPACE, LOOM_E_NOMEM with a sentence.  The cut is copied.
 * Leftovers of an interrupted attempt with this sequence are replaced; LOOM_E_INVALID: a complete
 * snapshot has it. */
int snapshot_begin(struct disk *disk, const char *dir, const struct snapshot_cut *cut,
                   struct snapshot_writer **ret, struct error *error);
/* snapshot_leave - from now on the writer fails with LOOM_E_NOSPACE rather than leave less than so
 * many bytes free on the disk: others need them. */
void snapshot_leave(struct snapshot_writer *writer, uint64_t bytes);
/* snapshot_add - n whole records of a group; any order of groups.  Copied into the block at hand,
 * which is compressed and written when it is full; large writes are pushed to the disk every few
 * MiB, so that no one later waits for all of it at once.  What is added at once comes back at once,
 * alone or with other additions; more than 2 GiB of it is LOOM_E_LIMIT.  After any other error the
 * writer only repeats that error: commit (which returns it) or abort. */
int snapshot_add(struct snapshot_writer *writer, uint16_t group, struct slice records, uint64_t n,
                 struct error *error);
/* snapshot_commit - flush, sync, read every block back and check it, then the manifest.  The writer
 * is gone either way. */
int snapshot_commit(struct snapshot_writer *writer, struct snapshot_totals *ret,
                    struct error *error);
void snapshot_abort(struct snapshot_writer *writer);             /* removes its files */
uint64_t snapshot_written(const struct snapshot_writer *writer); /* bytes on disk so far */

/* ---- reading --------------------------------------------------------------------------------- */

/* A manifest as found in the folder. */
struct snapshot_found {
    struct snapshot_cut cut; /* its groups and their slices are owned by this struct */
    struct snapshot_totals totals;
    char name[64];     /* of the manifest */
    uint64_t taken_ms; /* unix */
    void *memory;
};
#define SNAPSHOT_FOUND_MAX 64
/* snapshot_list - every manifest that reads well, newest first, at most SNAPSHOT_FOUND_MAX; bad
 * ones are reported through bad(arg, sentence) and skipped.  Free each with snapshot_forget(). */
int snapshot_list(struct disk *disk, const char *dir, struct snapshot_found *ret, size_t *ret_n,
                  void (*bad)(void *arg, const char *sentence), void *arg, struct error *error);
void snapshot_forget(struct snapshot_found *found);
/* snapshot_verify - are all its files there, and does every block check out?  LOOM_E_CORRUPT with
 * file and offset. */
int snapshot_verify(struct disk *disk, const char *dir, const struct snapshot_found *found,
                    void (*progress)(void *arg, uint64_t done, uint64_t all), void *arg,
                    struct error *error);
/* snapshot_is_of - is a name of the folder that of a finished file, or of the manifest, of this
 * snapshot?  For backups. */
bool snapshot_is_of(const char *name, uint64_t sequence);
/* snapshot_load - every block of one group's file: records (n of them), unpacked, good until each()
 * returns.  A non-zero result of each() ends it.  Different groups may be loaded by different
 * threads at once. */
int snapshot_load(struct disk *disk, const char *dir, const struct snapshot_found *found,
                  uint16_t group,
                  int (*each)(void *arg, uint16_t group, struct slice records, uint64_t n,
                              struct error *error),
                  void *arg, struct error *error);
/* ---- one group's file, alone: as it is sent to another node, or received from one ----------- */

/* What is known of one before it is read: all of it is checked against the file. */
struct snapshot_file {
    uint16_t group;
    uint64_t sequence;
    uint8_t node_uuid[16]; /* of the node that wrote it */
    uint64_t n_records, raw_bytes, file_bytes;
    uint32_t crc; /* the last one of its chain, in the foot */
};
#define SNAPSHOT_FILE_NAME_BYTES 64u
/* snapshot_manifest_file - what a manifest says of a group's file; NULL: it has no such group. */
const struct snapshot_file *snapshot_manifest_file(const struct snapshot_found *found,
                                                   uint16_t group);
/* snapshot_file_name - in the folder of its snapshot. */
void snapshot_file_name(const struct snapshot_file *file, char ret[SNAPSHOT_FILE_NAME_BYTES]);

/* A file read in steps, everything checked as in snapshot_load().  1.3 MiB of memory, and the
 * largest addition that lies in several blocks. */
struct snapshot_reader;
/* snapshot_reader_open - each: NULL: only check.  LOOM_E_CORRUPT, LOOM_E_IO, LOOM_E_NOMEM. */
int snapshot_reader_open(struct disk *disk, const char *path, const struct snapshot_file *file,
                         int (*each)(void *arg, uint16_t group, struct slice records, uint64_t n,
                                     struct error *error),
                         void *arg, struct snapshot_reader **ret, struct error *error);
/* snapshot_reader_step - one block.  *ret_more false: that was all, and it is the whole file.
 * LOOM_E_*, or what each() returned: close it. */
int snapshot_reader_step(struct snapshot_reader *reader, bool *ret_more, struct error *error);
uint64_t snapshot_reader_at(const struct snapshot_reader *reader); /* bytes done */
void snapshot_reader_close(struct snapshot_reader *reader);

/* ---- removing -------------------------------------------------------------------------------- */

/* snapshot_delete - the manifest first, then the files.  0 or LOOM_E_*. */
int snapshot_delete(struct disk *disk, const char *dir, const struct snapshot_found *found);
/* snapshot_sweep - remove .part files and .snap files that no manifest names (an attempt that a
 * crash ended).  Returns how many, or LOOM_E_*.  Not while one is being written. */
int snapshot_sweep(struct disk *disk, const char *dir);

#endif
