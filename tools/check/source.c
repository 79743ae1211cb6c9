/* These checks test a source against the database that its options name. The checks that only load
 * also pass while that database is unavailable, and then report that. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/random.h"
#include "tools/check/source_host.h"

#define HOST_KEYS                                                                                  \
    "plugin, prefix, database, type, ttl, refresh_after, absent_ttl, stale_for, listen, "          \
    "max_staleness, timeout, threads, batch_max, value_max, write, delete_rows, backlog_max"
#define WORKERS 4u
#define NUMBERED_ROWS 16u
#define SHORT_TIMEOUT_MS 200u
#define WITHHELD_MAX_MS 100u
#define WAIT_MS 20u
#define LOAD_ROUNDS 50u
#define LEAK_ROUNDS 16u
#define STORE_ROUNDS 8u
#define ROUNDS_MS 1000u /* A slow database gets fewer rounds. */
#define ID_BYTES 64
#define LONG_BYTES 70000u
#define TEXT(literal) {literal, sizeof literal - 1}
#define COUNT(all) (sizeof(all) / sizeof *(all))

static struct error remark; /* The message of a check that has no fault. */

static int run_with_remark(const struct subject *s, enum checked_mode mode,
                           void (*work)(struct checked_worker *worker), struct error *error)
{
    if (checked_source_run(s, mode, work, error) != 0) return error->code;
    return error_set(error, 0, "%s", remark.text);
}

static bool is_outage(enum row_outcome outcome) { return outcome >= ROW_UNAVAILABLE; }

static uint64_t elapsed_ms(uint64_t since_ns)
{
    return (clock_monotonic_ns() - since_ns) / 1000000;
}

static struct loom_slice long_text(void)
{
    static char text[LONG_BYTES + 1];

    return slice_of(memset(text, '7', LONG_BYTES), LONG_BYTES);
}

/* draw_number() returns the first of CHECKED_ROWS_MAX ids that are unlikely to exist, and that also
 * suit an integer column. */
static uint32_t draw_number(void)
{
    uint32_t number;

    random_entropy(&number, sizeof number);
    return 2000000000u + number % (100000000u - CHECKED_ROWS_MAX);
}

static struct loom_slice id_of_number(uint32_t number, char ret[ID_BYTES])
{
    snprintf(ret, ID_BYTES, "%u", number);
    return slice_of_text(ret);
}

static const char *show_id(struct loom_slice id, char ret[ID_BYTES])
{
    size_t i = 0, n = 0;

    for (; i < id.len && n < ID_BYTES - 8; i++) {
        unsigned char c = (unsigned char)id.data[i];

        n += (size_t)snprintf(ret + n, 5, c >= ' ' && c <= '~' ? "%c" : "\\x%02x", c);
    }
    strcpy(ret + n, i < id.len ? "..." : "");
    return ret;
}
#define SHOWN(id) show_id(id, (char[ID_BYTES]){0})

static struct checked_row load_one_row(struct checked_worker *worker, struct loom_slice id)
{
    struct checked_row row = {.id = id};

    checked_source_call(worker, &row, 1, CHECKED_TIMEOUT_MS);
    return row;
}

/* load_numbered() loads the ids 1 to 16, which a test database probably has. Position i of the
 * batch has the id at position i + shift of that list. */
static uint64_t load_numbered(struct checked_worker *worker, uint32_t shift, uint32_t timeout_ms,
                              struct checked_row ret[NUMBERED_ROWS])
{
    static const char *const ids[NUMBERED_ROWS] = {"1", "2",  "3",  "4",  "5",  "6",  "7",  "8",
                                                   "9", "10", "11", "12", "13", "14", "15", "16"};

    for (uint32_t i = 0; i < NUMBERED_ROWS; i++)
        ret[i] = (struct checked_row){.id = slice_of_text(ids[(i + shift) % NUMBERED_ROWS])};
    return checked_source_call(worker, ret, NUMBERED_ROWS, timeout_ms);
}

static struct checked_row many_rows[CHECKED_ROWS_MAX];

