/* This file passes statistics from their sources to a reader, and formats them for INFO (see
 * statistics.h). */
#include "core/server/statistics.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/server/module.h"

#define DESCRIBED_MAX 512

void statistics_line(struct statistics_reader *reader, const char *format, ...)
{
    va_list args;

    if (reader->info == NULL) return;
    va_start(args, format);
    text_add_va(reader->info, format, args);
    va_end(args);
    text_add_bytes(reader->info, "\r\n", 2);
}

void statistics_zeros(struct statistics_reader *reader, const char *fields)
{
    for (size_t n; (n = strcspn(fields, " ")) > 0; fields += n + (fields[n] == ' '))
        statistics_line(reader, "%.*s:0", (int)n, fields);
}

void statistics_add(struct statistics_reader *reader, const struct statistic *statistic)
{
    double value = (double)statistic->value;
    int power = 0;

    if (reader->metric != NULL && statistic->metric != NULL) reader->metric(reader, statistic);
    if (reader->info == NULL || statistic->field == NULL) return;
    if (statistic->unit == STATISTIC_RATIO)
        statistics_line(reader, "%s:%.3f", statistic->field, value);
    else if (statistic->unit != STATISTIC_NS)
        statistics_line(reader, "%s:%.0Lf", statistic->field, statistic->value);
    else
        statistics_line(reader, "%s:%" PRIu64, statistic->field, (uint64_t)statistic->value / 1000);
    if (statistic->unit != STATISTIC_SIZE) return;
    for (; value >= 1024; power++) value /= 1024;
    statistics_line(reader, "%s_human:%.*f%c", statistic->field, power ? 2 : 0, value,
                    "BKMGTPE"[power]);
}

void statistics_problem(struct statistics_reader *reader, enum health_problem problem,
                        const char *format, ...)
{
    char message[256];
    va_list args;

    if (reader->problem == NULL) return;
    va_start(args, format);
    vsnprintf(message, sizeof message, format, args);
    va_end(args);
    reader->problem(reader, problem, message);
}

static void read_sources(struct statistics_reader *reader, enum statistics_section section,
                         bool is_first)
{
    MODULES_EACH (module)
        for (const struct statistics_source *s = module->statistics; s != NULL && s->report != NULL;
             s++)
            if (s->section == section && s->is_first == is_first) s->report(reader);
}

void statistics_read(struct statistics_reader *reader, enum statistics_section section)
{
    read_sources(reader, section, true);
    read_sources(reader, section, false);
}

/* ---- --describe ------------------------------------------------------------------------------ */

static struct describe_metric described[DESCRIBED_MAX];
static size_t n_described;

static void describe_statistic(struct statistics_reader *reader, const struct statistic *statistic)
{
    static const char *const kinds[] = {[LOOM_METRIC_COUNTER] = "counter",
                                        [LOOM_METRIC_GAUGE] = "gauge",
                                        [LOOM_METRIC_HISTOGRAM] = "histogram"};

    (void)reader;
    for (size_t i = 0; statistic->labels != NULL && i < n_described; i++)
        /* This is another series of a metric that is already described. */
        if (strcmp(described[i].name, statistic->metric) == 0) return;
    LOOM_ASSERT(n_described < DESCRIBED_MAX);
    described[n_described++] =
        (struct describe_metric){statistic->metric, kinds[statistic->kind], statistic->help,
                                 statistic->labels ? statistic->labels : ""};
}

const struct describe_metric *statistics_describe(struct config *config, size_t *ret_n)
{
    struct server blank = {.config = config};
    struct statistics_reader reader = {
        .server = &blank, .metric = describe_statistic, .describing = true};
    int rc = modules_create(&blank, NULL);

    n_described = 0;
    for (int i = 0; rc == 0 && i < STATISTICS_SECTIONS; i++) statistics_read(&reader, i);
    modules_free(&blank);
    *ret_n = n_described;
    return rc == 0 ? described : NULL;
}
