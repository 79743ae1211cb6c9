/* This header defines pause points, at which an end-to-end test can hold a thread to force an order
 * of events. Only builds with tests contain them.
 *
 * PAUSE_POINT("pause-NAME") blocks while the directory $LOOM_PAUSE_DIR has a file of that name. It
 * writes to the file to show that a thread has arrived. Any thread may use it. */
#ifndef CORE_BASE_PAUSE_POINT_H
#define CORE_BASE_PAUSE_POINT_H

#ifdef LOOM_PAUSE_POINTS
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static inline void pause_point_wait(const char *name)
{
    const char *dir = getenv("LOOM_PAUSE_DIR");
    char path[PATH_MAX];

    if (dir == NULL) return;
    snprintf(path, sizeof path, "%s/%s", dir, name);
    while (truncate(path, 1) == 0) usleep(1000);
}
#define PAUSE_POINT(name) pause_point_wait(name)
#else
#define PAUSE_POINT(name) ((void)0)
#endif

#endif
