/* This file builds and parses the names of snapshot files, and formats snapshot I/O errors. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "plugins/internal/wal/files/snapshot_private.h"

void snapshot_name(enum snapshot_name kind, uint64_t sequence, uint16_t group,
                   char ret[SNAPSHOT_NAME_BYTES])
{
    bool of_group = kind == SNAPSHOT_NAME_PART || kind == SNAPSHOT_NAME_SNAP;
    const char *end = kind == SNAPSHOT_NAME_PART       ? ".part"
                      : kind == SNAPSHOT_NAME_SNAP     ? ".snap"
                      : kind == SNAPSHOT_NAME_MANIFEST ? ".manifest"
                                                       : ".manifest.part";

    if (of_group)
        snprintf(ret, SNAPSHOT_NAME_BYTES, "snapshot-%08" PRIu64 "-g%03u%s", sequence, group, end);
    else snprintf(ret, SNAPSHOT_NAME_BYTES, "snapshot-%08" PRIu64 "%s", sequence, end);
}

void snapshot_file_name(const struct snapshot_file *file, char ret[SNAPSHOT_FILE_NAME_BYTES])
{
    snapshot_name(SNAPSHOT_NAME_SNAP, file->sequence, file->group, ret);
}

/* strtoull() accepts more spellings than are valid. So the name is built again from the parsed
 * numbers and compared with the original. */
int snapshot_name_parse(const char *name, uint64_t *ret_sequence, uint16_t *ret_group)
{
    static const char start[] = "snapshot-";
    uint64_t sequence, group = 0;
    char again[SNAPSHOT_NAME_BYTES], *end;

    if (strncmp(name, start, strlen(start)) != 0) return 0;
    sequence = strtoull(name + strlen(start), &end, 10);
    if (end[0] == '-' && end[1] == 'g') group = strtoull(end + 2, NULL, 10);
    for (int kind = SNAPSHOT_NAME_PART; kind <= SNAPSHOT_NAME_MANIFEST_PART; kind++) {
        snapshot_name((enum snapshot_name)kind, sequence, (uint16_t)group, again);
        if (strcmp(again, name) != 0) continue;
        *ret_sequence = sequence;
        *ret_group = (uint16_t)group;
        return kind;
    }
    return 0;
}

bool snapshot_is_of(const char *name, uint64_t sequence)
{
    uint64_t parsed_sequence = 0;
    uint16_t group = 0;
    int kind = snapshot_name_parse(name, &parsed_sequence, &group);

    return (kind == SNAPSHOT_NAME_SNAP || kind == SNAPSHOT_NAME_MANIFEST) &&
           parsed_sequence == sequence;
}

void snapshot_path(const char *dir, enum snapshot_name kind, uint64_t sequence, uint16_t group,
                   char ret[SNAPSHOT_PATH_BYTES])
{
    char name[SNAPSHOT_NAME_BYTES];
    int n;

    snapshot_name(kind, sequence, group, name);
    n = snprintf(ret, SNAPSHOT_PATH_BYTES, "%s/%s", dir, name);
    if (n < 0 || (size_t)n >= SNAPSHOT_PATH_BYTES) ret[0] = '\0';
}

int snapshot_disk_failed(struct error *error, const char *path, uint64_t offset, const char *action,
                         int negative_errno)
{
    int code = LOOM_E_IO;

    if (negative_errno == -ENOSPC || negative_errno == -EDQUOT) code = LOOM_E_NOSPACE;
    if (negative_errno == -ENOMEM) code = LOOM_E_NOMEM;
    return error_set(error, code, "snapshot I/O failed: %s: offset %" PRIu64 ": cannot %s: %s%s",
                     path, offset, action, strerror(-negative_errno),
                     code == LOOM_E_NOSPACE ? ". Free some space on this disk" : "");
}
