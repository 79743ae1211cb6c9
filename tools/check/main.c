/* The program loomcache-check runs the conformance checks for each plugin in a shared object, and
 * reports the results in TAP format. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/base/version.h"
#include "tools/check/process.h"
#include "tools/check/trace_replay.h"

#define STEPS 2000000u
#define QUICK_STEPS 20000u
#define CPU_S 120u
#define QUICK_CPU_S 2u
#define STALL_S 20u
#define EXIT_USAGE 2

static const char usage[] =
    "usage: loomcache-check [--quick] [--steps N] [--only KIND.NAME] [--path DIRECTORIES]\n"
    "                       [--timeout SECONDS] [--write] [--samples SAMPLES]\n"
    "                       FILE [KEY=VALUE ...]\n"
    "       loomcache-check --trace TRACE [--only KIND.NAME] [--path DIRECTORIES]\n"
    "                       [FILE [KEY=VALUE ...]]\n"
    "       loomcache-check --version\n"
    "Checks that each plugin in FILE follows the rules of its kind. The output is in TAP format.\n"
    "  --quick   run only the short checks that a node runs before it swaps a plugin\n"
    "  --steps   number of random operations in each check (default 2000000)\n"
    "  --only    check only the plugin with this kind and name\n"
    "  --path    directories of the bundled plugins, if they are not in the default location\n"
    "  --timeout the time after which a call into the plugin counts as a hang (default 20)\n"
    "  --write   also check store() of a source, which writes rows to its database\n"
    "  --samples a file with valid requests of a protocol, one in each line, with the escapes\n"
    "            \\r, \\n, \\\\ and \\xHH\n"
    "  --trace   instead of checking, replay a file from loomctl trace, and print the miss ratios\n"
    "            of the eviction policies in FILE and of the bundled ones\n"
    "Set plugin options with KEY=VALUE, or with the variables LOOMCACHE_<KIND>_<NAME>_<KEY>.\n"
    "A storage backend runs in a temporary directory under TMPDIR, and relative paths start "
    "there.\n"
    "The exit code is 0 if all checks pass, 1 if a check fails, and 2 for invalid usage.\n";

struct arguments {
    bool is_quick, writes;
    struct check_limits limits;
    uint64_t n_steps;
    const char *only, *file, *trace, *samples;
    char path[OPTION_TEXT_MAX];
    char **settings;
    bool is_restarted; /* True in the process that check_process_restart() has started. */
};

static bool parse_arguments(char **argv, struct arguments *ret)
{
    plugin_file_default_path(ret->path, sizeof ret->path);
    ret->limits.stall_s = STALL_S;
    for (argv++; *argv != NULL && **argv == '-'; argv++) {
        if (strcmp(*argv, "--quick") == 0) ret->is_quick = true;
        else if (strcmp(*argv, "--write") == 0) ret->writes = true;
        else if (argv[1] == NULL) return false;
        else if (strcmp(*argv, "--timeout") == 0)
            ret->limits.stall_s = (uint32_t)strtoul(*++argv, NULL, 10);
        else if (strcmp(*argv, "--only") == 0) ret->only = *++argv;
        else if (strcmp(*argv, "--trace") == 0) ret->trace = *++argv;
        else if (strcmp(*argv, "--samples") == 0) ret->samples = *++argv;
        else if (strcmp(*argv, "--steps") == 0) ret->n_steps = strtoull(*++argv, NULL, 10);
        else if (strcmp(*argv, "--path") == 0) snprintf(ret->path, sizeof ret->path, "%s", *++argv);
        else return false;
    }
    if ((ret->file = *argv) == NULL) return ret->trace != NULL;
    if (ret->limits.stall_s == 0) return false;
    ret->limits.cpu_s = ret->is_quick ? QUICK_CPU_S : CPU_S;
    if (ret->n_steps == 0) ret->n_steps = ret->is_quick ? QUICK_STEPS : STEPS;
    for (ret->settings = ++argv; *argv != NULL; argv++)
        if (strchr(*argv, '=') == NULL) return false;
    return true;
}

/* gather_settings() collects the plugin's options from the arguments and the environment. It
 * ignores unknown keys, because they may belong to another plugin in the same file. */
static size_t gather_settings(const struct plugin *plugin, char **given,
                              struct option_setting ret[OPTIONS_MAX])
{
    char variable[256];
    size_t n = 0;

    for (size_t i = 0; i < options_count(plugin->options); i++) {
        const struct loom_option *option = &plugin->options[i];
        const char *value =
            getenv(option_env_name(plugin->section, option->key, variable, sizeof variable));
        size_t bytes = strlen(option->key);

        for (char **word = given; *word != NULL; word++)
            if (strncmp(*word, option->key, bytes) == 0 && (*word)[bytes] == '=')
                value = *word + bytes + 1;
        if (value == NULL && (option->flags & LOOM_OPTION_REQUIRED)) value = option->default_value;
        if (value != NULL)
            ret[n++] = (struct option_setting){option->key, value, "command line or environment"};
    }
    return n;
}

/* ---- all checks ------------------------------------------------------------------------------ */

struct tally {
    unsigned n, n_failed;
};

static void run_checks(const struct plugin *plugin, const struct arguments *args,
                       struct tally *tally)
{
    static const struct conformance_check *const of_kind[PLUGIN_KINDS] = {
        [PLUGIN_EVICTION] = eviction_checks,   [PLUGIN_STORAGE] = storage_checks,
        [PLUGIN_DISCOVERY] = node_wide_checks, [PLUGIN_EXPORTER] = node_wide_checks,
        [PLUGIN_COMMAND] = command_checks,     [PLUGIN_SOURCE] = source_checks,
        [PLUGIN_PROTOCOL] = protocol_checks};
    bool writes = args->writes && plugin->kind == PLUGIN_SOURCE;
    const struct conformance_check *const lists[] = {instance_checks, of_kind[plugin->kind],
                                                     writes ? source_write_checks : NULL, NULL};
    struct option_setting settings[OPTIONS_MAX];
    char result[CHECK_RESULT_BYTES];

