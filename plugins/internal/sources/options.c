/* This file creates a source and a plugin instance for each [source.NAME] section. A section mixes
 * the host's keys (settings.c) with the options of its plugin. */
#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "plugins/internal/sources/backlog.h"

static int create_instance(const struct config *config, struct source *source,
                           const struct plugin *plugin, const uint64_t *now_ms, struct error *error)
{
    struct plugin_instance *instance;
    int rc = section_create_instance(&source_sections, config, source->section, plugin, now_ms,
                                     &instance, error);

    if (rc != 0) return rc;
    if (source->ops->init != NULL &&
        (rc = source->ops->init(instance->self, &instance->host, &source->env)) != 0)
        return plugin_instance_failed(instance, rc, error);
    source->instance = instance;
    return 0;
}

/* start_plugin() creates the most capable instance that the plugin's options allow, because the
 * write mode can change at run time. Only the last attempt, for the configured mode, must work. */
static int start_plugin(const struct config *config, struct source *source,
                        const struct plugin *plugin, const uint64_t *now_ms, struct error *error)
{
    enum { LOADS, STORES, DELETES };
    const struct source_settings *s = source->configured;
    bool can_store = source->ops->store != NULL && sources_have_wal(config);
    int needed = !can_store ? LOADS : (s->write != SOURCE_WRITE_NONE) + s->deletes_rows;

    for (int level = can_store ? DELETES : LOADS;; level--) {
        source->env = (struct loom_source_env){sizeof source->env, level >= STORES,
                                               level >= DELETES, source->name, s->value_max_bytes};
        int rc = create_instance(config, source, plugin, now_ms, error);

        if (rc == 0 || level == needed) return rc;
    }
}

static int add_source(struct config *config, const struct config_key *plugin_key,
                      const uint64_t *now_ms, struct error *error)
{
    const char *section = plugin_key->def.section;
    const struct plugin *plugin;

    if (plugin_key->origin == CONFIG_FROM_DEFAULT ||
        config_find_in(config, section, "prefix")->origin == CONFIG_FROM_DEFAULT)
        return error_set(error, LOOM_E_CONFIG,
                         "%.150s: [%s]: expected both the keys plugin and prefix in this section",
                         section_location(config, section), section);
    struct source *source = mem_zalloc(MEM_CONFIG, sizeof *source);

    if (source == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory for a source");
    sources.all[sources.n++] = source;
    backlog_open(source);
    TAILQ_INIT(&source->queued);
    TAILQ_INIT(&source->claimed);
    TAILQ_INIT(&source->confirmations);
    pthread_cond_init(&source->has_confirmations, NULL);
    pthread_cond_init(&source->has_news, NULL);
    source->section = section;
    source->name = source->section + strlen(SOURCE_SECTION);
    source->name_crc = crc32c(0, source->name, strlen(source->name));
    source->configured = plugin_key->values;
    int rc = config_load_plugin(config, PLUGIN_SOURCE, plugin_key->text, &plugin, error);

    SOURCES_EACH (other)
        if (rc == 0 && other != source && other->name_crc == source->name_crc)
            rc = error_set(error, LOOM_E_CONFIG,
                           "the name has the checksum of [%s]. Choose another", other->section);
    if (rc != 0) return config_wrap_error(config, plugin_key->name, rc, error);
    source->ops = plugin->ops;
    return start_plugin(config, source, plugin, now_ms, error);
}

int sources_configure(struct config *config, const uint64_t *now_ms, struct error *error)
{
    const struct config_key *key;
    int rc = 0;

    for (size_t at = 0; rc == 0 && (key = section_next(&source_sections, config, &at)) != NULL;)
        rc = add_source(config, key, now_ms, error);
    return rc != 0 ? rc : sources_adopt_settings(config, error);
}

void sources_free(void)
{
    SOURCES_EACH (source) {
        if (source->instance != NULL) plugin_instance_stop(source->instance);
        plugin_instance_destroy(source->instance);
        for (struct source_layout *layout; (layout = source->layout) != NULL;) {
            source->layout = layout->previous;
            mem_free(MEM_CONFIG, layout);
        }
        mem_free(MEM_CONFIG, source);
    }
    sources.n = 0;
}
