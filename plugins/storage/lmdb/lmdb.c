/* This file implements the storage backend "lmdb", which keeps values in a B+tree (records.h) and
 * writes them in batches.
 *
 * Commits are not synced, so a power failure may leave any mixture of old and new pages. A database
 * is therefore reopened only if the marker file CLEAN exists. sync() creates that file, and the
 * next write first deletes it.
 *
 * A delete needs free pages, like any write. So puts leave a reserve, both in the map and on the
 * disk. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../common/storage_dir.h"
#include "guard.h"
#include "records.h"

#define DATA "loom.mdb"
#define LOCK DATA "-lock"
#define CLEAN "loom.mdb-clean-2"       /* The number is the version of the format in records.h. */
#define READERS_MAX 254u               /* Maximum number of concurrent readers. */
#define DIR_OVERHEAD_BYTES (64u << 10) /* Space for the directory and the lock file. */
#define MAP_MIN_BYTES (256u << 10)
#define RESERVE_MAX_BYTES (64u << 20)
/* Limit per commit, because LMDB never frees the memory of its dirty pages. */
#define CHUNKS_MAX 512u
#define DROPS_MIN 1024u
#define DELETES_MAX 256u /* Limit per commit, so that the list of freed pages fits in one page. */

struct keys {
    uint64_t first, end;
};

struct lmdb {
    const char *dir; /* Value of the option "dir". */

    const struct loom_host *host;
    uint64_t *n_errors, *used_gauge, *disk_gauge;
    int dir_fd, data_fd;
    /* Readers hold this lock, so that the writer can safely replace env. */
    pthread_rwlock_t env_lock;
    MDB_env *env;
    MDB_dbi dbi;
    uint64_t map_bytes, reserve_bytes, disk_bytes, used_bytes, last_place;

    struct keys *drops; /* Key ranges that were dropped but are not deleted yet. */
    size_t n_drops, drops_capacity;
    bool is_clean; /* True if the file CLEAN may exist. */
    /* True if a drop was lost or a sync failed. No later sync can then be trusted. */
    bool is_unsafe;
    /* True if a fault left a write transaction that can be neither ended nor restarted. */
    bool is_broken;
};

/* This struct describes one transaction, which runs inside guard_run(). */
struct work {
    struct lmdb *lmdb;
    int (*run)(struct work *work);
    unsigned flags;
    MDB_txn *txn;
    MDB_cursor *cursor;
    struct loom_storage_io *const *ios;
    size_t n;
    uint64_t chunk;
    struct keys rest; /* Undeleted part of the last of the n remaining drops. */
    char *label;
};

/* failed() logs and counts rc, which is an errno or an LMDB error code. It returns the matching
 * LOOM_E_* code. Any thread may call it. */
static int failed(const struct lmdb *lmdb, const char *verb, int rc)
{
    if (rc == MDB_MAP_FULL || rc == MDB_TXN_FULL) return LOOM_E_NOSPACE;
    if (lmdb->n_errors != NULL) __atomic_fetch_add(lmdb->n_errors, 1, __ATOMIC_RELAXED);
    lmdb->host->log(lmdb->host, LOOM_LOG_WARN, "cannot %s %s/" DATA ": %s", verb, lmdb->dir,
                    rc == GUARD_FAULT ? "a page is unreadable or corrupt" : mdb_strerror(rc));
    return rc == MDB_CORRUPTED || rc == MDB_PAGE_NOTFOUND ? LOOM_E_CORRUPT
                                                          : storage_errno_to_code(rc);
}

static int open_database(void *self)
{
    const unsigned flags = MDB_NOSUBDIR | MDB_NOSYNC | MDB_NOTLS | MDB_NORDAHEAD;
    struct lmdb *lmdb = self;
    char path[PATH_MAX];
    MDB_stat status;
    MDB_txn *txn;
    int rc;

    snprintf(path, sizeof path, "%s/" DATA, lmdb->dir);
    if ((rc = mdb_env_create(&lmdb->env)) != 0 ||
        (rc = mdb_env_set_assert(lmdb->env, guard_assertion)) != 0 ||
        (rc = mdb_env_set_mapsize(lmdb->env, lmdb->map_bytes)) != 0 ||
        (rc = mdb_env_set_maxreaders(lmdb->env, READERS_MAX)) != 0 ||
        (rc = mdb_env_open(lmdb->env, path, flags, 0600)) != 0 ||
        (rc = mdb_env_get_fd(lmdb->env, &lmdb->data_fd)) != 0 ||
        (rc = mdb_env_stat(lmdb->env, &status)) != 0)
        return rc;
    fcntl(lmdb->data_fd, F_SETFD, FD_CLOEXEC);
    /* Records are cut to the page size, and the file may come from a kernel with another one. */
    if (status.ms_psize != page_bytes()) return MDB_INCOMPATIBLE;
    if ((rc = mdb_txn_begin(lmdb->env, NULL, 0, &txn)) != 0) return rc;
    if ((rc = mdb_dbi_open(txn, NULL, MDB_INTEGERKEY, &lmdb->dbi)) == 0) return mdb_txn_commit(txn);
    mdb_txn_abort(txn);
    return rc;
}

