/* This file is the side of the restart check that runs in the node (see restart.h). */
#include "plugins/internal/plugin_safety/restart.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <link.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/auxv.h>
#include <sys/wait.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/plugin/attribution.h"
#include "core/server/audit.h"
#include "core/server/process.h"
#include "plugins/internal/common/file_stamp.h"
#include "plugins/internal/common/setting_error.h"
#include "plugins/internal/plugin_safety/plugin_safety.h"

#define WATCHED_MAX 512u
#define CHILD_MAX_MS 10000u
#define CHILD_POLL_MS 50
#define OUTPUT_BYTES_MAX (256u << 10)
/* The remedy for a failure may be a file that is not watched, such as a missing library. */
#define RETRY_MS 30000u

extern char **environ;

static struct {
    char program[PATH_MAX]; /* It is empty if a restart cannot be checked. */
    struct config_args args;
    struct text paths; /* The watched files, each with its NUL. */
    uint64_t stamps[WATCHED_MAX];
    size_t n_paths;
    bool is_due;
    uint64_t retry_ms;
    uint64_t n_changes, seen_changes; /* The first is the atomic number of changes of settings. */
    enum finding_level level;
    char finding[FINDING_TEXT_BYTES]; /* The worst result of the last dry start, or "". */
} restart;

static LOOM_PRINTF(2, 3) void note_result(enum finding_level level, const char *format, ...)
{
    va_list args;

    if (*restart.finding != '\0' && level <= restart.level) return;
    restart.level = level;
    va_start(args, format);
    vsnprintf(restart.finding, sizeof restart.finding, format, args);
    va_end(args);
}

static void note_error(const char *message)
{
    char redacted[FINDING_TEXT_BYTES / 2];

    setting_error_redact(message, redacted, sizeof redacted);
    note_result(FINDING_BAD, "restart would fail: %s Correct that before the node stops", redacted);
}

/* ---- the watched files ----------------------------------------------------------------------- */

static void watch_file(const char *path)
{
    for (size_t at = 0; at < restart.paths.used; at += strlen(restart.paths.at + at) + 1)
        if (strcmp(restart.paths.at + at, path) == 0) return;
    if (*path == '\0' || restart.n_paths == WATCHED_MAX) return;
    text_add_bytes(&restart.paths, path, strlen(path) + 1);
    if (!restart.paths.failed) restart.stamps[restart.n_paths++] = file_stamp(path);
}

static int watch_library(struct dl_phdr_info *library, size_t bytes, void *arg)
{
    (void)bytes, (void)arg;
    watch_file(library->dlpi_name);
    return 0;
}

static void watch_plugin(void *arg, const struct plugin *plugin)
{
    (void)arg;
    watch_file(plugin->file);
}

static bool has_any_file_changed(void)
{
    const char *path = restart.paths.at;
    bool has_changed = false;

    for (size_t i = 0; i < restart.n_paths; i++, path += strlen(path) + 1) {
        uint64_t stamp = file_stamp(path);

        has_changed |= stamp != restart.stamps[i];
        restart.stamps[i] = stamp;
    }
    return has_changed;
}

/* The path of the start is preferred, because an upgrade may change a symbolic link in it. */
static bool find_own_program(char ret[PATH_MAX])
{
    const char *started = (const char *)getauxval(AT_EXECFN);

    if (started == NULL || strncmp(started, "/proc/", strlen("/proc/")) == 0 ||
        file_stamp(started) != file_stamp("/proc/self/exe"))
        return readlink("/proc/self/exe", ret, PATH_MAX - 1) > 0;
    return snprintf(ret, PATH_MAX, "%s", started) < PATH_MAX;
}

int restart_open(struct server *server, struct error *error)
{
    const char *file = config_file(server->config);
    struct stat st;
    int argc = 0;

    /* A pipe can be read only once. */
    if (process_argv == NULL || (file != NULL && stat(file, &st) == 0 && !S_ISREG(st.st_mode)))
        return 0;
    while (process_argv[argc] != NULL) argc++;
    if (config_args_parse(argc, process_argv, &restart.args, error) != 0) return error->code;
    if (!find_own_program(restart.program)) return 0;
    watch_file(restart.program);
    if (file != NULL) watch_file(file);
    dry_start_each_file(server->config, watch_file);
    dl_iterate_phdr(watch_library, NULL);
    attribution_each(server->config->registry, watch_plugin, NULL);
    return 0;
}

