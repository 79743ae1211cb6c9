/* Options may come before or after the command, and "--" ends them. */
#include "tools/loomctl/cli/args.h"

#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/bytes.h"
#include "core/base/secret.h"
#include "core/plugin/options.h"
#include "plugins/common/pack.h"

#define PASSWORD_MAX 512 /* The same limit as server.requirepass. */
#define DEFAULT_PORT 7654
#define GROUPS_MAX 256
#define LIMIT_MAX 1000000
#define DAY_MS 86400000
#define LINE_WORDS_MAX (CTL_WORDS_MAX + 3) /* A name has two words, and one word may be extra. */

#define INTO(member)                                                                               \
    .offset = offsetof(struct ctl_args, member), .bytes = sizeof((struct ctl_args *)NULL)->member
#define NUMBER(min_, max_) .type = CTL_FLAG_NUMBER, .min = min_, .max = max_
#define DURATION .type = CTL_FLAG_DURATION, .min = 100, .max = DAY_MS
#define OF_TLS .connects = true, .implies_tls = true
const struct ctl_flag ctl_flags[] = {
    {"--host", "HOST[:PORT]", "address or Unix socket path of the node (default 127.0.0.1:7654)",
     INTO(node), .brief = "-h", .type = CTL_FLAG_ADDRESS, .connects = true},
    {"--port", "PORT", "port of the node, if --host has none", INTO(port), .brief = "-p",
     NUMBER(1, UINT16_MAX), .connects = true},
    {"--user", "NAME", "ACL user to authenticate as (default: LOOMCTL_USER, or \"default\")",
     INTO(user), .connects = true},
    {"--password", "PASSWORD", "password (default: LOOMCTL_PASSWORD)", INTO(password),
     .brief = "-a", .connects = true},
    {"--tls", NULL, "connect with TLS; each of the next four options implies this", INTO(tls.on),
     OF_TLS},
    {"--cacert", "FILE", "CA certificates that verify the node (default: the system's)",
     INTO(tls.cacert), OF_TLS},
    {"--cert", "FILE", "client certificate to present to the node", INTO(tls.cert), OF_TLS},
    {"--key", "FILE", "private key of the client certificate, if it is in a separate file",
     INTO(tls.key), OF_TLS},
    {"--sni", "NAME", "name to expect in the node's certificate (default: HOST)", INTO(tls.sni),
     OF_TLS},
    {"--from", "HOST:PORT", NULL, INTO(other), .type = CTL_FLAG_ADDRESS},
    {"--interval", "DURATION", "time between two refreshes (default 2s)", INTO(interval_ms),
     DURATION},
    {"--duration", "DURATION", NULL, INTO(duration_ms), DURATION},
    {"--count", "N", "stop after N refreshes", INTO(count), NUMBER(1, UINT32_MAX)},
    {"--limit", "N", NULL, INTO(limit), NUMBER(1, LIMIT_MAX)},
    {"--all", NULL, NULL, INTO(all)},
    {"--source", "NAME", "with --all, take only the dead letters of this source", INTO(source)},
    {"--stranded", NULL, NULL, INTO(stranded)},
    {"--channel", "NAME", NULL, INTO(channel)},
    {"--local", NULL, "show only this node instead of the cluster", INTO(local)},
    {"--truncate-at", "SEGMENT:OFFSET", NULL, INTO(truncate_at)},
    {"--start", "POSITION", NULL, INTO(start), NUMBER(0, UINT64_MAX)},
    {"--group", "N", NULL, INTO(group), NUMBER(0, UINT16_MAX)},
    {"--groups", "N", NULL, INTO(groups), NUMBER(1, GROUPS_MAX)},
    {"--evict", NULL, "let a target that is too small evict keys", INTO(evict)},
    {"--verify", NULL, NULL, INTO(verify)},
    {"--finish", NULL, NULL, INTO(finish)},
    {"--force", NULL, "change a cluster-wide setting although a member is unreachable",
     INTO(force)},
    {"--partial", NULL, NULL, INTO(partial)},
    {"--unconfirmed", NULL, NULL, INTO(unconfirmed)},
    {"--key-file", "FILE", NULL, INTO(key_file)},
    {"--anchor", "LIST", NULL, INTO(anchor)},
    {"--unsafe", NULL, "accept the loss of writes that only the lost nodes have", INTO(unsafe)},
    {"--dry-run", NULL, "check the request and print its effects, but change nothing",
     INTO(dry_run)},
    {"--yes", NULL, "do not ask for confirmation", INTO(yes), .brief = "-y"},
    {"--json", NULL, "print JSON, one value per line", INTO(json)},
    {"--help", NULL, "print the help, as does -h at the end of the line", INTO(help)},
    {"--version", NULL, "print the version", INTO(version)},
    {0},
};
#define FLAGS (sizeof ctl_flags / sizeof *ctl_flags - 1)

