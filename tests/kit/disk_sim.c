/* This file implements the test helpers that disk_sim.h declares. */
#include "tests/kit/disk_sim.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/error.h"
#include "core/base/random.h"

#define FILES_MAX 32768
#define FDS_MAX 256
#define SECTOR 512u
#define CALLS (SIM_ANY + 1)
#define DIRECTORY FILES_MAX /* a descriptor's file: none */

/* Bytes, with a name or without.  Never freed before the whole: descriptors may still know it. */
struct file {
    char *now, *safe; /* what the kernel has; what is on the platter */
    size_t n_now, n_safe, capacity;
    size_t dirty_from, dirty_to;
    size_t written_to; /* space it takes */
    uint64_t identity;
};
struct name {
    char path[512];
    int file;
};
struct names {
    struct name *at;
    size_t n, capacity;
};
struct disk_sim {
    struct disk disk;
    pthread_mutex_t lock;
    struct file files[FILES_MAX];
    int n_files;
    struct names now;
    /* Captures of the names since the last sync_dir; the first one is on the platter. */
    struct names *history;
    size_t n_history;
    int fds[FDS_MAX]; /* file + 1 */
    uint64_t calls[CALLS];
    uint64_t fail_at[CALLS], fail_to[CALLS];
    int fail_rc[CALLS];
    uint64_t cut_at, capacity;
    bool dark, held;
    pthread_cond_t let_go;
};

/* ---- names -------------------------------------------------------------------------------------- */

static struct names names_copy(const struct names *names)
{
    struct names copy = {.n = names->n, .capacity = names->n + 8};

    copy.at = malloc(copy.capacity * sizeof *copy.at);
    memcpy(copy.at, names->at, names->n * sizeof *copy.at);
    return copy;
}

static struct name *names_find(struct names *names, const char *path)
{
    for (size_t i = 0; i < names->n; i++)
        if (strcmp(names->at[i].path, path) == 0) return &names->at[i];
    return NULL;
}

static void names_drop(struct names *names, struct name *name) { *name = names->at[--names->n]; }

static void names_add(struct names *names, const char *path, int file)
{
    if (names->n == names->capacity) {
        names->capacity = names->capacity * 2 + 8;
        names->at = realloc(names->at, names->capacity * sizeof *names->at);
    }
    ASSERT(strlen(path) < sizeof names->at->path);
    strcpy(names->at[names->n].path, path);
    names->at[names->n++].file = file;
}

/* The names have changed: another capture that a power cut may bring back. */
static void remember(struct disk_sim *sim)
{
    sim->history = realloc(sim->history, (sim->n_history + 1) * sizeof *sim->history);
    sim->history[sim->n_history++] = names_copy(&sim->now);
}

static void forget(struct disk_sim *sim)
{
    for (size_t i = 0; i < sim->n_history; i++) free(sim->history[i].at);
    sim->n_history = 0;
    remember(sim);
}

/* ---- calls -------------------------------------------------------------------------------------- */

static bool changes(enum disk_sim_call call) { return call != SIM_OPEN && call != SIM_READ && call != SIM_LIST; }

static bool hits(struct disk_sim *sim, enum disk_sim_call call, int *rc)
{
    uint64_t k = ++sim->calls[call];

    if (sim->fail_at[call] == 0 || k < sim->fail_at[call] || k >= sim->fail_to[call]) return false;
    *rc = sim->fail_rc[call];
    return true;
}

/* [lock] One call: 0 to go on, SIM_SHORT, or what it fails with. */
static int enter(struct disk_sim *sim, enum disk_sim_call call)
{
    int rc = 0;

    if (sim->dark) return -EIO;
    hits(sim, call, &rc);
    if (!changes(call)) return rc;
    hits(sim, SIM_ANY, &rc);
    if (sim->cut_at != 0 && sim->calls[SIM_ANY] >= sim->cut_at) {
        sim->dark = true;
        return -EIO;
    }
    return rc;
}

static struct disk_sim *locked(struct disk *disk)
{
    struct disk_sim *sim = (struct disk_sim *)disk;

    pthread_mutex_lock(&sim->lock);
    return sim;
}

static int unlocked(struct disk_sim *sim, int rc)
{
    pthread_mutex_unlock(&sim->lock);
    return rc;
}

