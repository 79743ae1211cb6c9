/* This file is the front end for memcached. It translates the command line to a node that has only
 * the port of the memcached protocol. */
#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <grp.h>
#include <inttypes.h>
#include <limits.h>
#include <pwd.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/base/version.h"
#include "tools/launcher/redis.h"

#define MEMCACHED_GUIDE "docs/guides/memcached.md"
#define MEMCACHED_VERSION "1.6.18" /* The protocol plugin reports the same. */
#define MEMCACHED_DEFAULT "the default configuration"
#define USE_INI "Remove the option, or run loomcache itself with the output of --print-ini"
#define PRINT_INI 1

static const char memcached_usage[] =
    "Usage: memcached [OPTION...]\n\n"
    "Starts LoomCache with the options of memcached. See " MEMCACHED_GUIDE ".\n\n"
    "  -p, --port=PORT             the TCP port (default 11211)\n"
    "  -l, --listen=ADDRESSES      the addresses to listen on (default: all)\n"
    "  -s, --unix-socket=FILE      listen on this Unix socket instead of a port\n"
    "  -a, --unix-mask=MODE        the octal file mode of that socket (default 0700)\n"
    "  -m, --memory-limit=MIB      the memory for items (default 64)\n"
    "  -M, --disable-evictions     refuse writes when the memory is full\n"
    "  -I, --max-item-size=SIZE    the size limit of an item (default 1m)\n"
    "  -c, --conn-limit=N          the maximum number of connections (default 1024)\n"
    "  -t, --threads=N             the number of threads (default 4)\n"
    "  -u, --user=USER             run as this user, if started as root\n"
    "  -d, --daemon                run in the background\n"
    "  -P, --pidfile=FILE          write the process id to this file\n"
    "  -Y, --auth-file=FILE        require a login with one of the lines USER:PASSWORD\n"
    "  -S, --enable-sasl           the same, with the file that MEMCACHED_SASL_PWDB names\n"
    "  -F, --disable-flush-all     refuse flush_all\n"
    "  -X, --disable-dumping       refuse to list the keys\n"
    "  -v, --verbose               log debug messages, if given twice\n"
    "  -V, --version               print the version\n"
    "  --print-ini                 print the translation as an INI file, and start nothing";

/* The letter D has no long form. */
static const struct option memcached_options[] = {
    /* clang-format off */
    {"port", 1, NULL, 'p'}, {"udp-port", 1, NULL, 'U'}, {"unix-socket", 1, NULL, 's'},
    {"unix-mask", 1, NULL, 'a'}, {"enable-shutdown", 0, NULL, 'A'}, {"listen", 1, NULL, 'l'},
    {"daemon", 0, NULL, 'd'}, {"enable-coredumps", 0, NULL, 'r'}, {"user", 1, NULL, 'u'},
    {"memory-limit", 1, NULL, 'm'}, {"disable-evictions", 0, NULL, 'M'},
    {"conn-limit", 1, NULL, 'c'}, {"lock-memory", 0, NULL, 'k'}, {"verbose", 2, NULL, 'v'},
    {"help", 0, NULL, 'h'}, {"version", 0, NULL, 'V'}, {"pidfile", 1, NULL, 'P'},
    {"slab-growth-factor", 1, NULL, 'f'}, {"slab-min-size", 1, NULL, 'n'},
    {"enable-largepages", 0, NULL, 'L'}, {"threads", 1, NULL, 't'},
    {"max-reqs-per-event", 1, NULL, 'R'}, {"disable-cas", 0, NULL, 'C'},
    {"listen-backlog", 1, NULL, 'b'}, {"protocol", 1, NULL, 'B'}, {"max-item-size", 1, NULL, 'I'},
    {"enable-sasl", 0, NULL, 'S'}, {"disable-flush-all", 0, NULL, 'F'},
    {"disable-dumping", 0, NULL, 'X'}, {"disable-watch", 0, NULL, 'W'}, {"auth-file", 1, NULL, 'Y'},
    {"memory-file", 1, NULL, 'e'}, {"enable-ssl", 0, NULL, 'Z'}, {"extended", 1, NULL, 'o'},
    {"napi-ids", 1, NULL, 'N'}, {"print-ini", 0, NULL, PRINT_INI}, {0}
    /* clang-format on */
};
#define MEMCACHED_LETTERS ":p:U:s:a:Al:dru:m:Mc:kvhVP:f:n:LD:t:R:Cb:B:I:SFXWY:e:Zo:N:"

