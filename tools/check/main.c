/* The program loomcache-check runs the conformance checks for each plugin in a shared object, and
 * reports the results in TAP format. */
#include <ftw.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "core/plugin/attribution.h"
#include "tools/check/conformance.h"
#include "tools/check/trace_replay.h"

#define STEPS 2000000u
#define QUICK_STEPS 20000u
#define CPU_S 120u
#define QUICK_CPU_S 2u
#define WAIT_PER_CPU 10u /* The wall-clock limit is this multiple of the CPU limit. */
#define EXIT_USAGE 2

static const char usage[] =
    "usage: loomcache-check [--quick] [--steps N] [--only KIND.NAME] [--path DIRECTORIES]\n"
    "                       FILE [KEY=VALUE ...]\n"
    "       loomcache-check --trace TRACE [--only KIND.NAME] [--path DIRECTORIES]\n"
    "                       [FILE [KEY=VALUE ...]]\n"
    "Checks that each plugin in FILE follows the rules of its kind. The output is in TAP format.\n"
    "  --quick   run only the short checks that a node runs before it swaps a plugin\n"
    "  --steps   number of random operations in each check (default 2000000)\n"
    "  --only    check only the plugin with this kind and name\n"
    "  --path    directories of the bundled plugins, if they are not in the default location\n"
    "  --trace   instead of checking, replay a file from loomctl trace, and print the miss ratios\n"
    "            of the eviction policies in FILE and of the bundled ones\n"
    "Set plugin options with KEY=VALUE, or with the variables LOOMCACHE_<KIND>_<NAME>_<KEY>.\n"
    "A storage backend runs in a temporary directory under TMPDIR, and relative paths start "
    "there.\n"
    "The exit code is 0 if all checks pass, 1 if a check fails, and 2 for invalid usage.\n";

struct arguments {
    bool is_quick;
    uint64_t n_steps;
    const char *only, *file, *trace;
    char path[OPTION_TEXT_MAX];
    char **settings;
};

static bool parse_arguments(char **argv, struct arguments *ret)
{
    plugin_file_default_path(ret->path, sizeof ret->path);
    for (argv++; *argv != NULL && **argv == '-'; argv++) {
        if (strcmp(*argv, "--quick") == 0) ret->is_quick = true;
        else if (argv[1] == NULL) return false;
        else if (strcmp(*argv, "--only") == 0) ret->only = *++argv;
        else if (strcmp(*argv, "--trace") == 0) ret->trace = *++argv;
        else if (strcmp(*argv, "--steps") == 0) ret->n_steps = strtoull(*++argv, NULL, 10);
        else if (strcmp(*argv, "--path") == 0) snprintf(ret->path, sizeof ret->path, "%s", *++argv);
        else return false;
    }
    if ((ret->file = *argv) == NULL) return ret->trace != NULL;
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
        if (value == NULL && (option->flags & LOOM_REQUIRED)) value = option->preset;
        if (value != NULL)
            ret[n++] = (struct option_setting){option->key, value, "command line or environment"};
    }
    return n;
}

/* ---- one check, in its own process ----------------------------------------------------------- */

static int result_fd;

static void on_check_signal(int number)
{
    char where[ATTRIBUTION_TEXT_BYTES];
    bool is_timeout = number == SIGXCPU || number == SIGALRM;

    if (is_timeout) dprintf(result_fd, "timed out");
    else dprintf(result_fd, "killed by SIG%s", sigabbrev_np(number));
    if (attribution_find(where) != NULL) dprintf(result_fd, "; stack: %s", where);
    _exit(EXIT_FAILURE);
}

static _Noreturn void run_child(const struct conformance_check *check,
                                const struct subject *subject, uint32_t cpu_s,
                                const char *directory)
{
    static const int signals[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT, SIGXCPU, SIGALRM};
    struct error result = {0};
    char where[ATTRIBUTION_TEXT_BYTES];

    /* The first call loads a library, which is not safe in a signal handler. */
    attribution_find(where);
    for (size_t i = 0; i < sizeof signals / sizeof *signals; i++)
        signal(signals[i], on_check_signal);
    LOOM_ASSERT(*directory == '\0' || chdir(directory) == 0);
    setrlimit(RLIMIT_CPU, &(struct rlimit){cpu_s, cpu_s + 1});
    alarm(cpu_s * WAIT_PER_CPU);
    int rc = check->run(subject, &result);

    dprintf(result_fd, "%s", result.text);
    _exit(rc == 0 ? EXIT_SUCCESS : EXIT_FAILURE);
}

/* make_directory() creates the working directory for a check that writes files. It sets ret to ""
 * if the check needs none. */