void restart_close(void)
{
    text_free(&restart.paths);
    memset(&restart, 0, sizeof restart);
}

/* ---- child processes ------------------------------------------------------------------------- */

/* spawn_with() starts the program with `variables`, and the rest of the node's environment. */
static int spawn_with(const char *const *argv, const char *const *variables, pid_t *ret_pid,
                      int *ret_fd)
{
    struct text all = {0};

    /* Of two variables with the same name, the dynamic linker uses the later one. */
    for (char **at = environ; *at != NULL; at++) text_add_bytes(&all, at, sizeof *at);
    do text_add_bytes(&all, variables, sizeof *variables);
    while (*variables++ != NULL);
    int rc = all.failed ? ENOMEM : child_spawn(argv, (char **)(void *)all.at, ret_pid, ret_fd);

    text_free(&all);
    return rc;
}

/* run_program() stores the output in *ret, with a NUL in place of each newline. It returns the wait
 * status, or -1 after it has noted why there is none. */
static int run_program(const struct server *server, const char *const *argv,
                       const char *const *variables, struct text *ret)
{
    uint64_t until_ms = clock_boot_ms() + CHILD_MAX_MS;
    struct pollfd output = {.events = POLLIN};
    char block[4096];
    ssize_t n = -1;
    pid_t pid;
    int status = -1, rc = spawn_with(argv, variables, &pid, &output.fd);

    if (rc == ENOENT || rc == EACCES || rc == ENOEXEC)
        note_result(FINDING_BAD, "restart would fail: cannot run %.300s: %s. Reinstall LoomCache",
                    restart.program, strerror(rc));
    else if (rc != 0) note_result(FINDING_WARN, "restart not checked: %s", strerror(rc));
    if (rc != 0) return -1;
    while (n != 0 && clock_boot_ms() < until_ms && !LOAD_RELAXED(server->stopping)) {
        poll(&output, 1, CHILD_POLL_MS);
        n = read(output.fd, block, sizeof block);
        if (n > 0 && ret->used < OUTPUT_BYTES_MAX) text_add_bytes(ret, block, (size_t)n);
    }
    close(output.fd);
    if (n != 0) kill(pid, SIGKILL);
    while (waitpid(pid, &status, 0) < 0 && errno == EINTR) {
    }
    text_add_bytes(ret, "", 1);
    for (size_t i = 0; i < ret->used; i++)
        if (ret->at[i] == '\n') ret->at[i] = '\0';
        else if (ret->at[i] == '\t') ret->at[i] = ' ';
    if (n == 0 && !ret->failed) return status;
    note_result(FINDING_WARN,
                "restart not checked: loomcache --check-config has not ended in time");
    return -1;
}

#define LINES_EACH(line, text)                                                                     \
    for (char *line = (text).at; line != NULL && line < (text).at + (text).used;                   \
         line += strlen(line) + 1)

/* after_word() returns the rest of a line that begins with `word`, or NULL. */
static char *after_word(char *line, const char *word)
{
    return strncmp(line, word, strlen(word)) == 0 ? line + strlen(word) : NULL;
}

/* ---- the plugins that the dry start has skipped ---------------------------------------------- */

struct plugin_search {
    uint64_t content_hash;
    const char *section, *message;
    const struct plugin *found;
};

static void match_plugin(void *arg, const struct plugin *plugin)
{
    struct plugin_search *s = arg;
    char quoted[2 * OPTION_KEY_MAX];

    snprintf(quoted, sizeof quoted, "%s \"%s\"", plugin_kind_noun(plugin->kind), plugin->name);
    if (plugin_is_third_party(plugin) &&
        (plugin->content_hash == s->content_hash ||
         (s->section != NULL && strcmp(plugin->section, s->section) == 0) ||
         (s->message != NULL && strstr(s->message, quoted) != NULL)))
        s->found = plugin;
}

