/* This file reads and writes the small files of a data directory (see state_file.h). */
#include "plugins/internal/common/state_file.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/log.h"

#define CRC_LINE "crc %08x\n"
#define CRC_LINE_BYTES 13u
#define STATE_FILE_BYTES_MAX (32 << 20) /* The file `users` can exceed 16 MiB. */

#define MARKER .remedy = "No action is needed: the node writes it again", .is_marker = true

struct state_file_def {
    const char *name;
    uint32_t version;   /* It also covers the body. Numbers are never reused. */
    const char *remedy; /* The end of the message for a damaged or missing file. */
    bool is_marker;
};

/* clang-format off */
static const struct state_file_def state_file_defs[STATE_FILE_COUNT] = {
    [STATE_FILE_NODE] = {"node", 3, .remedy =
        "Restore it from a copy of this data directory, or restore a backup into an empty "
        "directory. A member of a cluster can instead rejoin with an empty directory"},
    [STATE_FILE_CLUSTER] = {"cluster", 2, .remedy =
        "Restore it from a copy of this data directory, or empty the directory to rejoin as a new "
        "node"},
    [STATE_FILE_MEMBERS] = {"members", 1, .remedy =
        "Start a majority of the members. The node serves no data until it has a leader's table, "
        "and then writes the file again"},
    [STATE_FILE_DIVERGENCE] = {"divergence", 2, .remedy =
        "Empty the directory to rejoin as a new node. Or delete the file, start the node and run "
        "'loomctl cluster scrub'"},
    [STATE_FILE_CLOCK] = {"clock", 2, .remedy =
        "Restore a copy that is newer than the last log line 'clock change detected'. Or delete "
        "it: keys then expire early or late by the offset in that line"},
    [STATE_FILE_USERS] = {"users", 1, .remedy =
        "Do not delete it: the node writes it again. Until a member reaches a majority, log in "
        "with the credentials of its own configuration"},
    [STATE_FILE_USERS_ASKED] = {"users-asked", 1, MARKER},
    [STATE_FILE_RESTORE] = {"restore", 2, .remedy =
        "Restore the backup again into an empty directory. Or delete the file, to keep all keys "
        "and the groups of the backup"},
    [STATE_FILE_RESTORED] = {"restored", 1, MARKER},
    [STATE_FILE_SET_ASIDE] = {"set-aside-requested", 2, .remedy =
        "If the node was rejoining its cluster, empty the directory. Otherwise delete the file"},
    [STATE_FILE_REDIS_FILES] = {"redis-files", 1, .remedy =
        "To keep the present data, move this file and any files of Redis elsewhere"},
    [STATE_FILE_HISTORY] = {"history", 1, .remedy =
        "No action is needed: the node begins a new history"},
};
/* clang-format on */

const char *state_file_name(enum state_file file) { return state_file_defs[file].name; }

/* ---- reading --------------------------------------------------------------------------------- */

int state_file_corrupt(const char *dir, enum state_file file, const char *why, struct error *error)
{
    return error_set(error, LOOM_E_CORRUPT, "corrupt state file %.220s/%s: %.80s. %s", dir,
                     state_file_name(file), why, state_file_defs[file].remedy);
}

/* read_whole_file() returns 0 or a negative errno. *ret stays empty if the file is too large. */
static int read_whole_file(struct disk *disk, const char *path, struct text *ret)
{
    int fd = disk->ops->open(disk, path, DISK_READ);

    if (fd < 0) return fd;
    int64_t bytes = disk->ops->size(disk, fd);

    if (bytes > 0 && bytes <= STATE_FILE_BYTES_MAX) {
        char *to = text_extend(ret, (size_t)bytes);

        bytes = to != NULL ? disk_read_all(disk, fd, 0, to, (size_t)bytes) : -ENOMEM;
        ret->used = bytes > 0 ? (size_t)bytes : 0;
    }
    disk->ops->close(disk, fd);
    return bytes < 0 ? (int)bytes : 0;
}

/* unwrap_body() verifies the contents of a file, and reduces them to the body. The last line is
 * compared as text, because a parser would accept a digit in upper case. */
