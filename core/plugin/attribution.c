/* This file attributes a crash or a slow call to a plugin (see attribution.h). */
#include "core/plugin/attribution.h"

#include <execinfo.h>
#include <link.h>
#include <stdio.h>
#include <string.h>

#include "core/plugin/descriptor.h"

#define FRAMES_MAX 64

/* This struct holds the load address and the address range of one plugin's shared object. */
struct code {
    const struct plugin *plugin; /* An atomic pointer; NULL marks a free slot. */
    uintptr_t base, begin, end;
    struct attribution_record record;
};
static struct code codes[REGISTRY_PLUGINS_MAX];
/* Only writers of codes[] take this lock. */
static pthread_mutex_t codes_lock = PTHREAD_MUTEX_INITIALIZER;

/* find_object() is a callback for dl_iterate_phdr(). On entry, code->base is the address to look
 * for. If this shared object contains it, the function fills *code with the object's addresses. */
static int find_object(struct dl_phdr_info *info, size_t size, void *arg)
{
    struct code *code = arg, found = {.base = info->dlpi_addr, .begin = UINTPTR_MAX};

    (void)size;
    for (size_t i = 0; i < info->dlpi_phnum; i++) {
        uintptr_t at = info->dlpi_addr + info->dlpi_phdr[i].p_vaddr;

        if (info->dlpi_phdr[i].p_type != PT_LOAD) continue;
        if (at < found.begin) found.begin = at;
        if (at + info->dlpi_phdr[i].p_memsz > found.end)
            found.end = at + info->dlpi_phdr[i].p_memsz;
    }
    if (code->base < found.begin || code->base >= found.end) return 0;
    *code = found;
    return 1;
}

thread_local volatile uint32_t attribution_n_returns;

void attribution_add(const struct plugin *plugin, const void *inside)
{
    struct code found = {.base = (uintptr_t)inside};
    size_t i = 0;

    if (dl_iterate_phdr(find_object, &found) == 0) return;
    pthread_mutex_lock(&codes_lock);
    while (i < REGISTRY_PLUGINS_MAX && codes[i].plugin != NULL) i++;
    if (i < REGISTRY_PLUGINS_MAX) {
        codes[i].base = found.base;
        codes[i].begin = found.begin;
        codes[i].end = found.end;
        codes[i].record = found.record;
        __atomic_store_n(&codes[i].plugin, plugin, __ATOMIC_RELEASE);
    }
    pthread_mutex_unlock(&codes_lock);
}

void attribution_remove(const struct plugin *plugin)
{
    pthread_mutex_lock(&codes_lock);
    for (size_t i = 0; i < REGISTRY_PLUGINS_MAX; i++)
        if (codes[i].plugin == plugin) __atomic_store_n(&codes[i].plugin, NULL, __ATOMIC_RELEASE);
    pthread_mutex_unlock(&codes_lock);
}

struct attribution_record *attribution_record(const struct plugin *plugin)
{
    static struct attribution_record of_none;

    for (size_t i = 0; i < REGISTRY_PLUGINS_MAX; i++)
        if (__atomic_load_n(&codes[i].plugin, __ATOMIC_ACQUIRE) == plugin) return &codes[i].record;
    return &of_none;
}

void attribution_each(const struct registry *registry,
                      void (*each)(void *arg, const struct plugin *), void *arg)
{
    for (size_t i = 0; i < REGISTRY_PLUGINS_MAX; i++) {
        const struct plugin *plugin = __atomic_load_n(&codes[i].plugin, __ATOMIC_ACQUIRE);

        if (plugin != NULL && (registry == NULL || plugin->registry == registry)) each(arg, plugin);
    }
}

/* code_of() returns the plugin that contains the address `frame`, or NULL if none does. If one file
 * has several descriptors, it picks the descriptor with the nearest function. */
static const struct code *code_of(const void *frame, uint32_t kinds, const char **ret_function)
{
    uintptr_t address = (uintptr_t)frame, nearest = 0, begin;
    const struct code *best = NULL;

    for (size_t i = 0; i < REGISTRY_PLUGINS_MAX; i++) {
        const struct code *code = &codes[i];
        const struct plugin *plugin = __atomic_load_n(&code->plugin, __ATOMIC_ACQUIRE);

        if (plugin == NULL || address < code->begin || address >= code->end) continue;
        if (!(kinds >> plugin->kind & 1)) continue;
        const char *function = descriptor_function(plugin, code->begin, address, &begin);

        if (best != NULL && begin <= nearest) continue;
        best = code;
        nearest = begin;
        *ret_function = function;
    }
    return best;
}

const struct plugin *attribution_find_kinds(uint32_t kinds, const char *label,
                                            char ret[ATTRIBUTION_TEXT_BYTES])
{
    void *frames[FRAMES_MAX];
    int n = backtrace(frames, FRAMES_MAX), inner = 0;
    const struct code *code = NULL, *outer;
    const char *function = NULL, *outer_function;

    while (inner < n && (code = code_of(frames[inner], kinds, &function)) == NULL) inner++;
    if (code == NULL) return NULL;
    for (int i = inner + 1; i < n && (outer = code_of(frames[i], kinds, &outer_function)) != NULL &&
                            outer->base == code->base;
         i++) {
        code = outer;
        function = outer_function;
    }
    const struct plugin *plugin = code->plugin;
    const char *slash = strrchr(plugin->file, '/');

    if (label != NULL) function = NULL;
    else label = "a function";
    snprintf(ret, ATTRIBUTION_TEXT_BYTES, "%s%s of %s %s (%.100s+%#zx)",
             function != NULL ? function : label, function != NULL ? "()" : "",
             plugin_kind_noun(plugin->kind), plugin->name, slash != NULL ? slash + 1 : plugin->file,
             (size_t)((uintptr_t)frames[inner] - code->base));
    return plugin;
}

const struct plugin *attribution_find(char ret[ATTRIBUTION_TEXT_BYTES])
{
    return attribution_find_kinds(UINT32_MAX, NULL, ret);
}
