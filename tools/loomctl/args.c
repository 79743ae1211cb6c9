/* Options may come before or after the command, and "--" ends them. */
#include "tools/loomctl/args.h"

#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/bytes.h"
#include "core/base/pack.h"
#include "core/base/secret.h"

#define PASSWORD_MAX 512 /* The same limit as server.requirepass. */
#define DEFAULT_PORT 7654
#define GROUPS_MAX 256
#define SHOW_MAX 1000000 /* Maximum value of --limit. */

#define INTO(member)                                                                               \
    .offset = offsetof(struct ctl_args, member), .bytes = sizeof((struct ctl_args *)NULL)->member
static const struct flag {
    /* If value is NULL, the flag takes no value and sets a bool. */
    const char *name, *value, *help;
    size_t offset, bytes; /* Location of the flag's member in struct ctl_args. */
    const char *brief;
    uint64_t min, max; /* Range of a numeric value. If max is 0, the value is a string. */
    bool implies_tls;  /* True if the flag implies --tls. */
    /* The commands that accept the flag. An empty list means all commands. */
    const char *commands[6];
} flags[] = {
    {"--host", "HOST", "host name, address or Unix socket path of the node (default 127.0.0.1)",
     INTO(host), .brief = "-h"},
    {"--port", "PORT", "client port of the node (default 7654)", INTO(port), .brief = "-p",
     .min = 1, .max = UINT16_MAX},
    {"--user", "NAME", "ACL user to authenticate as (default: LOOMCTL_USER, or \"default\")",
     INTO(user)},
    {"--password", "PASSWORD", "password (default: LOOMCTL_PASSWORD)", INTO(password),
     .brief = "-a"},
    {"--tls", NULL, "connect with TLS; each of the next four options implies this", INTO(tls.on)},
    {"--cacert", "FILE", "CA certificates that verify the node (default: the system's)",
     INTO(tls.cacert), .implies_tls = true},
    {"--cert", "FILE", "client certificate to present to the node", INTO(tls.cert),
     .implies_tls = true},
    {"--key", "FILE", "private key of the client certificate, if it is in a separate file",
     INTO(tls.key), .implies_tls = true},
    {"--sni", "NAME", "name to expect in the node's certificate (default: HOST)", INTO(tls.sni),
     .implies_tls = true},
    {"--json", NULL, "print JSON, one value per line", INTO(json)},
    {"--count", "N", "watch, top: stop after N refreshes", INTO(count), .min = 1, .max = UINT32_MAX,
     .commands = {"watch", "top"}},
    {"--local", NULL, "top: show only this node instead of the cluster", INTO(local),
     .commands = {"top"}},
    {"--truncate-at", "SEGMENT:OFFSET", "wal repair: the first byte to discard", INTO(truncate_at),
     .commands = {"wal repair"}},
    {"--yes", NULL,
     "wal repair, cluster groups, cluster restart-lost, cluster recover: skip the confirmation; "
     "import --from, restore: allow a node that has keys",
     INTO(yes),
     .commands = {"wal repair", "cluster groups", "cluster recover", "cluster restart-lost",
                  "import", "restore"}},
    {"--group", "N", "wal show: print only the frames of this Raft group", INTO(group), .min = 0,
     .max = UINT16_MAX, .commands = {"wal show"}},
    {"--groups", "N", "restore: number of Raft groups, a power of two (default: as in the backup)",
     INTO(groups), .min = 1, .max = GROUPS_MAX, .commands = {"restore"}},
    {"--evict", NULL, "restore, import, copy: let a target that is too small evict keys",
     INTO(evict), .commands = {"restore", "import", "copy"}},
    {"--from", "POSITION | HOST:PORT",
     "wal show: start at this position; import: replicate from this Redis or Valkey server",
     INTO(source), .commands = {"wal show", "import"}},
    {"--limit", "N", "wal show: print at most N frames (default 100); top: show N rows per table",
     INTO(limit), .min = 1, .max = SHOW_MAX, .commands = {"wal show", "top"}},
    {"--unsafe", NULL,
     "cluster recover, cluster restart-lost: "
     "accept the loss of writes that only the lost nodes have",
     INTO(unsafe), .commands = {"cluster recover", "cluster restart-lost"}},
    {"--partial", NULL,
     "backup, cluster recover: use only the Raft groups on this node; import, export: skip "
     "unsupported records; audit verify: allow deleted older files",
     INTO(partial), .commands = {"backup", "cluster recover", "import", "export", "audit verify"}},
    {"--unconfirmed", NULL, "backup: leave the metric of the last backup to confirm-backup",
     INTO(unconfirmed), .commands = {"backup"}},
    {"--key-file", "FILE", "audit verify: file that contains the value of audit.key",
     INTO(key_file), .commands = {"audit verify"}},
    {"--anchor", "LIST",
     "audit verify: expected last records, from audit_anchor in INFO or from an earlier run",
     INTO(anchor), .commands = {"audit verify"}},
    {"--help", NULL, "print this help", INTO(help)},
    {"--version", NULL, "print the version", INTO(version)},
};
#define FLAGS (sizeof flags / sizeof flags[0])

