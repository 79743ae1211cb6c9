/* This file implements `loomctl import --from`, which acts as a replica of a running Redis or
 * Valkey server until Ctrl-C, and forwards the writes to the target.
 *
 *   PSYNC ? -1  ->  +FULLRESYNC id offset, an RDB file ($length, or $EOF:mark ... mark), commands
 *
 * loomctl acknowledges a replication offset only when the target has executed all writes before it,
 * so WAIT on the source waits for the target. After Ctrl-C the import continues until the target
 * has all the writes that the source had at that moment. A lost connection, or a command that the
 * target refuses, ends the import with an error. An import cannot be resumed. */
#include "core/base/pause_point.h"
#include "tools/loomctl/commands.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "tools/loomctl/evictions.h"
#include "tools/loomctl/import.h"
#include "tools/loomctl/interrupt.h"
#include "tools/loomctl/print.h"

#define TICK_MS 100
#define REPORT_NS 500000000ull
#define READ_TIMEOUT_NS 120000000000ull /* By default a source sends PING every 10 s. */
#define LINE_BYTES 256
#define MARK_BYTES 40
#define TRANSACTION_BYTES_MAX (1ull << 30)

struct follow {
    /* source is the replication connection, and aside is a second connection for INFO. */
    struct link source, aside;
    struct input input;
    struct feed feed;
    struct progress_bar progress;
    struct error *error;
    bool has_sync_started, streaming, ending, ended;
    uint64_t reported_ns, n_keys, n_commands;
    /* These are replication offsets. shift converts the input's offset to the source's. taken is
     * the end of the last complete command or transaction. The target has executed everything up to
     * applied. newest is the source's offset at the last query, and stops changing after Ctrl-C. */
    uint64_t shift, taken, applied, newest;
    uint64_t db;
    struct text command, transaction;
    /* The current transaction. Its count is 0 until it contains a write. */
    struct feed_commands queued;
    bool in_transaction;
    char origin[FEED_ORIGIN_BYTES];
};

static int not_replication(const struct follow *f, const char *expected)
{
    return error_set(f->error, LOOM_E_CORRUPT,
                     "invalid replication stream: expected %s from the source", expected);
}

/* ---- acknowledgements ------------------------------------------------------------------------ */

static int send_to_source(struct follow *f, const char *line)
{
    size_t bytes = strlen(line);
    ssize_t n;

    do n = write(f->source.redis->fd, line, bytes);
    while (n < 0 && errno == EINTR);
    if (n == (ssize_t)bytes) return 0;
    return error_set(f->error, LOOM_E_IO, "cannot write to the source: %s", strerror(errno));
}

static int catch_up(struct follow *f)
{
    int rc = feed_flush(&f->feed);

    if (rc == 0) f->applied = f->taken;
    return rc;
}

static int acknowledge(struct follow *f)
{
    char digits[24], line[80];
    int n, rc = catch_up(f);

    n = snprintf(digits, sizeof digits, "%" PRIu64, f->applied);
    snprintf(line, sizeof line, "*3\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n$%d\r\n%s\r\n", n, digits);
    return rc == 0 ? send_to_source(f, line) : rc;
}

static int ask_newest(struct follow *f)
{
    return link_ask_info(&f->aside, "replication", "master_repl_offset", &f->newest, f->error);
}

static int report_lag(struct follow *f)
{
    char line[160];
    int rc = acknowledge(f);

    if (rc == 0 && !f->ending) rc = ask_newest(f);
    if (rc != 0) return rc;
    snprintf(line, sizeof line, "following: %" PRIu64 " commands, %s behind", f->n_commands,
             print_bytes(f->newest > f->applied ? f->newest - f->applied : 0).text);
    progress_bar_show_line(&f->progress, line);
    return 0;
}

/* run_periodic() handles Ctrl-C, and sends the periodic acknowledgement. */
static int run_periodic(struct follow *f, uint64_t now_ns)
{
    int rc = 0;

    if (interrupt_is_noted() && !f->ending) {
        if (!f->streaming) return error_set(f->error, LOOM_E_CANCELLED, "interrupted");
        f->ending = true;
        rc = ask_newest(f);
    }
    if (rc == 0 && f->ending && f->taken >= f->newest) {
        rc = catch_up(f);
        f->ended = rc == 0;
        return rc != 0 ? rc : LOOM_E_CANCELLED;
    }
    if (rc != 0 || now_ns - f->reported_ns < REPORT_NS) return rc;
    f->reported_ns = now_ns;
    /* An empty line keeps the connection alive. */
    /* Redis delays a diskless sync until the replica has been idle, so nothing is sent before. */
    if (!f->has_sync_started) return 0;
    return f->streaming ? report_lag(f) : send_to_source(f, "\n");
}

