/* This file defines the [persistence] and [snapshot] settings and their Redis aliases. */
#include "plugins/internal/wal/options.h"

#include <string.h>
#include <strings.h>

#include "core/server/sizing.h"
#include "plugins/internal/wal/wal_plugin.h"

#define SNAPSHOT_CHANGES_MIN 10000 /* The default value of snapshot.entries. */
#define SNAPSHOT_CHANGES_MAX UINT32_MAX

static const char *const sync_choices[] = {[WAL_SYNC_ALWAYS] = "always",
                                           [WAL_SYNC_INTERVAL] = "interval",
                                           [WAL_SYNC_NEVER] = "never",
                                           NULL};
static const char *const sync_in_redis[] = {"always", "everysec", "no"};

static int verify_dir(const struct option_value *value, struct error *error)
{
    if (*value->as.text != '\0') return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "expected a directory. Use ./ for the working directory");
}

int wal_verify_rate(const struct option_value *value, struct error *error)
{
    if (value->as.integer == 0 || value->as.integer >= 1u << 20) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "expected 0 (no limit), or at least 1MiB per second. At a lower rate a "
                     "snapshot would not finish before the next is due");
}

uint32_t wal_groups_max(const struct config *config)
{
    bool is_derived = config_is_derived(config_find(config, "storage.partitions"));

    return is_derived ? STORE_PARTITIONS_BASE : config->storage.partitions;
}

/* check_persistence() checks the settings against each other. An in-memory node skips the checks,
 * because the settings have no effect there. */
static int check_persistence(const struct config *config, struct error *error)
{
    const struct wal_config *own = wal_config(config);

    if (!config->server.persistence_enabled) return 0;
    if (own->persistence.retain_ms > 0 &&
        own->persistence.retain_bytes < own->persistence.segment_bytes)
        return error_set(
            error, LOOM_E_CONFIG,
            "invalid [persistence] retain_size = %s: it is less than segment_size = %s, so no WAL "
            "segment would be kept for retain = %s. Raise retain_size, or set retain = 0",
            config_find(config, "persistence.retain_size")->text,
            config_find(config, "persistence.segment_size")->text,
            config_find(config, "persistence.retain")->text);
    if (own->groups > wal_groups_max(config))
        return error_set(error, LOOM_E_CONFIG,
                         "invalid [cluster] groups = %u: [storage] partitions = %s allows only "
                         "%u groups. Set partitions to at least the number of groups",
                         own->groups, config_find(config, "storage.partitions")->text,
                         wal_groups_max(config));
    return 0;
}

/* A container image sets persistence.dir in the environment of all nodes. That is no mistake. */
static const char *wal_why_unused(const struct config *config, const struct config_key *key)
{
    if (config->node.mode == NODE_CACHE && strcmp(key->name, "cluster.groups") == 0)
        return "cache mode has one group for each of [storage] partitions";
    if (config->server.persistence_enabled ||
        (key->origin == CONFIG_FROM_ENVIRONMENT && strcmp(key->name, "persistence.dir") == 0))
        return NULL;
    return "[server] persistence_enabled is false";
}

static uint64_t default_snapshot_memory(const struct config *config)
{
    return sizing_share(config, 64u << 20);
}

static int apply_to_wal(struct server *server, struct error *error)
{
    (void)error;
    wal_reconfigure(server);
    return 0;
}

/* --- Redis aliases ---------------------------------------------------------------------------- */

static bool is_persistent(const struct config *config)
{
    return config->server.persistence_enabled;
}

/* get_dir() implements CONFIG GET dir. It returns the absolute path of the data directory, or the
 * working directory on an in-memory node. */
static void get_dir(const struct config *config, const struct config_key *key, char *ret)
{
    const char *dir = is_persistent(config) ? key->text : "";

    if (strncmp(dir, "./", 2) == 0) dir += 2;
    if (*dir == '/') snprintf(ret, OPTION_TEXT_MAX, "%s", dir);
    else
        snprintf(ret, OPTION_TEXT_MAX, "%.3000s%s%.1024s", config_working_dir(config),
                 *dir ? "/" : "", dir);
}

