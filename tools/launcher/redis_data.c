/* This file decides whether the files of Redis must be imported, and makes the import atomic (see
 * redis.h).
 *
 * The import fills PART_DIR, which is synced and then renamed. So the data directory exists only if
 * it is complete, and a start after a crash begins again. The files of Redis are only read. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <ftw.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "plugins/internal/common/state_file.h"
#include "tools/launcher/redis.h"

#define PART_DIR REDIS_DATA_DIR ".part"
#define REPLACED_DIR REDIS_DATA_DIR ".replaced"

/* ---- finding the files ----------------------------------------------------------------------- */

/* path_exists() fails if it cannot be sure, as for a symbolic link to a missing volume. */
static bool path_exists(const char *path)
{
    struct stat about;

    if (lstat(path, &about) != 0 && (errno == ENOENT || errno == ENOTDIR)) return false;
    if (stat(path, &about) != 0) launcher_fail("cannot access %s: %s", path, strerror(errno));
    return true;
}

static bool uses_aof(const struct redis_config *config)
{
    return strcmp(config->appendonly, "yes") == 0;
}

static const char *manifest_of(const struct redis_config *config)
{
    return launcher_format("%s/%s.manifest", config->appenddirname, config->appendfilename);
}

/* find_source() returns the file that Redis would load, relative to dir, or NULL. */
static const char *find_source(const struct redis_config *config)
{
    if (uses_aof(config) && path_exists(redis_path(config, manifest_of(config))))
        return manifest_of(config);
    const char *file = uses_aof(config) ? config->appendfilename : config->dbfilename;

    return path_exists(redis_path(config, file)) ? file : NULL; /* The name may be empty. */
}

bool redis_has_data(const struct redis_config *config)
{
    return path_exists(redis_path(config, REDIS_DATA_DIR)) || find_source(config) != NULL;
}

static struct text list_files(const struct redis_config *config)
{
    const struct redis_names names = {config->dbfilename, config->appendfilename,
                                      config->appenddirname};
    struct text list = {0};
    struct error error;

    if (redis_files_list(&names, &list, &error) != 0) launcher_fail("%s", error.text);
    return list;
}

/* Valkey also runs under the name redis-server, and one image replaces both servers. */
const char *redis_find_format(const struct redis_config *config)
{
    const struct text list = list_files(config);
    bool is_valkey = strcmp(launcher_name, "valkey-server") == 0;

    REDIS_FILES_EACH (name, &list) is_valkey |= redis_files_head_has(name, "\xfa\nvalkey-ver");
    return is_valkey ? "valkey" : "redis";
}

/* ---- the record ------------------------------------------------------------------------------ */

static const char *make_record(const struct redis_config *config, const char *source)
{
    const struct text list = list_files(config);
    struct text record = {0};
    struct error error;

    text_add(&record, "source %s\n", find_source(config) != NULL ? find_source(config) : source);
    text_add(&record, "name %s\n", config->dbfilename);
    REDIS_FILES_EACH (name, &list)
        if (redis_files_add_original(&record, name, &error) != 0) launcher_fail("%s", error.text);
    return launcher_string(&record);
}

/* read_record() returns the body of the state file `redis-files`, or "" if there is none. */
static const char *read_record(const struct redis_config *config)
{
    struct text record;
    struct error error;

    if (state_file_read(disk_real(), redis_path(config, REDIS_DATA_DIR), STATE_FILE_REDIS_FILES,
                        &record, &error) < 0)
        launcher_fail("%s", error.text);
    return launcher_string(&record);
}

static enum redis_file_kind classify_file(const char *record, const char *name)
{
    struct error error;
    int kind = redis_files_classify(slice_of_text(record), name, NULL, &error);

    if (kind < 0) launcher_fail("%s", error.text);
    return (enum redis_file_kind)kind;
}

/* ---- later starts ---------------------------------------------------------------------------- */

/* Redis servers can share a dir if their files have different names, as the instances of Debian's
 * redis-server@.service do. They must not share the data directory. */