/* load_many() loads the largest batch into many_rows. Its ids descend, and end with `lowest`. */
static void load_many(struct checked_worker *worker, uint32_t lowest)
{
    static char ids[CHECKED_ROWS_MAX][ID_BYTES];

    for (uint32_t i = 0; i < CHECKED_ROWS_MAX; i++)
        many_rows[i] =
            (struct checked_row){.id = id_of_number(lowest + CHECKED_ROWS_MAX - 1 - i, ids[i])};
    checked_source_call(worker, many_rows, CHECKED_ROWS_MAX, CHECKED_TIMEOUT_MS);
}

static int try_option_names(const struct subject *s, struct error *error)
{
    return conformance_check_options(s, HOST_KEYS, error);
}

/* ---- loading --------------------------------------------------------------------------------- */

static struct checked_row expected[NUMBERED_ROWS];

static void load_in_time(struct checked_worker *worker)
{
    uint32_t n_withheld = 0;

    for (uint32_t i = 0; i < CHECKED_ATTEMPTS; i++)
        n_withheld += load_numbered(worker, 0, SHORT_TIMEOUT_MS, expected) > WITHHELD_MAX_MS;
    if (n_withheld == CHECKED_ATTEMPTS)
        conformance_fault("load() withheld a result for more than %u ms: call flush() before you "
                          "wait for a slow row",
                          WITHHELD_MAX_MS);
}

static int try_timeout(const struct subject *s, struct error *error)
{
    return checked_source_run(s, CHECKED_LOADS, load_in_time, error);
}

/* None of these ids changes a database, even if a source pastes it into a query or a command. */
static void load_hostile_ids(struct checked_worker *worker)
{
    const struct loom_slice ids[] = {TEXT("../../../../../../../../../../../../etc/passwd"),
                                     TEXT("/etc/passwd"),
                                     TEXT("./1"),
                                     TEXT(".."),
                                     TEXT("1\0x"),
                                     TEXT("1?x"),
                                     TEXT("1#x"),
                                     TEXT("%31"),
                                     TEXT("x' OR '1'='1"),
                                     TEXT("0 OR 1=1"),
                                     TEXT("'\"\\`"),
                                     TEXT("$(echo 1)"),
                                     TEXT("%s%s%s%s%s%s%n"),
                                     TEXT("1\r\nX: y"),
                                     TEXT("\xff\xfe"),
                                     TEXT(""),
                                     long_text()};
    static char activity[2 * ID_BYTES];
    char text[ID_BYTES];
    const struct loom_slice plain = id_of_number(draw_number(), text);
    enum row_outcome usual = load_one_row(worker, plain).outcome;

    for (size_t i = 0; i < COUNT(ids); i++) {
        struct checked_row row = {.id = ids[i]};

        snprintf(activity, sizeof activity, "for the id \"%s\"", SHOWN(ids[i]));
        conformance_activity(activity);
        checked_source_call(worker, &row, 1,
                            is_outage(usual) ? SHORT_TIMEOUT_MS : CHECKED_TIMEOUT_MS);
        conformance_activity(NULL);
        if (row.outcome == ROW_FOUND && usual == ROW_ABSENT)
            conformance_fault("load() found a row %s: escape or refuse such ids", activity);
        bool is_outage_of_id = is_outage(row.outcome) && !is_outage(usual) &&
                               load_one_row(worker, plain).outcome == usual &&
                               is_outage(load_one_row(worker, ids[i]).outcome);

        if (is_outage_of_id)
            conformance_fault("load() reported an outage %s (%s), so a client could open the "
                              "circuit breaker: use LOOM_SOURCE_REJECTED",
                              activity, row.message);
    }
}

static int try_hostile_ids(const struct subject *s, struct error *error)
{
    return checked_source_run(s, CHECKED_LOADS, load_hostile_ids, error);
}

static uint32_t differing_rows; /* This atomic mask has one bit for each element of expected[]. */

static bool rows_differ(const struct checked_row *a, const struct checked_row *b)
{
    return a->outcome <= ROW_REJECTED && b->outcome <= ROW_REJECTED &&
           (a->outcome != b->outcome || a->value_hash != b->value_hash);
}

static void load_and_compare(struct checked_worker *worker, uint32_t index)
{
    struct checked_row rows[NUMBERED_ROWS];
    uint64_t began_ns = clock_monotonic_ns();

    for (uint32_t n = index; n < LOAD_ROUNDS && elapsed_ms(began_ns) < ROUNDS_MS; n++) {
        load_numbered(worker, n, CHECKED_TIMEOUT_MS, rows);
        for (uint32_t i = 0; i < NUMBERED_ROWS; i++)
            if (rows_differ(&rows[i], &expected[(i + n) % NUMBERED_ROWS]))
                __atomic_fetch_or(&differing_rows, 1u << (i + n) % NUMBERED_ROWS, __ATOMIC_RELAXED);
    }
}

