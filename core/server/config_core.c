/* This file defines the settings of the core, with their validation, their setters and their
 * translation to and from Redis' names and values. */
#include "core/server/config_core.h"

#include <ctype.h>
#include <inttypes.h>
#include <sched.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/config/config_private.h"
#include "core/config/config_table.h"
#include "core/server/login.h"
#include "core/server/loop.h"
#include "core/server/module.h"
#include "core/server/plugins.h"
#include "core/server/sizing.h"
#include "core/store/compact.h"

/* --- defaults that depend on the machine ------------------------------------------------------ */

const char *config_cgroup_root = "";

/* ---- Redis' settings for the memory of clients ----------------------------------------------- */

/* These functions translate Redis' settings for the memory of clients. They are the get() and set()
 * members of the definitions below (see config_table.h). */

enum output_class { CLASS_NORMAL, CLASS_PUBSUB, CLASS_REPLICA };
#define CLASS_SETTINGS 3

static const char *const class_settings[CLASS_REPLICA][CLASS_SETTINGS] = {
    {"server.output_buffer_max", "server.output_buffer_soft_max", "server.output_buffer_soft_time"},
    {"server.subscriber_buffer_max", "server.subscriber_buffer_soft_max",
     "server.subscriber_buffer_soft_time"}};

/* Redis' client-output-buffer-limit consists of groups of class, hard limit, soft limit and
 * seconds. The classes normal and pubsub have three settings each. The class replica is only
 * validated, because no replica connects as a client. */
static void config_get_output_limit(const struct config *config, const struct config_key *key,
                                    char *ret)
{
    uint64_t n[CLASS_REPLICA][CLASS_SETTINGS];

    for (int kind = 0; kind < CLASS_REPLICA; kind++)
        for (int i = 0; i < CLASS_SETTINGS; i++) {
            const struct config_key *own = config_find(config, class_settings[kind][i]);

            n[kind][i] = (own != NULL ? own : key)->value.as.integer;
        }
    snprintf(ret, OPTION_TEXT_MAX,
             "normal %" PRIu64 " %" PRIu64 " %" PRIu64 " slave 0 0 0 pubsub %" PRIu64 " %" PRIu64
             " %" PRIu64,
             n[0][0], n[0][1], (n[0][2] + 999) / 1000, n[1][0], n[1][1], (n[1][2] + 999) / 1000);
}

static int output_class_of(const char *name)
{
    if (strcasecmp(name, "normal") == 0) return CLASS_NORMAL;
    if (strcasecmp(name, "pubsub") == 0) return CLASS_PUBSUB;
    return strcasecmp(name, "replica") == 0 || strcasecmp(name, "slave") == 0 ? CLASS_REPLICA : -1;
}

/* translate_group() stores the three values of one group. A later group of the same class replaces
 * an earlier one, as in Redis. */
static int translate_group(char words[4][32], struct config_translation *ret, struct error *error)
{
    int kind = output_class_of(words[0]);
    uint64_t n[CLASS_SETTINGS];

    if (kind < 0)
        return error_set(error, LOOM_E_CONFIG,
                         "expected the client class normal, replica or pubsub");
    if (!config_redis_size(words[1], &n[0]) || !config_redis_size(words[2], &n[1]) ||
        !bytes_to_u64(slice_of_text(words[3]), &n[2]))
        return error_set(error, LOOM_E_CONFIG,
                         "expected two sizes and a whole number of seconds after the client class");
    if (kind == CLASS_REPLICA && (n[0] != 0 || n[1] != 0))
        LOG_WARN("config", "CONFIG SET has no effect: client-output-buffer-limit is always 0 for "
                           "the class replica, because replicas are not clients");
    for (int i = 0; kind != CLASS_REPLICA && i < CLASS_SETTINGS; i++) {
        size_t at = (size_t)(kind * CLASS_SETTINGS + i);

        /* The hard limit for subscribers does not exist if their plugin is disabled. */
        if (config_find(ret->config, class_settings[kind][i]) == NULL) continue;
        snprintf(ret->also_texts[at], sizeof ret->also_texts[at], "%" PRIu64 "%s", n[i],
                 i == 2 ? "s" : "B");
        ret->also[at] = (struct config_pair){slice_of_text(class_settings[kind][i]),
                                             slice_of_text(ret->also_texts[at]), false};
    }
    return 0;
}

