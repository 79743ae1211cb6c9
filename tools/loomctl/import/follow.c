/* This file implements `loomctl import --from`, which acts as a replica of a running Redis or
 * Valkey server until Ctrl-C, and forwards the writes to the target.
 *
 *   PSYNC ? -1  ->  +FULLRESYNC id offset, an RDB file ($length, or $EOF:mark ... mark), commands
 *
 * loomctl acknowledges a replication offset only when the target has executed all writes before it,
 * so WAIT on the source waits for the target. After Ctrl-C the import continues until the target
 * has all the writes that the source had at that moment. After a lost connection, it continues at
 * the end of the last command that it has read:
 *
 *   PSYNC id offset  ->  +CONTINUE, commands */
#include "tools/loomctl/commands.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/import/import.h"
#include "tools/loomctl/transfer/evictions.h"

#define TICK_MS 100
#define REPORT_NS 500000000ull
#define READ_TIMEOUT_NS 120000000000ull /* By default a source sends PING every 10 s. */
#define RESUME_TIMEOUT_NS 60000000000ull
#define RESUME_PAUSE_NS 200000000L
#define MARK_BYTES 40

struct follow {
    /* source is the replication connection, and aside is a second connection for INFO. */
    struct link source, aside;
    const struct link_address *address;
    struct input input;
    struct input_command command;
    struct feed feed;
    struct replay replay;
    struct progress_bar progress;
    struct error *error;
    bool has_sync_started, streaming, is_resuming, ending, ended;
    uint64_t reported_ns, n_keys;
    /* These are replication offsets. shift converts the input's offset to the source's. taken is
     * the end of the last complete command. The target has executed everything up to
     * applied. newest is the source's offset at the last query, and stops changing after Ctrl-C. */
    uint64_t shift, taken, applied, newest;
    char id[INPUT_LINE_BYTES]; /* The replication ID. */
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
    if (f->replay.in_transaction) return 0;
    int rc = replay_send(&f->replay);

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

/* The source may close the idle connection during the initial copy. ask_replication() then replaces
 * only that one, because the writes that wait in the other may have left the backlog. */
static int ask_replication(struct follow *f, redisReply **ret)
{
    const char *const *words = WORDS("INFO", "replication");
    int rc = link_ask_for(&f->aside, REDIS_REPLY_STRING, words, ret, f->error);

    if (rc != LOOM_E_IO) return rc;
    link_close(&f->aside);
    rc = follow_connect(&f->aside, f->address, f->error);
    return rc != 0 ? rc : link_ask_for(&f->aside, REDIS_REPLY_STRING, words, ret, f->error);
}

/* An offset is comparable only under the same replication ID, which Redis 3 does not report. */
static int ask_newest(struct follow *f, bool needs_same_id)
{
    redisReply *info = NULL;

    if (ask_replication(f, &info) != 0) return f->error->code = LOOM_E_IO;
    const struct loom_slice id = link_info_field(bulk_of(info), "master_replid");
    int rc = 0;

    if (!bytes_to_u64(link_info_field(bulk_of(info), "master_repl_offset"), &f->newest))
        rc = error_set(f->error, LOOM_E_IO, "the source's INFO has no master_repl_offset");
    else if (needs_same_id && id.len > 0 && !slice_is(id, f->id))
        rc = error_set(f->error, LOOM_E_IO, "its replication ID has changed");
    freeReplyObject(info);
    return rc;
}

static int report_lag(struct follow *f)
{
    char line[160];
    int rc = acknowledge(f);

    if (rc == 0 && !f->ending) rc = ask_newest(f, false);
    if (rc != 0) return rc;
    snprintf(line, sizeof line, "following: %" PRIu64 " commands, %s behind", f->replay.n_commands,
             print_bytes(f->newest > f->applied ? f->newest - f->applied : 0).text);
    progress_bar_show_line(&f->progress, line);
    return 0;
}

/* run_periodic() handles Ctrl-C, and sends the periodic acknowledgement. */
static int run_periodic(struct follow *f, uint64_t now_ns)
{
    int rc = 0;

    if (f->is_resuming) return 0;
    if (interrupt_is_noted() && !f->ending) {
        if (!f->streaming) return error_set(f->error, LOOM_E_CANCELLED, "interrupted");
        rc = ask_newest(f, true);
        f->ending = rc == 0;
    }
    if (rc == 0 && f->ending && f->taken >= f->newest && !f->replay.in_transaction) {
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
        if (poll(&readable, 1, wait_ms) > 0) return 0;
        if (now_ns - began_ns > READ_TIMEOUT_NS)
            return error_set(error, LOOM_E_TIMEOUT,
                             "timed out: the source has sent nothing for two minutes");
        if (f->streaming && (rc = catch_up(f)) != 0) return rc;
    }
}

/* ---- full synchronization -------------------------------------------------------------------- */

/* read_status_line() reads the next non-empty line. The source sends empty lines while it prepares
 * its RDB file. */
static int read_status_line(struct follow *f, char ret[INPUT_LINE_BYTES])
{
    struct loom_slice line = {0};

    while (line.len == 0) {
        f->command.bytes.used = 0;
        int rc = input_line(&f->input, &f->command.bytes, &line, f->error);

        if (rc != 0) return rc;
    }
    print_plain(ret, INPUT_LINE_BYTES, line);
    return 0;
}

/* request_sync() returns the reply to PSYNC in ret. */
static int request_sync(struct follow *f, const char *id, int64_t offset,
                        char ret[INPUT_LINE_BYTES])
{
    /* Valkey sends hashes with expiring fields only to a replica whose version supports them. */
    const char *const *offers[] = {WORDS("REPLCONF", "capa", "eof", "capa", "psync2"),
                                   WORDS("REPLCONF", "version", "9.0.0")};
    char digits[24], request[2 * INPUT_LINE_BYTES];
    int rc = 0, n = snprintf(digits, sizeof digits, "%" PRId64, offset);

    for (size_t i = 0; rc == 0 && i < sizeof offers / sizeof *offers; i++) {
        rc = link_run(&f->source, offers[i], f->error);
        if (rc == LOOM_E_INVALID) rc = 0; /* An older source does not support this option. */
    }
    snprintf(request, sizeof request, "*3\r\n$5\r\nPSYNC\r\n$%zu\r\n%s\r\n$%d\r\n%s\r\n",
             strlen(id), id, n, digits);
    f->input = (struct input){.fd = f->source.redis->fd, .wait = await_source, .arg = f};
    if (rc == 0) rc = send_to_source(f, request);
    return rc != 0 ? rc : read_status_line(f, ret);
}

static int request_full_sync(struct follow *f)
{
    char line[INPUT_LINE_BYTES];
    int rc = request_sync(f, "?", -1, line);

    if (rc != 0) return rc;
    struct loom_slice rest = slice_of_text(line);
    const bool is_accepted = slice_take(&rest, "+FULLRESYNC ");

    print_plain(f->id, sizeof f->id, slice_cut(&rest, ' '));
    if (!is_accepted || !bytes_to_u64(rest, &f->taken))
        return error_set(f->error, LOOM_E_INVALID, "the source refused replication: %s", line);
    f->applied = f->taken;
    f->has_sync_started = true;
    return 0;
}

static int load_all(struct follow *f)
{
    char line[INPUT_LINE_BYTES];
    uint64_t bytes = 0;
    int rc = read_status_line(f, line);

    if (rc != 0) return rc;
    bool marked = strncmp(line, "$EOF:", 5) == 0 && strlen(line + 5) == MARK_BYTES;
    uint64_t began = f->input.offset;

    if (!marked && (line[0] != '$' || !bytes_to_u64(slice_of_text(line + 1), &bytes)))
        return not_replication(f, "an RDB file");
    rc = import_keys(&f->input, bytes, &f->feed, f->feed.is_dry_run ? NULL : &f->replay.hold,
                     &f->replay.db);
    f->command.bytes.used = 0;
    if (rc == 0 && marked) rc = input_take(&f->input, MARK_BYTES, &f->command.bytes, f->error);
    if (rc != 0) return rc;
    if (marked ? memcmp(f->command.bytes.at, line + 5, MARK_BYTES) != 0
               : f->input.offset - began != bytes)
        return not_replication(f, "the end of its RDB file");
    return 0;
}

/* ---- commands -------------------------------------------------------------------------------- */

static int follow_command(struct follow *f)
{
    struct input_command *command = &f->command;
    int rc = input_command(&f->input, &f->command, f->error);

    if (rc == 0) rc = replay_command(&f->replay, command, f->taken);
    if (rc != 0) return rc;
    f->taken = f->input.offset + f->shift;
    if (f->replay.in_transaction) return 0;
    if (command->n_words > 1 && slice_is(command->words[0], "replconf") &&
        slice_is(command->words[1], "getack"))
        return acknowledge(f);
    return run_periodic(f, clock_monotonic_ns());
}

static int open_source(struct follow *f)
{
    link_close(&f->source);
    link_close(&f->aside);
    int rc = follow_connect(&f->source, f->address, f->error);

    if (rc == 0) rc = follow_connect(&f->aside, f->address, f->error);
    return rc != 0 || f->ending ? rc : ask_newest(f, false);
}

/* try_resume() returns LOOM_E_STATE if no other attempt can succeed. */
static int try_resume(struct follow *f)
{
    char line[INPUT_LINE_BYTES];
    int rc = open_source(f);

    f->is_resuming = true;
    if (rc == 0) rc = request_sync(f, f->id, (int64_t)f->taken + 1, line);
    f->is_resuming = false;
    if (rc != 0) return rc;
    struct loom_slice rest = slice_of_text(line);

    if (slice_begins(rest, "+FULLRESYNC"))
        return error_set(f->error, LOOM_E_STATE,
                         "cannot resume, because the source no longer has these writes. Raise its "
                         "repl-backlog-size, run FLUSHALL on the target, and start again");
    if (!slice_take(&rest, "+CONTINUE"))
        return error_set(f->error, LOOM_E_IO, "the source refused replication: %s", line);
    if (slice_take(&rest, " ")) print_plain(f->id, sizeof f->id, rest);
    f->shift = f->taken - f->input.offset;
    return 0;
}

/* follow_commands() returns when the import has ended or failed. The minute for reconnecting begins
 * again only after a command has arrived. */
static int follow_commands(struct follow *f)
{
    uint64_t since_ns = 0;

    for (int rc = 0;; rc = try_resume(f)) {
        const uint64_t taken = f->taken;
        const bool was_connected = rc == 0;

        while (rc == 0) rc = follow_command(f);
        progress_bar_clear(&f->progress);
        if (f->replay.rc != 0 || (rc != LOOM_E_IO && rc != LOOM_E_TIMEOUT)) return rc;
        if (was_connected && f->input.ended)
            error_set(f->error, rc, "the source closed the connection");
        if (was_connected) fprintf(stderr, "reconnecting to the source: %s\n", f->error->text);
        if (since_ns == 0 || f->taken != taken) since_ns = clock_monotonic_ns();
        if (!was_connected && interrupt_is_noted())
            return error_wrap(f->error, "interrupted while the source is unavailable");
        if (clock_monotonic_ns() - since_ns > RESUME_TIMEOUT_NS)
            return error_wrap(f->error, "the source has been unavailable for a minute");
        if (catch_up(f) != 0) return f->replay.rc;
        nanosleep(&(struct timespec){0, RESUME_PAUSE_NS}, NULL);
    }
}

/* ---- the command ----------------------------------------------------------------------------- */

static int follow_source(struct follow *f)
{
    int rc = request_full_sync(f);

    if (rc == 0) rc = load_all(f);
    f->n_keys = f->feed.n_done;
    if (rc != 0 && f->input.ended)
        error_wrap(f->error, "the source closed the connection, and the initial copy cannot be "
                             "resumed. Run FLUSHALL on the target, and start again");
    if (rc != 0)
        return error_wrap(f->error, "import from %s failed after %" PRIu64 " keys", f->source.where,
                          f->n_keys);
    if (f->feed.is_dry_run) return feed_check(&f->feed);
    if ((rc = replay_check(&f->replay)) != 0) return rc;
    fprintf(stderr, "%" PRIu64 " keys imported%s; following %s until Ctrl-C\n", f->n_keys,
            evictions_suffix(&f->feed.evictions).text, f->source.where);
    f->shift = f->taken - f->input.offset;
    f->streaming = true;
    /* The source sends no commands until it gets the first acknowledgement. */
    f->reported_ns = 0;
    progress_bar_begin(&f->progress, "following");
    follow_commands(f);
    if (f->ended) return 0;
    const struct error reason = *f->error;

    if (catch_up(f) == 0) *f->error = reason;
    return error_wrap(
        f->error,
        "replication from %s stopped, and the target lacks the writes after offset %" PRIu64,
        f->source.where, f->applied);
}

int follow_connect(struct link *link, const struct link_address *address, struct error *error)
{
    link->user = getenv("LOOMCTL_SOURCE_USER");
    link_tls_from_environment(&link->tls, "LOOMCTL_SOURCE");
    if (link_open(link, address->host, address->port, getenv("LOOMCTL_SOURCE_PASSWORD"), error) ==
            0 &&
        link_run(link, WORDS("INFO", "replication"), error) == 0)
        return 0;
    if (link->refusal & REFUSAL_NOAUTH)
        error_set(error, LOOM_E_IO, "authentication required by %s: set LOOMCTL_SOURCE_PASSWORD",
                  link->where);
    /* A refused password must not give the exit code for invalid usage. */
    error->code = LOOM_E_IO;
    return error_wrap(error, "cannot connect to the source");
}

int follow_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct follow f = {
        .address = &args->other,
        .feed = {.link = link, .error = error, .progress = &f.progress, .partial = args->partial},
        .replay = {.feed = &f.feed},
        .error = error};
    int rc = open_source(&f);