static void check_same_server(const struct redis_config *config, const struct text *list,
                              struct loom_slice record)
{
    while (record.len > 0) {
        struct loom_slice line = slice_cut(&record, '\n');

        if (!slice_take(&line, "source ") && !slice_take(&line, "name ")) continue;
        const char *own = launcher_format("%.*s", (int)line.len, line.data);
        bool is_named = false;

        REDIS_FILES_EACH (name, list) is_named |= strcmp(name, own) == 0;
        if (!is_named && path_exists(own))
            launcher_fail("cannot start: %s belongs to %s, which this configuration does not name. "
                          "If that file belongs to another server, give each server its own dir. "
                          "Otherwise move the file out of %s",
                          redis_path(config, REDIS_DATA_DIR), own, config->dir);
    }
}

static bool is_part_of(const char *source, const char *name)
{
    return source != NULL && (strcmp(source, name) == 0 ||
                              (strchr(source, '/') != NULL && strchr(name, '/') != NULL));
}

/* find_newer_source() returns the file to import because the WAL does not outrank it, or NULL. A
 * changed RDB file counts even with appendonly yes, because it is a restore. Missing files are
 * accepted, because the operator may delete them. */
static const char *find_newer_source(const struct redis_config *config)
{
    const struct text list = list_files(config);
    const char *record = read_record(config), *source = find_source(config), *stray = NULL;
    bool has_new_rdb = false;
    struct stat marker;

    check_same_server(config, &list, slice_of_text(record));
    REDIS_FILES_EACH (name, &list) {
        enum redis_file_kind kind = classify_file(record, name);
        /* An AOF is usually newer than the RDB file that was imported in its place. */
        bool was_skipped =
            kind == REDIS_FILE_ORIGINAL && uses_aof(config) && is_part_of(source, name) &&
            !slice_begins(slice_of_text(record), launcher_format("source %s\n", source));

        if (was_skipped)
            launcher_fail(
                "cannot start: %s is not the file that was imported. To keep the data of "
                "LoomCache, move the append-only file out of %s. To import it, move " REDIS_DATA_DIR
                " out of that directory",
                redis_path(config, source), config->dir);
        if (kind != REDIS_FILE_FOREIGN || redis_files_is_empty(name)) continue;
        if (is_part_of(source, name)) return source;
        if (strcmp(name, config->dbfilename) == 0) has_new_rdb = true;
        else stray = name;
    }
    if (stray != NULL)
        launcher_fail("cannot start: %s has changed or appeared, but Redis would not load it with "
                      "this configuration. Start with the directives that load it, or move it out "
                      "of %s",
                      redis_path(config, stray), config->dir);
    if (has_new_rdb) return config->dbfilename;
    bool is_requested =
        stat(REDIS_DATA_DIR "/" REDIS_REPLACEABLE, &marker) == 0 && marker.st_size == 0;

    return is_requested && source != NULL && !redis_files_is_empty(source) ? source : NULL;
}

static const char *quote_for_shell(const char *word)
{
    struct text quoted = {0};

    for (const char *at = word; *at != '\0'; at++)
        text_add(&quoted, "%s%c", strchr(" !\"#$&'()*;<>?[\\]`{|}", *at) != NULL ? "\\" : "", *at);
    return launcher_string(&quoted);
}

/* check_replaceable() fails unless the data directory may be replaced with the data of `source`.
 * It returns the directory's lock. */
static int check_replaceable(const struct redis_config *config, const char *source)
{
    const char *marker = redis_path(config, REDIS_DATA_DIR "/" REDIS_REPLACEABLE);
    struct stat own, dir;
    int pid = 0;

    if (lstat(REDIS_DATA_DIR, &own) == 0 && stat(".", &dir) == 0 &&
        (S_ISLNK(own.st_mode) || own.st_dev != dir.st_dev))
        launcher_fail("cannot start: %s has changed, but cannot replace " REDIS_DATA_DIR ", which "
                      "is a link or a mount point. Move the file out of %s, start, and load it "
                      "with loomctl import",
                      redis_path(config, source), config->dir);
    if (!path_exists(marker))
        launcher_fail(
            "cannot start: %s has changed or appeared, but " REDIS_DATA_DIR " may have "
            "writes that no dump has. To load that file instead, run `touch %s` and "
            "start again. To keep the data of LoomCache, move the files of Redis out of %s",
            redis_path(config, source), quote_for_shell(marker), config->dir);
    int lock = disk_lock(REDIS_DATA_DIR, &pid);

    if (lock == -EWOULDBLOCK)
        launcher_fail("cannot start: process %d uses %s", pid, redis_path(config, REDIS_DATA_DIR));
    if (lock < 0) launcher_fail("cannot lock " REDIS_DATA_DIR ": %s", strerror(-lock));
    return lock;
}

