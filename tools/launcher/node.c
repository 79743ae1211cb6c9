/* This file runs loomcache and its tools (see launcher.h). */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/launcher/launcher.h"

[[noreturn]] static void execute_sibling(const char *const *argv, char *const *environment)
{
    char self[PATH_MAX] = "";
    const char *slash;

    if (readlink("/proc/self/exe", self, sizeof self - 1) < 0 ||
        (slash = strrchr(self, '/')) == NULL)
        launcher_fail("cannot find the directory of this program: /proc must be mounted");
    const char *path = launcher_format("%.*s/%s", (int)(slash - self), self, argv[0]);

    execve(path, (char *const *)(uintptr_t)argv, environment);
    launcher_fail("cannot run %s: %s", path, strerror(errno));
}

static pid_t fork_or_fail(void)
{
    pid_t pid = fork();

    if (pid < 0) launcher_fail("cannot start a process: %s", strerror(errno));
    return pid;
}

static void open_pipe(int ret[2])
{
    if (pipe2(ret, O_CLOEXEC) != 0) launcher_fail("cannot create a pipe: %s", strerror(errno));
}

static void redirect_to_null(int fd)
{
    int null = open("/dev/null", O_RDWR | O_CLOEXEC);

    if (null < 0 || dup2(null, fd) < 0) launcher_fail("cannot open /dev/null: %s", strerror(errno));
    close(null);
}

pid_t node_spawn(const char *const *argv, char *const *environment, int output_fd)
{
    pid_t parent = getpid(), pid = fork_or_fail();

    if (pid != 0) return pid;
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent) _exit(1);
    redirect_to_null(STDIN_FILENO);
    dup2(output_fd, STDOUT_FILENO);
    dup2(output_fd, STDERR_FILENO);
    execute_sibling(argv, environment);
}

bool node_succeeds(pid_t pid)
{
    int status;

    if (waitpid(pid, &status, 0) != pid) return false;
    if (WIFSIGNALED(status))
        launcher_log("a child process was ended by signal %d%s", WTERMSIG(status),
                     WTERMSIG(status) == SIGKILL
                         ? ", probably for lack of memory. An import needs memory for the data, "
                           "and for ten times the largest key"
                         : "");
    return WIFEXITED(status) && WEXITSTATUS(status) == 0;
}

/* report_at_origins() prints the node's errors, in which "PATH:LINE" becomes that line's origin. */
static void report_at_origins(char *output, const char *path)
{
    const char *prefix = launcher_format("loomcache: %s:", path);

    for (char *line, *rest; (line = strsep(&output, "\n")) != NULL;) {
        const char *origin = NULL;

        if (strncmp(line, prefix, strlen(prefix)) == 0)
            origin = settings_origin(strtoul(line + strlen(prefix), &rest, 10));
        if (origin != NULL) launcher_log("%s%s", origin, rest);
        else if (*line != '\0') launcher_log("%s", line);
    }
}

const char *node_check(void)
{
    const char *ini = settings_render();
    int fd = memfd_create("loomcache.ini", 0), output[2];

    if (fd < 0 || write(fd, ini, strlen(ini)) != (ssize_t)strlen(ini))
        launcher_fail("cannot store the configuration in memory: %s", strerror(errno));
    const char *path = launcher_format("/proc/self/fd/%d", fd);

    open_pipe(output);
    pid_t pid =
        node_spawn((const char *[]){"loomcache", "--check-config", path, NULL}, environ, output[1]);

    close(output[1]);
    char *messages = launcher_read(output[0], "the output of loomcache");

    if (node_succeeds(pid)) return path; /* The node logs any warnings again when it starts. */
    report_at_origins(messages, path);
    launcher_fail("cannot start: the node does not accept the translated configuration");
}

/* detach_process() returns only in the child. The parent copies the child's standard error, which
 * ends with a NUL byte when the node is ready (plugins/internal/admin/launcher.h). */
static void detach_process(void)
{
    int errors[2];
    char byte;

    open_pipe(errors);
    if (fork_or_fail() == 0) {
        setsid();
        redirect_to_null(STDIN_FILENO);
        redirect_to_null(STDOUT_FILENO);
        dup2(errors[1], STDERR_FILENO);
        return;
    }
    close(errors[1]);
    while (read(errors[0], &byte, 1) == 1) {
        if (byte == '\0') launcher_finish();
        fputc(byte, stderr);
    }
    launcher_fail("cannot start: the node has exited");
}

void node_execute(const char *ini_path)
{
    if (settings_get("launcher.daemonize") != NULL) detach_process();
    execute_sibling((const char *[]){"loomcache", ini_path, NULL}, environ);
}
