/* This header gives every message between nodes its number. The numbers are on the wire, so never
 * change or reuse one. Each comment names the file that describes the payloads. The names of files
 * without a plugin are in plugins/internal/cluster.
 *
 * A frame has a kind (transport/link.h). Most kinds have subtypes, which are the first byte of the
 * payload. The channel of a broadcast identifies its topic, which may have subtypes too.
 *
 * node/messages.c and cache/cache_messages.c dispatch the messages. See "Adding a peer message" in
 * docs/development/internal-plugins.md. */
#ifndef PLUGINS_INTERNAL_COMMON_PEER_MESSAGES_H
#define PLUGINS_INTERNAL_COMMON_PEER_MESSAGES_H

/* ---- kinds ----------------------------------------------------------------------------------- */

enum link_kind {
    LINK_HELLO = 1, /* The first frame of a connection (membership/hello.c). */
    LINK_RAFT = 2,
    LINK_ECHO = 3,
    LINK_FORWARD = 4, /* Commands (transport/forward_frame.h, or cache/forward.c in cache mode). */
    LINK_REPLY = 5,   /* The replies to these commands. */
    LINK_GOSSIP = 6,  /* See membership/gossip.c. It has subtypes only in cache mode. */
    LINK_BOOTSTRAP = 7,
    LINK_JOIN = 8,    /* A request to become a member (membership/join.c). */
    LINK_MEMBERS = 9, /* The membership table (placement/members_codec.c). */
    LINK_RECONCILE = 10,
    LINK_SNAPSHOT = 11,
    LINK_READ = 12,
    LINK_TIME = 13, /* The clock of the first group's leader (membership/cluster_time.h). */
    LINK_BROADCAST = 14,
    LINK_KINDS
};

/* ---- subtypes -------------------------------------------------------------------------------- */

/* LINK_RAFT (transport/message.h) */
enum raft_message_kind {
    /* AppendEntries: the entries after (prev_index, prev_term), or a heartbeat. */
    RAFT_APPEND = 1,
    RAFT_APPEND_RESULT = 2,
    RAFT_VOTE = 3,
    RAFT_VOTE_RESULT = 4,
    /* InstallSnapshot: the follower needs the leader's snapshot. The engine repeats this message
     * for as long as that is true. The file itself is transferred separately and only once. See
     * raft_install(). */
    RAFT_INSTALL = 5,
    /* TimeoutNow: the leader instructs the receiver to start an election immediately. */
    RAFT_TIMEOUT_NOW = 6
};

/* LINK_ECHO (group/reads.c) */
enum echo_message { ECHO_PING = 1, ECHO_PONG = 2 };

/* LINK_GOSSIP in cache mode (cache/heartbeat.c, cache/table.c and cache/metadata.c) */
enum cache_message_type {
    CACHE_HEARTBEAT = 1,
    CACHE_GRANTS = 2,
    CACHE_GET_TABLE = 3,
    CACHE_TABLE = 4,
    CACHE_GET_METADATA = 5,
    CACHE_METADATA = 6
};

/* LINK_BOOTSTRAP (hello.c, join.c, log_loss.c, bootstrap.c and addresses.c in membership/) */
enum bootstrap_message {
    BOOTSTRAP_MSG_PROOF = 1,
    BOOTSTRAP_MSG_JOIN_REFUSED = 3,
    BOOTSTRAP_MSG_LOG_STATE = 4,
    BOOTSTRAP_MSG_LOG_LOST = 5,
    BOOTSTRAP_MSG_RELEASE_VOTE = 6,
    BOOTSTRAP_MSG_ASK_ADDRESS = 7,
    BOOTSTRAP_MSG_ADDRESS = 8
};

