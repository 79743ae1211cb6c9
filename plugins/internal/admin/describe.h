/* These functions print options, metrics and plugins for `loomcache --describe`.
 *
 * The output is either text for people, or one JSON object per line for programs:
 *   {"type":"option","section":"server","key":"port","default":"7654","accepts":"...",...}
 *   {"type":"metric","name":"loomcache_items","kind":"gauge","help":"..."}
 *   {"type":"plugin","kind":"eviction","name":"sieve",...}
 *
 * The caller supplies the core's own options and metrics. A plugin registers its metrics in init(),
 * so describe_plugin() starts the plugin once on a stub host that does no I/O (stub_host.h). It
 * does not start a third-party discovery plugin. */
#ifndef PLUGINS_INTERNAL_ADMIN_DESCRIBE_H
#define PLUGINS_INTERNAL_ADMIN_DESCRIBE_H

#include <stdio.h>

#include "core/config/config_table.h"

enum describe_format { DESCRIBE_TEXT, DESCRIBE_JSON };

/* This struct describes one configuration key. */
struct describe_option {
    const char *section;
    const struct loom_option *option;
    /* A description of the accepted values, or NULL to derive it from the option. */
    const char *form;
    const char *redis; /* The name of the setting in Redis, or NULL. */
    bool live;         /* True if the setting can be changed at run time. */
    enum config_scope scope;
    bool is_protected; /* The result of config_is_protected(). */
};
/* describe_scope() returns the word for a scope in JSON and in the reply of LOOM.CONFIG. */
const char *describe_scope(enum config_scope scope);

struct describe_metric {
    /* `labels` lists the label names, such as "command,le". It is "" if there are none. */
    const char *name, *kind, *help, *labels;
};

/* These two functions return false if memory ran out. */
bool describe_option(FILE *out, enum describe_format format, const struct describe_option *option);
bool describe_metric(FILE *out, enum describe_format format, const struct describe_metric *metric);
/* describe_plugin() prints the description, the options and the metrics of a plugin. If the plugin
 * cannot start with its default settings, the output has the metrics that it registered before it
 * failed. The function returns 0 or LOOM_E_NOMEM. */
int describe_plugin(FILE *out, enum describe_format format, const struct plugin *plugin,
                    struct error *error);
/* describe_list_metrics() returns a static array that describes every metric, except the metrics
 * that plugins create at run time. It returns NULL if memory ran out. [init] */
const struct describe_metric *describe_list_metrics(struct config *config, size_t *ret_n);

#endif
