/* This header builds backup archives from real files. */
#ifndef TESTS_KIT_ARCHIVE_KIT_H
#define TESTS_KIT_ARCHIVE_KIT_H

#include <criterion/criterion.h>
#include <stdlib.h>

#include "tools/loomctl/backup/archive.h"

/* archive_add_file() adds dir/name to the archive. The file must have exactly the given size. */
static inline void archive_add_file(struct archive_writer *writer, const char *dir, const char *name, size_t bytes)
{
    char *all = malloc(bytes + 1);

    cr_assert_eq(disk_read_file(disk_real(), dir, name, all, bytes + 1), (ssize_t)bytes, "%s", name);
    cr_assert_eq(archive_member(writer, name, bytes, NULL), 0);
    if (bytes > 0) cr_assert_eq(archive_data(writer, all, bytes, NULL), 0);
    free(all);
}

#endif
