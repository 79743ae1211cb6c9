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

#define SKEW_LABEL "skew_s "
#define SKEW_MAX_S (INT64_C(1) << 40)
/* An I/O thread saves the skew, and waits at most this long for the disk. */
#define SKEW_WAIT_MS 100

static bool skew_parse(struct loom_slice body, int64_t *ret_s)
{
    return slice_take(&body, SKEW_LABEL) && bytes_to_i64(slice_cut(&body, '\n'), ret_s) &&
           *ret_s > -SKEW_MAX_S && *ret_s < SKEW_MAX_S;
}

int clock_file_load(struct server *server, struct error *error)
{
    const char *dir = wal_data_dir(server);
    struct text body;
    struct error why;
    int rc = state_file_read(disk_real(), dir, STATE_FILE_CLOCK, &body, &why);

    if (rc == 0 && !skew_parse(text_bytes(&body), &wal_plugin_of(server)->saved_skew_s))
        rc = state_file_corrupt(dir, STATE_FILE_CLOCK, "the offset is invalid", &why);
    text_free(&body);
    return rc < 0 ? error_set(error, rc, "%s", why.text) : 0;
}

/* skew_save() returns false if it must be called again, because the disk is busy. */
static bool skew_save(struct server *server, int64_t skew_s)
{
    const char *dir = wal_data_dir(server);
    char line[64];
    int n = snprintf(line, sizeof line, SKEW_LABEL "%" PRId64 "\n", skew_s);
    int rc = disk_bounded_save(dir, STATE_FILE_CLOCK, slice_of(line, (size_t)n), SKEW_WAIT_MS);

    if (rc != 0 && rc != -ETIMEDOUT && rc != -EBUSY)
        LOG_WARN("persistence",
                 "cannot save the clock offset to %s/clock: %s. After a restart, keys "
                 "may expire early or late by the amount that the system clock was changed",
                 dir, strerror(-rc));
    return rc != -EBUSY;
}

void clock_file_resume(struct server *server, uint64_t timestamp_ms)
{
    timekeeping_resume(server, wal_plugin_of(server)->saved_skew_s, timestamp_ms, skew_save);
}
