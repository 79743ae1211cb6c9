/* These functions find and open the files of an import.
 *
 * A path is an RDB file, an append-only file (AOF), the directory of a multi-part AOF (Redis 7 and
 * later), or its manifest. A manifest has one line for each file:
 *
 *   file appendonly.aof.2.base.rdb seq 2 type b     b: base, i: incremental, h: history */
#ifndef TOOLS_LOOMCTL_IMPORT_AOF_H
#define TOOLS_LOOMCTL_IMPORT_AOF_H

#include <limits.h>

#include "core/base/error.h"
#include "core/base/text.h"

struct aof_file {
    char name[NAME_MAX + 1]; /* The name without its directory. */
    int fd;
    uint64_t bytes;
};

struct aof_files {       /* A zeroed struct has no files. */
    struct aof_file *at; /* The files are in the order of their replay. */
    size_t n;
    bool has_manifest;
    struct text memory;
};

/* aof_open() opens all files at once, so that a rewrite by a running server cannot remove any. It
 * refuses a single file of a multi-part AOF, unless allows_part is true. Call aof_close() even if
 * it fails.
 * Errors: LOOM_E_IO, LOOM_E_CORRUPT, LOOM_E_INVALID, LOOM_E_NOMEM. */
int aof_open(struct aof_files *files, const char *path, bool allows_part, struct error *error);
void aof_close(struct aof_files *files);
bool aof_has_suffix(const char *name, const char *suffix);

#endif
