/* This file implements LOOM.TOP, which combines the sketches of the nodes into one JSON text.
 *
 *   question   u8 enum size_scope | u8 count
 *   answer     u32 milliseconds of the averages | u8 scan is complete | u32 age in ms |
 *              u16 progress in permille | the set of led partitions | rows (rows.h) */
#include "core/command/session.h"
#include "core/server/cmd_defs.h"
#include "plugins/internal/common/json_build.h"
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
    text_add_bytes(answer, head, packed(&p).len);
    traffic_pack(h->traffic, answer);
    sizes_pack(h->sizes, scope, input.now_ms, answer);
    pthread_mutex_unlock(&h->lock);
}

/* ---- combining the answers ------------------------------------------------------------------- */

struct top_report {
    json_t *json;
    struct text rows;
    size_t count;
    enum size_scope scope;
    uint32_t window_ms;
    struct partition_set covered; /* The partitions whose sizes are in the rows. */
    bool is_complete;
};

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

/* add_node() merges an answer into the rows, and returns the entry for the list of nodes. */
static json_t *add_node(struct top_report *r, const struct survey_answer *answer)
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
    json_t *node = JSON_OF({"name", json_of_bytes(slice_of_text(answer->node))},
                           {"answered", json_boolean(failure == NULL)});

    if (failure != NULL) return JSON_WITH(node, {"reason", json_of_string(failure)});
    if (window_ms > r->window_ms) r->window_ms = window_ms;
    r->is_complete &= is_complete;
    cover(r, &led, first);
    return JSON_WITH(node, {"scan_complete", json_boolean(is_complete)},
                     {"scan_age_s", is_complete ? json_of_u64(age_ms / 1000) : json_null()},
                     {"scan_progress", json_of_decimal(permille / 1000., 2)});
}

/* ---- the JSON text --------------------------------------------------------------------------- */

static double row_accesses(const struct top_row *row)
{
    return row->values[ROW_HITS] + row->values[ROW_MISSES] + row->values[ROW_WRITES];
}
static double row_bytes(const struct top_row *row) { return row->values[ROW_BYTES]; }
static double row_elements(const struct top_row *row) { return row->values[ROW_ELEMENTS]; }

static json_t *per_second(const struct top_report *r, double count)
{
    return json_of_decimal(count * 1000 / r->window_ms, 2);
}

static json_t *with_rates(json_t *object, const struct top_report *r, const struct top_row *row)
{
    return JSON_WITH(object, {"hits_per_s", per_second(r, row->values[ROW_HITS])},
                     {"misses_per_s", per_second(r, row->values[ROW_MISSES])},
                     {"writes_per_s", per_second(r, row->values[ROW_WRITES])});
}

/* with_figures() adds the members that a prefix, the other prefixes and the total share. */
static json_t *with_figures(json_t *object, const struct top_report *r, const struct top_row *row)
{
    double n_hits = row->values[ROW_HITS], n_reads = n_hits + row->values[ROW_MISSES];
    json_t *ratio = n_reads < .01 ? json_null() : json_of_decimal(n_hits / n_reads, 4);

    object = JSON_WITH(object, {"keys", json_of_decimal(row->values[ROW_KEYS], 0)},
                       {"bytes", json_of_decimal(row_bytes(row), 0)});
    return JSON_WITH(with_rates(object, r, row), {"hit_ratio", ratio});
}

static json_t *begin_row(const struct top_row *row)
{
    return JSON_OF({row->list == LIST_PREFIXES ? "prefix" : "key", json_of_bytes(row->name.start)},
                   {"db", json_of_u64(row->name.db)});
}

static void add_hot_keys(struct top_report *r, const struct top_row *total)
{
    size_t n;
    const struct top_row *rows = rows_rank(&r->rows, LIST_HOT_KEYS, row_accesses, &n);
    json_t *list = json_array();

    for (size_t i = 0; i < n && i < r->count; i++) {
        double share = rows[i].rank < row_accesses(total) ? rows[i].rank / row_accesses(total) : 1;
        json_t *key = JSON_WITH(begin_row(&rows[i]), {"per_s", per_second(r, rows[i].rank)});

        key = with_rates(key, r, &rows[i]);
        json_push(&list, JSON_WITH(key, {"share", json_of_decimal(share, 4)},
                                   {"truncated", json_boolean(rows[i].name.long_id != 0)}));
    }
    json_put(&r->json, "hot_keys", list);
}