/* close_database() leaks a broken environment, because that still holds its mutex, which must stay
 * mapped. */
static void close_database(struct lmdb *lmdb)
{
    if (lmdb->env != NULL && !lmdb->is_broken) mdb_env_close(lmdb->env);
    lmdb->env = NULL;
    lmdb->is_broken = false;
}

static int run_work(void *arg)
{
    struct work *work = arg;
    struct lmdb *lmdb = work->lmdb;
    MDB_stat tree;
    int rc = mdb_txn_begin(lmdb->env, NULL, work->flags, &work->txn);

    if (rc == 0) rc = mdb_cursor_open(work->txn, lmdb->dbi, &work->cursor);
    if (rc == 0) rc = work->run(work);
    if (rc != 0 || work->flags == MDB_RDONLY || (rc = mdb_stat(work->txn, lmdb->dbi, &tree)) != 0)
        return rc;
    rc = mdb_txn_commit(work->txn);
    work->txn = NULL;
    if (rc != 0) return rc;
    lmdb->used_bytes =
        (tree.ms_branch_pages + tree.ms_leaf_pages + tree.ms_overflow_pages) * tree.ms_psize;
    loom_gauge_set(lmdb->used_gauge, lmdb->used_bytes);
    return 0;
}

static int transact(struct work *work)
{
    int rc = work->lmdb->env != NULL ? guard_run(run_work, work) : MDB_PANIC;

    if (work->txn != NULL && (rc != GUARD_FAULT || work->flags == MDB_RDONLY)) {
        if (work->cursor != NULL) mdb_cursor_close(work->cursor);
        mdb_txn_abort(work->txn);
    }
    return rc;
}

static int do_nothing(struct work *work)
{
    (void)work;
    return 0;
}

static int write_work(struct work *work)
{
    struct lmdb *lmdb = work->lmdb;
    int rc = transact(work), again = 0;

    /* After a failed write of a meta page, LMDB refuses even reads until the database is
     * reopened. */
    if (rc != 0 && rc != GUARD_FAULT &&
        transact(&(struct work){.lmdb = lmdb, .run = do_nothing, .flags = MDB_RDONLY}) ==
            MDB_PANIC) {
        pthread_rwlock_wrlock(&lmdb->env_lock);
        close_database(lmdb);
        if ((again = guard_run(open_database, lmdb)) != 0) {
            lmdb->is_broken = again == GUARD_FAULT;
            close_database(lmdb);
        }
        pthread_rwlock_unlock(&lmdb->env_lock);
    }
    if (rc != GUARD_FAULT && again != GUARD_FAULT) return rc;
    lmdb->is_broken = lmdb->is_unsafe = true;
    lmdb->host->log(lmdb->host, LOOM_LOG_ERROR,
                    "%s/" DATA " is not written to any more, until the node starts again",
                    lmdb->dir);
    return rc;
}

static int remove_file(const struct lmdb *lmdb, const char *name)
{
    return unlinkat(lmdb->dir_fd, name, 0) == 0 || errno == ENOENT ? 0 : errno;
}

static int begin_change(struct lmdb *lmdb)
{
    int rc;

    if (lmdb->is_broken) return MDB_PANIC;
    if (!lmdb->is_clean) return 0;
    if ((rc = remove_file(lmdb, CLEAN)) != 0) return rc;
    if (fsync(lmdb->dir_fd) != 0) return errno;
    lmdb->is_clean = false;
    return 0;
}

/* ---- remove() -------------------------------------------------------------------------------- */

