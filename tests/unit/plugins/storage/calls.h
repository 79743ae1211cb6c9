/* This header intercepts the file system calls of the storage backends and their libraries by overriding the C library.
 * Sync calls do not reach the disk. */
#ifndef TESTS_UNIT_PLUGINS_STORAGE_CALLS_H
#define TESTS_UNIT_PLUGINS_STORAGE_CALLS_H

#include <stdint.h>

#define CALL_IS_SHORT (-1) /* instead of an errno: a read or write does half */

struct calls {
    uint64_t n;                  /* so far */
    uint64_t fail_from, fail_to; /* these fail, both included; 0: none */
    int fault;
    bool is_disk_full;  /* what would make a file grow fails */
    bool has_no_direct; /* the file system */
    uint64_t n_reads, read_bytes, n_writes, n_direct_reads, written_back_bytes;
};
extern struct calls calls;

/* calls_is_synced - has the file been synced since it was written to, or had names changed? */
bool calls_is_synced(const char *path);

#endif