/* await_source() is the input's wait function. It sends the current batch as soon as the source has
 * no more data. */
static int await_source(void *arg, struct error *error)
{
    struct follow *f = arg;
    struct pollfd readable = {.fd = f->input.fd, .events = POLLIN};
    uint64_t began_ns = clock_monotonic_ns();

    for (int wait_ms = 0;; wait_ms = TICK_MS) {
        uint64_t now_ns = clock_monotonic_ns();
        int rc = run_periodic(f, now_ns);

        if (rc != 0) return rc;
        PAUSE_POINT("pause-import-before-poll");
        if (poll(&readable, 1, wait_ms) > 0) return 0;
        if (now_ns - began_ns > READ_TIMEOUT_NS)
            return error_set(error, LOOM_E_TIMEOUT,
                             "timed out: the source has sent nothing for two minutes");
        if (f->streaming && (rc = catch_up(f)) != 0) return rc;
    }
}

/* ---- full synchronization -------------------------------------------------------------------- */

/* read_line() appends one line to f->command. *ret is the line without its ending, and is valid
 * until f->command grows. */
static int read_line(struct follow *f, struct loom_slice *ret)
{
    struct text *to = &f->command;
    size_t first = to->used;

    do {
        int rc = input_take(&f->input, 1, to, f->error);

        if (rc != 0) return rc;
        if (to->used - first >= LINE_BYTES) return not_replication(f, "a shorter line");
    } while (to->at[to->used - 1] != '\n');
    *ret = slice_of(to->at + first, to->used - first - 1);
    if (ret->len > 0 && ret->data[ret->len - 1] == '\r') ret->len--;
    return 0;
}

/* read_status_line() reads the next non-empty line. The source sends empty lines while it prepares
 * its RDB file. */
static int read_status_line(struct follow *f, char ret[LINE_BYTES])
{
    struct loom_slice line = {0};

    while (line.len == 0) {
        f->command.used = 0;
        int rc = read_line(f, &line);

        if (rc != 0) return rc;
    }
    print_plain(ret, LINE_BYTES, line);
    return 0;
}

static int request_full_sync(struct follow *f)
{
    /* Valkey sends hashes with expiring fields only to a replica whose version supports them. */
    const char *const *offers[] = {WORDS("REPLCONF", "capa", "eof"),
                                   WORDS("REPLCONF", "version", "9.0.0")};
    char line[LINE_BYTES];
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < sizeof offers / sizeof *offers; i++) {
        rc = link_run(&f->source, offers[i], f->error);
        if (rc == LOOM_E_INVALID) rc = 0; /* An older source does not support this option. */
    }
    if (rc == 0) rc = send_to_source(f, "*3\r\n$5\r\nPSYNC\r\n$1\r\n?\r\n$2\r\n-1\r\n");
    if (rc == 0) rc = read_status_line(f, line);
    if (rc != 0) return rc;
    if (strncmp(line, "+FULLRESYNC ", 12) != 0 ||
        !bytes_to_u64(slice_of_text(strrchr(line, ' ') + 1), &f->taken))
        return error_set(f->error, LOOM_E_INVALID, "the source refused replication: %s", line);
    f->has_sync_started = true;
    return 0;
}

static int load_all(struct follow *f)
{
    char line[LINE_BYTES];
    uint64_t bytes = 0;
    int rc = read_status_line(f, line);

    if (rc != 0) return rc;
    bool marked = strncmp(line, "$EOF:", 5) == 0 && strlen(line + 5) == MARK_BYTES;
    uint64_t began = f->input.offset;

    if (!marked && (line[0] != '$' || !bytes_to_u64(slice_of_text(line + 1), &bytes)))
        return not_replication(f, "an RDB file");
    rc = import_keys(&f->input, bytes, &f->feed, &f->db);
    f->command.used = 0;
    if (rc == 0 && marked) rc = input_take(&f->input, MARK_BYTES, &f->command, f->error);
    if (rc != 0) return rc;
    if (marked ? memcmp(f->command.at, line + 5, MARK_BYTES) != 0
               : f->input.offset - began != bytes)
        return not_replication(f, "the end of its RDB file");
    return 0;
}

