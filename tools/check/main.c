/* The program loomcache-check runs the conformance checks for each plugin in a shared object, and
 * reports the results in TAP format. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/base/version.h"
#include "tools/check/process.h"
#include "tools/check/trace_replay.h"

#define QUICK_STEPS 20000u
#define CPU_S 120u
#define QUICK_CPU_S 2u
#define STALL_S 20u
#define EXIT_USAGE 2
#define VARIABLE_BYTES 256

static const char usage[] =
    "usage: loomcache-check [--quick] [--steps N] [--only KIND.NAME] [--path DIRECTORIES]\n"
    "                       [--timeout SECONDS] [--write] [--samples SAMPLES]\n"
    "                       FILE [KEY=VALUE ...]\n"
    "       loomcache-check --trace TRACE [--limits LIST] [--svg PICTURE] [--only KIND.NAME]\n"
    "                       [--path DIRECTORIES] [FILE [KEY=VALUE ...]]\n"
    "       loomcache-check --version\n"
    "Checks that each plugin in FILE follows the rules of its kind. The output is in TAP format.\n"
    "  --quick   run only the short checks that a node runs before it swaps a plugin\n"
    "  --steps   number of random operations in each check (default 2000000); with fewer,\n"
    "            a policy is not checked with a million entries\n"
    "  --only    check only the plugin with this kind and name\n"
    "  --path    directories of the bundled plugins, if they are not in the default location\n"
    "  --timeout the time after which a call into the plugin counts as a hang (default 20)\n"
    "  --write   also check store() of a source, which writes rows to its database\n"
    "  --samples a file with valid requests of a protocol, one in each line, with the escapes\n"
    "            \\r, \\n, \\\\ and \\xHH\n"
    "  --trace   instead of checking, replay a trace, and print the miss ratios of the eviction\n"
    "            policies in FILE and of the bundled ones. TRACE is a file from loomctl trace, or\n"
    "            has a line key,size for each read; - reads such lines from the standard input\n"
    "  --limits  the limits of the replay, such as 64MiB,1GiB or 1000keys,5000keys, or shares of\n"
    "            all data in a key,size trace (default " TRACE_DEFAULT_LIMITS ")\n"
    "  --svg     also draw the miss ratio curves into this file\n"
    "Set plugin options with KEY=VALUE, or with the variables LOOMCACHE_<KIND>_<NAME>_<KEY>.\n"
    "A storage backend runs in a temporary directory under TMPDIR, and relative paths start "
    "there.\n"
    "The exit code is 0 if all checks pass, 1 if a check fails, and 2 for invalid usage.\n";

struct arguments {
    bool is_quick, writes;
    struct check_limits limits;
    uint64_t n_steps;
    const char *only, *file, *samples;
    struct trace_request trace;
    char path[OPTION_TEXT_MAX];
    char **settings;
    bool is_restarted; /* True in the process that check_process_restart() has started. */
};

static bool refuse_word(const char *problem, const char *word)
{
    fprintf(stderr, "loomcache-check: %s: %s\n", problem, word);
    return false;
}

static bool parse_count(const char *flag, const char *text, uint64_t *ret)
{
    if (bytes_to_u64(slice_of_text(text), ret) && *ret > 0 && *ret <= UINT32_MAX) return true;
    fprintf(stderr, "loomcache-check: invalid %s %s: expected a number from 1 to %u\n", flag, text,
            UINT32_MAX);
    return false;
}

/* parse_flag() parses a flag that has a value. */
static bool parse_flag(const char *flag, const char *value, struct arguments *ret)
{
    struct error error;
    uint64_t n;

    if (strcmp(flag, "--steps") == 0) return parse_count(flag, value, &ret->n_steps);
    if (strcmp(flag, "--timeout") == 0) {
        if (!parse_count(flag, value, &n)) return false;
        ret->limits.stall_s = (uint32_t)n;
    } else if (strcmp(flag, "--limits") == 0) {
        if (limits_parse(value, &ret->trace.limits, &error) == 0) return true;
        fprintf(stderr, "loomcache-check: %s\n", error.text);
        return false;
    } else if (strcmp(flag, "--only") == 0) ret->only = value;
    else if (strcmp(flag, "--trace") == 0) ret->trace.path = value;
    else if (strcmp(flag, "--svg") == 0) ret->trace.svg_path = value;
    else if (strcmp(flag, "--samples") == 0) ret->samples = value;
    else if (strcmp(flag, "--path") == 0) snprintf(ret->path, sizeof ret->path, "%s", value);
    else return refuse_word("unknown option", flag);
    return true;
}