static struct file *file_of(struct disk_sim *sim, int fd)
{
    ASSERT(fd >= 1000 && fd < 1000 + FDS_MAX && sim->fds[fd - 1000] != 0);
    return &sim->files[sim->fds[fd - 1000] - 1];
}

static int file_new(struct disk_sim *sim)
{
    static uint64_t identities; /* of all disks: a copy on another one is a copy too */

    ASSERT(sim->n_files < FILES_MAX);
    sim->files[sim->n_files] = (struct file){.identity = __atomic_add_fetch(&identities, 1, __ATOMIC_RELAXED)};
    return sim->n_files++;
}

static int fd_new(struct disk_sim *sim, int file)
{
    int fd = 0;

    while (fd < FDS_MAX && sim->fds[fd] != 0) fd++;
    ASSERT(fd < FDS_MAX);
    sim->fds[fd] = file + 1;
    return fd + 1000;
}

static int sim_open(struct disk *disk, const char *path, enum disk_open_mode how)
{
    struct disk_sim *sim = locked(disk);
    struct name *name = names_find(&sim->now, path);
    int rc = enter(sim, SIM_OPEN), file;

    if (rc != 0) return unlocked(sim, rc);
    if (how == DISK_CREATE && name != NULL) return unlocked(sim, -EEXIST);
    if (how == DISK_DIRECTORY) return unlocked(sim, fd_new(sim, DIRECTORY));
    if (how != DISK_CREATE && (name == NULL || name->file < 0)) return unlocked(sim, -ENOENT);
    if (how == DISK_CREATE) {
        file = file_new(sim);
        names_add(&sim->now, path, file);
        remember(sim);
    } else {
        file = name->file;
    }
    return unlocked(sim, fd_new(sim, file));
}

static void sim_close(struct disk *disk, int fd)
{
    struct disk_sim *sim = locked(disk);

    if (!sim->dark) ASSERT(fd >= 1000 && fd < 1000 + FDS_MAX && sim->fds[fd - 1000] != 0);
    sim->fds[fd - 1000] = 0;
    unlocked(sim, 0);
}

static ssize_t sim_read(struct disk *disk, int fd, uint64_t at, void *to, size_t bytes)
{
    struct disk_sim *sim = locked(disk);
    int rc = enter(sim, SIM_READ);
    struct file *file;

    if (rc < 0) return unlocked(sim, rc);
    file = file_of(sim, fd);
    if (at >= file->n_now) return unlocked(sim, 0);
    if (bytes > file->n_now - at) bytes = file->n_now - at;
    if (rc == SIM_SHORT && bytes > 1) bytes /= 2;
    memcpy(to, file->now + at, bytes);
    unlocked(sim, 0);
    return (ssize_t)bytes;
}

static void grow(struct file *file, size_t bytes)
{
    if (bytes > file->capacity) {
        size_t capacity = bytes * 2;
        file->now = realloc(file->now, capacity);
        file->safe = realloc(file->safe, capacity);
        memset(file->now + file->capacity, 0, capacity - file->capacity);
        memset(file->safe + file->capacity, 0, capacity - file->capacity);
        file->capacity = capacity;
    }
    if (bytes > file->n_now) file->n_now = bytes;
}

static void dirty(struct file *file, size_t from, size_t to)
{
    if (file->dirty_to == 0 || from < file->dirty_from) file->dirty_from = from;
    if (to > file->dirty_to) file->dirty_to = to;
}

static uint64_t used(struct disk_sim *sim)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < sim->now.n; i++)
        if (sim->now.at[i].file >= 0) bytes += sim->files[sim->now.at[i].file].written_to;
    return bytes;
}

static ssize_t sim_write(struct disk *disk, int fd, uint64_t at, const void *from, size_t bytes)
{
    struct disk_sim *sim = locked(disk);
    bool was_dark = sim->dark;
    int rc = enter(sim, SIM_WRITE);
    struct file *file;

    /* The call that the power cut hits has reached the kernel. */
    if (rc < 0 && (was_dark || !sim->dark)) return unlocked(sim, rc);
    file = file_of(sim, fd);
    if (rc == SIM_SHORT && bytes > 1) bytes /= 2;
    if (at + bytes > file->written_to) {
        if (used(sim) + (at + bytes - file->written_to) > sim->capacity) return unlocked(sim, -ENOSPC);
        file->written_to = at + bytes;
    }
    grow(file, at + bytes);
    memcpy(file->now + at, from, bytes);
    dirty(file, at, at + bytes);
    if (rc < 0) return unlocked(sim, rc);
    unlocked(sim, 0);
    return (ssize_t)bytes;
}

