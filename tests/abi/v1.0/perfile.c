/* This example storage backend stores each value in a file of its own. The file is named after the
 * value's location, which is the id that the backend assigns to it. The backend has no sync() and
 * recover(), so a node always starts empty. The backend can therefore ignore the metadata of a value,
 * which only identifies its key after a restart. */
#define _POSIX_C_SOURCE 200809L
#include <loomcache/storage.h>

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define PATH_BYTES 4096

/* This struct is the plugin's instance. A node has one. The backend's functions run on dedicated
 * threads and may block. */
struct backend {
    const char *dir; /* The host sets this option. */
    int lock_fd;
    uint64_t last_place;
};

static const char *path_of(const struct backend *b, uint64_t location, char ret[PATH_BYTES])
{
    snprintf(ret, PATH_BYTES, "%s/%" PRIu64 ".loomvalue", b->dir, location);
    return ret;
}

static void put(void *self, struct loom_storage_io *const *ios, size_t n)
{
    struct backend *b = self;
    char path[PATH_BYTES];

    for (size_t i = 0; i < n; i++) {
        struct loom_storage_io *io = ios[i];
        FILE *file = fopen(path_of(b, io->location = ++b->last_place, path), "wxe");
        bool is_whole = file != NULL && fwrite(io->value, 1, io->value_bytes, file) == io->value_bytes;

        if (file != NULL && fclose(file) == 0 && is_whole) continue;
        io->result = errno == ENOSPC ? LOOM_E_NOSPACE : LOOM_E_IO;
        unlink(path);
    }
}

/* get() runs on several threads, concurrently with put() and remove(). It needs no lock, because it
 * reads no state that they modify. */
static void get(void *self, struct loom_storage_io *const *ios, size_t n)
{
    char path[PATH_BYTES];

    for (size_t i = 0; i < n; i++) {
        struct loom_storage_io *io = ios[i];
        FILE *file = fopen(path_of(self, io->location, path), "re");

        if (file == NULL || fread(io->value, 1, io->value_bytes, file) != io->value_bytes) io->result = LOOM_E_IO;
        if (file != NULL) fclose(file);
    }
}

static void remove_values(void *self, struct loom_storage_io *const *ios, size_t n)
{
    char path[PATH_BYTES];

    for (size_t i = 0; i < n; i++) unlink(path_of(self, ios[i]->location, path));
}

/* stored_size() estimates the disk usage of a value: whole 4 KiB blocks, plus 512 bytes for the inode
 * and the directory entry. */
static uint64_t stored_size(const void *self, uint32_t meta_bytes, uint32_t value_bytes)
{
    (void)self, (void)meta_bytes;
    return ((uint64_t)value_bytes + 4095) / 4096 * 4096 + 512;
}

static void remove_all_files(const struct backend *b)
{
    char pattern[PATH_BYTES];
    glob_t found;

    snprintf(pattern, sizeof pattern, "%s/[0-9]*.loomvalue", b->dir);
    if (glob(pattern, GLOB_NOSORT, NULL, &found) != 0) return;
    for (size_t i = 0; i < found.gl_pathc; i++) unlink(found.gl_pathv[i]);
    globfree(&found);
}

static int validate_options(const void *self, const struct loom_host *host)
{
    const char *dir = ((const struct backend *)self)->dir;

    if (*dir != '\0' && strlen(dir) < PATH_BYTES - 64 && strpbrk(dir, "*?[\\") == NULL) return 0;
    return host->set_error(host, LOOM_E_CONFIG, "dir", "expected a path without any of * ? [ \\");
}

static int init(void *self, const struct loom_host *host, const struct loom_storage_env *env)
{
    struct backend *b = self;

    b->lock_fd = -1;
    /* The host only collects metric names (--describe). */
    if (env->capacity_bytes == 0) return 0;
    if ((mkdir(b->dir, 0700) != 0 && errno != EEXIST) ||
        (b->lock_fd = open(b->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC)) < 0)
        return host->set_error(host, LOOM_E_IO, "dir", "%s", strerror(errno));
    if (flock(b->lock_fd, LOCK_EX | LOCK_NB) != 0) {
        close(b->lock_fd);
        return host->set_error(host, LOOM_E_BUSY, "dir", "cannot lock the directory: another node is using it");
    }
    remove_all_files(b); /* A node that crashed may have left files. */
    return 0;
}

static void fini(void *self)
{
    struct backend *b = self;

    if (b->lock_fd < 0) return;
    remove_all_files(b);
    close(b->lock_fd);
}

static const struct loom_option options[] = {
    LOOM_OPTION_FLAGS(LOOM_OPTION_REQUIRED, STR, "dir", struct backend, dir, "values", 0, 0,
                      "The directory for the value files. It is created if it does not exist."),
    LOOM_OPTION_END,
};

static const struct loom_storage_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct backend),
    .options = options,
    .validate_options = validate_options,
    .init = init,
    .fini = fini,
    .put = put,
    .get = get,
    .remove = remove_values,
    .stored_size = stored_size,
};

LOOM_PLUGIN("You", "1.0", "Apache-2.0", LOOM_PROVIDES_STORAGE("perfile", "Stores each value in a file.", &ops))
