/* This file implements the test helpers that fake_disk.h declares. */
#include "tests/unit/plugins/internal/wal/files/fake_disk.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void must(bool holds, const char *what)
{
    if (holds) return;
    fprintf(stderr, "fake_disk: %s\n", what);
    abort();
}

/* 0: go on; 1: stop short; or a negative errno. */
static int call(struct fake_disk *fake)
{
    fake->n_calls++;
    if (fake->fail_at == 0 || fake->n_calls < fake->fail_at) return 0;
    if (fake->n_calls > fake->fail_at && !fake->fail_on) return 0;
    fake->failed = true;
    return fake->fail_errno == 0 ? 1 : -fake->fail_errno;
}

struct fake_file *fake_disk_file(struct fake_disk *fake, const char *path)
{
    for (size_t i = 0; i < FAKE_FILES_MAX; i++)
        if (fake->files[i].name[0] != '\0' && strcmp(fake->files[i].name, path) == 0) return &fake->files[i];
    return NULL;
}

static struct fake_file *file_of(struct fake_disk *fake, int fd)
{
    must(fd >= 0 && fd < FAKE_FILES_MAX && fake->files[fd].n_open > 0, "a descriptor that is not open");
    return &fake->files[fd];
}

static struct fake_file *make(struct fake_disk *fake, const char *path)
{
    struct fake_file *file = fake->files;

    while (file < fake->files + FAKE_FILES_MAX && (file->name[0] != '\0' || file->n_open > 0)) file++;
    must(file < fake->files + FAKE_FILES_MAX, "too many files");
    must(strlen(path) < sizeof file->name, "a long path");
    free(file->at);
    memset(file, 0, sizeof *file);
    strcpy(file->name, path);
    return file;
}

static int do_open(struct disk *disk, const char *path, enum disk_open_mode how)
{
    struct fake_disk *fake = (struct fake_disk *)disk;
    struct fake_file *file = fake_disk_file(fake, path);
    int rc = call(fake);

    if (rc < 0) return rc;
    if (how == DISK_CREATE && file != NULL) return -EEXIST;
    if (how != DISK_CREATE && file == NULL) return -ENOENT;
    if (file == NULL) file = make(fake, path);
    file->n_open++;
    return (int)(file - fake->files);
}

static void do_close(struct disk *disk, int fd) { file_of((struct fake_disk *)disk, fd)->n_open--; }

static ssize_t do_read(struct disk *disk, int fd, uint64_t at, void *to, size_t bytes)
{
    struct fake_file *file = file_of((struct fake_disk *)disk, fd);
    int rc = call((struct fake_disk *)disk);

    if (rc < 0) return rc;
    if (at >= file->bytes) return 0;
    if (bytes > file->bytes - at) bytes = file->bytes - at;
    if (rc == 1 && bytes > 1) bytes /= 2;
    memcpy(to, file->at + at, bytes);
    return (ssize_t)bytes;
}

static void count_unsynced(struct fake_disk *fake, const struct fake_file *file)
{
    size_t all = 0;

    for (size_t i = 0; i < FAKE_FILES_MAX; i++) all += fake->files[i].unsynced_bytes;
    if (file->unsynced_bytes > fake->unsynced_max) fake->unsynced_max = file->unsynced_bytes;
    if (all > fake->unsynced_all_max) fake->unsynced_all_max = all;
}

static ssize_t do_write(struct disk *disk, int fd, uint64_t at, const void *from, size_t bytes)
{
    struct fake_disk *fake = (struct fake_disk *)disk;
    struct fake_file *file = file_of(fake, fd);
    int rc = call(fake);

    if (rc < 0) return rc;
    if (rc == 1 && bytes > 1) bytes /= 2;
    if (bytes > fake->write_max) fake->write_max = bytes;
    if (at + bytes > file->capacity) {
        file->capacity = 2 * (at + bytes);
        file->at = realloc(file->at, file->capacity);
        must(file->at != NULL, "no memory");
    }
    must(at <= file->bytes, "a hole");
    memcpy(file->at + at, from, bytes);
    if (at + bytes > file->bytes) file->bytes = at + bytes;
    file->unsynced_bytes += bytes;
    count_unsynced(fake, file);
    return (ssize_t)bytes;
}

static int do_sync(struct disk *disk, int fd)
{
    struct fake_file *file = file_of((struct fake_disk *)disk, fd);
    int rc = call((struct fake_disk *)disk);

    if (rc < 0) return rc;
    file->unsynced_bytes = 0;
    return 0;
}

