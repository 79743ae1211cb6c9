/* install_private.h - what install*.c share.
 *
 * A member that lags behind what its leader's log still holds is sent the leader's snapshot of that
 * group: the group's file of a whole snapshot, as it lies in the folder.
 *
 *   leader                                        the lagging member
 *   engine: it needs my snapshot
 *   BEGIN   which file, of which index      ->    a part file; or there is one already
 *                                           <-    RESUME from this offset (or REFUSE)
 *   CHUNK   at most four under way          ->    written behind what is there
 *                                           <-    ACK
 *   END                                     ->    every block is checked
 *                                           <-    TAKEN
 *                                                 all that are complete, together: offered to the
 *                                                 engine, loaded; then a snapshot of the whole node
 *                                           <-    INSTALLED: it follows the log again
 *
 * Until that snapshot is durable the old one and the old log are what a restart finds, and it
 * begins again: nothing of what is received has to be kept over a crash.
 *
 * A quarantined member (check.h) is sent one in the same way, by any member, in the term
 * INSTALL_TERM_REPAIR.  It replaces the data alone: engine and log stay as they are.
 *
 * As bytes, integers little-endian, everything in one stream of the link, so in order:
 *
 *   u8 what | u64 transfer | then
 *   BEGIN    u8 format (1) | u16 group | u64 term | u64 last_index | u64 last_term |
 *            u64 config_index | u64 stamp_ms | u64 sequence | 16 uuid | u64 records |
 *            u64 raw_bytes | u64 file_bytes | u32 file_crc | u32 bytes | configuration
 *   CHUNK    u64 offset | u32 CRC-32C of the bytes | bytes, 1 to 256 KiB
 *   RESUME, ACK            u64 offset
 *   REFUSE                 u8 why
 *   END, TAKEN, INSTALLED  nothing
 *
 * Transfers are numbered by the sender.  Thread: the cluster's, unless said.
 */
#ifndef PLUGINS_WAL_REPLICA_SNAPSHOT_INSTALL_PRIVATE_H
#define PLUGINS_WAL_REPLICA_SNAPSHOT_INSTALL_PRIVATE_H

#include "core/base/sm.h"
#include "plugins/wal/replica/snapshot/install.h"

#define INSTALL_CHUNK_BYTES (256u << 10)
#define INSTALL_WINDOW_BYTES (4u * INSTALL_CHUNK_BYTES) /* sent and not acknowledged */
#define INSTALL_CONFIG_MAX 8192u
#define INSTALL_HEAD_MAX 160u /* of any of them, without configuration and bytes */
#define INSTALL_PATH_BYTES 4096u
#define PART_START "transfer-g"
#define PART_END ".part"

enum install_what {
    INSTALL_BEGIN = 1,
    INSTALL_CHUNK,
    INSTALL_END,
    INSTALL_RESUME,
    INSTALL_ACK,
    INSTALL_REFUSE,
    INSTALL_TAKEN,
    INSTALL_INSTALLED
};
enum install_why {                     /* of a refusal */
                   INSTALL_LATER = 1,  /* not now: another one is under way */
                   INSTALL_NOT_NEEDED, /* it has all of that */
                   INSTALL_STALE,      /* there is a newer term */
                   INSTALL_NO_SPACE,
                   INSTALL_DAMAGED /* what came is not the file that was announced: begin again */
};

/* A snapshot of one group: what the engine is told of it, and its file. */
struct install_offer {
    uint64_t term, last_index, last_term, config_index, stamp_ms;
    struct snapshot_file file;
    struct slice config;
};

struct install_frame { /* one that came; slices point into it */
    enum install_what what;
    uint64_t transfer, offset;
    enum install_why why;
    uint32_t crc;
    struct slice bytes;
    struct install_offer offer;
};
int install_frame_parse(struct slice payload, struct install_frame *ret, struct error *error);
/* install_say - to a peer.  value: offset, or why.  false: dropped. */
bool install_say(struct peer *peer, enum install_what what, uint64_t transfer, uint64_t value);
bool install_say_begin(struct peer *peer, uint64_t transfer, const struct install_offer *offer);
bool install_say_chunk(struct peer *peer, uint64_t transfer, uint64_t offset, struct slice bytes);

