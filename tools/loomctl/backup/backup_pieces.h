/* A piece is the file of one group in the snapshot of one source. Pieces are identified by their
 * slots, because groups can move and split while a backup runs.
 *
 * The pieces of a cluster become one snapshot like that of a standalone node: its groups are
 * numbered in slot order, and it has no membership group. During a split, the narrowest piece
 * decides the number of groups, and empty files follow each wider piece. The restored node moves
 * every key to its group (plugins/internal/wal/recovery/regroup.h).
 *
 * Thread: loomctl's only thread. */
#ifndef TOOLS_LOOMCTL_BACKUP_BACKUP_PIECES_H
#define TOOLS_LOOMCTL_BACKUP_BACKUP_PIECES_H

#include "tools/loomctl/backup/archive.h"
#include "tools/loomctl/backup/backup_source.h"

/* The snapshot that goes into the archive. It borrows from the sources. */
struct backup_pieces {
    struct snapshot_cut cut;
    uint64_t taken_ms, n_records;
    struct snapshot_group groups[BACKUP_PIECES_MAX + 1];
    struct snapshot_file files[BACKUP_PIECES_MAX + 1];
    struct backup_piece {
        struct backup_source *source; /* NULL for an empty file. */
        const struct snapshot_group *group;
        uint32_t n_slots;
    } all[BACKUP_PIECES_MAX + 1];
};

/* backup_pieces_choose() chooses pieces that cover every slot exactly once. A source that lists no
 * groups has all data, and its snapshot is taken as it is.
 * Errors: LOOM_E_BUSY if slots are missing and `partial` is false; the message names them. */
int backup_pieces_choose(struct backup_sources *sources, bool partial, struct backup_pieces *ret,
                         struct error *error);
/* backup_pieces_write() downloads the pieces into an archive, and verifies their CRCs.
 * Errors: those of backup_source_read() and of the sink, LOOM_E_CORRUPT, LOOM_E_NOMEM.
 * Cost: 1 MiB of memory. No block is decompressed. */
int backup_pieces_write(struct backup_sources *sources, struct backup_pieces *pieces,
                        const struct archive_sink *sink, struct archive_totals *ret,
                        struct error *error);

#endif
