/* This file runs the pre-flight check of a plugin in a child process (see preflight.h). */
#include "core/plugin/preflight.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "core/base/hash.h"
#include "core/base/log.h"
#include "core/base/mem.h"

#define PROGRAM "loomcache-check"
#define OUTPUT_BYTES 4096
#define VARIABLE_BYTES (OPTION_TEXT_MAX + 160)

static bool find_program(char ret[PATH_MAX])
{
    ssize_t n = readlink("/proc/self/exe", ret, PATH_MAX - sizeof PROGRAM);
    char *slash = n > 0 ? memrchr(ret, '/', (size_t)n) : NULL;

    if (slash != NULL) memcpy(slash + 1, PROGRAM, sizeof PROGRAM);
    return slash != NULL && access(ret, X_OK) == 0;
}

/* spawn_program() starts the program, and stores the read end of a pipe for its stdout and stderr
 * in *ret_fd. It returns 0 or an errno value. */
static int spawn_program(char *const *argv, char *const *environment, pid_t *ret_pid, int *ret_fd)
{
    posix_spawn_file_actions_t actions;
    int ends[2], rc;

    if (pipe2(ends, O_CLOEXEC) != 0) return errno;
    posix_spawn_file_actions_init(&actions);
    rc = posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO);
    if (rc == 0) rc = posix_spawn_file_actions_adddup2(&actions, ends[1], STDERR_FILENO);
    if (rc == 0) rc = posix_spawn(ret_pid, argv[0], &actions, NULL, argv, environment);
    posix_spawn_file_actions_destroy(&actions);
    close(ends[1]);
    if (rc == 0) *ret_fd = ends[0];
    else close(ends[0]);
    return rc;
}

/* await_program() reads the program's output, waits for it to exit, and returns its wait status.
 * Output that does not fit into the buffer is discarded. No timeout is needed, because the program
 * limits its own run time. */
static int await_program(pid_t pid, int fd, char output[OUTPUT_BYTES])
{
    char rest[512] = "";
    size_t bytes = 0;
    int status = -1;

    for (ssize_t n = 1; n > 0 || (n < 0 && errno == EINTR);) {
        bool fits = bytes < OUTPUT_BYTES - 1;

        n = read(fd, fits ? output + bytes : rest, fits ? OUTPUT_BYTES - 1 - bytes : sizeof rest);
        if (fits && n > 0) bytes += (size_t)n;
    }
    output[bytes] = '\0';
    close(fd);
    while (waitpid(pid, &status, 0) < 0 && errno == EINTR) continue;
    return status;
}

static int report_failure(const struct plugin *plugin, const char *output, struct error *error)
{
    const char *line = strstr(output, "not ok ");
    char shown[400];

    if (line == NULL) line = output;
    else line += strspn(line, "not k0123456789-");
    snprintf(shown, sizeof shown, "%.*s", (int)strcspn(line, "\n"), line);
    return error_set(error, LOOM_E_CONFIG, "pre-flight check failed for %s %s (" PROGRAM "): %s",
                     plugin_kind_noun(plugin->kind), plugin->name, shown);
}

static int run_program(const struct plugin *plugin, const struct option_setting *settings,
                       size_t n_settings, struct error *error)
{
    char program[PATH_MAX], output[OUTPUT_BYTES];
    /* Settings are passed in the environment instead of as arguments, because they may be
     * secret. */
    char *environment[OPTIONS_MAX + 1] = {NULL};
    const char *argv[] = {program,         "--quick", "--only",
                          plugin->section, "--path",  registry_path(plugin->registry),
                          plugin->file,    NULL};
    pid_t pid = 0;
    int fd = -1;

    if (!find_program(program)) {
        LOG_WARN("plugin",
                 "cannot find " PROGRAM
                 " next to this executable: skipping the pre-flight check of plugin %s",
                 plugin->name);
        return 0;
    }
    char (*variables)[VARIABLE_BYTES] = mem_alloc(MEM_CONFIG, (n_settings + 1) * VARIABLE_BYTES);

    if (variables == NULL)
        return error_set(error, LOOM_E_NOMEM,
                         "out of memory preparing the pre-flight check of a plugin");
    for (size_t i = 0; i < n_settings; i++) {
        size_t n =
            strlen(option_env_name(plugin->section, settings[i].key, variables[i], VARIABLE_BYTES));

        snprintf(variables[i] + n, VARIABLE_BYTES - n, "=%s", settings[i].value);
        environment[i] = variables[i];
    }
    int rc = spawn_program((char *const *)(uintptr_t)argv, environment, &pid, &fd);

    mem_free(MEM_CONFIG, variables);
    if (rc != 0) return error_set(error, LOOM_E_IO, "cannot run %.200s: %s", program, strerror(rc));
    return await_program(pid, fd, output) == 0 ? 0 : report_failure(plugin, output, error);
}

int preflight_run(const struct plugin *plugin, const struct option_setting *settings,
                  size_t n_settings, struct error *error)
{
    uint64_t digest = 1;

    for (size_t i = 0; i < n_settings; i++)
        digest = hash_key(settings[i].value, strlen(settings[i].value), 0,
                          hash_key(settings[i].key, strlen(settings[i].key), 0, digest));
    /* A cluster tries a policy several times before it applies it. */
    if (plugin->kind == PLUGIN_EVICTION && plugin->passed_digest == digest) return 0;
    int rc = run_program(plugin, settings, n_settings, error);

    if (rc == 0) ((struct plugin *)(uintptr_t)plugin)->passed_digest = digest;
    return rc;
}
