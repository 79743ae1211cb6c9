/* This header is shared by the install*.c files and describes the snapshot transfer protocol.
 *
 * If a member needs entries that the leader's log no longer holds, the leader sends it a snapshot
 * of the group. It sends the group's file from its own latest snapshot, exactly as it is on disk.
 *
 *   leader                                       lagging member
 *   BEGIN   describes the file and its index ->  creates a partial file, or finds an existing one
 *                                            <-  RESUME from this offset (or REFUSE)
 *   CHUNK   at most four are unacknowledged  ->  appends it to the partial file
 *                                            <-  ACK
 *   END                                      ->  verifies every block
 *                                            <-  VERIFIED
 *                                                passes all complete transfers to the Raft engine,
 *                                                loads them, and takes a local snapshot
 *                                            <-  INSTALLED: log replication continues
 *
 * Until that local snapshot is durable, a restart recovers the old snapshot and the old WAL, and
 * the transfer starts again. No received data therefore has to survive a crash.
 *
 * Any member can send a snapshot to a quarantined member (check.h) in the same way, with the term
 * INSTALL_TERM_REPAIR. Such a snapshot replaces only the data. The Raft state and log are
 * unchanged.
 *
 * All messages use one channel of the link, so they arrive in order. Integers are little-endian.
 *
 *   u8 kind | u64 transfer | then:
 *   BEGIN    u8 format (3) | u16 group | u64 term | u64 last_index | u64 last_term |
 *            u64 config_index | u64 timestamp in ms | u64 sequence | 16 uuid | u64 records |
 *            u64 raw_bytes | u64 file_bytes | u32 file_crc | u32 length of the configuration |
 *            split history (split.h) | Raft configuration
 *   CHUNK    u64 offset | u32 CRC-32C of the data | data, from 1 byte to 256 KiB
 *   RESUME, ACK               u64 offset
 *   REFUSE                    u8 reason
 *   END, VERIFIED, INSTALLED  nothing
 *
 * The sender numbers the transfers.
 * Thread: The cluster thread, unless stated otherwise. */
#ifndef PLUGINS_INTERNAL_CLUSTER_SNAPSHOT_INSTALL_PRIVATE_H
#define PLUGINS_INTERNAL_CLUSTER_SNAPSHOT_INSTALL_PRIVATE_H

#include "plugins/internal/cluster/group/split.h"
#include "plugins/internal/cluster/snapshot/install.h"
#include "plugins/internal/common/sm.h"

#define INSTALL_CHUNK_BYTES (256u << 10)
/* Maximum number of unacknowledged bytes. */
#define INSTALL_WINDOW_BYTES (4u * INSTALL_CHUNK_BYTES)
#define INSTALL_CONFIG_MAX 8192u
/* Maximum size of a message without its configuration or data. */
#define INSTALL_HEADER_MAX (160u + SPLIT_HISTORY_BYTES)
#define INSTALL_PATH_BYTES 4096u
#define PART_START "transfer-g"
#define PART_END ".part"

enum install_refusal { /* The reasons for refusing a snapshot. */
                       /* The receiver is busy, for example with another snapshot. */
                       INSTALL_LATER = 1,
                       /* The receiver already has all entries of the snapshot. */
                       INSTALL_NOT_NEEDED,
                       INSTALL_STALE, /* The receiver has a newer term. */
                       INSTALL_NO_SPACE,
                       /* The received data does not match the announced file. The transfer must
                    * restart. */
                       INSTALL_DAMAGED,
                       /* The snapshot precedes the evictions that make the keys fit. */
                       INSTALL_TOO_LARGE
};

/* An offer describes the snapshot of one group: its Raft metadata and its file. */
struct install_offer {
    uint64_t term, last_index, last_term, config_index, stamp_ms;
    struct snapshot_file file;
    struct loom_slice config;
    struct split_history splits;
};

struct install_frame { /* A decoded message. The slices point into the received payload. */
    enum install_kind kind;
    uint64_t transfer, offset;
    enum install_refusal why;
    uint32_t crc;
    struct loom_slice bytes;
    struct install_offer offer;
};
int install_frame_parse(struct loom_slice payload, struct install_frame *ret, struct error *error);
/* install_send_control() sends a message other than BEGIN and CHUNK. `value` is the offset for
 * RESUME and ACK, and the reason for REFUSE. It returns false if the message was dropped. */
bool install_send_control(struct peer *peer, enum install_kind kind, uint64_t transfer,
                          uint64_t value);
