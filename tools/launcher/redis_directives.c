/* This file classifies the directives of Redis and Valkey, and translates them (see redis.h).
 *
 * A directive is in `rules` if it has an effect, in redis_ignored if it tunes a mechanism that
 * LoomCache lacks, or in `refusals` if it affects security or data and has no equivalent. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <strings.h>

#include "tools/launcher/redis.h"

#define DATABASES 16

/* ---- values ---------------------------------------------------------------------------------- */

/* next_word() removes the first word from a list that is separated by spaces. */
static struct loom_slice next_word(struct loom_slice *list) { return slice_cut(list, ' '); }

static bool lists_word(const char *list, const char *word)
{
    for (struct loom_slice rest = slice_of_text(list); rest.len > 0;)
        if (slice_is(next_word(&rest), word)) return true;
    return false;
}

static uint64_t parse_number(const char *text, bool has_unit, const char *origin)
{
    static const struct {
        const char *name;
        uint64_t bytes;
    } units[] = {{"", 1},        {"b", 1},         {"k", 1000},       {"kb", 1u << 10},
                 {"m", 1000000}, {"mb", 1u << 20}, {"g", 1000000000}, {"gb", 1u << 30}};
    char *unit;

    errno = 0;
    uint64_t n = strtoull(text, &unit, 10);
    /* An empty size, as from a variable that is not set, is 0 in Redis. */
    bool is_number = (*text >= '0' && *text <= '9' && errno == 0) || (has_unit && *text == '\0');

    for (size_t i = 0; is_number && i < (has_unit ? sizeof units / sizeof *units : 1); i++)
        if (strcasecmp(unit, units[i].name) == 0 && n <= UINT64_MAX / units[i].bytes)
            return n * units[i].bytes;
    launcher_fail("%s: expected a whole number%s", origin,
                  has_unit ? ", with an optional unit k, kb, m, mb, g or gb" : "");
}

/* Each of the choices is a word, or "word=translation". */
static const char *parse_choice(const char *text, const char *choices, const char *origin)
{
    struct text expected = {0};

    for (struct loom_slice rest = slice_of_text(choices); rest.len > 0;) {
        struct loom_slice ours = next_word(&rest), word = slice_cut(&ours, '=');

        if (ours.len == 0) ours = word;
        if (slice_is(word, text)) return launcher_format("%.*s", (int)ours.len, ours.data);
        text_add(&expected, "%s%.*s",
                 expected.used == 0 ? ""
                 : rest.len > 0     ? ", "
                                    : " or ",
                 (int)word.len, word.data);
    }
    launcher_fail("%s: expected %s", origin, launcher_string(&expected));
}

static const char *only_value(const struct directive *directive)
{
    if (directive->n_values == 1) return directive->values[0];
    launcher_fail("%s: expected one value, but found %zu", directive->origin, directive->n_values);
}

/* ---- directives with their own code ---------------------------------------------------------- */

static void apply_include(struct redis_config *config, struct directive *directive)
{
    redis_read_files(config, redis_path(config, only_value(directive)));
}

static void apply_dir(struct redis_config *config, struct directive *directive)
{
    if (*only_value(directive) == '\0')
        launcher_fail("%s: expected a directory", directive->origin);
    const char *path = redis_path(config, directive->values[0]), *real = realpath(path, NULL);

    config->dir = real != NULL ? real : path; /* Only the last dir must exist. */
}

static void apply_bind(struct redis_config *config, struct directive *directive)
{
    redis_split_value(directive);
    config->bind = *directive;
}

/* The first save replaces the default rules, and later ones add to it. */
static void apply_save(struct redis_config *config, struct directive *directive)
{
    redis_split_value(directive);
    bool is_off = directive->n_values == 1 && *directive->values[0] == '\0';

    if (is_off || !config->has_own_save) config->save = "";
    config->has_own_save = true;
    if (is_off) return;
    if (directive->n_values % 2 != 0)
        launcher_fail("%s: expected pairs of seconds and changes, or \"\"", directive->origin);
    for (size_t i = 0; i < directive->n_values; i++)
        config->save =
            launcher_format("%s%s%" PRIu64, config->save, *config->save ? " " : "",
                            parse_number(directive->values[i], false, directive->origin));
}

