/* This file decides whether the files of Redis must be imported, and makes the import atomic (see
 * redis.h).
 *
 * The import fills PART_DIR, which is synced and then renamed. So the data directory exists only if
 * it is complete, and a start after a crash begins again. The files of Redis are only read.
 * docs/reference/file-formats.md specifies the record of the import. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <ftw.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "plugins/internal/common/state_file.h"
#include "tools/launcher/redis.h"

#define PART_DIR REDIS_DATA_DIR ".part"

/* ---- finding the files ----------------------------------------------------------------------- */

/* path_exists() fails if it cannot be sure, as for a symbolic link to a missing volume. */
static bool path_exists(const char *path)
{
    struct stat about;

    if (lstat(path, &about) != 0 && (errno == ENOENT || errno == ENOTDIR)) return false;
    if (stat(path, &about) != 0) launcher_fail("cannot access %s: %s", path, strerror(errno));
    return true;
}

static const char *manifest_of(const struct redis_config *config)
{
    return launcher_format("%s/%s.manifest", config->appenddirname, config->appendfilename);
}

/* find_source() returns the file that Redis would load, relative to dir, or NULL. */
static const char *find_source(const struct redis_config *config)
{
    bool uses_aof = strcmp(config->appendonly, "yes") == 0;

    if (uses_aof && path_exists(redis_path(config, manifest_of(config))))
        return manifest_of(config);
    const char *file = uses_aof ? config->appendfilename : config->dbfilename;

    return path_exists(redis_path(config, file)) ? file : NULL; /* The name may be empty. */
}

bool redis_has_data(const struct redis_config *config)
{
    return path_exists(redis_path(config, REDIS_DATA_DIR)) || find_source(config) != NULL;
}

/* list_directory() returns the sorted entries of a directory. A missing directory has none. */
static size_t list_directory(const char *path, struct dirent ***ret)
{
    int n = scandir(path, ret, NULL, alphasort);

    if (n < 0 && errno != ENOENT && errno != ENOTDIR)
        launcher_fail("cannot list %s: %s", path, strerror(errno));
    return n < 0 ? 0 : (size_t)n;
}

/* list_files() returns the existing files that Redis would load with appendonly yes or no. Each
 * name ends with a newline. */
static char *list_files(const struct redis_config *config)
{
    const char *aof = config->appendfilename;
    struct text names = {0};
    struct dirent **entries = NULL;
    size_t n = list_directory(config->appenddirname, &entries);

    if (path_exists(config->dbfilename)) text_add(&names, "%s\n", config->dbfilename);
    if (path_exists(aof)) text_add(&names, "%s\n", aof);
    for (size_t i = 0; i < n; i++)
        if (strncmp(entries[i]->d_name, aof, strlen(aof)) == 0)
            text_add(&names, "%s/%s\n", config->appenddirname, entries[i]->d_name);
    return launcher_string(&names);
}

/* ---- the record ------------------------------------------------------------------------------ */

/* describe_file() returns the file's line of the record. It depends only on the name and the
 * content, so that a copy of the directory is still accepted. */