/* ---- the first start ------------------------------------------------------------------------- */

static bool looks_like_data(const char *name)
{
    if (fnmatch("temp-*", name, 0) == 0) return false; /* Redis has not completed such a file. */
    return fnmatch("*.rdb", name, 0) == 0 || fnmatch("*.aof*", name, 0) == 0;
}

static const char *command_to_load_rdb(const struct redis_config *config)
{
    return launcher_format("ln -f %s %s", quote_for_shell(redis_path(config, config->dbfilename)),
                           quote_for_shell(redis_path(config, config->appendfilename)));
}

/* A dump has both names. If they differ, then one of them has been restored. */
static void check_names_agree(const struct redis_config *config, const char *source)
{
    struct text aof = {0};

    if (strcmp(source, config->appendfilename) != 0 ||
        !redis_files_head_has(source, REDIS_AUX_DUMP) || !path_exists(config->dbfilename) ||
        redis_files_add_dump(&aof, source, NULL) != 0 ||
        classify_file(launcher_string(&aof), config->dbfilename) == REDIS_FILE_DUMP)
        return;
    launcher_fail("cannot start: %s differs from %s, which Redis would load. To load the former, "
                  "run `%s` and start again. Otherwise move it out of %s",
                  config->dbfilename, source, command_to_load_rdb(config), config->dir);
}

/* check_nothing_is_left() runs before the node starts empty. Redis would start empty too, but that
 * is nearly always a mistake. */
static void check_nothing_is_left(const struct redis_config *config)
{
    struct redis_config usual = {.dbfilename = "dump.rdb",
                                 .appendfilename = "appendonly.aof",
                                 .appenddirname = "appendonlydir"};
    const struct text own = list_files(config), list = own.used > 0 ? own : list_files(&usual);
    struct dirent **entries = NULL;

    if (list.used > 0 && uses_aof(config) && list.used == strlen(config->dbfilename) + 1 &&
        strcmp(list.at, config->dbfilename) == 0)
        launcher_fail(
            "cannot start empty beside old data: Redis would not load %s with appendonly "
            "yes. To load it, run `%s` and start again. To start empty, move it out of %s",
            list.at, command_to_load_rdb(config), config->dir);
    if (list.used > 0)
        launcher_fail("cannot start empty beside old data: Redis would not load %s with appendonly "
                      "%s, dbfilename %s, appenddirname %s and appendfilename %s. To import that "
                      "data, start once with the directives that load it. To start empty, move it "
                      "out of %s",
                      list.at, config->appendonly, config->dbfilename, config->appenddirname,
                      config->appendfilename, config->dir);
    /* A file with another name may belong to another server. */
    for (int i = 0, n = scandir(".", &entries, NULL, alphasort); i < n; i++) {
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

static void remove_tree(const char *path) { nftw(path, remove_entry, 8, FTW_DEPTH | FTW_PHYS); }

static int sync_entry(const char *path, const struct stat *about, int type, struct FTW *walk)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC), rc = fd < 0 ? -1 : fsync(fd);

    (void)about, (void)type, (void)walk;
    if (fd >= 0) close(fd);
    return rc;
}

/* Only the data that were replaced last are kept, which is more than Redis would keep. The exchange
 * leaves no moment without a data directory, but not every file system has it. */
static int rename_part_dir(void)
{
    if (!path_exists(REDIS_DATA_DIR)) return rename(PART_DIR, REDIS_DATA_DIR);
    remove_tree(REPLACED_DIR);
    launcher_log("the previous data are kept in " REPLACED_DIR " until the next restore");
    if (renameat2(AT_FDCWD, PART_DIR, AT_FDCWD, REDIS_DATA_DIR, RENAME_EXCHANGE) == 0)
        return rename(PART_DIR, REPLACED_DIR);
    return rename(REDIS_DATA_DIR, REPLACED_DIR) != 0 ? -1 : rename(PART_DIR, REDIS_DATA_DIR);
}

