/* This file validates the descriptors of a plugin file. The table kinds[] specifies the functions
 * and options that each kind of plugin requires. */
#include "core/plugin/descriptor.h"

#include <stdio.h>
#include <string.h>

#include <loomcache/command.h>
#include <loomcache/discovery.h>
#include <loomcache/eviction.h>
#include <loomcache/exporter.h>
#include <loomcache/protocol.h>
#include <loomcache/source.h>
#include <loomcache/storage.h>

#include "core/base/mem.h"
#include "core/plugin/options.h"

#define KIND_ID_MAX 80 /* Only this many bytes of a kind id are examined. */
#define OPTION_BYTES_1_0 64
#define OPS_BYTES_MAX (1 << 16) /* A larger struct_size is treated as corrupt. */

struct function {
    const char *name;
    size_t offset;
    bool required;
};
#define NEEDS(field) {#field, offsetof(OPS, field), true}
#define MAY(field) {#field, offsetof(OPS, field), false}

/* clang-format off */
#define OPS struct loom_eviction_ops
static const struct function eviction_functions[] = {
    NEEDS(init), MAY(fini), NEEDS(inserted), NEEDS(removed), MAY(evict), MAY(restored),
    MAY(accessed), MAY(missed), MAY(moved), MAY(cleared), MAY(capacity_changed), MAY(verify),
    MAY(validate_options), MAY(option_changed), MAY(size_changed), MAY(missed_late), {0}};
#undef OPS
#define OPS struct loom_storage_ops
static const struct function storage_functions[] = {
    NEEDS(init), MAY(fini), NEEDS(put), NEEDS(get), NEEDS(remove), MAY(stored_size), MAY(tick),
    MAY(sync), MAY(recover), MAY(parallel_reads), MAY(try_get), MAY(validate_options), {0}};
#undef OPS
#define OPS struct loom_discovery_ops
static const struct function discovery_functions[] = {
    NEEDS(init), MAY(fini), MAY(refresh), MAY(validate_options), MAY(option_changed), {0}};
#undef OPS
#define OPS struct loom_exporter_ops
static const struct function exporter_functions[] = {
    NEEDS(init), MAY(fini), MAY(validate_options), MAY(option_changed), {0}};
#undef OPS
#define OPS struct loom_command_ops
static const struct function command_functions[] = {
    MAY(init), MAY(fini), MAY(validate_options), {0}};
#undef OPS
#define OPS struct loom_source_ops
static const struct function source_functions[] = {
    NEEDS(load), MAY(store), MAY(listen), MAY(close), MAY(init), MAY(fini), MAY(validate_options),
    {0}};
#undef OPS
#define OPS struct loom_protocol_ops
static const struct function protocol_functions[] = {
    NEEDS(parse), NEEDS(render), MAY(init), MAY(fini), MAY(validate_options), {0}};
/* clang-format on */

static int check_protocol(const void *table, struct error *error)
{
    const struct loom_protocol_ops *ops = table;

    if (ops->state_size <= LOOM_PROTOCOL_STATE_MAX_BYTES) return 0;
    return error_set(error, LOOM_E_CONFIG, "state_size exceeds the limit of %u bytes",
                     LOOM_PROTOCOL_STATE_MAX_BYTES);
}

static int check_source(const void *table, struct error *error)
{
    const struct loom_source_ops *ops = table;

    if (ops->worker_size <= REGISTRY_INSTANCE_MAX) return 0;
    return error_set(error, LOOM_E_CONFIG, "worker_size exceeds the limit of %u bytes",
                     REGISTRY_INSTANCE_MAX);
}

static int check_storage(const void *table, struct error *error)
{
    const struct loom_storage_ops *ops = table;

    if ((ops->sync == NULL) == (ops->recover == NULL)) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "only one of sync() and recover() is set: set both or neither");
}