static void get_appendfsync(const struct config *config, const struct config_key *key, char *ret)
{
    strcpy(ret, is_persistent(config) ? sync_in_redis[key->value.as.integer] : "no");
}

static int set_appendfsync(const char *value, struct config_translation *ret, struct error *error)
{
    for (int i = WAL_SYNC_ALWAYS; i <= WAL_SYNC_NEVER; i++) {
        if (strcasecmp(sync_in_redis[i], value) != 0) continue;
        strcpy(ret->text, sync_choices[i]);
        if (i == WAL_SYNC_INTERVAL)
            ret->also[0] = (struct config_pair){{"persistence.interval", 20}, {"1s", 2}, false};
        return 0;
    }
    return error_set(error, LOOM_E_CONFIG, "expected always, everysec or no");
}

/* get_save() implements CONFIG GET save. snapshot.entries counts only writes, which Redis'
 * "<seconds> <changes>" syntax expresses as "1 <entries>". */
static void get_save(const struct config *config, const struct config_key *key, char *ret)
{
    const int64_t entries = key->value.as.integer;

    if (!is_persistent(config) || entries == 0 || entries == SNAPSHOT_CHANGES_MAX) *ret = '\0';
    else snprintf(ret, OPTION_TEXT_MAX, "1 %s", key->text);
}

/* set_save() translates Redis' save setting to snapshot.entries. The value is a list of "<seconds>
 * <changes>" pairs, and the smallest number of changes is used. With "", snapshot.wal_size still
 * applies, just as Redis goes on rewriting its append-only file.
 *
 * In Redis, a rule with few changes limits data loss. Here the WAL does that, and frequent
 * snapshots would only be expensive. So the number is raised to SNAPSHOT_CHANGES_MIN, unless
 * seconds is 1, which is the form that get_save() returns. */
static int set_save(const char *value, struct config_translation *ret, struct error *error)
{
    unsigned long long seconds, changes, fewest = SNAPSHOT_CHANGES_MAX;
    int used;

    while (sscanf(value, " %llu %llu%n", &seconds, &changes, &used) == 2) {
        if (seconds == 0 || changes == 0) break;
        if (seconds > 1 && changes < SNAPSHOT_CHANGES_MIN) changes = SNAPSHOT_CHANGES_MIN;
        if (changes < fewest) fewest = changes;
        value += used;
    }
    if (value[strspn(value, " ")] != '\0')
        return error_set(error, LOOM_E_CONFIG,
                         "expected pairs of \"<seconds> <changes>\", or \"\". Only the number of "
                         "changes is used");
    snprintf(ret->text, sizeof ret->text, "%llu", fewest);
    return 0;
}

/* --- setting definitions ---------------------------------------------------------------------- */

