/* config.h - what the operator wants: every key, where its value came from, how it changes.
 *
 * Tables of rows (config_table.h) drive everything: the INI file, the environment, the command
 * line, CONFIG GET and SET, --describe, --check-config.  The core's table is in config_core.c and
 * its values are below; each module has its own.  Precedence: command line, environment, file,
 * default.  Sections of plugins ([eviction.s3fifo]) are checked against the plugin's own table, so
 * config_load() also loads the plugins.
 *
 * Threads.  Loading is single-threaded.  After that, config_get(), config_set(), config_reload(),
 * config_rewrite() are [any-thread]: they take the lock.  The fields of struct config may be read
 *   - directly by any thread, if the row has no setter: they never change;
 *   - a live one only inside a setter or between config_lock() and config_unlock().  What hot code
 *     needs, the setter copies into an atomic of the reader's own.  A live string is freed by the
 *     next change: copy it.
 */
#ifndef CORE_CONFIG_CONFIG_H
#define CORE_CONFIG_CONFIG_H

#include <stdio.h>

#include "core/base/bytes.h"
#include "core/base/error.h"
#include "core/base/log.h"
#include "core/plugin/describe.h"
#include "core/plugin/options.h"
#include "core/plugin/registry.h"

enum config_compress { CONFIG_COMPRESS_NONE = 0, CONFIG_COMPRESS_LZ4 };
enum config_access { CONFIG_ACCESS_OWNER = 0, CONFIG_ACCESS_GROUP };

#define CONFIG_EXPORTERS_MAX 8
#define CONFIG_COMMANDS_MAX 15
#define CONFIG_POLICY_BYTES 64
#define CONFIG_ADDRESSES_MAX 16
#define CONFIG_WARNINGS_MAX 64

struct config_key;   /* config_table.h */
struct config_state; /* config_private.h */

struct config {
    /* Fields marked * are live: see Threads above. */
    struct {
        const char *id; /* never empty: the host name unless set */
    } node;
    struct {
        bool enabled;     /* false: no client listener */
        const char *bind; /* see config_addresses() */
        uint32_t port;    /* 0: no client listener */
        uint32_t threads; /* 0: one per core; see config_threads() */
        bool allow_open;
        const char *requirepass; /* * "": none */
        bool persistence_enabled;
        uint32_t databases;
        uint32_t max_clients;             /* * */
        uint64_t query_buffer_max_bytes;  /* * */
        uint64_t bulk_max_bytes;          /* * */
        uint32_t args_max;                /* * */
        uint64_t inline_max_bytes;        /* * */
        uint64_t output_buffer_max_bytes; /* * */
        uint32_t turn_grace_ms;           /* * */
        uint32_t turn_max_ms;             /* * */
        uint32_t idle_timeout_ms;         /* * 0: never */
        uint32_t tcp_keepalive_ms;        /* * 0: off; for connections accepted from now on */
        uint32_t backlog;
        uint32_t login_timeout_ms;    /* * 0: never */
        const char *admin_socket;     /* "": none */
        uint32_t admin_socket_access; /* enum config_access */
        bool admin_socket_only, confine;
    } server;
    struct {
        const char *backend;
        uint64_t max_stored_bytes;
        uint32_t readers, timeout_ms, save_within_ms;
        uint64_t max_memory_bytes; /* * 0: no limit */
        uint32_t max_items;        /* * 0: no limit */
        uint64_t rss_max_bytes;    /* * 0: no guard */
        uint32_t partitions;       /* a power of two, 1 to 256 */
        uint32_t compress;         /* * enum config_compress */
        bool track_access;
        uint64_t compress_min_bytes; /* * */
        uint64_t inline_max_bytes;   /* larger values are blobs */
        uint32_t expire_interval_ms; /* * */
    } storage;
    struct {
        const char *policy; /* * */
    } eviction;
    struct {
        const char *plugin; /* * */
    } discovery;
    struct {
        const char *plugins; /* * comma list */
    } exporter;
    struct {
        const char *path; /* never empty after loading: the default is filled in */
        const char *load, *commands, *disable, *optional_variables;
        uint32_t watchdog_ms, slow_ms;
    } plugins;
    struct {
        uint32_t level;   /* * enum loom_log_level */
        uint32_t format;  /* * enum log_format */
        const char *file; /* * "": standard error */
    } log;
    struct {
        uint32_t drain_ms; /* * */
    } shutdown;

    /* The chosen plugins, loaded and checked; live as the keys that choose them are. */
    struct registry *registry;
    const struct plugin *storage_plugin, *eviction_plugin,
        *discovery_plugin; /* the first may be NULL */
    const struct plugin *exporter_plugins[CONFIG_EXPORTERS_MAX];
    const struct plugin *command_plugins[CONFIG_COMMANDS_MAX];
    size_t n_exporters, n_commands;
    bool only_expiring; /* the policy is a volatile-* */

    /* Sentences for the log, once there is one: unknown LOOMCACHE_ variables. */
    char *warnings[CONFIG_WARNINGS_MAX];
    size_t n_warnings;

    /* A plugin's setting that opens a second client port, set by its prepare(); NULL: none. */
    const struct config_key *second_port;
    struct config_state *state;
};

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

/* loomcache [FILE | --config FILE] [--port N] [--set section.key=value]... [--check-config FILE]
 *           [--describe] [--json] [--commands] [--healthcheck] [--help] [--version] */