static void usage_line(FILE *out, const char *text, const char *help)
{
    if (strlen(text) > 23) fprintf(out, "  %s\n  %-23s  %s\n", text, "", help);
    else fprintf(out, "  %-23s  %s\n", text, help);
}

void ctl_usage(FILE *out)
{
    char text[64];

    fputs("Usage: loomctl [OPTION...] COMMAND\n\nCommands:\n", out);
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        snprintf(text, sizeof text, "%s %s", c->name, c->operands);
        usage_line(out, text, c->help);
    }
    fputs("\nOptions:\n", out);
    for (size_t i = 0; i < FLAGS; i++) {
        snprintf(text, sizeof text, "%s%s%s%s%s", flags[i].brief ? flags[i].brief : "",
                 flags[i].brief ? ", " : "", flags[i].name, flags[i].value ? " " : "",
                 flags[i].value ? flags[i].value : "");
        usage_line(out, text, flags[i].help);
    }
    fputs("\nDIR is a node's data directory (persistence.dir). The default is "
          "LOOMCACHE_PERSISTENCE_DIR,\n"
          "or ./data.\n"
          "Exit codes: 0 success; 1 the node is unreachable or refused the command, or files are "
          "damaged;\n"
          "2 invalid usage.\n",
          out);
}

static const struct flag *find_flag(const char *arg, const char **ret_value)
{
    for (size_t i = 0; i < FLAGS; i++) {
        size_t n = strlen(flags[i].name);
        if (flags[i].brief != NULL && strcmp(arg, flags[i].brief) == 0) return &flags[i];
        if (strncmp(arg, flags[i].name, n) != 0 || (arg[n] != '\0' && arg[n] != '=')) continue;
        if (arg[n] == '=') *ret_value = arg + n + 1;
        return &flags[i];
    }
    return NULL;
}

static int usage(struct error *error, const char *problem, const char *name)
{
    return error_set(error, LOOM_E_CONFIG, "%s%.60s; see loomctl --help", problem, name);
}

static int take_number(const char *name, const char *value, uint64_t min, uint64_t max,
                       uint64_t *ret, struct error *error)
{
    uint64_t n;

    if (!bytes_to_u64(slice_of_text(value), &n) || n < min || n > max)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid value for %s: expected an integer from %llu to %llu, not %.40s",
                         name, (unsigned long long)min, (unsigned long long)max, value);
    *ret = n;
    return 0;
}

/* take_password() copies the password and overwrites the original, because every user can read the
 * process list. */
static int take_password(struct ctl_args *args, char *value, struct error *error)
{
    static char copy[PASSWORD_MAX + 1];
    size_t n = strlen(value);

    if (n > PASSWORD_MAX) return usage(error, "the password is too long", "");
    memcpy(copy, value, n + 1);
    memset(value, '*', n);
    args->password = copy;
    return 0;
}

bool ctl_is_offline(const struct ctl_args *args)
{
    /* Without a directory, a backup is restored into the connected node. */
    return args->command->offline &&
           !(strcmp(args->command->name, "restore") == 0 && args->n_words == 1);
}

static int take_password_file(struct ctl_args *args, struct error *error)
{
    static char text[PASSWORD_MAX + 1];
    const char *file = getenv("LOOMCTL_PASSWORD_FILE");
    bool needs_password = args->password == NULL && !ctl_is_offline(args);

    if (!needs_password || file == NULL || *file == '\0') return 0;
    args->password = text;
    if (secret_read(file, text, sizeof text, error) == 0) return 0;
    return error_wrap(error, "LOOMCTL_PASSWORD_FILE");
}

static int take_flag(struct ctl_args *args, const struct flag *flag, char *value,
                     struct error *error)
{
    void *member = (char *)args + flag->offset;
    uint64_t n = 0;

    if (flag->implies_tls) args->tls.on = true;
    if (member == &args->password) return take_password(args, value, error);
    if (flag->value == NULL) *(bool *)member = true;
    else if (flag->max == 0) *(const char **)member = value;
    else if (take_number(flag->name, value, flag->min, flag->max, &n, error) != 0)
        return LOOM_E_CONFIG;
    else le_put(member, n, flag->bytes);
    return 0;
}