static int unwrap_body(const char *dir, const char *path, enum state_file file, struct text *text,
                       struct error *error)
{
    const struct state_file_def *def = &state_file_defs[file];
    char crc_line[CRC_LINE_BYTES + 1];
    uint64_t version;

    if (text->used < CRC_LINE_BYTES)
        return state_file_corrupt(dir, file, "its size is invalid", error);
    struct loom_slice rest = slice_of(text->at, text->used - CRC_LINE_BYTES);

    snprintf(crc_line, sizeof crc_line, CRC_LINE, crc32c(0, rest.data, rest.len));
    if (memcmp(rest.data + rest.len, crc_line, CRC_LINE_BYTES) != 0)
        return state_file_corrupt(dir, file, "the checksum does not match", error);
    if (!slice_take(&rest, "loomcache ") || !slice_take(&rest, def->name) ||
        !slice_take(&rest, " ") || !bytes_to_u64(slice_cut(&rest, '\n'), &version))
        return state_file_corrupt(dir, file, "it has the contents of another file", error);
    if (version != def->version)
        return disk_unsupported_version(path, version, def->version, error);
    if (rest.len > 0) memmove(text->at, rest.data, rest.len);
    text->used = rest.len;
    text->at[text->used] = '\0';
    return 0;
}

int state_file_read(struct disk *disk, const char *dir, enum state_file file, struct text *ret_body,
                    struct error *error)
{
    char path[PATH_MAX];
    struct text text = {0};

    snprintf(path, sizeof path, "%s/%s", dir, state_file_name(file));
    int rc = *dir != '\0' ? read_whole_file(disk, path, &text) : -ENOENT;

    if (rc == -ENOENT) {
        error_set(error, LOOM_E_CORRUPT, "missing state file %.250s. %s", path,
                  state_file_defs[file].remedy);
        rc = STATE_FILE_MISSING;
    } else if (rc != 0) {
        rc = error_set(error, rc == -ENOMEM ? LOOM_E_NOMEM : LOOM_E_IO,
                       "cannot read state file %.300s: %s", path, strerror(-rc));
    } else {
        rc = unwrap_body(dir, path, file, &text, error);
    }
    if (rc != 0 || ret_body == NULL) text_free(&text);
    if (ret_body != NULL) *ret_body = text;
    return rc;
}

/* ---- writing --------------------------------------------------------------------------------- */

static struct text state_file_encode(enum state_file file, struct loom_slice body)
{
    struct text text = {0};

    text_add(&text, "loomcache %s %u\n", state_file_name(file), state_file_defs[file].version);
    text_add_bytes(&text, body.data, body.len);
    if (!text.failed) text_add(&text, CRC_LINE, crc32c(0, text.at, text.used));
    return text;
}

int state_file_overwrite(struct disk *disk, int fd, enum state_file file, struct loom_slice body)
{
    struct text text = state_file_encode(file, body);
    int rc = text.failed ? -ENOMEM : disk_write_all(disk, fd, 0, text.at, text.used);

    if (rc == 0) rc = disk->ops->resize(disk, fd, text.used);
    text_free(&text);
    return rc;
}

int state_file_write(struct disk *disk, const char *dir, enum state_file file,
                     struct loom_slice body, bool *ret_either)
{
    const struct state_file_def *def = &state_file_defs[file];
    struct text text = state_file_encode(file, body);

    if (ret_either != NULL) *ret_either = false;
    int rc =
        text.failed ? -ENOMEM : disk_replace(disk, dir, def->name, text.at, text.used, ret_either);

    text_free(&text);
    return rc;
}

void state_file_repair_markers(struct disk *disk, const char *dir)
{
    struct error why;

    for (enum state_file file = 0; file < STATE_FILE_COUNT; file++) {
        if (!state_file_defs[file].is_marker ||
            state_file_read(disk, dir, file, NULL, &why) != LOOM_E_CORRUPT)
            continue;
        LOG_ERROR("persistence", "%s", why.text);
        /* After a failure the marker still exists, and the next start tries again. */
        (void)state_file_write(disk, dir, file, slice_of("", 0), NULL);
    }
}