static const char *describe_file(const char *name)
{
    static char block[1 << 18];
    static XXH3_state_t state;
    int fd = open(name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    uint64_t bytes = 0;
    ssize_t n = -1;

    XXH3_128bits_reset(&state);
    while (fd >= 0 && (n = read(fd, block, sizeof block)) > 0) {
        XXH3_128bits_update(&state, block, (size_t)n);
        bytes += (uint64_t)n;
    }
    if (n < 0) launcher_fail("cannot read %s: %s", name, strerror(errno));
    close(fd);
    XXH128_hash_t hash = XXH3_128bits_digest(&state);

    return launcher_format("file %016" PRIx64 "%016" PRIx64 " %" PRIu64 " %s\n", hash.high64,
                           hash.low64, bytes, name);
}

static const char *make_record(const struct redis_config *config, const char *source)
{
    struct text record = {0};
    char *names = list_files(config);

    text_add(&record, "source %s\n", source);
    while (*names != '\0') text_add(&record, "%s", describe_file(strsep(&names, "\n")));
    return launcher_string(&record);
}

/* read_record() returns the body of the state file `imported`, or "" if there is none. */
static const char *read_record(const struct redis_config *config)
{
    struct text record;
    struct error error;

    if (state_file_read(disk_real(), redis_path(config, REDIS_DATA_DIR), STATE_FILE_IMPORTED,
                        &record, &error) < 0)
        launcher_fail("%s", error.text);
    return launcher_string(&record);
}

static void fail_diverged(const struct redis_config *config, const char *name, const char *why)
{
    launcher_fail("cannot start: %s %s, so it may have data that LoomCache lacks. To keep the data "
                  "of LoomCache, move the files of Redis out of %s. To replace it with the data of "
                  "Redis, move " REDIS_DATA_DIR " out of that directory",
                  redis_path(config, name), why, config->dir);
}

/* Redis servers can share a dir if their files have different names, as the instances of Debian's
 * redis-server@.service do. They must not share the data directory. */
static void check_same_server(const struct redis_config *config, const char *names,
                              struct loom_slice record)
{
    if (!slice_take(&record, "source ")) return;
    struct loom_slice line = slice_cut(&record, '\n');
    const char *imported = launcher_format("%.*s", (int)line.len, line.data);

    if (path_exists(imported) &&
        strstr(launcher_format("\n%s", names), launcher_format("\n%s\n", imported)) == NULL)
        launcher_fail("cannot start: %s was imported from %s, which this configuration does not "
                      "name. If that file belongs to another server, give each server its own dir. "
                      "Otherwise move the file out of %s",
                      redis_path(config, REDIS_DATA_DIR), imported, config->dir);
}

/* verify_files() accepts that files are missing, because the operator may delete them. */
static void verify_files(const struct redis_config *config, const char *source)
{
    char *names = list_files(config);
    const char *record = read_record(config);

    check_same_server(config, names, slice_of_text(record));
    while (*names != '\0') {
        const char *name = strsep(&names, "\n");

        if (*record == '\0') fail_diverged(config, name, "was never imported into " REDIS_DATA_DIR);
        if (strstr(record, launcher_format("\n%s", describe_file(name))) == NULL)
            fail_diverged(config, name, "has changed or appeared since LoomCache first started");
    }
    /* An AOF is usually newer than the RDB file that was imported in its place. */
    if (source != NULL && strcmp(config->appendonly, "yes") == 0 &&
        !slice_begins(slice_of_text(record), launcher_format("source %s\n", source)))
        fail_diverged(config, source, "is not the file that was imported");
}

/* ---- the first start ------------------------------------------------------------------------- */

static bool looks_like_data(const char *name)
{
    if (fnmatch("temp-*", name, 0) == 0) return false; /* Redis has not completed such a file. */
    return fnmatch("*.rdb", name, 0) == 0 || fnmatch("*.aof*", name, 0) == 0;
}

/* check_nothing_is_left() runs before the node starts empty. Redis would start empty too, but that
 * is nearly always a mistake. */
static void check_nothing_is_left(const struct redis_config *config)
{
    struct redis_config usual = {.dbfilename = "dump.rdb",
                                 .appendfilename = "appendonly.aof",
                                 .appenddirname = "appendonlydir"};
    char *names = launcher_format("%s%s", list_files(config), list_files(&usual));
    struct dirent **entries = NULL;

    if (*names != '\0')
        launcher_fail("cannot start empty beside old data: Redis would not load %s with appendonly "
                      "%s, dbfilename %s, appenddirname %s and appendfilename %s. To import that "
                      "data, start once with the directives that load it. To start empty, move it "
                      "out of %s",
                      strsep(&names, "\n"), config->appendonly, config->dbfilename,
                      config->appenddirname, config->appendfilename, config->dir);
    /* A file with another name may belong to another server. */
    for (size_t i = 0, n = list_directory(".", &entries); i < n; i++) {
        const char *name = entries[i]->d_name;

        if (looks_like_data(name) ||
            access(launcher_format("%s/%s.manifest", name, config->appendfilename), F_OK) == 0)
            launcher_log("warning: starting empty beside %s, which the configuration does not name",
                         redis_path(config, name));
    }
}

static int remove_entry(const char *path, const struct stat *about, int type, struct FTW *walk)
{
    (void)about, (void)type, (void)walk;
    return remove(path);
}

static void remove_part_dir(void) { nftw(PART_DIR, remove_entry, 8, FTW_DEPTH | FTW_PHYS); }

static int sync_entry(const char *path, const struct stat *about, int type, struct FTW *walk)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC), rc = fd < 0 ? -1 : fsync(fd);

    (void)about, (void)type, (void)walk;
    if (fd >= 0) close(fd);
    return rc;
}