static int delete_some(struct work *work)
{
    const struct lmdb *lmdb = work->lmdb;
    /* Each delete may copy a leaf page and its neighbor. The old pages become free only two commits
     * later. */
    uint64_t left = MIN(1 + lmdb->reserve_bytes / page_bytes() / 8, DELETES_MAX);

    work->n = lmdb->n_drops;
    work->rest = lmdb->drops[work->n - 1];
    for (; left > 0 && work->n > 0; left--) {
        uint64_t key = --work->rest.end;
        int rc = mdb_del(work->txn, lmdb->dbi, &(MDB_val){sizeof key, &key}, NULL);

        if (rc != 0 && rc != MDB_NOTFOUND) return rc;
        if (key == work->rest.first && --work->n > 0) work->rest = lmdb->drops[work->n - 1];
    }
    return 0;
}

/* flush_drops() deletes the queued key ranges. The next call retries any that fail. */
static int flush_drops(struct lmdb *lmdb)
{
    while (lmdb->n_drops > 0 && !lmdb->is_broken) {
        struct work work = {.lmdb = lmdb, .run = delete_some};
        int rc = begin_change(lmdb);

        if (rc != 0 || (rc = write_work(&work)) != 0) return failed(lmdb, "delete from", rc);
        if ((lmdb->n_drops = work.n) > 0) lmdb->drops[work.n - 1] = work.rest;
    }
    lmdb->n_drops = 0;
    return 0;
}

static bool grow_drops(struct lmdb *lmdb)
{
    size_t capacity = MAX(2 * lmdb->drops_capacity, DROPS_MIN);
    struct keys *drops = lmdb->host->alloc(lmdb->host, capacity * sizeof *drops);

    if (drops == NULL) return false;
    if (lmdb->drops != NULL) {
        memcpy(drops, lmdb->drops, lmdb->n_drops * sizeof *drops);
        lmdb->host->free(lmdb->host, lmdb->drops, lmdb->drops_capacity * sizeof *drops);
    }
    lmdb->drops = drops;
    lmdb->drops_capacity = capacity;
    return true;
}

static void remove_values(void *self, struct loom_storage_io *const *ios, size_t n)
{
    struct lmdb *lmdb = self;

    for (size_t i = 0; i < n; i++) {
        uint64_t first = ios[i]->location << LMDB_CHUNK_BITS;

        if (lmdb->n_drops == lmdb->drops_capacity && flush_drops(lmdb) != 0 && !grow_drops(lmdb)) {
            lmdb->is_unsafe = true;
            return;
        }
        lmdb->drops[lmdb->n_drops++] = (struct keys){first, first + record_chunk_count(ios[i])};
    }
    flush_drops(lmdb);
}

static bool tick(void *self)
{
    guard_install(); /* The node may have installed its own signal handlers since init(). */
    flush_drops(self);
    return false;
}

/* ---- put() and get() ------------------------------------------------------------------------- */

/* stored_size() assumes leaf pages that are a quarter full, because LMDB merges only emptier
 * pages. */
static uint64_t stored_size(const void *self, uint32_t label_bytes, uint32_t value_bytes)
{
    (void)self;
    return record_weight(label_bytes, value_bytes, 4) * 6 / 5;
}

/* claim_disk() allocates disk space before a put. So a full disk makes a put fail, and not one of
 * the deletes that could free space. */
static int claim_disk(struct lmdb *lmdb, uint64_t bytes)
{
    if (bytes <= lmdb->disk_bytes) return 0;
    bytes = MIN(bytes + lmdb->reserve_bytes / 4, lmdb->map_bytes);
    if (fallocate(lmdb->data_fd, 0, 0, (off_t)bytes) != 0 && errno != EOPNOTSUPP) return errno;
    loom_gauge_set(lmdb->disk_gauge, lmdb->disk_bytes = bytes);
    return 0;
}

/* put_some() writes up to CHUNKS_MAX chunks. work->ios, work->n and work->chunk give the starting
 * point, and are advanced past the written chunks. */
static int put_some(struct work *work)
{
    for (unsigned n_chunks = 0; work->n > 0; work->ios++, work->n--, work->chunk = 0) {
        const struct loom_storage_io *io = *work->ios;

        while (io->result == 0 && work->chunk < record_chunk_count(io)) {
            if (n_chunks++ == CHUNKS_MAX) return 0;
            int rc = record_put(work->cursor, io, work->chunk++);

            if (rc != 0) return rc;
        }
    }
    return 0;
}

/* admit() assigns addresses to the values that fit, and sets an error for the others. It returns
 * the file size that the accepted values need, or 0 if none was accepted. */
