/* This file is the side of the restart check that runs in the child process (see restart.h). */
#include <errno.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/base/hash.h"
#include "core/server/run.h"
#include "core/server/sizing.h"
#include "plugins/internal/plugin_safety/plugin_safety.h"
#include "plugins/internal/plugin_safety/restart.h"

/* A start creates these files, or fails. */
static const char *const created_files[] = {"log.file", "server.admin_socket", "audit.dir"};
static bool has_skipped;
static uint64_t node_started_ms; /* It is 0 unless this process is a dry start. */

static int skip_foreign_file(const char *path, uint64_t content_hash, struct error *error)
{
    struct stat st;

    if (content_hash == 0 && stat(path, &st) == 0 &&
        (uint64_t)st.st_ctim.tv_sec * 1000 + (uint64_t)st.st_ctim.tv_nsec / 1000000 <
            node_started_ms)
        return 0;
    has_skipped = true;
    printf("skipped %" PRIx64 " %s\n", content_hash, path);
    return error_set(error, LOOM_E_CONFIG, DRY_START_SKIPPED);
}

void dry_start_prepare(void)
{
    const char *started_ms = getenv(DRY_START_VARIABLE);

    if (started_ms == NULL) return;
    node_started_ms = strtoull(started_ms, NULL, 10);
    safety_hooks.check_file = skip_foreign_file;
    setlinebuf(stdout); /* Standard error goes to the same pipe. */
}

/* created_dir() returns the directory in which a start would create the setting's file, or NULL. */
static const char *created_dir(const struct config *config, const char *name, char buffer[PATH_MAX])
{
    const struct config_key *key = config_find(config, name);

    if (key == NULL || *key->text == '\0') return NULL;
    snprintf(buffer, PATH_MAX, "%s", key->text);
    return dirname(buffer);
}

/* A plugin's other files are left out, because it may write them all the time. */
static bool names_read_file(const struct ini *sources, const struct ini_entry *entry)
{
    size_t n = strlen(entry->key);
    char secret[INI_NAME_MAX];

    if (strcmp(entry->section, "acl") == 0) return strcmp(entry->key, "file") == 0;
    if (n <= strlen("_file") || strcmp(entry->key + n - strlen("_file"), "_file") != 0)
        return false;
    snprintf(secret, sizeof secret, "%.*s", (int)(n - strlen("_file")), entry->key);
    return ini_find(sources, entry->section, secret) != NULL ||
           strcmp(entry->section, "tls") == 0 ||
           strncmp(entry->section, "source.", strlen("source.")) == 0;
}

void dry_start_each_file(const struct config *config, void (*each)(const char *path))
{
    const struct ini *sources = config_sources(config);
    char buffer[PATH_MAX];
    const char *dir;

    for (const struct ini_entry *e = sources->entries; e < sources->entries + sources->n; e++)
        if (names_read_file(sources, e)) each(e->value);
    for (size_t i = 0; i < sizeof created_files / sizeof *created_files; i++)
        if ((dir = created_dir(config, created_files[i], buffer)) != NULL) each(dir);
}

uint64_t dry_start_value(const struct config *config, const char *name)
{
    const struct config_key *key = config_find(config, name);

    return key != NULL && *key->loaded != '\0' ? hash_key(key->loaded, strlen(key->loaded), 0, 0)
                                               : 0;
}

static void print_watched(const char *path) { printf("watch %s\n", path); }

void dry_start_describe(const struct config *config)
{
    static const char *const names[] = {"server.persistence_enabled",
                                        "persistence.dir",
                                        "node.id",
                                        "cluster.enabled",
                                        "cluster.mode",
                                        "cluster.secret",
                                        "cluster.second_secret",
                                        "plugins.disable",
                                        "plugins.commands"};

    if (node_started_ms == 0) return;
    dry_start_each_file(config, print_watched);
    for (size_t i = 0; i < sizeof names / sizeof *names; i++)
        printf("value %" PRIx64 " %s\n", dry_start_value(config, names[i]), names[i]);
}

/* --check-config leaves out the machine, because the file may be meant for another one. */
int dry_start_check(const struct config *config, struct error *error)
{
    char buffer[PATH_MAX];

    if (node_started_ms == 0) return 0;
    for (size_t i = 0; i < sizeof created_files / sizeof *created_files; i++) {
        const char *dir = created_dir(config, created_files[i], buffer);

        if (dir == NULL || access(config_find(config, created_files[i])->text, W_OK) == 0) continue;
        if (access(dir, W_OK | X_OK) != 0)
            return error_set(error, LOOM_E_CONFIG, "cannot create %s in %.200s: %s",
                             created_files[i], dir, strerror(errno));
    }
    return sizing_check(config, error);
}

/* A skipped file makes the loading fail, so --check-config will not reach the modules' checks. The
 * rules of users may name the commands of a skipped plugin, and then cannot be checked. */
int dry_start_check_early(struct config *config, struct ini_errors *errors, struct error *error)
{
    if (!has_skipped) return 0;
    int rc = server_register_commands(error);

    MODULES_EACH (module) {
        bool names_commands =
            strcmp(module->name, "acl") == 0 || strcmp(module->name, "admin") == 0;

        if (rc == 0 && module->check_config != NULL &&
            !(names_commands && *config->plugins.commands != '\0') &&
            module->check_config(config, error) != 0)
            rc = ini_errors_add(errors, LOOM_E_CONFIG, error);
    }
    return rc;
}
