/* Under the launcher, the working directory holds both the data directory and the files that Redis
 * would load. The state file `redis-files` records which of these files the WAL outranks: the
 * originals that were imported, and the last dump. Any other content comes from the operator or
 * from Redis, so the launcher does not ignore it and the plugin rdb does not overwrite it.
 * docs/reference/file-formats.md specifies the record.
 *
 * All names are relative to the working directory. A failure returns a LOOM_E_* code.
 * Thread: any. Cost: these functions wait for the disk. */
#ifndef PLUGINS_INTERNAL_COMMON_REDIS_FILES_H
#define PLUGINS_INTERNAL_COMMON_REDIS_FILES_H

#include "core/base/text.h"

/* The name must not depend on the configuration, or a change of the configuration would import
 * outdated files again. */
#define REDIS_DATA_DIR "loomcache-data"
/* While the data directory has this empty file, the launcher may replace the data with changed
 * files of Redis. The dump at a stop creates it, and so can the operator. A node deletes it before it
 * serves. */
#define REDIS_REPLACEABLE "replaceable"
#define REDIS_AUX_DUMP "loomcache-ver" /* Every dump has an auxiliary field of this name. */

struct redis_names {
    const char *dbfilename, *appendfilename, *appenddirname;
};

/* redis_files_list() appends the existing files that Redis could load with appendonly yes or no.
 * Each name ends with a NUL byte. dbfilename is the first. */
int redis_files_list(const struct redis_names *names, struct text *ret, struct error *error);
#define REDIS_FILES_EACH(name, list)                                                               \
    for (const char *name = text_bytes(list).data; name < text_bytes(list).data + (list)->used;    \
         name += strlen(name) + 1)

/* These functions append a file's line to a record. An original is read completely. If a dump is
 * not dated, writing the same content again does not count as a change. */
int redis_files_add_original(struct text *record, const char *name, struct error *error);
int redis_files_add_dump(struct text *record, const char *name, bool is_dated, struct error *error);

enum redis_file_kind { REDIS_FILE_FOREIGN, REDIS_FILE_ORIGINAL, REDIS_FILE_DUMP };
/* redis_files_classify() returns the kind of an existing file, or an error. For a dump, it appends
 * the matching line of the record to ret_line, unless that is NULL. */
int redis_files_classify(struct loom_slice record, const char *name, struct text *ret_line,
                         struct error *error);

/* redis_files_mark() creates REDIS_REPLACEABLE in a data directory, and redis_files_unmark()
 * deletes it. The change is durable. redis_files_unmark() returns 1 if the file existed. */
int redis_files_mark(const char *dir, struct error *error);
int redis_files_unmark(const char *dir, struct error *error);

#endif
