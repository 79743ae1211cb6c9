/* This file converts statistics to the metric series that exporters receive (see metrics.h). */
#include "plugins/internal/monitoring/metrics.h"

#include <stdio.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"

#define LABELS_BYTES 640
/* The maximum size of a label name, including its comma, equals sign and quotes. */
#define LABEL_NAME_BYTES 32

/* A metric with storage for its strings and buckets. They are copied because a plugin or a peer may
 * be removed while the sample is being sent. */
struct series {
    /* This member must be first, because pointers to it are cast to struct series. */
    struct loom_metric metric;
    uint32_t name_crc, labels_crc;
    char name[160], help[256], labels[LABELS_BYTES];
    double bounds[STATISTIC_BOUNDS];
    uint64_t buckets[STATISTIC_BOUNDS];
};

/* render_labels() formats the labels for the Prometheus exposition format, as in a="1",b="2".
 * Values that do not fit are truncated. */
static void render_labels(const struct statistic *statistic, char *at)
{
    const char *end = at + (LABELS_BYTES - STATISTIC_LABELS_MAX * LABEL_NAME_BYTES);
    const char *name = statistic->labels != NULL ? statistic->labels : "";

    for (int i = 0; i < STATISTIC_LABELS_MAX && *name != '\0'; i++) {
        int n = (int)strcspn(name, ",");

        ASSERT(n + 4 < LABEL_NAME_BYTES);
        at += snprintf(at, LABEL_NAME_BYTES, "%s%.*s=\"", i > 0 ? "," : "", n, name);
        for (const char *c = statistic->label_values[i]; *c != '\0' && at < end; c++) {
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

/* Each statistic searches all series, so the checksums spare most comparisons of the texts. */
static bool has_name(const struct loom_metric *metric, const char *name, uint32_t crc)
{
    return ((const struct series *)metric)->name_crc == crc && strcmp(metric->name, name) == 0;
}

/* series_of() finds or creates the series of a statistic. A new series is inserted after the other
 * series with the same name. It returns NULL if memory ran out. After one failure it creates no
 * more series in this sample, because their sums might be incomplete. */
static struct series *series_of(struct metrics *m, const struct statistic *statistic)
{
    char labels[LABELS_BYTES];
    size_t position = m->n;

    render_labels(statistic, labels);
    const char *name = statistic->metric;
    uint32_t name_crc = crc32c(0, name, strlen(name));
    uint32_t labels_crc = crc32c(0, labels, strlen(labels));

    while (position > 0 && !has_name(m->all[position - 1], name, name_crc)) position--;
    for (size_t i = position; i-- > 0;) {
        struct series *other = (struct series *)m->all[i];

        if (other->name_crc != name_crc) break;
        if (other->labels_crc == labels_crc && strcmp(other->labels, labels) == 0 &&
            strcmp(other->name, name) == 0)
            return other;
    }
    if (position == 0) position = m->n;
    if (!m->incomplete && m->n == m->n_allocated) m->incomplete = !allocate_series(m);
    if (m->incomplete) return NULL;
    struct series *s = (struct series *)m->all[m->n];

    memmove(&m->all[position + 1], &m->all[position], (m->n++ - position) * sizeof *m->all);
    m->all[position] = &s->metric;
    s->name_crc = name_crc;
    s->labels_crc = labels_crc;
    snprintf(s->name, sizeof s->name, "%s", name);
    snprintf(s->help, sizeof s->help, "%s", statistic->help);
    snprintf(s->labels, sizeof s->labels, "%s", labels);
    s->metric = (struct loom_metric){sizeof s->metric, statistic->kind, s->name, s->help,
                                     .labels = s->labels};
    return s;
}

static void sample_statistic(struct statistics_reader *reader, const struct statistic *statistic)
{
    double per_base_unit = statistic->unit == STATISTIC_NS   ? 1e9
                           : statistic->unit == STATISTIC_MS ? 1e3
                                                             : 1;
    struct series *s = statistic->no_sample ? NULL : series_of((struct metrics *)reader, statistic);

    if (s == NULL) return;
    s->metric.value += (double)statistic->value / per_base_unit;
    if (statistic->histogram == NULL) return;
    /* Use a copy of the histogram. Its writer keeps updating it, and no bucket may exceed the total
     * count. */
    struct histogram copy = {0};

    histogram_merge(&copy, statistic->histogram);
    for (int i = 0; i < STATISTIC_BOUNDS; i++) {
        s->bounds[i] = (double)statistic->bounds[i] / per_base_unit;
        s->buckets[i] = histogram_up_to(&copy, statistic->bounds[i]);
    }
    s->metric.value = (double)copy.sum / per_base_unit;
    s->metric.count = histogram_up_to(&copy, UINT64_MAX);
    s->metric.bounds = s->bounds;
    s->metric.buckets = s->buckets;
    s->metric.n_buckets = STATISTIC_BOUNDS;
}

const struct loom_metric *const *metrics_sample(struct metrics *m, struct server *server,
                                                size_t *ret_n)
{
    m->reader = (struct statistics_reader){.server = server, .metric = sample_statistic};
    m->n = 0;
    m->incomplete = false;
    for (enum statistics_section i = 0; i < STATISTICS_SECTIONS; i++)
        statistics_read(&m->reader, i);
    *ret_n = m->n;
    return (const struct loom_metric *const *)m->all;
}

void metrics_free(struct metrics *m)
{
    for (size_t i = 0; i < m->n_allocated; i++) mem_free(MEM_METRIC, m->all[i]);
    mem_free(MEM_METRIC, m->all);
    *m = (struct metrics){0};
}
