/* This header provides a struct server without listeners or threads, for testing code that runs on the control thread.
 * It has a configuration, a store, an event loop, and I/O loops that only hold counters. */
#ifndef TESTS_UNIT_CORE_SERVER_SERVER_KIT_H
#define TESTS_UNIT_CORE_SERVER_SERVER_KIT_H

#include "core/server/loop.h"

struct server_kit {
    struct server server;
    struct loop loops[2]; /* not running: their stats and executors can be written to */
};

/* server_kit_open - with the program's plugins, small, nothing listening, and these further
 * "section.key=value" (up to NULL; NULL: none).  Must succeed. */
void server_kit_open(struct server_kit *kit, const char *const *sets);
/* server_kit_close - turns the loop until every handle has closed; nothing may be left. */
void server_kit_close(struct server_kit *kit);

#endif
