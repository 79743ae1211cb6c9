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
#define LINE_BYTES 600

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

static uint64_t modified_ns(const char *name)
{
    struct stat about;

    if (stat(name, &about) != 0) return 0;
    return (uint64_t)about.st_mtim.tv_sec * 1000000000 + (uint64_t)about.st_mtim.tv_nsec;
}

int redis_files_add_original(struct text *record, const char *name, struct error *error)
{
    char line[LINE_BYTES];
    int rc = describe_content(name, false, line, error);

    text_add(record, "%s%s\n", line, name);
    return rc;
}

int redis_files_add_dump(struct text *record, const char *name, bool is_dated, struct error *error)
{
    char line[LINE_BYTES];
    int rc = describe_content(name, true, line, error);

    text_add(record, "%s%" PRIu64 " %" PRIu64 "\n", line, is_dated ? modified_ns(name) : 0,
             modified_ns(REDIS_DATA_DIR "/node"));
    return rc;
}

/* An operator who puts the last dump back wants to lose the later writes. A copy of the whole
 * directory also changes the time of the dump, but then the file `node` has a new time too. */
static bool is_put_back(struct loom_slice times, const char *name)
{
    uint64_t dump_ns = 0, node_ns = 0;

    bytes_to_u64(slice_cut(&times, ' '), &dump_ns);
    bytes_to_u64(times, &node_ns);
    return dump_ns != 0 && dump_ns != modified_ns(name) &&
           node_ns == modified_ns(REDIS_DATA_DIR "/node");
}

int redis_files_classify(struct loom_slice record, const char *name, struct text *ret_line,
                         struct error *error)
{
    char dump[LINE_BYTES], original[LINE_BYTES];
    int rc = describe_content(name, true, dump, error);

    snprintf(original, sizeof original, "%s%s", strchr(dump + strlen("dump "), ' '), name);
    for (struct loom_slice rest = record; rc == 0 && rest.len > 0;) {
        struct loom_slice line = slice_cut(&rest, '\n'), times = line;

        if (!slice_take(&times, dump) || is_put_back(times, name)) continue;
        if (ret_line != NULL) text_add(ret_line, "%.*s\n", (int)line.len, line.data);
        return REDIS_FILE_DUMP;
    }
    for (struct loom_slice rest = record; rc == 0 && rest.len > 0;) {
        struct loom_slice line = slice_cut(&rest, '\n'), end = line;

        if (!slice_take(&end, "file ")) continue;
        const char *space = memchr(end.data, ' ', end.len);

        /* Only a file with the same size and name is worth reading. */
        if (space == NULL ||
            !slice_equal_text(slice_of(space, (size_t)(end.data + end.len - space)), original))
            continue;
        rc = describe_content(name, false, original, error);
        return rc != 0                        ? rc
               : slice_begins(line, original) ? REDIS_FILE_ORIGINAL
                                              : REDIS_FILE_FOREIGN;
    }
    return rc != 0 ? rc : REDIS_FILE_FOREIGN;
}

/* ---- the marker ------------------------------------------------------------------------------ */

int redis_files_mark(const char *dir, struct error *error)
{
    errno = -disk_replace(disk_real(), dir, REDIS_REPLACEABLE, "", 0, NULL);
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
