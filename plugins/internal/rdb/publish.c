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

    if (*rdb->names.dbfilename == '\0' && (job->purposes & RDB_PUBLISH))
        return error_set(&job->error, LOOM_E_CONFIG, "dbfilename is empty. Set it to a file name");
    publish_clean(rdb);
    job->fd = open(temp.text, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0666);
    if (job->fd >= 0) return encode_check_space(rdb, 0, &job->error);
    return fail_step(&job->error, "create a file in", config_working_dir(rdb->server->config));
}

/* Servers without a WAL can share a directory, and so the temporary name. */
static int check_own_temp(struct publication *p, struct stat *ret)
{
    struct stat named;

    if (fstat(p->job->fd, ret) == 0 && stat(temp_of(p->rdb, false).text, &named) == 0 &&
        named.st_ino == ret->st_ino)
        return 0;
    return error_set(p->error, LOOM_E_IO,
                     "another process has removed %.300s. Give each server its own dir",
                     temp_of(p->rdb, false).text);
}

/* A file system without hard links gets a copy, with the same modification time. */
static int make_second_name(struct publication *p, const struct stat *about)
{
    const struct path temp = temp_of(p->rdb, true);

    if (link(temp_of(p->rdb, false).text, temp.text) == 0) return 0;
    int fd = open(temp.text, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0666);
    int rc = fd >= 0 ? 0 : fail_step(p->error, "create", temp.text);

    for (off_t at = 0; rc == 0 && at < about->st_size;) {
        STORE_RELAXED(p->job->active_ms, clock_boot_ms());
        rc = encode_check_space(p->rdb, COPY_BYTES, p->error);
        if (rc == 0 && (sendfile(fd, p->job->fd, &at, COPY_BYTES) <= 0 || fsync(fd) != 0))
            rc = fail_step(p->error, "write", temp.text);
    }
    if (rc == 0 &&
        (futimens(fd, (struct timespec[]){about->st_atim, about->st_mtim}) != 0 || fsync(fd) != 0))
        rc = fail_step(p->error, "write", temp.text);
    if (fd >= 0) close(fd);
    return rc;
}

/* ---- the files that are in place ------------------------------------------------------------- */

static bool is_empty_file(const char *name)
{
    struct stat about;

    return stat(name, &about) == 0 && about.st_size == 0;
}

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
    /* A shell empties the file before redis-cli --rdb writes to it. */
    if (kind == REDIS_FILE_FOREIGN && (!is_empty_file(name) || strchr(name, '/') != NULL))
        return error_set(p->error, LOOM_E_STATE,
                         "another program has written %.200s, which is not overwritten. Restart "
                         "the server to load that file, or move it away",
                         name);
    return kind < 0 ? kind : 0;
}

static int inspect_files(struct publication *p)
{
    struct text list = {0};
    int rc =
        state_file_read(disk_real(), REDIS_DATA_DIR, STATE_FILE_REDIS_FILES, &p->record, p->error);

    if (rc == STATE_FILE_MISSING) {
        *p->error = (struct error){0};
        text_add(&p->record, "source %s\n", p->rdb->names.dbfilename);
    }
    if (rc >= 0) rc = redis_files_list(&p->rdb->names, &list, p->error);
    REDIS_FILES_EACH (name, &list)
        if (rc == 0) rc = inspect_file(p, name);
    text_free(&list);
    if (rc == 0 && (p->in_place.failed || p->originals.failed || p->record.failed))
        rc = error_set(p->error, LOOM_E_NOMEM, "out of memory");
    return rc;
}

/* ---- the record ------------------------------------------------------------------------------ */

static bool is_replaced(const struct publication *p, struct loom_slice line)
{
    if (!slice_take(&line, "file ")) return false;
    slice_cut(&line, ' ');
    slice_cut(&line, ' ');
    return p->as_aof || slice_equal_text(line, p->rdb->names.dbfilename);
}

/* write_record() keeps the files that the dump replaces, unless is_complete is true. */
static int write_record(struct publication *p, const struct text *own_line, bool is_complete)
{
    struct text record = {0};

    for (struct loom_slice rest = text_bytes(&p->record); rest.len > 0;) {
        const struct loom_slice line = slice_cut(&rest, '\n');

        if (!slice_begins(line, "dump ") && !(is_complete && is_replaced(p, line)))
            text_add(&record, "%.*s\n", (int)line.len, line.data);
    }
    if (!is_complete) text_add_bytes(&record, text_bytes(&p->in_place).data, p->in_place.used);
    text_add_bytes(&record, text_bytes(own_line).data, own_line->used);
    int rc = record.failed || own_line->failed
                 ? -ENOMEM
                 : state_file_write(disk_real(), REDIS_DATA_DIR, STATE_FILE_REDIS_FILES,
                                    text_bytes(&record), NULL);

    text_free(&record);
    errno = -rc;
    return rc == 0 ? 0 : fail_step(p->error, "write a file in", REDIS_DATA_DIR);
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
    /* redis-cli --rdb may write a download to dbfilename again. */
    int rc = redis_files_add_dump(&line, temp_of(p->rdb, false).text,
                                  !(p->job->purposes & RDB_SEND), p->error);

    PAUSE_POINT("pause-dump-before-record");
    if (rc == 0) rc = write_record(p, &line, false);
    if (rc == 0 && has_originals) rc = make_aside_dir(p);
    if (rc == 0 && has_originals) rc = keep_singles(p);
    PAUSE_POINT("pause-dump-before-names");
    if (rc == 0) rc = rename_temps(p);
    if (rc == 0 && has_originals) rc = move_parts(p);
    PAUSE_POINT("pause-dump-after-names");
    if (rc == 0) rc = write_record(p, &line, true);
    if (rc == 0 && has_originals)
        LOG_INFO("rdb", "imported files replaced: the originals are now in %s, and can be deleted",
                 p->aside);
    if (rc == 0 && (p->job->purposes & RDB_FINAL)) rc = redis_files_mark(REDIS_DATA_DIR, p->error);
    text_free(&line);
    return rc;
}

int publish_commit(struct rdb *rdb, struct rdb_job *job, bool as_aof)
{
    struct publication p = {.rdb = rdb, .job = job, .error = &job->error, .as_aof = as_aof};
    bool has_wal = rdb->server->wal_node != NULL;
    struct stat about;
    int rc = has_wal ? inspect_files(&p) : 0;

    if (rc == 0) rc = check_own_temp(&p, &about);
    if (rc == 0 && p.as_aof) rc = make_second_name(&p, &about);
    if (rc == 0) rc = has_wal ? replace_recorded(&p) : rename_temps(&p);
    text_free(&p.record);
    text_free(&p.in_place);
    text_free(&p.originals);
    return rc;
}
