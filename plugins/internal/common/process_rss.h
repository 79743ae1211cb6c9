/* This header measures the resident memory of the process. Thread: any. */
#ifndef PLUGINS_INTERNAL_COMMON_PROCESS_RSS_H
#define PLUGINS_INTERNAL_COMMON_PROCESS_RSS_H

#include <stdint.h>

/* process_rss_bytes() returns the resident set size, or 0 if it cannot be read. It takes about 10
 * us. */
uint64_t process_rss_bytes(void);

#endif