/* The words of -o that begin like these, with or without "no_", only tune memcached. */
static const char *const tuning_prefixes[] = {"modern",
                                              "maxconns_fast",
                                              "hash",
                                              "tail_repair_time",
                                              "lru_",
                                              "slab_",
                                              "hot_",
                                              "warm_",
                                              "temporary_",
                                              "track_sizes",
                                              "read_buf_mem_",
                                              "resp_obj_mem_",
                                              "watcher_logbuf_",
                                              "worker_logbuf_",
                                              "chunked_items",
                                              "inline_ascii_resp"};

struct memcached_config {
    const char *user, *logins_file;
    const char *listen_port; /* The port in the addresses of -l: "" if they have none. */
    struct text addresses, ignored;
    uint64_t memory_mib;
    unsigned verbosity;
    bool refuses_flush, refuses_lists, only_prints;
};

/* ---- options --------------------------------------------------------------------------------- */

/* read_number() accepts a suffix from `units`, and stores it in lower case in *ret_unit. */
static uint64_t read_number(const char *value, const char *origin, const char *units,
                            char *ret_unit)
{
    size_t n_digits = strspn(value, "0123456789");
    const char *unit = value + n_digits;

    if (n_digits == 0 || n_digits > 10 || strlen(unit) > 1 || strchr(units, *unit) == NULL)
        launcher_fail("%s: invalid value \"%s\": expected a number. See --help", origin, value);
    if (ret_unit != NULL) *ret_unit = (char)(*unit | 0x20);
    return strtoull(value, NULL, 10);
}

static void put_number(const char *name, const char *value, const char *unit, const char *origin)
{
    settings_put(name, launcher_format("%" PRIu64 "%s", read_number(value, origin, "", NULL), unit),
                 origin);
}

static void read_item_size(const char *value)
{
    char unit;
    uint64_t size = read_number(value, "-I", "kKmM", &unit);

    settings_put("protocol.memcached.max_item_size",
                 launcher_format("%" PRIu64 "%s", size,
                                 unit == 'k'   ? "KiB"
                                 : unit == 'm' ? "MiB"
                                               : "B"),
                 "-I");
}

/* An address is HOST, HOST:PORT or [HOST]:PORT. Debian lists ::1 even on a machine without it. */
static void read_addresses(struct memcached_config *config, char *list)
{
    for (char *host; (host = strsep(&list, ",")) != NULL;) {
        char *colon = strrchr(host, ':');
        bool has_port =
            colon != NULL && (*host == '[' ? colon[-1] == ']' : colon == strchr(host, ':'));
        const char *port = has_port ? colon + 1 : "";

        if (has_port) *colon = '\0';
        if (*host == '[') *strchrnul(++host, ']') = '\0';
        if (config->listen_port != NULL && strcmp(config->listen_port, port) != 0)
            launcher_fail("-l: the addresses have different ports, but a node uses one for all");
        config->listen_port = port;
        const char *address = strcmp(host, "localhost") == 0
                                  ? host
                                  : machine_resolve(strcmp(host, "::1") == 0 ? "-::1" : host, "-l");

        if (address != NULL)
            text_add(&config->addresses, "%s%s", config->addresses.used > 0 ? "," : "", address);
    }
}

static void read_extended(struct memcached_config *config, char *list)
{
    for (char *value; (value = strsep(&list, ",")) != NULL;) {
        const char *word = strsep(&value, "=");
        struct loom_slice name = slice_of_text(word);
        bool is_tuning = false;

        if (strcmp(word, "idle_timeout") == 0) {
            put_number("server.idle_timeout", value != NULL ? value : "", "s", "-o idle_timeout");
            continue;
        }
        slice_take(&name, "no_");
        for (size_t i = 0; i < sizeof tuning_prefixes / sizeof *tuning_prefixes; i++)
            is_tuning |= slice_begins(name, tuning_prefixes[i]);
        if (!is_tuning) launcher_fail("-o %s: unsupported option. " USE_INI, word);
        text_add(&config->ignored, " -o %s", word);
    }
}