static void load_concurrently(struct checked_worker *worker)
{
    struct checked_row after[NUMBERED_ROWS];

    load_numbered(worker, 0, CHECKED_TIMEOUT_MS, expected);
    checked_source_in_parallel(WORKERS, load_and_compare);
    load_numbered(worker, 0, CHECKED_TIMEOUT_MS, after);
    /* A row that also differs now has really changed in the database. */
    for (uint32_t i = 0; i < NUMBERED_ROWS; i++)
        if ((differing_rows >> i & 1) && !rows_differ(&expected[i], &after[i]))
            conformance_fault("the id %u had different results in concurrent batches: keep buffers "
                              "in `worker`, and report each row with its own index",
                              i + 1);
}

static uint32_t count_outcome(const struct checked_row *rows, uint32_t n, enum row_outcome outcome)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < n; i++) count += rows[i].outcome == outcome;
    return count;
}

static int try_workers(const struct subject *s, struct error *error)
{
    if (checked_source_run(s, CHECKED_LOADS, load_concurrently, error) != 0) return error->code;
    if (is_outage(expected->outcome))
        return error_set(error, 0, CONFORMANCE_SKIP "the database is unavailable: %s",
                         expected->message);
    return error_set(error, 0, "found %u of the ids 1 to %u",
                     count_outcome(expected, NUMBERED_ROWS, ROW_FOUND), NUMBERED_ROWS);
}

static void load_large_batch(struct checked_worker *worker)
{
    struct checked_row after[NUMBERED_ROWS];

    load_numbered(worker, 0, CHECKED_TIMEOUT_MS, expected);
    load_many(worker, 1);
    load_numbered(worker, 0, CHECKED_TIMEOUT_MS, after);
    for (uint32_t i = 0; i < NUMBERED_ROWS; i++)
        if (rows_differ(&expected[i], &many_rows[CHECKED_ROWS_MAX - 1 - i]) &&
            !rows_differ(&expected[i], &after[i]))
            conformance_fault("the id %u had a different result in a batch of %u rows", i + 1,
                              CHECKED_ROWS_MAX);
    uint32_t n = count_outcome(many_rows, CHECKED_ROWS_MAX, ROW_FOUND) +
                 count_outcome(many_rows, CHECKED_ROWS_MAX, ROW_ABSENT);

    if (n > 0) error_set(&remark, 0, "%u of %u rows had no failure", n, CHECKED_ROWS_MAX);
    else if (expected->outcome < ROW_REJECTED)
        conformance_fault("load() failed for all of %u rows: %s", CHECKED_ROWS_MAX,
                          many_rows->message);
    else error_set(&remark, 0, CONFORMANCE_SKIP "all rows failed: %s", many_rows->message);
}

static int try_large_load(const struct subject *s, struct error *error)
{
    return run_with_remark(s, CHECKED_LOADS, load_large_batch, error);
}

static int try_fields(const struct subject *s, struct error *error)
{
    if (!((const struct loom_source_ops *)s->plugin->ops)->loads_fields)
        return error_set(error, 0, CONFORMANCE_SKIP "the source does not set loads_fields");
    if (checked_source_run(s, CHECKED_FIELDS, load_concurrently, error) != 0) return error->code;
    if (count_outcome(expected, NUMBERED_ROWS, ROW_FOUND) > 0) return 0;
    return error_set(error, 0, CONFORMANCE_SKIP "found none of the ids 1 to %u. %s", NUMBERED_ROWS,
                     expected->message);
}

/* subscribe_to_changes() makes the first heartbeat. Its failure is no fault of the plugin, because
 * the database may be unavailable or may lack a trigger. */
static bool subscribe_to_changes(struct checked_worker *worker)
{
    struct checked_changes first =
        checked_source_listen(worker, slice_of_text(""), true, CHECKED_TIMEOUT_MS);

    if (first.has_failed) error_set(&remark, 0, CONFORMANCE_SKIP "%s", first.message);
    return !first.has_failed;
}

