/* This header defines the node's configuration: every key, the source of its value, and how it
 * changes at run time.
 *
 * Tables of setting definitions (config_table.h) drive the INI file, the environment, the command
 * line, CONFIG GET, CONFIG SET, --describe and --check-config. The core's table is in
 * config_core.c, and its values are in struct config. Each module has its own table. The order of
 * precedence is command line, environment, file, default. A plugin's section, such as
 * [eviction.s3fifo], is validated against the plugin's own options, so config_load() also loads the
 * plugins.
 *
 * A setting is called live if it can change while the node runs. A live setting has a setter.
 *
 * Thread: loading is single-threaded. Afterwards any thread may call config_set() and
 * config_reload(), which take the lock. The fields of struct config follow two rules.
 * - Any thread may read a field that is not live, because it never changes.
 * - A live field may be read only in a setter, or between config_lock() and config_unlock(). For
 *   hot paths, the setter copies the value to an atomic variable. A live string is freed by the
 *   next change, so copy it. */
#ifndef CORE_CONFIG_CONFIG_H
#define CORE_CONFIG_CONFIG_H

#include <stdio.h>

#include "core/base/cgroup.h"
#include "core/base/error.h"
#include "core/plugin/options.h"
#include "core/plugin/registry.h"

enum config_compress { CONFIG_COMPRESS_NONE = 0, CONFIG_COMPRESS_LZ4 };

/* The mode of a node determines where its writes go. It never changes at run time. */
enum node_mode {
    NODE_MEMORY,     /* A standalone node without a WAL. */
    NODE_DURABLE,    /* A standalone node with a WAL. */
    NODE_REPLICATED, /* A member of a Raft cluster. */
    NODE_CACHE       /* A member of a cluster in cache mode, which has no WAL. */
};

#define CONFIG_EXPORTERS_MAX 8
#define CONFIG_COMMANDS_MAX 15
#define CONFIG_POLICY_BYTES 64
#define CONFIG_DATABASES 16
#define CONFIG_ADDRESSES_MAX 16
#define CONFIG_EXTRA_PORTS_MAX 16
#define CONFIG_WARNINGS_MAX 64

struct server;
struct config_key;   /* It is defined in config_table.h. */
struct config_state; /* It is defined in config_private.h. */

struct config {
    /* Fields marked "Live" can change at run time. The top of this file has the rules for reading
     * them. */
    struct {
        const char *id; /* The node's name. It is never empty, and defaults to the host name. */
        enum node_mode mode;
    } node;
    struct {
        bool enabled;     /* If false, no client listener is opened. */
        const char *bind; /* The addresses, in the format of config_addresses(). */
        uint32_t port;    /* The client port, or 0 for none. */
        uint32_t threads; /* 0 means one per processor. See config_threads(). */
        bool allow_open;
        const char *requirepass; /* Live. It is "" if there is no password. */
        bool persistence_enabled;
        uint32_t max_clients;             /* Live. */
        uint64_t query_buffer_max_bytes;  /* Live. */
        uint64_t bulk_max_bytes;          /* Live. */
        uint32_t args_max;                /* Live. */
        uint64_t inline_max_bytes;        /* Live. */
        uint64_t output_buffer_max_bytes; /* Live. */
        uint64_t transaction_max_bytes;   /* Live. 0 means no limit. */
        uint32_t command_timeout_ms;      /* Live. 0 disables the timeout. */
        uint64_t process_memory_bytes;    /* Live. 0 means no limit. */
        uint64_t client_memory_bytes;     /* Live. 0 means no limit. */
        /* Live. These are the soft limits for the output of ordinary clients and of subscribers. */
        uint64_t output_soft_bytes, subscriber_soft_bytes;
        uint32_t output_soft_ms, subscriber_soft_ms;
        uint32_t blocked_priority_grace_ms; /* Live. */
        uint32_t blocked_priority_max_ms;   /* Live. */
        uint32_t idle_timeout_ms;           /* Live. 0 disables the timeout. */
        /* Live, but a change affects only new connections. 0 disables keepalive. */
        uint32_t tcp_keepalive_ms;
        uint32_t backlog;
        uint32_t login_timeout_ms; /* Live. 0 disables the timeout. */
        bool sandbox;
    } server;
    struct {
        const char *backend;
        uint64_t max_memory_bytes; /* Live. 0 means no limit. */
        uint32_t max_items;        /* Live. 0 means no limit. */
        bool compact;              /* Live. */
        uint32_t partitions;       /* A power of two from 1 to 256. */
        uint32_t compress;         /* Live. It is an enum config_compress. */
        bool track_access;
        uint64_t compress_min_bytes; /* Live. */
        uint64_t inline_max_bytes;   /* Larger values are stored separately, as blobs. */
        uint32_t expire_interval_ms; /* Live. */
    } storage;
    struct {
        const char *policy; /* Live. */
    } eviction;
    struct {
        const char *plugin; /* Live. */
    } discovery;
    struct {
        const char *plugins; /* Live. The names are separated by commas. */
    } exporter;
    struct {
        const char *path; /* It is never empty after loading, because the default is filled in. */
        const char *load, *commands, *disable, *optional_variables;
        uint32_t watchdog_ms, slow_ms;
    } plugins;
    struct {
        uint32_t level;   /* Live. It is an enum loom_log_level. */
        uint32_t format;  /* Live. It is an enum log_format. */
        const char *file; /* Live. "" means standard error. */
    } log;
    struct {
        uint32_t drain_ms; /* Live. */
    } shutdown;