static void read_option(struct memcached_config *config, int letter, char *value)
{
    const char *origin = launcher_format("-%c", letter);

    switch (letter) {
    case 'p': put_number("protocol.memcached.port", value, "", origin); break;
    case 'c': put_number("server.max_clients", value, "", origin); break;
    case 't': put_number("server.threads", value, "", origin); break;
    case 'm': config->memory_mib = read_number(value, origin, "mM", NULL); break;
    case 'M': settings_put("eviction.policy", "noeviction", origin); break;
    case 'I': read_item_size(value); break;
    case 'l': read_addresses(config, value); break;
    case 'o': read_extended(config, value); break;
    case 'd': settings_put("launcher.daemonize", "true", origin); break;
    case 'P': settings_put("launcher.pid_file", value, origin); break;
    case 'u': config->user = value; break;
    case 'v': config->verbosity++; break;
    case 'F': config->refuses_flush = true; break;
    case 'X': config->refuses_lists = true; break;
    case 's': settings_put("protocol.memcached.socket", value, origin); break;
    case 'a': settings_put("protocol.memcached.socket_mode", value, origin); break;
    case 'Y': config->logins_file = value; break;
    case 'S':
        if ((config->logins_file = getenv("MEMCACHED_SASL_PWDB")) != NULL) break;
        launcher_fail("-S: cannot read the users of Cyrus SASL. Set MEMCACHED_SASL_PWDB to a file "
                      "with lines USER:PASSWORD");
    case 'U':
        if (read_number(value, origin, "", NULL) == 0) break;
        launcher_fail("-U: UDP is not supported. Use -U 0, and let the clients use TCP");
    case 'B':
        if (strcmp(value, "auto") == 0) break;
        launcher_fail(
            "-B: the port always accepts the text and the binary protocol. Remove the option");
    case 'Z': launcher_fail("-Z: TLS needs a section [tls]. " USE_INI);
    case 'e': launcher_fail("-e: a warm restart needs server.persistence_enabled. " USE_INI);
    case 'V':
    case 'h':
        printf("memcached " MEMCACHED_VERSION " loomcache=%s (%s)\n", LOOM_VERSION, version_commit);
        if (letter == 'h') puts(memcached_usage);
        launcher_finish();
    case PRINT_INI: config->only_prints = true; break;
    default: text_add(&config->ignored, " %s", origin);
    }
}

static void read_command_line(struct memcached_config *config, int argc, char **argv)
{
    opterr = 0;
    for (int letter;
         (letter = getopt_long(argc, argv, MEMCACHED_LETTERS, memcached_options, NULL)) != -1;) {
        if (letter == '?' || letter == ':')
            launcher_fail("%s: %s. See --help",
                          optopt > ' ' ? launcher_format("-%c", optopt) : argv[optind - 1],
                          letter == ':' ? "the option needs a value" : "unknown option");
        /* Many manifests pass "-m 64" as one argument. */
        read_option(config, letter, optarg != NULL ? optarg + strspn(optarg, " ") : NULL);
    }
    /* memcached ignores other arguments, and some Compose files repeat its name. */
    for (int i = optind; i < argc; i++) text_add(&config->ignored, " %s", argv[i]);
    if (config->memory_mib == 0) launcher_fail("-m: invalid value: expected at least 1");
    if (config->ignored.used > 0)
        launcher_log("warning: these options have no effect on LoomCache:%s",
                     launcher_string(&config->ignored));
}

/* ---- users ----------------------------------------------------------------------------------- */

static void add_login(const struct memcached_config *config, char *name, char *password_rule,
                      const char *origin)
{
    static char on[] = "on", keys[] = "~*", commands[] = "+@all", no_flush[] = "-flushdb",
                no_scan[] = "-scan";
    char *values[7] = {name, on, password_rule, keys, commands};
    size_t n = 5;

    if (settings_get(launcher_format("users.%s", name)) != NULL) return; /* The first line wins. */
    if (config->refuses_flush) values[n++] = no_flush;
    if (config->refuses_lists) values[n++] = no_scan;
    redis_add_user(NULL, &(struct directive){origin, "user", values, n});
}

