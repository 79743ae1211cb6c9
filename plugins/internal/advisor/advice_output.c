/* This file presents advice as JSON for programs, and as a table and a chart for people (see
 * advice.h). */
#include <inttypes.h>

#include "plugins/internal/advisor/advice.h"
#include "plugins/internal/common/json_build.h"

#define REPORT_VERSION 1
#define BAR_CELLS 40

/* ---- JSON ------------------------------------------------------------------------------------ */

static json_t *ratio_json(double ratio) { return json_of_decimal(ratio, 5); }

static json_t *policies_json(const struct estimates *total)
{
    json_t *list = json_array();

    for (uint32_t i = 0; i < total->n_policies; i++) {
        const struct policy_estimate *policy = &total->policies[i];
        bool is_current = strcmp(policy->name, total->policy) == 0;

        json_push(&list, JSON_OF({"name", json_of_string(policy->name)},
                                 {"miss_ratio", ratio_json(policy->miss_ratio)},
                                 {"current", json_boolean(is_current)}));
    }
    return list;
}

static json_t *curve_json(const struct estimates *total)
{
    json_t *list = json_array();

    for (uint32_t i = 0; total->has_curve && i < CURVE_POINTS; i++)
        json_push(&list, JSON_OF({"scale", json_of_decimal(curve_scales[i], 2)},
                                 {"max_memory", json_of_u64(advice_limit(total->max_bytes, i))},
                                 {"max_items", json_of_u64(advice_limit(total->max_items, i))},
                                 {"miss_ratio", ratio_json(total->curve[i])}));
    return list;
}

static json_t *recommendation_json(const struct advice *advice)
{
    const struct estimates *total = &advice->total;

    switch (advice->action) {
    case ADVICE_NONE: break;
    case ADVICE_KEEP:
        return JSON_OF({"action", json_of_string("keep")},
                       {"miss_ratio", ratio_json(total->current_ratio)}, {"command", json_null()});
    case ADVICE_POLICY:
        return JSON_OF({"action", json_of_string("policy")},
                       {"policy", json_of_string(total->policies[0].name)},
                       {"miss_ratio", ratio_json(total->policies[0].miss_ratio)},
                       {"command", json_of_string(advice->command)});
    case ADVICE_MEMORY:
        return JSON_OF({"action", json_of_string("memory")},
                       {"scale", json_of_decimal(curve_scales[advice->point], 2)},
                       {"miss_ratio", ratio_json(total->curve[advice->point])},
                       {"command", json_of_string(advice->command)});
    }
    return json_null();
}

static json_t *node_json(const struct estimates *node)
{
    return JSON_OF({"name", json_of_string(node->node)},
                   {"state", json_of_string(advice_state_name(node->state))},
                   {"policy", json_of_string(node->policy)},
                   {"reads", json_of_decimal(node->n_reads, 0)},
                   {"sample_rate", json_of_decimal(node->rate, 9)});
}

void advice_write_json(const struct advice *advice, bool is_cluster, struct text *out)
{
    const struct estimates *total = &advice->total;
    json_t *nodes = json_array();

    for (size_t i = 0; i < advice->n_nodes; i++) json_push(&nodes, node_json(&advice->nodes[i]));
    json_t *report = JSON_OF(
        {"version", json_of_u64(REPORT_VERSION)},
        {"scope", json_of_string(is_cluster ? "cluster" : "node")},
        {"state", json_of_string(advice_state_name(total->state))},
        {"message", json_of_string(advice->message)}, {"policy", json_of_string(total->policy)},
        {"only_expiring", json_boolean(total->only_expiring)},
        {"max_memory", json_of_u64(total->max_bytes)}, {"max_items", json_of_u64(total->max_items)},
        {"progress", json_of_decimal(total->progress, 3)},
        {"reads", json_of_decimal(total->n_reads, 0)},
        {"sampled_reads", json_of_decimal(total->n_sampled_reads, 0)},
        {"miss_ratio", estimates_have_figures(total) ? ratio_json(total->miss_ratio) : json_null()},
        {"policies", policies_json(total)}, {"curve", curve_json(total)},
        {"recommendation", recommendation_json(advice)}, {"nodes", nodes});

    json_write(report, out);
}