/* ---- the tables ------------------------------------------------------------------------------ */

const char *ctl_subcommand(const struct ctl_command *command, const char *first)
{
    size_t n = strlen(first);

    return strncmp(command->name, first, n) == 0 && command->name[n] == ' ' ? command->name + n + 1
                                                                            : NULL;
}

bool ctl_has_subcommands(const char *first)
{
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++)
        if (ctl_subcommand(c, first) != NULL) return true;
    return false;
}

const struct ctl_command *ctl_command_find(const char *const *words, size_t n_words)
{
    const struct ctl_command *found = NULL;

    for (const struct ctl_command *c = ctl_commands; n_words > 0 && c->name != NULL; c++) {
        const char *second = ctl_subcommand(c, words[0]);

        if (second != NULL && n_words > 1 && strcmp(second, words[1]) == 0) return c;
        if (ctl_command_words(c) == 1 && strcmp(c->name, words[0]) == 0) found = c;
    }
    return found;
}

const struct ctl_flag *ctl_flag_find(const char *word)
{
    size_t n = strcspn(word, "=");

    for (const struct ctl_flag *flag = ctl_flags; flag->name != NULL; flag++) {
        if (flag->brief != NULL && strcmp(word, flag->brief) == 0) return flag;
        if (strncmp(word, flag->name, n) == 0 && flag->name[n] == '\0') return flag;
    }
    return NULL;
}

const char *ctl_flag_help(const struct ctl_flag *flag, const struct ctl_command *command)
{
    for (size_t i = 0; i < CTL_OPTIONS_MAX && command->options[i].name != NULL; i++)
        if (strcmp(command->options[i].name, flag->name) == 0)
            return command->options[i].help != NULL ? command->options[i].help : flag->help;
    if (flag->connects) return command->offline ? NULL : flag->help;
    return strcmp(flag->name, "--json") == 0 && !command->has_no_json ? flag->help : NULL;
}

bool ctl_is_offline(const struct ctl_args *args)
{
    const struct ctl_command *c = args->command;

    return c->offline || (c->offline_operands > 0 && args->n_words == c->offline_operands);
}

/* ---- suggestions ----------------------------------------------------------------------------- */

#define SUGGESTION_BYTES 64

/* is_evidently() returns true if the word abbreviates the candidate, or has two of its letters
 * swapped. The edit distance rates both as distant. */
static bool is_evidently(const char *word, const char *candidate)
{
    size_t n = 0;

    while (word[n] != '\0' && word[n] == candidate[n]) n++;
    if (word[n] == '\0') return n >= strspn(word, "-") + 3;
    return candidate[n] != '\0' && word[n] == candidate[n + 1] && word[n + 1] == candidate[n] &&
           strcmp(word + n + 2, candidate + n + 2) == 0;
}

static void suggest_word(const char *word, const char *candidate, char best[SUGGESTION_BYTES])
{
    if (is_evidently(word, best)) return;
    if (is_evidently(word, candidate)) snprintf(best, SUGGESTION_BYTES, "%s", candidate);
    else bytes_suggest(word, candidate, best, SUGGESTION_BYTES);
}