static int config_set_output_limit(const char *value, struct config_translation *ret,
                                   struct error *error)
{
    char words[4][32];
    int used, rc = 0;

    ret->has_only_also = true;
    while (rc == 0 && sscanf(value, " %31s %31s %31s %31s%n", words[0], words[1], words[2],
                             words[3], &used) == 4) {
        value += used;
        rc = translate_group(words, ret, error);
    }
    if (rc != 0 || value[strspn(value, " ")] == '\0') return rc;
    return error_set(error, LOOM_E_CONFIG,
                     "expected groups of \"<class> <hard limit> <soft limit> <seconds>\"");
}

/* Redis' maxmemory-clients is shown as a percentage if it was set as one. */
static void config_get_client_memory(const struct config *config, const struct config_key *key,
                                     char *ret)
{
    if (strchr(key->text, '%') != NULL) snprintf(ret, OPTION_TEXT_MAX, "%s", key->text);
    else config_get_plain(config, key, ret);
}

/* ---- validating and applying settings -------------------------------------------------------- */

static void default_id(char *ret, size_t bytes)
{
    if (gethostname(ret, bytes) != 0 || *ret == '\0') snprintf(ret, bytes, "node");
    ret[bytes - 1] = '\0';
    for (char *c = ret; *c != '\0'; c++)
        if (strchr(CONFIG_ID_LETTERS, *c) == NULL) *c = '-';
}

uint32_t config_threads(const struct config *config)
{
    cpu_set_t set;
    int n = sched_getaffinity(0, sizeof set, &set) == 0 ? CPU_COUNT(&set)
                                                        : (int)sysconf(_SC_NPROCESSORS_ONLN);

    if (config->server.threads != 0) return config->server.threads;
    if (config->cgroup.n_cpus != 0 && config->cgroup.n_cpus < (uint32_t)n)
        n = (int)config->cgroup.n_cpus;
    return n < 1 ? 1 : n > 64 ? 64 : (uint32_t)n;
}

/* --- checks ----------------------------------------------------------------------------------- */

int config_verify_id(const struct option_value *value, struct error *error)
{
    if (value->as.text[strspn(value->as.text, CONFIG_ID_LETTERS)] == '\0') return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "expected only letters, digits, dots, dashes and underscores");
}

int config_verify_power_of_two(const struct option_value *value, struct error *error)
{
    uint64_t n = value->as.integer;

    if (n != 0 && (n & (n - 1)) == 0) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "expected a power of two: 1, 2, 4, 8, 16, 32, 64, 128 or 256");
}

/* config_defines_users() returns true if ACL users are configured. Whether these users admit a
 * client without a password is known only after they have been loaded, so listen.c checks that. */
static bool config_defines_users(const struct config *config)
{
    const struct config_key *file = config_find(config, "acl.file");
    const struct ini *sources = config_sources(config);

    for (size_t i = 0; i < sources->n; i++)
        if (strcmp(sources->entries[i].section, "users") == 0) return true;
    return file != NULL && *file->text != '\0';
}

/* config_is_open() returns true if clients on other machines could connect without a password. */
static bool config_is_open(const struct config *config)
{
    return config->server.enabled && config_first_port(config) != 0 &&
           *config->server.requirepass == '\0' && !config_defines_users(config) &&
           config_is_remote(config->server.bind);
}

static int check_open_port(const struct config *config, struct error *error)
{
    if (config->server.allow_open || !config_is_open(config)) return 0;
    return error_set(
        error, LOOM_E_CONFIG,
        "refusing to accept remote clients without a password: [server] bind = %.100s. Set "
        "requirepass, or set allow_open = true if every host on that network may read and write",
        config->server.bind);
}

