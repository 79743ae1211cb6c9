/* This file runs and supervises the process of a check (see process.h). */
#include "tools/check/process.h"

#include <ftw.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "core/plugin/attribution.h"

#define WAIT_PER_CPU 10u /* The wall-clock limit is this multiple of the CPU limit. */
#define POLLS_PER_S 10u
#define GRACE_S 3u /* The time that a process has to report its stack before it is killed. */
#define RESTART_VARIABLE "LOOM_CHECK_RESTARTED"
#define SHIFT_S (400 * 86400 + 3600 + 60 + 1) /* This changes every field of a date. */
/* The child writes its message and these two bytes to a pipe. An exit code would not prove that a
 * check has passed, because a plugin can call exit(). */
#define PROGRESS '\1'
#define PASSED '\2'

static int result_fd = -1;
static char **arguments;
static const char *volatile activity;

/* ---- the child ------------------------------------------------------------------------------- */

void conformance_activity(const char *text) { activity = text; }

void conformance_progress(void)
{
    static int64_t reported;
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
    int64_t tick = now.tv_sec * 10 + now.tv_nsec / 100000000;

    if (__atomic_exchange_n(&reported, tick, __ATOMIC_RELAXED) != tick &&
        write(result_fd, &(char){PROGRESS}, 1) != 1)
        _exit(EXIT_FAILURE);
}

static void on_check_signal(int number)
{
    char where[ATTRIBUTION_TEXT_BYTES] = "", line[CHECK_RESULT_BYTES];
    bool is_timeout = number == SIGXCPU || number == SIGALRM;
    bool has_stack = attribution_find(where) != NULL;
    const char *during = activity;

    snprintf(line, sizeof line, "%s%s%s%s%s%s", is_timeout ? CHECK_TIMED_OUT : "killed by SIG",
             is_timeout ? "" : sigabbrev_np(number), during != NULL ? " " : "",
             during != NULL ? during : "", has_stack ? "; stack: " : "", where);
    _exit(write(result_fd, line, strlen(line)) > 0 ? EXIT_FAILURE : 128 + number);
}

void check_process_finish(int (*run)(const struct subject *, struct error *),
                          const struct subject *subject)
{
    static const int signals[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT, SIGXCPU, SIGALRM};
    struct error result = {0};
    char where[ATTRIBUTION_TEXT_BYTES];

    /* The first call loads a library, which is not safe in a signal handler. */
    attribution_find(where);
    for (size_t i = 0; i < sizeof signals / sizeof *signals; i++)
        signal(signals[i], on_check_signal);
    signal(SIGPIPE, SIG_IGN); /* A node ignores it too. */
    int rc = run(subject, &result);

    dprintf(result_fd, "%s%c", result.text, rc == 0 ? PASSED : PROGRESS);
    _exit(rc == 0 ? EXIT_SUCCESS : EXIT_FAILURE);
}

void check_process_restart(const struct subject *subject, int input_fd)
{
    char value[sizeof subject->plugin->section + 16];
    int status = -1;
    pid_t pid = fork();

    if (pid == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        snprintf(value, sizeof value, "%d%s", result_fd, subject->plugin->section);
        if (setenv(RESTART_VARIABLE, value, 1) == 0 && dup2(input_fd, STDIN_FILENO) >= 0)
            execv("/proc/self/exe", arguments);
    }
    if (pid > 0) waitpid(pid, &status, 0);
    else dprintf(result_fd, "cannot start a second process");
    _exit(status == 0 ? EXIT_SUCCESS : EXIT_FAILURE);
}

const char *check_process_init(char **argv)
{
    char *section = getenv(RESTART_VARIABLE);

    arguments = argv;
    clock_shift_set(section != NULL ? SHIFT_S : 0);
    if (section != NULL) result_fd = (int)strtol(section, &section, 10);
    return section;
}

/* ---- the parent ------------------------------------------------------------------------------ */

/* make_directory() creates the working directory for a check that writes files. It sets ret to ""
 * if the check needs none. */
static bool make_directory(const struct subject *subject, char ret[PATH_MAX])
{
    const char *parent = getenv("TMPDIR");

    *ret = '\0';
    if (subject->plugin == NULL || subject->plugin->kind != PLUGIN_STORAGE) return true;
    snprintf(ret, PATH_MAX, "%s/loomcache-check-XXXXXX", parent && *parent ? parent : "/tmp");
    return mkdtemp(ret) != NULL;
}

static int remove_one(const char *path, const struct stat *status, int type, struct FTW *where)
{
    (void)status, (void)type, (void)where;
    remove(path);
    return 0;
}

/* supervise_child() collects the child's message until the child has ended. It counts idle polls
 * instead of reading a clock, so that a pause of the whole machine is not taken for a hang. */
static bool supervise_child(pid_t pid, int fd, uint32_t stall_s, char ret[CHECK_RESULT_BYTES])
{
    struct pollfd from = {.fd = fd, .events = POLLIN};
    const uint64_t stall_polls = (uint64_t)stall_s * POLLS_PER_S;
    bool has_passed = false, has_ended = false;
    uint64_t n_idle = 0;
    size_t bytes = 0;
    int status = 0;
    char c;

    for (;;) {
        if (poll(&from, 1, has_ended ? 0 : 1000 / POLLS_PER_S) > 0) {
            if (read(fd, &c, 1) != 1) break;
            if (n_idle < stall_polls) n_idle = 0;
            has_passed |= c == PASSED;
            if (c != PASSED && c != PROGRESS && bytes < CHECK_RESULT_BYTES - 1)
                ret[bytes++] = c == '\n' ? ' ' : c;
        } else if (has_ended || ++n_idle == stall_polls + GRACE_S * POLLS_PER_S) {
            break;
        } else {
            if (n_idle == stall_polls) kill(pid, SIGALRM);
            /* A process that the plugin has started may keep the pipe open. */
            has_ended = waitpid(pid, &status, WNOHANG) == pid;
        }
    }
    if (!has_ended && kill(pid, SIGKILL) == 0) waitpid(pid, &status, 0);
    ret[bytes] = '\0';
    if (has_passed && status == 0) return true;
    if (bytes > 0) return false;
    if (n_idle >= stall_polls) snprintf(ret, CHECK_RESULT_BYTES, CHECK_TIMED_OUT);
    else if (WIFSIGNALED(status))
        snprintf(ret, CHECK_RESULT_BYTES, "killed by signal %d", WTERMSIG(status));
    else snprintf(ret, CHECK_RESULT_BYTES, "the check's process exited without a message");
    return false;
}

bool check_process_run(const struct conformance_check *check, const struct subject *subject,
                       struct check_limits limits, char ret[CHECK_RESULT_BYTES])
{
    char directory[PATH_MAX];
    int ends[2];
    pid_t pid;

    fflush(stdout);
    if (!make_directory(subject, directory) || pipe(ends) != 0 || (pid = fork()) < 0) {
        perror("loomcache-check");
        exit(EXIT_FAILURE);
    }
    if (pid == 0) {
        result_fd = ends[1];
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        ASSERT(*directory == '\0' || chdir(directory) == 0);
        setrlimit(RLIMIT_CPU, &(struct rlimit){limits.cpu_s, limits.cpu_s + 1});
        alarm(limits.cpu_s * WAIT_PER_CPU);
        check_process_finish(check->run, subject);
    }
    close(ends[1]);
    bool has_passed = supervise_child(pid, ends[0], limits.stall_s, ret);

    close(ends[0]);
    if (*directory != '\0') nftw(directory, remove_one, 16, FTW_DEPTH | FTW_PHYS | FTW_MOUNT);
    return has_passed;
}
