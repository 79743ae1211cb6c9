/* This file implements the host functions for plugins, and creates and destroys plugin
 * instances. */
#include "core/plugin/host.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/plugin/slow.h"

static const char *instance_section(const struct plugin_instance *instance)
{
    return instance->env.section != NULL ? instance->env.section : instance->plugin->section;
}

#define LINE_BYTES 1024 /* The maximum size of a plugin's log line. */

/* --- host functions -------------------------------------------------------------------------- */

static void account(struct plugin_instance *instance, int64_t bytes)
{
    __atomic_fetch_add(&instance->used_bytes, bytes, __ATOMIC_RELAXED);
    if (instance->env.charge != NULL) instance->env.charge(instance->env.arg, bytes);
}

static void host_log(const struct loom_host *host, enum loom_log_level level, const char *format,
                     ...)
{
    struct plugin_instance *instance = plugin_host_instance(host);
    char line[LINE_BYTES];
    va_list args;

    if ((unsigned)level > LOOM_LOG_ERROR) level = LOOM_LOG_ERROR;
    if (instance->env.quiet || !log_level_enabled(level)) return;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    log_line(&instance->log_sites[level], level, instance_section(instance), "%s",
             option_mask(line));
}

static int host_set_error(const struct loom_host *host, int code, const char *key,
                          const char *format, ...)
{
    struct plugin_instance *instance = plugin_host_instance(host);
    va_list args;

    instance->last_error.code = code;
    snprintf(instance->last_error_key, sizeof instance->last_error_key, "%s",
             key != NULL ? key : "");
    va_start(args, format);
    vsnprintf(instance->last_error.text, sizeof instance->last_error.text, format, args);
    va_end(args);
    option_mask(instance->last_error.text);
    return code;
}

static void *host_alloc(const struct loom_host *host, size_t bytes)
{
    void *at = mem_zalloc(MEM_PLUGIN, bytes);

    if (at != NULL) account(plugin_host_instance(host), (int64_t)mem_charge_of(bytes));
    return at;
}

static void host_free(const struct loom_host *host, void *at, size_t bytes)
{
    if (at == NULL) return;
    mem_free(MEM_PLUGIN, at);
    account(plugin_host_instance(host), -(int64_t)mem_charge_of(bytes));
}

static void host_account_memory(const struct loom_host *host, int64_t bytes)
{
    mem_charge(MEM_PLUGIN, bytes);
    account(plugin_host_instance(host), bytes);
}

static bool is_counter_name(const char *name)
{
    size_t n = strnlen(name, PLUGIN_COUNTER_NAME_MAX);

    return n > 0 && n < PLUGIN_COUNTER_NAME_MAX &&
           strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_") == n;
}

static uint64_t *add_metric(const struct loom_host *host, const char *name, const char *help,
                            bool is_gauge)
{
    struct plugin_instance *instance = plugin_host_instance(host);
    uint32_t n = instance->n_counters;
    struct plugin_counter *counter;
    size_t n_name, n_help;

    for (uint32_t i = 0; i < n; i++)
        if (strcmp(instance->counters[i]->name, name) == 0) return &instance->counters[i]->value;
    if (n == PLUGIN_COUNTERS_MAX || !is_counter_name(name)) return NULL;
    if (help == NULL) help = "";
    n_name = strlen(name) + 1;
    n_help = strlen(help) + 1;
    counter = mem_zalloc(MEM_PLUGIN, sizeof *counter + n_name + n_help);
    if (counter == NULL) return NULL;
    counter->name = memcpy(counter + 1, name, n_name);
    counter->help = memcpy((char *)(counter + 1) + n_name, help, n_help);
    counter->is_gauge = is_gauge;
    instance->counters[n] = counter;
    __atomic_store_n(&instance->n_counters, n + 1, __ATOMIC_RELEASE);
    return &counter->value;
}

static uint64_t *host_counter(const struct loom_host *host, const char *name, const char *help)
{
    return add_metric(host, name, help, false);
}

static uint64_t *host_gauge(const struct loom_host *host, const char *name, const char *help)
{
    return add_metric(host, name, help, true);
}

static const void *host_extension(const struct loom_host *host, const char *id)
{
    struct plugin_instance *instance = plugin_host_instance(host);

    return instance->env.extension ? instance->env.extension(instance->env.arg, id) : NULL;
}

/* --- creation and destruction of an instance ------------------------------------------------- */

static void set_listed(struct plugin_instance *instance, bool is_listed)
{
    struct registry_instances *all = registry_instances(instance->plugin->registry);

    pthread_mutex_lock(&all->lock);
    if (is_listed) LIST_INSERT_HEAD(&all->list, instance, link);
    else LIST_REMOVE(instance, link);
    pthread_mutex_unlock(&all->lock);
}