static int do_sync_dir(struct disk *disk, const char *dir)
{
    struct fake_disk *fake = (struct fake_disk *)disk;
    int rc = call(fake);

    (void)dir;
    if (rc < 0) return rc;
    fake->directory_synced = true;
    return 0;
}

static int64_t do_size(struct disk *disk, int fd)
{
    struct fake_file *file = file_of((struct fake_disk *)disk, fd);
    int rc = call((struct fake_disk *)disk);

    return rc < 0 ? rc : (int64_t)file->bytes;
}

static int do_resize(struct disk *disk, int fd, uint64_t bytes)
{
    (void)disk, (void)fd, (void)bytes;
    must(false, "nobody here resizes");
    return -EINVAL;
}

static int do_rename(struct disk *disk, const char *from, const char *to)
{
    struct fake_disk *fake = (struct fake_disk *)disk;
    struct fake_file *file = fake_disk_file(fake, from);
    int rc = call(fake);

    if (rc < 0) return rc;
    if (file == NULL) return -ENOENT;
    if (file->unsynced_bytes != 0 || (strstr(to, ".manifest") != NULL && !fake->directory_synced)) fake->n_early++;
    fake_disk_remove(fake, to);
    strcpy(file->name, to);
    if (strstr(to, ".manifest") == NULL) fake->directory_synced = false;
    return 0;
}

static int do_unlink(struct disk *disk, const char *path)
{
    struct fake_disk *fake = (struct fake_disk *)disk;
    int rc = call(fake);

    if (rc < 0) return rc;
    if (fake_disk_file(fake, path) == NULL) return -ENOENT;
    fake_disk_remove(fake, path);
    return 0;
}

static int do_make_dir(struct disk *disk, const char *dir)
{
    int rc = call((struct fake_disk *)disk);

    (void)dir;
    return rc < 0 ? rc : 0;
}

static int do_list(struct disk *disk, const char *dir, int (*each)(void *arg, const char *name), void *arg)
{
    struct fake_disk *fake = (struct fake_disk *)disk;
    size_t bytes = strlen(dir);
    int rc = call(fake);

    if (rc < 0) return rc;
    for (size_t i = 0; i < FAKE_FILES_MAX; i++) {
        const char *name = fake->files[i].name;

        if (strncmp(name, dir, bytes) != 0 || name[bytes] != '/') continue;
        rc = each(arg, name + bytes + 1);
        if (rc != 0) return rc;
    }
    return 0;
}

static int64_t do_free_bytes(struct disk *disk, const char *dir)
{
    (void)disk, (void)dir;
    return INT64_MAX;
}

struct fake_disk *fake_disk_new(void)
{
    static const struct disk_ops ops = {
        .open = do_open,
        .close = do_close,
        .read = do_read,
        .write = do_write,
        .sync = do_sync,
        .sync_dir = do_sync_dir,
        .size = do_size,
        .resize = do_resize,
        .rename = do_rename,
        .unlink = do_unlink,
        .make_dir = do_make_dir,
        .list = do_list,
        .free_bytes = do_free_bytes,
    };
    struct fake_disk *fake = calloc(1, sizeof *fake);

    must(fake != NULL, "no memory");
    fake->disk.ops = &ops;
    fake->directory_synced = true;
    return fake;
}

void fake_disk_free(struct fake_disk *fake)
{
    for (size_t i = 0; i < FAKE_FILES_MAX; i++) free(fake->files[i].at);
    free(fake);
}

struct fake_file *fake_disk_put(struct fake_disk *fake, const char *path, const void *at, size_t bytes)
{
    struct fake_file *file;

    fake_disk_remove(fake, path);
    file = make(fake, path);
    file->at = malloc(bytes ? bytes : 1);
    must(file->at != NULL, "no memory");
    memcpy(file->at, at, bytes);
    file->bytes = file->capacity = bytes;
    return file;
}

void fake_disk_remove(struct fake_disk *fake, const char *path)
{
    struct fake_file *file = fake_disk_file(fake, path);

    if (file == NULL) return;
    file->name[0] = '\0';
    file->unsynced_bytes = 0;
}

int fake_disk_count(const struct fake_disk *fake, const char *part)
{
    int n = 0;

    for (size_t i = 0; i < FAKE_FILES_MAX; i++)
        n += fake->files[i].name[0] != '\0' && strstr(fake->files[i].name, part) != NULL;
    return n;
}

int fake_disk_open(const struct fake_disk *fake)
{
    int n = 0;

    for (size_t i = 0; i < FAKE_FILES_MAX; i++) n += fake->files[i].n_open;
    return n;
}