/* listen_for_id() returns true if the source reports a change of the row. */
static bool listen_for_id(struct checked_worker *worker, struct loom_slice id, bool is_heartbeat)
{
    struct checked_changes changes = checked_source_listen(
        worker, id, is_heartbeat, is_heartbeat ? CHECKED_TIMEOUT_MS : WAIT_MS);

    if (changes.has_failed)
        conformance_fault("listen() failed %s: %s",
                          is_heartbeat ? "in a later heartbeat" : "while it waited for changes",
                          changes.message);
    return changes.is_reported;
}

static void listen_in_time(struct checked_worker *worker)
{
    if (subscribe_to_changes(worker))
        for (uint32_t i = 0; i < CHECKED_ATTEMPTS; i++)
            listen_for_id(worker, slice_of_text(""), false);
    for (uint32_t i = 0; i < CHECKED_ATTEMPTS; i++)
        checked_source_listen(worker, slice_of_text(""), true, SHORT_TIMEOUT_MS);
}

static int try_listening(const struct subject *s, struct error *error)
{
    return run_with_remark(s, CHECKED_LOADS, listen_in_time, error);
}

static void load_repeatedly(struct checked_worker *worker, uint32_t index)
{
    struct checked_row rows[NUMBERED_ROWS];
    uint64_t began_ns = clock_monotonic_ns();

    for (uint32_t n = 0; n < LEAK_ROUNDS && elapsed_ms(began_ns) < ROUNDS_MS; n++)
        load_numbered(worker, index, CHECKED_TIMEOUT_MS, rows);
    checked_source_listen(worker, slice_of_text(""), true, SHORT_TIMEOUT_MS);
}

/* The given worker stays zeroed, which close() must accept. */
static void load_on_one_thread(struct checked_worker *worker)
{
    (void)worker;
    checked_source_in_parallel(1, load_repeatedly);
}

/* A library may keep resources from its first uses, so only a loss in every run is a leak. */
static int try_leaks(const struct subject *s, struct error *error)
{
    for (uint32_t i = 0; i < 2 * CHECKED_ATTEMPTS; i++) {
        const struct conformance_resources before = conformance_count_resources();
        size_t bytes_before = conformance_malloc_bytes();

        if (checked_source_run(s, CHECKED_LOADS, load_on_one_thread, error) != 0)
            return error->code;
        if (conformance_check_resources(before, error) != 0) continue;
        size_t bytes = conformance_malloc_bytes();

        if (bytes <= bytes_before) return 0;
        error_set(error, LOOM_E_STATE,
                  "memory leak: %zu bytes from malloc() are still allocated after fini()",
                  bytes - bytes_before);
    }
    return error->code;
}

const struct conformance_check source_checks[] = {
    {"uses no option name of the host", try_option_names, true},
    {"returns within the timeout", try_timeout, true},
    {"escapes or refuses hostile ids", try_hostile_ids, false},
    {"loads the same rows on concurrent workers", try_workers, false},
    {"loads a large batch", try_large_load, false},
    {"loads rows as fields", try_fields, false},
    {"subscribes, and listens within the timeout", try_listening, false},
    {"releases the resources of its workers", try_leaks, false},
    {0},
};

/* ---- storing --------------------------------------------------------------------------------- */

#define NOT_AS_STORED "load() did not return the value that store() had accepted"
#define BINARY_VALUE TEXT("a\0\xff\n'\\%s")

static const struct loom_slice no_value;
static const struct loom_slice digits[WORKERS] = {TEXT("0"), TEXT("1"), TEXT("2"), TEXT("3")};

/* Versions grow with the time, so that the rows that an earlier run has deleted do not win. */
static uint64_t first_version(void) { return clock_unix_us() << 8; }

/* claim_id() draws ids until one has no row. It returns false if it finds none. */
static bool claim_id(struct checked_worker *worker, char ret[ID_BYTES])
{
    struct checked_row row = {0};

    for (uint32_t i = 0; i < CHECKED_ATTEMPTS && row.outcome != ROW_ABSENT; i++)
        row = load_one_row(worker, id_of_number(draw_number(), ret));
    if (row.outcome != ROW_ABSENT)
        conformance_fault("cannot use the id %s for a test: %s", ret,
                          row.outcome == ROW_FOUND ? "the row exists" : row.message);
    return row.outcome == ROW_ABSENT;
}