#define CONFIG_VALUES struct wal_config
/* clang-format off */
static const struct config_def defs[] = {
    CONFIG_DEF("persistence", "dir", STR, persistence.dir, "./data", 0, 1024,
        "Data directory for the write-ahead log (WAL) and the snapshots. It is created if it is "
        "missing. Each node needs its own.",
        .verify = verify_dir, .accepts = "a directory", .redis = "dir", .get = get_dir),
    CONFIG_DEF("persistence", "sync", CHOICE, persistence.sync, "always", 0, 0,
        "When the WAL is synced to disk (fsync): always, before each write is acknowledged; "
        "interval, every persistence.interval; never, when the kernel decides.",
        .option.choices = sync_choices, .apply = apply_to_wal, .redis = "appendfsync",
        .get = get_appendfsync, .set = set_appendfsync, .settable = is_persistent,
        .scope = CONFIG_CLUSTER_WIDE),
    CONFIG_DEF("persistence", "interval", MS, persistence.interval_ms, "1000ms", 1, MINUTE_MS,
        "Time between syncs of the WAL with sync = interval. A power failure can lose the "
        "writes of this period.",
        .apply = apply_to_wal, .scope = CONFIG_CLUSTER_WIDE),
    CONFIG_DEF("persistence", "segment_size", SIZE, persistence.segment_bytes, "64MiB", MIB_BYTES,
        GIB_BYTES,
        "Size of one WAL segment file. The disk space for each segment is allocated in advance. "
        "On a volume of less than 2GiB, the default is at most 1/32 of the volume."),
    CONFIG_DEF("persistence", "reserve", SIZE, persistence.reserve_bytes, "64MiB", 0, TIB_BYTES,
        "Free space to leave on the disk. Below it, writes are refused and reads are still "
        "served. 0 reserves nothing. On a volume of less than 1GiB, the default is 1/16 of the "
        "volume."),
    CONFIG_DEF("persistence", "stall_timeout", MS, persistence.stall_timeout_ms, "3s", 100, DAY_MS,
        "Time after which a disk operation of the WAL that has not returned marks the disk as "
        "stalled. The node then refuses writes or, in a cluster, stops leading."),
    CONFIG_DEF("persistence", "retain", MS, persistence.retain_ms, "60s", 0, DAY_MS,
        "The files that a copy of the data directory needs are kept for this long after it last "
        "opened a file. Other obsolete files are kept at most this long. 0 deletes them "
        "immediately."),
    CONFIG_DEF("persistence", "retain_size", SIZE, persistence.retain_bytes, "1GiB", 0,
        1024 * TIB_BYTES,
        "Maximum total size of the obsolete WAL segments that are kept. Above it, the oldest "
        "are deleted early. Those that no copy needs are also limited by snapshot.wal_size."),

    CONFIG_DEF("snapshot", "entries", U32, snapshot.entries, "10000", 0, SNAPSHOT_CHANGES_MAX,
        "A snapshot is due after this many new log entries in one Raft group. 0 disables "
        "all automatic snapshots, so that the WAL grows without a bound.",
        .apply = apply_to_wal, .redis = "save", .get = get_save, .set = set_save,
        .settable = is_persistent),
    CONFIG_DEF("snapshot", "wal_size", SIZE, snapshot.wal_bytes, "64MiB", MIB_BYTES, TIB_BYTES,
        "A snapshot is also due when the WAL has grown by this size or by the size of the last "
        "snapshot, whichever is larger, and earlier if disk space is short. Writes wait for a "
        "snapshot when the WAL is four times as large."),
    CONFIG_DEF("snapshot", "memory", SIZE, snapshot.memory_bytes, "auto", MIB_BYTES,
        1024 * TIB_BYTES,
        "Memory for preserving the old values of keys that are modified while a snapshot is "
        "being taken. auto is 1/16 of storage.max_memory, at most 64MiB, and less in a container.",
        .automatic = default_snapshot_memory, .accepts = "auto, or a size of at least 1MiB"),
    CONFIG_DEF("snapshot", "rate", SIZE, snapshot.rate_bytes, "0", 0, 1024 * TIB_BYTES,
        "Maximum number of bytes per second that a snapshot writes. The limit is lifted when "
        "writes would have to wait for the snapshot. 0 means no limit.",
        .verify = wal_verify_rate, .accepts = WAL_ACCEPTS_RATE),

    CONFIG_DEF("cluster", "groups", U32, groups, "1", 1, 256,
        "Number of Raft groups among which the partitions are divided. It must be a power of "
        "two, and applies only to the first start. Later, loomctl cluster groups raises it.",
        .verify = config_verify_power_of_two, .accepts = CONFIG_ACCEPTS_POWER_OF_TWO,
        .is_permanent = true),
    {0},
};
/* clang-format on */

const struct config_table wal_options = {.defs = defs,
                                         .values_bytes = sizeof(struct wal_config),
                                         .check = check_persistence,
                                         .why_unused = wal_why_unused};