/* ---- commands -------------------------------------------------------------------------------- */

static int read_count(struct follow *f, char kind, uint64_t *ret)
{
    struct loom_slice line = {0};
    int rc = read_line(f, &line);

    if (rc != 0) return rc;
    bool is_header = line.len >= 2 && line.data[0] == kind &&
                     bytes_to_u64(slice_of(line.data + 1, line.len - 1), ret);

    if (!is_header || *ret > TRANSACTION_BYTES_MAX) return not_replication(f, "a command");
    return 0;
}

/* read_command() reads one command into f->command unchanged. ret receives its name and its first
 * argument, which may be empty. */
static int read_command(struct follow *f, struct loom_slice ret[2])
{
    size_t at[2] = {0}, lengths[2] = {0};
    uint64_t n_words = 0, bytes = 0;
    int rc;

    f->command.used = 0;
    rc = read_count(f, '*', &n_words);
    for (uint64_t i = 0; rc == 0 && i < n_words; i++) {
        rc = read_count(f, '$', &bytes);
        if (i < 2) {
            at[i] = f->command.used;
            lengths[i] = bytes;
        }
        if (rc == 0 && f->transaction.used + f->command.used + bytes > TRANSACTION_BYTES_MAX)
            rc = not_replication(f, "at most 1 GiB in a command or transaction");
        if (rc == 0) rc = input_take(&f->input, bytes + 2, &f->command, f->error);
    }
    if (rc != 0) return rc;
    for (size_t i = 0; i < 2; i++) ret[i] = slice_of(f->command.at + at[i], lengths[i]);
    return n_words > 0 ? 0 : not_replication(f, "a command");
}

static void note_origin(struct follow *f, const struct loom_slice words[2])
{
    snprintf(f->origin, sizeof f->origin, "%s%s \"%s\" in database %" PRIu64,
             f->in_transaction ? "the transaction that begins with " : "", PLAIN(24, words[0]),
             PLAIN(80, words[1]), f->db);
}

static void queue_command(struct follow *f, struct loom_slice wire)
{
    text_add_bytes(&f->transaction, wire.data, wire.len);
    f->queued.count++;
}

static int take_write(struct follow *f, const struct loom_slice words[2])
{
    struct loom_slice wire = text_bytes(&f->command);

    f->n_commands++;
    if (f->queued.count == 0) note_origin(f, words);
    if (!f->in_transaction) {
        /* The source replicates these commands only for keys that exist. */
        bool expects_key = slice_is(words[0], "pexpireat") || slice_is(words[0], "persist");

        return feed_send(&f->feed,
                         &(struct feed_commands){f->db, wire, 1, false, expects_key, f->origin});
    }
    /* MULTI is queued late, so that a SELECT directly after it can be sent before it. */
    if (f->queued.count == 0) {
        f->queued.db = f->db;
        queue_command(f, slice_of_text("*1\r\n$5\r\nMULTI\r\n"));
    }
    queue_command(f, wire);
    return 0;
}

static int take_exec(struct follow *f)
{
    int rc = 0;

    if (f->queued.count > 0) {
        queue_command(f, text_bytes(&f->command));
        if (f->transaction.failed) return error_set(f->error, LOOM_E_NOMEM, "out of memory");
        f->queued.wire = text_bytes(&f->transaction);
        f->queued.origin = f->origin;
        rc = feed_send(&f->feed, &f->queued);
    }
    f->queued = (struct feed_commands){0};
    f->transaction.used = 0;
    f->in_transaction = false;
    return rc;
}

static int take_select(struct follow *f, struct loom_slice number)
{
    if (!bytes_to_u64(number, &f->db)) return not_replication(f, "the number of a database");
    if (f->queued.count > 0) {
        queue_command(f, text_bytes(&f->command));
        f->queued.selects = true;
    }
    return 0;
}

/* Published messages are not forwarded, because their subscribers are connected to the source. */
static bool is_write(struct loom_slice name)
{
    return !slice_is(name, "ping") && !slice_is(name, "replconf") && !slice_is(name, "publish") &&
           !slice_is(name, "spublish");
}