/* suggest_subcommand() returns the full name that is nearest to the two words, or NULL. */
static const char *suggest_subcommand(const char *first, const char *second)
{
    char best[SUGGESTION_BYTES] = "";

    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++)
        if (ctl_subcommand(c, first) != NULL) suggest_word(second, ctl_subcommand(c, first), best);
    const struct ctl_command *found = ctl_command_find(WORDS(first, best), 2);

    return found != NULL && ctl_command_words(found) == 2 ? found->name : NULL;
}

int ctl_command_unknown(const char *const *words, size_t n_words, struct error *error)
{
    char best[SUGGESTION_BYTES] = "", first[SUGGESTION_BYTES];
    const char *full = NULL;

    if (n_words > 1 && ctl_has_subcommands(words[0])) {
        full = suggest_subcommand(words[0], words[1]);
        return error_set(error, LOOM_E_CONFIG,
                         "unknown command: %s %.60s%s%s%s See: loomctl help %s", words[0], words[1],
                         full != NULL ? "; did you mean " : "", full != NULL ? full : "",
                         full != NULL ? "?" : ".", words[0]);
    }
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        int n = snprintf(first, sizeof first, "%.*s", (int)strcspn(c->name, " "), c->name);

        suggest_word(words[0], first, best);
        /* The operator may have left out the first word, as in `loomctl members`. */
        if (full == NULL && c->name[n] == ' ' && strcmp(c->name + n + 1, words[0]) == 0)
            full = c->name;
    }
    if (full == NULL && n_words > 1) full = suggest_subcommand(best, words[1]);
    if (full == NULL) full = best;
    return error_set(error, LOOM_E_CONFIG, "unknown command: %.60s%s%s%s%s See: loomctl help",
                     words[0], DID_YOU_MEAN(full), *full != '\0' ? "" : ".");
}

/* unknown_flag() prints neither a value nor the rest of a word such as -aSECRET. It suggests only
 * options of the command, if that is known. */
static int unknown_flag(const char *word, const struct ctl_command *command, struct error *error)
{
    char name[SUGGESTION_BYTES], best[SUGGESTION_BYTES] = "";
    bool is_long = word[1] == '-';

    snprintf(name, sizeof name, "%s%.*s", is_long ? "" : "-", (int)strcspn(word, "="), word);
    for (const struct ctl_flag *flag = ctl_flags; flag->name != NULL; flag++)
        if (command == NULL || ctl_flag_help(flag, command) != NULL ||
            strcmp(flag->name, "--help") == 0)
            suggest_word(name, flag->name, best);
    snprintf(name, sizeof name, "%.*s", is_long ? (int)strcspn(word, "=") : 2, word);
    if (*best == '\0' && ctl_flag_find(name) != NULL)
        return error_set(error, LOOM_E_CONFIG, "invalid option: %s must be a word of its own",
                         name);
    return error_set(error, LOOM_E_CONFIG, "unknown option %s%s%s%s%s See: loomctl help%s%s",
                     is_long || *best == '\0' ? name : "with one dash", DID_YOU_MEAN(best),
                     *best != '\0' ? "" : ".", command != NULL ? " " : "",
                     command != NULL ? command->name : "");
}

/* ---- options --------------------------------------------------------------------------------- */

/* take_password() copies the password and overwrites the original, because every user can read the
 * process list. */
