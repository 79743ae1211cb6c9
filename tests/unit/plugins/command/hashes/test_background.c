/* These tests cover the removal of expired hash fields by periodic maintenance. */
#include "core/store/element_expiry.h"
#include "core/store/sample.h"
#include "tests/unit/core/command/types_kit.h"

static char events[512];

static void record_event(void *arg, const struct key_event *event)
{
    size_t bytes = strlen(events);

    (void)arg;
    snprintf(events + bytes, sizeof events - bytes, "%s %.*s;", event->name, (int)event->key.len, event->key.data);
}

static void open_store(void)
{
    fixture_open(&f, &(struct fixture_setup){.types = true, .n_partitions = 1});
    store_observers(f.store)->event = record_event;
}

TestSuite(field_expiry, .init = open_store, .fini = types_close);

static struct partition *partition(void) { return store_partition(f.store, 0); }
static uint64_t n_expired(void) { return partition()->stats.expired_elements; }

/* pass() advances the clock and runs maintenance until it has no backlog. It returns the events. */
static const char *pass(uint64_t ms)
{
    events[0] = '\0';
    f.now_ms += ms;
    store_enable_events(f.store, UINT32_MAX);
    do store_tick(f.store, 0, f.now_ms, 1000);
    while (partition()->expire_behind);
    store_enable_events(f.store, 0);
    return events;
}

/* clang-format off */
Test(field_expiry, publishes_events_and_counts_fields)
{
    STEPS({"HSETEX all PX 5 FIELDS 1 a 1", ":1"}, {"HSETEX all PX 9 FIELDS 2 b 1 c 1", ":1"},
          {"HSET some a 1 b 2", ":2"}, {"HPEXPIRE some 7 FIELDS 1 a", "*1 :1"});
    cr_expect_str_eq(pass(4), "");
    cr_expect_str_eq(pass(1), "hexpired all;");
    cr_expect_str_eq(pass(2), "hexpired some;");
    cr_expect_str_eq(pass(2), "hexpired all;del all;");
    cr_expect_eq(n_expired(), 4);
    cr_expect_eq(partition()->stats.expired, 0);
    STEPS({"DBSIZE", ":1"}, {"HKEYS some", "*1 b"});
}

Test(field_expiry, commands_count_the_fields_that_they_remove)
{
    types_repeat("HSETEX k PX 5 FIELDS 1 f", 50, " 7");
    STEPS({"HSET k a 1 b 1 c 1", ":3"}, {"HPEXPIREAT k 1 FIELDS 2 a x", "*2 :2 :-2"},
          {"HGETEX k PX 0 FIELDS 2 b x", "*2 1 $-1"}, {"HSETEX k PXAT 1 FIELDS 1 y 1", ":1"});
    cr_expect_eq(n_expired(), 3);
    f.now_ms += 5;
    STEPS({"HSET k f9 1", ":1"}, {"HDEL k c f9", ":2"}, {"DBSIZE", ":0"});
    cr_expect_eq(n_expired(), 53);
}

Test(field_expiry, is_not_the_ttl_of_the_key)
{
    STEPS({"HSETEX k PX 9 FIELDS 1 a 1", ":1"}, {"COPY k early", ":1"}, {"RENAME k late", "+OK"},
          {"PERSIST late", ":0"});
    cr_expect_eq(partition()->stats.n_expiring, 0);
    STEPS({"PEXPIRE early 5", ":1"}, {"PEXPIRE late 20", ":1"}, {"PTTL late", ":20"});
    cr_expect_eq(partition()->stats.n_expiring, 2);
    cr_expect_str_eq(pass(5), "expired early;");
    STEPS({"PERSIST late", ":1"});
    cr_expect_eq(partition()->stats.n_expiring, 0);
    cr_expect_str_eq(pass(4), "hexpired late;del late;");
}

Test(field_expiry, follows_the_value_to_other_keys)
{
    STEPS({"HSET k a 1 b 1", ":2"}, {"HPEXPIRE k 5 FIELDS 1 a", "*1 :1"}, {"COPY k kept", ":1"},
          {"COPY k string", ":1"}, {"COPY k deleted", ":1"}, {"COPY k later", ":1"}, {"RENAME k moved", "+OK"},
          {"MOVE moved 3", ":1"}, {"SWAPDB 3 4", "+OK"}, {"HPERSIST kept FIELDS 1 a", "*1 :1"},
          {"SET string 1", "+OK"}, {"DEL deleted", ":1"}, {"HPEXPIRE later 6 FIELDS 1 a", "*1 :1"});
    cr_expect_str_eq(pass(5), "hexpired moved;");
    cr_expect_str_eq(pass(1), "hexpired later;");
    cr_expect_eq(partition()->timers.by_key.n, 0);
    STEPS({"HLEN kept", ":2"}, {"HPEXPIRE kept 5 FIELDS 1 a", "*1 :1"}, {"FLUSHALL", "+OK"});
    cr_expect_eq(partition()->timers.by_key.n, 0);
}

Test(field_expiry, aborts_a_transaction)
{
    STEPS({"HSET k a 1 b 1", ":2"}, {"HPEXPIRE k 5 FIELDS 1 a", "*1 :1"}, {"WATCH k", "+OK"});
    pass(4);
    STEPS({"MULTI", "+OK"}, {"EXEC", "*0"}, {"WATCH k", "+OK"});
    pass(1);
    STEPS({"MULTI", "+OK"}, {"EXEC", "*-1"});
}

