/* This file tests a transaction's way to a leader. It is encoded from its session, decoded on a second node, and
 * executed on both. An in-memory node runs the same commands to provide the expected replies. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/transaction.h"
#include "plugins/internal/wal/records/transaction_log.h"
#include "tests/unit/core/command/fixture.h"

#define QUEUED "+QUEUED\r\n"
#define NULL_ARRAY "*-1\r\n"

/* The client's node, the node that decodes its transactions, and an in-memory node. */
static struct fixture here, there, plain;
static struct record_buffer entry;
static struct transaction *taken; /* by EXEC, not applied yet */
static struct session applier;    /* not the client's */

static struct call detached(struct fixture *f, const struct command *command)
{
    return (struct call){.command = command,
                         .executor = &f->executor,
                         .store = f->store,
                         .session = &applier,
                         .reply = &f->reply,
                         .now_ms = here.now_ms,
                         .detached = true};
}

/* propose - a submit queue's work without a submit queue: an EXEC is taken and encoded; a single write is run. */
static enum execute_action propose(void *arg, struct call *call, const struct store_key *key)
{
    struct fixture *f = arg;
    struct partition_set set;

    (void)key;
    if (!(call->command->flags & COMMAND_WRITE)) {
        cr_assert_null(taken);
        taken = transaction_take(call, &set);
        if (taken == NULL) return EXECUTE_TAKEN;
        record_reset(&entry);
        transaction_encode(taken, &entry);
        return EXECUTE_TAKEN;
    }
    struct call apply = detached(f, call->command);

    apply.argc = call->argc;
    apply.argv = call->argv;
    applier.db = call->session->db;
    execute_call(&f->executor, &apply);
    return EXECUTE_TAKEN;
}

/* whoami - a side command that shows which session it runs on, and in which database. */
static void run_whoami(struct call *call)
{
    call_error(call, "session %u database %u%s", (unsigned)call->session->id, call->session->db,
               call->detached ? " detached" : "");
}
static const struct command defs[] = {{.name = "whoami",
                                       .run = run_whoami,
                                       .arity = -1,
                                       .flags = COMMAND_FAST,
                                       .group = "connection",
                                       .since = "1.0.0",
                                       .syntax = "",
                                       .summary = "Says so."},
                                      {.name = NULL}};

static void open_nodes(void)
{
    fixture_register();
    cr_assert_eq(command_register(defs), 0); /* before executors count by row */
    fixture_open(&here, NULL);
    fixture_open(&there, &(struct fixture_setup){.n_partitions = 16});
    fixture_open(&plain, NULL);
    here.executor.hooks = (struct execute_hooks){.propose = propose, .arg = &here};
    there.executor.hooks = (struct execute_hooks){.propose = propose, .arg = &there};
    session_init(&applier, 0);
    applier.authenticated = true;
}

static void close_nodes(void)
{
    if (taken != NULL) transaction_destroy(taken);
    taken = NULL;
    record_free(&entry);
    fixture_close(&here);
    fixture_close(&there);
    fixture_close(&plain);
}

TestSuite(transaction_log, .init = open_nodes, .fini = close_nodes);

/* ---- applying ------------------------------------------------------------------------------------ */

static const char *shown(struct fixture *f)
{
    struct iovec pieces[64];
    size_t n = reply_iovecs(&f->reply, 0, pieces, 64), at = 0;

    free(f->text);
    f->text = malloc(reply_waiting(&f->reply) + 1);
    for (size_t i = 0; i < n; i++) {
        memcpy(f->text + at, pieces[i].iov_base, pieces[i].iov_len);
        at += pieces[i].iov_len;
    }
    f->text[at] = '\0';
    return f->text;
}

/* apply_here - what was taken; the client's reply. */
static const char *apply_here(void)
{
    struct call exec = detached(&here, NULL);

    cr_assert_not_null(taken);
    reply_begin(&here.reply, 2, 0);
    transaction_execute(&exec, taken);
    if (*shown(&here) == '*' && strcmp(here.text, NULL_ARRAY) != 0) {
        struct reply executed = {0};

        reply_move_rest(&executed, &here.reply, 0);
        exec.session = &here.session;
        exec.detached = false;
        transaction_conclude(&exec, taken, &executed);
        reply_free(&executed);
    }
    transaction_destroy(taken);
    taken = NULL;
    return shown(&here);
}

