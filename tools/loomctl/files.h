/* files.h - the commands of loomctl about the files in a node's folder; see args.h for their shape.
 *
 * None of them needs a node.  verify and show change nothing, and may look on while a node runs;
 * repair wants the folder to itself.
 */
#ifndef TOOLS_LOOMCTL_FILES_H
#define TOOLS_LOOMCTL_FILES_H

#include "tools/loomctl/args.h"

/* files_verify - `loomctl wal verify [DIR | FILE]`: a line per segment, snapshot and fault; of a
 * file, whether it is a sound backup.  LOOM_E_CORRUPT: something is damaged; the sentence says what
 * to do.
 */
int files_verify(struct link *link, const struct ctl_args *args, struct error *error);
/* files_repair - `loomctl wal repair DIR --truncate-at SEGMENT:OFFSET [--yes]`: says what will be
 * lost, asks, and cuts. */
int files_repair(struct link *link, const struct ctl_args *args, struct error *error);
/* files_show - `loomctl wal show [DIR] [--group N] [--from POSITION] [--limit N]`. */
int files_show(struct link *link, const struct ctl_args *args, struct error *error);

/* files_dir - the folder that the command line, or else the environment, names. */
const char *files_dir(const struct ctl_args *args);
/* files_lock - the folder for ourselves: a descriptor for disk_unlock(), LOOM_E_BUSY with the
 * holder's pid, LOOM_E_IO. */
int files_lock(const char *dir, struct error *error);
/* files_place - "0000000000000004.dat:8192" or "4:8192", hexadecimal as in the name. LOOM_E_CONFIG.
 */
int files_place(const char *text, uint64_t *ret_segment, uint64_t *ret_offset, struct error *error);

#endif