static void apply_shutdown(struct redis_config *config, struct directive *directive)
{
    redis_split_value(directive);
    for (size_t i = 0; i < directive->n_values; i++) {
        const char *mode = parse_choice(
            directive->values[i], "default save nosave now force safe failover", directive->origin);

        /* The node has one mode for both signals, and saving is the safer one. */
        if (strstr(mode, "save") != NULL && strcmp(config->save_at_signal, "save") != 0)
            config->save_at_signal = mode;
    }
}

static void apply_output_limit(struct redis_config *config, struct directive *directive)
{
    static const char *const keys[] = {"max", "soft_max", "soft_time"};
    const char *origin = directive->origin;

    (void)config;
    redis_split_value(directive);
    if (directive->n_values % 4 != 0)
        launcher_fail("%s: expected a class, a hard limit, a soft limit and seconds", origin);
    for (char **at = directive->values; at < directive->values + directive->n_values; at += 4) {
        const char *kind =
            parse_choice(at[0], "normal=output pubsub=subscriber replica slave=replica", origin);

        for (size_t i = 0; i < 3; i++) {
            uint64_t n = parse_number(at[i + 1], i < 2, origin);

            if (strcmp(kind, "replica") == 0) continue;
            settings_put(launcher_format("server.%s_buffer_%s", kind, keys[i]),
                         launcher_format("%" PRIu64 "%s", n, i < 2 ? "B" : "s"), origin);
        }
    }
}

static void apply_client_memory(struct redis_config *config, struct directive *directive)
{
    const char *value = only_value(directive);

    (void)config;
    if (strchr(value, '%') == NULL)
        value = launcher_format("%" PRIu64 "B", parse_number(value, true, directive->origin));
    settings_put("server.client_memory_max", value, directive->origin);
}

static void apply_slow_log(struct redis_config *config, struct directive *directive)
{
    const char *value = only_value(directive);
    uint64_t us = parse_number(value + (*value == '-'), false, directive->origin);

    (void)config;
    settings_put("server.slowlog_threshold",
                 *value == '-' ? "off" : launcher_format("%" PRIu64 "us", us), directive->origin);
}

/* An LRM policy may evict the same keys as its LRU counterpart, but in another order. */
static void apply_policy(struct redis_config *config, struct directive *directive)
{
    const char *policy = parse_choice(
        only_value(directive),
        "noeviction allkeys-lru allkeys-lfu allkeys-random allkeys-lrm=allkeys-lru volatile-lru "
        "volatile-lfu volatile-random volatile-lrm=volatile-lru volatile-ttl",
        directive->origin);

    (void)config;
    if (strcasecmp(policy, directive->values[0]) != 0)
        launcher_log("warning: %s: replaced with %s", directive->origin, policy);
    settings_put("eviction.policy", policy, directive->origin);
}

static void apply_databases(struct redis_config *config, struct directive *directive)
{
    uint64_t n = parse_number(only_value(directive), false, directive->origin);

    (void)config;
    if (n == 0) launcher_fail("%s: expected at least 1", directive->origin);
    settings_drop("launcher.lacks_databases");
    if (n <= DATABASES) return;
    launcher_log("warning: %s: LoomCache has only the databases 0 to %d. Clients cannot select "
                 "any other",
                 directive->origin, DATABASES - 1);
    settings_put("launcher.lacks_databases", "true", directive->origin);
}

/* Only the node knows the commands, so it checks the names (plugins/internal/acl/renames.h). */
static void apply_rename(struct redis_config *config, struct directive *directive)
{
    const char *earlier = settings_get("launcher.renames");

    (void)config;
    redis_split_value(directive);
    if (directive->n_values != 2)
        launcher_fail("%s: expected a command, and its new name or \"\"", directive->origin);
    if (strpbrk(directive->values[0], " =") != NULL || strchr(directive->values[1], ' ') != NULL)
        launcher_fail("%s: expected names without spaces, and no = in the first",
                      directive->origin);
    settings_put("launcher.renames",
                 launcher_format("%s%s%s=%s", earlier != NULL ? earlier : "",
                                 earlier != NULL ? " " : "", directive->values[0],
                                 directive->values[1]),
                 directive->origin);
}

