/* This file gives a finished dump its names, in the steps that README.md lists. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/base/pause_point.h"
#include "plugins/internal/common/state_file.h"
#include "plugins/internal/disk/disk_owned.h"
#include "plugins/internal/rdb/rdb.h"

#define ORIGINALS_DIR "redis-originals"
#define COPY_BYTES (8u << 20)

struct path {
    char text[PATH_MAX];
};

struct publication {
    struct rdb *rdb;
    struct rdb_job *job;
    struct error *error;
    bool as_aof;
    struct text record;    /* The record before this dump. */
    struct text in_place;  /* The lines of the earlier dumps that exist. */
    struct text originals; /* The names of the originals that this dump replaces. */
    char aside[64];        /* The directory for these originals. */
};

LOOM_PRINTF(1, 2) static struct path path_of(const char *format, ...)
{
    struct path path;
    va_list args;

    va_start(args, format);
    vsnprintf(path.text, sizeof path.text, format, args);
    va_end(args);
    return path;
}

static int fail_step(struct error *error, const char *step, const char *name)
{
    return error_set(error, LOOM_E_IO, "cannot %s %s: %s", step, name, strerror(errno));
}

static int sync_directory(const char *name, struct error *error)
{
    errno = -disk_real()->ops->sync_dir(disk_real(), name);
    return errno == 0 ? 0 : fail_step(error, "sync the directory", name);
}

/* ---- the temporary files --------------------------------------------------------------------- */

/* The names are fixed, so that a start finds what a crash has left. */
static struct path temp_of(const struct rdb *rdb, bool is_aof)
{
    return path_of("temp-%s%s", is_aof ? "aof-" : "", rdb->names.dbfilename);
}

void publish_clean(const struct rdb *rdb)
{
    unlink(temp_of(rdb, false).text);
    unlink(temp_of(rdb, true).text);
}

int publish_begin(struct rdb *rdb, struct rdb_job *job)
{
    const struct path temp = temp_of(rdb, false);
    struct stat previous;

    if (*rdb->names.dbfilename == '\0' && (job->purposes & RDB_PUBLISH))
        return error_set(&job->error, LOOM_E_CONFIG, "dbfilename is empty. Set it to a file name");
    publish_clean(rdb);
    if (redis_files_head_has(rdb->names.dbfilename, REDIS_AUX_DUMP) &&
        stat(rdb->names.dbfilename, &previous) == 0)
        job->freed_bytes = (uint64_t)previous.st_size;
    job->fd = open(temp.text, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0666);
    if (job->fd >= 0) return encode_check_space(rdb, job, 0, &job->error);
    return fail_step(&job->error, "create a file in", config_working_dir(rdb->server->config));
}

/* Servers without a WAL can share a directory, and so the temporary name. */
static int check_own_temp(struct publication *p)
{
    struct stat own, named;

    if (fstat(p->job->fd, &own) == 0 && stat(temp_of(p->rdb, false).text, &named) == 0 &&
        named.st_ino == own.st_ino)
        return 0;
    return error_set(p->error, LOOM_E_IO,
                     "another process has removed %.300s. Give each server its own dir",
                     temp_of(p->rdb, false).text);
}

static int copy_to_second_name(struct publication *p, struct error *error)
{
    const struct path temp = temp_of(p->rdb, true);
    int fd = open(temp.text, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0666);
    int rc = fd >= 0 ? encode_check_space(p->rdb, p->job, p->job->bytes, error)
                     : fail_step(error, "create", temp.text);

    for (off_t at = 0; rc == 0 && (uint64_t)at < p->job->bytes;) {
        STORE_RELAXED(p->job->active_ms, clock_boot_ms());
        if (sendfile(fd, p->job->fd, &at, COPY_BYTES) <= 0 || fdatasync(fd) != 0)
            rc = fail_step(error, "write", temp.text);
    }
    if (fd >= 0) close(fd);
    return rc;
}

/* A file system without hard links gets a copy. */
static int make_second_name(struct publication *p)
{
    if (link(temp_of(p->rdb, false).text, temp_of(p->rdb, true).text) == 0) return 0;
    return copy_to_second_name(p, p->error);
}

/* Redis keeps the append-only file as its base, and a tool that overwrites dbfilename must not
 * change it. The dump is in place by now, so a slow or failed copy does no harm. */
static void separate_names(struct publication *p)
{
    const char *name = p->rdb->names.appendfilename;
    struct stat about;

    if (stat(name, &about) == 0 && about.st_nlink > 1 && copy_to_second_name(p, NULL) == 0 &&
        rename(temp_of(p->rdb, true).text, name) == 0)
        sync_directory(".", NULL);
}

/* ---- the files that are in place ------------------------------------------------------------- */

