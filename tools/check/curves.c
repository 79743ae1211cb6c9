/* This file parses limits, and prints and draws miss ratio curves (see curves.h). */
#include "tools/check/curves.h"

#include <errno.h>
#include <limits.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "plugins/internal/advisor/estimates.h"

#define LABEL_BYTES 32
#define LIMIT_MAX 0x1p50

/* ---- limits ---------------------------------------------------------------------------------- */

/* add_limit() keeps the limits in order, and ignores a duplicate. */
static void add_limit(struct limits *limits, double limit)
{
    uint32_t i = 0;

    while (i < limits->n && limits->of[i] < limit) i++;
    if (i < limits->n && limits->of[i] <= limit) return;
    memmove(limits->of + i + 1, limits->of + i, (limits->n++ - i) * sizeof *limits->of);
    limits->of[i] = limit;
}

/* parse_limit() refuses a plain number, which could mean keys as well as bytes. */
static bool parse_limit(const char *word, enum limit_unit *ret_unit, double *ret)
{
    static const struct loom_option size = {.type = LOOM_OPT_SIZE, .min = 1, .max = LIMIT_MAX};
    const char *unit = word + strspn(word, "0123456789.");
    struct option_value value;
    char *end;

    *ret = strtod(word, &end);
    if (end != unit || *unit == '\0') return false;
    unit += strspn(unit, " ");
    *ret_unit = strcmp(unit, "%") == 0      ? LIMIT_PERCENT
                : strcmp(unit, "keys") == 0 ? LIMIT_KEYS
                                            : LIMIT_BYTES;
    if (*ret_unit == LIMIT_PERCENT) return *ret > 0 && *ret <= 1000;
    if (*ret_unit == LIMIT_KEYS) return *ret >= 1 && *ret <= LIMIT_MAX && *ret <= floor(*ret);
    if (option_parse(&size, word, &value, &(struct error){0}) != 0) return false;
    *ret = (double)value.as.integer;
    return true;
}

int limits_parse(const char *list, struct limits *ret, struct error *error)
{
    char word[64];

    *ret = (struct limits){0};
    while (option_next_word(&list, word, sizeof word)) {
        enum limit_unit unit;
        double limit;

        if (!parse_limit(word, &unit, &limit))
            return error_set(error, LOOM_E_CONFIG,
                             "invalid limit %s: expected a size such as 64MiB, a number of keys "
                             "such as 1000keys, or a share of the trace's data such as 10%%",
                             word);
        if (ret->n > 0 && unit != ret->unit)
            return error_set(error, LOOM_E_CONFIG,
                             "invalid limit %s: expected only sizes, only keys or only shares",
                             word);
        if (ret->n == LIMITS_MAX)
            return error_set(error, LOOM_E_CONFIG, "too many limits: expected at most %u",
                             LIMITS_MAX);
        ret->unit = unit;
        add_limit(ret, limit);
    }
    return ret->n > 0 ? 0 : error_set(error, LOOM_E_CONFIG, "invalid --limits: the list is empty");
}

void limits_resolve(struct limits *limits, enum limit_unit unit, double total)
{
    const struct limits percentages = *limits;

    *limits = (struct limits){.unit = unit};
    for (uint32_t i = 0; i < percentages.n; i++) {
        double limit = MIN(total * percentages.of[i] / 100, LIMIT_MAX), step = 1;

        while (unit == LIMIT_BYTES && limit >= step * 1024 * 10) step *= 1024;
        while (limit >= step * 1000) step *= 10;
        add_limit(limits, MAX(round(limit / step), 1) * step);
    }
}

static const char *limit_label(const struct limits *limits, uint32_t i, char ret[LABEL_BYTES])
{
    const double limit = limits->of[i];

    if (limits->unit == LIMIT_BYTES)
        return option_format(&(struct option_value){LOOM_OPT_SIZE, .as.integer = (uint64_t)limit},
                             ret, LABEL_BYTES);
    snprintf(ret, LABEL_BYTES, "%s%.0f", limit < 1 ? "1/" : "", limit < 1 ? 1 / limit : limit);
    return ret;
}

/* ---- the table ------------------------------------------------------------------------------- */

static double curve_rank(const struct curve *curve, const struct limits *limits)
{
    double sum = 0;

    if (limits->unit == LIMIT_MULTIPLES) return curve->ratios[CURVE_CURRENT];
    for (uint32_t i = 0; i < limits->n; i++) sum += curve->ratios[i];
    return sum;
}

static int compare_curves(const void *a, const void *b, void *limits)
{
    const double difference = curve_rank(a, limits) - curve_rank(b, limits);

    if (difference < 0 || difference > 0) return difference < 0 ? -1 : 1;
    return strcmp(((const struct curve *)a)->name, ((const struct curve *)b)->name);
}

void curves_sort(struct curves *curves)
{
    qsort_r(curves->of, curves->n, sizeof *curves->of, compare_curves, &curves->limits);
}

