/* This file converts statistics to the metric series that exporters receive (see metrics.h). */
#include "plugins/monitoring/metrics.h"

#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"

#define LABELS_BYTES 640
/* The maximum size of a label name, including its comma, equals sign and quotes. */
#define LABEL_NAME_BYTES 32

/* A metric with storage for its strings and buckets. They are copied because a plugin or a peer may
 * be removed while the sample is being sent. */
struct series {
    /* This member must be first, because pointers to it are cast to struct series. */
    struct loom_metric metric;
    char name[160], help[256], labels[LABELS_BYTES];
    double bounds[FACT_BOUNDS];
    uint64_t buckets[FACT_BOUNDS];
};

/* render_labels() formats the labels for the Prometheus exposition format, as in a="1",b="2".
 * Values that do not fit are truncated. */
static void render_labels(const struct fact *fact, char *at)
{
    const char *end = at + (LABELS_BYTES - FACT_LABELS_MAX * LABEL_NAME_BYTES);
    const char *name = fact->labels != NULL ? fact->labels : "";

    for (int i = 0; i < FACT_LABELS_MAX && *name != '\0'; i++) {
        int n = (int)strcspn(name, ",");

        LOOM_ASSERT(n + 4 < LABEL_NAME_BYTES);
        at += snprintf(at, LABEL_NAME_BYTES, "%s%.*s=\"", i > 0 ? "," : "", n, name);
        for (const char *c = fact->label_values[i]; *c != '\0' && at < end; c++) {
            if (*c == '"' || *c == '\\' || *c == '\n') *at++ = '\\';
            *at++ = *c == '\n' ? 'n' : *c;
        }
        *at++ = '"';
        name += n + (name[n] == ',');
    }
    *at = '\0';
}

static bool allocate_series(struct metrics *m)
{
    struct loom_metric **all = mem_realloc(MEM_METRIC, m->all, (m->n_allocated + 1) * sizeof *all);

    if (all == NULL) return false;
    m->all = all;
    all[m->n_allocated] = mem_alloc(MEM_METRIC, sizeof(struct series));
    if (all[m->n_allocated] == NULL) return false;
    m->n_allocated++;
    return true;
}

/* series_of() finds or creates the series of a statistic. A new series is inserted after the other
 * series with the same name. It returns NULL if memory ran out. After one failure it creates no
 * more series in this sample, because their sums might be incomplete. */
static struct series *series_of(struct metrics *m, const struct fact *fact)
{
    char labels[LABELS_BYTES];
    size_t place = m->n;

    render_labels(fact, labels);
    while (place > 0 && strcmp(m->all[place - 1]->name, fact->metric) != 0) place--;
    for (size_t i = place; i-- > 0 && strcmp(m->all[i]->name, fact->metric) == 0;)
        if (strcmp(m->all[i]->labels, labels) == 0) return (struct series *)m->all[i];
    if (place == 0) place = m->n;
    if (!m->incomplete && m->n == m->n_allocated) m->incomplete = !allocate_series(m);
    if (m->incomplete) return NULL;
    struct series *s = (struct series *)m->all[m->n];

    memmove(&m->all[place + 1], &m->all[place], (m->n++ - place) * sizeof *m->all);
    m->all[place] = &s->metric;
    snprintf(s->name, sizeof s->name, "%s", fact->metric);
    snprintf(s->help, sizeof s->help, "%s", fact->help);
    snprintf(s->labels, sizeof s->labels, "%s", labels);
    s->metric =
        (struct loom_metric){sizeof s->metric, fact->kind, s->name, s->help, .labels = s->labels};
    return s;
}

static void sample_fact(struct facts *reader, const struct fact *fact)
{
    double per_base_unit = fact->unit == FACT_NS ? 1e9 : fact->unit == FACT_MS ? 1e3 : 1;
    struct series *s = fact->no_sample ? NULL : series_of((struct metrics *)reader, fact);

    if (s == NULL) return;
    s->metric.value += (double)fact->value / per_base_unit;
    if (fact->histogram == NULL) return;
    /* Use a copy of the histogram. Its writer keeps updating it, and no bucket may exceed the total
     * count. */
    struct histogram copy = {0};

    histogram_merge(&copy, fact->histogram);
    for (int i = 0; i < FACT_BOUNDS; i++) {
        s->bounds[i] = (double)fact->bounds[i] / per_base_unit;
        s->buckets[i] = histogram_up_to(&copy, fact->bounds[i]);
    }
    s->metric.value = (double)copy.sum / per_base_unit;
    s->metric.count = histogram_up_to(&copy, UINT64_MAX);
    s->metric.bounds = s->bounds;
    s->metric.buckets = s->buckets;
    s->metric.n_buckets = FACT_BOUNDS;
}

const struct loom_metric *const *metrics_sample(struct metrics *m, struct server *server,
                                                size_t *ret_n)
{
    m->reader = (struct facts){.server = server, .metric = sample_fact};
    m->n = 0;
    m->incomplete = false;
    for (enum fact_section i = 0; i < FACTS_SECTIONS; i++) facts_read(&m->reader, i);
    *ret_n = m->n;
    return (const struct loom_metric *const *)m->all;
}

void metrics_free(struct metrics *m)
{
    for (size_t i = 0; i < m->n_allocated; i++) mem_free(MEM_METRIC, m->all[i]);
    mem_free(MEM_METRIC, m->all);
    *m = (struct metrics){0};
}
