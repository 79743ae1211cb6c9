/* metrics_table.h - every metric of the core: one row each, from which names, kinds, --describe and
 * the sample come.  A new one is a row here and a line in metrics.c that gives it a value.
 *
 *   X(id, kind, name, labels, help)
 *
 * Names follow the conventions of Prometheus: base units (seconds, bytes), counters end in _total.
 * Those from RAFT_TERM to RECOVERY are there with server.persistence_enabled only, those from
 * RAFT_LEADER to UNCERTAIN on a node of a cluster only.
 * Not here: the counters of plugins, loomcache_plugin_<plugin>_<counter>_total{kind}; they are
 * known when a plugin has started.
 */
#ifndef MODULES_OBSERVE_METRICS_TABLE_H
#define MODULES_OBSERVE_METRICS_TABLE_H

#include <loomcache/exporter.h>

#define METRICS_MAP(X)                                                                             \
    X(INFO, GAUGE, "loomcache_info", "version,node,policy,storage",                                \
      "Always 1; what this node is, as labels.")                                                   \
    X(UPTIME, GAUGE, "loomcache_uptime_seconds", "", "Time since the node started.")               \
    X(HITS, COUNTER, "loomcache_cache_hits_total", "", "Keys that a read has found.")              \
    X(MISSES, COUNTER, "loomcache_cache_misses_total", "", "Keys that a read has not found.")      \
    X(INSERTS, COUNTER, "loomcache_inserts_total", "", "New keys stored.")                         \
    X(OVERWRITES, COUNTER, "loomcache_overwrites_total", "", "Values replaced by another one.")    \
    X(DELETES, COUNTER, "loomcache_deletes_total", "", "Keys removed by a command.")               \
    X(EVICTIONS, COUNTER, "loomcache_evictions_total", "policy", "Keys evicted to make room.")     \
    X(EVICT_FALLBACK, COUNTER, "loomcache_evict_fallback_total", "",                               \
      "Evictions for which the policy had no victim, so that one was drawn at random.")            \
    X(EXPIRED, COUNTER, "loomcache_expired_total", "", "Keys removed because their time was up.")  \
    X(OOM, COUNTER, "loomcache_oom_total", "", "Writes refused for lack of room.")                 \
    X(ITEMS, GAUGE, "loomcache_items", "", "Keys stored, expired ones included until removed.")    \
    X(ITEMS_EXPIRING, GAUGE, "loomcache_items_expiring", "", "Keys stored that have an expiry.")   \
    X(MAX_ITEMS, GAUGE, "loomcache_max_items", "", "storage.max_items; 0: no limit.")              \
    X(USED_BYTES, GAUGE, "loomcache_used_bytes", "",                                               \
      "Entries, large values and index, as the memory limit counts them.")                         \
    X(MAX_BYTES, GAUGE, "loomcache_max_bytes", "", "storage.max_memory; 0: no limit.")             \
    X(ARENA, GAUGE, "loomcache_arena_bytes", "state",                                              \
      "Memory of entries: used by them, and taken from the system in spans to hold them.")         \
    X(MEMORY, GAUGE, "loomcache_memory_bytes", "purpose",                                          \
      "Memory beside the entries, by what it is for.")                                             \
    X(RSS, GAUGE, "loomcache_rss_bytes", "", "Resident memory of the process.")                    \
    X(WRITES_REFUSED, GAUGE, "loomcache_writes_refused", "",                                       \
      "1 while the resident memory is over storage.rss_max.")                                      \
    X(COMPRESSED_RAW, GAUGE, "loomcache_compressed_raw_bytes", "",                                 \
      "Values that are kept compressed: their bytes before.")                                      \
    X(COMPRESSED_PACKED, GAUGE, "loomcache_compressed_packed_bytes", "",                           \
      "Values that are kept compressed: their bytes after.")                                       \
    X(COMPRESSION_RATIO, GAUGE, "loomcache_compression_ratio", "",                                 \
      "Bytes before by bytes after, of values that are kept compressed; 1: there are none.")       \
    X(CONNECTIONS, GAUGE, "loomcache_connections", "", "Clients connected.")                       \
    X(MAX_CONNECTIONS, GAUGE, "loomcache_max_connections", "", "server.max_clients.")              \
    X(CONNECTIONS_RECEIVED, COUNTER, "loomcache_connections_received_total", "",                   \
      "Client connections accepted by the listeners.")                                             \
    X(CONNECTIONS_REJECTED, COUNTER, "loomcache_connections_rejected_total", "",                   \
      "Client connections refused: too many clients, or no file descriptors.")                     \
    X(CONNECTIONS_IDLE, COUNTER, "loomcache_connections_idle_closed_total", "",                    \
      "Client connections closed after server.idle_timeout.")                                      \
    X(NETWORK, COUNTER, "loomcache_network_bytes_total", "direction",                              \
      "Bytes from (in) and to (out) clients.")                                                     \
    X(PROTOCOL_ERRORS, COUNTER, "loomcache_protocol_errors_total", "",                             \
      "Connections closed because of malformed requests.")                                         \
    X(OUTPUT_OVERRUNS, COUNTER, "loomcache_output_overruns_total", "",                             \
      "Clients cut because they read too slowly (server.output_buffer_max).")                      \
    X(QUERY_BUFFER, GAUGE, "loomcache_query_buffer_bytes", "", "Held by unfinished commands.")     \
    X(LOOP_TURN_MAX, GAUGE, "loomcache_loop_turn_max_seconds", "",                                 \
      "Longest batch of commands or housekeeping step of any I/O thread.")                         \
    X(LOCK_HOLD_MAX, GAUGE, "loomcache_lock_hold_max_seconds", "",                                 \
      "Longest time that housekeeping has held a partition's lock.")                               \
    X(AUDIT_EVENTS, COUNTER, "loomcache_audit_events_total", "",                                   \
      "Denied logins, changes of the configuration and administrative commands.")                  \
    X(PEERS, GAUGE, "loomcache_peers", "", "Peers that discovery has found.")                      \
    X(COMMANDS, COUNTER, "loomcache_commands_total", "command", "Commands run, by name.")          \
    X(COMMAND_FAILURES, COUNTER, "loomcache_command_failures_total", "command",                    \
      "Commands that ran and answered with an error.")                                             \
    X(COMMAND_REJECTIONS, COUNTER, "loomcache_command_rejections_total", "command",                \
      "Commands refused before they ran: wrong arguments, no authentication.")                     \
    X(COMMAND_DURATION, HISTOGRAM, "loomcache_command_duration_seconds", "command",                \
      "Time to run a command; short ones of one batch share its time.")                            \
    X(RAFT_TERM, GAUGE, "loomcache_raft_term", "group", "Term of each Raft group.")                \
    X(RAFT_COMMIT_INDEX, GAUGE, "loomcache_raft_commit_index", "group",                            \
      "Index of the last committed log entry of each Raft group.")                                 \
    X(WAL_BYTES, COUNTER, "loomcache_wal_bytes_total", "", "Bytes appended to the log.")           \
    X(WAL_FSYNC, HISTOGRAM, "loomcache_wal_fsync_seconds", "", "Time of each fsync of the log.")   \
    X(WAL_BATCH, HISTOGRAM, "loomcache_wal_batch_entries", "",                                     \
      "Log entries that went to disk with one fsync.")                                             \
    X(WAL_DISK_BYTES, GAUGE, "loomcache_wal_disk_bytes", "", "Size of all files of the log.")      \
    X(WAL_ACCEPTS, GAUGE, "loomcache_wal_accepts_writes", "",                                      \
      "1, or 0 while the disk has no room and writes are refused.")                                \
    X(SNAPSHOT_DURATION, GAUGE, "loomcache_snapshot_duration_seconds", "",                         \
      "How long the last snapshot took.")                                                          \
    X(SNAPSHOT_AGE, GAUGE, "loomcache_snapshot_age_seconds", "",                                   \
      "Time since the last good snapshot.")                                                        \
    X(SNAPSHOT_BYTES, GAUGE, "loomcache_snapshot_bytes", "", "Size of the last snapshot.")         \
    X(SNAPSHOTS, COUNTER, "loomcache_snapshots_total", "", "Snapshots taken.")                     \
    X(SNAPSHOT_FAILURES, COUNTER, "loomcache_snapshot_failures_total", "",                         \
      "Snapshots that could not be finished.")                                                     \
    X(RECOVERY_PROGRESS, GAUGE, "loomcache_recovery_progress_ratio", "",                           \
      "How much of the data has been brought back from disk; 1: all of it.")                       \
    X(RECOVERY, GAUGE, "loomcache_recovery_seconds", "",                                           \
      "How long it took to bring the data back at the last start.")                                \
    X(RAFT_LEADER, GAUGE, "loomcache_raft_leader", "group",                                        \
      "1 while this node leads the Raft group.")                                                   \
    X(RAFT_LAG, GAUGE, "loomcache_raft_replication_lag", "peer",                                   \
      "Log entries that a peer is behind in the groups led here, in the worst of them.")           \
    X(BREAKER, GAUGE, "loomcache_circuit_breaker_state", "peer",                                   \
      "Whether commands are forwarded to a peer: 0 closed (they are), 1 open, 2 half open.")       \
    X(PEER_PHI, GAUGE, "loomcache_peer_phi", "peer",                                               \
      "How sure this node is that a peer is gone; from 8 on it is suspected.")                     \
    X(FORWARDS, COUNTER, "loomcache_forwards_total", "peer", "Commands forwarded to a peer.")      \
    X(ELECTIONS, COUNTER, "loomcache_raft_elections_total", "", "Elections begun by this node.")   \
    X(CLUSTER_QUORUM, GAUGE, "loomcache_cluster_quorum", "",                                       \
      "1 while every Raft group has a leader that can be reached.")                                \
    X(CLUSTER_NODES, GAUGE, "loomcache_cluster_nodes", "",                                         \
      "Nodes of the cluster that are known here.")                                                 \
    X(SNAPSHOT_TRANSFERS, COUNTER, "loomcache_snapshot_transfers_total", "",                       \
      "Snapshots sent to other nodes.")                                                            \
    X(RAFT_READS, COUNTER, "loomcache_raft_reads_total", "way",                                    \
      "Linearizable reads: confirmed by a majority (index), or by a lease.")                       \
    X(UNCERTAIN, COUNTER, "loomcache_uncertain_total", "",                                         \
      "Commands of which nobody could say whether they were carried out.")                         \
    X(CHECK_GROUPS, GAUGE, "loomcache_check_divergent_groups", "state",                            \
      "Groups that differ here from a majority (quarantined), or that have none (disputed).")      \
    X(CHECK_DIVERGENCES, COUNTER, "loomcache_check_divergences_total", "",                         \
      "Times that this node found its copy of a group to differ.")                                 \
    X(CHECK_REINSTALLS, COUNTER, "loomcache_check_reinstalls_total", "",                           \
      "Copies that differed and were replaced by another member's.")                               \
    X(CHECK_ENTRIES, COUNTER, "loomcache_check_entries_total", "",                                 \
      "Checksums of log entries that were found equal to another member's.")                       \
    X(CHECK_SCRUBS, COUNTER, "loomcache_check_scrubs_total", "",                                   \
      "Scrubs of a group in which a majority had the same data as this node.")                     \
    X(PLUGIN_MEMORY, GAUGE, "loomcache_plugin_memory_bytes", "kind,plugin",                        \
      "Memory that a plugin's instances hold.")                                                    \
    X(CPU, COUNTER, "process_cpu_seconds_total", "", "User and system time of the process.")       \
    X(MAX_FDS, GAUGE, "process_max_fds", "", "Limit on open files.")                               \
    X(START_TIME, GAUGE, "process_start_time_seconds", "", "When the node started, in unix time.")

enum metrics_id {
#define X(id, kind, name, labels, help) METRICS_##id,
    METRICS_MAP(X)
#undef X
        METRICS_IDS
};

struct metrics_row {
    enum loom_metric_kind kind;
    const char *name, *labels, *help;
};
extern const struct metrics_row metrics_table[METRICS_IDS];

#endif