static int take_password(struct ctl_args *args, char *value, struct error *error)
{
    static char copy[PASSWORD_MAX + 1];
    size_t n = strlen(value);

    if (n > PASSWORD_MAX) return error_set(error, LOOM_E_CONFIG, "the password is too long");
    memcpy(copy, value, n + 1);
    memset(value, '*', n);
    args->password = copy;
    return 0;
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

static int take_number(const struct ctl_flag *flag, const char *value, void *member,
                       struct error *error)
{
    uint64_t n;

    if (!bytes_to_u64(slice_of_text(value), &n) || n < flag->min || n > flag->max)
        return error_set(error, LOOM_E_CONFIG, "expected an integer from %llu to %llu, not %.40s",
                         (unsigned long long)flag->min, (unsigned long long)flag->max, value);
    le_put(member, n, flag->bytes);
    return 0;
}

/* take_duration() uses the parser of the configuration file, so both accept the same units. */
static int take_duration(const struct ctl_flag *flag, const char *value, void *member,
                         struct error *error)
{
    const struct loom_option option = {.type = LOOM_OPT_MS,
                                       .key = flag->name,
                                       .default_value = "5s",
                                       .min = (double)flag->min,
                                       .max = (double)flag->max};
    struct option_value parsed;
    int rc = option_parse(&option, value, &parsed, error);

    if (rc == 0) le_put(member, parsed.as.integer, flag->bytes);
    return rc;
}

static int take_flag(struct ctl_args *args, const struct ctl_flag *flag, char *value,
                     struct error *error)
{
    void *member = (char *)args + flag->offset;
    int rc = 0;

    if (flag->implies_tls) args->tls.on = true;
    if (member == &args->password) return take_password(args, value, error);
    if (flag->value == NULL) *(bool *)member = true;
    else if (flag->type == CTL_FLAG_TEXT) *(const char **)member = value;
    else if (flag->type == CTL_FLAG_NUMBER) rc = take_number(flag, value, member, error);
    else if (flag->type == CTL_FLAG_DURATION) rc = take_duration(flag, value, member, error);
    else rc = link_address_parse(value, member != &args->node, member, error);
    return rc == 0 ? 0 : error_wrap(error, "invalid value for %s", flag->name);
}

/* A flag that the command would ignore is an error, because the mistake could be costly. */
static int check_flags(const struct ctl_args *args, const bool *given, struct error *error)
{
    const struct ctl_command *c = args->command;

    for (const struct ctl_flag *flag = ctl_flags; flag->name != NULL; flag++) {
        bool is_for_tcp = flag->implies_tls || flag->offset == offsetof(struct ctl_args, port);

        if (!given[flag - ctl_flags]) continue;
        if (ctl_flag_help(flag, c) == NULL)
            return error_set(
                error, LOOM_E_CONFIG,
                "invalid option: %s does not apply to loomctl %s%s. See: loomctl help %s",
                flag->name, c->name, flag->connects ? ", which uses no node" : "", c->name);
        if (is_for_tcp && *args->node.host == '/')
            return error_set(error, LOOM_E_CONFIG,
                             "invalid option: %s does not apply to a Unix socket", flag->name);
        /* Scripts pass the same connection options to backup and to restore. */
        if (flag->connects && ctl_is_offline(args))
            fprintf(stderr, "warning: %s has no effect, because this form of %s uses no node\n",
                    flag->name, c->name);
    }
    return 0;
}

static int take_port(struct ctl_args *args, struct error *error)
{
    if (args->port != 0 && args->node.port != 0 && args->port != args->node.port)
        return error_set(error, LOOM_E_CONFIG, "conflicting ports: --host has %u, but --port is %u",
                         args->node.port, args->port);
    if (args->node.port == 0) args->node.port = args->port != 0 ? args->port : DEFAULT_PORT;
    return 0;
}

/* ---- the line -------------------------------------------------------------------------------- */

struct command_line {
    const char *words[LINE_WORDS_MAX]; /* The words that are not options or their values. */
    size_t n_words;
    bool given[FLAGS];
    const char *unknown; /* The first unknown option, or NULL. */
};

/* A negative number is an operand, as in `config set slowlog-log-slower-than -1`. So is "-",
 * which stands for standard input or output. */
static bool looks_like_option(const char *arg)
{
    return arg[0] == '-' && arg[1] != '\0' && (arg[1] < '0' || arg[1] > '9');
}

static int split_line(int argc, char **argv, struct command_line *line, struct ctl_args *args,
                      struct error *error)
{
    bool options = true;

    for (int i = 1; i < argc; i++) {
        if (options && strcmp(argv[i], "--") == 0) {
            options = false;
            continue;
        }
        if (!options || !looks_like_option(argv[i])) {
            if (line->n_words < LINE_WORDS_MAX) line->words[line->n_words++] = argv[i];
            continue;
        }
        /* As in redis-cli, -h with a value is the host. */
        bool is_help = i == argc - 1 && strcmp(argv[i], "-h") == 0;
        const struct ctl_flag *flag = ctl_flag_find(is_help ? "--help" : argv[i]);
        char *equals = strchr(argv[i], '='), *value = equals != NULL ? equals + 1 : NULL;

        if (flag == NULL) {
            if (line->unknown == NULL) line->unknown = argv[i];
            continue;
        }
        if (flag->value == NULL && value != NULL)
            return error_set(error, LOOM_E_CONFIG, "invalid option: %s takes no value", flag->name);
        /* A forgotten value must not swallow an option such as --dry-run. */
        if (flag->value != NULL && value == NULL && ++i < argc && ctl_flag_find(argv[i]) == NULL)
            value = argv[i];
        if (flag->value != NULL && value == NULL)
            return error_set(error, LOOM_E_CONFIG, "invalid option: %s needs a value, as in %s %s",
                             flag->name, flag->name, flag->value);
        line->given[flag - ctl_flags] = true;
        if (take_flag(args, flag, value, error) != 0) return LOOM_E_CONFIG;
    }
    return 0;
}

static void take_help(struct ctl_args *args, const char *const *words, size_t n_words)
{
    args->command = ctl_command_find(WORDS("help"), 1);
    args->n_words = n_words < 2 ? (int)n_words : 2;
    for (int i = 0; i < args->n_words; i++) args->words[i] = words[i];
}

static int take_operands(struct ctl_args *args, const struct command_line *line,
                         struct error *error)
{
    const struct ctl_command *c = args->command;
    size_t n_name = ctl_command_words(c);

    args->n_words = (int)(line->n_words - n_name);
    if (args->n_words < c->n_min || args->n_words > c->n_max)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid arguments: expected loomctl %s%s%s. See: loomctl help %s",
                         c->name, *c->operands != '\0' ? " " : "", c->operands, c->name);
    for (int i = 0; i < args->n_words; i++) args->words[i] = line->words[n_name + (size_t)i];
    if (strcmp(c->operands, "HOST:PORT") == 0 &&
        link_address_parse(args->words[0], true, &args->other, error) != 0)
        return error_wrap(error, "invalid address");
    return 0;
}

