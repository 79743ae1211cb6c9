/* This file appends to and rotates the files of one hash chain of the audit log. */
#include "plugins/internal/audit/chain_writer.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "plugins/internal/disk/disk_owned.h"

void chain_writer_close(struct chain_writer *writer)
{
    if (writer->fd >= 0) close(writer->fd);
    writer->fd = -1;
}

static int chain_writer_fail(struct chain_writer *writer, const char *operation,
                             struct error *error)
{
    int rc =
        error_set(error, LOOM_E_IO, "cannot %s audit log file in %.300s (chain %s): %s", operation,
                  writer->settings->dir, chain_name(writer->chain), strerror(errno));

    chain_writer_close(writer);
    return rc;
}

static int open_file(struct chain_writer *writer, uint64_t seq, int flags, struct error *error)
{
    char path[PATH_MAX];
    struct stat st;

    chain_writer_close(writer);
    if (disk_owned_is_foreign(writer->settings->dir))
        return error_set(
            error, LOOM_E_IO,
            "cannot open audit log file in %.300s: the data directory has been replaced",
            writer->settings->dir);
    writer->fd = open(chain_path(writer->settings->dir, writer->chain, seq, path),
                      O_RDWR | O_APPEND | O_CLOEXEC | O_NOFOLLOW | flags, 0640);
    if (writer->fd < 0 || fstat(writer->fd, &st) != 0)
        return chain_writer_fail(writer, "open", error);
    writer->file_bytes = (uint64_t)st.st_size;
    return 0;
}

/* ---- finding the end ------------------------------------------------------------------------- */

/* read_last_line() loads the last line of the file into writer->head, using the batch as a read
 * buffer. If that line is invalid, the chain is not continued from it, because the next signed line
 * would make it look authentic. The chain then stays broken at that point permanently. */
static int read_last_line(struct chain_writer *writer, uint64_t seq_of_file, struct error *error)
{
    size_t n =
        writer->file_bytes < 2 * CHAIN_LINE_BYTES ? writer->file_bytes : 2 * CHAIN_LINE_BYTES;
    char *at = writer->batch, prev[CHAIN_DIGEST_BYTES + 1];
    struct error parse_error;

    if (pread(writer->fd, at, n, (off_t)(writer->file_bytes - n)) != (ssize_t)n)
        return chain_writer_fail(writer, "read", error);
    char *end = memrchr(at, '\n', n);
    char *before = end != NULL ? memrchr(at, '\n', (size_t)(end - at)) : NULL;
    const char *line = before != NULL ? before + 1 : at;
    size_t torn_bytes = end != NULL ? (size_t)(at + n - end - 1) : n;

    if (torn_bytes > 0 && torn_bytes < CHAIN_LINE_BYTES &&
        ftruncate(writer->fd, (off_t)(writer->file_bytes - torn_bytes)) == 0) {
        snprintf(writer->problem, sizeof writer->problem,
                 "removed an incomplete last line of %zu bytes", torn_bytes);
        writer->file_bytes -= torn_bytes;
        torn_bytes = 0;
    }
    if (writer->file_bytes == 0) return 0;
    if (torn_bytes == 0 &&
        chain_parse(writer->chain, writer->settings->key, slice_of(line, (size_t)(end - line)),
                    &writer->head, prev, &parse_error) == 0)
        return 0;
    snprintf(writer->problem, sizeof writer->problem,
             "hash chain restarted: its last line is damaged or was signed with a different key");
    /* Skip past every seq that the damaged file can contain. */
    writer->head = (struct chain_head){.seq = seq_of_file + writer->file_bytes};
    chain_writer_close(writer);
    return 0;
}

/* chain_writer_resume() locates the end of the chain and opens its last file. It leaves the file
 * closed if the next line must begin a new file. */
static int chain_writer_resume(struct chain_writer *writer, struct error *error)
{
    uint64_t *files = NULL;
    size_t n = 0;
    int rc = chain_list(writer->settings->dir, writer->chain, &files, &n, error);
    size_t i = n;

    writer->head = (struct chain_head){0};
    while (rc == 0 && i > 0 && writer->head.seq == 0) { /* Skip files that contain no line. */
        rc = open_file(writer, files[--i], 0, error);
        if (rc == 0) rc = read_last_line(writer, files[i], error);
    }
    if (writer->head.seq == 0 || i + 1 < n) chain_writer_close(writer);
    mem_free(MEM_OTHER, files);
    return rc;
}

/* ---- rotation -------------------------------------------------------------------------------- */