static void expect_row(struct checked_worker *worker, struct loom_slice id, struct loom_slice value,
                       const char *fault)
{
    const struct checked_row row = load_one_row(worker, id);

    if (row.outcome >= ROW_REJECTED)
        conformance_fault("load() failed for the id \"%s\": %s", SHOWN(id), row.message);
    else if (!checked_row_has(&row, value)) conformance_fault("%s (id \"%s\")", fault, SHOWN(id));
}

/* compare_outcome() compares the result of a write, which had a new version and a new value, with a
 * later load of its row. */
static void compare_outcome(const struct checked_row *write, const struct checked_row *load)
{
    bool is_written = checked_row_has(load, write->value);

    if (write->outcome == ROW_NOT_APPLIED)
        conformance_fault("store() called not_applied() for the version %" PRIu64
                          ", which is greater than the row's (id \"%s\")",
                          write->version, SHOWN(write->id));
    else if (write->outcome == ROW_STORED && load->outcome < ROW_REJECTED && !is_written)
        conformance_fault("%s (id \"%s\")",
                          write->value.data != NULL ? NOT_AS_STORED
                                                    : "load() found a row that store() had deleted",
                          SHOWN(write->id));
    else if (write->outcome >= ROW_REJECTED && write->outcome != ROW_UNKNOWN && is_written)
        conformance_fault("store() promised that it had not written the id \"%s\" (%s), but it "
                          "had: use LOOM_SOURCE_UNKNOWN",
                          SHOWN(write->id), write->message);
}

/* store_one_row() repeats a write that has failed, as a node does. The outcome is ROW_UNKNOWN if
 * the last attempt may have been ignored because of an earlier one. */
static struct checked_row store_one_row(struct checked_worker *worker, struct loom_slice id,
                                        struct loom_slice value, uint64_t version, bool may_reject)
{
    struct checked_row row = {id, value, .version = version};
    bool was_unknown = false;

    for (uint32_t i = 0; i == 0 || (i < CHECKED_ATTEMPTS && row.outcome > ROW_REJECTED); i++) {
        was_unknown |= row.outcome == ROW_UNKNOWN;
        checked_source_call(worker, &row, 1, CHECKED_TIMEOUT_MS);
    }
    if (row.outcome > ROW_REJECTED || (row.outcome == ROW_REJECTED && !may_reject))
        conformance_fault("store() failed for the id \"%s\": %s", SHOWN(id), row.message);
    if (was_unknown && row.outcome == ROW_NOT_APPLIED) row.outcome = ROW_UNKNOWN;
    return row;
}

/* store_newer() changes a row. It returns false if the source has rejected the write. */
static bool store_newer(struct checked_worker *worker, struct loom_slice id,
                        struct loom_slice value, uint64_t version, bool may_reject)
{
    const struct checked_row write = store_one_row(worker, id, value, version, may_reject);
    const struct checked_row load = load_one_row(worker, id);

    compare_outcome(&write, &load);
    if (write.outcome != ROW_REJECTED && load.outcome >= ROW_REJECTED)
        expect_row(worker, id, value, NOT_AS_STORED);
    return write.outcome != ROW_REJECTED;
}

/* store_older() makes a write that the database must ignore, so that the row keeps `current`. */
static void store_older(struct checked_worker *worker, struct loom_slice id,
                        struct loom_slice value, uint64_t version, struct loom_slice current,
                        const char *fault)
{
    bool is_stored = store_one_row(worker, id, value, version, false).outcome == ROW_STORED;

    expect_row(worker, id, current, fault);
    if (is_stored)
        conformance_fault("store() called stored() for a version that is not greater than the "
                          "row's: call not_applied() (id \"%s\")",
                          SHOWN(id));
}

static void delete_one_row(struct checked_worker *worker, struct loom_slice id, uint64_t version)
{
    if (checked_source_deletes()) store_newer(worker, id, no_value, version, false);
}