static int decode(struct record_reader *r, struct call *exec, struct transaction **ret, struct error *error)
{
    struct record head;

    record_read_begin(r, slice_of(entry.at, entry.bytes));
    int rc = record_read(r, &head, error);

    if (rc < 0) return rc;
    cr_assert_eq(rc, 1);
    cr_assert_eq(head.kind, RECORD_EXEC);
    return transaction_decode(r, &head, exec, ret, error);
}

/* apply_there - what the entry says; true: it ran. */
static bool apply_there(void)
{
    struct call exec = detached(&there, NULL);
    struct record_reader r = {0};
    struct transaction *t;
    struct error error = {0};
    struct record end;

    cr_assert_eq(decode(&r, &exec, &t, &error), 0, "%s", error.text);
    cr_assert_eq(record_read(&r, &end, &error), 0, "%s", error.text);
    reply_begin(&there.reply, 2, 0);
    transaction_execute(&exec, t);
    transaction_destroy(t);
    record_reader_free(&r);
    return strcmp(shown(&there), NULL_ARRAY) != 0;
}

static void everywhere(const char *line)
{
    fixture_say(&here, line);
    fixture_say(&there, line);
    fixture_say(&plain, line);
}

/* same_data - of the two nodes with a log: every key, value and expiry. */
static void same_data(void)
{
    for (int db = 0; db < 4; db++) {
        char line[64], *a;

        snprintf(line, sizeof line, "SELECT %d", db);
        fixture_say(&here, line);
        fixture_say(&there, line);
        cr_expect_str_eq(fixture_say(&here, "DBSIZE"), fixture_say(&there, "DBSIZE"), "db %d", db);
        for (char key = 'a'; key <= 'f'; key++) {
            snprintf(line, sizeof line, "GET %c", key);
            a = strdup(fixture_say(&here, line));
            cr_expect_str_eq(a, fixture_say(&there, line), "db %d: %s", db, line);
            free(a);
            snprintf(line, sizeof line, "PEXPIRETIME %c", key);
            a = strdup(fixture_say(&here, line));
            cr_expect_str_eq(a, fixture_say(&there, line), "db %d: %s", db, line);
            free(a);
        }
    }
    fixture_say(&here, "SELECT 0");
    fixture_say(&there, "SELECT 0");
}

/* ---- whole ways ---------------------------------------------------------------------------------- */

static const char *const scripts[][16] = {
    {"SET a 1", "INCR a", "GET a", "DEL no"},
    {"WHOAMI", "SELECT 1", "SET a 1", "WHOAMI", "SELECT 2", "INCR a", "WHOAMI", "GET a", "SELECT 99", "SET b 2"},
    {"SET a 1 PX 5000", "PEXPIRE a 7000", "GETEX a PERSIST", "EXPIRE a 9", "PTTL a"},
    {"MSET a 1 b 2 c 3 d 4", "RENAME a e", "COPY b f", "DEL d", "MGET a b c d e f", "KEYS *", "DBSIZE"},
    {"SET a text", "INCR a", "APPEND a s", "SETRANGE a 2 xx", "GETDEL a", "GET a"},
    {"SET a 1", "SWAPDB 0 1", "SET a 2", "SELECT 1", "GET a", "SET b 3"},
    {"SET a 1", "FLUSHALL", "SET b 2", "EXISTS a b b"},
    {"SET a 1", "MOVE a 3", "UNWATCH", "SELECT 3", "GET a", "SETBIT a 7 1", "BITCOUNT a", "OBJECT HELP"},
    {"LCS a", "BITOP NOT a", "SET b v"},
};