/* Charts load the modules that come with Redis 8 and Valkey's bundle, whether they are used or not.
 * They only add commands and types, so neither a client nor an import can miss one silently. Any
 * other module might authenticate users, or change what a command does. */
static void apply_module(struct redis_config *config, struct directive *directive)
{
    static const char bundled[] = "rejson.so redisbloom.so redisearch.so redistimeseries.so "
                                  "libjson.so libvalkey_bloom.so libsearch.so";

    (void)config;
    redis_split_value(directive);
    const char *file = directive->n_values > 0 ? basename(directive->values[0]) : "";

    if (!lists_word(bundled, file))
        launcher_fail("%s: not supported by LoomCache. Redis modules do not load, but JSON and "
                      "Bloom filters are built in. Remove it if no client needs another module",
                      directive->origin);
    launcher_log("warning: %s: %s is not loaded. JSON.* and BF.* are built in, and the other "
                 "commands of modules are unknown",
                 directive->origin, file);
}

/* ---- the tables ------------------------------------------------------------------------------ */

struct rule {
    const char *names;   /* The name and its aliases, separated by spaces. */
    const char *setting; /* The node's setting, or NULL if `field` receives the value. */
    enum redis_type type;
    const char *form; /* The unit of a number, or the choices. */
    uint64_t max;     /* If not 0, a larger number is lowered to this, with a warning. */
    size_t field;     /* The offset of a string in struct redis_config. */
    void (*apply)(struct redis_config *config, struct directive *directive);
};
#define FIELD(name) .field = offsetof(struct redis_config, name)

