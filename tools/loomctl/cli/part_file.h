/* A part file creates a new file atomically. The file is written as NAME.part, and is renamed to
 * NAME after it is synced. */
#ifndef TOOLS_LOOMCTL_CLI_PART_FILE_H
#define TOOLS_LOOMCTL_CLI_PART_FILE_H

#include "core/base/error.h"

#define PART_FILE_PATH_BYTES 4096

struct part_file {
    const char *name; /* The final name, which is borrowed. */
    int fd;           /* Initially -1, and then open for reading and writing. */
    char part[PART_FILE_PATH_BYTES];
};

/* part_file_open() creates NAME.part. It returns LOOM_E_INVALID, and changes nothing, if NAME or
 * NAME.part exists. */
int part_file_open(struct part_file *file, struct error *error);
/* part_file_commit() syncs the file, renames it, and syncs its directory. */
int part_file_commit(struct part_file *file, struct error *error);
/* part_file_close() must be called in every case. It removes a file that was not committed. */
void part_file_close(struct part_file *file);

#endif