Test(transaction_log, both_nodes_and_a_plain_one_agree)
{
    for (size_t i = 0; i < sizeof scripts / sizeof scripts[0]; i++) {
        everywhere("SELECT 0");
        everywhere("FLUSHALL");
        everywhere("MULTI");
        for (size_t j = 0; j < 16 && scripts[i][j] != NULL; j++) {
            char *output = strdup(fixture_say(&plain, scripts[i][j]));

            cr_expect_str_eq(fixture_say(&here, scripts[i][j]), output, "%s", scripts[i][j]);
            free(output);
        }
        char *expected = strdup(fixture_say(&plain, "EXEC"));

        if (plain.text[0] == '-') { /* it was spoilt: nothing goes to the log */
            cr_expect_str_eq(fixture_say(&here, "EXEC"), expected);
            cr_assert_null(taken);
            fixture_say(&there, "DISCARD");
        } else {
            cr_assert_str_eq(fixture_say(&here, "EXEC"), "", "script %zu", i);
            cr_assert(!session_in_multi(&here.session));
            fixture_say(&there, "DISCARD");
            cr_expect(apply_there());
            cr_expect_str_eq(apply_here(), expected, "script %zu: got\n%s\nexpected\n%s", i, here.text, expected);
            cr_expect_eq(here.session.db, plain.session.db);
        }
        free(expected);
        same_data();
    }
}

/* Reads and writes are sent as commands. A local command is sent as a placeholder for its reply. */
Test(transaction_log, what_the_entry_holds)
{
    struct record_reader r = {0};
    struct record record;
    uint32_t n;

    FIXTURE_STEPS(&here, {"MULTI", OK}, {"GET a", QUEUED}, {"SELECT 3", QUEUED}, {"SET a 1", QUEUED},
                  {"WHOAMI", QUEUED}, {"EXEC", ""});
    record_read_begin(&r, slice_of(entry.at, entry.bytes));
    cr_assert_eq(record_read(&r, &record, NULL), 1);
    cr_expect_eq(record.n_watched, 0);
    cr_assert_eq(record_read_count(&r, &n, NULL), 0);
    cr_assert_eq(n, 4);
    cr_assert_eq(record_read_inner(&r, &record, NULL), 0);
    cr_expect(record.db == 0 && slice_is(record.argv[0], "GET"));
    cr_assert_eq(record_read_inner(&r, &record, NULL), 0);
    cr_expect(record.argv[0].len == 0 && slice_equal(record.argv[1], slice_of_text(OK)));
    cr_assert_eq(record_read_inner(&r, &record, NULL), 0);
    cr_expect(record.db == 3 && record.argc == 3 && slice_is(record.argv[0], "SET"));
    cr_assert_eq(record_read_inner(&r, &record, NULL), 0);
    cr_expect_eq(record_read(&r, &record, NULL), 0);
    record_reader_free(&r);
}

/* Side commands run on the client's session, and only after the others. */
Test(transaction_log, side_commands_run_on_their_session)
{
    FIXTURE_STEPS(&here, {"SELECT 2", OK}, {"MULTI", OK}, {"WHOAMI", QUEUED}, {"SET a 1", QUEUED}, {"SELECT 5", QUEUED},
                  {"WHOAMI", QUEUED}, {"SET b 1", QUEUED}, {"EXEC", ""});
    cr_expect_eq(here.session.db, 2);
    cr_expect_str_eq(apply_here(),
                     ARRAY("5") ERROR("ERR session 1 database 2") OK OK ERROR("ERR session 1 database 5") OK);
    FIXTURE_STEPS(&here, {"SELECT 2", OK}, {"EXISTS a b", INT("1")}, {"SELECT 5", OK}, {"EXISTS a b", INT("1")},
                  {"SELECT 9", OK}, {"DBSIZE", INT("0")});
}

/* ---- WATCH --------------------------------------------------------------------------------------- */

