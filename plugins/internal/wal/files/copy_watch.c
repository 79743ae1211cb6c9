/* This file detects copies of the data directory (copy_watch.h). */
#include "plugins/internal/wal/files/copy_watch.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <sys/inotify.h>
#include <unistd.h>

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "plugins/internal/disk/disk_owned.h"
#include "plugins/internal/wal/files/segment.h"

#define WATCHED_NAMES_MAX 2048u
#define READS_MAX 16 /* One poll reads at most this many buffers of events. */

/* This struct holds the hashes of the most recently added file names. 0 marks a removed name. */
struct name_set {
    uint64_t hashes[WATCHED_NAMES_MAX];
    uint64_t n_added;
};

struct copy_watch {
    int fd;
    bool copying;
    uint64_t quiet_ms, opened_ms;
    /* The files that the current copy will not open: it has opened them, or they are too new. */
    struct name_set excluded;
};

/* The files that this process has opened and whose events have not been read yet. */
static struct name_set own_opens;
static pthread_mutex_t own_lock = PTHREAD_MUTEX_INITIALIZER;

/* ---- file names ------------------------------------------------------------------------------ */

/* data_file_hash() returns the hash of a segment's or a snapshot file's name, or 0 for any other
 * file. Unfinished files count too, because a slow copy can spend a long time on one of them before
 * it opens any other. */
static uint64_t data_file_hash(const char *name)
{
    const char *suffix = strrchr(name, '.');

    if (suffix == NULL) return 0;
    bool counts = strcmp(suffix, ".dat") == 0 || strcmp(suffix, ".snap") == 0 ||
                  strcmp(name, SEGMENT_PREPARED) == 0 ||
                  (strcmp(suffix, ".part") == 0 && strncmp(name, "snapshot-", 9) == 0);

    return counts ? hash_key(name, strlen(name), 0, 0) | 1 : 0;
}

static void name_set_add(struct name_set *set, uint64_t hash)
{
    set->hashes[set->n_added++ % WATCHED_NAMES_MAX] = hash;
}

static bool name_set_remove(struct name_set *set, uint64_t hash)
{
    for (uint64_t i = 0; i < set->n_added && i < WATCHED_NAMES_MAX; i++) {
        if (set->hashes[i] != hash) continue;
        set->hashes[i] = 0;
        return true;
    }
    return false;
}

/* ---- the node's own opens -------------------------------------------------------------------- */

static struct disk_ops recording_ops;

/* take_own_open() removes one record of an open, and returns false if there is none. */
static bool take_own_open(uint64_t hash)
{
    pthread_mutex_lock(&own_lock);
    bool own = name_set_remove(&own_opens, hash);

    pthread_mutex_unlock(&own_lock);
    return own;
}

static int recording_open(struct disk *disk, const char *path, enum disk_open_mode how)
{
    const char *slash = strrchr(path, '/');
    uint64_t hash = data_file_hash(slash != NULL ? slash + 1 : path);

    (void)disk;
    if (hash != 0) {
        pthread_mutex_lock(&own_lock);
        name_set_add(&own_opens, hash);
        pthread_mutex_unlock(&own_lock);
    }
    int fd = disk_owned()->ops->open(disk_owned(), path, how);

    if (fd < 0 && hash != 0) take_own_open(hash); /* A failed open causes no event. */
    return fd;
}

static void recording_init(void)
{
    recording_ops = *disk_owned()->ops;
    recording_ops.open = recording_open;
}

struct disk *copy_watch_disk(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    static struct disk recording = {&recording_ops};

    pthread_once(&once, recording_init);
    return &recording;
}

/* ---- the watch ------------------------------------------------------------------------------- */

/* start_watching() also forgets the earlier opens, for which no event will arrive. It returns -1
 * and sets errno on failure. */
static int start_watching(int fd, const char *dir)
{
    pthread_mutex_lock(&own_lock);
    own_opens.n_added = 0;
    /* The kernel merges equal events that follow each other. The close events separate them. */
    int rc = inotify_add_watch(fd, dir, IN_OPEN | IN_CLOSE_NOWRITE | IN_CREATE | IN_MOVED_TO);

    pthread_mutex_unlock(&own_lock);
    return rc;
}

int copy_watch_open(const char *dir, uint64_t quiet_ms, struct copy_watch **ret,
                    struct error *error)
{
    struct copy_watch *watch = mem_zalloc(MEM_OTHER, sizeof *watch);

    if (watch == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory");
    watch->quiet_ms = quiet_ms;
    watch->fd = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    if (watch->fd < 0 || start_watching(watch->fd, dir) < 0) {
        error_set(error, LOOM_E_IO, "inotify failed: %s", strerror(errno));
        copy_watch_close(watch);
        return LOOM_E_IO;
    }
    *ret = watch;
    return 0;
}

void copy_watch_close(struct copy_watch *watch)
{
    if (watch != NULL && watch->fd >= 0) close(watch->fd);
    mem_free(MEM_OTHER, watch);
}

/* begins_copy() processes one event, and returns true if it is the first of a copy. */
static bool begins_copy(struct copy_watch *watch, const struct inotify_event *event,
                        uint64_t now_ms)
{
    uint64_t hash = event->len > 0 ? data_file_hash(event->name) : 0;

    /* The name of the preallocated segment is reused, so the current copy may have listed it. */
    if (hash != 0 && (event->mask & (IN_CREATE | IN_MOVED_TO)) &&
        strcmp(event->name, SEGMENT_PREPARED) != 0)
        name_set_add(&watch->excluded, hash);
    if (hash == 0 || !(event->mask & IN_OPEN) || take_own_open(hash)) return false;
    bool begins = !watch->copying || name_set_remove(&watch->excluded, hash);

    if (begins) watch->excluded.n_added = 0;
    name_set_add(&watch->excluded, hash);
    watch->copying = true;
    watch->opened_ms = now_ms;
    return begins;
}

enum copy_change copy_watch_poll(struct copy_watch *watch, uint64_t now_ms)
{
    alignas(struct inotify_event) char events[8192];
    bool began = false;
    ssize_t bytes;

    for (int i = 0; i < READS_MAX && (bytes = read(watch->fd, events, sizeof events)) > 0; i++)
        for (const char *at = events; at < events + bytes;) {
            const struct inotify_event *event = (const void *)at;

            began |= begins_copy(watch, event, now_ms);
            at += sizeof *event + event->len;
        }
    if (began) return COPY_BEGAN;
    if (!watch->copying || now_ms < watch->opened_ms + watch->quiet_ms) return COPY_UNCHANGED;
    watch->copying = false;
    return COPY_ENDED;
}
