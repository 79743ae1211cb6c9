/* This file passes statistics from their sources to a reader, and formats them for INFO (see
 * statistics.h). */
#include "core/server/statistics.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/server/module.h"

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