static int check_eviction(const void *table, struct error *error)
{
    const struct loom_eviction_ops *ops = table;

    if (ops->touch.kind > LOOM_TOUCH_CALL)
        return error_set(error, LOOM_E_CONFIG,
                         "touch.kind %u is unknown to this version of LoomCache", ops->touch.kind);
    if (ops->touch.kind == LOOM_TOUCH_COUNT &&
        (ops->touch.max < 1 || ops->touch.max > LOOM_TOUCH_COUNT_MASK))
        return error_set(error, LOOM_E_CONFIG,
                         "touch.max %u is out of range: LOOM_TOUCH_COUNT needs 1 to 15",
                         ops->touch.max);
    if (ops->touch.kind == LOOM_TOUCH_CALL && ops->accessed == NULL)
        return error_set(error, LOOM_E_CONFIG,
                         "accessed() is missing, but LOOM_TOUCH_CALL requires it");
    if (ops->evict != NULL && ops->restored == NULL)
        return error_set(error, LOOM_E_CONFIG, "restored() is missing, but evict() requires it");
    return 0;
}

#define OPTIONS_ANY                                                                                \
    (LOOM_OPTION_REQUIRED | LOOM_OPTION_SECRET | LOOM_OPTION_UNPROTECTED | LOOM_OPTION_PROTECTED)

static const struct kind {
    const char *name, *noun, *id;
    /* The size of the function table in this build, and its size up to the last required field. */
    size_t ops_bytes, min_bytes;
    uint32_t option_flags;
    const struct function *functions;
    int (*check)(const void *table, struct error *error);
} kinds[PLUGIN_KINDS + 1] = {
    [PLUGIN_EVICTION] = {"eviction", "eviction policy", LOOM_KIND_EVICTION,
                         sizeof(struct loom_eviction_ops),
                         offsetof(struct loom_eviction_ops, evict), OPTIONS_ANY | LOOM_OPTION_LIVE,
                         eviction_functions, check_eviction},
    [PLUGIN_STORAGE] = {"storage", "storage backend", LOOM_KIND_STORAGE,
                        sizeof(struct loom_storage_ops),
                        offsetof(struct loom_storage_ops, stored_size), OPTIONS_ANY,
                        storage_functions, check_storage},
    [PLUGIN_DISCOVERY] = {"discovery", "discovery plugin", LOOM_KIND_DISCOVERY,
                          sizeof(struct loom_discovery_ops),
                          offsetof(struct loom_discovery_ops, fini), OPTIONS_ANY | LOOM_OPTION_LIVE,
                          discovery_functions, NULL},
    [PLUGIN_EXPORTER] = {"exporter", "exporter", LOOM_KIND_EXPORTER,
                         sizeof(struct loom_exporter_ops), offsetof(struct loom_exporter_ops, fini),
                         OPTIONS_ANY | LOOM_OPTION_LIVE, exporter_functions, NULL},
    [PLUGIN_COMMAND] = {"command", "command plugin", LOOM_KIND_COMMAND,
                        sizeof(struct loom_command_ops), offsetof(struct loom_command_ops, type),
                        OPTIONS_ANY | LOOM_OPTION_CLUSTER_WIDE, command_functions, NULL},
    [PLUGIN_SOURCE] = {"source", "source", LOOM_KIND_SOURCE, sizeof(struct loom_source_ops),
                       offsetof(struct loom_source_ops, store), OPTIONS_ANY, source_functions,
                       check_source},
    [PLUGIN_PROTOCOL] = {"protocol", "protocol", LOOM_KIND_PROTOCOL,
                         sizeof(struct loom_protocol_ops),
                         offsetof(struct loom_protocol_ops, refusal), OPTIONS_ANY,
                         protocol_functions, check_protocol},
    [PLUGIN_INTERNAL] = {.name = "internal", .noun = "internal plugin"},
};

const char *plugin_kind_name(enum plugin_kind kind) { return kinds[kind].name; }
const char *plugin_kind_noun(enum plugin_kind kind) { return kinds[kind].noun; }
const char *plugin_kind_id(enum plugin_kind kind) { return kinds[kind].id; }

bool plugin_kind_of(const char *name, enum plugin_kind *ret)
{
    for (int i = 0; i < PLUGIN_KINDS; i++) {
        if (strcmp(kinds[i].name, name) == 0) {
            *ret = (enum plugin_kind)i;
            return true;
        }
    }
    return false;
}

