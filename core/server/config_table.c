/* config_table.c - one row per key of the core: name, type, default, range, what it means.
 *
 * Everything else about configuration is generic.  A new key is a line in enum config_key, a field
 * in struct config and a row here; tests then ask for its line in config/loomcache.ini. */
#include "core/server/config.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "core/base/mem.h"

static const char *const compress_choices[] = {"none", "lz4", NULL};
static const char *const sync_choices[] = {"always", "interval", "never", NULL};
static const char *const routing_choices[] = {"forward", "redirect", NULL};
static const char *const level_choices[] = {"debug", "info", "warn", "error", NULL};
static const char *const format_choices[] = {"text", "json", NULL};

/* --- what type and range cannot say ----------------------------------------------------------- */

static int verify_id(const struct option_value *value, struct error *error)
{
    static const char letters[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";

    if (value->as.text[strspn(value->as.text, letters)] == '\0') return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "expected letters, digits, dots, dashes and underscores only");
}

static int verify_bind(const struct option_value *value, struct error *error)
{
    struct config_address all[CONFIG_ADDRESSES_MAX];
    int n = config_addresses(value->as.text, all, CONFIG_ADDRESSES_MAX, error);

    return n < 0 ? n : 0;
}

static int verify_dir(const struct option_value *value, struct error *error)
{
    if (*value->as.text != '\0') return 0;
    return error_set(error, LOOM_E_CONFIG, "expected a folder; ./ is the working directory");
}

static int verify_rate(const struct option_value *value, struct error *error)
{
    if (value->as.whole == 0 || value->as.whole >= 1u << 20) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "expected 0 (no limit), or at least 1MiB a second: slower, a snapshot would "
                     "not end before the next is due");
}

static int verify_databases(const struct option_value *value, struct error *error)
{
    if (value->as.whole == 16) return 0;
    return error_set(error, LOOM_E_CONFIG, "expected 16: the number of databases is fixed");
}

static int verify_partitions(const struct option_value *value, struct error *error)
{
    uint64_t n = value->as.whole;

    if (n != 0 && (n & (n - 1)) == 0) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "expected a power of two: 1, 2, 4, 8, 16, 32, 64, 128 or 256");
}

/* A bind list, or nothing. */
static int verify_bind_else(const struct option_value *value, struct error *error)
{
    return *value->as.text == '\0' ? 0 : verify_bind(value, error);
}