static int take_command(struct ctl_args *args, const struct command_line *line, struct error *error)
{
    const struct ctl_command *c = ctl_command_find(line->words, line->n_words);
    const char *const *words = line->words;
    size_t n_words = line->n_words, n_help = c != NULL && strcmp(c->name, "help") == 0;

    if (line->unknown != NULL) return unknown_flag(line->unknown, c, error);
    args->lacks_command = !args->help && !args->version && c == NULL &&
                          (n_words == 0 || (n_words == 1 && ctl_has_subcommands(words[0])));
    /* The help accepts every option, so that it can be added to any line. */
    if (args->help || args->lacks_command || n_help > 0) {
        if (args->help && n_words == 1) n_help = 0;
        take_help(args, words + n_help, n_words - n_help);
        return 0;
    }
    if (args->version)
        return n_words == 0 ? 0
                            : error_set(error, LOOM_E_CONFIG,
                                        "invalid option: --version does not apply to a command");
    /* A command that also has subcommands must not take a misspelled one for its operand. */
    if (c == NULL || (ctl_command_words(c) == 1 && n_words > 1 &&
                      suggest_subcommand(words[0], words[1]) != NULL))
        return ctl_command_unknown(words, n_words, error);
    args->command = c;
    int rc = take_operands(args, line, error);

    if (rc == 0) rc = check_flags(args, line->given, error);
    if (rc == 0 && c->check != NULL) rc = c->check(args, error);
    if (rc == 0) rc = take_port(args, error);
    return rc == 0 ? take_password_file(args, error) : rc;
}

int ctl_args_parse(int argc, char **argv, struct ctl_args *ret, struct error *error)
{
    struct ctl_args args = {.node.host = "127.0.0.1",
                            .user = getenv("LOOMCTL_USER"),
                            .password = getenv("LOOMCTL_PASSWORD"),
                            .group = -1};
    struct command_line line = {0};

    link_tls_from_environment(&args.tls, "LOOMCTL");
    int rc = split_line(argc, argv, &line, &args, error);

    if (rc == 0) rc = take_command(&args, &line, error);
    if (rc == 0) *ret = args;
    return rc;
}
