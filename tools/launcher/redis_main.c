/* This file is the front end for redis-server and valkey-server (see redis.h). */
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/base/version.h"
#include "core/server/server.h"
#include "tools/launcher/redis.h"

#define GUIDE "docs/guides/migrating-from-redis.md"
#define DEFAULT "the default configuration"
/* The image sets this variable, because the official images turn protected mode off. */
#define ALLOW_OPEN "LOOMCACHE_SERVER_ALLOW_OPEN"
#define RENAMES_OMITTED "rename-command is omitted. Deny these commands with ACL rules instead."

static void answer_simple_option(const char *arg)
{
    if (strcmp(arg, "-v") == 0 || strcmp(arg, "--version") == 0) {
        printf("Redis server v=%s loomcache=%s (%s)\n", SERVER_REDIS_VERSION, LOOM_VERSION,
               version_commit);
        launcher_finish();
    }
    if (strcmp(arg, "-h") != 0 && strcmp(arg, "--help") != 0) return;
    puts("Usage: redis-server [FILE] [--DIRECTIVE VALUE...]... [-]\n\n"
         "Starts LoomCache with the configuration of Redis or Valkey, and imports their data at\n"
         "the first start. See " GUIDE ".\n\n"
         "  FILE          read this redis.conf\n"
         "  -             read directives from standard input, after the file\n"
         "  --print-ini   print the translation as an INI file, and start nothing\n"
         "  --version     print the version\n\n"
         "The variables REDIS_ARGS and VALKEY_EXTRA_FLAGS can hold further options.");
    launcher_finish();
}

static void set_defaults(struct redis_config *config)
{
    static char any_ipv4[] = "*", any_ipv6[] = "-::*", *addresses[] = {any_ipv4, any_ipv6};
    static const char *const defaults[][2] = {
        {"server.port", "6379"},           {"storage.max_memory", "0"},
        {"eviction.policy", "noeviction"}, {"persistence.sync", "interval"},
        {"tls.auth_clients", "yes"},       {"health.port", "0"},
        {"exporter.plugins", ""},          {"storage.track_access", "true"}};
    const char *allow_open = getenv(ALLOW_OPEN);

    *config = (struct redis_config){
        .dir = getcwd(NULL, 0),
        .dbfilename = "dump.rdb",
        .appendfilename = "appendonly.aof",
        .appenddirname = "appendonlydir",
        .appendonly = "no",
        .aof_load_truncated = "yes",
        .daemonize = "no",
        .protected_mode = allow_open != NULL && strcmp(allow_open, "true") == 0 ? "no" : "yes",
        .supervised = "no",
        .requirepass = "",
        .unixsocketperm = "0",
        .save = "3600 1 300 100 60 10000",
        .save_at_signal = "default",
        .bind = {DEFAULT, "bind", addresses, 2}};
    if (config->dir == NULL)
        launcher_fail("cannot find the working directory: %s", strerror(errno));
    unsetenv(ALLOW_OPEN); /* It would override protected-mode yes. */
    for (size_t i = 0; i < sizeof defaults / sizeof *defaults; i++)
        settings_put(defaults[i][0], defaults[i][1], DEFAULT);
}

/* read_variable() reads options from the environment. As in the images that have such a variable,
 * it is split at whitespace, and quotes are ordinary characters. */
static void read_variable(struct redis_config *config, const char *name, char **argv, size_t argc)
{
    char *value = getenv(name);
    struct text buffer = {0};

    if (value == NULL) return;
    char *rest = launcher_format("%s", value);

    explicit_bzero(value, strlen(value));
    unsetenv(name);
    for (char *word; (word = strsep(&rest, " \t\n")) != NULL;)
        if (*word != '\0') text_add_bytes(&buffer, &word, sizeof word);
    size_t n = buffer.used / sizeof(char *);
    char **words = (void *)launcher_string(&buffer);

    /* A command such as sh -c 'redis-server $REDIS_ARGS' has passed the options already. */
    for (size_t first = 0; first + n <= argc; first++) {
        size_t n_equal = 0;

        while (n_equal < n && strcmp(words[n_equal], argv[first + n_equal]) == 0) n_equal++;
        if (n_equal == n) return;
    }
    redis_read_options(config, words, n, name);
}

static void read_sources(struct redis_config *config, char **argv, size_t argc)
{
    size_t first = 0, end = argc;

    if (argc > 0 && *argv[0] != '-') redis_read_files(config, argv[first++]);
    else if (argc > 0 && strcmp(argv[0], "-") == 0) first++;
    if (end > first && strcmp(argv[end - 1], "-") == 0) end--;
    if (end < argc || (first > 0 && *argv[0] == '-')) redis_read_file(config, "-");
    redis_read_options(config, argv + first, end - first, "command line");
    read_variable(config, "REDIS_ARGS", argv, argc);
    read_variable(config, "VALKEY_EXTRA_FLAGS", argv, argc);
}

