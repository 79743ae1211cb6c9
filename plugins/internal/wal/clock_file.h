/* The file `clock` in the data directory keeps the skew of the steady clock across restarts (see
 * core/server/timekeeping.h). It has one line, such as "loomcache clock 1 skew_s -3600". */
#ifndef PLUGINS_INTERNAL_WAL_CLOCK_FILE_H
#define PLUGINS_INTERNAL_WAL_CLOCK_FILE_H

#include "core/server/server.h"

/* clock_file_resume() restarts the steady clock with the skew in the file, and has every later skew
 * written to the file. timestamp_ms is the newest timestamp in the recovered data. [control] */
void clock_file_resume(struct server *server, uint64_t timestamp_ms);

#endif