    if (args->only != NULL && strcmp(args->only, plugin->section) != 0) return;
    const struct subject subject = {plugin, settings,
                                    gather_settings(plugin, args->settings, settings),
                                    args->n_steps, args->samples};

    if (args->is_restarted) check_process_finish(conformance_replay_commands, &subject);
    for (size_t i = 0; lists[i] != NULL; i++)
        for (const struct conformance_check *check = lists[i]; check->title != NULL; check++) {
            if (args->is_quick && !check->is_quick) continue;
            bool good = check_process_run(check, &subject, args->limits, result);

            tally->n_failed += !good;
            printf("%sok %u - %s %s%s%s\n", good ? "" : "not ", ++tally->n, plugin->section,
                   check->title,
                   *result == '#'    ? " "
                   : *result != '\0' ? ": "
                                     : "",
                   result);
            if (good || strncmp(result, CHECK_TIMED_OUT, strlen(CHECK_TIMED_OUT)) != 0) continue;
            printf("# The remaining checks of %s are not run, because it hangs.\n",
                   plugin->section);
            return;
        }
}

/* ---- replaying a trace ----------------------------------------------------------------------- */

/* add_own_policies() adds the selected eviction policies of the file to the empty list. */
static int add_own_policies(const struct arguments *args, const char *file, struct candidates *list,
                            struct error *error)
{
    struct option_setting settings[OPTIONS_MAX];
    int rc = registry_load(list->registry, file, error);

    for (size_t i = 0; rc == 0 && i < registry_count(list->registry); i++) {
        const struct plugin *plugin = registry_at(list->registry, i);

        if (plugin->kind != PLUGIN_EVICTION ||
            (args->only != NULL && strcmp(args->only, plugin->section) != 0))
            continue;
        rc = candidates_add(list, plugin->name, settings,
                            gather_settings(plugin, args->settings, settings), error);
    }
    if (rc == 0 && list->n == 0)
        return error_set(error, LOOM_E_CONFIG, "%s contains no %s", file,
                         args->only != NULL ? args->only : "eviction policy");
    return rc;
}

static int run_trace(const struct arguments *args, const char *file)
{
    struct candidates list;
    struct error error;
    int rc = candidates_open(&list, args->path, &error);

    if (rc == 0 && file != NULL) rc = add_own_policies(args, file, &list, &error);
    if (rc == 0) rc = trace_replay(args->trace, &list, &error);
    if (rc != 0) fprintf(stderr, "loomcache-check: %s\n", error.text);
    candidates_close(&list);
    return rc == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}

/* ---- the program ----------------------------------------------------------------------------- */

static struct registry *registry;
static char plugin_path[OPTION_TEXT_MAX];

static int try_loading(const struct subject *none, struct error *error)
{
    (void)none;
    return registry_load(registry, plugin_path, error);
}

/* load_subject() first loads the file in a child process, because a constructor or the entry
 * function may crash or hang. */
static bool load_subject(const struct arguments *args, char ret[CHECK_RESULT_BYTES])
{
    static const struct conformance_check check = {.run = try_loading};
    struct error error = {0};
    int rc = registry_create(args->path, &registry, &error);

    if (rc == 0 && !args->is_restarted &&
        !check_process_run(&check, &(struct subject){0}, args->limits, ret))
        return false;
    if (rc == 0) rc = try_loading(NULL, &error);
    snprintf(ret, CHECK_RESULT_BYTES, "%s", error.text);
    return rc == 0;
}

int main(int argc, char **argv)
{
    static struct arguments args;
    const char *restarted_for = check_process_init(argv);
    struct tally tally = {1, 0};
    char result[CHECK_RESULT_BYTES];

    if (argc == 2 && strcmp(argv[1], "--version") == 0) {
        printf("loomcache-check %s (%s)\n", LOOM_VERSION, version_commit);
        return EXIT_SUCCESS;
    }
    if (!parse_arguments(argv, &args)) {
        bool is_help = argc == 2 && strcmp(argv[1], "--help") == 0;

        fputs(usage, is_help ? stdout : stderr);
        return is_help ? EXIT_SUCCESS : EXIT_USAGE;
    }
    if (args.file == NULL) return run_trace(&args, NULL);
    snprintf(plugin_path, sizeof plugin_path, "%s%s", strchr(args.file, '/') != NULL ? "" : "./",
             args.file);
    if (args.trace != NULL) return run_trace(&args, plugin_path);
    args.is_restarted = restarted_for != NULL;
    if (args.is_restarted) args.only = restarted_for;
    else puts("TAP version 13");
    if (!load_subject(&args, result)) {
        printf("not ok 1 - loads: %s\n1..1\n", result);
        registry_destroy(registry);
        return EXIT_FAILURE;
    }
    if (!args.is_restarted) puts("ok 1 - loads");
    for (size_t i = 0; i < registry_count(registry); i++)
        run_checks(registry_at(registry, i), &args, &tally);
    if (tally.n == 1 && args.only != NULL) {
        printf("not ok %u - the file contains no plugin named %s\n", ++tally.n, args.only);
        tally.n_failed++;
    }
    printf("1..%u\n", tally.n);
    fflush(stdout);
    /* exit() would run the plugin's destructors without a time limit. */
    _exit(tally.n_failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE);
}