/* Redis resolves these paths in its last dir. */
static void resolve_paths(const struct redis_config *config)
{
    static const char *const paths[] = {"acl.file",         "log.file",    "tls.cert_file",
                                        "tls.key_file",     "tls.ca_file", "tls.peer_cert_file",
                                        "tls.peer_key_file"};

    for (size_t i = 0; i < sizeof paths / sizeof *paths; i++) {
        const char *path = settings_get(paths[i]);

        if (path != NULL && *path != '/') settings_put(paths[i], redis_path(config, path), "dir");
    }
}

/* Other variables of LoomCache override the translation, but these would hide the data. */
static void refuse_overrides(void)
{
    static const char *const names[] = {
        "LOOMCACHE_PERSISTENCE_DIR", "LOOMCACHE_SERVER_PERSISTENCE_ENABLED",
        "LOOMCACHE_CLUSTER_ENABLED", "LOOMCACHE_NODES", "LOOMCACHE_SEEDS"};

    for (size_t i = 0; i < sizeof names / sizeof *names; i++)
        if (getenv(names[i]) != NULL)
            launcher_fail(
                "cannot start: %s conflicts with the directives dir, save and appendonly. "
                "Remove the variable, or run loomcache itself with the output of --print-ini",
                names[i]);
}

static void translate_persistence(const struct redis_config *config)
{
    bool is_wanted = *config->save != '\0' || strcmp(config->appendonly, "yes") == 0 ||
                     strcmp(config->save_at_signal, "save") == 0;

    /* Redis loads its data even if it saves none. A node can load only from a data directory. */
    if (!is_wanted && !redis_has_data(config)) {
        settings_drop("persistence.");
        return;
    }
    if (!is_wanted)
        launcher_log("warning: persistence stays on despite save \"\", because %s has data. To run "
                     "in memory only, use an empty dir",
                     config->dir);
    settings_put("server.persistence_enabled", "true", "save");
    settings_put("persistence.dir", redis_path(config, REDIS_DATA_DIR), "dir");
}

static void translate_process(const struct redis_config *config)
{
    bool is_supervised = strcmp(config->supervised, "no") != 0 && getenv("NOTIFY_SOCKET") != NULL;

    settings_put("acl.storage", "config", "user");
    settings_put("launcher.save", config->save, "save");
    settings_put("launcher.appendonly", config->appendonly, "appendonly");
    settings_put("launcher.save_at_signal", config->save_at_signal, "shutdown-on-sigterm");
    settings_put("launcher.dbfilename", config->dbfilename, "dbfilename");
    settings_put("launcher.appendfilename", config->appendfilename, "appendfilename");
    settings_put("launcher.appenddirname", config->appenddirname, "appenddirname");
    if (strcmp(config->daemonize, "no") == 0 || is_supervised) return;
    settings_put("launcher.daemonize", "true", "daemonize");
    if (settings_get("launcher.pid_file") == NULL)
        settings_put("launcher.pid_file", "/var/run/redis.pid", "daemonize");
}

static void print_ini(void)
{
    puts("# loomcache does not import the files of Redis. Start the launcher once, or use loomctl "
         "import.");
    if (settings_get("tls.key_password") != NULL)
        puts("# tls.key_password is omitted. Set tls.key_password_file.");
    if (settings_get("launcher.renames") != NULL) {
        puts("# " RENAMES_OMITTED);
        launcher_log("warning: " RENAMES_OMITTED);
    }
    settings_drop("tls.key_password");
    settings_drop("launcher.");
    fputs(settings_render(), stdout);
    launcher_finish();
}

void redis_main(int argc, char **argv)
{
    static struct redis_config config;
    size_t n_args = 0;

    if (argc > 0) answer_simple_option(argv[0]);
    for (int i = 0; i < argc; i++)
        if (strcmp(argv[i], "--print-ini") != 0) argv[n_args++] = argv[i];
    bool only_prints = n_args < (size_t)argc;

    refuse_overrides();
    set_defaults(&config);
    read_sources(&config, argv, n_args);
    if (config.ignored.used > 0)
        launcher_log("warning: these directives have no effect on LoomCache:%s", config.ignored.at);
    resolve_paths(&config);
    redis_translate_access(&config, only_prints);
    translate_persistence(&config);
    if (only_prints) print_ini();
    translate_process(&config);
    if (chdir(config.dir) != 0)
        launcher_fail("cannot change to dir %s: %s", config.dir, strerror(errno));
    settings_put("launcher.format", redis_find_format(&config), DEFAULT);
    const char *ini_path = node_check(), *log_file = settings_get("log.file");

    redis_prepare_data(&config);
    /* Redis logs to standard output, where programs wait for "Ready to accept connections". */
    if ((log_file == NULL || *log_file == '\0') && settings_get("launcher.daemonize") == NULL)
        dup2(STDOUT_FILENO, STDERR_FILENO);
    node_execute(ini_path);
}