static uint64_t admit(struct lmdb *lmdb, struct loom_storage_io *const *ios, size_t n)
{
    uint64_t before = lmdb->used_bytes + lmdb->reserve_bytes, needed = before;

    for (size_t i = 0; i < n; i++) {
        uint64_t bytes = record_weight(ios[i]->meta_bytes, ios[i]->value_bytes, 2);

        if (needed + bytes > lmdb->map_bytes) {
            ios[i]->result = lmdb->is_broken ? LOOM_E_IO : LOOM_E_NOSPACE;
            continue;
        }
        needed += bytes;
        ios[i]->location = ++lmdb->last_place;
    }
    return needed > before ? needed : 0;
}

static void put(void *self, struct loom_storage_io *const *ios, size_t n)
{
    struct lmdb *lmdb = self;
    uint64_t chunk = 0;

    flush_drops(lmdb);
    uint64_t needed = admit(lmdb, ios, n);
    int rc = needed > 0 ? begin_change(lmdb) : 0;

    if (rc == 0) rc = claim_disk(lmdb, needed);
    while (rc == 0 && needed > 0 && n > 0) {
        struct work work = {.lmdb = lmdb, .run = put_some, .ios = ios, .n = n, .chunk = chunk};

        if ((rc = write_work(&work)) == 0) ios = work.ios, n = work.n, chunk = work.chunk;
    }
    if (rc == 0) return;
    rc = failed(lmdb, "write to", rc);
    if (chunk > 0) remove_values(lmdb, ios, 1);
    for (size_t i = 0; i < n; i++)
        if (ios[i]->result == 0) ios[i]->result = rc;
}

static int get_one(struct work *work) { return record_get(work->cursor, *work->ios); }

/* get() uses a separate transaction for each value, because LMDB cannot reuse freed pages while a
 * read transaction is open. */
static void get(void *self, struct loom_storage_io *const *ios, size_t n)
{
    struct lmdb *lmdb = self;

    pthread_rwlock_rdlock(&lmdb->env_lock);
    for (size_t i = 0; i < n; i++) {
        int rc = transact(
            &(struct work){.lmdb = lmdb, .run = get_one, .flags = MDB_RDONLY, .ios = ios + i});

        if (rc != 0) ios[i]->result = failed(lmdb, "read", rc);
    }
    pthread_rwlock_unlock(&lmdb->env_lock);
}

/* ---- a warm start ---------------------------------------------------------------------------- */

static int sync_all(void *self)
{
    struct lmdb *lmdb = self;
    int rc = flush_drops(lmdb), fd;

    if (rc != 0 || lmdb->is_unsafe) return rc != 0 ? rc : LOOM_E_IO;
    if ((rc = mdb_env_sync(lmdb->env, 1)) != 0) {
        lmdb->is_unsafe = true;
        return failed(lmdb, "sync", rc);
    }
    lmdb->is_clean = true;
    fd = openat(lmdb->dir_fd, CLEAN, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd < 0 || close(fd) != 0 || fsync(lmdb->dir_fd) != 0) return failed(lmdb, "sync", errno);
    return 0;
}

static int find_next(struct work *work)
{
    return record_next(work->cursor, *work->ios, work->label);
}

/* recover() calls found() outside guard_run(), so that the guard does not catch faults in the
 * core. */
static int recover(void *self, int (*found)(void *to, const struct loom_storage_io *io), void *to)
{
    struct lmdb *lmdb = self;
    struct loom_storage_io io = {0}, *one = &io;
    const struct work next = {.lmdb = lmdb,
                              .run = find_next,
                              .flags = MDB_RDONLY,
                              .ios = &one,
                              .label = lmdb->host->alloc(lmdb->host, LOOM_STORAGE_META_MAX)};
    int rc = 0, code = next.label != NULL ? 0 : LOOM_E_NOMEM;

    while (code == 0 && rc == 0) {
        struct work work = next;

        if ((rc = transact(&work)) == 0) code = found(to, &io);
    }
    if (next.label != NULL) lmdb->host->free(lmdb->host, next.label, LOOM_STORAGE_META_MAX);
    lmdb->last_place = io.location;
    /* An empty write transaction updates used_bytes. */
    if (rc == MDB_NOTFOUND) rc = write_work(&(struct work){.lmdb = lmdb, .run = do_nothing});
    return rc != 0 ? failed(lmdb, "recover", rc) : code;
}

/* ---- start and stop -------------------------------------------------------------------------- */

