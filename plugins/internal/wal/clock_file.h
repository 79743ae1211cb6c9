/* The state file `clock` keeps the skew of the steady clock across restarts (see
 * core/server/timekeeping.h). Its body is one line, such as "skew_s -3600". The file does not exist
 * if the system clock was never set. */
#ifndef PLUGINS_INTERNAL_WAL_CLOCK_FILE_H
#define PLUGINS_INTERNAL_WAL_CLOCK_FILE_H

#include "core/server/server.h"

/* clock_file_load() reads the skew. It fails if the file is damaged, because a wrong skew would
 * make keys expire. [init] */
int clock_file_load(struct server *server, struct error *error);
/* clock_file_resume() restarts the steady clock with the loaded skew, and has every later skew
 * written to the file. timestamp_ms is the newest timestamp in the recovered data. [control] */
void clock_file_resume(struct server *server, uint64_t timestamp_ms);

#endif