static int sim_sync(struct disk *disk, int fd)
{
    struct disk_sim *sim = locked(disk);
    struct file *file;

    while (sim->held) pthread_cond_wait(&sim->let_go, &sim->lock);
    int rc = enter(sim, SIM_SYNC);

    if (rc < 0) return unlocked(sim, rc);
    file = file_of(sim, fd);
    if (file->dirty_to > 0)
        memcpy(file->safe + file->dirty_from, file->now + file->dirty_from, file->dirty_to - file->dirty_from);
    file->dirty_from = file->dirty_to = 0;
    file->n_safe = file->n_now;
    return unlocked(sim, 0);
}

static int sim_sync_dir(struct disk *disk, const char *dir)
{
    struct disk_sim *sim = locked(disk);
    int rc = enter(sim, SIM_SYNC_DIR);

    (void)dir;
    if (rc < 0) return unlocked(sim, rc);
    forget(sim);
    return unlocked(sim, 0);
}

static int sim_sync_names(struct disk *disk, int fd)
{
    struct disk_sim *sim = locked(disk);

    ASSERT(sim->dark || sim->fds[fd - 1000] == DIRECTORY + 1);
    unlocked(sim, 0);
    return sim_sync_dir(disk, NULL);
}

static int64_t sim_size(struct disk *disk, int fd)
{
    struct disk_sim *sim = locked(disk);
    int64_t size = sim->dark ? -EIO : (int64_t)file_of(sim, fd)->n_now;

    unlocked(sim, 0);
    return size;
}

static int sim_resize(struct disk *disk, int fd, uint64_t bytes)
{
    struct disk_sim *sim = locked(disk);
    int rc = enter(sim, SIM_RESIZE);
    struct file *file;

    if (rc < 0) return unlocked(sim, rc);
    file = file_of(sim, fd);
    ASSERT(bytes >= file->n_now); /* nobody shortens files here */
    grow(file, bytes);
    return unlocked(sim, 0);
}

static int sim_rename(struct disk *disk, const char *from, const char *to)
{
    struct disk_sim *sim = locked(disk);
    int rc = enter(sim, SIM_RENAME), file;
    struct name *name;

    if (rc < 0) return unlocked(sim, rc);
    name = names_find(&sim->now, from);
    if (name == NULL) return unlocked(sim, -ENOENT);
    file = name->file;
    names_drop(&sim->now, name);
    name = names_find(&sim->now, to);
    if (name != NULL) names_drop(&sim->now, name);
    names_add(&sim->now, to, file);
    remember(sim);
    return unlocked(sim, 0);
}

static int sim_unlink(struct disk *disk, const char *path)
{
    struct disk_sim *sim = locked(disk);
    int rc = enter(sim, SIM_UNLINK);
    struct name *name;

    if (rc < 0) return unlocked(sim, rc);
    name = names_find(&sim->now, path);
    if (name == NULL) return unlocked(sim, -ENOENT);
    names_drop(&sim->now, name);
    remember(sim);
    return unlocked(sim, 0);
}

static int sim_make_dir(struct disk *disk, const char *dir)
{
    struct disk_sim *sim = locked(disk);
    int rc = enter(sim, SIM_MAKE_DIR);

    if (rc < 0) return unlocked(sim, rc);
    if (names_find(&sim->now, dir) == NULL) {
        names_add(&sim->now, dir, -1);
        remember(sim);
    }
    return unlocked(sim, 0);
}

static int sim_list(struct disk *disk, const char *dir, int (*each)(void *arg, const char *name), void *arg)
{
    struct disk_sim *sim = locked(disk);
    size_t prefix = strlen(dir);
    int rc = enter(sim, SIM_LIST);
    struct names copy;

    if (rc < 0) return unlocked(sim, rc);
    copy = names_copy(&sim->now);
    unlocked(sim, 0);
    for (size_t i = 0; i < copy.n && rc == 0; i++) {
        const char *path = copy.at[i].path;
        if (strncmp(path, dir, prefix) == 0 && path[prefix] == '/' && strchr(path + prefix + 1, '/') == NULL)
            rc = each(arg, path + prefix + 1);
    }
    free(copy.at);
    return rc;
}

