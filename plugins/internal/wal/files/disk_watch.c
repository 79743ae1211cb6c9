/* This file implements the watched disk (see disk_watch.h). */
#include "plugins/internal/wal/files/disk_watch.h"

#include <errno.h>

static struct disk *inner_of(struct disk *disk) { return ((struct disk_watch *)disk)->inner; }

/* slot_take() returns the slot of a call that begins, or NULL if all slots are in use. */
static uint64_t *slot_take(struct disk *disk)
{
    struct disk_watch *watch = (struct disk_watch *)disk;
    uint64_t number = __atomic_add_fetch(&watch->n_calls, 1, __ATOMIC_RELAXED);

    for (int i = 0; i < DISK_WATCH_SLOTS; i++)
        if (__atomic_compare_exchange_n(&watch->slots[i], &(uint64_t){0}, number, false,
                                        __ATOMIC_RELAXED, __ATOMIC_RELAXED))
            return &watch->slots[i];
    return NULL;
}

/* slot_release() ends a call and returns the call's result. */
static int64_t slot_release(uint64_t *slot, int64_t result)
{
    if (slot != NULL) __atomic_store_n(slot, 0, __ATOMIC_RELAXED);
    return result;
}

static int watched_open(struct disk *disk, const char *path, enum disk_open_mode how)
{
    uint64_t *slot = slot_take(disk);

    return (int)slot_release(slot, inner_of(disk)->ops->open(inner_of(disk), path, how));
}

static ssize_t watched_read(struct disk *disk, int fd, uint64_t at, void *to, size_t bytes)
{
    uint64_t *slot = slot_take(disk);

    return (ssize_t)slot_release(slot,
                                 inner_of(disk)->ops->read(inner_of(disk), fd, at, to, bytes));
}

static ssize_t watched_write(struct disk *disk, int fd, uint64_t at, const void *from, size_t bytes)
{
    uint64_t *slot = slot_take(disk);

    return (ssize_t)slot_release(slot,
                                 inner_of(disk)->ops->write(inner_of(disk), fd, at, from, bytes));
}

static int watched_sync(struct disk *disk, int fd)
{
    uint64_t *slot = slot_take(disk);

    return (int)slot_release(slot, inner_of(disk)->ops->sync(inner_of(disk), fd));
}

static int watched_sync_dir(struct disk *disk, const char *dir)
{
    uint64_t *slot = slot_take(disk);

    return (int)slot_release(slot, inner_of(disk)->ops->sync_dir(inner_of(disk), dir));
}

static int watched_sync_dir_fd(struct disk *disk, int fd)
{
    uint64_t *slot = slot_take(disk);

    return (int)slot_release(slot, inner_of(disk)->ops->sync_dir_fd(inner_of(disk), fd));
}

static int64_t watched_size(struct disk *disk, int fd)
{
    uint64_t *slot = slot_take(disk);

    return slot_release(slot, inner_of(disk)->ops->size(inner_of(disk), fd));
}

static int watched_resize(struct disk *disk, int fd, uint64_t bytes)
{
    uint64_t *slot = slot_take(disk);

    return (int)slot_release(slot, inner_of(disk)->ops->resize(inner_of(disk), fd, bytes));
}

static int watched_rename(struct disk *disk, const char *from, const char *to)
{
    uint64_t *slot = slot_take(disk);

    return (int)slot_release(slot, inner_of(disk)->ops->rename(inner_of(disk), from, to));
}

static int watched_unlink(struct disk *disk, const char *path)
{
    uint64_t *slot = slot_take(disk);

    return (int)slot_release(slot, inner_of(disk)->ops->unlink(inner_of(disk), path));
}

static int watched_make_dir(struct disk *disk, const char *dir)
{
    uint64_t *slot = slot_take(disk);

    return (int)slot_release(slot, inner_of(disk)->ops->make_dir(inner_of(disk), dir));
}

static int watched_list(struct disk *disk, const char *dir,
                        int (*each)(void *arg, const char *name), void *arg)
{
    uint64_t *slot = slot_take(disk);

    return (int)slot_release(slot, inner_of(disk)->ops->list(inner_of(disk), dir, each, arg));
}

static int64_t watched_free_bytes(struct disk *disk, const char *dir)
{
    uint64_t *slot = slot_take(disk);

    return slot_release(slot, inner_of(disk)->ops->free_bytes(inner_of(disk), dir));
}

static void watched_close(struct disk *disk, int fd)
{
    uint64_t *slot = slot_take(disk);

    inner_of(disk)->ops->close(inner_of(disk), fd);
    slot_release(slot, 0);
}

static void watched_start(struct disk *disk, int fd, uint64_t at, uint64_t bytes)
{
    struct disk *inner = inner_of(disk);
    uint64_t *slot = slot_take(disk);

    if (inner->ops->start != NULL) inner->ops->start(inner, fd, at, bytes);
    slot_release(slot, 0);
}

static uint64_t watched_identity(struct disk *disk, int fd)
{
    return disk_identity(inner_of(disk), fd);
}

static int64_t watched_size_at(struct disk *disk, const char *path, int fd)
{
    if (inner_of(disk)->ops->size_at == NULL) return -ENOSYS;
    uint64_t *slot = slot_take(disk);

    return slot_release(slot, inner_of(disk)->ops->size_at(inner_of(disk), path, fd));
}

static const struct disk_ops watched_ops = {
    .open = watched_open,
    .read = watched_read,
    .write = watched_write,
    .sync = watched_sync,
    .sync_dir = watched_sync_dir,
    .sync_dir_fd = watched_sync_dir_fd,
    .size = watched_size,
    .resize = watched_resize,
    .rename = watched_rename,
    .unlink = watched_unlink,
    .make_dir = watched_make_dir,
    .list = watched_list,
    .free_bytes = watched_free_bytes,
    .close = watched_close,
    .start = watched_start,
    .identity = watched_identity,
    .size_at = watched_size_at,
};

void disk_watch_init(struct disk_watch *watch, struct disk *inner)
{
    *watch = (struct disk_watch){.disk = {&watched_ops}, .inner = inner};
}

uint64_t disk_watch_observe(struct disk_watch *watch, uint64_t now_ms)
{
    uint64_t step_ms = now_ms - watch->observed_ms, longest_ms = 0;

    if (step_ms > DISK_WATCH_STEP_MAX_MS) step_ms = DISK_WATCH_STEP_MAX_MS;
    watch->observed_ms = now_ms;
    for (int i = 0; i < DISK_WATCH_SLOTS; i++) {
        uint64_t number = __atomic_load_n(&watch->slots[i], __ATOMIC_RELAXED);

        watch->seen_ms[i] =
            number != 0 && number == watch->seen[i] ? watch->seen_ms[i] + step_ms : 0;
        watch->seen[i] = number;
        if (watch->seen_ms[i] > longest_ms) longest_ms = watch->seen_ms[i];
    }
    return longest_ms;
}