/* What happens between WATCH and EXEC, and between EXEC and its turn in the log. */
static const struct watch_case {
    const char *before, *watched, *meanwhile; /* while WATCH sees it */
    const char *on_the_way[2];                /* while the entry carries a print */
    uint64_t later_ms;
    bool taken, runs;
} watch_cases[] = {
    {"SET a 1", "WATCH a", "GET a", {0}, 0, true, true},
    {"SET a 1", "WATCH a", "SET a 2", {0}, 0, false, false},
    {"SET a 1", "WATCH a", "SET a 1", {0}, 0, false, false},
    {"SET a 1", "WATCH a b", "SET c 2", {"SET d 1"}, 0, true, true},
    {"SET a 1", "WATCH a", "EXISTS no", {"SET a 2"}, 0, true, false},
    {"SET a 1", "WATCH b a", "EXISTS no", {"APPEND a x"}, 0, true, false},
    {"SET a 1", "WATCH a", "EXISTS no", {"EXPIRE a 100"}, 0, true, false},
    {"SET a 1", "WATCH a", "EXISTS no", {"DEL a"}, 0, true, false},
    {"SET a 1", "WATCH a", "EXISTS no", {"MOVE a 3"}, 0, true, false},
    {"SET a 1", "WATCH a", "EXISTS no", {"FLUSHALL"}, 0, true, false},
    {"SET a 1", "WATCH a", "EXISTS no", {"SWAPDB 0 1"}, 0, true, false},
    /* changed and changed back: it is what was watched */
    {"SET a 1", "WATCH a", "EXISTS no", {"SET a 2", "SET a 1"}, 0, true, true},
    {"SET a 1", "WATCH a", "EXISTS no", {"SWAPDB 0 1", "SWAPDB 0 1"}, 0, true, true},
    {"SET a 1 PX 5000", "WATCH a", "EXISTS no", {0}, 0, true, true},
    {"SET a 1 PX 5000", "WATCH a", "EXISTS no", {"PERSIST a"}, 0, true, false},
    {"SET a 1 PX 5000", "WATCH a", "EXISTS no", {0}, 4999, true, true},
    {"SET a 1 PX 5000", "WATCH a", "EXISTS no", {0}, 5000, true, false},
    {"DEL a", "WATCH a", "EXISTS no", {0}, 0, true, true},
    {"DEL a", "WATCH a", "SET a 1", {0}, 0, false, false},
    {"DEL a", "WATCH a", "EXISTS no", {"SET a 1"}, 0, true, false},
    {"DEL a", "WATCH a", "EXISTS no", {"SET a \"\""}, 0, true, false},
    {"DEL a", "WATCH a", "EXISTS no", {"SET a 1", "DEL a"}, 0, true, true},
    {"DEL a", "WATCH a a a", "EXISTS no", {"SET b 1"}, 0, true, true},
};

static struct session other;
static void other_says(struct fixture *f, const char *line)
{
    struct session first = f->session;

    f->session = other;
    fixture_say(f, line);
    other = f->session;
    f->session = first;
}

static void run_watch_case(size_t i, const struct watch_case *c)
{
    everywhere("FLUSHALL");
    everywhere(c->before);
    fixture_say(&here, c->watched);
    other_says(&here, c->meanwhile);
    other_says(&there, c->meanwhile);
    FIXTURE_STEPS(&here, {"MULTI", OK}, {"SET e ran", QUEUED});
    const char *output = fixture_say(&here, "EXEC");

    cr_expect_eq(session_watched(&here.session), 0);
    cr_assert_eq(taken != NULL, c->taken, "case %zu", i);
    if (!c->taken) {
        cr_expect_str_eq(output, NULL_ARRAY, "case %zu", i);
        return;
    }
    for (int j = 0; j < 2 && c->on_the_way[j] != NULL; j++) {
        other_says(&here, c->on_the_way[j]);
        other_says(&there, c->on_the_way[j]);
    }
    here.now_ms += c->later_ms;
    there.now_ms = here.now_ms;
    record_reset(&entry);
    transaction_encode(taken, &entry);
    cr_expect_eq(apply_there(), c->runs, "case %zu", i);
    cr_expect_str_eq(apply_here(), c->runs ? ARRAY("1") OK : NULL_ARRAY, "case %zu", i);
    cr_expect_str_eq(fixture_say(&here, "GET e"), c->runs ? BULK("3", "ran") : NIL, "case %zu", i);
    same_data();
}

Test(transaction_log, prints_of_watched_keys)
{
    session_init(&other, 2);
    other.authenticated = true;
    for (size_t i = 0; i < sizeof watch_cases / sizeof watch_cases[0]; i++) run_watch_case(i, &watch_cases[i]);
}

