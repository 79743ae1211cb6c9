/* LOOM.BACKUP sends a node's newest snapshot to a client, file by file. `loomctl backup` uses it.
 *
 * LOOM.BACKUP BEGIN takes a snapshot and pins it, so that its files are not deleted. The reply is a
 * map. While the snapshot is being taken, the map has state "pending" and percent, and the client
 * repeats the command. Then it has state "ready", sequence, and files, which is a list of [name,
 * bytes].
 *
 * In a cluster, the client collects the groups from several members. Each member first catches up
 * in its groups with all writes that any node has acknowledged. BEGIN PARTIAL skips that step.
 * A member's reply also has groups, a list of
 * [group, first slot, number of slots, index]. A group's file is complete for these slots if the
 * manifest shows at least that index. Otherwise the replica has moved away since it caught up.
 *
 * LOOM.BACKUP READ name offset count returns up to count bytes of one file, and at most
 * BACKUP_READ_MAX. An empty reply means the end of the file.
 *
 * LOOM.BACKUP END unpins the snapshot. With SUCCEEDED, the client also reports that it has stored a
 * complete backup of the node or its cluster, for monitoring.
 *
 * A backup belongs to its connection. It ends when the connection closes, or BACKUP_LEASE_MS after
 * its last command. READ runs on the I/O thread, so it can delay other clients for one read of
 * BACKUP_READ_MAX bytes. The files were just written and are usually in the page cache. */
#ifndef PLUGINS_INTERNAL_WAL_CMD_BACKUP_H
#define PLUGINS_INTERNAL_WAL_CMD_BACKUP_H

#include "core/server/server.h"

#define BACKUP_READ_MAX (1u << 20)
#define BACKUP_LEASE_MS 300000u
#define BACKUPS_MAX 4u /* Maximum number of concurrent backups. */

/* The state of a group before the snapshot started. */
struct backup_group {
    uint64_t index; /* The snapshot must include this entry. 0 if the group is not offered. */
    uint32_t first_partition, n_partitions;
};

struct backup {
    struct server *server;
    uint64_t owner; /* Client id, or 0 if this slot is free. */
    uint64_t touched_ms;
    /* Id of the cluster barrier that must be reached before the snapshot, or 0 if none was
     * requested yet. */
    uint64_t barrier;
    uint64_t begun_ms;
    /* True once a snapshot has been started that includes every write acknowledged before BEGIN. */
    bool started;
    uint64_t
        wanted; /* The value of wal_node_status.snapshots that implies such a snapshot, or 0. */
    uint32_t n_aborted; /* Number of its snapshots that were aborted. */
    uint64_t sequence;  /* Sequence number of the pinned snapshot, or 0 if it is not ready yet. */
    bool is_partial;
    struct backup_group *groups; /* WAL_NODE_IDS_MAX elements, or NULL if none are offered. */
};

/* This is the table of backups in progress. Any I/O thread may use it. Backups are rare, so one
 * mutex is enough. It is held briefly and never while a file is read. */
struct backups {
    pthread_mutex_t lock;
    struct backup all[BACKUPS_MAX];
    /* Number of backups. It is atomic, because backup_client_gone() reads it without the mutex. */
    uint32_t n;
    uint64_t succeeded_ms; /* Unix time of the last END SUCCEEDED, or 0 (relaxed atomic). */
};

/* backup_client_gone() ends the backup of a client, if it has one.
 * Thread: any.
 * Cost: one relaxed load while no backup is in progress. */
void backup_client_gone(struct server *server, uint64_t client_id);

#endif
