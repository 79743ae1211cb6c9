/* This file parses the command line of loomcache and prints its --help text. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/base/bytes.h"
#include "core/config/config.h"
#include "core/plugin/ini.h"

static int take_file(struct config_args *args, const char *file, struct error *error)
{
    if (strchr(file, '=') != NULL && access(file, F_OK) != 0)
        return error_set(error, LOOM_E_CONFIG, "invalid command line: expected --set before %.*s",
                         (int)strcspn(file, "="), file);
    if (args->file != NULL)
        return error_set(
            error, LOOM_E_CONFIG,
            "invalid command line: two configuration files are given, %.100s and %.100s",
            args->file, file);
    args->file = file;
    return 0;
}

static int take_set(struct config_args *args, const char *set, struct error *error)
{
    if (args->n_sets == CONFIG_ARGS_MAX)
        return error_set(error, LOOM_E_CONFIG, "invalid command line: more than %d --set options",
                         CONFIG_ARGS_MAX);
    if (strchr(set, '=') == NULL) /* The next argument is then probably a value, not a file. */
        return error_set(error, LOOM_E_CONFIG, "invalid command line: --set %.*s needs =VALUE",
                         (int)strcspn(set, " :"), set);
    args->sets[args->n_sets++] = set;
    return 0;
}

static int take_port(struct config_args *args, const char *port, struct error *error)
{
    if (args->port_set[0] != '\0')
        return error_set(error, LOOM_E_CONFIG, "invalid command line: --port is given twice");
    snprintf(args->port_set, sizeof args->port_set, "server.port=%.16s", port);
    return take_set(args, args->port_set, error);
}

static const struct flag {
    /* value is the placeholder that --help shows, or NULL if the option takes no value. */
    const char *name, *value, *help;
    /* The mode that the option selects. CONFIG_RUN leaves the mode unchanged. */
    enum config_mode mode;
    int (*take)(struct config_args *args, const char *value, struct error *error);
} flags[] = {
    {"--config", "FILE", "read this configuration file (--config may be omitted)", CONFIG_RUN,
     take_file},
    {"--set", "SECTION.KEY=VALUE",
     "override a setting from the file or the environment (repeatable)", CONFIG_RUN, take_set},
    {"--port", "N", "set the client port, like --set server.port=N", CONFIG_RUN, take_port},
    {"--check-config", "FILE", "validate the file and its plugins; exit with 0 if valid, else 2",
     CONFIG_CHECK, take_file},
    {"--describe", NULL, "print all settings and metrics of the core and the plugins",
     CONFIG_DESCRIBE, NULL},
    {"--commands", NULL, "print the command reference as Markdown", CONFIG_COMMANDS, NULL},
    {"--healthcheck", NULL, "probe the node that uses this configuration; exit with 0 if alive",
     CONFIG_HEALTHCHECK, NULL},
    {"--json", NULL, "make --describe print one JSON object per line", CONFIG_RUN, NULL},
    {"--help", NULL, "print this help", CONFIG_HELP, NULL},
    {"--version", NULL, "print the version", CONFIG_VERSION, NULL},
};
#define FLAGS (sizeof flags / sizeof flags[0])

void config_usage(FILE *out)
{
    char name[64];

    fputs("Usage: loomcache [FILE] [OPTION...]\n\n", out);
    for (size_t i = 0; i < FLAGS; i++) {
        snprintf(name, sizeof name, "%s%s%s", flags[i].name, flags[i].value ? " " : "",
                 flags[i].value ? flags[i].value : "");
        fprintf(out, "  %-25s  %s\n", name, flags[i].help);
    }
    fputs("\nEvery setting also has an environment variable, LOOMCACHE_<SECTION>_<KEY>, such "
          "as\nLOOMCACHE_SERVER_PORT. The command line overrides the environment, and the "
          "environment\noverrides the file.\n",
          out);
}

/* find_flag() looks up an option in either of the forms "--set x" and "--set=x". *ret_value is the
 * text after the equals sign, or NULL. */
static const struct flag *find_flag(const char *arg, const char **ret_value)
{
    for (size_t i = 0; i < FLAGS; i++) {
        size_t n = strlen(flags[i].name);
        if (strncmp(arg, flags[i].name, n) != 0 || (arg[n] != '\0' && arg[n] != '=')) continue;
        *ret_value = arg[n] == '=' ? arg + n + 1 : NULL;
        return &flags[i];
    }
    return NULL;
}

static int unknown_flag(const char *arg, struct error *error)
{
    char suggestion[32] = "";

    for (size_t i = 0; i < FLAGS; i++)
        bytes_suggest(arg, flags[i].name, suggestion, sizeof suggestion);
    return error_set(error, LOOM_E_CONFIG, "invalid command line: unknown option %.*s%s%s%s%s",
                     (int)strcspn(arg, "= "), PRINTABLE(64, arg), DID_YOU_MEAN(suggestion),
                     *suggestion ? " " INI_LAUNCHER_HINT : "; see --help. " INI_LAUNCHER_HINT);
}

int config_args_parse(int argc, char *const *argv, struct config_args *ret, struct error *error)
{
    int rc = 0;

    memset(ret, 0, sizeof *ret);
    for (int i = 1; i < argc && rc == 0; i++) {
        const char *value = NULL;
        const struct flag *flag = argv[i][0] == '-' ? find_flag(argv[i], &value) : NULL;
        if (argv[i][0] != '-') {
            rc = take_file(ret, argv[i], error);
            continue;
        }
        if (flag == NULL) return unknown_flag(argv[i], error);
        if (flag->value == NULL && value != NULL)
            return error_set(error, LOOM_E_CONFIG, "invalid command line: %s takes no value",
                             flag->name);
        if (flag->value != NULL && value == NULL && ++i < argc && strncmp(argv[i], "--", 2) != 0)
            value = argv[i];
        if (flag->value != NULL && value == NULL)
            return error_set(error, LOOM_E_CONFIG, "invalid command line: %s needs a value: %s",
                             flag->name, flag->value);
        if (flag->take != NULL) rc = flag->take(ret, value, error);
        if (flag->mode != CONFIG_RUN) ret->mode = flag->mode;
        if (strcmp(flag->name, "--json") == 0) ret->json = true;
    }
    return rc;
}
