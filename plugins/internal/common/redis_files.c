/* This file identifies the files of Redis (see redis_files.h). */
#include "plugins/internal/common/redis_files.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "plugins/internal/common/disk.h"

#define BLOCK_BYTES 65536
#define LINE_BYTES 100
#define AUX_FIELDS_BYTES 256

static int fail_to_access(const char *name, struct error *error)
{
    return error_set(error, LOOM_E_IO, "cannot access %s: %s", name, strerror(errno));
}

/* ---- listing --------------------------------------------------------------------------------- */

struct listing {
    const struct redis_names *names;
    struct text *list;
};

static int list_part(void *arg, const char *name)
{
    const struct listing *l = arg;

    if (slice_begins(slice_of_text(name), l->names->appendfilename))
        text_add(l->list, "%s/%s%c", l->names->appenddirname, name, '\0');
    return 0;
}

int redis_files_list(const struct redis_names *names, struct text *ret, struct error *error)
{
    const char *const singles[] = {names->dbfilename, names->appendfilename};
    struct stat about;

    for (size_t i = 0; i < 2; i++)
        if (lstat(singles[i], &about) == 0) text_add_bytes(ret, singles[i], strlen(singles[i]) + 1);
        else if (errno != ENOENT && errno != ENOTDIR) return fail_to_access(singles[i], error);
    errno = -disk_real()->ops->list(disk_real(), names->appenddirname, list_part,
                                    &(struct listing){names, ret});
    if (errno != 0 && errno != ENOENT && errno != ENOTDIR)
        return fail_to_access(names->appenddirname, error);
    return ret->failed ? error_set(error, LOOM_E_NOMEM, "out of memory") : 0;
}

/* ---- the lines of the record ----------------------------------------------------------------- */

/* describe_content() writes "KIND HASH SIZE ". A dump ends with the checksum of its content, so its
 * first and its last block identify it. */
static int describe_content(const char *name, bool is_dump, char ret[LINE_BYTES],
                            struct error *error)
{
    int fd = open(name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    char block[BLOCK_BYTES];
    XXH3_state_t state;
    struct stat about = {0};
    ssize_t n = -1;

    XXH3_128bits_reset(&state);
    if (fd >= 0 && fstat(fd, &about) == 0)
        for (off_t at = 0; (n = pread(fd, block, sizeof block, at)) > 0;) {
            XXH3_128bits_update(&state, block, (size_t)n);
            at = is_dump && at + n < about.st_size - n ? about.st_size - n : at + n;
        }
    int rc = n < 0 ? fail_to_access(name, error) : 0;
    XXH128_hash_t hash = XXH3_128bits_digest(&state);

    if (fd >= 0) close(fd);
    snprintf(ret, LINE_BYTES, "%s %016" PRIx64 "%016" PRIx64 " %jd ", is_dump ? "dump" : "file",
             hash.high64, hash.low64, (intmax_t)about.st_size);
    return rc;
}

/* describe_stamp() writes "stamp IDENTITY MTIME ". */
static void describe_stamp(const char *name, char ret[LINE_BYTES])
{
    int fd = open(name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    struct stat about = {0};
    uint64_t identity = fd >= 0 && fstat(fd, &about) == 0 ? disk_identity(disk_real(), fd) : 0;

    if (fd >= 0) close(fd);
    snprintf(ret, LINE_BYTES, "stamp %016" PRIx64 " %jd.%09ld ", identity,
             (intmax_t)about.st_mtim.tv_sec, about.st_mtim.tv_nsec);
}

struct loom_slice redis_files_name_in(struct loom_slice line)
{
    for (int i = 0; i < 3; i++) slice_cut(&line, ' ');
    return line;
}

/* find_line() returns the line of this kind for a file, which is empty if there is none. */
static struct loom_slice find_line(struct loom_slice record, const char *kind, const char *name)
{
    while (record.len > 0) {
        struct loom_slice line = slice_cut(&record, '\n');

        if (slice_begins(line, kind) && slice_equal_text(redis_files_name_in(line), name))
            return line;
    }
    return record;
}

void redis_files_add_stamp(struct text *record, const char *name)
{
    char line[LINE_BYTES];

    if (find_line(text_bytes(record), "stamp ", name).len > 0) return;
    describe_stamp(name, line);
    text_add(record, "%s%s\n", line, name);
}

int redis_files_add_original(struct text *record, const char *name, struct error *error)
{
    char line[LINE_BYTES];
    int rc = describe_content(name, false, line, error);

    text_add(record, "%s%s\n", line, name);
    return rc;
}

int redis_files_add_dump(struct text *record, const char *name, struct error *error)
{
    char line[LINE_BYTES];
    int rc = describe_content(name, true, line, error);

    text_add(record, "%s\n", line);
    return rc;
}

static bool differs_from_stamp(struct loom_slice record, const char *name)
{
    const struct loom_slice stamp = find_line(record, "stamp ", name);
    char line[LINE_BYTES];

    describe_stamp(name, line);
    return stamp.len > 0 && !slice_begins(stamp, line);
}

int redis_files_classify(struct loom_slice record, const char *name, struct text *ret_line,
                         struct error *error)
{
    const struct loom_slice original = find_line(record, "file ", name);
    char line[LINE_BYTES];
    int rc = describe_content(name, true, line, error);

    if (rc != 0) return rc;
    if (differs_from_stamp(record, name) && !differs_from_stamp(record, REDIS_STAMPED_WITNESS))
        return REDIS_FILE_FOREIGN;
    for (struct loom_slice rest = record; rest.len > 0;) {
        if (!slice_equal_text(slice_cut(&rest, '\n'), line)) continue;
        if (ret_line != NULL) text_add(ret_line, "%s\n", line);
        return REDIS_FILE_DUMP;
    }
    if (original.len == 0) return REDIS_FILE_FOREIGN;
    rc = describe_content(name, false, line, error);
    return rc != 0 ? rc : slice_begins(original, line) ? REDIS_FILE_ORIGINAL : REDIS_FILE_FOREIGN;
}

bool redis_files_head_has(const char *name, const char *text)
{
    char head[AUX_FIELDS_BYTES];
    ssize_t n = disk_read_file(disk_real(), ".", name, head, sizeof head);

    return n > 0 && memmem(head, (size_t)n, text, strlen(text)) != NULL;
}

bool redis_files_is_empty(const char *name)
{
    struct stat about;

    return strchr(name, '/') == NULL && stat(name, &about) == 0 && about.st_size == 0;
}

/* ---- the marker ------------------------------------------------------------------------------ */

int redis_files_mark(const char *dir, struct error *error)
{
    errno = -disk_replace(disk_real(), dir, REDIS_REPLACEABLE, "saved\n", strlen("saved\n"), NULL);
    return errno == 0 ? 0 : fail_to_access(dir, error);
}

int redis_files_unmark(const char *dir, struct error *error)
{
    char path[PATH_MAX];

    snprintf(path, sizeof path, "%s/" REDIS_REPLACEABLE, dir);
    if (unlink(path) != 0) return errno == ENOENT ? 0 : fail_to_access(path, error);
    errno = -disk_real()->ops->sync_dir(disk_real(), dir);
    return errno == 0 ? 1 : fail_to_access(dir, error);
}