/* check_kind() maps a kind id to its enum value. Its errors distinguish an unsupported major
 * version from an unknown kind. */
static int check_kind(const char *id, enum plugin_kind *ret, struct error *error)
{
    const char *shown = PRINTABLE(KIND_ID_MAX, id);

    for (int i = 0; i < PLUGIN_KINDS; i++) {
        size_t stem = (size_t)(strchr(kinds[i].id, '/') - kinds[i].id);
        if (strncmp(kinds[i].id, id, KIND_ID_MAX) == 0) {
            *ret = (enum plugin_kind)i;
            return 0;
        }
        if (strncmp(kinds[i].id, id, stem + 1) == 0)
            return error_set(
                error, LOOM_E_CONFIG,
                "unsupported plugin API version: the file provides %s, but this version "
                "of LoomCache supports %s",
                shown, kinds[i].id + stem);
    }
    return error_set(error, LOOM_E_CONFIG,
                     "unknown plugin kind \"%s\": expected %s, %s, %s, %s, %s, %s or %s", shown,
                     kinds[0].id, kinds[1].id, kinds[2].id, kinds[3].id, kinds[4].id, kinds[5].id,
                     kinds[6].id);
}

static int check_name(const char *name, struct error *error)
{
    size_t n = strnlen(name, OPTION_KEY_MAX);

    if (n > 0 && n < OPTION_KEY_MAX && strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_") == n)
        return 0;
    return error_set(
        error, LOOM_E_CONFIG,
        "invalid plugin name \"%s\": it must have 1 to %d characters from a-z, 0-9 and _",
        PRINTABLE(OPTION_KEY_MAX + 4, name), OPTION_KEY_MAX - 1);
}

static uintptr_t function_at(const void *ops, const struct function *f)
{
    uintptr_t address;

    memcpy(&address, (const char *)ops + f->offset, sizeof address);
    return address;
}

/* copy_ops() validates the plugin's function table and copies it to `ops`, a zeroed table of the
 * size that this build uses. */
static int copy_ops(const struct kind *kind, const void *from, void *ops, struct error *error)
{
    const struct plugin_head *head = from;

    if (head->struct_size < kind->min_bytes || head->struct_size > OPS_BYTES_MAX)
        return error_set(error, LOOM_E_CONFIG,
                         "the function table has an invalid size of %u bytes, expected at least "
                         "%zu: set its struct_size",
                         head->struct_size, kind->min_bytes);
    if (head->required_features != 0)
        return error_set(error, LOOM_E_CONFIG,
                         "the plugin needs features (%#x) that this version of LoomCache does not "
                         "support: upgrade LoomCache",
                         head->required_features);
    memcpy(ops, from, head->struct_size < kind->ops_bytes ? head->struct_size : kind->ops_bytes);
    for (const struct function *f = kind->functions; f->name != NULL; f++)
        if (f->required && function_at(ops, f) == 0)
            return error_set(error, LOOM_E_CONFIG, "the required function %s() is missing",
                             f->name);
    return kind->check ? kind->check(ops, error) : 0;
}

/* copy_options() copies the plugin's options, which may be larger structs than in this build. It
 * copies up to OPTIONS_MAX + 1 of them, so that options_verify() can detect a missing
 * terminator. */
static int copy_options(const struct kind *kind, const struct loom_option *from,
                        struct loom_option *to, struct error *error)
{
    for (size_t n = 0; from != NULL && from->struct_size != 0 && n <= OPTIONS_MAX; n++) {
        if (from->struct_size < OPTION_BYTES_1_0 || from->struct_size % 8 != 0 || from->key == NULL)
            return error_set(error, LOOM_E_CONFIG,
                             "option number %zu is malformed: define it with LOOM_OPTION()", n + 1);
        if (from->flags & ~kind->option_flags)
            return error_set(
                error, LOOM_E_CONFIG,
                "option %.*s has flags (%#x) that are not supported for this kind of plugin",
                OPTION_KEY_MAX, from->key, from->flags & ~kind->option_flags);
        if ((from->flags & LOOM_OPTION_SECRET) && (from->flags & LOOM_OPTION_CLUSTER_WIDE))
            return error_set(error, LOOM_E_CONFIG, "option %.*s cannot be secret and cluster-wide",
                             OPTION_KEY_MAX, from->key);
        memcpy(&to[n], from, from->struct_size < sizeof *to ? from->struct_size : sizeof *to);
        to[n].struct_size = sizeof *to;
        from = LOOM_NEXT(from);
    }
    return 0;
}

static int fill_plugin(const struct loom_descriptor *descriptor, struct plugin *plugin,
                       struct error *error)
{
    const struct kind *kind = &kinds[plugin->kind];
    struct loom_option *options = (struct loom_option *)(plugin + 1);
    struct plugin_head *head = (struct plugin_head *)(options + OPTIONS_MAX + 2);

    plugin->name = descriptor->name;
    snprintf(plugin->section, sizeof plugin->section, "%s.%s", kind->name, descriptor->name);
    plugin->about = descriptor->description ? descriptor->description : "";
    plugin->ops = head;
    if (copy_ops(kind, descriptor->ops, head, error) != 0)
        return error_wrap(error, "invalid %s %s", kind->noun, descriptor->name);
    for (const struct function *f = kind->functions; f->name != NULL; f++)
        if (strcmp(f->name, "fini") == 0)
            memcpy(&plugin->fini, (char *)head + f->offset, sizeof plugin->fini);
    plugin->instance_bytes = head->instance_size;
    plugin->options = head->options != NULL ? options : NULL;
    if (plugin->instance_bytes > REGISTRY_INSTANCE_MAX)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid %s %s: its instance_size of %u bytes exceeds the limit of %u",
                         kind->noun, descriptor->name, plugin->instance_bytes,
                         REGISTRY_INSTANCE_MAX);
    if (copy_options(kind, head->options, options, error) != 0 ||
        options_verify(plugin->options, plugin->instance_bytes, error) != 0)
        return error_wrap(error, "invalid option table in %s %s", kind->noun, descriptor->name);
    return 0;
}