static void store_and_load(struct checked_worker *worker)
{
    static const struct loom_slice suffixes[] = {TEXT("\0x"), TEXT("'"), TEXT("?x"), TEXT("/.")};
    const struct loom_slice values[] = {TEXT(""), BINARY_VALUE, long_text(), TEXT("1")};
    uint64_t version = first_version();
    char text[ID_BYTES], longer[2 * ID_BYTES];

    if (!claim_id(worker, text)) return;
    const struct loom_slice id = slice_of_text(text), last = values[COUNT(values) - 1];

    for (size_t i = 0; i < COUNT(values); i++)
        store_newer(worker, id, values[i], ++version, i < COUNT(values) - 1);
    for (size_t i = 0; i < COUNT(suffixes); i++) {
        memcpy(stpcpy(longer, text), suffixes[i].data, suffixes[i].len + 1);
        const struct loom_slice other = slice_of(longer, id.len + suffixes[i].len);

        if (!store_newer(worker, other, id, ++version, true)) continue;
        expect_row(worker, id, last, "a write to a longer id changed this row");
        delete_one_row(worker, other, ++version);
    }
    delete_one_row(worker, id, ++version);
}

static char raced_id[ID_BYTES];
static uint64_t raced_version;

static void store_racing(struct checked_worker *worker, uint32_t index)
{
    store_one_row(worker, slice_of_text(raced_id), digits[index], raced_version + index, false);
}

static void store_out_of_order(struct checked_worker *worker)
{
    const uint64_t version = first_version();

    if (!claim_id(worker, raced_id)) return;
    const struct loom_slice id = slice_of_text(raced_id);

    store_newer(worker, id, digits[2], version + 2, false);
    store_older(worker, id, digits[1], version + 1, digits[2],
                "an older version overwrote a newer one");
    store_older(worker, id, digits[2], version + 2, digits[2], "a repeated write changed the row");
    if (checked_source_deletes()) {
        store_older(worker, id, no_value, version, digits[2],
                    "an older deletion removed a newer version");
        delete_one_row(worker, id, version + 3);
        store_older(worker, id, digits[2], version + 2, no_value,
                    "an older version restored a deleted row: keep the version of a deletion");
    }
    for (uint32_t i = 1; i <= STORE_ROUNDS; i++) {
        raced_version = version + i * WORKERS;
        checked_source_in_parallel(WORKERS, store_racing);
        expect_row(worker, id, digits[WORKERS - 1],
                   "an older version won against a concurrent write: compare and write atomically");
    }
    delete_one_row(worker, id, raced_version + WORKERS);
}

/* These versions have the wrong order if they are compared as text, in 32 bits or as doubles. The
 * row is not deleted, so that claim_id() avoids it in later runs. */
static void store_large_versions(struct checked_worker *worker)
{
    static const uint64_t versions[] = {
        999999999999999999u,         1000000000000000000u, (1ull << 62) - 1, 1ull << 62,
        (1ull << 62) + (1ull << 32), INT64_MAX - 1,        INT64_MAX};
    char text[ID_BYTES];

    if (!claim_id(worker, text)) return;
    for (size_t i = 0; i < COUNT(versions); i++) {
        store_newer(worker, slice_of_text(text), digits[i % 2], versions[i], false);
        store_older(worker, slice_of_text(text), digits[2], versions[i] - 1, digits[i % 2],
                    "an older version overwrote a newer one: compare all 63 bits");
    }
    error_set(&remark, 0, "the row %s remains, because no version can replace it", text);
}

/* A timeout of 1 ms ends most calls while their request is on its way. */
static void store_hastily(struct checked_worker *worker)
{
    const uint64_t version = first_version();
    char text[ID_BYTES];

    if (!claim_id(worker, text)) return;
    const struct loom_slice id = slice_of_text(text);

    store_newer(worker, id, digits[CHECKED_ATTEMPTS], version, false);
    for (uint32_t i = 0; i < CHECKED_ATTEMPTS; i++) {
        struct checked_row write = {id, digits[i], .version = version + 1 + i};

        checked_source_call(worker, &write, 1, 1);
        if (write.outcome != ROW_STORED) usleep(WAIT_MS * 1000);
        const struct checked_row load = load_one_row(worker, id);

        compare_outcome(&write, &load);
    }
    delete_one_row(worker, id, version + 1 + CHECKED_ATTEMPTS);
}

/* A slow database may fail rows at the timeout. One value is binary, so that a database for text
 * rejects a row in the middle of the batch. */
