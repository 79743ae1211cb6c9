/* This file implements `loomctl top`, which shows the reply of LOOM.TOP. */
#include <poll.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/commands.h"

#define INTERVAL_MS 2000
#define ROWS_DEFAULT 10
#define ROWS_MAX 100
#define OTHER_LINES 14 /* The lines of a screen that are not rows of the four tables. */
#define NAME_COLUMN 47 /* The width of the columns before the name. */
#define NAME_BYTES 1100u

struct top_view {
    bool is_screen;
    uint32_t n_rows;
    size_t name_bytes; /* The width of the last column, plus one. */
};

static double member_number(const json_t *object, const char *name, double otherwise)
{
    const json_t *value = json_object_get(object, name);

    return json_is_number(value) ? json_number_value(value) : otherwise;
}

/* member_text() writes a member with print_plain(), so the result is safe for a terminal. */
static char *member_text(const json_t *object, const char *name, char *at, size_t capacity)
{
    const json_t *value = json_object_get(object, name);

    return print_plain(at, capacity, slice_of(json_string_value(value), json_string_length(value)));
}

static struct printed print_rate(const json_t *row, const char *name)
{
    double rate = member_number(row, name, 0);
    struct printed ret;

    snprintf(ret.text, sizeof ret.text, "%.*f", rate < 100 ? 1 : 0, rate);
    return ret;
}

/* print_figure() formats a member multiplied by `factor`, or a dash if it is null. */
static struct printed print_figure(const json_t *row, const char *name, double factor,
                                   int n_decimals, const char *unit)
{
    double value = member_number(row, name, -1);
    struct printed ret = {"-"};

    if (value >= 0) snprintf(ret.text, sizeof ret.text, "%.*f%s", n_decimals, value * factor, unit);
    return ret;
}

static struct printed print_size(const json_t *row)
{
    double bytes = member_number(row, "bytes", 0);

    return print_bytes(bytes > 0 && bytes < 1e19 ? (uint64_t)bytes : 0);
}

static void print_heading(const struct top_view *view, const char *columns)
{
    printf("\n%s%s%s\n", view->is_screen ? "\033[1m" : "", columns,
           view->is_screen ? "\033[0m" : "");
}

/* end_row() prints the database and the name. */
static void end_row(const struct top_view *view, const json_t *row, const char *member)
{
    char name[NAME_BYTES];

    member_text(row, member, name, view->name_bytes);
    printf(" %2s  %s%s\n", print_figure(row, "db", 1, 0, "").text,
           name[0] != '\0' || strcmp(member, "prefix") != 0 ? name : "(no prefix)",
           json_is_true(json_object_get(row, "truncated")) && strlen(name) + 4 < view->name_bytes
               ? "..."
               : "");
}

static void show_summary(const json_t *reply)
{
    const json_t *total = json_object_get(reply, "total"), *nodes = json_object_get(reply, "nodes");
    char name[128], reason[32];

    printf("%s keys, %s; %s hits/s, %s misses/s, %s writes/s; hit ratio %s\n",
           print_figure(total, "keys", 1, 0, "").text, print_size(total).text,
           print_rate(total, "hits_per_s").text, print_rate(total, "misses_per_s").text,
           print_rate(total, "writes_per_s").text,
           print_figure(total, "hit_ratio", 100, 1, "%").text);
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);

        member_text(node, "name", name, sizeof name);
        if (!json_is_true(json_object_get(node, "answered")))
            printf("Node %s did not answer (%s), so its figures are missing.\n", name,
                   member_text(node, "reason", reason, sizeof reason));
        else if (!json_is_true(json_object_get(node, "scan_complete")))
            printf("The sizes are incomplete: %s has scanned %s of its keys.\n",
                   name[0] != '\0' ? name : "the node",
                   print_figure(node, "scan_progress", 100, 0, "%").text);
    }
    if (member_number(total, "coverage", 1) < 1)
        printf("The sizes cover only %s of the hash slots.\n",
               print_figure(total, "coverage", 100, 0, "%").text);
}

static void show_hot_keys(const struct top_view *view, const json_t *rows)
{
    print_heading(view, "    HITS/S   MISSES/S   WRITES/S     SHARE DB  HOT KEY");
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);

        printf("%10s %10s %10s %9s", print_rate(row, "hits_per_s").text,
               print_rate(row, "misses_per_s").text, print_rate(row, "writes_per_s").text,
               print_figure(row, "share", 100, 1, "%").text);
        end_row(view, row, "key");
    }
}

