/* This file runs the pre-flight checks in child processes (see preflight.h). */
#include "plugins/internal/plugin_safety/preflight.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "core/base/hash.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/text.h"
#include "core/config/config_builds.h"
#include "core/plugin/builds.h"
#include "plugins/internal/cluster/discovery_api.h"
#include "plugins/internal/plugin_safety/crash_marker.h"
#include "plugins/internal/plugin_safety/libraries.h"
#include "plugins/internal/plugin_safety/plugin_safety.h"

#define PROGRAM "loomcache-check"
#define PASSED_MAX 32u

struct preflight_check {
    uint64_t digest;             /* It identifies the build and the options. */
    const struct plugin *plugin; /* It is NULL if only the loading of the file is checked. */
    char file[PATH_MAX];
    /* The environment, with a NUL after each variable. An argument could not hide a secret. */
    struct text variables;
    pid_t pid; /* It is 0 unless the program is running. */
    int fd;
    char output[4096];
    size_t output_bytes;
    struct error result;
};

static thread_local struct preflight *attempt;
static thread_local bool has_suspect;
/* This is the failure of a check that no setter would ask for. Its code is 0 if there is none. */
static thread_local struct error foreseen;

/* ---- the child process ----------------------------------------------------------------------- */

static bool find_program(char ret[PATH_MAX])
{
    ssize_t n = readlink("/proc/self/exe", ret, PATH_MAX - sizeof PROGRAM);
    char *slash = n > 0 ? memrchr(ret, '/', (size_t)n) : NULL;

    if (slash != NULL) memcpy(slash + 1, PROGRAM, sizeof PROGRAM);
    return slash != NULL && access(ret, X_OK) == 0;
}

int child_spawn(const char *const *argv, char *const *environment, pid_t *ret_pid, int *ret_fd)
{
    posix_spawn_file_actions_t actions;
    int ends[2], rc;

    if (pipe2(ends, O_CLOEXEC) != 0) return errno;
    fcntl(ends[0], F_SETFL, O_NONBLOCK);
    posix_spawn_file_actions_init(&actions);
    rc = posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO);
    if (rc == 0) rc = posix_spawn_file_actions_adddup2(&actions, ends[1], STDERR_FILENO);
    if (rc == 0)
        rc = posix_spawn(ret_pid, argv[0], &actions, NULL, (char *const *)(uintptr_t)argv,
                         environment);
    posix_spawn_file_actions_destroy(&actions);
    close(ends[1]);
    if (rc == 0) *ret_fd = ends[0];
    else close(ends[0]);
    return rc;
}

static int spawn_program(struct preflight_check *c, const char *program)
{
    const struct plugin *plugin = c->plugin;
    const char *argv[] = {program,  "--quick",
                          "--only", plugin != NULL ? plugin->section : "",
                          "--path", plugin != NULL ? registry_path(plugin->registry) : "",
                          c->file,  NULL};
    char *environment[OPTIONS_MAX + 2] = {NULL};

    for (size_t at = 0, n = 0; at < c->variables.used; at += strlen(environment[n++]) + 1)
        environment[n] = c->variables.at + at;
    return child_spawn(argv, environment, &c->pid, &c->fd);
}

static bool start_check(struct preflight_check *c)
{
    char program[PATH_MAX];

    if (!find_program(program)) {
        LOG_WARN("plugin",
                 "cannot find " PROGRAM " next to this executable: skipping the pre-flight check "
                 "of %s",
                 c->file);
        return false;
    }
    int rc = spawn_program(c, program);

    if (rc != 0) error_set(&c->result, LOOM_E_IO, "cannot run %.200s: %s", program, strerror(rc));
    return rc == 0;
}

/* Output that does not fit is discarded. One call reads at most what a pipe holds. */
static void read_output(struct preflight_check *c)
{
    char block[65536];
    ssize_t n = read(c->fd, block, sizeof block);
    size_t space = sizeof c->output - 1 - c->output_bytes;

    if (n <= 0) return;
    memcpy(c->output + c->output_bytes, block, (size_t)n < space ? (size_t)n : space);
    c->output_bytes += (size_t)n < space ? (size_t)n : space;
}

static void note_failure(struct preflight_check *c)
{
    const char *line = strstr(c->output, "not ok ");

    line = line != NULL ? line + strspn(line, "not k0123456789-") : c->output;
    int bytes = (int)strcspn(line, "\n");

    if (c->plugin != NULL)
        error_set(&c->result, LOOM_E_CONFIG,
                  "pre-flight check failed for %s %s (" PROGRAM "): %.*s",
                  plugin_kind_noun(c->plugin->kind), c->plugin->name, bytes, line);
    /* A file that is merely refused is harmless, and the node explains that refusal itself. */
    else if (strstr(c->output, "not ok 1 - ") != NULL && !strstr(line, "cannot load plugin"))
        error_set(&c->result, LOOM_E_CONFIG, "pre-flight check failed (" PROGRAM "): %.*s", bytes,
                  line);
}

