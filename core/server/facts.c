/* This file passes statistics from their sources to a reader, and formats them for INFO (see
 * statistics.h). */
#include "core/server/facts.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/server/module.h"

#define DESCRIBED_MAX 512

void facts_line(struct facts *facts, const char *format, ...)
{
    va_list args;

    if (facts->info == NULL) return;
    va_start(args, format);
    text_add_va(facts->info, format, args);
    va_end(args);
    text_add_bytes(facts->info, "\r\n", 2);
}

void facts_zeros(struct facts *facts, const char *fields)
{
    for (size_t n; (n = strcspn(fields, " ")) > 0; fields += n + (fields[n] == ' '))
        facts_line(facts, "%.*s:0", (int)n, fields);
}

void facts_add(struct facts *facts, const struct fact *fact)
{
    double value = (double)fact->value;
    int power = 0;

    if (facts->metric != NULL && fact->metric != NULL) facts->metric(facts, fact);
    if (facts->info == NULL || fact->field == NULL) return;
    if (fact->unit == FACT_RATIO) facts_line(facts, "%s:%.3f", fact->field, value);
    else if (fact->unit != FACT_NS) facts_line(facts, "%s:%.0Lf", fact->field, fact->value);
    else facts_line(facts, "%s:%" PRIu64, fact->field, (uint64_t)fact->value / 1000);
    if (fact->unit != FACT_SIZE) return;
    for (; value >= 1024; power++) value /= 1024;
    facts_line(facts, "%s_human:%.*f%c", fact->field, power ? 2 : 0, value, "BKMGTPE"[power]);
}

void facts_problem(struct facts *facts, enum fact_problem problem, const char *format, ...)
{
    char sentence[256];
    va_list args;

    if (facts->problem == NULL) return;
    va_start(args, format);
    vsnprintf(sentence, sizeof sentence, format, args);
    va_end(args);
    facts->problem(facts, problem, sentence);
}

void facts_read(struct facts *facts, enum fact_section section)
{
    MODULES_EACH (module)
        for (const struct fact_source *s = module->facts; s != NULL && s->state != NULL; s++)
            if (s->section == section) s->state(facts);
}

/* ---- --describe ------------------------------------------------------------------------------ */

static struct describe_metric described[DESCRIBED_MAX];
static size_t n_described;

static void describe_fact(struct facts *facts, const struct fact *fact)
{
    static const char *const kinds[] = {
        [LOOM_COUNTER] = "counter", [LOOM_GAUGE] = "gauge", [LOOM_HISTOGRAM] = "histogram"};

    (void)facts;
    for (size_t i = 0; fact->labels != NULL && i < n_described; i++)
        /* This is another series of a metric that is already described. */
        if (strcmp(described[i].name, fact->metric) == 0) return;
    LOOM_ASSERT(n_described < DESCRIBED_MAX);
    described[n_described++] = (struct describe_metric){fact->metric, kinds[fact->kind], fact->help,
                                                        fact->labels ? fact->labels : ""};
}

const struct describe_metric *facts_describe(struct config *config, size_t *ret_n)
{
    struct server blank = {.config = config};
    struct facts facts = {.server = &blank, .metric = describe_fact, .describing = true};
    int rc = modules_create(&blank, NULL);

    n_described = 0;
    for (int i = 0; rc == 0 && i < FACTS_SECTIONS; i++) facts_read(&facts, i);
    modules_free(&blank);
    *ret_n = n_described;
    return rc == 0 ? described : NULL;
}
