/* This file reads the resident set size from /proc (see process_rss.h). */
#include "plugins/internal/common/process_rss.h"

#include <stdio.h>
#include <unistd.h>

#include "plugins/internal/common/disk.h"

/* uv_resident_set_memory() is avoided because it closes its file with a raw system call.
 * ThreadSanitizer does not see that call, and reports a race with the next user of the
 * descriptor. */
uint64_t process_rss_bytes(void)
{
    unsigned long long n_pages;
    char line[128] = "";

    if (disk_read_file(disk_real(), "/proc/self", "statm", line, sizeof line - 1) <= 0 ||
        sscanf(line, "%*u %llu", &n_pages) != 1)
        return 0;
    return n_pages * (uint64_t)sysconf(_SC_PAGESIZE);
}
