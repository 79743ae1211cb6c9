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
/* While the data directory has this file, changed files of Redis replace the data. The dump at a
 * stop writes it. If it is empty, the operator has created it, and even unchanged files do so. A
 * node deletes it before it serves. */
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

/* These functions append a line about a file's content to a record. An original is read
 * completely. */
int redis_files_add_original(struct text *record, const char *name, struct error *error);
int redis_files_add_dump(struct text *record, const char *name, struct error *error);
/* A stamp has the inode and the modification time of a file. If they differ, someone has put the
 * same content back, which is a restore too. A copy of the whole volume is none, and is recognized
 * because the stamp of the witness differs as well. redis_files_add_stamp() keeps a stamp that the
 * record has already. */
#define REDIS_STAMPED_WITNESS REDIS_DATA_DIR "/node"
void redis_files_add_stamp(struct text *record, const char *name);
/* redis_files_name_in() returns the name in the line of an original or of a stamp. */
struct loom_slice redis_files_name_in(struct loom_slice line);

enum redis_file_kind { REDIS_FILE_FOREIGN, REDIS_FILE_ORIGINAL, REDIS_FILE_DUMP };
/* redis_files_classify() returns the kind of an existing file, or an error. For a dump, it appends
 * the matching line of the record to ret_line, unless that is NULL. */
int redis_files_classify(struct loom_slice record, const char *name, struct text *ret_line,
                         struct error *error);

/* redis_files_head_has() searches the auxiliary fields that name the author of an RDB file. */
bool redis_files_head_has(const char *name, const char *text);
/* redis_files_is_empty() returns true for an empty file that is no part of an AOF. It is no
 * restore, but the trace of a command such as redis-cli --rdb - >dump.rdb. */
bool redis_files_is_empty(const char *name);

/* redis_files_mark() creates REDIS_REPLACEABLE in a data directory, and redis_files_unmark()
 * deletes it. The change is durable. redis_files_unmark() returns 1 if the file existed. */
int redis_files_mark(const char *dir, struct error *error);
int redis_files_unmark(const char *dir, struct error *error);

#endif
