/* This file implements LOOM.TOP, which combines the sketches of the nodes into one JSON text.
 *
 *   question   u8 enum size_scope | u8 count
 *   answer     u32 milliseconds of the averages | u8 scan is complete | u32 age in ms |
 *              u16 progress in permille | the set of led partitions | rows (rows.h) */
#include <inttypes.h>

#include "core/command/session.h"
#include "core/server/cmd_defs.h"
#include "plugins/internal/hotkeys/hotkeys.h"

#define COUNT_DEFAULT 10
#define COUNT_MAX 100
#define WINDOW_MIN_MS 1000u /* A shorter burst is reported as if it had taken this long. */
#define REPLY_VERSION 1

void top_answer(struct server *server, struct unpack *question, struct text *answer)
{
    struct hotkeys *h = hotkeys_of(server);
    enum size_scope scope = unpack_u8(question) == SCOPE_HELD ? SCOPE_HELD : SCOPE_LED;
    char head[16 + sizeof(struct partition_set)];
    struct pack p = pack_into(head, sizeof head);

    if (h->traffic == NULL) return;
    stall_lock(&h->lock);
    struct sizes_input input = hotkeys_input(server);

    pack_u32(&p, traffic_fold(h->traffic, input.boot_ms, input.now_ms));
    struct sizes_status status = sizes_refresh(h->sizes, &input);

    pack_u8(&p, status.is_complete);
    pack_u32(&p, status.age_ms);
    pack_u16(&p, status.permille);
    pack_bytes(&p, &input.led, sizeof input.led);
    text_add_bytes(answer, head, packed(&p).bytes);
    traffic_pack(h->traffic, answer);
    sizes_pack(h->sizes, scope, input.now_ms, answer);
    pthread_mutex_unlock(&h->lock);
}

/* ---- combining the answers ------------------------------------------------------------------- */

struct top_report {
    struct text json, rows;
    size_t count;
    enum size_scope scope;
    uint32_t window_ms;
    struct partition_set covered; /* The partitions whose sizes are in the rows. */
    bool is_complete;
};

/* add_escaped() writes bytes as a JSON string in which every byte other than printable ASCII, and
 * the backslash, has the form \xNN. */
static void add_escaped(struct text *json, struct slice bytes)
{
    text_add_bytes(json, "\"", 1);
    for (size_t i = 0; i < bytes.bytes; i++) {
        uint8_t c = (uint8_t)bytes.at[i];

        if (c < ' ' || c > '~' || c == '\\') text_add(json, "\\\\x%02x", c);
        else if (c == '"') text_add_bytes(json, "\\\"", 2);
        else text_add_bytes(json, &c, 1);
    }
    text_add_bytes(json, "\"", 1);
}

static const char *json_bool(bool value) { return value ? "true" : "false"; }

/* cover() marks a node's partitions as counted. During a change of leader, two nodes may claim a
 * partition. The sizes of the second node, in the rows from `first` on, are then left out. */
static void cover(struct top_report *r, const struct partition_set *led, size_t first)
{
    bool overlaps = false;

    for (size_t w = 0; w < STORE_PARTITIONS_MAX / 64; w++)
        overlaps |= (led->bits[w] & r->covered.bits[w]) != 0;
    for (size_t w = 0; !overlaps && w < STORE_PARTITIONS_MAX / 64; w++)
        r->covered.bits[w] |= led->bits[w];
    for (size_t i = first; overlaps && i < rows_count(&r->rows); i++) {
        struct top_row *row = &rows_at(&r->rows)[i];

        if (row->list != LIST_BIG_KEYS) row->values[ROW_KEYS] = row->values[ROW_BYTES] = 0;
    }
}

static void add_node(struct top_report *r, const struct survey_answer *answer)
{
    struct unpack u;
    const char *failure = hotkeys_open_answer(answer, &u);
    uint32_t window_ms = unpack_u32(&u);
    bool is_complete = unpack_u8(&u) != 0;
    uint32_t age_ms = unpack_u32(&u), permille = unpack_u16(&u);
    size_t first = rows_count(&r->rows);
    struct partition_set led;

    unpack_bytes(&u, &led, sizeof led);
    if (failure == NULL && !rows_unpack(&r->rows, &u)) failure = "failed";
    text_add(&r->json, "{\"name\":");
    add_escaped(&r->json, slice_of_text(answer->node));
    if (failure != NULL) {
        text_add(&r->json, ",\"answered\":false,\"reason\":\"%s\"}", failure);
        return;
    }
    if (window_ms > r->window_ms) r->window_ms = window_ms;
    r->is_complete &= is_complete;
    cover(r, &led, first);
    text_add(&r->json,
             ",\"answered\":true,\"scan_complete\":%s,\"scan_age_s\":", json_bool(is_complete));
    if (is_complete) text_add(&r->json, "%" PRIu32, age_ms / 1000);
    else text_add(&r->json, "null");
    text_add(&r->json, ",\"scan_progress\":%.2f}", permille / 1000.);
}