static int read_container(struct config *config, char *const *environment, struct error *error)
{
    (void)environment, (void)error;
    config->cgroup = cgroup_read(config_cgroup_root);
    config->machine_bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    config->address_bytes = mem_address_bytes();
    config->cgroup.memory_bytes = MIN(config->cgroup.memory_bytes, config->machine_bytes);
    return 0;
}

static void warn_at_start(struct config *config)
{
    char warning[512];

    if (sizing_misfit(config, warning, sizeof warning)) config_warn(config, "%s", warning);
    if (!config_is_open(config)) return;
    config_warn(config,
                "unauthenticated remote access is allowed: [server] bind = %.100s and no password "
                "is set, so any host that can reach port %u can read and write. Set requirepass "
                "unless that network is trusted",
                config->server.bind, config_first_port(config));
}

/* --- setters ---------------------------------------------------------------------------------- */

int config_read_on_use(struct server *server, struct error *error)
{
    (void)server, (void)error;
    return 0;
}

/* encode_password() replaces a password that contains control characters with its hash, because a
 * configuration file cannot hold such characters. It returns true if it wrote ret. */
static bool encode_password(struct loom_slice password, char ret[OPTION_TEXT_MAX])
{
    size_t n = 0;

    while (n < password.len && !iscntrl((unsigned char)password.data[n])) n++;
    if (n == password.len) return false;
    const struct login_ops *logins = service_find(SERVICE_LOGIN);
    char *hash = stpcpy(ret, LOGIN_HASH_PREFIX);

    hash[LOGIN_HASH_BYTES] = '\0';
    return logins->hash_password(password, hash);
}

static int apply_password(struct server *server, struct error *error)
{
    return server->logins->set_password(server, error);
}

static int apply_eviction(struct server *server, struct error *error)
{
    return plugins_apply_eviction(server, NULL, error);
}

static int apply_compaction(struct server *server, struct error *error)
{
    (void)error;
    store_set_compact(server->store,
                      server->config->storage.compact ? STORE_COMPACT_ON : STORE_COMPACT_OFF);
    return 0;
}

static int apply_process_memory(struct server *server, struct error *error)
{
    const struct config *config = server->config;
    char warning[512];

    if (error == NULL) return server_apply_limits(server, NULL);
    if (sizing_check(config, error) != 0) return error->code;
    if (sizing_misfit(config, warning, sizeof warning)) LOG_WARN("config", "%s", warning);
    return server_apply_limits(server, error);
}

static int apply_max_memory(struct server *server, struct error *error)
{
    int rc = apply_eviction(server, error);

    return rc != 0 ? rc : apply_process_memory(server, error);
}

static int apply_compression(struct server *server, struct error *error)
{
    (void)error;
    store_set_compress(server->store, (enum store_compress)server->config->storage.compress,
                       server->config->storage.compress_min_bytes);
    return 0;
}

static int apply_expire_interval(struct server *server, struct error *error)
{
    void *ms = (void *)(uintptr_t)server->config->storage.expire_interval_ms;

    (void)error;
    loop_post_all(server, loop_set_tick, ms);
    return 0;
}

/* --- translation of Redis' values ------------------------------------------------------------- */

enum { REDIS, OURS };
/* Each pair is a Redis log level and our equivalent. If several Redis levels map to one of ours,
 * CONFIG GET shows the first. */
static const char *const levels[][2] = {
    {"notice", "info"}, {"verbose", "info"}, {"warning", "warn"}, {"nothing", "error"}, {NULL}};

/* translate_word() looks up word in column `from` of pairs, and returns the entry in the other
 * column. It returns word itself if there is no match. */
static const char *translate_word(const char *const (*pairs)[2], int from, const char *word)
{
    for (size_t i = 0; pairs[i][from] != NULL; i++)
        if (strcasecmp(pairs[i][from], word) == 0) return pairs[i][!from];
    return word;
}

static void get_policy(const struct config *config, const struct config_key *key, char *ret)
{
    char name[CONFIG_POLICY_BYTES];

    (void)key;
    snprintf(ret, OPTION_TEXT_MAX, "%s", config_redis_policy(config, name));
}