static void show_big_keys(const struct top_view *view, const json_t *rows, const char *heading)
{
    char type[19];

    print_heading(view, heading);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);

        printf("%10s %10s  %-19s", print_size(row).text,
               print_figure(row, "elements", 1, 0, "").text,
               member_text(row, "type", type, sizeof type));
        end_row(view, row, "key");
    }
}

static void begin_prefix_row(const json_t *row)
{
    double n_reads = member_number(row, "hits_per_s", 0) + member_number(row, "misses_per_s", 0);

    printf("%10s %10s %10.*f %9s", print_size(row).text, print_figure(row, "keys", 1, 0, "").text,
           n_reads < 100 ? 1 : 0, n_reads, print_figure(row, "hit_ratio", 100, 1, "%").text);
}

static void show_prefixes(const struct top_view *view, const json_t *rows, const json_t *other)
{
    print_heading(view, "    MEMORY       KEYS    READS/S HIT RATIO DB  PREFIX");
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);

        if (view->is_screen && i == view->n_rows + 2) return;
        begin_prefix_row(row);
        end_row(view, row, "prefix");
    }
    if (member_number(other, "keys", 0) == 0 && member_number(other, "hit_ratio", -1) < 0) return;
    begin_prefix_row(other);
    printf("  -  (other prefixes)\n");
}

static void show_tables(const struct top_view *view, const json_t *reply)
{
    if (view->is_screen) fputs("\033[H\033[2J", stdout);
    show_summary(reply);
    show_hot_keys(view, json_object_get(reply, "hot_keys"));
    show_big_keys(view, json_object_get(reply, "big_keys"),
                  "    MEMORY   ELEMENTS  TYPE                DB  BIG KEY");
    show_big_keys(view, json_object_get(reply, "long_keys"),
                  "    MEMORY   ELEMENTS  TYPE                DB  LONG KEY");
    show_prefixes(view, json_object_get(reply, "prefixes"),
                  json_object_get(reply, "other_prefixes"));
}

/* fit_view() reads the size of the terminal, which may change between refreshes. */
static struct top_view fit_view(const struct ctl_args *args)
{
    struct top_view view = {!args->json && isatty(STDOUT_FILENO), ROWS_DEFAULT, NAME_BYTES};
    struct winsize size;

    if (view.is_screen && ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_row > 0) {
        view.n_rows = size.ws_row >= OTHER_LINES + 4 ? (size.ws_row - OTHER_LINES) / 4u : 1;
        view.name_bytes = size.ws_col >= NAME_COLUMN + 16 ? size.ws_col - NAME_COLUMN : 16;
        if (view.name_bytes > NAME_BYTES) view.name_bytes = NAME_BYTES;
    }
    if (args->limit != 0) view.n_rows = (uint32_t)args->limit;
    if (view.n_rows > ROWS_MAX) view.n_rows = ROWS_MAX;
    return view;
}

static bool is_printable(struct loom_slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] < ' ' || text.data[i] > '~') return false;
    return true;
}

static int show_top(struct link *link, const struct ctl_args *args, struct error *error)
{
    const struct top_view view = fit_view(args);
    redisReply *reply = NULL;
    char count[16];

    snprintf(count, sizeof count, "%u", view.n_rows);
    int rc = link_ask(link, WORDS("LOOM.TOP", "COUNT", count, args->local ? "LOCAL" : NULL), &reply,
                      error);

    if (rc != 0) return rc;
    const struct loom_slice text = bulk_of(reply);
    json_t *report = is_printable(text) ? json_loadb(text.data, text.len, 0, NULL) : NULL;

    if (reply->type != REDIS_REPLY_STRING || member_number(report, "version", 0) != 1)
        rc = link_unexpected(link, "LOOM.TOP", error);
    else if (args->json) puts(reply->str);
    else show_tables(&view, report);
    json_decref(report);
    freeReplyObject(reply);
    return rc;
}

int top_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    bool is_screen = fit_view(args).is_screen;
    uint32_t count = args->count == 0 && args->interval_ms == 0 && !is_screen ? 1 : args->count;

    if (args->limit > ROWS_MAX)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid value for --limit: loomctl top shows at most %d rows per table",
                         ROWS_MAX);
    for (uint32_t n = 1;; n++) {
        int rc = show_top(link, args, error);

        /* If the reader has closed the pipe, main() reports the error. */
        if (rc != 0 || fflush(stdout) != 0 || n == count) return rc;
        poll(NULL, 0, args->interval_ms != 0 ? (int)args->interval_ms : INTERVAL_MS);
        if (!is_screen && !args->json) putchar('\n');
    }
}
