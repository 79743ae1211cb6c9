/* This file detects files that another release has written (format.h). */
#include "plugins/internal/wal/files/format.h"

#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "plugins/common/pack.h"
#include "plugins/internal/common/state_file.h"
#include "plugins/internal/wal/files/segment.h"
#include "plugins/internal/wal/files/snapshot_private.h"

static const struct file_format {
    const char *pattern, *mark;
    uint32_t version;
    size_t header_bytes; /* Size of the binary header, which ends with its CRC. 0 for text. */
} file_formats[] = {
    {"snapshot-*.manifest", "loomcache snapshot ", SNAPSHOT_VERSION, 0},
    {"snapshot-*.snap", "LOOMSNAP", SNAPSHOT_VERSION, SNAPSHOT_HEAD_BYTES},
    {"????????????????.dat", "LOOM-WAL", SEGMENT_VERSION, SEGMENT_HEADER_BYTES},
};

struct format_check {
    struct disk *disk;
    const char *dir;
    struct error *error;
    int rc;
};

/* is_damaged_text() checks the last line of a text file, which has the CRC of all other lines. */
static bool is_damaged_text(const struct format_check *check, const char *name)
{
    char *text = mem_alloc(MEM_OTHER, SNAPSHOT_MANIFEST_MAX + 1);
    ssize_t bytes = disk_read_file(check->disk, check->dir, name, text, SNAPSHOT_MANIFEST_MAX);
    bool is_damaged = false;

    if (bytes > 0) {
        text[bytes] = '\0';
        const char *last = strstr(text, "\ncrc");
        unsigned crc;

        is_damaged = last == NULL || sscanf(last, "%*s %8x", &crc) != 1 ||
                     crc != crc32c(0, text, (size_t)(last + 1 - text));
    }
    mem_free(MEM_OTHER, text);
    return is_damaged;
}

static bool is_damaged_header(const char *header, size_t bytes)
{
    return crc32c(0, header, bytes - 4) != le_get(header + bytes - 4, 4);
}

static int check_format(const struct format_check *check, const struct file_format *format,
                        const char *name)
{
    char head[SEGMENT_HEADER_BYTES + 1] = "", path[SEGMENT_PATH_BYTES];
    size_t mark_bytes = strlen(format->mark);
    bool is_text = format->header_bytes == 0;

    if (disk_read_file(check->disk, check->dir, name, head, sizeof head - 1) < 0) return 0;
    if (memcmp(head, format->mark, mark_bytes) != 0) return 0;
    uint64_t version =
        is_text ? strtoull(head + mark_bytes, NULL, 10) : le_get(head + mark_bytes, 4);

    if (version == format->version) return 0;
    if (is_text ? is_damaged_text(check, name) : is_damaged_header(head, format->header_bytes))
        return 0;
    snprintf(path, sizeof path, "%s/%s", check->dir, name);
    return disk_unsupported_version(path, version, format->version, check->error);
}

static int check_listed_file(void *arg, const char *name)
{
    struct format_check *check = arg;

    for (size_t i = 0; i < sizeof file_formats / sizeof *file_formats; i++)
        if (fnmatch(file_formats[i].pattern, name, 0) == 0)
            check->rc = check_format(check, &file_formats[i], name);
    return check->rc;
}

int format_check_directory(struct disk *disk, const char *dir, struct error *error)
{
    struct format_check check = {.disk = disk, .dir = dir, .error = error};
    struct error why;

    for (enum state_file file = 0; file < STATE_FILE_COUNT; file++)
        if (state_file_read(disk, dir, file, NULL, &why) == LOOM_E_UNSUPPORTED)
            return error_set(error, why.code, "%s", why.text);
    disk->ops->list(disk, dir, check_listed_file, &check);
    return check.rc;
}