    if (rc == 0) rc = link_prepare_bulk(link, error);
    if (rc == 0) rc = feed_check_target(&f.feed, args);
    if (rc == 0) rc = feed_confirm(&f.feed, args, FEED_MIRRORS);
    if (rc == 0) rc = feed_begin(&f.feed, args);
    if (rc == 0) {
        f.reported_ns = clock_monotonic_ns();
        interrupt_watch();
        if (!args->dry_run) rc = replay_begin(&f.replay, args);
    }
    if (rc == 0) rc = follow_source(&f);
    link_close(&f.source);
    link_close(&f.aside);
    rc = replay_end(&f.replay, rc);
    if (rc == 0 && args->dry_run) rc = feed_report_dry_run(&f.feed, args, FEED_MIRRORS);
    feed_close(&f.feed);
    input_command_free(&f.command);
    if (rc != 0) return rc;
    if (args->json)
        print_json(evictions_json(&f.feed.evictions,
                                  JSON_OF({"keys", json_of_u64(f.n_keys)},
                                          {"commands", json_of_u64(f.replay.n_commands)},
                                          {"left_out", json_of_u64(f.feed.n_skipped)},
                                          {"offset", json_of_u64(f.applied)})));
    else
        printf("%" PRIu64 " keys and %" PRIu64 " commands imported, %" PRIu64
               " skipped%s; caught up with the source at offset %" PRIu64 "\n",
               f.n_keys, f.replay.n_commands, f.feed.n_skipped,
               evictions_suffix(&f.feed.evictions).text, f.applied);
    return 0;
}
