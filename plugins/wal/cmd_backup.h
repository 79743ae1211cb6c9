/* cmd_backup.h - a node's newest snapshot, handed to a client file by file: what `loomctl backup`
 * talks to.
 *
 *   LOOM.BACKUP BEGIN              has a snapshot taken and pins it.  A map: state "pending" and
 *                                  percent until it is there (ask again), then state "ready" with
 *                                  sequence and files: a list of [name, bytes].  On a member of a
 *                                  cluster: refused unless it holds every group, and not before it
 *                                  has all that was acknowledged anywhere.  BEGIN PARTIAL: what it
 *                                  has
 *   LOOM.BACKUP READ name at n     at most n bytes (and at most BACKUP_READ_MAX) of such a file;
 *                                  empty: its end
 *   LOOM.BACKUP END                unpins
 *
 * A backup belongs to its connection, and ends with it, or BACKUP_LEASE_MS after its last word.
 * The files are read on the I/O thread: BACKUP_READ_MAX bytes that were written moments ago and are
 * in the page cache, rarely a disk's own time.  That is the bound on what a backup can hold up.
 */
#ifndef PLUGINS_WAL_CMD_BACKUP_H
#define PLUGINS_WAL_CMD_BACKUP_H

#include "core/server/server.h"

#define BACKUP_READ_MAX (1u << 20)
#define BACKUP_LEASE_MS 300000u
#define BACKUPS_MAX 4u /* under way at once */

struct backup {
    struct server *server;
    uint64_t owner; /* client's id; 0: free */
    uint64_t touched_ms;
    uint64_t barrier; /* of the cluster, before the snapshot; 0: not asked for */
    uint64_t begun_ms;
    bool started;      /* the snapshot that will hold everything acknowledged before BEGIN */
    uint64_t sequence; /* of the pinned snapshot; 0: not there yet */
};

/* Few, seldom, and from any I/O thread: one lock, held for moments, never while reading a file. */
struct backups {
    pthread_mutex_t lock;
    struct backup all[BACKUPS_MAX];
    uint32_t n; /* atomic for backup_client_gone() */
};

/* backup_client_gone - a connection has closed.  One relaxed load while there is no backup.
 * [any-thread] */
void backup_client_gone(struct server *server, uint64_t client_id);

#endif