/* chain_writer_rotate() starts a new file. remove_old() deletes old files later, once a line that
 * records their removal (in "first") is on disk. */
static int chain_writer_rotate(struct chain_writer *writer, struct error *error)
{
    uint32_t n_keep = writer->settings->n_keep;
    uint64_t *files = NULL;
    size_t n = 0;

    if (writer->fd >= 0 && fdatasync(writer->fd) != 0)
        return chain_writer_fail(writer, "sync", error);
    int rc = open_file(writer, writer->head.seq + 1, O_CREAT, error);

    if (rc == 0) rc = chain_list(writer->settings->dir, writer->chain, &files, &n, error);
    if (rc == 0 && n_keep != 0 && n > n_keep && files[n - n_keep] > writer->head.first)
        writer->head.first = files[n - n_keep];
    if (rc != 0) chain_writer_close(writer);
    writer->is_new_file = true;
    mem_free(MEM_OTHER, files);
    return rc;
}

/* remove_old() deletes the oldest files beyond audit.keep. Failures are ignored, because the next
 * rotation tries again. */
static void remove_old(const struct chain_writer *writer)
{
    const char *dir = writer->settings->dir;
    uint32_t n_keep = writer->settings->n_keep;
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    uint64_t *files = NULL;
    char path[PATH_MAX];
    size_t n = 0;

    if (fd < 0) return;
    if (fsync(fd) == 0 && n_keep != 0 && chain_list(dir, writer->chain, &files, &n, NULL) == 0)
        for (size_t i = 0; i + n_keep < n && files[i] < writer->head.first; i++)
            disk_owned()->ops->unlink(disk_owned(), chain_path(dir, writer->chain, files[i], path));
    mem_free(MEM_OTHER, files);
    close(fd);
}

/* ---- a batch --------------------------------------------------------------------------------- */

/* is_unlinked() returns true if the open file has been deleted, so that lines written to it would
 * be lost. */
static bool is_unlinked(int fd)
{
    struct stat st;

    return fstat(fd, &st) != 0 || st.st_nlink == 0;
}

int chain_writer_begin(struct chain_writer *writer, struct error *error)
{
    /* The head is kept if the file was deleted, so that verification detects the gap. */
    bool is_deleted = writer->fd >= 0 && is_unlinked(writer->fd);
    int rc = writer->fd < 0 ? chain_writer_resume(writer, error) : 0;

    if (is_deleted)
        snprintf(writer->problem, sizeof writer->problem, "the current audit log file was deleted");
    if (rc == 0 &&
        (writer->fd < 0 || is_deleted || writer->file_bytes >= writer->settings->file_max_bytes))
        rc = chain_writer_rotate(writer, error);
    writer->batch_head = writer->head;
    writer->batch_bytes = 0;
    writer->failed = false;
    return rc;
}

bool chain_writer_has_space(const struct chain_writer *writer)
{
    return writer->batch_bytes + CHAIN_LINE_BYTES <= sizeof writer->batch &&
           writer->file_bytes + writer->batch_bytes < writer->settings->file_max_bytes;
}

void chain_writer_add(struct chain_writer *writer, uint64_t unix_ms, struct loom_slice body)
{
    ASSERT(writer->batch_bytes + CHAIN_LINE_BYTES <= sizeof writer->batch);
    size_t n = chain_append(writer->chain, writer->settings->key, &writer->batch_head, unix_ms,
                            body, writer->batch + writer->batch_bytes);

    writer->failed |= n == 0;
    writer->batch_bytes += n;
}

int chain_writer_write(struct chain_writer *writer, bool sync, struct error *error)
{
    if (writer->failed)
        return error_set(error, LOOM_E_IO,
                         "cannot write the audit log: SHA-256 computation failed");
    int rc = disk_write_all(disk_real(), writer->fd, writer->file_bytes, writer->batch,
                            writer->batch_bytes);

    if (rc == 0 && (sync || writer->is_new_file) && fdatasync(writer->fd) != 0) rc = -errno;
    if (rc != 0) {

        /* If the truncation fails too, the retry duplicates some lines, which is better than losing
         * them. */
        if (ftruncate(writer->fd, (off_t)writer->file_bytes) == 0) errno = -rc;
        return chain_writer_fail(writer, "write", error);
    }
    writer->file_bytes += writer->batch_bytes;
    writer->head = writer->batch_head;
    writer->problem[0] = '\0';
    if (writer->is_new_file) remove_old(writer);
    writer->is_new_file = false;
    return 0;
}