/* An expired key that nobody has removed yet is absent: for WATCH, for the print, for its turn. */
Test(transaction_log, an_expired_key_is_absent)
{
    everywhere("SET a 1 PX 100");
    here.now_ms += 100;
    there.now_ms = here.now_ms;
    FIXTURE_STEPS(&here, {"WATCH a", OK}, {"MULTI", OK}, {"SET b 1", QUEUED}, {"EXEC", ""});
    cr_expect_eq(taken->n_fingerprints, 1);
    cr_expect_eq(taken->fingerprints[0].fingerprint, 0);
    cr_expect(apply_there());
    cr_expect_str_eq(apply_here(), ARRAY("1") OK);
    same_data();
}

/* ---- what is no transaction ---------------------------------------------------------------------- */

static void expect_refused(int code, const char *sentence)
{
    struct call exec = detached(&there, NULL);
    struct record_reader r = {0};
    struct transaction *t;
    struct error error = {0};

    cr_expect_eq(decode(&r, &exec, &t, &error), code, "%s", sentence);
    cr_expect(strstr(error.text, sentence) != NULL, "%s", error.text);
    record_reader_free(&r);
}

static struct loom_slice s(const char *text) { return slice_of(text, strlen(text)); }

Test(transaction_log, impossible_entries_are_refused)
{
    static char long_key[STORE_KEY_MAX + 1];
    const struct loom_slice set[] = {s("SET"), s("k"), s("v")}, odd[] = {s("NOSUCH"), s("k")};
    const struct loom_slice local[] = {s("WHOAMI")}, far[] = {s("SET"), slice_of(long_key, 65536), s("v")};
    const struct {
        uint8_t db;
        uint32_t argc;
        const struct loom_slice *argv;
        const char *sentence;
    } cases[] = {{0, 2, odd, "'NOSUCH'"},
                 {16, 3, set, "'SET'"},
                 {0, 1, set, "'SET'"},
                 {0, 1, local, "'WHOAMI'"},
                 {0, 3, far, "cannot queue a forwarded transaction"}};

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        record_reset(&entry);
        record_exec(&entry, 0);
        record_commands(&entry, 1);
        record_inner(&entry, cases[i].db, cases[i].argc, cases[i].argv);
        expect_refused(cases[i].argv == far ? LOOM_E_CORRUPT : LOOM_E_UNSUPPORTED, cases[i].sentence);
    }
    record_reset(&entry);
    record_exec(&entry, 1);
    record_watched(&entry, 16, s("k"), 1);
    record_commands(&entry, 0);
    expect_refused(LOOM_E_CORRUPT, "invalid watched key");
    record_reset(&entry);
    record_exec(&entry, 1);
    record_watched(&entry, 0, slice_of(long_key, 65536), 1);
    record_commands(&entry, 0);
    expect_refused(LOOM_E_CORRUPT, "invalid watched key");
}

/* ---- memory -------------------------------------------------------------------------------------- */

/* Each allocation of EXEC fails once: an error comes back and nothing goes to the log, or it is as
 * if nothing had failed.  Either way the session is outside MULTI. */
Test(transaction_log, memory_fails_while_taking)
{
    for (uint64_t k = 1;; k++) {
        cr_assert_lt(k, 50);
        FIXTURE_STEPS(&here, {"WATCH a b", OK}, {"MULTI", OK}, {"WHOAMI", QUEUED}, {"SET a 1", QUEUED});
        record_free(&entry);
        mem_fail_at(k);
        bool refused = fixture_refused(&here, "EXEC");
        uint64_t asked = mem_count();

        mem_fail_at(0);
        cr_expect(!session_in_multi(&here.session));
        cr_expect_eq(refused, taken == NULL, "allocation %lu", (unsigned long)k);
        if (taken != NULL && !entry.failed) cr_expect(apply_there());
        if (taken != NULL) apply_here();
        fixture_say(&here, "DEL a");
        if (asked < k) return;
    }
}

