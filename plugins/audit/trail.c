/* This file appends to and rotates the files of one hash chain of the audit log. */
#include "plugins/audit/trail.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/base/disk.h"
#include "core/base/mem.h"

void trail_close(struct trail *trail)
{
    if (trail->fd >= 0) close(trail->fd);
    trail->fd = -1;
}

static int trail_fail(struct trail *trail, const char *what, struct error *error)
{
    int rc = error_set(error, LOOM_E_IO, "%.300s: a file of the chain %s cannot be %s: %s",
                       trail->settings->dir, chain_name(trail->chain), what, strerror(errno));

    trail_close(trail);
    return rc;
}

static int open_file(struct trail *trail, uint64_t seq, int flags, struct error *error)
{
    char path[PATH_MAX];
    struct stat st;

    trail_close(trail);
    trail->fd = open(chain_path(trail->settings->dir, trail->chain, seq, path),
                     O_RDWR | O_APPEND | O_CLOEXEC | O_NOFOLLOW | flags, 0640);
    if (trail->fd < 0 || fstat(trail->fd, &st) != 0) return trail_fail(trail, "opened", error);
    trail->file_bytes = (uint64_t)st.st_size;
    return 0;
}

/* ---- finding the end ------------------------------------------------------------------------- */

/* read_last_line() loads the last line of the file into writer->head, using the batch as a read
 * buffer. If that line is invalid, the chain is not continued from it, because the next signed line
 * would make it look authentic. The chain then stays broken at that point permanently. */
static int read_last_line(struct trail *trail, uint64_t seq_of_file, struct error *error)
{
    size_t n = trail->file_bytes < 2 * CHAIN_LINE_BYTES ? trail->file_bytes : 2 * CHAIN_LINE_BYTES;
    char *at = trail->batch, prev[CHAIN_SEAL_BYTES + 1];
    struct error why;

    if (pread(trail->fd, at, n, (off_t)(trail->file_bytes - n)) != (ssize_t)n)
        return trail_fail(trail, "read", error);
    char *end = memrchr(at, '\n', n);
    char *before = end != NULL ? memrchr(at, '\n', (size_t)(end - at)) : NULL;
    const char *line = before != NULL ? before + 1 : at;
    size_t torn_bytes = end != NULL ? (size_t)(at + n - end - 1) : n;

    if (torn_bytes > 0 && torn_bytes < CHAIN_LINE_BYTES &&
        ftruncate(trail->fd, (off_t)(trail->file_bytes - torn_bytes)) == 0) {
        snprintf(trail->finding, sizeof trail->finding,
                 "an unfinished last line of %zu bytes was cut off", torn_bytes);
        trail->file_bytes -= torn_bytes;
        torn_bytes = 0;
    }
    if (trail->file_bytes == 0) return 0;
    if (torn_bytes == 0 &&
        chain_parse(trail->chain, trail->settings->key, slice_of(line, (size_t)(end - line)),
                    &trail->head, prev, &why) == 0)
        return 0;
    snprintf(trail->finding, sizeof trail->finding,
             "the chain begins anew: its last line is damaged, or has another key");
    /* Skip past every seq that the damaged file can contain. */
    trail->head = (struct chain_head){.seq = seq_of_file + trail->file_bytes};
    trail_close(trail);
    return 0;
}

/* chain_writer_resume() locates the end of the chain and opens its last file. It leaves the file
 * closed if the next line must begin a new file. */
static int trail_resume(struct trail *trail, struct error *error)
{
    uint64_t *files = NULL;
    size_t n = 0;
    int rc = chain_list(trail->settings->dir, trail->chain, &files, &n, error);
    size_t i = n;

    trail->head = (struct chain_head){0};
    while (rc == 0 && i > 0 && trail->head.seq == 0) { /* Skip files that contain no line. */
        rc = open_file(trail, files[--i], 0, error);
        if (rc == 0) rc = read_last_line(trail, files[i], error);
    }
    if (trail->head.seq == 0 || i + 1 < n) trail_close(trail);
    mem_free(MEM_OTHER, files);
    return rc;
}