/* poll_check() returns true once c->result is final. */
static bool poll_check(struct preflight_check *c)
{
    int status = -1;

    if (c->pid == 0 && !start_check(c)) return true;
    bool has_ended = waitpid(c->pid, &status, WNOHANG) != 0;

    read_output(c);
    if (!has_ended) return false;
    close(c->fd);
    c->pid = 0;
    if (status != 0) note_failure(c);
    const struct discovery_service *discovery = service_find(SERVICE_DISCOVERY);

    if (c->plugin != NULL && c->plugin->kind == PLUGIN_DISCOVERY && discovery != NULL)
        discovery->note_trial();
    return true;
}

static void free_check(struct preflight_check *c)
{
    if (c->pid != 0) {
        kill(c->pid, SIGKILL);
        waitpid(c->pid, NULL, 0);
        close(c->fd);
    }
    if (c->variables.used > 0) explicit_bzero(c->variables.at, c->variables.used);
    text_free(&c->variables);
    mem_free(MEM_CONFIG, c);
}

/* ---- attempts -------------------------------------------------------------------------------- */

void preflight_enter(struct preflight *checks) { attempt = checks; }
bool preflight_is_waiting(void) { return attempt != NULL && attempt->n_done < attempt->n; }

bool preflight_poll(struct preflight *checks)
{
    while (checks->n_done < checks->n && poll_check(checks->all[checks->n_done])) checks->n_done++;
    return checks->n_done == checks->n;
}

bool preflight_await(struct preflight *checks)
{
    bool is_waiting = checks->n_done < checks->n;

    attempt = NULL;
    while (!preflight_poll(checks)) uv_sleep(PREFLIGHT_POLL_MS);
    return is_waiting;
}

void preflight_free(struct preflight *checks)
{
    while (checks->n > 0) free_check(checks->all[--checks->n]);
    checks->n_done = 0;
    if (has_suspect) crash_marker_suspect(0);
    has_suspect = false;
    attempt = NULL;
}

/* ---- results --------------------------------------------------------------------------------- */

static int refuse_for_now(struct error *error)
{
    return error_set(error, LOOM_E_BUSY, "the pre-flight check has not run yet");
}

/* new_check() returns NULL if memory is exhausted. `plugin` may be NULL. */
static struct preflight_check *new_check(const struct config *config, const struct plugin *plugin,
                                         const char *file, uint64_t content_hash)
{
    struct preflight_check *c = mem_zalloc(MEM_CONFIG, sizeof *c);
    const char *libraries = getenv("LD_LIBRARY_PATH");
    char name[CONFIG_NAME_MAX];

    if (c == NULL) return NULL;
    c->plugin = plugin;
    snprintf(c->file, sizeof c->file, "%s", file);
    text_add(&c->variables, "LD_LIBRARY_PATH=%s%c", libraries != NULL ? libraries : "", '\0');
    for (size_t i = 0; plugin != NULL && i < options_count(plugin->options); i++) {
        const char *option = plugin->options[i].key;
        const struct config_key *key = config_find_in(config, plugin->section, option);

        if (key != NULL)
            text_add(&c->variables, "%s=%s%c",
                     option_env_name(plugin->section, option, name, sizeof name), key->text, '\0');
    }
    if (c->variables.failed) {
        free_check(c);
        return NULL;
    }
    c->digest = hash_key(c->variables.at, c->variables.used, 0, content_hash + (uintptr_t)plugin);
    return c;
}

