/* This file holds the doctor's checks about the settings of the members. */
#include <string.h>

#include "plugins/internal/cluster/settings/settings_private.h"

#define SHOWN_MAX 5u /* The number of settings that get a finding each. */
/* A smaller difference of the memory limits is usual, because `auto` depends on the machine. */
#define MEMORY_RATIO_MIN 0.8

/* A file that is valid by itself may conflict with a database limit that a command has set. */
static void report_unapplied(struct diagnosis *d, const struct settings *s,
                             enum finding_level level, const char *subject, const char *why)
{
    struct text commands = {0};

    SETTINGS_EACH (agreed, text_bytes(&s->agreed))
        if (*agreed.author != '\0' && slice_begins(slice_of_text(agreed.name), "database.") &&
            strcmp(agreed.value, setting_find(text_bytes(&s->files), agreed.name).value) != 0)
            text_add(&commands, "%s%s = %.40s",
                     commands.used == 0 ? ". CONFIG SET overrides the file with " : ", ",
                     agreed.name, agreed.value);
    d->report(d, level, NULL,
              "cannot apply %s: %s%.*s. Correct this node's configuration, or change the setting "
              "with loomctl config set",
              subject, why, CMD_SHOWN(text_bytes(&commands), 200));
    text_free(&commands);
}

static void settings_check_applied(struct diagnosis *d)
{
    struct settings *s = clustering_of(d->server)->settings;

    if (s == NULL) return;
    pthread_mutex_lock(&s->lock);
    if (*s->problem != '\0')
        report_unapplied(d, s, FINDING_BAD, "the cluster-wide settings", s->problem);
    else if (*s->limit_problem != '\0')
        report_unapplied(d, s, FINDING_WARN, "the file's limit", s->limit_problem);
    pthread_mutex_unlock(&s->lock);
}

static bool report_pending(struct diagnosis *d, const struct settings *s, const char *name)
{
    const struct setting agreed = setting_find(text_bytes(&s->agreed), name);

    if (!settings_is_pending(s, name)) return false;
    d->report(
        d, FINDING_WARN, NULL,
        "files differ: this node has read %s = %.80s from its file, but the cluster uses %.80s. "
        "The value takes effect when a majority of the files has it%s%s. Give all members the "
        "same value, and reload them",
        name, setting_find(text_bytes(&s->files), name).value, agreed.value,
        *agreed.author != '\0' ? ", and one of them has changed since the CONFIG SET at " : "",
        agreed.author);
    return true;
}

static void settings_check_files(struct diagnosis *d)
{
    struct settings *s = clustering_of(d->server)->settings;
    uint32_t n = 0;

    if (s == NULL) return;
    pthread_mutex_lock(&s->lock);
    if (*s->refusal != '\0') d->report(d, FINDING_WARN, "", "change postponed: %s", s->refusal);
    SETTINGS_EACH (own, text_bytes(&s->files))
        if (n < SHOWN_MAX) n += report_pending(d, s, own.name);
    SETTINGS_EACH (agreed, text_bytes(&s->agreed)) {
        const char *own = setting_find(text_bytes(&s->files), agreed.name).value;

        if (n < SHOWN_MAX && strcmp(own, SETTING_DEFAULT) == 0)
            n += report_pending(d, s, agreed.name);
    }
    pthread_mutex_unlock(&s->lock);
}

/* The values come from a copy, because a setter may hold the configuration's lock for long. */
static void settings_state_alike(struct diagnosis *d)
{
    struct settings *s = clustering_of(d->server)->settings;

    if (s == NULL) return;
    pthread_mutex_lock(&s->lock);
    SETTINGS_EACH (own, text_bytes(&s->alike)) d->property(d, own.name, own.value);
    pthread_mutex_unlock(&s->lock);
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
    {"files_differ", .run = settings_check_files},
    {"settings_differ", .run = settings_state_alike, .differs = settings_report_unlike},
    {"memory_limits_differ", .run = settings_check_memory},
    {0},
};