static void publish_import(const struct redis_config *config, const char *record)
{
    errno =
        -state_file_write(disk_real(), PART_DIR, STATE_FILE_IMPORTED, slice_of_text(record), NULL);
    if (errno != 0 || nftw(PART_DIR, sync_entry, 8, FTW_DEPTH | FTW_PHYS) != 0 ||
        rename(PART_DIR, REDIS_DATA_DIR) != 0 || sync_entry(".", NULL, 0, NULL) != 0)
        launcher_fail("cannot store the imported data in %s: %s", config->dir, strerror(errno));
}

/* A Redis that still runs would write its files again when it stops. */
static void check_port_is_free(const char *port)
{
    struct sockaddr_in local = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    local.sin_port = htons((uint16_t)strtoul(port != NULL ? port : "0", NULL, 10));
    if (fd < 0) return;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (bind(fd, (struct sockaddr *)&local, sizeof local) != 0 && errno == EADDRINUSE)
        launcher_fail("cannot import: port %s is in use. Stop Redis first", port);
    close(fd);
}

static void import_once(const struct redis_config *config, const char *source)
{
    bool uses_aof = strcmp(config->appendonly, "yes") == 0;

    check_port_is_free(settings_get("server.port"));
    check_port_is_free(settings_get("tls.port"));
    if (uses_aof && strcmp(config->aof_load_truncated, "no") == 0)
        launcher_fail("cannot import %s with aof-load-truncated no, because the import accepts a "
                      "truncated file. Run redis-check-aof, and start once with the value yes",
                      source);
    if (!uses_aof && (path_exists(manifest_of(config)) || path_exists(config->appendfilename)))
        launcher_log(
            "warning: the append-only file in %s is not imported, because appendonly is no",
            config->dir);
    launcher_log("importing %s. Clients can connect when that is complete",
                 redis_path(config, source));
    const char *record = make_record(config, source);

    remove_part_dir();
    if (mkdir(PART_DIR, 0700) != 0)
        launcher_fail("cannot create %s: %s", redis_path(config, PART_DIR), strerror(errno));
    /* A later command of an append-only file would make an evicted key return incomplete. */
    const char *policy = uses_aof ? "noeviction" : getenv("LOOMCACHE_EVICTION_POLICY");

    if (policy == NULL) policy = settings_get("eviction.policy");
    if (!redis_import(redis_path(config, source), PART_DIR, policy)) {
        remove_part_dir(); /* Redis may need the space. */
        launcher_fail("cannot start: the import of %s failed for the reason above. The files of "
                      "Redis are unchanged, so Redis can still run. If a key or a command is not "
                      "supported, delete that key in Redis, and run SAVE and BGREWRITEAOF there",
                      source);
    }
    if (strcmp(record, make_record(config, source)) != 0)
        launcher_fail("cannot import %s: the files changed during the import. Stop Redis first",
                      source);
    publish_import(config, record);
}

/* lock_dir() returns a descriptor that the processes of the import inherit. So the lock lasts until
 * all of them have ended, even if the launcher is killed. */
static int lock_dir(const struct redis_config *config)
{
    int fd = open(".", O_RDONLY);

    if (fd < 0) launcher_fail("cannot open %s: %s", config->dir, strerror(errno));
    /* NFS cannot lock a directory, and gives another error. */
    if (flock(fd, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK) return fd;
    launcher_log("waiting for another process that has locked %s", config->dir);
    flock(fd, LOCK_EX);
    return fd;
}

void redis_prepare_data(const struct redis_config *config)
{
    const char *names = launcher_format("%s%s%s", config->dbfilename, config->appendfilename,
                                        config->appenddirname);

    if (*config->appendfilename == '\0' || *config->appenddirname == '\0' ||
        strchr(names, '\n') != NULL)
        launcher_fail("invalid dbfilename, appendfilename or appenddirname: expected a file name");
    const char *source = find_source(config);
    int lock = source != NULL && !path_exists(REDIS_DATA_DIR) ? lock_dir(config) : -1;

    if (path_exists(REDIS_DATA_DIR)) verify_files(config, source);
    else if (source != NULL) import_once(config, source);
    else check_nothing_is_left(config);
    if (lock >= 0) close(lock);
    if (source != NULL)
        launcher_log("warning: %s is no longer updated, not even by SAVE. Back up %s instead",
                     source, redis_path(config, REDIS_DATA_DIR));
}