static void add_big_keys(struct top_report *r, const char *name,
                         double (*rank)(const struct top_row *row))
{
    size_t n;
    const struct top_row *rows = rows_rank(&r->rows, LIST_BIG_KEYS, rank, &n);
    json_t *list = json_array();

    for (size_t i = 0; i < n && i < r->count; i++) {
        double n_elements = row_elements(&rows[i]) - 1;
        json_t *elements = n_elements < 0 ? json_null() : json_of_decimal(n_elements, 0);

        json_push(&list, JSON_WITH(begin_row(&rows[i]), {"type", json_of_bytes(rows[i].type)},
                                   {"bytes", json_of_decimal(row_bytes(&rows[i]), 0)},
                                   {"elements", elements},
                                   {"truncated", json_boolean(rows[i].name.long_id != 0)}));
    }
    json_put(&r->json, name, list);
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
    json_t *list = json_array();
    size_t n;
    struct top_row *rows = rows_rank(&r->rows, LIST_PREFIXES, row_accesses, &n);

    for (size_t i = 0; i < n && i < r->count; i++)
        rows[i].values[ROW_IS_BUSY] = 1. / (2. + (double)i);
    rows = rows_rank(&r->rows, LIST_PREFIXES, prefix_rank, &n);
    for (size_t i = 0; i < n; i++) {
        if (i >= r->count && rows[i].values[ROW_IS_BUSY] == 0) continue;
        json_push(&list, with_figures(begin_row(&rows[i]), r, &rows[i]));
        for (uint32_t k = 0; k < ROW_VALUES; k++)
            rest.values[k] -=
                rest.values[k] > rows[i].values[k] ? rows[i].values[k] : rest.values[k];
    }
    json_put(&r->json, "prefixes", list);
    json_put(&r->json, "other_prefixes", with_figures(json_object(), r, &rest));
}

static struct top_row add_total(struct top_report *r, uint32_t n_partitions)
{
    struct top_row total = {0};
    uint32_t n_covered = 0;

    for (size_t i = 0; i < rows_count(&r->rows); i++)
        if (rows_at(&r->rows)[i].list == LIST_TOTAL) total = rows_at(&r->rows)[i];
    for (uint32_t i = 0; i < n_partitions; i++)
        n_covered += r->scope == SCOPE_HELD || (r->covered.bits[i / 64] >> i % 64 & 1);
    json_put(&r->json, "total",
             JSON_WITH(with_figures(json_object(), r, &total),
                       {"scan_complete", json_boolean(r->is_complete)},
                       {"coverage", json_of_decimal((n_covered * 100 / n_partitions) / 100., 2)}));
    return total;
}

static void finish_top(struct call *call, const struct survey *survey)
{
    const struct server *server = server_of(call);
    struct top_report r = {.scope = (uint8_t)survey->question.data[2],
                           .count = (uint8_t)survey->question.data[3],
                           .window_ms = WINDOW_MIN_MS,
                           .is_complete = true};
    json_t *nodes = json_array();
    struct text out = {0};

    for (size_t i = 0; i < survey->n_answers; i++)
        json_push(&nodes, add_node(&r, &survey->answers[i]));
    r.json = JSON_OF({"version", json_of_u64(REPLY_VERSION)},
                     {"scope", json_of_string(r.scope == SCOPE_HELD ? "node" : "cluster")},
                     {"half_life_s", json_of_decimal(hotkeys_of(server)->half_life_ms / 1000., 3)},
                     {"nodes", nodes});
    rows_combine(&r.rows);
    rows_keep_readable(&r.rows, call->session->permissions);
    struct top_row total = add_total(&r, store_n_partitions(call->store));

    add_hot_keys(&r, &total);
    add_big_keys(&r, "big_keys", row_bytes);
    add_big_keys(&r, "long_keys", row_elements);
    add_prefixes(&r, total);
    json_write(r.json, &out);
    if (out.failed || r.rows.failed) call_failed(call, LOOM_E_NOMEM);
    else reply_bulk(call->reply, out.at, out.used);
    text_free(&out);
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
            .acl.categories = LOOM_CATEGORY_ADMIN, .acl.redis_commands = "hotkeys|get scan"),
    CMD_END,
};