    struct cgroup_limits cgroup;           /* The limits of the container at startup. */
    uint64_t machine_bytes, address_bytes; /* The machine's memory, and mem_address_bytes(). */
    uint64_t reserved_bytes; /* The addresses for entries. It is 0 until the store opens. */

    /* The selected plugins, which are loaded and validated. Each of these fields is live if the key
     * that selects the plugin is live. */
    struct registry *registry;
    const struct plugin *storage_plugin, *eviction_plugin,
        *discovery_plugin; /* Only storage_plugin may be NULL. */
    const struct plugin *exporter_plugins[CONFIG_EXPORTERS_MAX];
    const struct plugin *command_plugins[CONFIG_COMMANDS_MAX];
    /* The eviction plugins that databases have chosen for themselves, or NULL. */
    const struct plugin *database_policies[CONFIG_DATABASES];
    size_t n_exporters, n_commands;
    bool only_expiring; /* True for a volatile-* policy, which evicts only keys with a TTL. */

    /* Warnings from loading, for example about unknown LOOMCACHE_ variables. They are logged once
     * the log is open. */
    char *warnings[CONFIG_WARNINGS_MAX];
    size_t n_warnings;

    /* The settings of plugins that open more client ports, or NULL. A plugin sets the second port
     * in prepare(), and calls config_add_port() for an extra port. */
    const struct config_key *second_port, *extra_ports[CONFIG_EXTRA_PORTS_MAX + 1];
    struct config_state *state;
};

static inline bool config_is_clustered(const struct config *config)
{
    return config->node.mode == NODE_REPLICATED || config->node.mode == NODE_CACHE;
}

/* --- the command line (config_args.c) --------------------------------------------------------- */

enum config_mode {
    CONFIG_RUN,
    CONFIG_CHECK,
    CONFIG_DESCRIBE,
    CONFIG_COMMANDS,
    CONFIG_HEALTHCHECK,
    CONFIG_HELP,
    CONFIG_VERSION
};
#define CONFIG_ARGS_MAX 256

/* The parsed command line, which has this syntax:
 * loomcache [FILE | --config FILE] [--port N] [--set section.key=value]... [--check-config FILE]
 *           [--describe] [--json] [--commands] [--healthcheck] [--help] [--version] */
