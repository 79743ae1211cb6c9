/* This file presents advice as JSON for programs, and as a table and a chart for people (see
 * advice.h). */
#include <inttypes.h>

#include "core/base/json.h"
#include "plugins/internal/advisor/advice.h"

#define REPORT_VERSION 1
#define BAR_CELLS 40

/* ---- JSON ------------------------------------------------------------------------------------ */

static void add_json_string(struct text *out, const char *before, const char *string)
{
    char buffer[sizeof(struct advice){0}.message * JSON_ESCAPE_BYTES];
    struct json json = json_to_buffer(buffer, sizeof buffer, JSON_ASCII);

    json_quoted(&json, before, slice_of_text(string));
    text_add_bytes(out, buffer, json.used_bytes);
}

static void add_json_estimates(const struct estimates *total, struct text *out)
{
    text_add(out, ",\"policies\":[");
    for (uint32_t i = 0; i < total->n_policies; i++) {
        const struct policy_estimate *policy = &total->policies[i];

        add_json_string(out, i > 0 ? ",{\"name\":" : "{\"name\":", policy->name);
        text_add(out, ",\"miss_ratio\":%.5f,\"current\":%s}", policy->miss_ratio,
                 strcmp(policy->name, total->policy) == 0 ? "true" : "false");
    }
    text_add(out, "],\"curve\":[");
    for (uint32_t i = 0; total->has_curve && i < CURVE_POINTS; i++)
        text_add(out,
                 "%s{\"scale\":%g,\"max_memory\":%" PRIu64 ",\"max_items\":%" PRIu64
                 ",\"miss_ratio\":%.5f}",
                 i > 0 ? "," : "", curve_scales[i], advice_limit(total->max_bytes, i),
                 advice_limit(total->max_items, i), total->curve[i]);
    text_add(out, "]");
}

static void add_json_recommendation(const struct advice *advice, struct text *out)
{
    const struct estimates *total = &advice->total;

    text_add(out, ",\"recommendation\":");
    switch (advice->action) {
    case ADVICE_NONE: text_add(out, "null"); return;
    case ADVICE_KEEP:
        text_add(out, "{\"action\":\"keep\",\"miss_ratio\":%.5f,\"command\":null}",
                 total->current_ratio);
        return;
    case ADVICE_POLICY:
        add_json_string(out, "{\"action\":\"policy\",\"policy\":", total->policies[0].name);
        text_add(out, ",\"miss_ratio\":%.5f", total->policies[0].miss_ratio);
        break;
    case ADVICE_MEMORY:
        text_add(out, "{\"action\":\"memory\",\"scale\":%g,\"miss_ratio\":%.5f",
                 curve_scales[advice->point], total->curve[advice->point]);
    }
    add_json_string(out, ",\"command\":", advice->command);
    text_add(out, "}");
}

static void add_json_node(const struct estimates *node, struct text *out)
{
    const struct auto_swap *swap = &node->last_swap;

    add_json_string(out, "{\"name\":", node->node);
    add_json_string(out, ",\"state\":", advice_state_name(node->state));
    add_json_string(out, ",\"policy\":", node->policy);
    text_add(out, ",\"auto\":%s,\"reads\":%.0f,\"sample_rate\":%.9f,\"last_swap\":",
             node->is_auto ? "true" : "false", node->n_reads, node->rate);
    if (swap->time_ms == 0) {
        text_add(out, "null}");
        return;
    }
    text_add(out, "{\"time_ms\":%" PRIu64, swap->time_ms);
    add_json_string(out, ",\"from\":", swap->from);
    add_json_string(out, ",\"to\":", swap->to);
    if (swap->from_ratio > 0)
        text_add(out,
                 ",\"reason\":\"The new policy missed %.1f %% of the recent reads in the "
                 "simulation, and the old one missed %.1f %%.\"}}",
                 100 * swap->to_ratio, 100 * swap->from_ratio);
    else text_add(out, ",\"reason\":\"The node adopted the choice of the busiest leader.\"}}");
}

void advice_write_json(const struct advice *advice, bool is_cluster, struct text *out)
{
    const struct estimates *total = &advice->total;

    text_add(out, "{\"version\":%d,\"scope\":\"%s\"", REPORT_VERSION,
             is_cluster ? "cluster" : "node");
    add_json_string(out, ",\"state\":", advice_state_name(total->state));
    add_json_string(out, ",\"message\":", advice->message);
    add_json_string(out, ",\"policy\":", total->policy);
    text_add(out,
             ",\"auto\":%s,\"only_expiring\":%s,\"max_memory\":%" PRIu64 ",\"max_items\":%" PRIu64
             ",\"progress\":%.3f,\"reads\":%.0f,\"sampled_reads\":%.0f,\"miss_ratio\":",
             total->is_auto ? "true" : "false", total->only_expiring ? "true" : "false",
             total->max_bytes, total->max_items, total->progress, total->n_reads,
             total->n_sampled_reads);
    if (total->state == ADVISOR_READY) text_add(out, "%.5f", total->miss_ratio);
    else text_add(out, "null");
    add_json_estimates(total, out);
    add_json_recommendation(advice, out);
    for (size_t i = 0; i < advice->n_nodes; i++) {
        text_add(out, "%s", i > 0 ? "," : ",\"nodes\":[");
        add_json_node(&advice->nodes[i], out);
    }
    text_add(out, "]}");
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
    text_add(out, "The cache missed %.1f %% of %.0f reads with %s%s%s. The advisor sampled %.0f.\n",
             100 * total->miss_ratio, total->n_reads, total->only_expiring ? "volatile-" : "",
             total->policy, total->is_auto ? " (auto)" : "", total->n_sampled_reads);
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

    if (total->state == ADVISOR_READY) add_tables(total, out);
    text_add(out, "%s\n", advice->message);
    if (advice->action == ADVICE_POLICY)
        text_add(out, "To apply this, run: loomctl plugin swap eviction %s%s\n",
                 total->only_expiring ? "volatile-" : "", total->policies[0].name);
    else if (advice->action == ADVICE_MEMORY)
        text_add(out, "To apply this, run%s: loomctl config set%s\n",
                 is_cluster ? " for each node" : "", advice->command + strlen("CONFIG SET"));
}