/* find_loaded_plugin() returns a third-party plugin of this node that matches a member of `s`. */
static const struct plugin *find_loaded_plugin(const struct server *server, struct plugin_search s)
{
    attribution_each(server->config->registry, match_plugin, &s);
    return s.found;
}

/* With these variables, as in `ldd -r`, the dynamic linker only lists what it cannot resolve. */
static void check_new_build(const struct server *server, const char *path)
{
    char preload[PATH_MAX + 16];
    struct text output = {0};

    snprintf(preload, sizeof preload, "LD_PRELOAD=%s", path);
    const char *const variables[] = {"LD_TRACE_LOADED_OBJECTS=1", "LD_BIND_NOW=1", "LD_WARN=1",
                                     preload, NULL};

    /* LD_PRELOAD would split such a path. */
    if (strpbrk(path, " :") == NULL)
        run_program(server, (const char *[]){restart.program, NULL}, variables, &output);
    LINES_EACH(line, output)
    if (strstr(line, "not found") != NULL || after_word(line, "undefined symbol") != NULL)
        note_result(FINDING_BAD,
                    "restart would fail: cannot load plugin %.200s: %.200s. Install its "
                    "libraries, or put the previous file back",
                    path, line + strspn(line, " "));
    text_free(&output);
    note_result(FINDING_NOTE,
                "restart would load a plugin file that has not been tried: %.300s. Try it with "
                "loomcache-check",
                path);
}

/* check_sections() validates the options of the loaded third-party plugins. Their tables are
 * data. */
static void check_sections(struct server *server)
{
    char *text = mem_alloc(MEM_CONFIG, INI_FILE_MAX + 1);
    struct ini ini = {0};
    struct error error;
    size_t bytes;

    if (text != NULL && ini_read(restart.args.file, text, &bytes, NULL) == 0) {
        restart.is_due = !config_lock_briefly(server->config); /* The parser has global state. */
        if (!restart.is_due) {
            ini_load_text(restart.args.file, text, bytes, &ini, &error);
            config_unlock(server->config);
        }
    }
    mem_free(MEM_CONFIG, text);
    for (const struct ini_entry *e = ini.entries; e != NULL && e < ini.entries + ini.n; e++) {
        const struct option_setting setting = {e->key, e->value, e->location};
        const struct plugin *plugin =
            find_loaded_plugin(server, (struct plugin_search){.section = e->section});

        if (plugin != NULL && !plugin_kind_has_sections(plugin->kind) &&
            !config_names_secret_file(plugin, e->key) &&
            options_apply(plugin->options, e->section, &setting, 1, NULL, &error) != 0)
            note_error(error.text);
    }
    ini_free(&ini);
}

/* ---- the result of the dry start ------------------------------------------------------------- */

/* check_values() compares the settings with which a valid configuration can lose the data or the
 * peers. The caller holds the lock of the configuration. */
static void check_values(const struct config *config, struct text output)
{
    bool has_common_secret = false, has_secret = false;
    bool has_identity = config->node.mode != NODE_MEMORY;
    char *name;

    LINES_EACH(line, output)
    {
        if ((name = after_word(line, "value ")) == NULL) continue;
        uint64_t hash = strtoull(name, &name, 16);

        name += *name == ' ';
        if (strstr(name, "secret") != NULL) {
            has_secret |= hash != 0 || dry_start_value(config, name) != 0;
            has_common_secret |=
                hash != 0 && (hash == dry_start_value(config, "cluster.secret") ||
                              hash == dry_start_value(config, "cluster.second_secret"));
        } else if (has_identity && hash != dry_start_value(config, name) &&
                   (config->server.persistence_enabled || after_word(name, "plugins.") == NULL)) {
            note_result(FINDING_WARN,
                        "restart may not find or load this node's data: the configuration now has "
                        "another value of %s. Undo that edit, unless it is intended",
                        name);
        }
    }
    if (config_is_clustered(config) && has_secret && !has_common_secret)
        note_result(
            FINDING_BAD,
            "restart may not rejoin the cluster: the configuration or its secret file has "
            "a cluster.secret that this node does not use yet. Before a restart or a reload, "
            "make sure that all members have that secret, as cluster.second_secret if need be");
}