struct config_args {
    enum config_mode mode;
    bool json;        /* True if --json was given, which applies to --describe. */
    const char *file; /* The configuration file, or NULL. */
    /* The "section.key=value" arguments. If a key is repeated, the last value wins. */
    const char *sets[CONFIG_ARGS_MAX];
    size_t n_sets;
    char port_set[32];         /* Storage for --port N, converted to "server.port=N". */
    struct ini_errors *errors; /* It collects all errors. With NULL, the first ends the loading. */
};
/* config_args_parse() parses the command line. *ret borrows the strings of argv. It returns
 * LOOM_E_CONFIG for a usage error. */
int config_args_parse(int argc, char *const *argv, struct config_args *ret, struct error *error);
void config_usage(FILE *out);

/* --- loading: config_load() is in core/server/config_core.h ----------------------------------- */

/* config_free() frees the configuration and its plugin registry. All plugin instances must have
 * been destroyed. config may be NULL. */
void config_free(struct config *config);

/* config_threads() returns the number of I/O threads, from 1 to 64. If server.threads is 0, that is
 * the number of processors, or the CPU quota of the container if that is lower. */
uint32_t config_threads(const struct config *config);
/* config_second_port() returns the value of config->second_port, or 0 if there is none. */
uint32_t config_second_port(const struct config *config);
/* config_add_port() makes the node accept clients on the port that a loaded key names, unless that
 * is 0. It never takes the place of server.port. The caller must respect CONFIG_EXTRA_PORTS_MAX. */
void config_add_port(struct config *config, const struct config_key *key);
/* config_first_port() is config_client_port(), or else the first extra port, or else 0. */
uint32_t config_first_port(const struct config *config);
/* config_client_port() returns the port to advertise, which is server.port, or the second port if
 * server.port is 0. */
uint32_t config_client_port(const struct config *config);

/* One address to listen on. */
struct config_address {
    char text[46]; /* The address in numeric form. */
    int family;    /* AF_INET or AF_INET6. */
    bool loopback;
    /* True for "::" with IPV6_V6ONLY off, which accepts IPv4 too. On a machine without IPv6, use
     * 0.0.0.0 instead. */
    bool dual;
};
/* config_addresses() parses a list of bind addresses into ret. "localhost" yields 127.0.0.1 and
 * ::1, and a machine may lack one of the two. "*" means every address. It returns the number of
 * addresses, or LOOM_E_CONFIG. */
int config_addresses(const char *bind, struct config_address *ret, size_t capacity,
                     struct error *error);

/* config_is_remote() returns true if this valid bind list contains a non-loopback address. */
bool config_is_remote(const char *bind);

/* --- plugins (config_plugins.c). On a running node, hold the lock for these calls. ----------- */

/* config_settings() returns the options that are explicitly set for one plugin, in the form that
 * plugin_instance_create() takes. The array is valid until the lock is released. */
const struct option_setting *config_settings(const struct config *config, enum plugin_kind kind,
                                             const char *name, size_t *ret_n);
/* config_check_plugin() calls the plugin's validate_options() with its configured options. */
int config_check_plugin(const struct config *config, const struct plugin *plugin,
                        struct error *error);
/* config_check_option() also runs the pre-flight check if the changed option restarts the plugin.
 * A rollback passes no error, and needs no such check. */
int config_check_option(const struct config *, const struct config_key *, struct error *error);
/* config_names_secret_file() returns true if key is the KEY_file of a secret option of the
 * plugin. */
bool config_names_secret_file(const struct plugin *plugin, const char *key);
/* config_uses() returns true if the configuration currently selects this plugin. */
bool config_uses(const struct config *config, const struct plugin *plugin);
/* config_load_plugin() finds and loads a plugin with registry_find(), and creates configuration
 * keys for its options. */
int config_load_plugin(struct config *config, enum plugin_kind kind, const char *name,
                       const struct plugin **ret, struct error *error);
/* config_adopt_plugins() creates the missing keys for the options of all loaded plugins. */
int config_adopt_plugins(struct config *config, struct error *error);
/* config_policy_plugin() returns the name of the plugin that implements a value of eviction.policy,
 * for example "lru" for "volatile-lru". */
