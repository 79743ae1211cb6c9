/* A backup source is a node from which `loomctl backup` reads a pinned snapshot with LOOM.BACKUP
 * (plugins/internal/wal/cmd_backup.h). A cluster may need several sources, because no member has to
 * hold all groups.
 *
 * Thread: loomctl's only thread.
 * Errors: every error sets a message. An error of one source also sets its is_failed. */
#ifndef TOOLS_LOOMCTL_BACKUP_BACKUP_SOURCE_H
#define TOOLS_LOOMCTL_BACKUP_BACKUP_SOURCE_H

#include "plugins/internal/wal/files/snapshot.h"
#include "tools/loomctl/cli/args.h"

#define BACKUP_PIECES_MAX 256u /* The highest number of groups, and therefore of sources. */

struct backup_source {
    struct link *link; /* The link of the command line, or `own`. */
    struct link own;
    char name[128];    /* The member's name, or empty if it is unknown. */
    const char *scope; /* The argument of LOOM.BACKUP BEGIN, or NULL. */
    bool is_failed;
    redisReply *ready;              /* The final reply to BEGIN, or NULL. */
    const redisReply *groups;       /* The groups in that reply. NULL on a standalone node. */
    struct snapshot_found snapshot; /* The manifest. */
};

struct backup_sources {
    const struct ctl_args *args;
    struct link *link;
    struct backup_source all[BACKUP_PIECES_MAX];
    uint32_t n;
    /* Names of members that failed in earlier attempts, which are chosen last. */
    char failed[BACKUP_PIECES_MAX][128];
    uint32_t n_failed;
    uint64_t renewed_ns;
};

/* backup_sources_open() chooses members that together hold all groups, preferring the connected
 * node, and waits until each has pinned a new snapshot. It uses only the connected node with
 * --partial, or if the node does not show its cluster to this user. */
int backup_sources_open(struct backup_sources *sources, struct error *error);
/* backup_sources_close() unpins the snapshots. Call it after every backup_sources_open(). */
void backup_sources_close(struct backup_sources *sources);
/* backup_source_read() reads up to 512 KiB of a file, and returns a non-empty string that the
 * caller frees with freeReplyObject(). It also keeps the snapshots of the other sources pinned. */
int backup_source_read(struct backup_sources *sources, struct backup_source *source,
                       const char *name, uint64_t offset, redisReply **ret, struct error *error);

#endif