/* An error is inconclusive if it concerns a plugin that a skipped file may provide. */
static void check_errors(struct server *server, struct text output, int status)
{
    bool has_skipped = false, has_new_build = false, has_error = false;
    char *rest;

    LINES_EACH(line, output)
    {
        if ((rest = after_word(line, "watch ")) != NULL) watch_file(rest);
        if ((rest = after_word(line, "skipped ")) == NULL) continue;
        uint64_t hash = strtoull(rest, &rest, 16);
        /* A file is skipped again for each of its settings. */
        bool is_repeated = memmem(output.at, (size_t)(line - output.at), line, strlen(line) + 1);

        has_skipped = true;
        watch_file(rest += *rest == ' ');
        if (is_repeated || find_loaded_plugin(server, (struct plugin_search){.content_hash = hash}))
            continue;
        has_new_build = true;
        check_new_build(server, rest);
    }
    LINES_EACH(line, output)
    {
        if ((rest = after_word(line, "loomcache: ")) == NULL || after_word(rest, "warning: "))
            continue;
        has_error = true;
        if (strstr(rest, DRY_START_SKIPPED) != NULL) continue;
        if (has_skipped && strstr(rest, "cannot find ") != NULL && strchr(rest, '"') != NULL &&
            strstr(rest, "cannot find plugin file") == NULL &&
            (has_new_build || find_loaded_plugin(server, (struct plugin_search){.message = rest})))
            continue;
        note_error(rest);
    }
    if (has_skipped && !has_new_build && restart.args.file != NULL) check_sections(server);
    if (status != 0 && (!has_error || WIFSIGNALED(status)))
        note_result(FINDING_BAD,
                    "restart would fail: %.200s --check-config has ended with status %d: %.200s. "
                    "Reinstall LoomCache and its libraries",
                    restart.program,
                    WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status),
                    strstr(output.at, "error while loading") != NULL ? output.at : "no message");
}

static void run_dry_start(struct server *server)
{
    const struct config_args *args = &restart.args;
    const char *argv[2 * CONFIG_ARGS_MAX + 4] = {restart.program, "--check-config",
                                                 args->file != NULL ? args->file : "/dev/null"};
    char variable[64];
    struct text output = {0};

    for (size_t i = 0; i < args->n_sets; i++) {
        argv[3 + 2 * i] = "--set";
        argv[4 + 2 * i] = args->sets[i];
    }
    snprintf(variable, sizeof variable, DRY_START_VARIABLE "=%" PRIu64, server->started_ms);
    *restart.finding = '\0';
    restart.is_due = false;
    int status = run_program(server, argv, (const char *[]){variable, NULL}, &output);

    if (status >= 0) check_errors(server, output, status);
    if (status >= 0 && config_lock_briefly(server->config)) {
        check_values(server->config, output);
        config_unlock(server->config);
    } else if (status >= 0) {
        restart.is_due = true;
    }
    text_free(&output);
    bool has_failed = *restart.finding != '\0' && restart.level > FINDING_NOTE;

    restart.retry_ms = has_failed ? clock_boot_ms() + RETRY_MS : 0;
}

void restart_audited(struct server *server, const struct audit_event *event)
{
    (void)server;
    if (event->kind == AUDIT_CONFIG) __atomic_fetch_add(&restart.n_changes, 1, __ATOMIC_RELAXED);
}

void restart_diagnose(struct diagnosis *d)
{
    struct config *config = d->server->config;

    if (*restart.program == '\0' || LOAD_RELAXED(d->server->stopping)) return;
    attribution_each(config->registry, watch_plugin, NULL);
    restart.is_due |= has_any_file_changed();
    /* A reload or a swap can end a finding without a change of a file. */
    uint64_t n_changes = LOAD_RELAXED(restart.n_changes);

    restart.is_due |= *restart.finding != '\0' && n_changes != restart.seen_changes;
    restart.seen_changes = n_changes;
    if (restart.is_due || (restart.retry_ms != 0 && clock_boot_ms() >= restart.retry_ms))
        run_dry_start(d->server);
    if (*restart.finding != '\0') d->report(d, restart.level, NULL, "%s", restart.finding);
}