enum sending_state {
    SENDING_QUEUED, /* wanted, not begun */
    SENDING_BEGUN,  /* BEGIN is out */
    SENDING_CHUNKS,
    SENDING_ENDED, /* END is out */
    SENDING_TAKEN, /* the other side has all of it, and is at it */
    SENDING_DONE   /* it has been installed; its entries are kept a little longer */
};
struct sending {
    struct sending *next; /* under installs->lock */
    struct peer *peer;
    uint16_t group;
    uint64_t wanted_ms, wanted_index,
        wanted_term;          /* as the engine said last; under installs->lock */
    uint64_t kept_index;      /* 0, or of what is being sent; under installs->lock */
    enum sending_state state; /* relaxed for others */
    uint64_t transfer;
    struct install_offer offer;
    char config[INSTALL_CONFIG_MAX];
    int fd;
    uint64_t sent, acked; /* relaxed for others */
    uint64_t touched_ms, pinned_ms, not_before_ms;
};

enum arriving_state {
    ARRIVING_CHUNKS,
    ARRIVING_CHECK, /* complete, block by block */
    ARRIVING_READY, /* checked; waits for its turn */
    ARRIVING_CLEAR, /* accepted: the group's old data go */
    ARRIVING_LOAD,
    ARRIVING_LOADED /* a snapshot of this node is needed */
};
struct arriving {      /* one per group at most */
    struct peer *peer; /* whom to tell; NULL: its link is gone */
    uint64_t peer_id;
    uint64_t transfer;
    enum arriving_state
        state;          /* into and out of LOADED with the group's lock; relaxed for others */
    uint32_t installed; /* atomic: there is a snapshot with it */
    struct install_offer offer;
    char config[INSTALL_CONFIG_MAX];
    int fd;
    char path[INSTALL_PATH_BYTES];
    uint64_t got; /* relaxed for others */
    uint64_t touched_ms, ready_ms;
    struct snapshot_reader *reader;
    uint32_t next_partition;
};

extern const struct sm_state sending_states[], arriving_states[];

struct installs {
    struct cluster *c;
    pthread_mutex_t lock; /* a leaf: of the lists, and where said */
    struct sending *sendings;
    struct arriving *arriving[CLUSTER_GROUPS_MAX];
    uint64_t next_transfer;
    int64_t tokens; /* bytes that may be sent */
    uint64_t tokens_ms;
    uint32_t n_loading, n_waiting; /* atomic: see installs_load(), installs_wait() */
    char chunk[INSTALL_CHUNK_BYTES];
};

void install_part_path(const struct installs *all, uint32_t group, char ret[INSTALL_PATH_BYTES]);

int sending_heard(struct installs *all, struct peer *peer, const struct install_frame *frame,
                  uint64_t now_ms, struct error *error);
uint64_t sending_turn(struct installs *all, uint64_t now_ms);
void sending_lost(struct installs *all, const struct peer *peer, uint64_t now_ms);
void sending_free_all(struct installs *all);

int arriving_heard(struct installs *all, struct peer *peer, const struct install_frame *frame,
                   uint64_t now_ms, struct error *error);
void arriving_lost(struct installs *all, const struct peer *peer);
void arriving_free_all(struct installs *all);
#define ARRIVING_BLOCKS 4u /* checked or loaded in a turn: a MiB */
/* arriving_check - some blocks of one in CHECK.  It may be gone then. */
void arriving_check(struct installs *all, struct arriving *a, uint64_t now_ms);
/* arriving_unfit_for_repair - group locked.  0: the log that is here goes on from it. */
enum install_why arriving_unfit_for_repair(const struct group *group,
                                           const struct install_offer *offer);
void arriving_set(struct arriving *a, enum arriving_state state, uint64_t now_ms);
struct adapter_message arriving_message(const struct install_offer *offer, uint64_t peer);
void arriving_close(struct installs *all, struct arriving *a); /* its file */
/* arriving_drop - forget it, file and all.  arriving_refuse - and say why. */
void arriving_drop(struct installs *all, struct arriving *a);
void arriving_refuse(struct installs *all, struct arriving *a, enum install_why why);
uint64_t arriving_turn(struct installs *all, uint64_t now_ms); /* install_load.c */

#endif
