/* part_file.h - a new file that is whole or not there: NAME.part, until it is synced and named. */
#ifndef TOOLS_LOOMCTL_PART_FILE_H
#define TOOLS_LOOMCTL_PART_FILE_H

#include "core/base/error.h"

#define PART_FILE_PATH_BYTES 4096

struct part_file {
    const char *name; /* borrowed */
    int fd;           /* -1 at first; for reading and writing */
    char part[PART_FILE_PATH_BYTES];
};

/* part_file_open - LOOM_E_INVALID: the name or its part exists, and stays as it is. */
int part_file_open(struct part_file *file, struct error *error);
/* part_file_commit - sync it, name it, sync the folder. */
int part_file_commit(struct part_file *file, struct error *error);
/* part_file_close - in any case; what was not committed is removed. */
void part_file_close(struct part_file *file);

#endif