static int verify_host(const struct option_value *value, struct error *error)
{
    static const char letters[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-:";

    if (value->as.text[strspn(value->as.text, letters)] == '\0') return 0;
    return error_set(error, LOOM_E_CONFIG, "expected one name or address, without a port");
}

/* The same in words, for --describe. */
static const struct {
    int (*verify)(const struct option_value *value, struct error *error);
    const char *accepts;
} accepted[] = {
    {verify_id, "up to 64 letters, digits, dots, dashes and underscores"},
    {verify_bind, "localhost, * or numeric addresses, separated by commas"},
    {verify_dir, "a folder"},
    {verify_rate, "0, or a size of at least 1MiB"},
    {verify_bind_else, "nothing, or as [server] bind"},
    {verify_host, "a name or an address"},
    {verify_databases, "16"},
    {verify_partitions, "a power of two from 1 to 256"},
};

/* --- the rows --------------------------------------------------------------------------------- */

#define KIB 1024.0
#define MIB (1024 * KIB)
#define GIB (1024 * MIB)
#define TIB (1024 * GIB)
#define MINUTE 60000.0
#define DAY (24 * 60 * MINUTE)

#define ROW(section_, type, key, field, preset, min, max, flags_, redis_, choices_, verify_, help) \
    {.section = section_,                                                                          \
     .option = {key, type, (uint32_t)offsetof(struct config, field), preset, help, min, max},      \
     .flags = flags_,                                                                              \
     .redis = redis_,                                                                              \
     .choices = choices_,                                                                          \
     .verify = verify_}
#define U32(s, key, field, preset, min, max, flags, redis, help)                                   \
    ROW(s, LOOM_OPT_U32, key, field, preset, min, max, flags, redis, NULL, NULL, help)
#define SIZE(s, key, field, preset, min, max, flags, redis, help)                                  \
    ROW(s, LOOM_OPT_SIZE, key, field, preset, min, max, flags, redis, NULL, NULL, help)
#define MS(s, key, field, preset, min, max, flags, redis, help)                                    \
    ROW(s, LOOM_OPT_MS, key, field, preset, min, max, flags, redis, NULL, NULL, help)
#define BOOL(s, key, field, preset, flags, verify, help)                                           \
    ROW(s, LOOM_OPT_BOOL, key, field, preset, 0, 0, flags, NULL, NULL, verify, help)
#define STR(s, key, field, preset, max, flags, redis, verify, help)                                \
    ROW(s, LOOM_OPT_STR, key, field, preset, 0, max, flags, redis, NULL, verify, help)
#define CHOICE(s, key, field, preset, flags, redis, choices, help)                                 \
    ROW(s, LOOM_OPT_U32, key, field, preset, 0, 0, flags, redis, choices, NULL, help)

static const struct config_row rows[CONFIG_KEYS] = {
    [CONFIG_NODE_ID] = STR("node", "id", node.id, "", 64, 0, NULL, verify_id,
                           "Name of this node, shown in logs and metrics; empty: the host name."),

    [CONFIG_SERVER_ENABLED] =
        BOOL("server", "enabled", server.enabled, "true", 0, NULL,
             "Whether clients are served; false leaves only the health and metrics ports."),
    [CONFIG_SERVER_BIND] =
        STR("server", "bind", server.bind, "localhost", 1024, 0, NULL, verify_bind,
            "Addresses to listen on, separated by commas; localhost is 127.0.0.1 and ::1, "
            "* is every address."),
    [CONFIG_SERVER_PORT] = U32("server", "port", server.port, "7654", 0, 65535, 0, "port",
                               "TCP port for clients; 0: no listener."),
    [CONFIG_SERVER_THREADS] = U32("server", "threads", server.threads, "0", 0, 64, 0, NULL,
                                  "I/O threads; 0: one per processor, at most 64."),
    [CONFIG_SERVER_ALLOW_OPEN] = BOOL("server", "allow_open", server.allow_open, "false", 0, NULL,
                                      "Allow other machines to connect without a password."),
    [CONFIG_SERVER_REQUIREPASS] =
        STR("server", "requirepass", server.requirepass, "", 512, CONFIG_LIVE | CONFIG_SECRET,
            "requirepass", NULL, "Password that clients send with AUTH; empty: none."),
    [CONFIG_SERVER_PERSISTENCE_ENABLED] =
        BOOL("server", "persistence_enabled", server.persistence_enabled, "false", 0, NULL,
             "Keep the data on disk, in persistence.dir; false: in memory only."),
    [CONFIG_SERVER_DATABASES] =
        ROW("server", LOOM_OPT_U32, "databases", server.databases, "16", 0, 0, 0, "databases", NULL,
            verify_databases, "Databases to SELECT from; always 16."),
    [CONFIG_SERVER_MAX_CLIENTS] =
        U32("server", "max_clients", server.max_clients, "10000", 1, 1000000, CONFIG_LIVE,
            "maxclients", "Connections at a time; one more gets an error and is closed."),
    [CONFIG_SERVER_QUERY_BUFFER_MAX] =
        SIZE("server", "query_buffer_max", server.query_buffer_max_bytes, "1GiB", MIB, TIB,
             CONFIG_LIVE, "client-query-buffer-limit",
             "Bytes one client may have sent that are not executed yet; beyond, it is closed."),
    [CONFIG_SERVER_BULK_MAX] =
        SIZE("server", "bulk_max", server.bulk_max_bytes, "512MiB", MIB, 512 * MIB, CONFIG_LIVE,
             "proto-max-bulk-len", "Largest single argument, so also the largest value."),
    [CONFIG_SERVER_ARGS_MAX] =
        U32("server", "args_max", server.args_max, "1048576", 1024, 16777216, CONFIG_LIVE, NULL,
            "Arguments of one command, its name included."),
    [CONFIG_SERVER_INLINE_MAX] =
        SIZE("server", "inline_max", server.inline_max_bytes, "64KiB", KIB, MIB, CONFIG_LIVE, NULL,
             "Length of a command typed as a plain line."),
    [CONFIG_SERVER_OUTPUT_BUFFER_MAX] = SIZE(
        "server", "output_buffer_max", server.output_buffer_max_bytes, "1GiB", MIB, TIB,
        CONFIG_LIVE, "client-output-buffer-limit",
        "Bytes of replies waiting for one client that reads too slowly; beyond, it is closed."),
    [CONFIG_SERVER_IDLE_TIMEOUT] =
        MS("server", "idle_timeout", server.idle_timeout_ms, "0", 0, 30 * DAY, CONFIG_LIVE,
           "timeout", "Close a client that has sent nothing for this long; 0: never."),
    [CONFIG_SERVER_TCP_KEEPALIVE] =
        MS("server", "tcp_keepalive", server.tcp_keepalive_ms, "300s", 0, DAY, CONFIG_LIVE,
           "tcp-keepalive",
           "Probe a silent connection after this long, to find dead peers; 0: never."),
    [CONFIG_SERVER_BACKLOG] =
        U32("server", "backlog", server.backlog, "511", 1, 65535, 0, "tcp-backlog",
            "Connections the kernel keeps waiting to be accepted."),
    [CONFIG_SERVER_SLOWLOG_THRESHOLD] =
        ROW("server", OPTION_US, "slowlog_threshold", server.slowlog_threshold_us, "10ms", 0, 0,
            CONFIG_LIVE, "slowlog-log-slower-than", NULL, NULL,
            "Commands that take longer are kept for SLOWLOG; 0: all, off: none."),
    [CONFIG_SERVER_SLOWLOG_LEN] =
        U32("server", "slowlog_len", server.slowlog_len, "128", 0, 100000, CONFIG_LIVE,
            "slowlog-max-len", "Slow commands that are remembered."),
    [CONFIG_SERVER_LATENCY_THRESHOLD] =
        MS("server", "latency_threshold", server.latency_threshold_ms, "0", 0, DAY, CONFIG_LIVE,
           "latency-monitor-threshold",
           "Events that take at least this long are kept for LATENCY; 0: off."),

    [CONFIG_STORAGE_BACKEND] =
        STR("storage", "backend", storage.backend, "memory", OPTION_KEY_MAX - 1, 0, NULL, NULL,
            "Storage plugin that holds the items."),
    [CONFIG_STORAGE_MAX_MEMORY] =
        SIZE("storage", "max_memory", storage.max_memory_bytes, "1GiB", 0, 1024 * TIB, CONFIG_LIVE,
             "maxmemory", "Memory for items, counted as the allocator takes it; 0: no limit."),
    [CONFIG_STORAGE_MAX_ITEMS] = U32("storage", "max_items", storage.max_items, "0", 0, UINT32_MAX,
                                     CONFIG_LIVE, NULL, "Items at a time; 0: no limit."),
    [CONFIG_STORAGE_RSS_MAX] =
        SIZE("storage", "rss_max", storage.rss_max_bytes, "0", 0, 1024 * TIB, CONFIG_LIVE, NULL,
             "Refuse writes while the process is larger than this; 0: no guard."),
    [CONFIG_STORAGE_PARTITIONS] =
        ROW("storage", LOOM_OPT_U32, "partitions", storage.partitions, "16", 1, 256, 0, NULL, NULL,
            verify_partitions, "Parts with a lock of their own; a power of two."),
    [CONFIG_STORAGE_COMPRESS] =
        CHOICE("storage", "compress", storage.compress, "none", CONFIG_LIVE, NULL, compress_choices,
               "Keep values compressed where that makes them smaller: none or lz4."),
    [CONFIG_STORAGE_COMPRESS_MIN] =
        SIZE("storage", "compress_min", storage.compress_min_bytes, "1KiB", 64, 512 * MIB,
             CONFIG_LIVE, NULL, "Smallest value that is worth compressing."),
    [CONFIG_STORAGE_INLINE_MAX] = SIZE(
        "storage", "inline_max", storage.inline_max_bytes, "16KiB", KIB, 31 * KIB, 0, NULL,
        "Values up to this size lie beside their key; larger ones apart, and are sent uncopied."),
    [CONFIG_STORAGE_EXPIRE_INTERVAL] =
        MS("storage", "expire_interval", storage.expire_interval_ms, "100ms", 10, MINUTE,
           CONFIG_LIVE, NULL, "How often expired items that nobody asks for are looked for."),

    [CONFIG_EVICTION_POLICY] = STR(
        "eviction", "policy", eviction.policy, "s3fifo", OPTION_KEY_MAX - 1, 0, "maxmemory-policy",
        NULL,
        "Eviction plugin that decides what leaves at the limit; none: nothing does, writes fail."),

    [CONFIG_PERSISTENCE_DIR] =
        STR("persistence", "dir", persistence.dir, "./data", 1024, 0, NULL, verify_dir,
            "Folder of the log and the snapshots; made when it is not there, one node's alone."),
    [CONFIG_PERSISTENCE_SYNC] = CHOICE(
        "persistence", "sync", persistence.sync, "always", CONFIG_LIVE, NULL, sync_choices,
        "When a write is on disk: always before its reply, interval soon after, never: when the "
        "system likes."),
    [CONFIG_PERSISTENCE_INTERVAL] =
        MS("persistence", "interval", persistence.interval_ms, "1000ms", 1, MINUTE, CONFIG_LIVE,
           NULL, "With sync = interval: how often; what a power cut may cost."),
    [CONFIG_PERSISTENCE_SEGMENT_SIZE] =
        SIZE("persistence", "segment_size", persistence.segment_bytes, "64MiB", MIB, GIB, 0, NULL,
             "Bytes of one file of the log, taken from the disk ahead of need."),
    [CONFIG_PERSISTENCE_RESERVE] =
        SIZE("persistence", "reserve", persistence.reserve_bytes, "64MiB", 0, TIB, 0, NULL,
             "Free space to leave on the disk; below it writes are refused, reads are served."),
    [CONFIG_PERSISTENCE_RETAIN] =
        MS("persistence", "retain", persistence.retain_ms, "60s", 0, DAY, 0, NULL,
           "How long files of the log stay that are no longer needed: a copy may be under way."),
    [CONFIG_PERSISTENCE_RETAIN_SIZE] =
        SIZE("persistence", "retain_size", persistence.retain_bytes, "1GiB", 0, 1024 * TIB, 0, NULL,
             "How many bytes of such files stay; the oldest leave early when there are more."),

    [CONFIG_SNAPSHOT_ENTRIES] =
        U32("snapshot", "entries", snapshot.entries, "10000", 0, UINT32_MAX, CONFIG_LIVE, NULL,
            "Log entries of one group after which a snapshot is due; 0: only when asked for."),
    [CONFIG_SNAPSHOT_MEMORY] =
        SIZE("snapshot", "memory", snapshot.memory_bytes, "64MiB", MIB, 1024 * TIB, 0, NULL,
             "Memory for what is overwritten while a snapshot is taken."),
    [CONFIG_SNAPSHOT_RATE] =
        ROW("snapshot", LOOM_OPT_SIZE, "rate", snapshot.rate_bytes, "0", 0, 1024 * TIB, 0, NULL,
            NULL, verify_rate, "Bytes a second that a snapshot writes at most; 0: no limit."),

    [CONFIG_CLUSTER_ENABLED] =
        BOOL("cluster", "enabled", cluster.enabled, "false", 0, NULL,
             "Whether this node is one of several; needs [server] persistence_enabled."),
    [CONFIG_CLUSTER_EXPECT] =
        U32("cluster", "expect", cluster.expect, "3", 1, 64, 0, NULL,
            "Nodes that must have found each other before a new cluster begins."),
    [CONFIG_CLUSTER_GROUPS] =
        ROW("cluster", LOOM_OPT_U32, "groups", cluster.groups, "1", 1, 256, 0, NULL, NULL,
            verify_partitions,
            "Raft groups that share the partitions; a power of two, fixed by the first start."),
    [CONFIG_CLUSTER_REPLICAS] = U32("cluster", "replicas", cluster.replicas, "3", 1, 7, 0, NULL,
                                    "Nodes that have a copy of each group; an odd number."),
    [CONFIG_CLUSTER_PORT] = U32(
        "cluster", "port", cluster.port, "0", 0, 65535, 0, NULL,
        "TCP port for the other nodes; 0: 10000 more than [server] port, where they expect it."),
    [CONFIG_CLUSTER_BIND] =
        STR("cluster", "bind", cluster.bind, "", 1024, 0, NULL, verify_bind_else,
            "Addresses of that port, as in [server] bind; empty: the same ones."),
    [CONFIG_CLUSTER_HOST] = STR(
        "cluster", "host", cluster.host, "", 127, 0, NULL, verify_host,
        "Name or address at which the others reach this node; empty: what discovery says of its "
        "node.id, else the host name."),
    [CONFIG_CLUSTER_ROUTING] = CHOICE(
        "cluster", "routing", cluster.routing, "forward", 0, NULL, routing_choices,
        "What becomes of a command whose data are elsewhere: forward it, or redirect the client "
        "(MOVED)."),
    [CONFIG_CLUSTER_ELECTION_TIMEOUT] =
        MS("cluster", "election_timeout", cluster.election_timeout_ms, "300ms", 50, MINUTE, 0, NULL,
           "How long a group hears nothing from its leader before it elects another; the same on "
           "every node."),
    [CONFIG_CLUSTER_HEARTBEAT] =
        MS("cluster", "heartbeat", cluster.heartbeat_ms, "100ms", 10, MINUTE, 0, NULL,
           "How often a leader is heard; at most half of election_timeout."),
    [CONFIG_CLUSTER_WAIT] =
        MS("cluster", "wait", cluster.wait_ms, "3s", 0, 10 * MINUTE, 0, NULL,
           "How long a command waits for a leader before it is answered CLUSTERDOWN."),
    [CONFIG_CLUSTER_MAX_STALENESS] =
        MS("cluster", "max_staleness", cluster.max_staleness_ms, "10s", 0, DAY, 0, NULL,
           "How old the data may be that a connection reads after READONLY."),
    [CONFIG_CLUSTER_REPLACE_AFTER] =
        MS("cluster", "replace_after", cluster.replace_after_ms, "0", 0, 30 * DAY, 0, NULL,
           "Replace a member that has been unreachable for this long; 0: never by itself."),
    [CONFIG_CLUSTER_SCRUB_INTERVAL] =
        MS("cluster", "scrub_interval", cluster.scrub_interval_ms, "10min", 0, 30 * DAY, 0, NULL,
           "Compare all data among the members once in this time; 0: only when asked."),
    [CONFIG_CLUSTER_TRANSFER_RATE] =
        ROW("cluster", LOOM_OPT_SIZE, "transfer_rate", cluster.transfer_rate_bytes, "64MiB", 0,
            1024 * TIB, 0, NULL, NULL, verify_rate,
            "Bytes a second of snapshots that are sent to other nodes; 0: no limit."),
    [CONFIG_CLUSTER_LEASE] =
        BOOL("cluster", "lease", cluster.lease, "false", 0, NULL,
             "Let leaders read without asking the others, trusting that clocks run at one speed."),
    [CONFIG_CLUSTER_SECRET] =
        STR("cluster", "secret", cluster.secret, "", 512, CONFIG_SECRET, NULL, NULL,
            "What every node of the cluster must know to be let in; empty: anybody is."),

    [CONFIG_DISCOVERY_PLUGIN] =
        STR("discovery", "plugin", discovery.plugin, "static", OPTION_KEY_MAX - 1, 0, NULL, NULL,
            "Discovery plugin that says who the peers are."),

    [CONFIG_EXPORTER_PLUGINS] =
        STR("exporter", "plugins", exporter.plugins, "prometheus", 400, 0, NULL, NULL,
            "Exporter plugins that publish the metrics, separated by commas; empty: none."),

    [CONFIG_PLUGINS_PATH] = STR(
        "plugins", "path", plugins.path, "", 2048, 0, NULL, NULL,
        "Folders with plugins, separated by colons; empty: plugins/ beside the program, else where "
        "they were installed."),
    [CONFIG_PLUGINS_LOAD] = STR(
        "plugins", "load", plugins.load, "", 2048, 0, NULL, NULL,
        "More plugin files to load, separated by commas: a path, or a name to look for in path."),

    [CONFIG_HEALTH_PORT] = U32("health", "port", health.port, "8080", 0, 65535, 0, NULL,
                               "HTTP port for /health, /livez and /readyz; 0: no listener."),
    [CONFIG_HEALTH_BIND] = STR("health", "bind", health.bind, "localhost", 1024, 0, NULL,
                               verify_bind, "Addresses of that port, as in [server] bind."),

    [CONFIG_LOG_LEVEL] =
        CHOICE("log", "level", log.level, "info", CONFIG_LIVE, "loglevel", level_choices,
               "Least important lines that are written: debug, info, warn or error."),
    [CONFIG_LOG_FORMAT] = CHOICE("log", "format", log.format, "text", CONFIG_LIVE, NULL,
                                 format_choices, "Lines for people or for programs: text or json."),
    [CONFIG_LOG_FILE] = STR("log", "file", log.file, "", 2048, CONFIG_LIVE, "logfile", NULL,
                            "File to append to, opened again on SIGHUP; empty: standard error."),

    [CONFIG_SHUTDOWN_DRAIN] =
        MS("shutdown", "drain", shutdown.drain_ms, "200ms", 0, 10 * MINUTE, CONFIG_LIVE, NULL,
           "After a request to stop, wait this long for replies on their way before closing."),
};

/* --- using them ------------------------------------------------------------------------------- */

const struct config_row *config_row(enum config_key key)
{
    LOOM_ASSERT((unsigned)key < CONFIG_KEYS);
    return &rows[key];
}

enum config_key config_row_find(const char *section, const char *key)
{
    for (int i = 0; i < CONFIG_KEYS; i++)
        if (strcmp(rows[i].section, section) == 0 && strcmp(rows[i].option.key, key) == 0)
            return (enum config_key)i;
    return CONFIG_KEYS;
}

char *config_row_accepts(const struct config_row *row, char *at, size_t bytes)
{
    size_t used = 0;

    for (size_t i = 0; i < sizeof accepted / sizeof accepted[0]; i++) {
        if (row->verify != accepted[i].verify) continue;
        snprintf(at, bytes, "%s", accepted[i].accepts);
        return at;
    }
    if (row->choices == NULL) return option_accepts(&row->option, at, bytes);
    for (size_t i = 0; row->choices[i] != NULL && used < bytes; i++)
        used += (size_t)snprintf(at + used, bytes - used, "%s%s", i == 0 ? "" : " or ",
                                 row->choices[i]);
    return at;
}

int config_row_parse(const struct config_row *row, const char *text, struct option_value *ret,
                     struct error *error)
{
    struct option_value value = {.type = row->option.type};
    char form[160];
    int rc;

    if (row->choices != NULL) {
        for (size_t i = 0; row->choices[i] != NULL; i++) {
            if (strcasecmp(row->choices[i], text) != 0) continue;
            value.as.whole = i;
            *ret = value;
            return 0;
        }
        return error_set(error, LOOM_E_CONFIG, "expected %s",
                         config_row_accepts(row, form, sizeof form));
    }
    rc = option_parse(&row->option, text, &value, error);
    if (rc == 0 && row->verify != NULL) rc = row->verify(&value, error);
    if (rc == 0) *ret = value;
    return rc;
}

char *config_row_format(const struct config_row *row, const struct option_value *value, char *at,
                        size_t bytes)
{
    if (row->choices == NULL) return option_format(value, at, bytes);
    snprintf(at, bytes, "%s", row->choices[value->as.whole]);
    return at;
}