static void fill_host(struct plugin_instance *instance)
{
    instance->host = (struct loom_host){
        .struct_size = sizeof instance->host,
        .partition = instance->env.partition,
        .log = host_log,
        .set_error = host_set_error,
        .alloc = host_alloc,
        .free = host_free,
        .account_memory = host_account_memory,
        .counter = host_counter,
        .gauge = host_gauge,
        .version = "LoomCache " LOOM_VERSION,
        .now_ms = instance->env.now_ms,
        .extension = host_extension,
    };
}

static void free_string(char *text)
{
    if (text != NULL) explicit_bzero(text, strlen(text)); /* The value may be a secret. */
    mem_free(MEM_PLUGIN, text);
}

/* own_strings() copies the string options and the source locations into the instance, because
 * options_apply() leaves string fields pointing at the caller's memory. */
static int own_strings(struct plugin_instance *instance, const struct option_setting *settings,
                       size_t n_settings)
{
    const struct loom_option *table = instance->plugin->options;
    size_t n = options_count(table);
    struct option_value value;

    for (size_t i = 0; i < n; i++) {
        const struct option_setting *set = option_setting_find(settings, n_settings, table[i].key);

        if (set != NULL &&
            (instance->option_locations[i] = mem_strdup(MEM_PLUGIN, set->location)) == NULL)
            return LOOM_E_NOMEM;
        if (table[i].type != LOOM_OPT_STR) continue;
        option_load(&table[i], instance->self, &value);
        value.as.text = instance->strings[i] = mem_strdup(MEM_PLUGIN, value.as.text);
        if (value.as.text == NULL) return LOOM_E_NOMEM;
        option_store(&table[i], instance->self, &value);
    }
    return 0;
}

/* report_start_error() stores the message from host->set_error() in *error. If the message is about
 * an option, the source location and the value of that option precede it. */
static int report_start_error(const struct plugin_instance *instance, int code, struct error *error)
{
    const struct plugin *plugin = instance->plugin;
    const struct loom_option *option = options_find(plugin->options, instance->last_error_key);
    char text[OPTION_TEXT_MAX];
    struct option_value value;

    if (code >= 0) code = LOOM_E_CONFIG;
    const char *why = instance->last_error.code != 0 ? instance->last_error.text : error_name(code);

    if (option == NULL)
        return error_set(error, code, "cannot start %s %s: %.400s", plugin_kind_noun(plugin->kind),
                         plugin->name, why);
    const char *location = instance->option_locations[option - plugin->options];

    option_load(option, instance->self, &value);
    error_set(error, code, "%.400s", why);
    option_wrap(error, location != NULL ? location : "default", instance_section(instance),
                option->key, option_shown(option, option_format(&value, text, sizeof text)));
    return code;
}

int plugin_instance_create(const struct plugin *plugin, const struct option_setting *settings,
                           size_t n_settings, const struct plugin_env *env,
                           struct plugin_instance **ret, struct error *error)
{
    struct plugin_instance *instance = mem_zalloc(MEM_PLUGIN, sizeof *instance);
    int rc = LOOM_E_NOMEM;

    ASSERT(env->now_ms != NULL);
    if (instance == NULL) goto no_memory;
    instance->plugin = plugin;
    instance->env = *env;
    fill_host(instance);
    set_listed(instance, true);
    instance->self = host_alloc(&instance->host, plugin->instance_bytes);
    if (instance->self == NULL) goto no_memory;
    rc = options_apply(plugin->options, instance_section(instance), settings, n_settings,
                       instance->self, error);
    if (rc == 0) rc = own_strings(instance, settings, n_settings);
    if (rc == LOOM_E_NOMEM) goto no_memory;
    if (rc == 0 && plugin_head(plugin)->validate_options != NULL) {
        attribution_n_returns++;
        SLOW_MARKED(SLOW_POLICY, plugin->kind == PLUGIN_EVICTION ? SLOW_COUNTED : SLOW_NO_CALL,
                    SLOW_NO_CALL,
                    rc = plugin_head(plugin)->validate_options(instance->self, &instance->host));
        if (rc != 0) rc = report_start_error(instance, rc, error);
    }
    if (rc == 0) *ret = instance;
    else plugin_instance_destroy(instance);
    return rc;

no_memory:
    plugin_instance_destroy(instance);
    return error_set(error, LOOM_E_NOMEM, "out of memory starting %s %s",
                     plugin_kind_noun(plugin->kind), plugin->name);
}

