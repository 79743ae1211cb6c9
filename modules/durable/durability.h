/* durability.h - the server's side of the log: opens the replica, has it bring the data back on a
 * thread of its own while clients are told to wait, and hands it the live configuration.
 *
 *   durability_open() -> durability_recover() -> [recovery thread] -> over(), on the control thread
 *
 * Until then the executors' gate is closed: commands that need data are answered -LOADING.  Not
 * here: what a log, a snapshot and a recovery are (core/replica, core/journal); how a node stops
 * (shutdown.h).  Every function does nothing on a node that keeps nothing on disk.
 *
 * Thread: [control], but for what is marked.
 */
#ifndef MODULES_DURABLE_DURABILITY_H
#define MODULES_DURABLE_DURABILITY_H

#include "core/replica/replica.h"
#include "core/server/server.h"

/* Exit code when the node cannot go on: a write to the disk has failed, its folder is older than it
 * was, or it was told to go on alone. */
#define DURABILITY_EXIT 3

/* durability_open - server->replica, when the configuration asks for one; the store is there and
 * empty.  LOOM_E_BUSY: another process has the folder.  What stands after a failure
 * durability_close() takes down. */
int durability_open(struct server *server, struct error *error);

/* durability_gate - refuse what needs data on every loop there is, or let it through. */
void durability_gate(struct server *server, bool closed);

/* durability_recover - begin; says how far it is once a second.  over() is called once, with 0 when
 * the data are there, LOOM_E_CANCELLED, or what went wrong with a sentence; never when this
 * fails. */
int durability_recover(struct server *server,
                       void (*over)(struct server *server, int rc, const struct error *error),
                       struct error *error);
bool durability_recovering(const struct server *server);
/* durability_cancel - have a recovery end soon. */
void durability_cancel(struct server *server);

/* durability_apply - the live keys of [persistence] and [snapshot] as they are now; before the data
 * are there it is left for later.  [any-thread] with the configuration's lock held. */
void durability_apply(struct server *server);

/* durability_phase - "opening", "loading a snapshot" ..., for people. */
const char *durability_phase(enum replica_phase phase);

/* durability_close - waits for the recovery thread, closes the replica.  After the loops have
 * ended, before the store goes; handles close in the control loop's next turns. */
void durability_close(struct server *server);

#endif