/* LINK_RECONCILE (membership/reconciler.h) */
enum reconciler_kind {
    RECONCILE_PROPOSE = 1,
    RECONCILE_REPORT = 2,
    RECONCILE_QUERY_MEMBER = 3,
    RECONCILE_NOT_MEMBER = 4,
    RECONCILE_TRANSFER = 5,
    RECONCILE_HOLD = 6,
    RECONCILE_DRAIN = 7,
    RECONCILE_REBALANCE = 8,
    RECONCILE_LOG_ENDS = 9,
    RECONCILE_BARRIER = 10,
    RECONCILE_BARRIER_REPLY = 11,
    RECONCILE_LEVELS = 12
};

/* LINK_SNAPSHOT (snapshot/install_private.h) */
enum install_kind {
    INSTALL_BEGIN = 1,
    INSTALL_CHUNK = 2,
    INSTALL_END = 3,
    INSTALL_RESUME = 4,
    INSTALL_ACK = 5,
    INSTALL_REFUSE = 6,
    INSTALL_VERIFIED = 7,
    INSTALL_INSTALLED = 8
};

/* LINK_READ (group/follower.h) */
enum read_message { READ_ASK = 1, READ_INDEX = 2, READ_COMMIT = 3 };

/* ---- the topics of LINK_BROADCAST (core/command/broadcast.h), and their subtypes ------------- */

enum broadcast_topic {
    BROADCAST_MESSAGE = 0, /* A published message (pubsub/cmd_publish.c). */
    BROADCAST_SCRIPT = 1,
    BROADCAST_EVENTS = 2,
    BROADCAST_TRACKING = 3,
    BROADCAST_WAIT = 4,
    BROADCAST_SUBSCRIBER_COUNTS = 5,
    BROADCAST_USERS = 6,     /* The version of the ACL users (acl/update_queue.c). */
    BROADCAST_SLOW = 7,      /* A leader is executing a slow command (forwarding/slow_command.c). */
    BROADCAST_MONITOR = 8,   /* A line for the clients of MONITOR (pubsub/monitor.c). */
    BROADCAST_ESTIMATES = 9, /* The miss ratios of a leader's groups (advisor/estimates.c). */
    BROADCAST_SURVEY = 10,
    BROADCAST_SETTINGS = 11,
    BROADCAST_TOPICS
};

/* BROADCAST_SCRIPT (scripting/busy.h) */
enum script_message {
    SCRIPT_MESSAGE_FLUSH = 'F',
    SCRIPT_MESSAGE_KILL = 'K',
    SCRIPT_MESSAGE_RUNNING = 'R'
};

/* BROADCAST_EVENTS (pubsub/keyspace.h) */
enum keyspace_message { KEYSPACE_APPLIED = 1, KEYSPACE_MISSED = 2 };

/* BROADCAST_TRACKING (tracking/nodes.c) */
enum tracking_message { NODES_ASK = 1, NODES_ANSWER = 2, NODES_CHANGE = 3, NODES_ACK = 4 };

/* BROADCAST_WAIT (commands/copies.h) */
enum copies_message { COPIES_QUERY = 1, COPIES_REPLY = 2 };

/* BROADCAST_SUBSCRIBER_COUNTS (pubsub/subscriber_counts.h) */
enum counts_frame {
    COUNTS_FRAME_COUNT = 0,
    COUNTS_FRAME_DIGEST = 1,
    COUNTS_FRAME_RESYNC = 2,
    COUNTS_FRAME_ROUND = 3,
    COUNTS_FRAME_IOREDIS_CLUSTER = 4
};

/* BROADCAST_SURVEY (surveys.h) */
enum survey_message { SURVEY_QUESTION = 1, SURVEY_ANSWER = 2 };

/* BROADCAST_SETTINGS (settings/messages.c). The subtype is the second byte, after the format. */
#define SETTINGS_MSG_FORMAT 3u
enum settings_message {
    SETTINGS_MSG_QUESTION = 0,
    SETTINGS_MSG_ANSWER = 1,
    SETTINGS_MSG_PROPOSAL = 2
};

#endif
