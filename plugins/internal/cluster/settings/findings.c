/* This file holds the doctor's checks about the settings of the members. */
#include <string.h>

#include "plugins/internal/cluster/settings/settings_private.h"

#define SHOWN_MAX 5u /* The number of settings that get a finding each. */
/* A smaller difference of the memory limits is usual, because `auto` depends on the machine. */
#define MEMORY_RATIO_MIN 0.8

static void settings_check_applied(struct diagnosis *d)
{
    struct settings *s = clustering_of(d->server)->settings;
    uint32_t n = 0;

    if (s == NULL) return;
    pthread_mutex_lock(&s->protocol.lock);
    if (*s->protocol.failure != '\0')
        d->report(
            d, FINDING_BAD, NULL,
            "cannot apply the cluster-wide settings: %s. Correct this node's configuration, or "
            "change the setting with loomctl config set",
            s->protocol.failure);
    SETTINGS_EACH (missing, text_bytes(&s->unapplied))
        if (n++ < SHOWN_MAX)
            d->report(
                d, FINDING_WARN, NULL,
                "cannot apply a cluster-wide setting: %s = %.80s: %s. This node %s%.80s. "
                "Correct its configuration, or change the setting",
                missing.name,
                setting_find(settings_fields_of(&s->protocol.record).list, missing.name).value,
                missing.value, *missing.file_value != '\0' ? "uses " : "ignores it",
                missing.file_value);
    pthread_mutex_unlock(&s->protocol.lock);
}

static void settings_check_overrides(struct diagnosis *d)
{
    struct settings *s = clustering_of(d->server)->settings;

    if (s == NULL) return;
    pthread_mutex_lock(&s->protocol.lock);
    SETTINGS_EACH (setting, settings_fields_of(&s->protocol.record).list)
        if (*setting.author != '\0')
            d->report(d, FINDING_NOTE, "",
                      "setting overridden: CONFIG SET at %s has set %s = %.80s, and the files have "
                      "%.80s. Put the value into every file, or run: loomctl config reset %s",
                      setting.author, setting.name, setting.value, setting.file_value,
                      setting.name);
    pthread_mutex_unlock(&s->protocol.lock);
}

static void settings_check_files(struct diagnosis *d)
{
    struct settings *s = clustering_of(d->server)->settings;
    struct text edited = {0};
    uint32_t n = 0;

    if (s == NULL) return;
    pthread_mutex_lock(&s->protocol.lock);
    const struct loom_slice list = settings_fields_of(&s->protocol.record).list;
    const char *obstacle = s->protocol.obstacle;

    text_add_bytes(&edited, list.data, list.len);
    if (s->protocol.record.used > 0)
        setting_list_edit(&edited, text_bytes(&s->protocol.files), UINT64_MAX);
    SETTINGS_EACH (own, text_bytes(&edited))
        if (own.version == UINT64_MAX && n++ < SHOWN_MAX)
            d->report(d, FINDING_WARN, NULL,
                      "edit waits: this node has read %s = %.80s, but the last agreed edit had "
                      "%.80s. An edit takes effect when all voting members have read the same "
                      "values%s%s",
                      own.name, own.value, setting_find(list, own.name).file_value,
                      *obstacle != '\0' ? ", but " : "", obstacle);
    pthread_mutex_unlock(&s->protocol.lock);
    text_free(&edited);
}

/* A setter may hold the configuration's lock for long. This node is then left out of one run. */
static void settings_state_alike(struct diagnosis *d)
{
    struct config *config = d->server->config;
    const struct config_key *key;

    if (!config_is_clustered(config) || !config_lock_briefly(config)) return;
    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++)
        if (key->def.scope == CONFIG_LOCAL_ALIKE && config_why_unused(config, key) == NULL)
            d->property(d, key->name, key->text);
    config_unlock(config);
}

static void settings_report_unlike(struct diagnosis *d,
                                   const struct property_difference *difference)
{
    d->report(d, FINDING_WARN, "", "settings differ: %s is %s. Give all members the same value",
              difference->name, difference->summary);
}

/* Every member of a group holds all of its keys, so the smallest limit counts for all. */
static void settings_check_memory(struct diagnosis *d)
{
    struct cluster_node nodes[CLUSTER_NODES_MAX];
    const struct cluster_node *largest = nodes;

    if (!is_replicated(d->server)) return;
    size_t n = cluster_nodes(d->server->cluster, nodes, CLUSTER_NODES_MAX);

    for (size_t i = 1; i < n; i++)
        if (nodes[i].linked && !nodes[i].labels.is_reader &&
            nodes[i].memory_limit > largest->memory_limit)
            largest = &nodes[i];
    if (nodes->memory_limit > 0 && !nodes->labels.is_reader &&
        (double)nodes->memory_limit < MEMORY_RATIO_MIN * (double)largest->memory_limit)
        d->report(d, FINDING_NOTE, NULL,
                  "memory limits differ: storage.max_memory, less the limits of the databases, is "
                  "%.0f MiB here and %.0f MiB on %s. A Raft group can use only the memory of its "
                  "smallest member. Give all members the same limit",
                  (double)nodes->memory_limit / MIB_BYTES,
                  (double)largest->memory_limit / MIB_BYTES, largest->name);
}

const struct doctor_check settings_checks[] = {
    {"settings_not_applied", .run = settings_check_applied},
    {"settings_overridden", .run = settings_check_overrides},
    {"files_differ", .run = settings_check_files},
    {"settings_differ", .run = settings_state_alike, .differs = settings_report_unlike},
    {"memory_limits_differ", .run = settings_check_memory},
    {0},
};