static void publish_import(const struct redis_config *config, const char *record)
{
    errno = -state_file_write(disk_real(), PART_DIR, STATE_FILE_REDIS_FILES, slice_of_text(record),
                              NULL);
    if (errno != 0 || redis_files_mark(PART_DIR, NULL) != 0 ||
        nftw(PART_DIR, sync_entry, 8, FTW_DEPTH | FTW_PHYS) != 0 || rename_part_dir() != 0 ||
        sync_entry(".", NULL, 0, NULL) != 0)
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
    bool is_aof = strcmp(source, config->dbfilename) != 0;

    check_port_is_free(settings_get("server.port"));
    check_port_is_free(settings_get("tls.port"));
    if (is_aof && !redis_files_head_has(source, REDIS_AUX_DUMP) &&
        strcmp(config->aof_load_truncated, "no") == 0)
        launcher_fail("cannot import %s with aof-load-truncated no, because the import accepts a "
                      "truncated file. Run redis-check-aof, and start once with the value yes",
                      source);
    if (!uses_aof(config) &&
        (path_exists(manifest_of(config)) || path_exists(config->appendfilename)))
        launcher_log(
            "warning: the append-only file in %s is not imported, because appendonly is no",
            config->dir);
    launcher_log("importing %s. Clients can connect when that is complete",
                 redis_path(config, source));
    const char *record = make_record(config, source);

    remove_tree(PART_DIR);
    if (mkdir(PART_DIR, 0700) != 0)
        launcher_fail("cannot create %s: %s", redis_path(config, PART_DIR), strerror(errno));
    /* A later command of an append-only file would make an evicted key return incomplete. */
    const char *policy = is_aof ? "noeviction" : getenv("LOOMCACHE_EVICTION_POLICY");

    if (policy == NULL) policy = settings_get("eviction.policy");
    if (!redis_import(redis_path(config, source), PART_DIR, policy)) {
        remove_tree(PART_DIR); /* Redis may need the space. */
        if (path_exists(REDIS_DATA_DIR))
            launcher_fail("cannot start: the import of %s failed for the reason above. The data of "
                          "LoomCache are unchanged. To start with them, move the files of Redis "
                          "out of %s",
                          source, config->dir);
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

static void replace_if_changed(const struct redis_config *config)
{
    const char *source = find_newer_source(config);

    if (source != NULL) {
        int lock = check_replaceable(config, source);

        launcher_log("%s replaces the data of LoomCache", source);
        import_once(config, source);
        disk_unlock(lock);
    } else if (find_source(config) != NULL && !path_exists(REDIS_DATA_DIR "/" REDIS_REPLACEABLE)) {
        launcher_log("loading " REDIS_DATA_DIR ", which may be newer than %s. To load that file "
                     "instead, send SHUTDOWN NOSAVE and run `touch %s`",
                     find_source(config),
                     quote_for_shell(redis_path(config, REDIS_DATA_DIR "/" REDIS_REPLACEABLE)));
    }
}

void redis_prepare_data(const struct redis_config *config)
{
    const char *names = launcher_format("%s%s%s", config->dbfilename, config->appendfilename,
                                        config->appenddirname);

    if (*config->appendfilename == '\0' || *config->appenddirname == '\0' ||
        strpbrk(names, "\n/") != NULL)
        launcher_fail("invalid dbfilename, appendfilename or appenddirname: expected a file name");
    const char *source = find_source(config);
    int lock = source != NULL || path_exists(REDIS_DATA_DIR) ? lock_dir(config) : -1;

    if (path_exists(REDIS_DATA_DIR)) {
        replace_if_changed(config);
    } else if (source != NULL) {
        check_names_agree(config, source);
        import_once(config, source);
    } else {
        check_nothing_is_left(config);
    }
    if (lock >= 0) close(lock);
}