void curves_print(const struct curves *curves)
{
    static const char *const headings[] = {[LIMIT_BYTES] = "each storage.max_memory",
                                           [LIMIT_KEYS] = "each storage.max_items",
                                           [LIMIT_MULTIPLES] = "multiples of the limit"};
    const struct limits *limits = &curves->limits;
    char label[LABEL_BYTES];
    int widths[LIMITS_MAX];

    printf("\nMiss ratios at %s:\n%-20s", headings[limits->unit], "POLICY");
    for (uint32_t i = 0; i < limits->n; i++)
        widths[i] = printf(" %7s", limit_label(limits, i, label)) - 1;
    for (const struct curve *c = curves->of; c < curves->of + curves->n; c++) {
        printf("\n%-20s", c->name);
        for (uint32_t i = 0; i < limits->n; i++) printf(" %*.4f", widths[i], c->ratios[i]);
        if (c->is_own) printf("  <- tested");
        if (c->lacked_victims) printf("  (evict() often returned no victim, so the host chose)");
    }
    putchar('\n');
}

/* ---- the picture ----------------------------------------------------------------------------- */

/* These are the edges of the plot in pixels. The legend is to its right. */
enum { PLOT_LEFT = 70, PLOT_RIGHT = 750, PLOT_TOP = 50, PLOT_BOTTOM = 490 };
#define PLOT_MARGIN 24 /* The distance of the first and the last limit from the edges. */
#define CHARACTER_WIDTH 8

struct plot {
    FILE *out;
    const struct limits *limits;
    double low, high, step; /* The range of the miss ratios, and the distance of the grid lines. */
};

static double plot_x(const struct plot *plot, uint32_t i)
{
    const double *of = plot->limits->of;
    const uint32_t last = plot->limits->n - 1;
    const double share = last == 0 ? 0.5 : log(of[i] / of[0]) / log(of[last] / of[0]);

    return PLOT_LEFT + PLOT_MARGIN + share * (PLOT_RIGHT - PLOT_LEFT - 2 * PLOT_MARGIN);
}

static double plot_y(const struct plot *plot, double ratio)
{
    return PLOT_BOTTOM - (ratio - plot->low) / (plot->high - plot->low) * (PLOT_BOTTOM - PLOT_TOP);
}

static void choose_range(struct plot *plot, const struct curves *curves)
{
    static const double steps[] = {0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1};
    double low = 1, high = 0;
    size_t k = 0;

    for (const struct curve *c = curves->of; c < curves->of + curves->n; c++)
        for (uint32_t i = 0; i < curves->limits.n; i++)
            low = MIN(low, c->ratios[i]), high = MAX(high, c->ratios[i]);
    while (k + 1 < sizeof steps / sizeof *steps && high - low > 10 * steps[k]) k++;
    plot->step = steps[k];
    plot->high = MAX(ceil(high / plot->step), 1) * plot->step;
    plot->low = MIN(floor(low / plot->step) * plot->step, plot->high - plot->step);
}

static void draw_axes(const struct plot *plot)
{
    static const char *const titles[] = {[LIMIT_BYTES] = "Memory limit",
                                         [LIMIT_KEYS] = "Limit in keys",
                                         [LIMIT_MULTIPLES] = "Multiple of the traced limit"};
    double free_from_x = 0;
    char label[LABEL_BYTES];

    for (long i = 0; i <= lround((plot->high - plot->low) / plot->step); i++) {
        const double ratio = plot->low + (double)i * plot->step, y = plot_y(plot, ratio);

        fprintf(plot->out,
                "<path d='M%d %.1fH%d' stroke='#ddd'/>"
                "<text x='%d' y='%.1f' text-anchor='end'>%.*f</text>\n",
                PLOT_LEFT, y, PLOT_RIGHT, PLOT_LEFT - 8, y + 4, plot->step < 0.009 ? 3 : 2, ratio);
    }
    for (uint32_t i = 0; i < plot->limits->n; i++) {
        const double x = plot_x(plot, i);
        const double half =
            (double)strlen(limit_label(plot->limits, i, label)) * CHARACTER_WIDTH / 2;

        fprintf(plot->out, "<path d='M%.1f %dV%d' stroke='#ddd'/>\n", x, PLOT_TOP, PLOT_BOTTOM);
        if (x - half < free_from_x) continue;
        fprintf(plot->out, "<text x='%.1f' y='%d' text-anchor='middle'>%s</text>\n", x,
                PLOT_BOTTOM + 20, label);
        free_from_x = x + half + CHARACTER_WIDTH;
    }
    fprintf(
        plot->out,
        "<text x='%d' y='%d' text-anchor='middle'>%s (logarithmic)</text>\n"
        "<text transform='translate(18 %d) rotate(-90)' text-anchor='middle'>Miss ratio</text>\n",
        (PLOT_LEFT + PLOT_RIGHT) / 2, PLOT_BOTTOM + 46, titles[plot->limits->unit],
        (PLOT_TOP + PLOT_BOTTOM) / 2);
}

