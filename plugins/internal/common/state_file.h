/* A state file is one of the small files in a data directory. All of them have this format:
 *
 *   loomcache NAME VERSION   a line with the file's name and its format version
 *   BODY                     any bytes, which the file's owner defines
 *   crc 89abcdef             a line with the CRC-32C of all previous bytes
 *
 * No version changes the first or the last line, so an intact file of any release can be told from
 * a damaged one. Except for `history`, a file is only ever replaced atomically, so a crash cannot
 * damage it.
 *
 * Thread: any, but only one thread at a time may write a file.
 * Cost: these functions wait for the disk. See plugins/internal/disk for a write with a timeout. */
#ifndef PLUGINS_INTERNAL_COMMON_STATE_FILE_H
#define PLUGINS_INTERNAL_COMMON_STATE_FILE_H

#include "core/base/text.h"
#include "plugins/internal/common/disk.h"

/* docs/reference/file-formats.md describes each file. */
enum state_file {
    STATE_FILE_NODE,
    STATE_FILE_CLUSTER,
    STATE_FILE_MEMBERS,
    STATE_FILE_DIVERGENCE,
    STATE_FILE_CLOCK,
    STATE_FILE_USERS,
    STATE_FILE_USERS_ASKED,
    STATE_FILE_RESTORE,
    STATE_FILE_RESTORED,
    STATE_FILE_SET_ASIDE,
    STATE_FILE_REDIS_FILES,
    STATE_FILE_HISTORY,
    STATE_FILE_COUNT
};

#define STATE_FILE_MISSING 1

const char *state_file_name(enum state_file file);

/* state_file_read() reads and verifies a file. It stores the body in *ret_body, followed by a NUL
 * byte that is not counted. The caller calls text_free(), which is harmless after a failure.
 * ret_body may be NULL. A node without a data directory passes "" as dir, and has no files.
 *
 * Returns: 0, or one of these values with a message that names the file.
 *   STATE_FILE_MISSING      The file does not exist. A caller that needs it returns error->code.
 *   LOOM_E_CORRUPT          The file is damaged. The message ends with the remedy for this file.
 *   LOOM_E_UNSUPPORTED      The file is intact, and has another version.
 *   LOOM_E_IO, LOOM_E_NOMEM The file could not be read. */
int state_file_read(struct disk *disk, const char *dir, enum state_file file, struct text *ret_body,
                    struct error *error);
/* state_file_corrupt() sets the error for a file whose body is invalid, and returns
 * LOOM_E_CORRUPT. */
int state_file_corrupt(const char *dir, enum state_file file, const char *why, struct error *error);

/* state_file_write() creates or replaces a file. Its result and ret_either are those of
 * disk_replace(). */
int state_file_write(struct disk *disk, const char *dir, enum state_file file,
                     struct loom_slice body, bool *ret_either);

/* state_file_overwrite() writes an open file in place, without a sync. Unlike a temporary file that
 * vanishes, that cannot make a copy of the directory fail. But a power failure can damage the file,
 * so no data may depend on it. It returns 0 or a negative errno. */
int state_file_overwrite(struct disk *disk, int fd, enum state_file file, struct loom_slice body);

/* state_file_repair_markers() reports and rewrites the damaged markers. A marker has no body, so
 * its readers only ask whether it exists. The caller has locked the directory. */
void state_file_repair_markers(struct disk *disk, const char *dir);

#endif