/* ---- the JSON text --------------------------------------------------------------------------- */

static double row_accesses(const struct top_row *row)
{
    return row->values[ROW_HITS] + row->values[ROW_MISSES] + row->values[ROW_WRITES];
}
static double row_bytes(const struct top_row *row) { return row->values[ROW_BYTES]; }
static double row_elements(const struct top_row *row) { return row->values[ROW_ELEMENTS]; }

static double per_second(const struct top_report *r, double count)
{
    return count * 1000 / r->window_ms;
}

static void add_rates(struct top_report *r, const struct top_row *row)
{
    text_add(&r->json, ",\"hits_per_s\":%.2f,\"misses_per_s\":%.2f,\"writes_per_s\":%.2f",
             per_second(r, row->values[ROW_HITS]), per_second(r, row->values[ROW_MISSES]),
             per_second(r, row->values[ROW_WRITES]));
}

/* add_figures() writes the members that a prefix, the other prefixes and the total share. */
static void add_figures(struct top_report *r, const struct top_row *row)
{
    double n_reads = row->values[ROW_HITS] + row->values[ROW_MISSES];

    text_add(&r->json, "\"keys\":%.0f,\"bytes\":%.0f", row->values[ROW_KEYS], row_bytes(row));
    add_rates(r, row);
    if (n_reads < .01) text_add(&r->json, ",\"hit_ratio\":null");
    else text_add(&r->json, ",\"hit_ratio\":%.4f", row->values[ROW_HITS] / n_reads);
}

static void begin_row(struct top_report *r, const struct top_row *row, bool is_first)
{
    text_add(&r->json, "%s{\"%s\":", is_first ? "" : ",",
             row->list == LIST_PREFIXES ? "prefix" : "key");
    add_escaped(&r->json, row->name.start);
    text_add(&r->json, ",\"db\":%u,", row->name.db);
}

static void add_hot_keys(struct top_report *r, const struct top_row *total)
{
    size_t n;
    const struct top_row *rows = rows_rank(&r->rows, LIST_HOT_KEYS, row_accesses, &n);

    text_add(&r->json, ",\"hot_keys\":[");
    for (size_t i = 0; i < n && i < r->count; i++) {
        double share = rows[i].rank < row_accesses(total) ? rows[i].rank / row_accesses(total) : 1;

        begin_row(r, &rows[i], i == 0);
        text_add(&r->json, "\"per_s\":%.2f", per_second(r, rows[i].rank));
        add_rates(r, &rows[i]);
        text_add(&r->json, ",\"share\":%.4f,\"truncated\":%s}", share,
                 json_bool(rows[i].name.long_id != 0));
    }
    text_add(&r->json, "]");
}

static void add_big_keys(struct top_report *r, const char *name,
                         double (*rank)(const struct top_row *row))
{
    size_t n;
    const struct top_row *rows = rows_rank(&r->rows, LIST_BIG_KEYS, rank, &n);

    text_add(&r->json, ",\"%s\":[", name);
    for (size_t i = 0; i < n && i < r->count; i++) {
        begin_row(r, &rows[i], i == 0);
        text_add(&r->json, "\"type\":");
        add_escaped(&r->json, rows[i].type);
        text_add(&r->json, ",\"bytes\":%.0f,\"elements\":", row_bytes(&rows[i]));
        if (row_elements(&rows[i]) < 1) text_add(&r->json, "null");
        else text_add(&r->json, "%.0f", row_elements(&rows[i]) - 1);
        text_add(&r->json, ",\"truncated\":%s}", json_bool(rows[i].name.long_id != 0));
    }
    text_add(&r->json, "]");
}

/* The busiest prefixes are marked in a value that a prefix does not otherwise use. */
#define ROW_IS_BUSY ROW_ELEMENTS
static double prefix_rank(const struct top_row *row)
{
    return row_bytes(row) + row->values[ROW_IS_BUSY];
}

