/* A stamp is a hash of a file's attributes. It shows that the file has changed, without a read. */
#ifndef PLUGINS_INTERNAL_COMMON_FILE_STAMP_H
#define PLUGINS_INTERNAL_COMMON_FILE_STAMP_H

#include <sys/stat.h>

#include "core/base/hash.h"

/* file_content_stamp() changes when the file is written or replaced. */
static inline uint64_t file_content_stamp(const struct stat *st)
{
    const int64_t attributes[] = {(int64_t)st->st_ino, st->st_size, st->st_mtim.tv_sec,
                                  st->st_mtim.tv_nsec};

    return hash_key(attributes, sizeof attributes, 0, 0);
}

/* file_stamp() also changes with the owner and the mode, and is 0 for a missing file. That of a
 * directory ignores the files in it. It follows symbolic links, so it also detects the swap of a
 * directory link with which Kubernetes updates a volume. */
static inline uint64_t file_stamp(const char *path)
{
    struct stat st;

    if (stat(path, &st) != 0) return 0;
    if (S_ISDIR(st.st_mode)) st.st_size = 0, st.st_mtim = st.st_ctim = (struct timespec){0};
    const int64_t attributes[] = {st.st_mode, st.st_uid, st.st_gid, st.st_ctim.tv_sec,
                                  st.st_ctim.tv_nsec};

    return hash_key(attributes, sizeof attributes, 0, file_content_stamp(&st));
}

#endif