int plugin_check(const struct plugin *plugin, const struct option_setting *settings,
                 size_t n_settings, struct error *error)
{
    const uint64_t now_ms = clock_unix_ms();
    const struct plugin_env env = {.partition = LOOM_NODE_WIDE, .now_ms = &now_ms, .quiet = true};
    struct plugin_instance *instance = NULL;
    int rc = plugin_instance_create(plugin, settings, n_settings, &env, &instance, error);

    plugin_instance_destroy(instance);
    return rc;
}

int plugin_instance_change(struct plugin_instance *instance, const struct loom_option *option,
                           const struct option_value *value)
{
    char **string = &instance->strings[option - instance->plugin->options], *was = *string;
    struct option_value own = *value;

    if (option->type == LOOM_OPT_STR) {
        char *copy = mem_strdup(MEM_PLUGIN, value->as.text);

        if (copy == NULL) return LOOM_E_NOMEM;
        own.as.text = *string = copy;
    }
    option_store(option, instance->self, &own);
    if (plugin_head(instance->plugin)->option_changed != NULL)
        plugin_head(instance->plugin)->option_changed(instance->self, option);
    free_string(was);
    return 0;
}

int plugin_instance_copy(struct plugin_instance *instance, const struct option_value *values)
{
    const struct plugin *plugin = instance->plugin;
    size_t n = options_count(plugin->options), bytes = plugin->instance_bytes;
    size_t earlier_bytes = instance->copy != NULL ? instance->copy->total_bytes : 0;
    const void *old = plugin_instance_newest(instance);
    uint64_t changed = 0;
    struct option_value value;

    for (size_t i = 0; i < n; i++) {
        option_load(&plugin->options[i], old, &value);
        if (!(plugin->options[i].flags & LOOM_OPTION_CLUSTER_WIDE) ||
            option_equal(&value, &values[i]))
            continue;
        changed |= 1ull << i;
        if (value.type == LOOM_OPT_STR) bytes += strlen(values[i].as.text) + 1;
    }
    if (changed == 0) return 0;
    bytes += sizeof(struct plugin_copy);
    struct plugin_copy *copy =
        earlier_bytes < PLUGIN_COPIES_BYTES_MAX ? mem_alloc(MEM_PLUGIN, bytes) : NULL;

    if (copy == NULL) return LOOM_E_NOMEM;
    *copy = (struct plugin_copy){instance->copy, earlier_bytes + bytes};
    char *text = mempcpy(copy->self, old, plugin->instance_bytes);

    for (size_t i = 0; i < n; i++) {
        if (!(changed >> i & 1)) continue;
        value = values[i];
        if (value.type == LOOM_OPT_STR) {
            value.as.text = text;
            text = stpcpy(text, values[i].as.text) + 1;
        }
        option_store(&plugin->options[i], copy->self, &value);
    }
    for (size_t i = 0; i < n && plugin_head(plugin)->option_changed != NULL; i++)
        if (changed >> i & 1) plugin_head(plugin)->option_changed(copy->self, &plugin->options[i]);
    __atomic_store_n(&instance->copy, copy, __ATOMIC_RELEASE);
    return 0;
}

void plugin_instance_destroy(struct plugin_instance *instance)
{
    if (instance == NULL) return;
    set_listed(instance, false);
    host_free(&instance->host, instance->self, instance->plugin->instance_bytes);
    if (instance->used_bytes != 0 && !instance->env.quiet)
        LOG_WARN("plugin", "plugin memory leak: %s failed to free %lld bytes in fini()",
                 instance->plugin->section, (long long)instance->used_bytes);
    for (size_t i = 0; i < OPTIONS_MAX; i++) {
        free_string(instance->strings[i]);
        mem_free(MEM_PLUGIN, instance->option_locations[i]);
    }
    for (struct plugin_copy *copy; (copy = instance->copy) != NULL; mem_free(MEM_PLUGIN, copy))
        instance->copy = copy->previous;
    for (uint32_t i = 0; i < instance->n_counters; i++) mem_free(MEM_PLUGIN, instance->counters[i]);
    mem_free(MEM_PLUGIN, instance);
}

int plugin_instance_failed(struct plugin_instance *instance, int code, struct error *error)
{
    code = report_start_error(instance, code, error);
    plugin_instance_destroy(instance);
    return code;
}

void plugin_instances_each(struct registry *registry,
                           void (*each)(void *arg, const struct plugin_instance *instance),
                           void *arg)
{
    struct registry_instances *all = registry_instances(registry);
    const struct plugin_instance *instance;

    pthread_mutex_lock(&all->lock);
    LIST_FOREACH (instance, &all->list, link) each(arg, instance);
    pthread_mutex_unlock(&all->lock);
}
