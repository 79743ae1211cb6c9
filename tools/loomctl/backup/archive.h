/* An archive is the file format of a backup. It is one byte stream of named members (files), each
 * split into chunks with a CRC32C, followed by a trailer that repeats the totals. `loomctl backup`
 * writes an archive, and `loomctl restore` unpacks it. This code does not interpret the members'
 * contents.
 *
 * Each CRC is seeded with the previous one, so a missing, duplicated or reordered chunk is detected
 * as well as a changed one. archive_private.h gives the layout.
 *
 * A member's name has at most ARCHIVE_NAME_BYTES characters from a-z, 0-9, '-', '_' and '.'. It
 * begins with a letter or digit, and ends with a suffix that files in a data directory have.
 * Therefore no archive can write outside the directory into which it is unpacked.
 *
 * Thread: a writer or a read operation belongs to one thread.
 * Errors: LOOM_E_CORRUPT with the stream offset, LOOM_E_IO, LOOM_E_NOSPACE, LOOM_E_NOMEM, or the
 * code that a callback returned. Every error sets a message. */
#ifndef TOOLS_LOOMCTL_BACKUP_ARCHIVE_H
#define TOOLS_LOOMCTL_BACKUP_ARCHIVE_H

#include <sys/types.h>

#include "core/base/error.h"
#include "plugins/internal/common/disk.h"

#define ARCHIVE_NAME_BYTES 80u
#define ARCHIVE_CHUNK_BYTES (256u << 10) /* Maximum size of one chunk. */
#define ARCHIVE_MEMBERS_MAX (1u << 16)

bool archive_name_is_valid(struct loom_slice name);

struct archive_totals {
    uint32_t n_members;
    uint64_t bytes;        /* Total size of the members. */
    uint64_t stream_bytes; /* Size of the archive itself. */
};

/* The destination of an archive. put() writes all the bytes and returns 0, or returns an error code
 * and sets error. */
struct archive_sink {
    int (*put)(void *arg, const void *at, size_t bytes, struct error *error);
    void *arg;
};
/* The origin of an archive. get() reads up to `bytes` bytes and returns their number, or 0 at the
 * end of the stream. On failure it returns a negative error code and sets error. */
struct archive_source {
    ssize_t (*get)(void *arg, void *to, size_t bytes, struct error *error);
    void *arg;
};

/* archive_fd_put() and archive_fd_get() are a sink and a source for a blocking file descriptor.
 * They fail after Ctrl-C (interrupt.h), even while they wait for a pipe.
 * Their arg points to this struct. */
struct archive_fd {
    int fd;
    const char *name; /* File name for error messages, such as "backup.loom". */
};
int archive_fd_put(void *arg, const void *at, size_t bytes, struct error *error);
ssize_t archive_fd_get(void *arg, void *to, size_t bytes, struct error *error);

/* ---- writing --------------------------------------------------------------------------------- */

/* The members of a writer are private. It owns no resources, so a caller can abandon it at any
 * time. An abandoned archive has no trailer, and every reader rejects it. */
struct archive_writer {
    struct archive_sink sink;
    uint32_t n_members, n_declared, crc;
    uint64_t bytes, declared_bytes, stream_bytes, member_left;
};
/* archive_begin() writes the header. The header holds the totals, so that a reader can show
 * progress. */
int archive_begin(struct archive_writer *writer, const struct archive_sink *sink,
                  uint32_t n_members, uint64_t bytes, struct error *error);
/* archive_member() starts the next member, whose size is `bytes`. It asserts that the previous
 * member is complete. */
int archive_member(struct archive_writer *writer, const char *name, uint64_t bytes,
                   struct error *error);
/* archive_data() appends to the current member. It asserts that the declared size is not
 * exceeded. */
int archive_data(struct archive_writer *writer, const void *at, size_t bytes, struct error *error);
/* archive_end() writes the trailer. It asserts that all declared members and bytes were written. */
int archive_end(struct archive_writer *writer, struct archive_totals *ret, struct error *error);

/* ---- reading --------------------------------------------------------------------------------- */

/* The callbacks of archive_read(). Any may be NULL. A non-zero result stops the reading. */
struct archive_visitor {
    int (*member)(void *arg, const char *name, uint64_t bytes, struct error *error);
    /* data() receives only bytes whose CRC has been verified. */
    int (*data)(void *arg, const void *at, size_t bytes, struct error *error);
    int (*member_end)(void *arg, struct error *error);
    /* progress() is called about once per MiB, with counts of member bytes. */
    void (*progress)(void *arg, uint64_t done, uint64_t all);
    void *arg;
};
/* archive_read() reads and verifies the whole stream, and keeps only one chunk in memory. If
 * visitor is NULL, it only verifies. No data may follow the trailer. The archive is intact only if
 * the result is 0; otherwise the caller must discard the data that it received. */
int archive_read(const struct archive_source *source, const struct archive_visitor *visitor,
                 struct archive_totals *ret, struct error *error);
/* archive_unpack() extracts the archive into dir, which it creates if necessary. It returns
 * LOOM_E_BUSY if dir contains anything other than lock and lost+found. Members are written as
 * <name>.part, and are renamed once the whole archive is verified. Manifests are renamed last, so
 * an incomplete directory is never taken for a data directory. On failure the extracted files are
 * removed. */
int archive_unpack(const struct archive_source *source, struct disk *disk, const char *dir,
                   void (*progress)(void *arg, uint64_t done, uint64_t all), void *arg,
                   struct archive_totals *ret, struct error *error);

#endif