static int64_t sim_free_bytes(struct disk *disk, const char *dir)
{
    struct disk_sim *sim = locked(disk);
    uint64_t n = used(sim), left = sim->capacity > n ? sim->capacity - n : 0;

    (void)dir;
    unlocked(sim, 0);
    return left > INT64_MAX ? INT64_MAX : (int64_t)left;
}

static uint64_t sim_identity(struct disk *disk, int fd)
{
    struct disk_sim *sim = locked(disk);
    uint64_t identity = file_of(sim, fd)->identity;

    unlocked(sim, 0);
    return identity;
}

static const struct disk_ops ops = {
    .open = sim_open,
    .close = sim_close,
    .read = sim_read,
    .write = sim_write,
    .sync = sim_sync,
    .sync_dir = sim_sync_dir,
    .sync_dir_fd = sim_sync_names,
    .size = sim_size,
    .resize = sim_resize,
    .rename = sim_rename,
    .unlink = sim_unlink,
    .make_dir = sim_make_dir,
    .list = sim_list,
    .free_bytes = sim_free_bytes,
    .identity = sim_identity,
};

/* ---- the whole ---------------------------------------------------------------------------------- */

struct disk_sim *disk_sim_new(void)
{
    struct disk_sim *sim = calloc(1, sizeof *sim);

    ASSERT(sim != NULL);
    sim->disk.ops = &ops;
    sim->capacity = UINT64_MAX;
    pthread_mutex_init(&sim->lock, NULL);
    pthread_cond_init(&sim->let_go, NULL);
    names_add(&sim->now, "", -1); /* so that there is an array */
    remember(sim);
    return sim;
}

void disk_sim_free(struct disk_sim *sim)
{
    for (int i = 0; i < sim->n_files; i++) {
        free(sim->files[i].now);
        free(sim->files[i].safe);
    }
    for (size_t i = 0; i < sim->n_history; i++) free(sim->history[i].at);
    free(sim->history);
    free(sim->now.at);
    pthread_cond_destroy(&sim->let_go);
    pthread_mutex_destroy(&sim->lock);
    free(sim);
}

struct disk *disk_sim_disk(struct disk_sim *sim) { return &sim->disk; }

struct disk_sim *disk_sim_clone(struct disk_sim *sim)
{
    struct disk_sim *copy = disk_sim_new();

    pthread_mutex_lock(&sim->lock);
    free(copy->now.at);
    copy->now = names_copy(&sim->now);
    copy->n_files = sim->n_files;
    for (int i = 0; i < sim->n_files; i++) {
        struct file *from = &sim->files[i], *to = &copy->files[i];
        *to = *from;
        if (from->capacity == 0) continue;
        to->now = malloc(from->capacity);
        to->safe = malloc(from->capacity);
        memcpy(to->now, from->now, from->capacity);
        memcpy(to->safe, from->safe, from->capacity);
    }
    forget(copy);
    unlocked(sim, 0);
    return copy;
}

void disk_sim_fail(struct disk_sim *sim, enum disk_sim_call call, uint64_t k, uint64_t times, int rc)
{
    pthread_mutex_lock(&sim->lock);
    sim->fail_at[call] = k == 0 ? 0 : sim->calls[call] + k;
    sim->fail_to[call] = sim->fail_at[call] + times;
    sim->fail_rc[call] = rc;
    unlocked(sim, 0);
}

uint64_t disk_sim_calls(struct disk_sim *sim, enum disk_sim_call call)
{
    uint64_t n;

    pthread_mutex_lock(&sim->lock);
    n = sim->calls[call];
    unlocked(sim, 0);
    return n;
}

void disk_sim_hold(struct disk_sim *sim, bool held)
{
    pthread_mutex_lock(&sim->lock);
    sim->held = held;
    pthread_cond_broadcast(&sim->let_go);
    unlocked(sim, 0);
}

void disk_sim_capacity(struct disk_sim *sim, uint64_t bytes)
{
    pthread_mutex_lock(&sim->lock);
    sim->capacity = bytes;
    unlocked(sim, 0);
}