static int inspect_file(struct publication *p, const char *name)
{
    const struct redis_names *names = &p->rdb->names;
    bool is_aof = strcmp(name, names->appendfilename) == 0;

    STORE_RELAXED(p->job->active_ms, clock_boot_ms());
    int kind = redis_files_classify(text_bytes(&p->record), name, &p->in_place, p->error);

    /* After appendonly has been turned off, an earlier dump must not be left to grow old. */
    if (kind == REDIS_FILE_DUMP && is_aof) p->as_aof = true;
    if (!p->as_aof && strcmp(name, names->dbfilename) != 0) {
        *p->error = (struct error){0};
        return 0;
    }
    if (kind == REDIS_FILE_ORIGINAL) text_add_bytes(&p->originals, name, strlen(name) + 1);
    if (kind == REDIS_FILE_FOREIGN && !redis_files_is_empty(name))
        return error_set(
            p->error, LOOM_E_STATE,
            "another program has written %.200s, which is not overwritten. Move it away. "
            "To load it instead, run `touch " REDIS_DATA_DIR "/" REDIS_REPLACEABLE
            "` in dir, and restart the server",
            name);
    return kind < 0 ? kind : 0;
}

static int inspect_files(struct publication *p)
{
    struct text list = {0};
    int rc =
        state_file_read(disk_real(), REDIS_DATA_DIR, STATE_FILE_REDIS_FILES, &p->record, p->error);

    if (rc == STATE_FILE_MISSING) *p->error = (struct error){0};
    if (rc >= 0) rc = redis_files_list(&p->rdb->names, &list, p->error);
    REDIS_FILES_EACH (name, &list)
        if (rc == 0) rc = inspect_file(p, name);
    text_free(&list);
    if (rc == 0 && (p->in_place.failed || p->originals.failed || p->record.failed))
        rc = error_set(p->error, LOOM_E_NOMEM, "out of memory");
    return rc;
}

/* ---- the record ------------------------------------------------------------------------------ */

static int store_record(const struct server *server, struct text *record, struct error *error)
{
    /* Both names lead to the same directory, but disk_owned() knows only the first. */
    const char *dir = server->wal_node != NULL
                          ? config_find(server->config, "persistence.dir")->text
                          : REDIS_DATA_DIR;

    errno = record->failed ? ENOMEM
                           : -state_file_write(disk_owned(), dir, STATE_FILE_REDIS_FILES,
                                               text_bytes(record), NULL);
    int rc = errno == 0 ? 0 : fail_step(error, "write a file in", REDIS_DATA_DIR);

    text_free(record);
    return rc;
}

static int add_stamps(const struct rdb *rdb, struct text *record, struct error *error)
{
    struct text list = {0};
    int rc = redis_files_list(&rdb->names, &list, error);

    REDIS_FILES_EACH (name, &list) redis_files_add_stamp(record, name);
    redis_files_add_stamp(record, REDIS_STAMPED_WITNESS);
    text_free(&list);
    return rc;
}

void publish_stamp(const struct rdb *rdb, bool renews_all)
{
    struct text old, record = {0};
    struct error error;

    if (rdb->server->wal_node == NULL) return;
    int rc = state_file_read(disk_real(), REDIS_DATA_DIR, STATE_FILE_REDIS_FILES, &old, &error);

    for (struct loom_slice rest = text_bytes(&old); rc == 0 && rest.len > 0;) {
        const struct loom_slice line = slice_cut(&rest, '\n');

        if (!renews_all || !slice_begins(line, "stamp "))
            text_add(&record, "%.*s\n", (int)line.len, line.data);
    }
    if (rc == 0) rc = add_stamps(rdb, &record, &error);
    if (rc == 0 && !slice_equal(text_bytes(&record), text_bytes(&old)))
        rc = store_record(rdb->server, &record, &error);
    if (rc < 0) LOG_WARN("rdb", "cannot record the files of Redis: %s", error.text);
    text_free(&record);
    text_free(&old);
}

/* survives() returns true if a line of the old record belongs in the new one. */
static bool survives(const struct publication *p, struct loom_slice line, bool is_complete)
{
    const struct loom_slice name = redis_files_name_in(line);
    bool is_replaced = p->as_aof ? !slice_equal_text(name, REDIS_STAMPED_WITNESS)
                                 : slice_equal_text(name, p->rdb->names.dbfilename);

    if (slice_begins(line, "source ")) return !is_complete || !p->as_aof;
    if (slice_begins(line, "file ")) return !is_complete || !is_replaced;
    return slice_begins(line, "stamp ") && !is_replaced;
}

/* write_record() keeps the files that the dump replaces, unless is_complete is true. */
static int write_record(struct publication *p, const struct text *own_line, bool is_complete)
{
    const struct redis_names *names = &p->rdb->names;
    struct text record = {0};

    for (struct loom_slice rest = text_bytes(&p->record); rest.len > 0;) {
        const struct loom_slice line = slice_cut(&rest, '\n');

        if (survives(p, line, is_complete)) text_add(&record, "%.*s\n", (int)line.len, line.data);
    }
    text_add(&record, "name %s\n", names->dbfilename);
    if (p->as_aof) text_add(&record, "name %s\n", names->appendfilename);
    if (!is_complete) text_add_bytes(&record, text_bytes(&p->in_place).data, p->in_place.used);
    text_add_bytes(&record, text_bytes(own_line).data, own_line->used);
    record.failed |= own_line->failed;
    if (is_complete && !(p->job->purposes & RDB_SEND)) add_stamps(p->rdb, &record, NULL);
    return store_record(p->rdb->server, &record, p->error);
}