struct config_args {
    enum config_mode mode;
    bool json;                         /* --describe --json */
    const char *file;                  /* NULL: none */
    const char *sets[CONFIG_ARGS_MAX]; /* "section.key=value"; the last of one key wins */
    size_t n_sets;
    char port_set[32]; /* --port N as a set */
};
/* config_args_parse - LOOM_E_CONFIG: a usage error.  Borrows argv. */
int config_args_parse(int argc, char *const *argv, struct config_args *ret, struct error *error);
void config_usage(FILE *out);

/* --- loading: config_load() is in core/server/config_core.h ----------------------------------- */

/* config_free - also forgets the plugins: their instances must be gone.  NULL is fine. */
void config_free(struct config *config);

/* config_threads - server.threads, resolved: at least 1, at most 64. */
uint32_t config_threads(const struct config *config);
/* config_second_port - the value of config->second_port, or 0 if there is none.
 * config_client_port - the port to advertise: server.port, or the second port if that is 0. */
uint32_t config_second_port(const struct config *config);
uint32_t config_client_port(const struct config *config);

/* One address to listen on. */
struct config_address {
    char text[46]; /* numeric */
    int family;    /* AF_INET, AF_INET6 */
    bool loopback;
    bool dual; /* "::" that takes IPv4 too: IPV6_V6ONLY off.  Without IPv6: try 0.0.0.0 */
};
/* config_addresses - a bind list taken apart: "localhost" is 127.0.0.1 and ::1 (either may be
 * missing on a machine, not both), "*" any address.  Returns how many, or LOOM_E_CONFIG. */
int config_addresses(const char *bind, struct config_address *ret, size_t room,
                     struct error *error);

/* config_is_remote - other machines can reach an address of this valid bind list. */
bool config_is_remote(const char *bind);

/* --- plugins (config_plugins.c); once the node runs, with the lock held
 * ------------------------ */

/* config_settings - the keys set for one plugin, to hand to plugin_instance_create(); good until
 * the lock is released. */
const struct option_setting *config_settings(const struct config *config, enum plugin_kind kind,
                                             const char *name, size_t *ret_n);
int config_check_plugin(const struct config *config, const struct plugin *plugin,
                        struct error *error);
bool config_uses(const struct config *config, const struct plugin *plugin);
/* config_load_plugin - registry_find(), with keys for its options.  config_adopt_plugins - the
 * latter, for all that are loaded. */
int config_load_plugin(struct config *config, enum plugin_kind kind, const char *name,
                       const struct plugin **ret, struct error *error);
int config_adopt_plugins(struct config *config, struct error *error);
/* config_load_file - registry_load() likewise.  The file joins plugins.load, for CONFIG REWRITE. */
int config_load_file(struct config *config, const char *file, struct error *error);
/* config_policy_plugin - the plugin that a value of eviction.policy means: lru for volatile-lru. */
const char *config_policy_plugin(const char *policy);
/* config_find_policy - what eviction.policy names now. */
int config_find_policy(struct config *config, const struct plugin **ret, bool *ret_only_expiring,
                       struct error *error);
/* config_choose_node_wide - discovery and exporters as the keys name them now, if check()
 * agrees. */
int config_choose_node_wide(struct config *config, struct error *error);
/* config_policy - the one in charge: "sieve", "volatile-lru".  config_redis_policy - by Redis'
 * name, where it has one.  Without the lock. */
const char *config_policy(const struct config *config, char ret[CONFIG_POLICY_BYTES]);
const char *config_redis_policy(const struct config *config, char ret[CONFIG_POLICY_BYTES]);

/* --- while running ---------------------------------------------------------------------------- */

/* config_on_change - on_change() hears of each live key that has changed, as a setter does: the
 * server's calls the row's setter.  NULL: changes stay in the configuration. */
void config_on_change(struct config *config,
                      int (*on_change)(void *arg, const struct config_key *key,
                                       struct error *error),
                      void *arg);

void config_lock(struct config *config);
void config_unlock(struct config *config);

struct config_pair {
    struct slice name, value;
};
/* config_set - CONFIG SET: all pairs or none.  Names are ours ("server.max_clients") or Redis'
 * ("maxclients"), in any case.  *ret_at is the pair an error is about. */
int config_set(struct config *config, const struct config_pair *pairs, size_t n_pairs,
               size_t *ret_at, struct error *error);
/* config_get - CONFIG GET: every name of ours or Redis' that matches the glob, each once.
 * LOOM_E_NOMEM. */
int config_get(struct config *config, struct slice glob,
               void (*each)(void *arg, const char *name, const char *value), void *arg);
/* config_rewrite - CONFIG REWRITE: what CONFIG SET changed goes into the file; comments and order
 * stay.  A new file is renamed over the old one. */
int config_rewrite(struct config *config, struct error *error);
/* config_reload - SIGHUP: read the file again.  Keys whose value in the file has changed since it
 * was last read are applied if they are live, else reported; the others keep what CONFIG SET gave
 * them.  An error in the file: nothing is applied.  said(): one sentence per applied key, and per
 * key that needs a restart. */
int config_reload(struct config *config,
                  void (*said)(void *arg, enum loom_log_level level, const char *sentence),
                  void *arg, struct error *error);
const char *config_file(const struct config *config);   /* NULL: none */
const char *config_folder(const struct config *config); /* working directory at the start */

#endif