/* get_result() takes over `c`. A missing result is left to the next attempt if may_wait is set. */
static int get_result(struct preflight_check *c, bool may_wait, struct error *error)
{
    size_t i = 0;

    if (c == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory for a pre-flight check");
    while (attempt != NULL && i < attempt->n && attempt->all[i]->digest != c->digest) i++;
    bool is_listed = attempt != NULL && i < attempt->n;

    if (attempt != NULL && !is_listed && may_wait && i < PREFLIGHT_CHECKS_MAX) {
        attempt->all[attempt->n++] = c;
        return refuse_for_now(error);
    }
    if (is_listed && i < attempt->n_done) c->result = attempt->all[i]->result;
    else if (is_listed) refuse_for_now(&c->result);
    else
        while (!poll_check(c)) uv_sleep(PREFLIGHT_POLL_MS);
    int rc = c->result.code != 0 ? error_set(error, c->result.code, "%s", c->result.text) : 0;

    free_check(c);
    return rc;
}

static int let_run(uint64_t content_hash)
{
    has_suspect |= attempt != NULL;
    if (attempt != NULL) crash_marker_suspect(content_hash);
    return 0;
}

/* At startup, a file is not checked, because the node has nothing to lose yet. */
int preflight_check_file(const char *path, uint64_t content_hash, struct error *error)
{
    if (attempt == NULL || content_hash == 0) return 0;
    int rc = crash_marker_check_build(content_hash, strrchr(path, '/') + 1, error);

    if (rc == 0) rc = get_result(new_check(NULL, NULL, path, content_hash), true, error);
    return rc != 0 ? rc : let_run(content_hash);
}

/* file_of_build() prefers the plugin's own file, because a copy finds nothing through $ORIGIN. */
static const char *file_of_build(const struct plugin *plugin)
{
    Dl_info copy;
    bool is_current = access(plugin->file, F_OK) == 0 && !registry_is_outdated(plugin);

    return is_current || dladdr(plugin->name, &copy) == 0 ? plugin->file : copy.dli_fname;
}

/* The node's message for an invalid option names its place. But validate_options() may run in the
 * node only if the process of the check has survived it. */
static int explain_failure(const struct config *config, const struct plugin *plugin,
                           struct error *error)
{
    struct error own;

    if (error == NULL) return LOOM_E_CONFIG;
    if (error->code == LOOM_E_CONFIG && strstr(error->text, "starts, and frees") != NULL &&
        strstr(error->text, "cannot load") == NULL && strstr(error->text, "killed by") == NULL &&
        strstr(error->text, "timed out") == NULL && strstr(error->text, "exited") == NULL &&
        config_check_plugin(config, plugin, &own) != 0)
        *error = own;
    return error->code;
}

/* A cluster tries a policy several times before it applies it, so its success is remembered. The
 * result of another plugin may depend on its servers. */
static int check_with_options(const struct config *config, const struct plugin *plugin,
                              bool may_wait, struct error *error)
{
    static uint64_t passed[PASSED_MAX];
    static size_t n_passed;

    if (!plugin_is_third_party(plugin)) return 0;
    if (crash_marker_check_name(plugin, error) != 0 || crash_marker_check(plugin, error) != 0)
        return LOOM_E_CONFIG;
    if (!config_uses(config, plugin) && libraries_check(plugin, error) != 0) return LOOM_E_CONFIG;
    struct preflight_check *c =
        new_check(config, plugin, file_of_build(plugin), plugin->content_hash);
    uint64_t digest = c != NULL ? c->digest : 0;

    for (size_t i = 0; c != NULL && i < PASSED_MAX; i++) {
        if (passed[i] != digest) continue;
        free_check(c);
        return 0;
    }
    int rc = get_result(c, may_wait, error);

    if (rc == 0 && plugin->kind == PLUGIN_EVICTION) passed[n_passed++ % PASSED_MAX] = digest;
    return rc;
}

int preflight_check_plugin(const struct config *config, const struct plugin *plugin,
                           struct error *error)
{
    if (check_with_options(config, plugin, false, error) != 0)
        return explain_failure(config, plugin, error);
    return plugin->kind == PLUGIN_EVICTION ? let_run(plugin->content_hash) : 0;
}

/* The advisor starts its policies again after the change of any option, and has no setter. */
static void foresee_option(const struct config *config, const struct config_key *key)
{
    const struct plugin *plugin = key->plugin;
    struct error error;

    if (plugin_is_simulated(config, plugin) && crash_marker_check(plugin, NULL) == 0) {
        if (check_with_options(config, plugin, true, &error) == LOOM_E_CONFIG) foreseen = error;
    } else if (config_uses(config, plugin) && plugin_can_swap(plugin) &&
               !(key->def.option.flags & LOOM_OPTION_LIVE)) {
        check_with_options(config, plugin, true, &error);
    }
}

static int end_foresight(struct error *error)
{
    const struct error failure = foreseen;

    foreseen.code = 0;
    if (preflight_is_waiting()) return refuse_for_now(error);
    return failure.code != 0 ? error_set(error, failure.code, "%s", failure.text) : 0;
}

/* A plugin that cannot be loaded, or that fails its check, is reported by its setter. */
int preflight_foresee(struct config *config, const struct config_key *key, struct error *error)
{
    if (key == NULL) return end_foresight(error);
    if (attempt == NULL) return 0;
    enum plugin_kind kind = config_kind_selected(key);
    const struct plugin *plugin;
    const char *names = key->text;
    char word[CONFIG_NAME_MAX];
    struct error ignored;

    if (key->plugin != NULL) foresee_option(config, key);
    while (kind != PLUGIN_KINDS && option_next_word(&names, word, sizeof word)) {
        const char *name = kind == PLUGIN_EVICTION ? config_policy_plugin(word) : word;

        if (config_load_plugin(config, kind, name, &plugin, &ignored) == 0 &&
            (!config_uses(config, plugin) || kind == PLUGIN_EVICTION))
            check_with_options(config, plugin, true, &ignored);
    }
    return 0;
}
