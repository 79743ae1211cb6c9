/* This file updates the command statistics (see stats.h). */
#include "core/command/stats.h"

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/command/transaction.h"
#include "core/protocol/reply_reader.h"

/* When the run time of a transaction is divided among its commands, a command with COMMAND_FAST
 * gets one share, and any other command gets this many. */
#define SLOW_SHARES 1000u

void stats_count_calls(struct executor *x, const struct command *def, uint64_t ns, uint64_t n)
{
    struct command_stats *stats = &x->stats[command_stats_index(def)];
    struct histogram *latency = LOAD_RELAXED(stats->latency);

    METRIC_ADD(stats->calls, n);
    METRIC_ADD(stats->ns, ns * n);
    if (latency == NULL) {
        latency = mem_zalloc(MEM_METRIC, sizeof *latency);
        if (latency == NULL) return;
        __atomic_store_n(&stats->latency, latency, __ATOMIC_RELEASE);
    }
    histogram_add(latency, ns + x->waited_ns, n);
}

static __attribute__((noinline)) void report_measured(const struct call *call, uint8_t db,
                                                      uint64_t ns, uint64_t reply_bytes)
{
    const struct command_outcome outcome = {.took_ns = ns, .reply_bytes = reply_bytes, .db = db};

    filters_after(call, FILTER_ALL, &outcome);
}

struct measured_start stats_measure_begin(const struct call *call)
{
    if (call->detached || !stats_are_measured(call->executor)) return (struct measured_start){0};
    return (struct measured_start){clock_monotonic_ns(), reply_waiting(call->reply)};
}

void stats_measure_end(const struct call *call, struct measured_start start)
{
    if (start.ns == 0 || reply_waiting(call->reply) < start.reply_bytes) return;
    report_measured(call, call->session->db, clock_monotonic_ns() - start.ns,
                    reply_waiting(call->reply) - start.reply_bytes);
}

/* ---- errors ---------------------------------------------------------------------------------- */

void error_stats_add(struct error_stats *stats, struct loom_slice code, uint64_t n)
{
    uint32_t i = 0;

    while (i < stats->n &&
           !slice_equal(code, slice_of(stats->all[i].code, strlen(stats->all[i].code))))
        i++;
    if (i == ERROR_STATS_MAX || code.len >= sizeof stats->all[0].code) return;
    if (i == stats->n) {
        memcpy(stats->all[i].code, code.data, code.len);
        __atomic_store_n(&stats->n, i + 1, __ATOMIC_RELEASE);
    }
    METRIC_ADD(stats->all[i].count, n);
}

void stats_count_error(struct executor *x, const struct command *def, struct loom_slice text)
{
    size_t n = 0;

    while (n < text.len && ((text.data[n] >= 'A' && text.data[n] <= 'Z') || text.data[n] == '_'))
        n++;
    bool has_code = n > 0 && (n == text.len || text.data[n] == ' ' || text.data[n] == '\r');

    if (def != NULL) METRIC_ADD(x->stats[command_stats_index(def)].failed, 1);
    error_stats_add(&x->errors, has_code ? slice_of(text.data, n) : slice_of("ERR", 3), 1);
    METRIC_ADD(x->n_errors, 1);
}

static bool count_if_error(struct executor *x, const struct command *def,
                           struct loom_slice reply_start)
{
    if (reply_start.len == 0 || reply_start.data[0] != '-') return false;
    stats_count_error(x, def, slice_of(reply_start.data + 1, reply_start.len - 1));
    return true;
}

void stats_count_run(const struct call *call, struct loom_slice reply_start, uint64_t ns)
{
    struct executor *x = call->executor;

    stats_count_calls(x, call->command, ns, 1);
    count_if_error(x, call->command, reply_start);
    if (ns >= LOAD_RELAXED(x->slow_ns)) filters_report_slow(call, ns);
}

/* ---- replies that arrive later -------------------------------------------------------------- */

/* This struct is a read position in a reply. The reply may come from another node, so its contents
 * are not trusted. */