int descriptor_take(const struct loom_descriptor *descriptor, struct plugin **ret,
                    struct error *error)
{
    enum plugin_kind kind = PLUGIN_EVICTION;
    struct plugin *plugin;
    struct error ignored;

    if (error == NULL) error = &ignored;
    if (descriptor->kind == NULL || descriptor->name == NULL || descriptor->ops == NULL)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid descriptor: its kind, name or function table is NULL");
    if (check_kind(descriptor->kind, &kind, error) != 0 || check_name(descriptor->name, error) != 0)
        return LOOM_E_CONFIG;
    plugin =
        mem_zalloc(MEM_CONFIG, sizeof *plugin + (OPTIONS_MAX + 2) * sizeof(struct loom_option) +
                                   kinds[kind].ops_bytes);
    if (plugin == NULL)
        return error_set(error, LOOM_E_NOMEM, "out of memory loading the plugin's descriptor");
    plugin->kind = kind;
    if (fill_plugin(descriptor, plugin, error) != 0) {
        mem_free(MEM_CONFIG, plugin);
        return LOOM_E_CONFIG;
    }
    *ret = plugin;
    return 0;
}

const char *descriptor_function(const struct plugin *plugin, uintptr_t from, uintptr_t address,
                                uintptr_t *ret_begin)
{
    const char *name = NULL;

    *ret_begin = 0;
    for (const struct function *f = kinds[plugin->kind].functions; f->name != NULL; f++) {
        uintptr_t begin = function_at(plugin->ops, f);

        if (begin < from || begin > address || begin <= *ret_begin) continue;
        *ret_begin = begin;
        name = f->name;
    }
    const struct loom_command_ops *ops = plugin->kind == PLUGIN_COMMAND ? plugin->ops : NULL;

    for (size_t i = 0; ops != NULL && ops->commands != NULL && ops->commands[i] != NULL; i++)
        for (const struct loom_command *row = ops->commands[i];
             row->name != NULL && ops->command_size;
             row = (const void *)((const char *)row + ops->command_size)) {
            if ((uintptr_t)row->run > address || (uintptr_t)row->run <= *ret_begin) continue;
            *ret_begin = (uintptr_t)row->run;
            name = row->name;
        }
    return name;
}