Test(field_expiry, a_large_hash_takes_bounded_steps_and_returns_its_memory)
{
    STEPS({"HSET large a 1", ":1"}, {"HSET small a 1 b 1", ":2"}, {"HPEXPIRE small 6 FIELDS 1 a", "*1 :1"});
    uint64_t before = store_used_bytes(f.store);

    types_repeat("HSETEX large PX 5 FIELDS 1 f", 5000, " value");
    f.now_ms += 7;
    store_tick(f.store, 0, f.now_ms, 0);
    cr_expect_eq(n_expired(), 0, "expiry is paused");
    store_tick(f.store, 0, f.now_ms, 1);
    cr_expect_eq(n_expired(), ELEMENT_EXPIRY_STEP);
    store_tick(f.store, 0, f.now_ms, 1);
    cr_expect_eq(n_expired() % ELEMENT_EXPIRY_STEP, 1, "the small hash does not wait for the large one");
    pass(0);
    cr_expect_eq(n_expired(), 5001);
    cr_expect_lt(store_used_bytes(f.store), before + 4096);
}
/* clang-format on */

Test(field_expiry, many_hashes_expire_in_order)
{
    char line[64];

    for (int i = 0; i < 500; i++) {
        snprintf(line, sizeof line, "HSETEX k%d PX %d FIELDS 1 a 1", i * 7 % 500, i * 7 % 500 + 1);
        cr_assert_str_eq(types_say(line), ":1");
    }
    types_repeat("DEL k", 50, "0");
    for (int i = 0; i < 500; i++) {
        snprintf(line, sizeof line, "hexpired k%d;del k%d;", i, i);
        cr_assert_str_eq(pass(1), i % 10 == 0 && i > 0 ? "" : line);
    }
}

Test(field_expiry, recovers_from_any_failed_allocation)
{
    for (uint64_t k = 1, n_allocations = 1; k <= n_allocations; k++) {
        STEPS({"FLUSHALL", "+OK"}, {"HSET k a 1 b 1", ":2"});
        uint64_t expected = n_expired();

        mem_fail_at(k);
        if (!fixture_refused(&f, "HPEXPIRE k 5 FIELDS 1 a")) expected += 2 - fixture_refused(&f, "COPY k shared");
        pass(5);
        n_allocations = mem_count();
        mem_fail_at(0);
        pass(ELEMENT_EXPIRY_RETRY_MS);
        cr_assert_eq(n_expired(), expected, "allocation %d", (int)k);
    }
}

/* restore_chunk() sends one chunk (plugins/command/common/encode.c) of the hash k with LOOM.RESTORE. */
static void restore_chunk(const char *chunk, size_t bytes, const char *option)
{
    static const char head[] = RDB_PLUGIN_HEAD "\4hash\5\12\1\1\0\0\0\0\0\0\0\0\5";
    char at[128] = "";

    memcpy(at, head, sizeof head);
    at[sizeof head - 1] = (char)bytes;
    memcpy(at + sizeof head, chunk, bytes);
    struct loom_slice argv[] = {{"LOOM.RESTORE", 12},
                                {"k", 1},
                                {"0", 1},
                                {at, rdb_seal(at, sizeof head + bytes + 1, 0)},
                                {option, strlen(option)}};

    cr_assert_str_eq(fixture_run(&f, 5, argv, NULL), "+OK\r\n");
}
#define RESTORE_CHUNK(chunk, option) restore_chunk(chunk, sizeof chunk - 1, option)

/* In these chunks, the fields a and b have the orders 1 and 2, and a has expired at the time 1. */
#define VALUES_CHUNK "\0\1\1\1ax\1\1\1by"
#define QUEUE_CHUNK "\1\1\1\0a"
#define TIMES_CHUNK "\2\1\1\10a\1\0\0\0\0\0\0\0"

Test(field_expiry, waits_for_the_last_part_of_a_restored_hash)
{
    RESTORE_CHUNK(VALUES_CHUNK, "REPLACE");
    RESTORE_CHUNK(QUEUE_CHUNK, "APPEND");
    cr_expect_str_eq(pass(1), "");
    STEPS({"HKEYS k", "*2 a b"});
    RESTORE_CHUNK(TIMES_CHUNK, "APPEND");
    STEPS({"HKEYS k", "*1 b"});
}

Test(field_expiry, survives_sequences_that_disagree)
{
    RESTORE_CHUNK(VALUES_CHUNK, "REPLACE");
    RESTORE_CHUNK("\1\1\1\0a\0\1\0b\0\1\0c", "APPEND");
    STEPS({"HLEN k", ":2"}, {"HRANDFIELD k 5", "*2 a b"});
    RESTORE_CHUNK(VALUES_CHUNK, "REPLACE");
    RESTORE_CHUNK(QUEUE_CHUNK, "APPEND");
    RESTORE_CHUNK("\2\1\1\0c", "APPEND");
    STEPS({"HKEYS k", "*2 a b"});
}

static void count_sample(void *arg, const struct sample *sample, bool is_random)
{
    uint32_t *n_by_kind = arg;

    n_by_kind[sample->kind] += !is_random;
}

Test(field_expiry, expire_on_a_hash_that_ends_writes_only_the_ttl)
{
    uint32_t n_by_kind[SAMPLE_CLEAR + 1] = {0};
    const struct sampler sampler = {count_sample, n_by_kind};

    FIXTURE_STEPS(&f, {"HSETEX k EX 100 FIELDS 1 a 1", INT("1")});
    store_set_sampler(f.store, &sampler, UINT64_MAX, 0);
    FIXTURE_STEPS(&f, {"EXPIRE k 50", INT("1")}, {"TTL k", INT("50")});
    store_set_sampler(f.store, &sampler, 0, 0);
    cr_expect(n_by_kind[SAMPLE_SET_TTL] == 1 && n_by_kind[SAMPLE_WRITE] == 0);
}
