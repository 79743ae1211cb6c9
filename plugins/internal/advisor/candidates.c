/* This file loads the policies that the advisor simulates (see candidates.h). */
#include "plugins/internal/advisor/candidates.h"

#include <string.h>

#include "core/base/mem.h"

/* If several are equally good, the advisor prefers the earlier one. */
const char *const candidates_bundled[CANDIDATES_BUNDLED] = {
    "wtinylfu", "s3fifo", "sieve", "lirs",        "arc",  "twoq",   "slru", "clock",
    "lru",      "gdsf",   "lfu",   "lru_sampled", "fifo", "random", "ttl"};

int candidates_open(struct candidates *list, const char *path, struct error *error)
{
    *list = (struct candidates){0};
    int rc = registry_create(path, &list->registry, error);

    /* A crash in a listed policy is still attributed, because the node's registry has it too. */
    if (rc == 0) registry_skip_attribution(list->registry);
    return rc;
}

void candidates_close(struct candidates *list)
{
    for (uint32_t i = 0; i < list->n; i++)
        mem_free(MEM_BACKGROUND, (void *)(uintptr_t)list->of[i].settings);
    registry_destroy(list->registry);
    *list = (struct candidates){0};
}

int candidates_find(const struct candidates *list, const char *name)
{
    for (uint32_t i = 0; i < list->n; i++)
        if (strcmp(list->of[i].plugin->name, name) == 0) return (int)i;
    return -1;
}

static const char *append_text(char **at, const char *text)
{
    size_t bytes = strlen(text) + 1;

    *at += bytes;
    return memcpy(*at - bytes, text, bytes);
}

/* copy_settings() returns the settings and their texts in one allocation, or NULL. */
static struct option_setting *copy_settings(const struct option_setting *from, size_t n)
{
    size_t bytes = (n + 1) * sizeof *from;

    for (size_t i = 0; i < n; i++) bytes += strlen(from[i].key) + strlen(from[i].value) + 2;
    struct option_setting *copy = mem_alloc(MEM_BACKGROUND, bytes);

    if (copy == NULL) return NULL;
    char *at = (char *)(copy + n);

    for (size_t i = 0; i < n; i++) {
        copy[i].key = append_text(&at, from[i].key);
        copy[i].value = append_text(&at, from[i].value);
        copy[i].location = "the node's settings";
    }
    return copy;
}

int candidates_add(struct candidates *list, const char *name, const struct option_setting *settings,
                   size_t n_settings, struct error *error)
{
    struct store_policy policy = {.n_settings = n_settings};

    if (candidates_find(list, name) >= 0) return 0;
    if (list->n == CANDIDATES_MAX)
        return error_set(error, LOOM_E_LIMIT, "expected at most %u policies", CANDIDATES_MAX);
    int rc = registry_find(list->registry, PLUGIN_EVICTION, name, &policy.plugin, error);

    if (rc != 0) return rc;
    if ((policy.settings = copy_settings(settings, n_settings)) == NULL)
        return error_set(error, LOOM_E_NOMEM, "out of memory");
    list->of[list->n++] = policy;
    return 0;
}