/* ---- rotation -------------------------------------------------------------------------------- */

/* chain_writer_rotate() starts a new file. remove_old() deletes old files later, once a line that
 * records their removal (in "first") is on disk. */
static int trail_rotate(struct trail *trail, struct error *error)
{
    uint32_t n_keep = trail->settings->n_keep;
    uint64_t *files = NULL;
    size_t n = 0;

    if (trail->fd >= 0 && fdatasync(trail->fd) != 0) return trail_fail(trail, "synced", error);
    int rc = open_file(trail, trail->head.seq + 1, O_CREAT, error);

    if (rc == 0) rc = chain_list(trail->settings->dir, trail->chain, &files, &n, error);
    if (rc == 0 && n_keep != 0 && n > n_keep && files[n - n_keep] > trail->head.first)
        trail->head.first = files[n - n_keep];
    if (rc != 0) trail_close(trail);
    trail->is_new_file = true;
    mem_free(MEM_OTHER, files);
    return rc;
}

/* remove_old() deletes the oldest files beyond audit.keep. Failures are ignored, because the next
 * rotation tries again. */
static void remove_old(const struct trail *trail)
{
    const char *dir = trail->settings->dir;
    uint32_t n_keep = trail->settings->n_keep;
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    uint64_t *files = NULL;
    char path[PATH_MAX];
    size_t n = 0;

    if (fd < 0) return;
    if (fsync(fd) == 0 && n_keep != 0 && chain_list(dir, trail->chain, &files, &n, NULL) == 0)
        for (size_t i = 0; i + n_keep < n && files[i] < trail->head.first; i++)
            unlink(chain_path(dir, trail->chain, files[i], path));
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

int trail_begin(struct trail *trail, struct error *error)
{
    /* The head is kept if the file was deleted, so that verification detects the gap. */
    bool is_gone = trail->fd >= 0 && is_unlinked(trail->fd);
    int rc = trail->fd < 0 ? trail_resume(trail, error) : 0;

    if (is_gone) snprintf(trail->finding, sizeof trail->finding, "the file in use was removed");
    if (rc == 0 &&
        (trail->fd < 0 || is_gone || trail->file_bytes >= trail->settings->file_max_bytes))
        rc = trail_rotate(trail, error);
    trail->gathered = trail->head;
    trail->batch_bytes = 0;
    trail->failed = false;
    return rc;
}

bool trail_has_room(const struct trail *trail)
{
    return trail->batch_bytes + CHAIN_LINE_BYTES <= sizeof trail->batch &&
           trail->file_bytes + trail->batch_bytes < trail->settings->file_max_bytes;
}

void trail_add(struct trail *trail, uint64_t unix_ms, struct slice body)
{
    LOOM_ASSERT(trail->batch_bytes + CHAIN_LINE_BYTES <= sizeof trail->batch);
    size_t n = chain_append(trail->chain, trail->settings->key, &trail->gathered, unix_ms, body,
                            trail->batch + trail->batch_bytes);

    trail->failed |= n == 0;
    trail->batch_bytes += n;
}

int trail_write(struct trail *trail, bool sync, struct error *error)
{
    if (trail->failed) return error_set(error, LOOM_E_IO, "SHA-256 cannot be computed");
    int rc =
        disk_write_all(disk_real(), trail->fd, trail->file_bytes, trail->batch, trail->batch_bytes);

    if (rc == 0 && (sync || trail->is_new_file) && fdatasync(trail->fd) != 0) rc = -errno;
    if (rc != 0) {

        /* If the truncation fails too, the retry duplicates some lines, which is better than losing
         * them. */
        if (ftruncate(trail->fd, (off_t)trail->file_bytes) == 0) errno = -rc;
        return trail_fail(trail, "written", error);
    }
    trail->file_bytes += trail->batch_bytes;
    trail->head = trail->gathered;
    trail->finding[0] = '\0';
    if (trail->is_new_file) remove_old(trail);
    trail->is_new_file = false;
    return 0;
}