Test(transaction_log, memory_fails_while_decoding)
{
    struct call exec = detached(&there, NULL);

    FIXTURE_STEPS(&here, {"WATCH a b", OK}, {"MULTI", OK}, {"MSET a 1 b 2 c 3 d 4 e 5", QUEUED}, {"SET a 1", QUEUED},
                  {"EXEC", ""});
    for (uint64_t k = 1;; k++) {
        struct record_reader r = {0};
        struct transaction *t = NULL;
        struct error error = {0};

        cr_assert_lt(k, 50);
        mem_fail_at(k);
        int rc = decode(&r, &exec, &t, &error);

        mem_fail_at(0);
        record_reader_free(&r);
        if (rc == 0) {
            transaction_destroy(t);
            return;
        }
        cr_assert_eq(rc, LOOM_E_NOMEM, "allocation %lu: %s", (unsigned long)k, error.text);
        cr_expect(error.text[0] != '\0');
    }
}

/* ---- refused, and held back ---------------------------------------------------------------------- */

static enum execute_action refuse(void *arg, struct call *call, const struct store_key *key)
{
    (void)arg, (void)key;
    reply_error(call->reply, "MISCONF no room");
    return EXECUTE_TAKEN;
}

/* A log that takes no more: the transaction is gone, as after any other failure of EXEC. */
Test(transaction_log, a_refused_exec_ends_the_transaction)
{
    here.executor.hooks.propose = refuse;
    FIXTURE_STEPS(&here, {"WATCH a", OK}, {"MULTI", OK}, {"SET a 1", QUEUED}, {"EXEC", ERROR("MISCONF no room")},
                  {"GET a", NIL}, {"EXEC", ERROR("ERR EXEC without MULTI")});
    cr_expect(!session_in_multi(&here.session) && session_watched(&here.session) == 0);
}

static struct {
    enum execute_action way;
    uint32_t n_proposed, n_held;
} hooks;

static enum execute_action count_proposed(void *arg, struct call *call, const struct store_key *key)
{
    (void)arg, (void)call, (void)key;
    hooks.n_proposed++;
    return hooks.way;
}

static void count_held(void *arg, struct call *call)
{
    (void)arg;
    call->session->waiting = SESSION_HELD;
    hooks.n_held++;
}

/* What would be answered at once is held while requests are in progress: a reply must not overtake. */
Test(transaction_log, nothing_is_answered_before_requests)
{
    static const char *const at_once[] = {"SET a",    "GET a b",     "NOSUCH",  "MULTI",      "EXEC",
                                          "SELECT 1", "OBJECT HELP", "SET a 1", "APPEND a 1", "WATCH a"};

    here.executor.hooks = (struct execute_hooks){.propose = count_proposed, .hold = count_held};
    mem_limit_set(1, 0);
    for (size_t i = 0; i < sizeof at_once / sizeof *at_once; i++) {
        here.session.waiting = SESSION_REQUESTS;
        cr_expect_str_eq(fixture_say(&here, at_once[i]), "", "%s", at_once[i]);
        cr_expect(hooks.n_held == i + 1 && hooks.n_proposed == 0, "%s", at_once[i]);
    }
    hooks.way = EXECUTE_TAKEN;
    here.session.waiting = SESSION_REQUESTS;
    fixture_say(&here, "DEL a");
    fixture_say(&here, "GET a");
    cr_expect(hooks.n_proposed == 2 && here.session.waiting == SESSION_REQUESTS);
    here.session.waiting = SESSION_CLEAR;
    cr_expect_str_eq(fixture_say(&here, "SET a 1"),
                     ERROR("OOM command not allowed when used memory > 'server.process_memory_max'."));
}

/* CLIENT REPLY SKIP is for the next command, however late that is run. */
Test(transaction_log, a_skip_waits_with_its_command)
{
    here.executor.hooks = (struct execute_hooks){.propose = count_proposed, .hold = count_held};
    hooks.way = EXECUTE_HOLD;
    here.session.waiting = SESSION_REQUESTS;
    here.session.reply_skip_next = true;
    fixture_say(&here, "DEL a b");
    cr_expect(hooks.n_held == 1 && here.session.reply_skip_next);
    here.session.waiting = SESSION_CLEAR;
    hooks.way = EXECUTE_NOW;
    here.executor.hooks.propose = NULL;
    mem_limit_set(0, 0);
    cr_expect_str_eq(fixture_say(&here, "GET a"), "");
    cr_expect_str_eq(fixture_say(&here, "GET a"), NIL);
}