uint64_t disk_sim_used(struct disk_sim *sim)
{
    uint64_t n;

    pthread_mutex_lock(&sim->lock);
    n = used(sim);
    unlocked(sim, 0);
    return n;
}

void disk_sim_cut(struct disk_sim *sim, uint64_t k)
{
    pthread_mutex_lock(&sim->lock);
    sim->cut_at = k == 0 ? 0 : sim->calls[SIM_ANY] + k;
    unlocked(sim, 0);
}

bool disk_sim_dark(struct disk_sim *sim)
{
    bool dark;

    pthread_mutex_lock(&sim->lock);
    dark = sim->dark;
    unlocked(sim, 0);
    return dark;
}

/* One file after the power cut: for each sector, the platter's bytes or the kernel's. */
static void survive(struct file *file, struct random *random)
{
    unsigned how = (unsigned)random_below(random, 4); /* all lost, all kept, mixed, mixed */

    if (how == 1 || (how > 1 && random_below(random, 2))) file->n_safe = file->n_now;
    for (size_t at = 0; at < file->n_now; at += SECTOR) {
        size_t bytes = file->n_now - at < SECTOR ? file->n_now - at : SECTOR;
        bool keep = how == 1 || (how > 1 && random_below(random, 2));
        if (keep) memcpy(file->safe + at, file->now + at, bytes);
    }
    file->n_now = file->n_safe;
    if (file->capacity == 0) return;
    memcpy(file->now, file->safe, file->n_now);
    memset(file->now + file->n_now, 0, file->capacity - file->n_now);
    memcpy(file->safe, file->now, file->capacity);
    file->dirty_from = file->dirty_to = 0;
}

/* [lock] Nobody is left who had files open. */
static void wake_up(struct disk_sim *sim)
{
    memset(sim->fds, 0, sizeof sim->fds);
    memset(sim->fail_at, 0, sizeof sim->fail_at);
    sim->cut_at = 0;
    sim->dark = false;
}

void disk_sim_restart(struct disk_sim *sim)
{
    pthread_mutex_lock(&sim->lock);
    wake_up(sim);
    unlocked(sim, 0);
}

void disk_sim_reboot(struct disk_sim *sim, uint64_t seed)
{
    struct random random;

    random_seed(&random, seed);
    pthread_mutex_lock(&sim->lock);
    free(sim->now.at);
    sim->now = names_copy(&sim->history[random_below(&random, sim->n_history)]);
    for (int i = 0; i < sim->n_files; i++) survive(&sim->files[i], &random);
    forget(sim);
    wake_up(sim);
    unlocked(sim, 0);
}

char *disk_sim_data(struct disk_sim *sim, const char *path, size_t *ret_bytes)
{
    char *at = NULL;
    struct name *name;

    pthread_mutex_lock(&sim->lock);
    name = names_find(&sim->now, path);
    if (name != NULL && name->file >= 0) {
        *ret_bytes = sim->files[name->file].n_now;
        at = sim->files[name->file].now;
    }
    unlocked(sim, 0);
    return at;
}

void disk_sim_put(struct disk_sim *sim, const char *path, const void *at, size_t bytes)
{
    struct name *name;
    int file;

    pthread_mutex_lock(&sim->lock);
    name = names_find(&sim->now, path);
    file = file_new(sim);
    if (name != NULL) names_drop(&sim->now, name);
    grow(&sim->files[file], bytes);
    if (bytes > 0) {
        memcpy(sim->files[file].now, at, bytes);
        memcpy(sim->files[file].safe, at, bytes);
    }
    sim->files[file].n_safe = sim->files[file].written_to = bytes;
    names_add(&sim->now, path, file);
    forget(sim);
    unlocked(sim, 0);
}

const char *disk_sim_find(struct disk_sim *sim, const char *part, size_t i)
{
    const char *last = "", *next;

    pthread_mutex_lock(&sim->lock);
    for (;; i--) {
        next = NULL;
        for (size_t j = 0; j < sim->now.n; j++) {
            const char *path = sim->now.at[j].path;
            if (strstr(path, part) != NULL && strcmp(path, last) > 0 && (next == NULL || strcmp(path, next) < 0))
                next = path;
        }
        if (next == NULL || i == 0) break;
        last = next;
    }
    unlocked(sim, 0);
    return next;
}
