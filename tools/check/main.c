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

#include "core/plugin/blame.h"
#include "tools/check/trials.h"

#define STEPS 2000000u
#define QUICK_STEPS 20000u
#define CPU_S 120u
#define QUICK_CPU_S 2u
#define WAIT_PER_CPU 10u /* The wall-clock limit is this multiple of the CPU limit. */
#define EXIT_USAGE 2

static const char usage[] =
    "usage: loomcache-check [--quick] [--steps N] [--only KIND.NAME] [--path FOLDERS]\n"
    "                       FILE [KEY=VALUE ...]\n"
    "Loads a plugin and holds what it offers to the rules of its kind; reports in TAP.\n"
    "  --quick   only what a node tries before a swap, in a moment\n"
    "  --steps   random operations of one trial (2000000)\n"
    "  --path    where the plugins that ship lie, if not beside this program or installed\n"
    "Options of the plugin: KEY=VALUE, or LOOMCACHE_<KIND>_<NAME>_<KEY> in the environment.\n"
    "A storage backend runs in a folder below TMPDIR that is removed: relative paths lead there.\n"
    "Exit code 0: all is well; 1: something is not; 2: usage.\n";

struct arguments {
    bool is_quick;
    uint64_t n_steps;
    const char *only, *file;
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
        else if (strcmp(*argv, "--steps") == 0) ret->n_steps = strtoull(*++argv, NULL, 10);
        else if (strcmp(*argv, "--path") == 0) snprintf(ret->path, sizeof ret->path, "%s", *++argv);
        else return false;
    }
    if ((ret->file = *argv) == NULL) return false;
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
        if (value != NULL) ret[n++] = (struct option_setting){option->key, value, "as given"};
    }
    return n;
}

/* ---- one check, in its own process ----------------------------------------------------------- */

static int said_fd;

static void on_trial_signal(int number)
{
    char where[BLAME_TEXT_BYTES];
    bool is_late = number == SIGXCPU || number == SIGALRM;

    if (is_late) dprintf(said_fd, "it does not end");
    else dprintf(said_fd, "killed by SIG%s", sigabbrev_np(number));
    if (blame_stack(where) != NULL) dprintf(said_fd, "; on the stack: %s", where);
    _exit(EXIT_FAILURE);
}

static _Noreturn void run_child(const struct trial *trial, const struct subject *subject,
                                uint32_t cpu_s, const char *folder)
{
    static const int signals[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT, SIGXCPU, SIGALRM};
    struct error said = {0};
    char where[BLAME_TEXT_BYTES];

    /* The first call loads a library, which is not safe in a signal handler. */
    blame_stack(where);
    for (size_t i = 0; i < sizeof signals / sizeof *signals; i++)
        signal(signals[i], on_trial_signal);
    LOOM_ASSERT(*folder == '\0' || chdir(folder) == 0);
    setrlimit(RLIMIT_CPU, &(struct rlimit){cpu_s, cpu_s + 1});
    alarm(cpu_s * WAIT_PER_CPU);
    int rc = trial->run(subject, &said);

    dprintf(said_fd, "%s", said.text);
    _exit(rc == 0 ? EXIT_SUCCESS : EXIT_FAILURE);
}

/* make_directory() creates the working directory for a check that writes files. It sets ret to ""
 * if the check needs none. */
static bool make_folder(const struct subject *subject, char ret[PATH_MAX])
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

static bool run_trial(const struct trial *trial, const struct subject *subject, uint32_t cpu_s,
                      char *said, size_t room)
{
    int ends[2], status = -1;
    char folder[PATH_MAX];
    size_t bytes = 0;
    pid_t pid;

    fflush(stdout);
    if (!make_folder(subject, folder) || pipe(ends) != 0 || (pid = fork()) < 0) {
        perror("loomcache-check");
        exit(EXIT_FAILURE);
    }
    said_fd = ends[1];
    if (pid == 0) run_child(trial, subject, cpu_s, folder);
    close(ends[1]);
    for (ssize_t n; (n = read(ends[0], said + bytes, room - 1 - bytes)) > 0;) bytes += (size_t)n;
    said[bytes] = '\0';
    close(ends[0]);
    waitpid(pid, &status, 0);
    if (*folder != '\0') nftw(folder, remove_one, 16, FTW_DEPTH | FTW_PHYS | FTW_MOUNT);
    if (status != 0 && bytes == 0) snprintf(said, room, "its process has ended without a word");
    return status == 0;
}

/* ---- all checks ------------------------------------------------------------------------------ */

struct tally {
    unsigned n, n_failed;
};

static void run_trials(const struct plugin *plugin, const struct arguments *args,
                       struct tally *tally)
{
    static const struct trial *const of_kind[PLUGIN_KINDS] = {
        [PLUGIN_EVICTION] = trials_of_policy,
        [PLUGIN_STORAGE] = trials_of_values,
        [PLUGIN_DISCOVERY] = trials_of_node_wide,
        [PLUGIN_EXPORTER] = trials_of_node_wide,
        [PLUGIN_COMMAND] = trials_of_commands};
    const struct trial *const lists[] = {trials_of_instance, of_kind[plugin->kind], NULL};
    struct option_setting settings[OPTIONS_MAX];
    char said[1024];

    if (args->only != NULL && strcmp(args->only, plugin->section) != 0) return;
    const struct subject subject = {
        plugin, settings, gather_settings(plugin, args->settings, settings), args->n_steps};

    for (size_t i = 0; lists[i] != NULL; i++)
        for (const struct trial *trial = lists[i]; trial->title != NULL; trial++) {
            if (args->is_quick && !trial->is_quick) continue;
            bool good =
                run_trial(trial, &subject, args->is_quick ? QUICK_CPU_S : CPU_S, said, sizeof said);

            tally->n_failed += !good;
            printf("%sok %u - %s %s%s%s\n", good ? "" : "not ", ++tally->n, plugin->section,
                   trial->title, *said != '\0' ? ": " : "", said);
        }
}

int main(int argc, char **argv)
{
    static struct arguments args;
    struct registry *registry = NULL;
    struct tally tally = {1, 0};
    struct error error;
    char file[OPTION_TEXT_MAX];

    if (!parse_arguments(argv, &args)) {
        bool is_asked = argc == 2 && strcmp(argv[1], "--help") == 0;

        fputs(usage, is_asked ? stdout : stderr);
        return is_asked ? EXIT_SUCCESS : EXIT_USAGE;
    }
    snprintf(file, sizeof file, "%s%s", strchr(args.file, '/') != NULL ? "" : "./", args.file);
    puts("TAP version 13");
    if (registry_create(args.path, &registry, &error) != 0 ||
        registry_load(registry, file, &error) != 0) {
        printf("not ok 1 - it loads: %s\n1..1\n", error.text);
        registry_destroy(registry);
        return EXIT_FAILURE;
    }
    printf("ok 1 - it loads\n");
    for (size_t i = 0; i < registry_count(registry); i++)
        run_trials(registry_at(registry, i), &args, &tally);
    if (tally.n == 1 && args.only != NULL) {
        printf("not ok %u - it offers %s\n", ++tally.n, args.only);
        tally.n_failed++;
    }
    printf("1..%u\n", tally.n);
    registry_destroy(registry);
    return tally.n_failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