static bool is_for(const struct flag *flag, const char *command)
{
    for (size_t i = 0; i < sizeof flag->commands / sizeof *flag->commands; i++)
        if (flag->commands[i] != NULL && strcmp(flag->commands[i], command) == 0) return true;
    return flag->commands[0] == NULL;
}

/* A flag that the command would ignore is an error, because the mistake could be costly. */
static int check_flags(const struct ctl_args *args, const bool *given, struct error *error)
{
    for (size_t i = 0; i < FLAGS; i++)
        if (given[i] && !is_for(&flags[i], args->command->name))
            return error_set(error, LOOM_E_CONFIG,
                             "invalid option: %s applies to loomctl %s, not to loomctl %s",
                             flags[i].name, flags[i].commands[0], args->command->name);
    return 0;
}

/* A name such as "config get" has two words. */
static size_t words_of_name(const char *name) { return strchr(name, ' ') != NULL ? 2 : 1; }

static bool is_named(const char *name, const char *const *words, size_t n_words)
{
    char given[128];

    if (n_words < words_of_name(name)) return false;
    if (words_of_name(name) == 1) return strcmp(name, words[0]) == 0;
    snprintf(given, sizeof given, "%.60s %.60s", words[0], words[1]);
    return strcmp(name, given) == 0;
}

static int take_command(struct ctl_args *args, const char *const *words, size_t n_words,
                        struct error *error)
{
    const struct ctl_command *c = ctl_commands;
    size_t n_name;

    if (n_words == 0) return usage(error, "missing command", "");
    while (c->name != NULL && !is_named(c->name, words, n_words)) c++;
    if (c->name == NULL) return usage(error, "unknown command: ", words[0]);
    n_name = words_of_name(c->name);
    args->n_words = (int)(n_words - n_name);
    if (args->n_words < c->n_min || args->n_words > c->n_max)
        return error_set(error, LOOM_E_CONFIG, "invalid arguments: expected loomctl %s %s", c->name,
                         c->operands);
    for (int i = 0; i < args->n_words; i++) args->words[i] = words[n_name + (size_t)i];
    args->command = c;
    return 0;
}

/* A negative number is an operand, as in `config set slowlog-log-slower-than -1`. So is "-",
 * which stands for standard input or output. */
static bool looks_like_option(const char *arg)
{
    return arg[0] == '-' && arg[1] != '\0' && (arg[1] < '0' || arg[1] > '9');
}

int ctl_args_parse(int argc, char **argv, struct ctl_args *ret, struct error *error)
{
    const char *words[CTL_WORDS_MAX + 2]; /* The command's name has up to two words. */
    struct ctl_args args = {.host = "127.0.0.1",
                            .port = DEFAULT_PORT,
                            .user = getenv("LOOMCTL_USER"),
                            .password = getenv("LOOMCTL_PASSWORD"),
                            .group = -1};
    bool given[FLAGS] = {false};
    size_t n_words = 0;
    bool options = true;
    int rc = 0;

    link_tls_from_environment(&args.tls, "LOOMCTL");
    for (int i = 1; i < argc && rc == 0; i++) {
        const char *value = NULL;
        const struct flag *flag;
        if (options && strcmp(argv[i], "--") == 0) {
            options = false;
            continue;
        }
        if (!options || !looks_like_option(argv[i])) {
            if (n_words == sizeof words / sizeof words[0])
                return usage(error, "too many arguments: ", argv[i]);
            words[n_words++] = argv[i];
            continue;
        }
        flag = find_flag(argv[i], &value);
        if (flag == NULL) return usage(error, "unknown option ", argv[i]);
        if (flag->value == NULL && value != NULL)
            return usage(error, flag->name, " takes no value");
        if (flag->value != NULL && value == NULL && ++i < argc) value = argv[i];
        if (flag->value != NULL && value == NULL) return usage(error, flag->name, " needs a value");
        given[flag - flags] = true;
        rc = take_flag(&args, flag, (char *)(uintptr_t)value, error);
    }
    if (rc != 0) return rc;
    if (!args.help && !args.version) {
        rc = take_command(&args, words, n_words, error);
        if (rc == 0) rc = check_flags(&args, given, error);
        if (rc == 0) rc = take_password_file(&args, error);
        if (rc == 0 && args.source != NULL && args.command->offline)
            rc = take_number("--from", args.source, 0, UINT64_MAX, &args.from, error);
    }
    if (rc == 0) *ret = args;
    return rc;
}
