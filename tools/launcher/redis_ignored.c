/* This file lists the directives of Redis 6.2 to 8.8 and Valkey 7.2 to 9.1 that the launcher
 * ignores with a warning (see redis.h). They tune Redis' encodings, threads and files, or belong to
 * replication, cluster mode and modules, which redis_directives.c does not let a file turn on. */
#include "tools/launcher/redis.h"

/* clang-format off */
const char *const redis_ignored[REDIS_TYPES] = {
    [REDIS_BOOL] =
        "activerehashing always-show-logo aof-disable-auto-gc aof-load-broken "
        "aof-rewrite-incremental-fsync aof-timestamp-enabled aof-use-rdb-preamble "
        "cluster-allow-pubsubshard-when-down cluster-allow-reads-when-down "
        "cluster-allow-replica-migration cluster-replica-no-failover "
        "cluster-require-full-coverage cluster-slave-no-failover crash-log-enabled "
        "crash-memcheck-enabled disable-thp dual-channel-replication-enabled dynamic-hz "
        "enable-debug-assert extended-redis-compatibility hide-user-data-from-log "
        "io-threads-always-active io-threads-do-reads jemalloc-bg-thread key-memory-histograms "
        "latency-tracking lazyexpire-nested-arbitrary-keys lazyfree-lazy-eviction "
        "lazyfree-lazy-expire lazyfree-lazy-server-del lazyfree-lazy-user-del "
        "lazyfree-lazy-user-flush lua-replicate-commands mptcp no-appendfsync-on-rewrite "
        "rdb-del-sync-files rdb-save-incremental-fsync rdbchecksum rdbcompression "
        "repl-disable-tcp-nodelay repl-diskless-sync repl-mptcp repl-rdb-channel "
        "replica-announced replica-ignore-disk-write-errors replica-ignore-maxmemory "
        "replica-lazy-flush replica-read-only replica-serve-stale-data set-proc-title "
        "slave-ignore-maxmemory slave-lazy-flush slave-read-only slave-serve-stale-data "
        "stop-writes-on-bgsave-error syslog-enabled tls-replication tls-session-caching "
        "use-exit-on-panic vset-force-single-threaded-execution",
    [REDIS_SIGNED] =
        "active-defrag-cycle-max active-defrag-cycle-min active-defrag-cycle-us "
        "active-defrag-ignore-bytes active-defrag-max-scan-fields active-defrag-threshold-lower "
        "active-defrag-threshold-upper active-expire-effort aof-load-broken-max-size "
        "aof-load-corrupt-tail-max-size array-slice-size array-sparse-kmax array-sparse-kmin "
        "auto-aof-rewrite-min-size auto-aof-rewrite-percentage cluster-announce-bus-port "
        "cluster-announce-client-port cluster-announce-client-tls-port cluster-announce-port "
        "cluster-announce-tls-port cluster-blacklist-ttl cluster-compatibility-sample-ratio "
        "cluster-databases cluster-link-sendbuf-limit cluster-manual-failover-timeout "
        "cluster-message-gossip-perc cluster-migration-barrier cluster-node-timeout "
        "cluster-ping-interval cluster-port cluster-replica-validity-factor "
        "cluster-slave-validity-factor cluster-slot-migration-handoff-max-lag-bytes "
        "cluster-slot-migration-log-max-len cluster-slot-migration-max-archived-tasks "
        "cluster-slot-migration-sync-buffer-drain-timeout "
        "cluster-slot-migration-write-pause-timeout commandlog-large-reply-max-len "
        "commandlog-large-request-max-len commandlog-reply-larger-than "
        "commandlog-request-larger-than events-per-io-thread hash-max-listpack-entries "
        "hash-max-listpack-value hash-max-ziplist-entries hash-max-ziplist-value "
        "hll-sparse-max-bytes hz io-threads key-load-delay lfu-decay-time lfu-log-factor "
        "list-compress-depth list-max-listpack-size list-max-ziplist-entries "
        "list-max-ziplist-size list-max-ziplist-value loading-process-events-interval-bytes "
        "lookahead max-new-connections-per-cycle max-new-tls-connections-per-cycle "
        "maxmemory-eviction-tenacity maxmemory-samples min-io-threads-avoid-copy-reply "
        "min-replicas-max-lag min-slaves-max-lag min-string-size-avoid-copy-reply "
        "min-string-size-avoid-copy-reply-threaded prefetch-batch-max-size rdb-key-save-delay "
        "rdma-completion-vector rdma-rx-size repl-backlog-size repl-backlog-ttl "
        "repl-diskless-sync-delay repl-diskless-sync-max-replicas repl-ping-replica-period "
        "repl-ping-slave-period repl-timeout replica-announce-port replica-full-sync-buffer-limit "
        "replica-priority set-max-intset-entries set-max-listpack-entries set-max-listpack-value "
        "shutdown-timeout slave-announce-port slave-priority "
        "slot-migration-max-failover-repl-bytes slowlog-entry-max-argc "
        "slowlog-entry-max-string-len stream-idmp-duration stream-idmp-maxsize "
        "stream-node-max-bytes stream-node-max-entries tls-auto-reload-interval "
        "tls-session-cache-size tls-session-cache-timeout watchdog-period "
        "zset-max-listpack-entries zset-max-listpack-value zset-max-ziplist-entries "
        "zset-max-ziplist-value",
    [REDIS_TEXT] =
        "aof-rewrite-cpulist aof_rewrite_cpulist bgsave-cpulist bgsave_cpulist bind-source-addr "
        "bio-cpulist bio_cpulist cluster-announce-client-ipv4 cluster-announce-client-ipv6 "
        "cluster-announce-hostname cluster-announce-human-nodename cluster-announce-ip "
        "cluster-config-file cluster-config-save-behavior cluster-preferred-endpoint-type "
        "cluster-slot-stats-enabled debug-context "
        "hash-seed ignore-warnings log-timestamp-format masterauth masteruser oom-score-adj "
        "primaryauth primaryuser proc-title-template propagation-error-behavior rdb-version-check "
        "repl-diskless-load replica-announce-ip req-res-logfile sanitize-dump-payload "
        "server-cpulist server_cpulist slave-announce-ip syslog-facility syslog-ident "
        "tls-dh-params-file",
    [REDIS_LIST] =
        "latency-tracking-info-percentiles oom-score-adj-values rdma-bind",
};
/* clang-format on */