/* draw_curve() draws the curve and its row in the legend. The colors repeat with other dashes. */
static void draw_curve(const struct plot *plot, const struct curve *curve, uint32_t row,
                       uint32_t style)
{
    static const char *const colors[] = {"#0072b2", "#d55e00", "#009e73",
                                         "#cc79a7", "#e69f00", "#56b4e9"};
    static const char *const dashes[] = {"none", "8 4", "2 3", "10 3 2 3"};
    const char *color = curve->is_own ? "#000" : colors[style % 6];
    const uint32_t y = PLOT_TOP + 26 + row * 21;

    fprintf(plot->out,
            "<g fill='%s'><title>%s</title>\n<path fill='none' stroke='%s' stroke-width='%.1f' "
            "stroke-dasharray='%s' d='M%d %uh36",
            color, curve->name, color, curve->is_own ? 3 : 1.5,
            dashes[(curve->is_own ? style : style / 6) % 4], PLOT_RIGHT + 20, y);
    for (uint32_t i = 0; i < plot->limits->n; i++)
        fprintf(plot->out, "%c%.1f %.1f", i == 0 ? 'M' : 'L', plot_x(plot, i),
                plot_y(plot, curve->ratios[i]));
    fputs("'/>\n", plot->out);
    for (uint32_t i = 0; i < plot->limits->n; i++)
        fprintf(plot->out, "<circle cx='%.1f' cy='%.1f' r='%d'/>", plot_x(plot, i),
                plot_y(plot, curve->ratios[i]), curve->is_own ? 4 : 2);
    fprintf(plot->out, "\n<text x='%d' y='%u' fill='#000'%s>%s%s</text></g>\n", PLOT_RIGHT + 64,
            y + 4, curve->is_own ? " font-weight='bold'" : "", curve->name,
            curve->is_own ? " (tested)" : "");
}

static void draw_escaped(FILE *out, const char *text)
{
    for (struct loom_slice rest = slice_of_text(text); rest.len > 0;) {
        const size_t n = bytes_utf8_length(rest), n_taken = MAX(n, 1);

        if (n == 0 || (unsigned char)*rest.data < ' ') fputc('?', out);
        else if (strchr("<>&", *rest.data) != NULL) fprintf(out, "&#%d;", *rest.data);
        else fwrite(rest.data, 1, n, out);
        rest = slice_of(rest.data + n_taken, rest.len - n_taken);
    }
}

static int picture_failed(const char *path, struct error *error)
{
    return error_set(error, LOOM_E_IO, "cannot write the picture %s: %s", path, strerror(errno));
}

int curves_draw(const struct curves *curves, const char *trace_name, const char *path,
                struct error *error)
{
    struct plot plot = {.out = fopen(path, "we"), .limits = &curves->limits};
    size_t name_max = 0;

    if (plot.out == NULL) return picture_failed(path, error);
    choose_range(&plot, curves);
    for (uint32_t i = 0; i < curves->n; i++) name_max = MAX(name_max, strlen(curves->of[i].name));
    const size_t width = PLOT_RIGHT + 150 + name_max * CHARACTER_WIDTH;

    fprintf(plot.out,
            "<svg xmlns='http://www.w3.org/2000/svg' width='%zu' height='%d' viewBox='0 0 %zu %d' "
            "font-family='sans-serif' font-size='13'>\n"
            "<rect width='100%%' height='100%%' fill='#fff'/>\n"
            "<text x='%d' y='%d'>Best first</text>\n"
            "<text x='%d' y='30' font-size='16'>Miss ratios on ",
            width, PLOT_BOTTOM + 60, width, PLOT_BOTTOM + 60, PLOT_RIGHT + 20, PLOT_TOP + 8,
            PLOT_LEFT);
    draw_escaped(plot.out, trace_name);
    fputs("</text>\n", plot.out);
    draw_axes(&plot);
    /* The tested policies come last, so that no other curve covers them. */
    for (int own = 0; own <= 1; own++)
        for (uint32_t i = 0, style = 0; i < curves->n; i++)
            if (curves->of[i].is_own == own) draw_curve(&plot, &curves->of[i], i, style++);
    fputs("</svg>\n", plot.out);
    const bool has_failed = ferror(plot.out);

    return fclose(plot.out) != 0 || has_failed ? picture_failed(path, error) : 0;
}

int curves_check_path(const char *path, struct error *error)
{
    const char *slash = strrchr(path, '/');
    char directory[PATH_MAX];

    snprintf(directory, sizeof directory, "%.*s.", slash != NULL ? (int)(slash + 1 - path) : 0,
             path);
    if (access(path, W_OK) == 0 || (errno == ENOENT && access(directory, W_OK) == 0)) return 0;
    return picture_failed(path, error);
}
