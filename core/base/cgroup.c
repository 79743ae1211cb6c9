/* This file finds the process's cgroups and reads their limits (see cgroup.h). /proc/self/cgroup
 * has the path of the cgroup in each hierarchy, and /proc/self/mountinfo has the directory at which
 * the hierarchy, or a part of it, is mounted. */
#include "core/base/cgroup.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* For "no limit", cgroup v1 shows a number close to INT64_MAX. */
#define UNLIMITED_FROM (UINT64_C(1) << 60)

static FILE *open_in(const char *dir, const char *name)
{
    char path[PATH_MAX];

    if (snprintf(path, sizeof path, "%s/%s", dir, name) >= (int)sizeof path) return NULL;
    return fopen(path, "re");
}

/* read_number() returns word 0 or word 1 of a file, or 0 unless that word is a positive limit. */
static uint64_t read_number(const char *dir, const char *name, int word)
{
    FILE *file = open_in(dir, name);
    char words[2][32] = {"", ""};

    if (file == NULL) return 0;
    int n_words = fscanf(file, "%31s %31s", words[0], words[1]);

    fclose(file);
    if (n_words <= word || words[word][strspn(words[word], "0123456789")] != '\0') return 0;
    uint64_t n = strtoull(words[word], NULL, 10);

    return n < UNLIMITED_FROM ? n : 0;
}

static uint64_t read_memory_stat(const char *dir, const char *wanted)
{
    FILE *stat = open_in(dir, "memory.stat");
    char name[64], value[32];
    uint64_t n = 0;

    if (stat == NULL) return 0;
    while (fscanf(stat, "%63s %31s", name, value) == 2)
        if (strcmp(name, wanted) == 0) n = strtoull(value, NULL, 10);
    fclose(stat);
    return n < UNLIMITED_FROM ? n : 0;
}

static uint64_t lower_limit(uint64_t a, uint64_t b) { return a == 0 || (b != 0 && b < a) ? b : a; }

static uint64_t cpus_of(uint64_t quota_us, uint64_t period_us)
{
    uint64_t n = period_us != 0 ? (quota_us + period_us - 1) / period_us : 0;

    return n < UINT32_MAX ? n : UINT32_MAX;
}

/* read_directory() lowers *limits to the limits of one cgroup. Above memory.high the kernel slows
 * the process down until it is useless, so that value counts as a limit too. In v1,
 * hierarchical_memory_limit includes the ancestors that a container cannot see. */
static void read_directory(const char *dir, struct cgroup_limits *limits)
{
    static const char *const names[] = {"memory.max", "memory.high", "memory.limit_in_bytes"};
    uint64_t v2 = cpus_of(read_number(dir, "cpu.max", 0), read_number(dir, "cpu.max", 1));
    uint64_t v1 =
        cpus_of(read_number(dir, "cpu.cfs_quota_us", 0), read_number(dir, "cpu.cfs_period_us", 0));
    uint64_t before = limits->memory_bytes;

    limits->n_cpus = (uint32_t)lower_limit(limits->n_cpus, lower_limit(v1, v2));
    for (size_t i = 0; i < sizeof names / sizeof *names; i++)
        limits->memory_bytes = lower_limit(limits->memory_bytes, read_number(dir, names[i], 0));
    limits->memory_bytes =
        lower_limit(limits->memory_bytes, read_memory_stat(dir, "hierarchical_memory_limit"));
    if (limits->memory_bytes == before) return;
    limits->counts_sockets = read_number(dir, "memory.max", 0) != 0;
    if (strlen(dir) < sizeof limits->memory_dir) strcpy(limits->memory_dir, dir);
}

uint64_t cgroup_socket_bytes(const struct cgroup_limits *limits)
{
    return limits->counts_sockets ? read_memory_stat(limits->memory_dir, "sock") : 0;
}

/* list_has() returns true if the comma-separated list contains the word. */
static bool list_has(const char *list, const char *word)
{
    size_t n = strlen(word);

    for (const char *at = list; at != NULL; at = strchr(at, ',')) {
        at += *at == ',';
        if (strncmp(at, word, n) == 0 && (at[n] == ',' || at[n] == '\0')) return true;
    }
    return false;
}

/* unescape_path() decodes the octal escapes of mountinfo, such as \040 for a space, in place. */
static void unescape_path(char *path)
{
    char *to = path;

    for (const char *at = path; *at != '\0'; at++) {
        bool is_escape = *at == '\\' && strspn(at + 1, "01234567") >= 3;

        *to++ = is_escape ? (char)((at[1] - '0') * 64 + (at[2] - '0') * 8 + (at[3] - '0')) : *at;
        if (is_escape) at += 3;
    }
    *to = '\0';
}

/* read_ancestors() reads the cgroup at `path` and its ancestors, in a hierarchy whose directory
 * `top` is mounted at `mount`. It reads nothing if the mount does not contain the cgroup. */
static void read_ancestors(const char *root, const char *mount, const char *top, const char *path,
                           struct cgroup_limits *limits)
{
    size_t n_top = strcmp(top, "/") == 0 ? 0 : strlen(top), n_mount = strlen(root) + strlen(mount);
    char dir[PATH_MAX];

    if (strncmp(path, top, n_top) != 0 || (path[n_top] != '/' && path[n_top] != '\0') ||
        strncmp(path + n_top, "/..", 3) == 0 ||
        snprintf(dir, sizeof dir, "%s%s%s", root, mount, path + n_top) >= (int)sizeof dir)
        return;
    for (char *end = dir + strlen(dir); end != NULL; end = strrchr(dir + n_mount, '/')) {
        *end = '\0';
        read_directory(dir, limits);
    }
}

/* read_hierarchy() reads the limits in each mount of one hierarchy. controller is the name of a v1
 * controller, or NULL for the v2 hierarchy. */
static void read_hierarchy(const char *root, const char *controller, const char *path,
                           struct cgroup_limits *limits)
{
    FILE *mounts = open_in(root, "proc/self/mountinfo");
    char line[4096], top[1024], mount[1024], type[16], options[256];

    if (mounts == NULL) return;
    while (fgets(line, sizeof line, mounts) != NULL) {
        const char *rest = strstr(line, " - ");

        if (rest == NULL || sscanf(line, "%*s %*s %*s %1023s %1023s", top, mount) != 2 ||
            sscanf(rest, " - %15s %*s %255s", type, options) != 2 ||
            strcmp(type, controller != NULL ? "cgroup" : "cgroup2") != 0 ||
            (controller != NULL && !list_has(options, controller)))
            continue;
        unescape_path(top);
        unescape_path(mount);
        read_ancestors(root, mount, top, path, limits);
    }
    fclose(mounts);
}

struct cgroup_limits cgroup_read(const char *root)
{
    FILE *own = open_in(root, "proc/self/cgroup");
    struct cgroup_limits limits = {0};
    char line[4096];

    if (own == NULL) return limits;
    /* Each line has the form id:controllers:path. The line of v2 has no controllers. */
    while (fgets(line, sizeof line, own) != NULL) {
        char *controllers = strchr(line, ':');
        char *path = controllers != NULL ? strchr(++controllers, ':') : NULL;

        if (path == NULL) continue;
        *path++ = '\0';
        path[strcspn(path, "\n")] = '\0';
        if (*controllers == '\0') read_hierarchy(root, NULL, path, &limits);
        if (list_has(controllers, "memory")) read_hierarchy(root, "memory", path, &limits);
        if (list_has(controllers, "cpu")) read_hierarchy(root, "cpu", path, &limits);
    }
    fclose(own);
    return limits;
}