static const struct rule rules[] = {
    {"include", .apply = apply_include},
    {"dir", .apply = apply_dir},
    {"bind", .apply = apply_bind},
    {"save", .apply = apply_save},
    {"user", .apply = redis_add_user},
    {"shutdown-on-sigterm shutdown-on-sigint", .apply = apply_shutdown},
    {"client-output-buffer-limit", .apply = apply_output_limit},
    {"maxmemory-clients", .apply = apply_client_memory},
    {"slowlog-log-slower-than commandlog-execution-slower-than", .apply = apply_slow_log},
    {"maxmemory-policy", .apply = apply_policy},
    {"databases", .apply = apply_databases},
    {"rename-command", .apply = apply_rename},
    {"loadmodule", .apply = apply_module},

    {"dbfilename", FIELD(dbfilename)},
    {"appendfilename", FIELD(appendfilename)},
    {"appenddirname", FIELD(appenddirname)},
    {"appendonly", .type = REDIS_BOOL, FIELD(appendonly)},
    {"aof-load-truncated", .type = REDIS_BOOL, FIELD(aof_load_truncated)},
    {"daemonize", .type = REDIS_BOOL, FIELD(daemonize)},
    {"supervised", .type = REDIS_CHOICE, "no auto systemd upstart=no", FIELD(supervised)},
    {"protected-mode", .type = REDIS_BOOL, FIELD(protected_mode)},
    {"requirepass", FIELD(requirepass)},
    {"unixsocketperm", .type = REDIS_NUMBER, "", FIELD(unixsocketperm)},

    {"port", .setting = "server.port", REDIS_NUMBER, ""},
    {"unixsocket", .setting = "server.admin_socket"},
    {"tcp-backlog", .setting = "server.backlog", REDIS_NUMBER, "", 65535},
    {"tcp-keepalive", .setting = "server.tcp_keepalive", REDIS_NUMBER, "s", 86400},
    {"timeout", .setting = "server.idle_timeout", REDIS_NUMBER, "s", 30 * 86400},
    {"maxclients", .setting = "server.max_clients", REDIS_NUMBER, "", 1000000},
    {"client-query-buffer-limit", .setting = "server.query_buffer_max", REDIS_SIZE, "B"},
    {"proto-max-bulk-len", .setting = "server.bulk_max", REDIS_SIZE, "B", 512u << 20},
    {"notify-keyspace-events", .setting = "server.keyspace_events"},
    {"busy-reply-threshold lua-time-limit", .setting = "server.script_busy_after", REDIS_NUMBER,
     "ms", 86400000},
    {"slowlog-max-len commandlog-slow-execution-max-len", .setting = "server.slowlog_len",
     REDIS_NUMBER, "", 100000},
    {"latency-monitor-threshold", .setting = "server.latency_threshold", REDIS_NUMBER, "ms",
     86400000},
    {"availability-zone", .setting = "node.zone"},
    {"maxmemory", .setting = "storage.max_memory", REDIS_SIZE, "B"},
    {"activedefrag", .setting = "storage.compact", REDIS_BOOL},
    {"appendfsync", .setting = "persistence.sync", REDIS_CHOICE,
     "always everysec=interval no=never"},
    {"tracking-table-max-keys", .setting = "tracking.max_keys", REDIS_NUMBER, "", UINT32_MAX},
    {"aclfile", .setting = "acl.file"},
    {"acl-pubsub-default", .setting = "acl.pubsub_default", REDIS_CHOICE,
     "resetchannels allchannels"},
    {"acllog-max-len", .setting = "acl.log_max", REDIS_NUMBER, "", 100000},
    {"loglevel", .setting = "log.level", REDIS_CHOICE,
     "debug verbose=info notice=info warning=warn nothing=error"},
    {"logfile", .setting = "log.file"},
    {"log-format", .setting = "log.format", REDIS_CHOICE, "legacy=text logfmt=text json"},
    {"pidfile", .setting = "launcher.pid_file"},
    {"enable-debug-command", .setting = "launcher.debug", REDIS_CHOICE, "no yes local"},
    {"enable-module-command", .setting = "launcher.module", REDIS_CHOICE, "no yes local"},
    {"enable-protected-configs", .setting = "server.enable_protected_configs", REDIS_CHOICE,
     "no yes local"},

    {"tls-port", .setting = "tls.port", REDIS_NUMBER, ""},
    {"tls-cert-file", .setting = "tls.cert_file"},
    {"tls-key-file", .setting = "tls.key_file"},
    {"tls-key-file-pass", .setting = "tls.key_password"},
    {"tls-ca-cert-file", .setting = "tls.ca_file"},
    {"tls-auth-clients", .setting = "tls.auth_clients", REDIS_CHOICE, "yes no optional"},
    {"tls-auth-clients-user", .setting = "tls.auth_clients_user", REDIS_CHOICE, "off CN"},
    {"tls-protocols", .setting = "tls.protocols"},
    {"tls-ciphers", .setting = "tls.ciphers"},
    {"tls-ciphersuites", .setting = "tls.ciphersuites"},
    {"tls-prefer-server-ciphers", .setting = "tls.prefer_server_ciphers", REDIS_BOOL},
    {"tls-cluster", .setting = "tls.migrate",
     REDIS_BOOL}, /* Without a cluster, it affects only MIGRATE. */
    {"tls-client-cert-file", .setting = "tls.peer_cert_file"},
    {"tls-client-key-file", .setting = "tls.peer_key_file"},
};

#define USE_CLUSTER "Remove it, or run a LoomCache cluster (docs/guides/cluster.md)"

static const struct refusal {
    const char *names;
    const char *harmless; /* The values that ask for nothing, separated by commas, or NULL. */
    const char *remedy;
} refusals[] = {
    {"replicaof slaveof", "no one,", "To copy the data of a server, use loomctl import --from"},
    {"import-mode", "no", "To copy the data of a server, use loomctl import --from"},
    {"min-replicas-to-write min-slaves-to-write", "0", USE_CLUSTER},
    {"cluster-enabled", "no", USE_CLUSTER},
    {"sentinel", NULL, "A LoomCache cluster fails over without Sentinel (docs/guides/cluster.md)"},
    {"unixsocketgroup", "", "Give the socket's directory that group and the setgid bit instead"},
    {"tls-ca-cert-dir", "", "Put the certificates into one file, and name it in tls-ca-cert-file"},
    {"tls-client-key-file-pass", "", "Give both keys the password in tls-key-file-pass"},
    {"locale-collate", "C,C.UTF-8,C.utf8,POSIX,", "SORT ALPHA always compares bytes"},
    {"client-default-resp", "2", "Let the clients send HELLO 3"},
    {"lua-enable-insecure-api lua-enable-deprecated-api", "no", "Remove it"},
    {"preload-file", "", "Load the file with loomctl import"},
    {"tls-alt-cert-file tls-alt-key-file tls-alt-key-file-pass tls-expected-peer-name tls-groups",
     "", "Remove it"},
    {"gopher-enabled", "no", "Remove it"},
    {"rdma-port socket-mark-id", "0", "Remove it"},
};