/* add_prefixes() lists the largest and the busiest prefixes, by size, and then sums up the rest. */
static void add_prefixes(struct top_report *r, struct top_row rest)
{
    size_t n, n_listed = 0;
    struct top_row *rows = rows_rank(&r->rows, LIST_PREFIXES, row_accesses, &n);

    for (size_t i = 0; i < n && i < r->count; i++)
        rows[i].values[ROW_IS_BUSY] = 1. / (2. + (double)i);
    rows = rows_rank(&r->rows, LIST_PREFIXES, prefix_rank, &n);
    text_add(&r->json, ",\"prefixes\":[");
    for (size_t i = 0; i < n; i++) {
        if (i >= r->count && rows[i].values[ROW_IS_BUSY] == 0) continue;
        begin_row(r, &rows[i], n_listed++ == 0);
        add_figures(r, &rows[i]);
        text_add(&r->json, "}");
        for (uint32_t k = 0; k < ROW_VALUES; k++)
            rest.values[k] -=
                rest.values[k] > rows[i].values[k] ? rows[i].values[k] : rest.values[k];
    }
    text_add(&r->json, "],\"other_prefixes\":{");
    add_figures(r, &rest);
    text_add(&r->json, "}");
}

static struct top_row add_total(struct top_report *r, uint32_t n_partitions)
{
    struct top_row total = {0};
    uint32_t n_covered = 0;

    for (size_t i = 0; i < rows_count(&r->rows); i++)
        if (rows_at(&r->rows)[i].list == LIST_TOTAL) total = rows_at(&r->rows)[i];
    for (uint32_t i = 0; i < n_partitions; i++)
        n_covered += r->scope == SCOPE_HELD || (r->covered.bits[i / 64] >> i % 64 & 1);
    text_add(&r->json, ",\"total\":{");
    add_figures(r, &total);
    text_add(&r->json, ",\"scan_complete\":%s,\"coverage\":%.2f}", json_bool(r->is_complete),
             (n_covered * 100 / n_partitions) / 100.);
    return total;
}

static void finish_top(struct call *call, const struct survey *survey)
{
    const struct server *server = server_of(call);
    struct top_report r = {.scope = (uint8_t)survey->question.at[2],
                           .count = (uint8_t)survey->question.at[3],
                           .window_ms = WINDOW_MIN_MS,
                           .is_complete = true};

    text_add(&r.json, "{\"version\":%d,\"scope\":\"%s\",\"half_life_s\":%g,\"nodes\":[",
             REPLY_VERSION, r.scope == SCOPE_HELD ? "node" : "cluster",
             hotkeys_of(server)->half_life_ms / 1000.);
    for (size_t i = 0; i < survey->n_answers; i++) {
        if (i > 0) text_add(&r.json, ",");
        add_node(&r, &survey->answers[i]);
    }
    text_add(&r.json, "]");
    rows_combine(&r.rows);
    rows_keep_readable(&r.rows, call->session->permissions);
    struct top_row total = add_total(&r, store_n_partitions(call->store));

    add_hot_keys(&r, &total);
    add_big_keys(&r, "big_keys", row_bytes);
    add_big_keys(&r, "long_keys", row_elements);
    add_prefixes(&r, total);
    text_add(&r.json, "}");
    if (r.json.failed || r.rows.failed) call_failed(call, LOOM_E_NOMEM);
    else reply_bulk(call->reply, r.json.at, r.json.used);
    text_free(&r.json);
    text_free(&r.rows);
}

static void run_top(struct call *call)
{
    const struct server *server = server_of(call);
    bool local = server->cluster == NULL;
    int64_t count = COUNT_DEFAULT;

    for (uint32_t i = 1; i < call->argc; i++) {
        if (slice_is(call->argv[i], "local")) {
            local = true;
        } else if (!slice_is(call->argv[i], "count") || ++i == call->argc) {
            call_error(call, "syntax error: expected LOOM.TOP [LOCAL] [COUNT count]");
            return;
        } else if (!bytes_to_i64(call->argv[i], &count) || count < 1 || count > COUNT_MAX) {
            call_error(call, "invalid COUNT: expected a number from 1 to %d", COUNT_MAX);
            return;
        }
    }
    const char question[] = {HOTKEYS_FORMAT, ASK_TOP, local ? SCOPE_HELD : SCOPE_LED, (char)count};

    if (hotkeys_of(server)->traffic == NULL)
        call_error(call, "the sketches of hot keys are off on this node: set [hotkeys] sketches = "
                         "true and restart the node, or use HOTKEYS");
    else survey_run(call, &hotkeys_module, slice_of(question, sizeof question), local, finish_top);
}

const struct command command_defs_top[] = {
    CMD_DEF("loom.top", run_top, -1, COMMAND_NO_MULTI | COMMAND_NO_SCRIPT, "server", "1.0.0",
            "[LOCAL] [COUNT count]",
            "Returns the hot keys, the big keys and the figures of key prefixes, as JSON.",
            .acl.categories = LOOM_CATEGORY_DANGEROUS),
    CMD_END,
};
