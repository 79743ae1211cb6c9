/* This header lists the format versions of the WAL and the snapshots, and detects files of other
 * versions in a data directory, including its state files (plugins/internal/common/state_file.h).
 * Such a file must never be handled as damage, which recovery would skip or remove.
 *
 * Every version of a format keeps the mark at the start of the file, the version after it, and the
 * checksum that covers both. An intact file of any release can thus be told from a damaged one. The
 * version of a file also covers its contents: a new version of a log entry or of a snapshot record
 * needs a new version of the file. Numbers are never reused.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_WAL_FILES_FORMAT_H
#define PLUGINS_INTERNAL_WAL_FILES_FORMAT_H

#include "core/base/error.h"
#include "plugins/internal/common/disk.h"

#define SEGMENT_VERSION 3u
#define SNAPSHOT_VERSION 3u /* The version of the manifest and of the group files. */

/* format_check_directory() returns LOOM_E_UNSUPPORTED if a file in `dir` is intact and has another
 * version. Call it before the directory is locked or changed. It only reads, and ignores files that
 * are missing, unreadable or damaged, because their readers report that.
 * Cost: one small read for each file. */
int format_check_directory(struct disk *disk, const char *dir, struct error *error);

#endif