/* ---- applying a directive -------------------------------------------------------------------- */

static const char *translate_value(const struct rule *rule, const struct directive *directive)
{
    if (rule->type == REDIS_LIST) return "";
    const char *value = only_value(directive), *origin = directive->origin;

    if (rule->type == REDIS_TEXT) return value;
    if (rule->type == REDIS_BOOL) return parse_choice(value, "yes no", origin);
    if (rule->type == REDIS_CHOICE) return parse_choice(value, rule->form, origin);
    uint64_t n = parse_number(value + (rule->type == REDIS_SIGNED && *value == '-'),
                              rule->type != REDIS_NUMBER, origin);

    if (rule->max != 0 && n > rule->max) {
        launcher_log("warning: %s: lowered to the maximum of %" PRIu64, origin, rule->max);
        n = rule->max;
    }
    return launcher_format("%" PRIu64 "%s", n, n != 0 ? rule->form : "");
}

static void check_harmless(const struct refusal *refusal, const struct directive *directive)
{
    struct text joined = {0};

    for (size_t i = 0; i < directive->n_values; i++)
        text_add(&joined, "%s%s", i > 0 ? " " : "", directive->values[i]);
    const char *value = launcher_format(",%s,", launcher_string(&joined));

    if (refusal->harmless == NULL || directive->n_values == 0 ||
        strcasestr(launcher_format(",%s,", refusal->harmless), value) == NULL)
        launcher_fail("%s: not supported by LoomCache. %s", directive->origin, refusal->remedy);
}

static void suggest_among(const char *names, const char *name, char *best, size_t capacity)
{
    for (struct loom_slice rest = slice_of_text(names); rest.len > 0;) {
        struct loom_slice word = next_word(&rest);

        bytes_suggest(name, launcher_format("%.*s", (int)word.len, word.data), best, capacity);
    }
}

static void fail_unknown(const struct directive *directive)
{
    char best[64] = "";

    if (strchr(directive->name, '=') != NULL)
        launcher_fail("%s: expected a space in place of =", directive->origin);
    for (size_t i = 0; i < sizeof rules / sizeof *rules; i++)
        suggest_among(rules[i].names, directive->name, best, sizeof best);
    for (size_t i = 0; i < sizeof refusals / sizeof *refusals; i++)
        suggest_among(refusals[i].names, directive->name, best, sizeof best);
    for (int type = 0; type < REDIS_TYPES; type++)
        if (redis_ignored[type] != NULL)
            suggest_among(redis_ignored[type], directive->name, best, sizeof best);
    launcher_fail("%s: unknown directive%s%s%s", directive->origin, DID_YOU_MEAN(best));
}

static bool ignore_directive(struct redis_config *config, const struct directive *directive)
{
    for (int type = 0; type < REDIS_TYPES; type++) {
        if (redis_ignored[type] == NULL || !lists_word(redis_ignored[type], directive->name))
            continue;
        /* A malformed value may be the beginning of another directive. */
        translate_value(&(struct rule){.type = (enum redis_type)type, .form = ""}, directive);
        if (config->ignored.used == 0 || !lists_word(config->ignored.at, directive->name))
            text_add(&config->ignored, " %s", directive->name);
        return true;
    }
    return false;
}

void redis_apply(struct redis_config *config, struct directive *directive)
{
    for (const struct rule *rule = rules; rule < rules + sizeof rules / sizeof *rules; rule++) {
        if (!lists_word(rule->names, directive->name)) continue;
        if (rule->apply != NULL) {
            rule->apply(config, directive);
            return;
        }
        const char *value = translate_value(rule, directive);

        if (rule->setting != NULL) settings_put(rule->setting, value, directive->origin);
        else memcpy((char *)config + rule->field, &value, sizeof value);
        return;
    }
    for (size_t i = 0; i < sizeof refusals / sizeof *refusals; i++) {
        if (!lists_word(refusals[i].names, directive->name)) continue;
        check_harmless(&refusals[i], directive);
        return;
    }
    if (!ignore_directive(config, directive)) fail_unknown(directive);
}