static void read_logins(const struct memcached_config *config)
{
    const char *path = config->logins_file;
    char host[HOST_NAME_MAX + 1] = "";
    int fd = open(path, O_RDONLY | O_CLOEXEC), number = 0;
    bool has_login = false;

    if (fd < 0) launcher_fail("cannot open %s: %s", path, strerror(errno));
    gethostname(host, sizeof host - 1);
    for (char *rest = launcher_read(fd, path), *line; (line = strsep(&rest, "\n")) != NULL;) {
        const char *origin = launcher_format("%s:%d", path, ++number);

        if (*(line = strsep(&line, "\r")) == '\0') continue;
        char *name = strsep(&line, ":"), *realm = strrchr(name, '@');

        if (line == NULL || *line == '\0') launcher_fail("%s: expected USER:PASSWORD", origin);
        add_login(config, name, launcher_format(">%s", line), origin);
        has_login = true;
        /* Cyrus SASL appends the host name to a name without a realm. */
        if (realm == NULL || strcmp(realm + 1, host) != 0) continue;
        *realm = '\0';
        add_login(config, name, launcher_format(">%s", line), origin);
    }
    if (!has_login) launcher_fail("%s: expected at least one line USER:PASSWORD", path);
    if (settings_get("users.default") == NULL) settings_put("users.default", "off", path);
}

static void translate_clients(struct memcached_config *config)
{
    if (settings_get("protocol.memcached.socket") != NULL) {
        settings_put("protocol.memcached.port", "0", "-s");
    } else if (config->listen_port != NULL) {
        if (config->addresses.used == 0)
            launcher_fail("-l: this machine has none of the addresses");
        if (*config->listen_port != '\0')
            put_number("protocol.memcached.port", config->listen_port, "", "-l");
        settings_put("server.bind", launcher_string(&config->addresses), "-l");
    }
    if (config->logins_file != NULL) {
        read_logins(config);
        return;
    }
    settings_put("server.allow_open", "true", MEMCACHED_DEFAULT);
    if (config->refuses_flush || config->refuses_lists)
        settings_put("users.default",
                     launcher_format("on nopass ~* +@all%s%s",
                                     config->refuses_flush ? " -flushdb" : "",
                                     config->refuses_lists ? " -scan" : ""),
                     config->refuses_flush ? "-F" : "-X");
    if (getenv("MEMCACHED_PASSWORD") != NULL || getenv("MEMCACHED_PASSWORD_FILE") != NULL)
        launcher_log("warning: clients need no password, because only Bitnami's image reads "
                     "MEMCACHED_PASSWORD and MEMCACHED_PASSWORD_FILE. Use -Y instead");
}

static void become_user(const char *name)
{
    if (name == NULL || (getuid() != 0 && geteuid() != 0)) return;
    /* cppcheck-suppress getpwnamCalled */
    const struct passwd *user = getpwnam(name);

    if (user == NULL) launcher_fail("-u: the user %s does not exist", name);
    if (user->pw_uid == 0) return;
    if (setgroups(0, NULL) != 0 || setgid(user->pw_gid) != 0 || setuid(user->pw_uid) != 0)
        launcher_fail("-u: cannot become the user %s: %s", name, strerror(errno));
}

/* ---- the front end --------------------------------------------------------------------------- */

void memcached_main(int argc, char **argv)
{
    /* The node reads the section [launcher] only if it has the key save. */
    static const char *const defaults[][2] = {{"server.bind", "*"},
                                              {"server.port", "0"},
                                              {"server.max_clients", "1024"},
                                              {"server.threads", "4"},
                                              {"protocol.memcached.port", "11211"},
                                              {"protocol.memcached.database", "0"},
                                              {"health.port", "0"},
                                              {"exporter.plugins", ""},
                                              {"launcher.save", ""}};
    static struct memcached_config config = {.memory_mib = 64};

    for (size_t i = 0; i < sizeof defaults / sizeof *defaults; i++)
        settings_put(defaults[i][0], defaults[i][1], MEMCACHED_DEFAULT);
    read_command_line(&config, argc + 1, argv - 1); /* getopt_long() skips the program's name. */
    settings_put("storage.max_memory", launcher_format("%" PRIu64 "MiB", config.memory_mib), "-m");
    if (config.verbosity > 1) settings_put("log.level", "debug", "-v");
    translate_clients(&config);
    if (config.only_prints) {
        settings_drop("launcher.");
        fputs(settings_render(), stdout);
        launcher_finish();
    }
    become_user(config.user);
    node_execute(node_check());
}