static int remove_database(struct lmdb *lmdb)
{
    int rc;

    lmdb->is_clean = true;
    lmdb->disk_bytes = 0;
    if ((rc = begin_change(lmdb)) != 0 || (rc = remove_file(lmdb, DATA)) != 0) return rc;
    return remove_file(lmdb, LOCK);
}

/* reopen() opens the existing database. It returns false unless the database was closed cleanly,
 * fits the capacity and can be opened. */
static bool reopen(struct lmdb *lmdb)
{
    struct stat status;

    if (fstatat(lmdb->dir_fd, CLEAN, &status, 0) != 0 ||
        fstatat(lmdb->dir_fd, DATA, &status, 0) != 0 || status.st_size == 0)
        return false;
    lmdb->is_clean = true;
    loom_gauge_set(lmdb->disk_gauge, lmdb->disk_bytes = (uint64_t)status.st_size);
    int rc = lmdb->disk_bytes > lmdb->map_bytes ? EFBIG : guard_run(open_database, lmdb);

    if (rc == 0) return true;
    failed(lmdb, "reopen", rc);
    lmdb->is_broken = rc == GUARD_FAULT;
    close_database(lmdb);
    return false;
}

static void fini(void *self)
{
    struct lmdb *lmdb = self;

    if (lmdb->dir_fd < 0) return;
    close_database(lmdb);
    if (!lmdb->is_clean) remove_database(lmdb);
    if (lmdb->drops != NULL)
        lmdb->host->free(lmdb->host, lmdb->drops, lmdb->drops_capacity * sizeof *lmdb->drops);
    close(lmdb->dir_fd);
}

static int init(void *self, const struct loom_host *host, const struct loom_storage_env *env)
{
    struct lmdb *lmdb = self;
    /* Allow for the file system's own metadata: the directory and the extent tree. */
    uint64_t overhead = DIR_OVERHEAD_BYTES + env->capacity_bytes / 256;
    int rc;

    lmdb->host = host;
    lmdb->dir_fd = -1;
    lmdb->n_errors = host->counter(host, "errors", "Transactions and syncs that failed.");
    lmdb->used_gauge = host->gauge(host, "used_bytes", "Bytes of the pages that are in use.");
    lmdb->disk_gauge =
        host->gauge(host, "disk_bytes", "Disk space allocated to the database file.");
    if (env->capacity_bytes == 0) return 0;
    if ((rc = storage_dir_check_version(host, lmdb->dir, CLEAN)) != 0) return rc;
    lmdb->map_bytes = MAX(env->capacity_bytes, MAP_MIN_BYTES + overhead) - overhead;
    lmdb->map_bytes -= lmdb->map_bytes % (uint64_t)getpagesize();
    lmdb->reserve_bytes = MIN(lmdb->map_bytes / 8, RESERVE_MAX_BYTES);
    if ((lmdb->dir_fd = storage_dir_open(host, lmdb->dir)) < 0) return lmdb->dir_fd;
    lmdb->env_lock = (pthread_rwlock_t)PTHREAD_RWLOCK_WRITER_NONRECURSIVE_INITIALIZER_NP;
    guard_install();
    if (!grow_drops(lmdb)) rc = ENOMEM;
    else if (env->is_warm && reopen(lmdb)) return 0;
    else if ((rc = remove_database(lmdb)) == 0 && (rc = guard_run(open_database, lmdb)) == 0)
        return 0;
    lmdb->is_broken = rc == GUARD_FAULT;
    lmdb->is_clean = true; /* This keeps fini() from deleting the existing files. */
    fini(lmdb);
    return host->set_error(host, storage_errno_to_code(rc), "dir", "cannot make " DATA " in it: %s",
                           mdb_strerror(rc == GUARD_FAULT ? EIO : rc));
}

static int validate_options(const void *self, const struct loom_host *host)
{
    return storage_dir_check(host, ((const struct lmdb *)self)->dir);
}

static const struct loom_option options[] = {STORAGE_DIR_OPTION(struct lmdb, dir), LOOM_OPTION_END};

static const struct loom_storage_ops ops = {.struct_size = sizeof ops,
                                            .instance_size = sizeof(struct lmdb),
                                            .options = options,
                                            .validate_options = validate_options,
                                            .init = init,
                                            .fini = fini,
                                            .put = put,
                                            .get = get,
                                            .remove = remove_values,
                                            .stored_size = stored_size,
                                            .tick = tick,
                                            .sync = sync_all,
                                            .recover = recover};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_STORAGE("lmdb", "stores values in an LMDB database", &ops))