static bool parse_arguments(char **argv, struct arguments *ret)
{
    plugin_file_default_path(ret->path, sizeof ret->path);
    ret->limits.stall_s = STALL_S;
    for (argv++; *argv != NULL && **argv == '-'; argv++) {
        if (strcmp(*argv, "--quick") == 0) ret->is_quick = true;
        else if (strcmp(*argv, "--write") == 0) ret->writes = true;
        else if (argv[1] != NULL && parse_flag(argv[0], argv[1], ret)) argv++;
        else return false;
    }
    bool has_check_flags = ret->is_quick || ret->writes || ret->n_steps > 0 || ret->samples != NULL;
    bool has_trace_flags = ret->trace.limits.n > 0 || ret->trace.svg_path != NULL;

    if (ret->trace.path != NULL ? has_check_flags : has_trace_flags) return false;
    ret->trace.stall_s = ret->limits.stall_s;
    if ((ret->file = *argv) == NULL) return ret->trace.path != NULL && ret->only == NULL;
    ret->limits.cpu_s = ret->is_quick ? QUICK_CPU_S : CPU_S;
    if (ret->n_steps == 0) ret->n_steps = ret->is_quick ? QUICK_STEPS : CONFORMANCE_STEPS;
    for (ret->settings = ++argv; *argv != NULL; argv++)
        if (strchr(*argv, '=') == NULL) return refuse_word("expected KEY=VALUE after FILE", *argv);
    return true;
}

/* ---- the options of the plugins -------------------------------------------------------------- */

static bool is_selected(const struct plugin *plugin, const struct arguments *args)
{
    return (args->only == NULL || strcmp(args->only, plugin->section) == 0) &&
           (args->trace.path == NULL || plugin->kind == PLUGIN_EVICTION);
}

/* given_value() returns the value of an option in the arguments or the environment, or NULL. */
static const char *given_value(const struct plugin *plugin, const char *key, char **given)
{
    char variable[VARIABLE_BYTES];
    const char *value = getenv(option_env_name(plugin->section, key, variable, sizeof variable));
    size_t bytes = strlen(key);

    for (char **word = given; *word != NULL; word++)
        if (strncmp(*word, key, bytes) == 0 && (*word)[bytes] == '=') value = *word + bytes + 1;
    return value;
}

static bool has_given_options(const struct plugin *plugin, char **given)
{
    for (size_t i = 0; i < options_count(plugin->options); i++)
        if (given_value(plugin, plugin->options[i].key, given) != NULL) return true;
    return false;
}

/* verify_key() fails unless a selected plugin has the option. The message omits the value, which
 * may be a secret. */
static int verify_key(const struct registry *plugins, const struct arguments *args, const char *key,
                      struct error *error)
{
    char nearest[OPTION_KEY_MAX] = "", known[300] = "";
    bool has_selected = false;

    for (size_t i = 0; i < registry_count(plugins); i++) {
        const struct plugin *plugin = registry_at(plugins, i);

        if (!is_selected(plugin, args)) continue;
        if (options_find(plugin->options, key) != NULL) return 0;
        has_selected = true;
        for (size_t k = 0; k < options_count(plugin->options); k++) {
            const char *candidate = plugin->options[k].key;
            const size_t used = strlen(known);

            bytes_suggest(key, candidate, nearest, sizeof nearest);
            if (!option_lists_word(known, candidate))
                snprintf(known + used, sizeof known - used, "%s%s", used ? ", " : "", candidate);
        }
    }
    if (!has_selected) return 0; /* The caller reports that instead. */
    if (*nearest != '\0')
        return error_set(error, LOOM_E_CONFIG, "unknown option %s; did you mean %s?", key, nearest);
    return error_set(error, LOOM_E_CONFIG, "unknown option %s; %s%s", key,
                     *known != '\0' ? "the options are " : "the plugin has no options", known);
}