struct reply_cursor {
    const struct reply *reply;
    size_t at;
    uint32_t blob;     /* The index of the next blob of the reply. */
    size_t blob_bytes; /* The size of the blobs before `at`. */
};

static struct reply_cursor cursor_first(const struct reply *reply)
{
    return (struct reply_cursor){reply, reply->start, reply->blob_start, 0};
}

static struct loom_slice cursor_rest(const struct reply_cursor *cursor)
{
    if (cursor->at >= cursor->reply->bytes) return slice_of("", 0);
    return slice_of(cursor->reply->at + cursor->at, cursor->reply->bytes - cursor->at);
}

/* cursor_step() advances past one value or past the header of an aggregate. It returns the number
 * of values in the aggregate, or 0 for any other value. */
static uint64_t cursor_step(struct reply_cursor *cursor)
{
    const struct reply *reply = cursor->reply;
    struct loom_slice rest = cursor_rest(cursor);
    const struct reply_token token = reply_read_head(&rest);

    cursor->at = reply->bytes - (reply_token_is_valid(token) ? rest.len : 0);
    if (!token.has_body) return token.n_elements;
    bool is_blob = cursor->blob < reply->n_blobs && reply->blobs[cursor->blob].at == cursor->at;

    cursor->blob += is_blob;
    cursor->blob_bytes += is_blob ? (size_t)token.n : 0;
    cursor->at += (is_blob ? 0 : (size_t)token.n) + 2;
    return 0;
}

static uint64_t shares_of(const struct queued *q)
{
    return q->command->flags & COMMAND_FAST ? 1 : SLOW_SHARES;
}

/* count_queued() counts the queued commands of a transaction. It skips commands that access no
 * data, because they run on this node and are counted then. */
static void count_queued(const struct call *exec, const struct transaction *t,
                         struct reply_cursor *cursor, uint64_t ns)
{
    struct call call = *exec;
    uint64_t n_shares = 0;

    for (const struct queued *q = t->first; q != NULL; q = q->next)
        if (!q->has_reply) n_shares += shares_of(q);
    for (const struct queued *q = t->first; q != NULL && n_shares > 0; q = q->next) {
        uint64_t own_ns = ns * shares_of(q) / n_shares, before = cursor->at + cursor->blob_bytes;

        call.command = q->command;
        call.argc = q->argc;
        call.argv = q->argv;
        if (!q->has_reply) stats_count_run(&call, cursor_rest(cursor), own_ns);
        for (uint64_t n = 1; n > 0 && cursor_rest(cursor).len > 0; n--) n += cursor_step(cursor);
        if (!q->has_reply && stats_are_measured(call.executor))
            report_measured(&call, q->db, own_ns, cursor->at + cursor->blob_bytes - before);
    }
}

void stats_count_reply(const struct call *call, const struct transaction *t,
                       const struct reply *reply, uint64_t ns)
{
    struct reply_cursor cursor = cursor_first(reply);

    if (stats_are_measured(call->executor) && t == NULL && call->session != NULL)
        report_measured(call, call->session->db, ns, reply_waiting(reply));
    if (t == NULL) stats_count_run(call, cursor_rest(&cursor), ns);
    else if (!count_if_error(call->executor, call->command, cursor_rest(&cursor)) &&
             cursor_step(&cursor) > 0)
        count_queued(call, t, &cursor, ns);
}

void stats_count_refusal(const struct call *call, const struct reply *reply)
{
    const struct reply_cursor cursor = cursor_first(reply);
    struct executor *x = call->executor;

    if (!(call->command->flags & (COMMAND_READ | COMMAND_WRITE)))
        count_if_error(x, call->command, cursor_rest(&cursor));
    else if (count_if_error(x, NULL, cursor_rest(&cursor)))
        METRIC_ADD(x->stats[command_stats_index(call->command)].rejected, 1);
    else stats_count_run(call, cursor_rest(&cursor), 0);
}
