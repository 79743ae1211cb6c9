/* archive.h - a backup as one stream of bytes: named members, each in pieces with a CRC32C, and an
 * end that repeats the totals.  `loomctl backup` writes one into a file,
 * `loomctl restore` unpacks it.  It knows nothing of what the members hold.
 *
 * The checks are chained: every CRC is seeded with the one before it, so that a piece that is
 * missing, doubled or moved is found, not only one that changed.  The bytes are drawn in README.md.
 *
 * A member's name is at most ARCHIVE_NAME_BYTES of a-z 0-9 - _ and . , begins with a letter or a
 * digit, and ends as a file of a data folder does (archive_name_good()): however the archive was
 * made, nothing of it lands outside of the folder it is unpacked into.
 *
 * Thread: a writer or a reading belongs to one thread.  Errors: LOOM_E_CORRUPT with the offset in
 * the stream, LOOM_E_IO, LOOM_E_NOSPACE, LOOM_E_NOMEM, or what a callback returned; always with a
 * sentence.
 */
#ifndef TOOLS_LOOMCTL_ARCHIVE_H
#define TOOLS_LOOMCTL_ARCHIVE_H

#include <stdbool.h>
#include <sys/types.h>

#include "core/base/bytes.h"
#include "core/base/disk.h"
#include "core/base/error.h"

#define ARCHIVE_NAME_BYTES 80u
#define ARCHIVE_PIECE_BYTES (256u << 10) /* at most, of one piece */
#define ARCHIVE_MEMBERS_MAX (1u << 16)

bool archive_name_good(struct slice name);

struct archive_totals {
    uint32_t n_members;
    uint64_t bytes;        /* of all members */
    uint64_t stream_bytes; /* of the archive itself */
};

/* Where an archive goes: put() hands on all of the bytes; 0, or a code with its sentence. */
struct archive_sink {
    int (*put)(void *arg, const void *at, size_t bytes, struct error *error);
    void *arg;
};
/* Where one comes from: get() fills in up to bytes; how many, 0: the stream has ended, or a code
 * with its sentence. */
struct archive_source {
    ssize_t (*get)(void *arg, void *to, size_t bytes, struct error *error);
    void *arg;
};

/* archive_fd_put, archive_fd_get - for a descriptor that blocks; arg is a struct archive_fd. */
struct archive_fd {
    int fd;
    const char *name; /* for sentences: "backup.loom" */
};
int archive_fd_put(void *arg, const void *at, size_t bytes, struct error *error);
ssize_t archive_fd_get(void *arg, void *to, size_t bytes, struct error *error);

/* ---- writing --------------------------------------------------------------------------------- */

/* Fields are private.  Owns nothing: giving up means not calling it again; what was written then
 * has no end and is refused by every reader. */
struct archive_writer {
    struct archive_sink sink;
    uint32_t n_members, n_announced, crc;
    uint64_t bytes, bytes_announced, stream_bytes, member_left;
};
/* archive_begin - the totals are announced, so that the other side can show progress. */
int archive_begin(struct archive_writer *writer, const struct archive_sink *sink,
                  uint32_t n_members, uint64_t bytes, struct error *error);
/* archive_member - the next one, of so many bytes.  The one before must be complete (assertion). */
int archive_member(struct archive_writer *writer, const char *name, uint64_t bytes,
                   struct error *error);
/* archive_data - some of the member's bytes; never more than were said (assertion). */
int archive_data(struct archive_writer *writer, const void *at, size_t bytes, struct error *error);
/* archive_end - everything announced is there (assertion): say so. */
int archive_end(struct archive_writer *writer, struct archive_totals *ret, struct error *error);

/* ---- reading --------------------------------------------------------------------------------- */

/* Any of them may be NULL.  A code from one ends the reading. */
struct archive_visitor {
    int (*member)(void *arg, const char *name, uint64_t bytes, struct error *error);
    int (*data)(void *arg, const void *at, size_t bytes, struct error *error); /* checked */
    int (*member_end)(void *arg, struct error *error);
    void (*progress)(void *arg, uint64_t done,
                     uint64_t all); /* bytes of members, about every MiB */
    void *arg;
};
/* archive_read - the whole stream, in memory of one piece.  With visitor NULL it only checks.
 * The stream must end with the archive.  Only when it returned 0 was the archive whole: what was
 * visited before is worth nothing. */
int archive_read(const struct archive_source *source, const struct archive_visitor *visitor,
                 struct archive_totals *ret, struct error *error);
/* archive_unpack - into dir, which must be empty but for lock and lost+found (LOOM_E_BUSY; it is
 * made when it is not there). Members are written as <name>.part and renamed when the whole archive
 * has checked out, manifests last: a folder is complete or not a data folder.  Removed again when
 * it fails. */
int archive_unpack(const struct archive_source *source, struct disk *disk, const char *dir,
                   void (*progress)(void *arg, uint64_t done, uint64_t all), void *arg,
                   struct archive_totals *ret, struct error *error);

#endif