/* ---- text ------------------------------------------------------------------------------------ */

/* add_row() draws a bar whose full length stands for the ratio `highest`. */
static void add_row(struct text *out, const char *label, double ratio, double current,
                    double highest, bool is_current)
{
    char bar[BAR_CELLS + 1] = "";

    memset(bar, '#', highest > 0 ? (size_t)(ratio / highest * BAR_CELLS + 0.5) : 0);
    text_add(out, "%-22s %6.1f %%", label, 100 * ratio);
    if (is_current) text_add(out, "  %7s", "in use");
    else text_add(out, "  %+7.1f", 100 * (ratio - current));
    text_add(out, "%s%s\n", *bar != '\0' ? "  " : "", bar);
}

static void add_curve(const struct estimates *total, double highest, struct text *out)
{
    static const char *const scales[CURVE_POINTS] = {"1/4", "1/2", "1", "2", "4"};
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB"};
    char label[64];

    text_add(out, "\n%-22s %8s  %7s\n", "LIMIT", "MISSES", "CHANGE");
    for (uint32_t i = 0; i < CURVE_POINTS; i++) {
        double size = (double)advice_limit(total->max_bytes, i);
        size_t unit = 0;

        for (; size >= 1024 && unit + 1 < sizeof units / sizeof *units; unit++) size /= 1024;
        if (total->is_bound_by_items)
            snprintf(label, sizeof label, "%3s x  %" PRIu64 " keys", scales[i],
                     advice_limit(total->max_items, i));
        else snprintf(label, sizeof label, "%3s x  %.1f %s", scales[i], size, units[unit]);
        add_row(out, label, total->curve[i], total->current_ratio, highest, i == CURVE_CURRENT);
    }
}

static void add_tables(const struct estimates *total, struct text *out)
{
    double highest = total->n_policies > 0 ? total->policies[total->n_policies - 1].miss_ratio : 0;

    for (uint32_t i = 0; total->has_curve && i < CURVE_POINTS; i++)
        if (total->curve[i] > highest) highest = total->curve[i];
    if (total->state == ADVISOR_PROVISIONAL)
        text_add(out, "PROVISIONAL: do not act on these figures yet.\n");
    text_add(out, "The cache missed %.1f %% of %.0f reads with %s%s. The advisor sampled %.0f.\n",
             100 * total->miss_ratio, total->n_reads, total->only_expiring ? "volatile-" : "",
             total->policy, total->n_sampled_reads);
    text_add(out, "\n%-22s %8s  %7s\n", "POLICY", "MISSES", "CHANGE");
    for (const struct policy_estimate *p = total->policies; p < total->policies + total->n_policies;
         p++)
        add_row(out, p->name, p->miss_ratio, total->current_ratio, highest,
                strcmp(p->name, total->policy) == 0);
    if (total->has_curve) add_curve(total, highest, out);
    text_add(out, "\n");
}

void advice_write_text(const struct advice *advice, bool is_cluster, struct text *out)
{
    const struct estimates *total = &advice->total;

    if (estimates_have_figures(total)) add_tables(total, out);
    text_add(out, "%s\n", advice->message);
    if (advice->action == ADVICE_POLICY)
        text_add(out, "To apply this, run: loomctl plugin swap eviction %s%s\n",
                 total->only_expiring ? "volatile-" : "", total->policies[0].name);
    else if (advice->action == ADVICE_MEMORY)
        text_add(out, "To apply this, run%s: loomctl config set%s\n",
                 is_cluster ? " for each node" : "", advice->command + strlen("CONFIG SET"));
}
