/* This file implements the test helpers that backends.h declares. */
#include "backends.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "core/base/random.h"

#define BATCH_MAX 256u
#define PATTERN_BYTES (8 * MIB)
/* Criterion's own assertions tell the runner of each that holds. */
#define MUST(condition)                                                                                                \
    do {                                                                                                               \
        if (!(condition)) cr_assert_fail("%s: not so: %s", t.name, #condition);                                        \
    } while (0)

struct under_test t;
static struct registry *registry;
static struct random dice;
static uint64_t pattern[PATTERN_BYTES / 8];

static char *text_of(uint32_t serial) { return (char *)pattern + serial * 61u % MIB; }

static struct value *value_named(const struct loom_storage_io *io)
{
    uint32_t serial, low = 0;

    MUST(io->meta_bytes == sizeof serial);
    memcpy(&serial, io->meta, sizeof serial);
    for (uint32_t high = t.n_values; low < high;) {
        uint32_t middle = (low + high) / 2;

        if (t.values[middle].serial < serial) low = middle + 1;
        else high = middle;
    }
    if (low == t.n_values || t.values[low].place != io->location) return NULL;
    MUST(t.values[low].serial == serial && t.values[low].bytes == io->value_bytes);
    return &t.values[low];
}

static int moved(const struct loom_host *host, const struct loom_storage_io *from, uint64_t to)
{
    struct value *value = value_named(from);

    MUST(host == &t.instance->host && value != NULL);
    t.moved[t.n_moved++] = *value;
    value->place = to;
    return 0;
}

static int found(void *to, const struct loom_storage_io *io)
{
    MUST(to == &t && value_named(io) != NULL);
    t.n_found++;
    return 0;
}

void backend_choose(const char *name, uint64_t capacity_bytes)
{
    t.name = name;
    t.dir = scratch_path("values");
    t.direct = "false";
    t.env = (struct loom_storage_env){.struct_size = sizeof t.env, .capacity_bytes = capacity_bytes, .moved = moved};
    random_seed(&dice, 1);
    for (size_t i = 0; i < PATTERN_BYTES / 8; i++) pattern[i] = random_next(&dice);
    MUST(registry_create(plugins_path(), &registry, &t.error) == 0);
}

int backend_begin(bool is_warm)
{
    static const uint64_t now_ms;
    const struct plugin_env env = {.partition = LOOM_NODE_WIDE, .now_ms = &now_ms, .quiet = true};
    const struct option_setting settings[] = {{"dir", t.dir, "test"}, {"direct", t.direct, "test"}};
    const struct plugin *plugin;

    cr_assert_eq(registry_find(registry, PLUGIN_STORAGE, t.name, &plugin, &t.error), 0, "%s", t.error.text);
    int rc = plugin_instance_create(plugin, settings, strcmp(t.name, "file") == 0 ? 2 : 1, &env, &t.instance, &t.error);

    if (rc != 0) return rc;
    t.ops = plugin->ops;
    t.env.is_warm = is_warm;
    t.n_found = 0;
    if ((rc = t.ops->init(t.instance->self, &t.instance->host, &t.env)) != 0)
        return plugin_instance_failed(t.instance, rc, &t.error);
    if (is_warm && (rc = t.ops->recover(t.instance->self, found, &t)) != 0) backend_end();
    return rc;
}

void backend_begin_warm(void)
{
    values_forget();
    MUST(backend_begin(false) == 0);
    backend_end();
    MUST(backend_begin(true) == 0 && t.n_found == 0);
}

void backend_end(void)
{
    if (t.ops->fini != NULL) t.ops->fini(t.instance->self);
    plugin_instance_destroy(t.instance);
}

static struct loom_storage_io io_of(const struct value *value)
{
    return (struct loom_storage_io){.struct_size = sizeof(struct loom_storage_io),
                                    .location = value->place,
                                    .meta_bytes = sizeof value->serial,
                                    .value_bytes = value->bytes};
}

static void drop_moved(void)
{
    struct loom_storage_io ios[BATCH_MAX], *all[BATCH_MAX];

    while (t.n_moved > 0) {
        size_t n = 0;

        for (; n < BATCH_MAX && t.n_moved > 0; n++) *(all[n] = &ios[n]) = io_of(&t.moved[--t.n_moved]);
        t.ops->remove(t.instance->self, all, n);
    }
}

int backend_save(void)
{
    drop_moved();
    return t.ops->sync(t.instance->self);
}

static uint64_t charge_of(uint32_t bytes) { return t.ops->stored_size(t.instance->self, sizeof(uint32_t), bytes); }

static void give_up(uint32_t from, uint32_t n)
{
    for (uint32_t i = from; i < from + n; i++) {
        t.charged_bytes -= charge_of(t.values[i].bytes);
        t.moved[t.n_moved++] = t.values[i];
    }
    t.n_values -= n;
    memmove(&t.values[from], &t.values[from + n], (t.n_values - from) * sizeof *t.values);
}

void values_drop(uint32_t from, uint32_t n)
{
    give_up(from, n);
    drop_moved();
}

void values_forget(void) { t.charged_bytes = t.n_values = t.n_moved = 0; }

int values_put(uint32_t n, uint32_t bytes)
{
    struct loom_storage_io ios[BATCH_MAX], *all[BATCH_MAX];
    struct value values[BATCH_MAX];
    int rc = 0;

    MUST(n <= BATCH_MAX && t.n_values + n <= VALUES_MAX && bytes <= PATTERN_BYTES - MIB);
    while (t.charged_bytes + n * charge_of(bytes) > t.env.capacity_bytes)
        give_up((uint32_t)random_below(&dice, t.n_values), 1);
    drop_moved();
    for (uint32_t i = 0; i < n; i++) {
        values[i] = (struct value){0, ++t.last_serial, bytes};
        *(all[i] = &ios[i]) = io_of(&values[i]);
        ios[i].meta = (const char *)&values[i].serial;
        ios[i].value = text_of(values[i].serial);
    }
    t.ops->put(t.instance->self, all, n);
    for (uint32_t i = 0; i < n; i++) {
        if (rc == 0) rc = ios[i].result;
        if (ios[i].result != 0) continue;
        values[i].place = ios[i].location;
        t.values[t.n_values++] = values[i];
        t.charged_bytes += charge_of(bytes);
    }
    return rc;
}

int values_get(void)
{
    static char text[PATTERN_BYTES];
    int rc = 0;

    for (uint32_t i = 0; i < t.n_values; i++) {
        struct loom_storage_io io = io_of(&t.values[i]), *one = &io;

        io.value = text;
        t.ops->get(t.instance->self, &one, 1);
        if (io.result == 0 && memcmp(text, text_of(t.values[i].serial), io.value_bytes) != 0) return LOOM_E_INVALID;
        if (rc == 0) rc = io.result;
    }
    return rc;
}

uint32_t values_get_batch(void)
{
    struct loom_storage_io ios[BATCH_MAX], *all[BATCH_MAX];
    uint32_t n = t.n_values, n_failed = 0;

    MUST(n <= BATCH_MAX);
    for (uint32_t i = 0; i < n; i++) {
        *(all[i] = &ios[i]) = io_of(&t.values[i]);
        MUST((ios[i].value = calloc(1, ios[i].value_bytes + 1)) != NULL);
    }
    if (n > 0) t.ops->get(t.instance->self, all, n);
    for (uint32_t i = 0; i < n; i++) {
        MUST(ios[i].result != 0 || memcmp(ios[i].value, text_of(t.values[i].serial), ios[i].value_bytes) == 0);
        n_failed += ios[i].result != 0;
        free(ios[i].value);
    }
    return n_failed;
}

uint64_t metric_of(const char *name)
{
    for (uint32_t i = 0; i < t.instance->n_counters; i++)
        if (strcmp(t.instance->counters[i]->name, name) == 0) return t.instance->counters[i]->value;
    cr_assert_fail("%s has no metric %s", t.name, name);
    return 0;
}

static unsigned walk(const char *directory, void (*each)(const char *path))
{
    DIR *listing = opendir(directory);
    char path[4096];
    unsigned n = 0;

    MUST(listing != NULL);
    for (const struct dirent *file; (file = readdir(listing)) != NULL;) {
        if (file->d_name[0] == '.') continue;
        snprintf(path, sizeof path, "%s/%s", directory, file->d_name);
        if (each != NULL) each(path);
        n++;
    }
    closedir(listing);
    return n;
}

unsigned files_each(void (*each)(const char *path)) { return walk(t.dir, each); }
unsigned descriptors_open(void) { return walk("/proc/self/fd", NULL); }

static uint64_t sum_bytes;

static void add_blocks(const char *path)
{
    struct stat status;

    MUST(stat(path, &status) == 0);
    sum_bytes += (uint64_t)status.st_blocks * 512;
}

uint64_t files_bytes(void)
{
    sum_bytes = 0;
    add_blocks(t.dir);
    files_each(add_blocks);
    return sum_bytes;
}