bool install_send_begin(struct peer *peer, uint64_t transfer, const struct install_offer *offer);
bool install_send_chunk(struct peer *peer, uint64_t transfer, uint64_t offset,
                        struct loom_slice bytes);

enum sending_state {
    SENDING_QUEUED, /* The transfer is requested but has not started. */
    SENDING_BEGUN,  /* BEGIN has been sent. */
    SENDING_CHUNKS,
    SENDING_ENDED,    /* END has been sent. */
    SENDING_VERIFIED, /* The receiver has verified the file and is installing it. */
    /* The snapshot is installed. The entries after it are retained a little longer. */
    SENDING_DONE
};
/* The state of one outgoing snapshot transfer. */
struct sending {
    struct sending *next; /* Protected by installs->lock. */
    struct peer *peer;
    uint16_t group;
    uint64_t wanted_ms, wanted_index,
        /* Time, index and term of the latest request. Protected by installs->lock. */
        wanted_term;
    /* Last index of the snapshot being sent, or 0. Protected by installs->lock. */
    uint64_t kept_index;
    uint64_t least_index;     /* The receiver has refused an earlier snapshot as too large. */
    enum sending_state state; /* Other threads read it with relaxed atomics. */
    uint64_t transfer;
    struct install_offer offer;
    char config[INSTALL_CONFIG_MAX];
    int fd;
    /* Bytes sent and acknowledged. Other threads read them with relaxed atomics. */
    uint64_t sent, acked;
    /* The number of attempts that broke off after data was sent, and the most bytes that one of
     * them delivered. Protected by installs->lock. */
    uint32_t n_failures;
    uint64_t furthest;
    uint64_t touched_ms, pinned_ms, not_before_ms;
};

enum receiving_state {
    RECEIVING_CHUNKS,
    RECEIVING_CHECK, /* The file is complete and is being verified block by block. */
    RECEIVING_READY, /* The file is verified and is waiting to be loaded. */
    RECEIVING_CLEAR, /* The snapshot is accepted, and the group's old data is being deleted. */
    RECEIVING_LOAD,
    RECEIVING_LOADED /* The data is loaded and is waiting for a local snapshot. */
};
struct receiving { /* The state of one incoming snapshot transfer. Each group has at most one. */
    struct peer *peer; /* The sender, or NULL if it has disconnected. */
    uint64_t peer_id;
    uint64_t transfer;
    /* Transitions into and out of RECEIVING_LOADED require the group's lock. Other threads read the
     * state with relaxed atomics. */
    enum receiving_state state;
    uint32_t installed; /* Non-zero once a local snapshot contains the loaded data. Atomic. */
    struct install_offer offer;
    char config[INSTALL_CONFIG_MAX];
    int fd;
    char path[INSTALL_PATH_BYTES];
    uint64_t
        received_bytes; /* Number of bytes received. Other threads read it with relaxed atomics. */
    uint64_t touched_ms, ready_ms;
    /* The group's worker uses the next two members until `reached` is RECEIVING_LOADED. */
    struct snapshot_reader *reader;
    uint32_t next_partition;
    enum receiving_state reached; /* The progress of the worker. Protected by the group's lock. */
};

extern const struct sm_state sending_states[], receiving_states[];

struct installs {
    struct cluster *c;
    /* Protects the lists and the members marked above. No other lock is taken while it is held. */
    pthread_mutex_t lock;
    struct sending *sendings;
    struct receiving *receiving[CLUSTER_GROUPS_MAX];
    uint64_t next_transfer;
    uint64_t split_sequence; /* The number of the snapshot that was requested after a split. */
    /* Token bucket for the rate limit: the number of bytes that may be sent now. */
    int64_t tokens;
    uint64_t tokens_ms;
    /* Atomic counters for installs_loading() and installs_pending(). */
    uint32_t n_loading, n_waiting;
    char chunk[INSTALL_CHUNK_BYTES];
};

void install_part_path(const struct installs *all, uint32_t group, char ret[INSTALL_PATH_BYTES]);

int sending_on_message(struct installs *all, struct peer *peer, const struct install_frame *frame,
                       uint64_t now_ms, struct error *error);
uint64_t sending_tick(struct installs *all, uint64_t now_ms);
void sending_peer_lost(struct installs *all, const struct peer *peer, uint64_t now_ms);
void sending_free_all(struct installs *all);

int receiving_on_message(struct installs *all, struct peer *peer, const struct install_frame *frame,
                         uint64_t now_ms, struct error *error);
void receiving_peer_lost(struct installs *all, const struct peer *peer);
void receiving_free_all(struct installs *all);
uint64_t receiving_tick(struct installs *all, uint64_t now_ms);

#endif