/* ---- the originals --------------------------------------------------------------------------- */

/* The name is new, so that no earlier original is overwritten. */
static int make_aside_dir(struct publication *p)
{
    char date[32];

    strftime(date, sizeof date, "%Y%m%dT%H%M%SZ", gmtime_r(&(time_t){time(NULL)}, &(struct tm){0}));
    mkdir(ORIGINALS_DIR, 0777);
    for (unsigned i = 1; i < 100; i++) {
        snprintf(p->aside, sizeof p->aside, ORIGINALS_DIR "/%s-%u", date, i);
        if (mkdir(p->aside, 0777) == 0) return sync_directory(ORIGINALS_DIR, p->error);
    }
    return fail_step(p->error, "create", p->aside);
}

/* keep_singles() links the originals that a rename will replace, so that their names never
 * vanish. Without hard links, it moves them. */
static int keep_singles(struct publication *p)
{
    REDIS_FILES_EACH (name, &p->originals) {
        const struct path to = path_of("%s/%s", p->aside, name);

        if (strchr(name, '/') == NULL && link(name, to.text) != 0 && rename(name, to.text) != 0)
            return fail_step(p->error, "keep the original", name);
    }
    return sync_directory(p->aside, p->error);
}

static int move_parts(struct publication *p)
{
    const char *directory = p->rdb->names.appenddirname;
    const struct path to = path_of("%s/%s", p->aside, directory),
                      manifest = path_of("%s/%s.manifest", directory, p->rdb->names.appendfilename);
    bool has_moved = false;

    for (int is_first = 1; is_first >= 0; is_first--)
        REDIS_FILES_EACH (name, &p->originals) {
            if (strchr(name, '/') == NULL || (strcmp(name, manifest.text) == 0) != is_first)
                continue;
            mkdir(to.text, 0777);
            if (rename(name, path_of("%s/%s", p->aside, name).text) != 0)
                return fail_step(p->error, "keep the original", name);
            has_moved = true;
            PAUSE_POINT("pause-dump-moving-parts");
        }
    if (!has_moved) return 0;
    int rc = sync_directory(to.text, p->error);

    if (rc == 0) rc = sync_directory(p->aside, p->error);
    if (rc == 0) rc = sync_directory(directory, p->error);
    rmdir(directory);
    return rc;
}

/* ---- the steps ------------------------------------------------------------------------------- */

static int rename_temps(struct publication *p)
{
    const struct redis_names *names = &p->rdb->names;

    if (p->as_aof && rename(temp_of(p->rdb, true).text, names->appendfilename) != 0)
        return fail_step(p->error, "replace", names->appendfilename);
    PAUSE_POINT("pause-dump-between-names");
    if (rename(temp_of(p->rdb, false).text, names->dbfilename) != 0)
        return fail_step(p->error, "replace", names->dbfilename);
    return sync_directory(".", p->error);
}

static int replace_recorded(struct publication *p)
{
    struct text line = {0};
    bool has_originals = p->originals.used > 0;
    int rc = redis_files_add_dump(&line, temp_of(p->rdb, false).text, p->error);

    PAUSE_POINT("pause-dump-before-record");
    if (rc == 0) rc = write_record(p, &line, false);
    if (rc == 0 && has_originals) rc = make_aside_dir(p);
    if (rc == 0 && has_originals) rc = keep_singles(p);
    PAUSE_POINT("pause-dump-before-names");
    if (rc == 0) rc = rename_temps(p);
    if (rc == 0 && has_originals) rc = move_parts(p);
    PAUSE_POINT("pause-dump-after-names");
    if (rc == 0 && p->as_aof && (p->job->purposes & RDB_FINAL)) separate_names(p);
    if (rc == 0) rc = write_record(p, &line, true);
    if (rc == 0 && has_originals)
        LOG_INFO("rdb", "imported files replaced: the originals are now in %s, and can be deleted",
                 p->aside);
    if (rc == 0 && (p->job->purposes & RDB_FINAL)) rc = redis_files_mark(REDIS_DATA_DIR, p->error);
    /* An operator who has moved the foreign file away no longer wants a restore. */
    else if (rc == 0 && redis_files_unmark(REDIS_DATA_DIR, p->error) < 0) rc = p->error->code;
    text_free(&line);
    return rc;
}

int publish_commit(struct rdb *rdb, struct rdb_job *job, bool as_aof)
{
    struct publication p = {.rdb = rdb, .job = job, .error = &job->error, .as_aof = as_aof};
    bool has_wal = rdb->server->wal_node != NULL;
    int rc = has_wal ? inspect_files(&p) : 0;

    if (rc == 0) rc = check_own_temp(&p);
    if (rc == 0 && p.as_aof) rc = make_second_name(&p);
    if (rc == 0) rc = has_wal ? replace_recorded(&p) : rename_temps(&p);
    text_free(&p.record);
    text_free(&p.in_place);
    text_free(&p.originals);
    return rc;
}