static int set_policy(const char *value, struct config_translation *ret, struct error *error)
{
    (void)error;
    snprintf(ret->text, sizeof ret->text, "%s", config_policy_of_redis(value));
    for (char *c = ret->text; *c != '\0'; c++) *c = (char)tolower((unsigned char)*c);
    return 0;
}

static void get_level(const struct config *config, const struct config_key *key, char *ret)
{
    (void)config;
    snprintf(ret, OPTION_TEXT_MAX, "%s", translate_word(levels, OURS, key->text));
}

static int set_level(const char *value, struct config_translation *ret, struct error *error)
{
    (void)error;
    snprintf(ret->text, sizeof ret->text, "%s", translate_word(levels, REDIS, value));
    return 0;
}

static void get_seconds(const struct config *config, const struct config_key *key, char *ret)
{
    (void)config;
    snprintf(ret, OPTION_TEXT_MAX, "%" PRIu64, (key->value.as.integer + 999) / 1000);
}

static int set_seconds(const char *value, struct config_translation *ret, struct error *error)
{
    uint64_t n;

    if (!bytes_to_u64(slice_of_text(value), &n))
        return error_set(error, LOOM_E_CONFIG, "expected a whole number of seconds");
    snprintf(ret->text, sizeof ret->text, "%" PRIu64 "s", n);
    return 0;
}

static void get_bind(const struct config *config, const struct config_key *key, char *ret)
{
    struct config_address all[CONFIG_ADDRESSES_MAX];
    int n = config_addresses(key->text, all, CONFIG_ADDRESSES_MAX, NULL);

    (void)config;
    for (int i = 0, used = 0; i < n; i++)
        used += snprintf(ret + used, (size_t)(OPTION_TEXT_MAX - used), "%s%s", i ? " " : "",
                         all[i].dual ? "* -::*" : all[i].text);
}

static void get_threads(const struct config *config, const struct config_key *key, char *ret)
{
    (void)key;
    snprintf(ret, OPTION_TEXT_MAX, "%u", config_threads(config));
}

static void get_protected(const struct config *config, const struct config_key *key, char *ret)
{
    (void)key;
    strcpy(ret, config->server.allow_open ? "no" : "yes");
}

static void get_hz(const struct config *config, const struct config_key *key, char *ret)
{
    uint32_t ms = config->storage.expire_interval_ms;

    (void)key;
    snprintf(ret, OPTION_TEXT_MAX, "%u", ms < 1000 ? 1000 / ms : 1);
}

/* set_hz() limits the frequency to the range of storage.expire_interval, as Redis does with its
 * own range. */
static int set_hz(const char *value, struct config_translation *ret, struct error *error)
{
    uint64_t hz;

    if (!bytes_to_u64(slice_of_text(value), &hz))
        return error_set(error, LOOM_E_CONFIG, "expected a whole number of times per second");
    snprintf(ret->text, sizeof ret->text, "%" PRIu64 "ms", hz > 100 ? 10 : 1000 / (hz ? hz : 1));
    return 0;
}

/* --- setting definitions ---------------------------------------------------------------------- */

static const char *const compress_choices[] = {"none", "lz4", NULL};
static const char *const level_choices[] = {"debug", "info", "warn", "error", NULL};
static const char *const format_choices[] = {"text", "json", NULL};