static void store_large_batch(struct checked_worker *worker)
{
    static struct checked_row writes[CHECKED_ROWS_MAX];
    const uint64_t version = first_version();
    uint32_t n = 0, n_stored = 0;

    load_many(worker, draw_number());
    for (const struct checked_row *row = many_rows; row < many_rows + CHECKED_ROWS_MAX; row++)
        if (row->outcome == ROW_ABSENT)
            writes[n++] = (struct checked_row){row->id, row->id, .version = version};
    if (n == 0) {
        conformance_fault("cannot find unused ids for a test: %s", many_rows->message);
        return;
    }
    writes[n / 2].value = (struct loom_slice)BINARY_VALUE;
    uint64_t began_ns = clock_monotonic_ns();

    checked_source_call(worker, writes, n, CHECKED_TIMEOUT_MS);
    bool had_time = elapsed_ms(began_ns) < CHECKED_TIMEOUT_MS / 2;

    for (uint32_t i = 0; i < n; i++) many_rows[i].id = writes[i].id;
    checked_source_call(worker, many_rows, n, CHECKED_TIMEOUT_MS);
    for (uint32_t i = 0; i < n; i++) {
        compare_outcome(&writes[i], &many_rows[i]);
        if (i != n / 2 && writes[i].outcome >= ROW_REJECTED && had_time)
            conformance_fault("store() failed for the index %u of %u rows: %s", i, n,
                              writes[i].message);
        if (writes[i].outcome == ROW_STORED || many_rows[i].outcome == ROW_FOUND)
            writes[n_stored++] = (struct checked_row){writes[i].id, .version = version + 1};
    }
    error_set(&remark, 0, "%sstored %u of %u rows in time", n_stored == 0 ? CONFORMANCE_SKIP : "",
              n_stored, n);
    if (n_stored == 0 || !checked_source_deletes()) return;
    checked_source_call(worker, writes, n_stored, CHECKED_TIMEOUT_MS);
    for (uint32_t i = 0; i < n_stored; i++)
        if (writes[i].outcome != ROW_STORED) delete_one_row(worker, writes[i].id, version + 2);
}

/* The first change must arrive without a heartbeat. The last one is a deletion. */
static void store_and_listen(struct checked_worker *worker)
{
    uint64_t version = first_version();
    char text[ID_BYTES];

    if (!subscribe_to_changes(worker) || !claim_id(worker, text)) return;
    const struct loom_slice id = slice_of_text(text);
    bool is_reported = false;

    store_one_row(worker, id, digits[0], version, false);
    for (uint64_t began_ns = clock_monotonic_ns();
         !is_reported && elapsed_ms(began_ns) < CHECKED_TIMEOUT_MS;)
        is_reported = listen_for_id(worker, id, false);
    if (!is_reported)
        conformance_fault("listen() did not report the new row \"%s\" while it waited for changes. "
                          "If the database needs a trigger, a heartbeat must fail without it",
                          text);
    for (uint32_t i = 1; i < STORE_ROUNDS + checked_source_deletes(); i++) {
        store_one_row(worker, id, i < STORE_ROUNDS ? digits[i % 2] : no_value, ++version, false);
        if (!listen_for_id(worker, id, true))
            conformance_fault(
                "a heartbeat returned before it had reported the %s of the row \"%s\"",
                i < STORE_ROUNDS ? "update" : "deletion", text);
    }
}

static int try_round_trip(const struct subject *s, struct error *error)
{
    return checked_source_run(s, CHECKED_STORES, store_and_load, error);
}

static int try_versions(const struct subject *s, struct error *error)
{
    return checked_source_run(s, CHECKED_STORES, store_out_of_order, error);
}

static int try_large_versions(const struct subject *s, struct error *error)
{
    return run_with_remark(s, CHECKED_STORES, store_large_versions, error);
}

static int try_store_timeout(const struct subject *s, struct error *error)
{
    return checked_source_run(s, CHECKED_STORES, store_hastily, error);
}

static int try_large_store(const struct subject *s, struct error *error)
{
    return run_with_remark(s, CHECKED_STORES, store_large_batch, error);
}

static int try_changes(const struct subject *s, struct error *error)
{
    return run_with_remark(s, CHECKED_STORES, store_and_listen, error);
}

const struct conformance_check source_write_checks[] = {
    {"loads the values that it has stored", try_round_trip, false},
    {"keeps the newest version of a row", try_versions, false},
    {"compares large versions exactly", try_large_versions, false},
    {"reports the outcome of a write that times out", try_store_timeout, false},
    {"stores a large batch", try_large_store, false},
    {"reports the rows that have changed", try_changes, false},
    {0},
};