static bool make_directory(const struct subject *subject, char ret[PATH_MAX])
{
    const char *parent = getenv("TMPDIR");

    *ret = '\0';
    if (subject->plugin->kind != PLUGIN_STORAGE) return true;
    snprintf(ret, PATH_MAX, "%s/loomcache-check-XXXXXX", parent && *parent ? parent : "/tmp");
    return mkdtemp(ret) != NULL;
}

static int remove_one(const char *path, const struct stat *status, int type, struct FTW *where)
{
    (void)status, (void)type, (void)where;
    remove(path);
    return 0;
}

static bool run_check(const struct conformance_check *check, const struct subject *subject,
                      uint32_t cpu_s, char *result, size_t capacity)
{
    int ends[2], status = -1;
    char directory[PATH_MAX];
    size_t bytes = 0;
    pid_t pid;

    fflush(stdout);
    if (!make_directory(subject, directory) || pipe(ends) != 0 || (pid = fork()) < 0) {
        perror("loomcache-check");
        exit(EXIT_FAILURE);
    }
    result_fd = ends[1];
    if (pid == 0) run_child(check, subject, cpu_s, directory);
    close(ends[1]);
    for (ssize_t n; (n = read(ends[0], result + bytes, capacity - 1 - bytes)) > 0;)
        bytes += (size_t)n;
    result[bytes] = '\0';
    close(ends[0]);
    waitpid(pid, &status, 0);
    if (*directory != '\0') nftw(directory, remove_one, 16, FTW_DEPTH | FTW_PHYS | FTW_MOUNT);
    if (status != 0 && bytes == 0)
        snprintf(result, capacity, "the check's process exited without a message");
    return status == 0;
}

/* ---- all checks ------------------------------------------------------------------------------ */

struct tally {
    unsigned n, n_failed;
};

static void run_checks(const struct plugin *plugin, const struct arguments *args,
                       struct tally *tally)
{
    static const struct conformance_check *const of_kind[PLUGIN_KINDS] = {
        [PLUGIN_EVICTION] = eviction_checks,
        [PLUGIN_STORAGE] = storage_checks,
        [PLUGIN_DISCOVERY] = node_wide_checks,
        [PLUGIN_EXPORTER] = node_wide_checks,
        [PLUGIN_COMMAND] = command_checks};
    const struct conformance_check *const lists[] = {instance_checks, of_kind[plugin->kind], NULL};
    struct option_setting settings[OPTIONS_MAX];
    char result[1024];

    if (args->only != NULL && strcmp(args->only, plugin->section) != 0) return;
    const struct subject subject = {
        plugin, settings, gather_settings(plugin, args->settings, settings), args->n_steps};

    for (size_t i = 0; lists[i] != NULL; i++)
        for (const struct conformance_check *check = lists[i]; check->title != NULL; check++) {
            if (args->is_quick && !check->is_quick) continue;
            bool good = run_check(check, &subject, args->is_quick ? QUICK_CPU_S : CPU_S, result,
                                  sizeof result);

            tally->n_failed += !good;
            printf("%sok %u - %s %s%s%s\n", good ? "" : "not ", ++tally->n, plugin->section,
                   check->title, *result != '\0' ? ": " : "", result);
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
        rc = candidates_add(list, plugin->name, NULL, settings,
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

int main(int argc, char **argv)
{
    static struct arguments args;
    struct registry *registry = NULL;
    struct tally tally = {1, 0};
    struct error error;
    char file[OPTION_TEXT_MAX];

    if (!parse_arguments(argv, &args)) {
        bool is_help = argc == 2 && strcmp(argv[1], "--help") == 0;

        fputs(usage, is_help ? stdout : stderr);
        return is_help ? EXIT_SUCCESS : EXIT_USAGE;
    }
    if (args.file == NULL) return run_trace(&args, NULL);
    snprintf(file, sizeof file, "%s%s", strchr(args.file, '/') != NULL ? "" : "./", args.file);
    if (args.trace != NULL) return run_trace(&args, file);
    puts("TAP version 13");
    if (registry_create(args.path, &registry, &error) != 0 ||
        registry_load(registry, file, &error) != 0) {
        printf("not ok 1 - loads: %s\n1..1\n", error.text);
        registry_destroy(registry);
        return EXIT_FAILURE;
    }
    printf("ok 1 - loads\n");
    for (size_t i = 0; i < registry_count(registry); i++)
        run_checks(registry_at(registry, i), &args, &tally);
    if (tally.n == 1 && args.only != NULL) {
        printf("not ok %u - the file contains no plugin named %s\n", ++tally.n, args.only);
        tally.n_failed++;
    }
    printf("1..%u\n", tally.n);
    registry_destroy(registry);
    return tally.n_failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
