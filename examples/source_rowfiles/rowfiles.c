/* This example source uses a directory as its database, with one file per row. The file is named
 * after the id, and contains the version, a space and the value, as in "0 Ada". The file of a
 * deleted row contains only the version, so that a late write cannot bring the row back.
 *
 * To use a real database, replace read_row() and write_row(), keep the connection in struct worker,
 * and limit every wait to batch->timeout_ms. */
#define _POSIX_C_SOURCE 200809L
#include <loomcache/source.h>

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define ID_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-:@."
#define ID_BYTES_MAX 200
#define VERSION_BYTES_MAX 21

/* This struct is the plugin's instance. All worker threads share it, so they only read it. */
struct source {
    const char *dir; /* The host sets this option. */
    uint64_t value_max_bytes;
};

/* Each worker thread has one of these structs. Here it holds the row that was read last. */
struct worker {
    char *buffer;
    uint64_t version;
    const char *value; /* This is NULL if the row does not exist. */
    size_t value_bytes;
};

/* read_row() returns 0 or an errno value. The id comes from a client, so it is checked first. */
static int read_row(const struct source *s, struct worker *w, int dir,
                    const struct loom_source_row *row)
{
    struct stat st;
    char *end;
    int rc = 0;

    free(w->buffer);
    *w = (struct worker){0};
    if (row->id_bytes == 0 || row->id_bytes > ID_BYTES_MAX || row->id[0] == '.' ||
        strspn(row->id, ID_CHARACTERS) != row->id_bytes)
        return EINVAL;
    int fd = openat(dir, row->id, O_RDONLY | O_CLOEXEC);

    if (fd < 0) return errno == ENOENT ? 0 : errno;
    if (fstat(fd, &st) != 0) rc = EIO;
    else if ((uint64_t)st.st_size > s->value_max_bytes + VERSION_BYTES_MAX) rc = EFBIG;
    else if ((w->buffer = calloc(1, (size_t)st.st_size + 1)) == NULL) rc = ENOMEM;
    else if (read(fd, w->buffer, (size_t)st.st_size) != st.st_size) rc = EIO;
    close(fd);
    if (rc != 0) return rc;
    w->version = strtoull(w->buffer, &end, 10);
    if (*end != ' ') return *end == '\0' ? 0 : EBADMSG;
    w->value = end + 1;
    w->value_bytes = (size_t)(w->buffer + st.st_size - w->value);
    return 0;
}

/* write_row() renames a new file into place, so that a reader never sees a part of it. If it
 * fails, the row is unchanged. */
static int write_row(int dir, const struct loom_source_row *row)
{
    int fd = openat(dir, ".new", O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);

    if (fd < 0) return errno;
    errno = ENOSPC; /* A short write sets no errno. */
    bool is_written =
        dprintf(fd, "%" PRIu64 "%s", row->version, row->value != NULL ? " " : "") > 0 &&
        (row->value == NULL ||
         write(fd, row->value, row->value_bytes) == (ssize_t)row->value_bytes) &&
        fsync(fd) == 0 && renameat(dir, ".new", dir, row->id) == 0;
    int rc = is_written ? 0 : errno;

    close(fd);
    return rc;
}

/* fail() reports a row that was not read or written. Only an outage opens the circuit breaker. */
static void fail(struct loom_source_batch *batch, uint32_t index, int number)
{
    if (number == EINVAL)
        batch->failed(batch, index, LOOM_SOURCE_REJECTED, "invalid id: expected a plain file name");
    else if (number == EFBIG || number == EBADMSG)
        batch->failed(batch, index, LOOM_SOURCE_REJECTED,
                      "invalid row file: expected a version, a space and at most value_max bytes");
    else
        batch->failed(batch, index, LOOM_SOURCE_UNAVAILABLE, "cannot access the rows: %s",
                      strerror(number));
}

static int open_directory(const struct source *s, struct loom_source_batch *batch)
{
    int dir = open(s->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (dir < 0)
        batch->failed(batch, LOOM_SOURCE_ALL_ROWS, LOOM_SOURCE_UNAVAILABLE,
                      "cannot open the directory %s: %s", s->dir, strerror(errno));
    return dir;
}

static void load(void *self, void *worker, struct loom_source_batch *batch)
{
    struct worker *w = worker;
    int dir = open_directory(self, batch);

    if (dir < 0) return;
    for (uint32_t i = 0; i < batch->n_rows; i++) {
        int rc = read_row(self, w, dir, batch->rows[i]);

        if (rc != 0) fail(batch, i, rc);
        else if (w->value != NULL) batch->found(batch, i, w->value, w->value_bytes, 0);
        else batch->absent(batch, i);
    }
    close(dir);
}

static void store_row(const struct source *s, struct worker *w, int dir,
                      struct loom_source_batch *batch, uint32_t i)
{
    int rc = read_row(s, w, dir, batch->rows[i]);

    if (rc == 0 && batch->rows[i]->version <= w->version) batch->not_applied(batch, i);
    else if (rc != 0 || (rc = write_row(dir, batch->rows[i])) != 0) fail(batch, i, rc);
    else if (fsync(dir) == 0) batch->stored(batch, i);
    else batch->failed(batch, i, LOOM_SOURCE_UNKNOWN, "cannot sync the rows: %s", strerror(errno));
}

static uint64_t now_ms(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

/* The lock makes the comparison of the versions and the write one step, also between nodes. */
static void store(void *self, void *worker, struct loom_source_batch *batch)
{
    uint64_t deadline_ms = now_ms() + batch->timeout_ms;
    int dir = open_directory(self, batch);
    uint32_t i = 0;

    if (dir < 0) return;
    while (i < batch->n_rows && now_ms() < deadline_ms) {
        if (flock(dir, LOCK_EX | LOCK_NB) == 0) store_row(self, worker, dir, batch, i++);
        else poll(NULL, 0, 1);
    }
    if (i < batch->n_rows) fail(batch, LOOM_SOURCE_ALL_ROWS, ETIMEDOUT);
    close(dir);
}

static void close_worker(void *self, void *worker)
{
    (void)self;
    free(((struct worker *)worker)->buffer);
}

/* init() does not access the database, because a node must start while that is down. */
static int init(void *self, const struct loom_host *host, const struct loom_source_env *env)
{
    (void)host;
    ((struct source *)self)->value_max_bytes = env->value_max_bytes;
    return 0;
}

static const struct loom_option options[] = {
    LOOM_OPTION(STR, "dir", struct source, dir, "rows", 1, 4000,
                "The existing directory that holds one file per row."),
    LOOM_OPTION_END,
};

static const struct loom_source_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct source),
    .options = options,
    .worker_size = sizeof(struct worker),
    .load = load,
    .store = store,
    .close = close_worker,
    .init = init,
};

LOOM_PLUGIN("You", "1.0", "Apache-2.0",
            LOOM_PROVIDES_SOURCE("rowfiles", "Keeps each row in a file.", &ops))