const char *config_policy_plugin(const char *policy);
/* config_find_policy() loads the plugin for the current value of eviction.policy. */
int config_find_policy(struct config *config, const struct plugin **ret, bool *ret_only_expiring,
                       struct error *error);
/* config_choose_node_wide() selects the discovery plugin and the exporters that the keys currently
 * name, and calls start(). The selection is unchanged if a check or start() fails. */
int config_choose_node_wide(struct config *config,
                            int (*start)(struct server *server, struct error *error),
                            struct error *error);
/* config_policy() returns the name of the active eviction policy, such as "sieve" or
 * "volatile-lru". config_redis_policy() returns Redis' name for the policy if there is one. Neither
 * needs the lock. */
const char *config_policy(const struct config *config, char ret[CONFIG_POLICY_BYTES]);
const char *config_redis_policy(const struct config *config, char ret[CONFIG_POLICY_BYTES]);
/* config_policy_for_redis() returns Redis' name for a policy, or else the name itself. */
const char *config_policy_for_redis(const char *policy);

/* --- changes at run time ---------------------------------------------------------------------- */

/* config_on_change() registers a callback that runs for each changed live key, under the same rules
 * as a setter. The server's callback calls the setter in the key's definition. If on_change is
 * NULL, changes are only stored. */
void config_on_change(struct config *config,
                      int (*on_change)(void *arg, const struct config_key *key,
                                       struct error *error),
                      void *arg);

/* A thread that holds the lock may take it again, as a plugin does that a setter starts. */
void config_lock(struct config *config);
void config_unlock(struct config *config);
/* config_lock_briefly() returns false if it cannot take the lock within 50 ms. Periodic work on the
 * control thread must use it, because a setter keeps the lock while it waits for a slow script,
 * and the health probes would wait too. */
bool config_lock_briefly(struct config *config);

struct config_pair {
    struct loom_slice name, value;
    bool is_privileged; /* Only such a pair can change a key with config_is_protected(). */
};
/* config_set() implements CONFIG SET. It applies all pairs or none. A name is either LoomCache's
 * ("server.max_clients") or Redis' ("maxclients"), and is case-insensitive. On an error, *ret_at is
 * the index of the offending pair. CONFIG_E_AGREEMENT means that the pairs include a key for which
 * config_needs_agreement() is true. */
int config_set(struct config *config, const struct config_pair *pairs, size_t n_pairs,
               size_t *ret_at, struct error *error);
#define CONFIG_E_AGREEMENT LOOM_E_CANCELLED
#define CONFIG_PROTECTED_ERROR                                                                     \
    "can't set protected config: change %s in the configuration file or through "                  \
    "server.admin_socket, or allow that with server.enable_protected_configs"

/* config_set_agreed() is config_set() for the cluster plugin, which may change every live key. With
 * a trial, it only checks that the change would succeed, and passes each key to staged(), unless
 * that is NULL, with the canonical text of its new value. */
struct config_trial {
    void (*staged)(void *arg, const struct config_key *key, const char *text);
    void *arg;
};
int config_set_agreed(struct config *config, const struct config_pair *pairs, size_t n_pairs,
                      const struct config_trial *trial, size_t *ret_at, struct error *error);
/* config_reload() rereads the configuration file, as for SIGHUP. It considers only keys that have
 * changed in the file since it was last read, so other keys keep any value from CONFIG SET. It
 * applies the changed keys that are live and need no agreement. If the file has an error, it
 * applies nothing. report() receives one message for each key that has changed. */
int config_reload(struct config *config,
                  void (*report)(void *arg, enum loom_log_level level, const char *message),
                  void *arg, struct error *error);
/* config_file() returns the path of the configuration file, or NULL if there is none. */
const char *config_file(const struct config *config);
/* config_working_dir() returns the working directory at startup. */
const char *config_working_dir(const struct config *config);

#endif