/* verify_variable() fails if a variable such as "NAME=value" is meant for the plugin, but names
 * none of its options. */
static int verify_variable(const struct plugin *plugin, const char *variable, struct error *error)
{
    char prefix[VARIABLE_BYTES], name[VARIABLE_BYTES];
    const size_t n = strlen(option_env_name(plugin->section, "", prefix, sizeof prefix));
    const int name_bytes = (int)strcspn(variable, "=");

    if (strncmp(variable, prefix, n) != 0) return 0;
    snprintf(name, sizeof name, "%s_%.*s", plugin->name, name_bytes - (int)n, variable + n);
    char *key = name + strlen(plugin->name) + 1;

    for (char *c = key; *c != '\0'; c++) {
        /* The variables of lru_sampled also begin like those of lru. */
        if (*c == '_') {
            *c = '\0';
            if (registry_has(plugin->registry, plugin->kind, name)) return 0;
            *c = '_';
        }
        *c = (char)tolower((unsigned char)*c);
    }
    if (options_find(plugin->options, key) != NULL) return 0;
    options_unknown(plugin->options, key, error);
    return error_wrap(error, "unknown option in the variable %.*s", name_bytes, variable);
}

/* verify_options() fails if gather_settings() would ignore an argument or a variable. */
static int verify_options(const struct registry *plugins, const struct arguments *args,
                          struct error *error)
{
    char key[2 * OPTION_KEY_MAX];

    for (char **word = args->settings; *word != NULL; word++) {
        snprintf(key, sizeof key, "%.*s", (int)strcspn(*word, "="), *word);
        if (verify_key(plugins, args, key, error) != 0) return error->code;
    }
    for (size_t i = 0; i < registry_count(plugins); i++) {
        const struct plugin *plugin = registry_at(plugins, i);

        for (char **variable = environ; is_selected(plugin, args) && *variable != NULL; variable++)
            if (verify_variable(plugin, *variable, error) != 0) return error->code;
    }
    return 0;
}

/* gather_settings() collects the plugin's options from the arguments and the environment. */
static size_t gather_settings(const struct plugin *plugin, char **given,
                              struct option_setting ret[OPTIONS_MAX])
{
    size_t n = 0;

    for (size_t i = 0; i < options_count(plugin->options); i++) {
        const struct loom_option *option = &plugin->options[i];
        const char *value = given_value(plugin, option->key, given);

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
    const struct conformance_check *const further[PLUGIN_KINDS] = {
        [PLUGIN_DISCOVERY] = discovery_checks,
        [PLUGIN_SOURCE] = args->writes ? source_write_checks : NULL};
    const struct conformance_check *const lists[] = {instance_checks, of_kind[plugin->kind],
                                                     further[plugin->kind], NULL};
    struct option_setting settings[OPTIONS_MAX];
    char result[CHECK_RESULT_BYTES];

    if (!is_selected(plugin, args)) return;
    const struct subject subject = {
        plugin,        settings,      gather_settings(plugin, args->settings, settings),
        args->n_steps, args->samples, has_given_options(plugin, args->settings)};

    if (args->is_restarted) check_process_finish(conformance_replay_commands, &subject);
    for (size_t i = 0; lists[i] != NULL; i++)
        for (const struct conformance_check *check = lists[i]; check->title != NULL; check++) {
            if (args->is_quick && !check->is_quick) continue;
            bool good = check_process_run(check, &subject, args->limits, result);

            if (!good && slice_begins(slice_of_text(result), CONFORMANCE_SLOW))
                good = check_process_run(check, &subject, args->limits, result);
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

    if (rc == 0) rc = verify_options(list->registry, args, error);
    for (size_t i = 0; rc == 0 && i < registry_count(list->registry); i++) {
        const struct plugin *plugin = registry_at(list->registry, i);

        if (!is_selected(plugin, args)) continue;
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
    if (rc == 0) rc = trace_replay(&args->trace, &list, &error);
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
    if (rc == 0 && !args->is_restarted) rc = verify_options(registry, args, &error);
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
    if (args.trace.path != NULL) return run_trace(&args, plugin_path);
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
