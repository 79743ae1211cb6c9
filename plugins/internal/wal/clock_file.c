/* This file loads and saves the skew of the steady clock (see clock_file.h). */
#include "plugins/internal/wal/clock_file.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/log.h"
#include "core/server/timekeeping.h"
#include "plugins/internal/disk/disk_bounded.h"
#include "plugins/internal/wal/wal_plugin.h"

#define CLOCK_FILE "clock"
#define CLOCK_HEAD "loomcache clock 1 skew_s "
#define SKEW_MAX_S (INT64_C(1) << 40)
/* An I/O thread saves the skew, and waits at most this long for the disk. */
#define SKEW_WAIT_MS 100

/* skew_load() returns the saved skew in seconds. It returns 0 if the file does not exist, which
 * means that the system clock was never set. */
static int64_t skew_load(const char *dir)
{
    const size_t head = strlen(CLOCK_HEAD);
    char line[64] = "";
    ssize_t n = disk_read_file(disk_real(), dir, CLOCK_FILE, line, sizeof line - 1);
    int64_t skew_s;

    if (n == -ENOENT) return 0;
    if (n > 0 && strncmp(line, CLOCK_HEAD, head) == 0 &&
        bytes_to_i64(slice_of(line + head, strcspn(line + head, "\n")), &skew_s) &&
        skew_s > -SKEW_MAX_S && skew_s < SKEW_MAX_S)
        return skew_s;
    LOG_WARN("persistence",
             "cannot load the clock offset: %s/" CLOCK_FILE " is not a readable version 1 file. "
             "If the system clock was ever changed, keys may expire early or late by that amount",
             dir);
    return 0;
}

/* skew_save() returns false if it must be called again, because the disk is busy. */
static bool skew_save(struct server *server, int64_t skew_s)
{
    const char *dir = wal_data_dir(server);
    char line[64];
    int n = snprintf(line, sizeof line, CLOCK_HEAD "%" PRId64 "\n", skew_s);
    int rc = disk_bounded_replace(dir, CLOCK_FILE, line, (size_t)n, SKEW_WAIT_MS);

    if (rc != 0 && rc != -ETIMEDOUT && rc != -EBUSY)
        LOG_WARN("persistence",
                 "cannot save the clock offset to %s/" CLOCK_FILE ": %s. After a restart, keys "
                 "may expire early or late by the amount that the system clock was changed",
                 dir, strerror(-rc));
    return rc != -EBUSY;
}

void clock_file_resume(struct server *server, uint64_t timestamp_ms)
{
    timekeeping_resume(server, skew_load(wal_data_dir(server)), timestamp_ms, skew_save);
}