#define CONFIG_VALUES struct config
/* clang-format off */
static const struct config_def defs[] = {
    CONFIG_DEF("node", "id", STR, node.id, "", 0, 64,
        "The name of this node, which is shown in logs and metrics. If empty, the host name is "
        "used.",
        .verify = config_verify_id,
        .accepts = "up to 64 letters, digits, dots, dashes and underscores",
        .if_empty = default_id),

    CONFIG_DEF("server", "enabled", BOOL, server.enabled, "true", 0, 0,
        "Whether the node serves clients. If false, only the health and metrics ports are open."),
    CONFIG_DEF("server", "bind", STR, server.bind, "localhost", 0, 1024,
        "The addresses to listen on, separated by commas. localhost means 127.0.0.1 and ::1, "
        "and * means every address.",
        .verify = config_verify_bind, .accepts = CONFIG_ACCEPTS_BIND, .redis = "bind",
        .get = get_bind),
    CONFIG_DEF("server", "port", U32, server.port, "7654", 0, 65535,
        "The TCP port for clients. 0 disables this port.",
        .redis = "port"),
    CONFIG_DEF("server", "threads", U32, server.threads, "0", 0, 64,
        "The number of I/O threads. 0 starts one per processor, up to 64 and up to the CPU "
        "quota of the container.",
        .redis = "io-threads", .get = get_threads),
    CONFIG_DEF("server", "allow_open", BOOL, server.allow_open, "false", 0, 0,
        "Whether clients on other machines may connect without a password.",
        .redis = "protected-mode", .get = get_protected),
    CONFIG_DEF("server", "requirepass", STR, server.requirepass, "", 0, 512,
        "The password of the default user, or sha256: followed by its hash. If empty, no "
        "password is required. Use requirepass_file to read the password from a file. "
        "In a cluster, SIGHUP can change it, but CONFIG SET cannot.",
        .secret = true, .encode = encode_password, .apply = apply_password, .always_applied = true,
        .redis = "requirepass", .option.flags = LOOM_OPTION_UNPROTECTED),
    CONFIG_DEF("server", "persistence_enabled", BOOL, server.persistence_enabled, "false", 0, 0,
        "Whether the data is stored on disk, in persistence.dir. If false, it is kept only in "
        "memory.",
        .redis = "appendonly", .get = config_get_plain),
    CONFIG_DEF("server", "max_clients", U32, server.max_clients, "10000", 1, 1000000,
        "The maximum number of client connections. A further connection gets an error and is "
        "closed.",
        .apply = server_apply_max_clients, .redis = "maxclients"),
    CONFIG_DEF("server", "query_buffer_max", SIZE, server.query_buffer_max_bytes, "1GiB",
        MIB_BYTES, TIB_BYTES,
        "The maximum size of the input that one client has sent and that has not been executed "
        "yet. A client that exceeds it is disconnected.",
        .apply = server_apply_limits, .redis = "client-query-buffer-limit"),
    CONFIG_DEF("server", "bulk_max", SIZE, server.bulk_max_bytes, "512MiB", MIB_BYTES,
        512 * MIB_BYTES,
        "The maximum size of one command argument, and therefore of one value.",
        .apply = server_apply_limits, .redis = "proto-max-bulk-len", .scope = CONFIG_LOCAL_ALIKE),
    CONFIG_DEF("server", "args_max", U32, server.args_max, "1048576", 1024, 16777216,
        "The maximum number of arguments of one command, including its name.",
        .apply = server_apply_limits, .is_hidden = true),
    CONFIG_DEF("server", "inline_max", SIZE, server.inline_max_bytes, "64KiB", KIB_BYTES,
        MIB_BYTES,
        "The maximum length of an inline command, which is a command sent as a plain line of text.",
        .apply = server_apply_limits, .is_hidden = true),
    CONFIG_DEF("server", "output_buffer_max", SIZE, server.output_buffer_max_bytes, "1GiB",
        0, TIB_BYTES,
        "The maximum size of the unsent replies for one client. A client that reads too slowly "
        "and exceeds it is disconnected. 0 means no limit. Up to 256KiB are always allowed.",
        .apply = server_apply_limits, .redis = "client-output-buffer-limit",
        .get = config_get_output_limit, .set = config_set_output_limit),
    CONFIG_DEF("server", "output_buffer_soft_max", SIZE, server.output_soft_bytes, "0", 0,
        TIB_BYTES,
        "A client whose unsent replies exceed this size for longer than output_buffer_soft_time "
        "is disconnected. 0 means no limit.",
        .apply = server_apply_limits),
    CONFIG_DEF("server", "output_buffer_soft_time", MS, server.output_soft_ms, "0", 0, 30 * DAY_MS,
        "The time for which a client may exceed output_buffer_soft_max.",
        .apply = server_apply_limits),
    CONFIG_DEF("server", "subscriber_buffer_soft_max", SIZE, server.subscriber_soft_bytes, "0", 0,
        TIB_BYTES,
        "A subscriber whose unsent messages exceed this size for longer than "
        "subscriber_buffer_soft_time is disconnected. 0 means no limit.",
        .apply = server_apply_limits),
    CONFIG_DEF("server", "subscriber_buffer_soft_time", MS, server.subscriber_soft_ms, "0", 0,
        30 * DAY_MS,
        "The time for which a subscriber may exceed subscriber_buffer_soft_max.",
        .apply = server_apply_limits),
    CONFIG_DEF("server", "command_timeout", MS, server.command_timeout_ms, "30s", 0, DAY_MS,
        "A script, a transaction or a command that runs for longer than this is interrupted and "
        "rolled back. 0 means no limit.",
        .apply = server_apply_limits, .scope = CONFIG_CLUSTER_WIDE),
    CONFIG_DEF("server", "transaction_max", SIZE, server.transaction_max_bytes, "auto", 0,
        TIB_BYTES,
        "A script or a transaction is rolled back if it adds more data than this, or if the "
        "records of its changes are larger. auto is storage.max_memory, but from 64MiB to 1GiB. 0 "
        "means no limit.",
        .automatic = sizing_transaction_max, .accepts = "auto, or a size such as 256MiB",
        .apply = server_apply_limits, .scope = CONFIG_CLUSTER_WIDE),
    CONFIG_DEF("server", "process_memory_max", SIZE, server.process_memory_bytes, "auto", 0,
        1024 * TIB_BYTES,
        "The memory limit of the whole process. Clients, scripts and uncommitted writes share what "
        "the data leaves free. auto is the limit of the container, or else follows from "
        "storage.max_memory. 0 means no limit.",
        .automatic = sizing_process_memory, .accepts = "auto, or a size such as 2GiB",
        .apply = apply_process_memory, .can_evict = true),
    CONFIG_DEF("server", "client_memory_max", SIZE, server.client_memory_bytes, "0", 0,
        1024 * TIB_BYTES,
        "The memory that all clients together may hold in buffers and queues. Above it, the "
        "largest client is disconnected. With 0, only server.process_memory_max limits them.",
        .takes_percent = true,
        .accepts = "a size such as 256MiB, or a percentage of storage.max_memory",
        .apply = server_apply_limits, .redis = "maxmemory-clients",
        .get = config_get_client_memory),
    CONFIG_DEF("server", "idle_timeout", MS, server.idle_timeout_ms, "0", 0, 30 * DAY_MS,
        "A client that has sent nothing for this long is disconnected. 0 disables the timeout.",
        .apply = server_apply_limits, .redis = "timeout", .get = get_seconds, .set = set_seconds),
    CONFIG_DEF("server", "blocked_priority_max", MS, server.blocked_priority_max_ms, "50ms",
        0, MINUTE_MS,
        "After a push, clients blocked on that key (BLPOP, XREAD) are served first. Other "
        "commands on the key wait at most this long. 0 disables this priority.",
        .apply = server_apply_limits),
    CONFIG_DEF("server", "blocked_priority_grace", MS, server.blocked_priority_grace_ms, "1s",
        100, MINUTE_MS,
        "In a cluster, blocked clients are served in their order of arrival. If the first one "
        "is connected to another node and does not respond within this time, it is skipped.",
        .apply = server_apply_limits, .is_hidden = true),
    CONFIG_DEF("server", "tcp_keepalive", MS, server.tcp_keepalive_ms, "300s", 0, DAY_MS,
        "TCP keepalive probes are sent after a connection has been idle for this long, to "
        "detect dead peers. 0 disables the probes.",
        .apply = server_apply_limits, .redis = "tcp-keepalive", .get = get_seconds,
        .set = set_seconds),
    CONFIG_DEF("server", "backlog", U32, server.backlog, "511", 1, 65535,
        "The maximum number of connections that the kernel queues until the node accepts them.",
        .redis = "tcp-backlog"),
    CONFIG_DEF("server", "login_timeout", MS, server.login_timeout_ms, "30s", 0, DAY_MS,
        "A connection that must authenticate is closed if it has not done so within this time. "
        "0 disables the timeout.",
        .apply = server_apply_limits),
    CONFIG_DEF("server", "sandbox", BOOL, server.sandbox, "true", 0, 0,
        "Whether the process, including its plugins, runs in a sandbox. The sandbox drops "
        "unneeded Linux capabilities and blocks unneeded system calls with seccomp."),

    CONFIG_DEF("storage", "backend", STR, storage.backend, "memory", 0, OPTION_KEY_MAX - 1,
        "The storage plugin (such as file or lmdb) that holds the values that do not fit in "
        "memory. With memory, no storage plugin is used.",
        .scope = CONFIG_LOCAL_ALIKE),
    CONFIG_DEF("storage", "max_memory", SIZE, storage.max_memory_bytes, "auto", 0,
        1024 * TIB_BYTES,
        "The memory limit for stored items, including the allocator's overhead. auto is the most "
        "that fits in the container, and 1GiB without one. A value that does not fit is lowered. 0 "
        "means no limit other than the container.",
        .automatic = sizing_max_memory, .fit = sizing_fit_max_memory, .always_applied = true,
        .accepts = "auto, or a size from 0 to 1024TiB, such as 1GiB",
        .apply = apply_max_memory, .can_evict = true, .redis = "maxmemory"),
    CONFIG_DEF("storage", "max_items", U32, storage.max_items, "0", 0, UINT32_MAX,
        "The maximum number of stored items. 0 means no limit.",
        .apply = apply_eviction, .can_evict = true, .scope = CONFIG_LOCAL_ALIKE),
    CONFIG_DEF("storage", "compact", BOOL, storage.compact, "true", 0, 0,
        "Whether values are moved out of sparsely used pages, so that the resident memory follows "
        "the size of the data.",
        .apply = apply_compaction, .redis = "activedefrag"),
    CONFIG_DEF("storage", "partitions", U32, storage.partitions, "auto", 1, 256,
        "The number of partitions of the keyspace, each with its own lock. auto chooses about four "
        "per I/O thread, at least 16, and fewer for small limits. It allows up to 16 Raft groups.",
        .automatic = sizing_partitions, .verify = config_verify_power_of_two,
        .accepts = "auto, or " CONFIG_ACCEPTS_POWER_OF_TWO),
    CONFIG_DEF("storage", "compress", CHOICE, storage.compress, "none", 0, 0,
        "The compression of strings: none or lz4. A string is stored compressed only if "
        "that makes it smaller.",
        .option.choices = compress_choices, .apply = apply_compression),
    CONFIG_DEF("storage", "compress_min", SIZE, storage.compress_min_bytes, "1KiB", 64,
        512 * MIB_BYTES,
        "Values smaller than this are not compressed.",
        .apply = apply_compression),
    CONFIG_DEF("storage", "inline_max", SIZE, storage.inline_max_bytes, "auto", KIB_BYTES,
        31 * KIB_BYTES,
        "Values up to this size are stored next to their key. Larger values are allocated "
        "separately, and are sent to clients without being copied.",
        .automatic = sizing_inline_max, .accepts = "auto, or a size from 1KiB to 31KiB",
        .is_hidden = true),
    CONFIG_DEF("storage", "track_access", BOOL, storage.track_access, "false", 0, 0,
        "Whether the time and frequency of access are recorded for each key, for OBJECT "
        "IDLETIME and OBJECT FREQ. This costs 4 bytes per key."),
    CONFIG_DEF("storage", "expire_interval", MS, storage.expire_interval_ms, "100ms", 10,
        MINUTE_MS,
        "The interval of the background search for expired keys.",
        .apply = apply_expire_interval, .redis = "hz", .get = get_hz, .set = set_hz),

    CONFIG_DEF("eviction", "policy", STR, eviction.policy, "wtinylfu", 0, CONFIG_POLICY_BYTES - 1,
        "The eviction plugin that chooses the keys to evict at the memory limit. With none, "
        "nothing is evicted and writes fail. With volatile-NAME, only keys with a TTL are "
        "evicted. Redis' policy names are accepted too.",
        .apply = apply_eviction, .can_evict = true, .redis = "maxmemory-policy", .get = get_policy,
        .set = set_policy, .can_apply = plugins_can_apply_policy, .scope = CONFIG_CLUSTER_WIDE,
        .option.flags = LOOM_OPTION_UNPROTECTED),

    CONFIG_DEF("discovery", "plugin", STR, discovery.plugin, "static", 0, OPTION_KEY_MAX - 1,
        "The discovery plugin that supplies the addresses of the other nodes.",
        .apply = plugins_apply_node_wide, .option.flags = LOOM_OPTION_UNPROTECTED),

    CONFIG_DEF("exporter", "plugins", STR, exporter.plugins, "prometheus", 0, 400,
        "The exporter plugins that publish the metrics, separated by commas. If empty, no "
        "metrics are published.",
        .apply = plugins_apply_node_wide, .option.flags = LOOM_OPTION_UNPROTECTED),

    CONFIG_DEF("plugins", "path", STR, plugins.path, "", 0, 2048,
        "The directories that are searched for plugins, separated by colons. If empty, plugins/ "
        "next to the executable is used, or else the installation directory.",
        .if_empty = plugin_file_default_path),
    CONFIG_DEF("plugins", "disable", STR, plugins.disable, "", 0, 1024,
        "The bundled plugins that are not loaded, separated by commas, for example lua, tls, "
        "cluster."),
    CONFIG_DEF("plugins", "optional_variables", STR, plugins.optional_variables, "", 0, 1024,
        "The environment variables, separated by commas, that are silently ignored if their plugin "
        "is disabled or unused. This is meant for the defaults of a container image."),
    CONFIG_DEF("plugins", "load", STR, plugins.load, "", 0, 2048,
        "Additional plugin files to load, separated by commas. Each is a path, or a name that "
        "is searched for in plugins.path."),
    CONFIG_DEF("plugins", "commands", STR, plugins.commands, "", 0, 1024,
        "The plugins that add commands and data types, separated by commas. A cluster begins "
        "to use a plugin once all of its nodes have it.",
        .scope = CONFIG_LOCAL_ALIKE),
    CONFIG_DEF("plugins", "watchdog", MS, plugins.watchdog_ms, "10s", 0, DAY_MS,
        "The node exits if one call into a plugin has used this much CPU time, or if an eviction "
        "policy has slept this long. 0 disables the limit."),
    CONFIG_DEF("plugins", "slow", MS, plugins.slow_ms, "5ms", 0, DAY_MS,
        "A call into a plugin that uses more CPU time than this is counted and logged. 0 "
        "disables the check."),

    CONFIG_DEF("log", "level", CHOICE, log.level, "info", 0, 0,
        "The lowest severity that is logged: debug, info, warn or error.",
        .option.choices = level_choices, .apply = server_apply_log, .redis = "loglevel",
        .get = get_level, .set = set_level),
    CONFIG_DEF("log", "format", CHOICE, log.format, "text", 0, 0,
        "The format of log lines: text or json.",
        .option.choices = format_choices, .apply = server_apply_log),
    CONFIG_DEF("log", "file", STR, log.file, "", 0, 2048,
        "The file that log lines are appended to. It is reopened after rotation. If empty, the "
        "log goes to standard error.",
        .apply = server_apply_log, .redis = "logfile"),

    CONFIG_DEF("shutdown", "drain", MS, shutdown.drain_ms, "200ms", 0, 10 * MINUTE_MS,
        "At shutdown, the node waits at most this long for outstanding replies to be sent "
        "before it closes the client connections.",
        .apply = config_read_on_use),
    {0},
};
/* clang-format on */

const struct config_table config_core_table = {
    .defs = defs, .prepare = read_container, .check = check_open_port, .warn = warn_at_start};

static int add_module_tables(struct config *config, struct error *error)
{
    int rc = 0;

    modules_collect();
    MODULES_EACH (module)
        if (rc == 0 && module->options != NULL)
            rc = config_add_table(config, module->options, error);
    return rc;
}

int config_load(const struct config_args *args, char *const *environment, struct config **ret,
                struct error *error)
{
    static const struct config_owner owner = {&config_core_table, add_module_tables};

    return config_open(&owner, args, environment, ret, error);
}