static int follow_command(struct follow *f)
{
    struct loom_slice words[2] = {{0}};
    int rc = read_command(f, words);

    if (rc != 0) return rc;
    if (slice_is(words[0], "multi")) f->in_transaction = true;
    else if (slice_is(words[0], "exec")) rc = take_exec(f);
    else if (slice_is(words[0], "select")) rc = take_select(f, words[1]);
    else if (is_write(words[0])) rc = take_write(f, words);
    if (rc != 0 || f->in_transaction) return rc;
    f->taken = f->input.offset + f->shift;
    return slice_is(words[0], "replconf") && slice_is(words[1], "getack") ? acknowledge(f) : 0;
}

/* ---- the command ----------------------------------------------------------------------------- */

static int follow_source(struct follow *f)
{
    int rc = request_full_sync(f);

    if (rc == 0) rc = load_all(f);
    f->n_keys = f->feed.n_done;
    if (rc != 0)
        return error_wrap(f->error, "import from %s failed after %" PRIu64 " keys", f->source.where,
                          f->n_keys);
    if ((rc = feed_check(&f->feed)) != 0 || f->feed.is_dry_run) return rc;
    fprintf(stderr, "%" PRIu64 " keys imported%s; following %s until Ctrl-C\n", f->n_keys,
            evictions_suffix(&f->feed.evictions).text, f->source.where);
    f->shift = f->taken - f->input.offset;
    f->streaming = true;
    /* The source sends no commands until it gets the first acknowledgement. */
    f->reported_ns = 0;
    progress_bar_begin(&f->progress, "following");
    while (rc == 0) rc = follow_command(f);
    progress_bar_clear(&f->progress);
    if (f->ended) return feed_check(&f->feed);
    if (f->input.ended && catch_up(f) == 0)
        error_set(f->error, LOOM_E_IO, "the source closed the connection");
    return error_wrap(
        f->error,
        "replication from %s stopped, and the target lacks the writes after offset %" PRIu64,
        f->source.where, f->applied);
}

static int open_source(struct follow *f, const struct link_address *address)
{
    const char *password = getenv("LOOMCTL_SOURCE_PASSWORD");

    f->source.user = f->aside.user = getenv("LOOMCTL_SOURCE_USER");
    link_tls_from_environment(&f->source.tls, "LOOMCTL_SOURCE");
    f->aside.tls = f->source.tls;
    if (link_open(&f->source, address->host, address->port, password, f->error) == 0 &&
        link_open(&f->aside, address->host, address->port, password, f->error) == 0 &&
        ask_newest(f) == 0)
        return 0;
    if (strstr(f->error->text, "authentication required") != NULL)
        error_set(f->error, LOOM_E_IO, "authentication required by %s: set LOOMCTL_SOURCE_PASSWORD",
                  f->source.where);
    /* A refused password must not give the exit code for invalid usage. */
    f->error->code = LOOM_E_IO;
    return error_wrap(f->error, "cannot connect to the source");
}

int follow_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct follow f = {
        .input = {.wait = await_source, .arg = &f},
        .feed = {.link = link, .error = error, .progress = &f.progress, .partial = args->partial},
        .error = error};
    int rc = open_source(&f, &args->other);

    if (rc == 0) rc = link_prepare_bulk(link, error);
    if (rc == 0) rc = feed_confirm(&f.feed, args, FEED_MIRRORS);
    if (rc == 0) rc = feed_begin(&f.feed, args);
    if (rc == 0) {
        f.input.fd = f.source.redis->fd;
        f.reported_ns = clock_monotonic_ns();
        interrupt_watch();
        rc = follow_source(&f);
    }
    if (rc == 0 && args->dry_run) rc = feed_report_dry_run(&f.feed, args, FEED_MIRRORS);
    link_close(&f.source);
    link_close(&f.aside);
    feed_close(&f.feed);
    text_free(&f.command);
    text_free(&f.transaction);
    if (rc != 0) return rc;
    if (args->json)
        print_json(
            evictions_json(&f.feed.evictions, JSON_OF({"keys", json_of_u64(f.n_keys)},
                                                      {"commands", json_of_u64(f.n_commands)},
                                                      {"left_out", json_of_u64(f.feed.n_skipped)},
                                                      {"offset", json_of_u64(f.applied)})));
    else
        printf("%" PRIu64 " keys and %" PRIu64 " commands imported, %" PRIu64
               " skipped%s; caught up with the source at offset %" PRIu64 "\n",
               f.n_keys, f.n_commands, f.feed.n_skipped, evictions_suffix(&f.feed.evictions).text,
               f.applied);
    return 0;
}
