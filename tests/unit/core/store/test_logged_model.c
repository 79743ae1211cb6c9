/* This file compares a logged store with a model while proposals are in flight. Its contents and totals must match the
 * log exactly, regardless of reads, claimed or restored victims, and failures. The same log is then applied to a second
 * store with different reads and a different policy. */
#include <criterion/criterion.h>
#include <criterion/parameterized.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/random.h"
#include "core/store/logged.h"
#include "core/store/store_private.h"
#include "tests/kit/store_kit.h"

#define DBS 3
#define KEYS 250 /* per database */
#define PARTITIONS 4
#define STEPS 6000
#define IN_FLIGHT_MAX 40
#define INDEX_MAX 16384  /* it grows by itself; who writes next pays */
#define TOLERANCE 131072 /* the same, and a blob may have some room to grow */

enum kind { PUT, EDIT, EXPIRE, DELETE, CLEAR, SWAP, NAMED_EXPIRED, VICTIMS_ONLY };

struct name {
    uint8_t db;
    uint32_t key;
};

/* One log entry: victims first, then what a client (or housekeeping) wanted. */
struct change {
    enum kind kind;
    struct name name;
    uint32_t bytes, seed;
    uint64_t expires_ms, stamp_ms;
    int other_db; /* SWAP: with this; CLEAR: this, or all (< 0) */
    bool keep_expiry;
    uint32_t n_names;
    struct name *names; /* NAMED_EXPIRED: expired ones; else victims */
    struct logged_reservation reservation;
};

struct model_key {
    bool present;
    uint32_t seed, bytes;
    uint64_t expires_ms;
};

struct run {
    struct store *store;
    struct random random;
    uint64_t now_ms, stamp_ms; /* the newest that was applied */
    struct model_key keys[DBS][KEYS];
    struct change *log; /* [0, n_applied) applied, [n_applied, n) in flight; failed ones are taken out */
    uint32_t n_applied, n, capacity;
    uint64_t n_present, n_expiring;
    uint64_t n_victims, n_refused, n_failed, n_expired;
    char *buffer;
};

/* ---- values ---------------------------------------------------------------------------------- */

static void fill(char *at, uint64_t bytes, uint32_t seed)
{
    for (uint64_t i = 0; i < bytes; i++) at[i] = (char)(seed + (i >> 3) * (seed | 1));
}

static uint32_t some_bytes(struct random *random)
{
    uint64_t dice = random_below(random, 100);

    if (dice < 60) return 1 + (uint32_t)random_below(random, 200);
    if (dice < 96) return 1 + (uint32_t)random_below(random, 4000);
    return 16000 + (uint32_t)random_below(random, 9000);
}

static void make(const struct store *store, struct name name, char text[32], struct store_key *ret)
{
    int n = snprintf(text, 32, "key:%u", name.key);

    store_key_make(store, slice_of(text, (size_t)n), name.db, ret);
}

static bool holds(struct partition *p, loom_entry *e, const struct model_key *m, char *buffer)
{
    struct value_view view;

    if (loom_entry_expires_ms(e) != m->expires_ms || value_read(p, e, &view) != 0) return false;
    fill(buffer, m->bytes, m->seed);
    bool same = view.bytes == m->bytes && memcmp(view.at, buffer, m->bytes) == 0;

    value_release(&view);
    return same;
}

/* ---- applying: to a store -------------------------------------------------------------------- */

static void apply_key(struct store *store, const struct change *c, char *buffer)
{
    struct store_key key;
    char text[32], *at;

    make(store, c->name, text, &key);
    partition_apply(key.partition, c->stamp_ms);
    loom_entry *e = partition_find(&key, STORE_WRITE);
    struct store_put put = {
        .value = slice_of(buffer, c->bytes), .expires_ms = c->expires_ms, .keep_expiry = c->keep_expiry, .old = e};

    fill(buffer, c->bytes, c->seed);
    switch (c->kind) {
    case PUT: cr_assert_eq(partition_put(&key, &put, NULL), 0); break;
    case EDIT:
        cr_assert_eq(partition_edit(&key, e, c->bytes, &at), 0);
        memcpy(at, buffer, c->bytes);
        break;
    case EXPIRE:
        if (e != NULL) cr_assert_eq(partition_expire(&key, e, c->expires_ms, NULL), 0);
        break;
    default:
        if (e != NULL) partition_remove(&key, e);
        break;
    }
    partition_unlock(key.partition);
}

/* by_name - evict or expire; was it removed? */
static bool by_name(struct store *store, struct name name, uint64_t stamp_ms, bool expired)
{
    struct store_key key;
    char text[32];

    make(store, name, text, &key);
    partition_apply(key.partition, stamp_ms);
    bool removed = expired ? logged_expire(&key) : logged_evict(&key);

    partition_unlock(key.partition);
    return removed;
}

static void apply_all(struct store *store, const struct change *c)
{
    struct partition_set all = {{0}};

    partition_set_all(&all, store);
    partition_set_apply(&all, store, c->stamp_ms);
    if (c->kind == SWAP) store_swap_dbs(store, c->name.db, (uint8_t)c->other_db);
    for (uint32_t i = 0; i < PARTITIONS && c->kind == CLEAR; i++)
        partition_clear(store_partition(store, i), c->other_db < 0 ? -1 : store_db(store, (uint8_t)c->other_db));
    partition_set_unlock(&all, store);
}

static void apply(struct store *store, const struct change *c, char *buffer)
{
    if (c->kind <= DELETE) apply_key(store, c, buffer);
    else if (c->kind <= SWAP) apply_all(store, c);
}

/* ---- applying: to the model ------------------------------------------------------------------ */

static void gone(struct run *run, struct model_key *m)
{
    if (!m->present) return;
    run->n_present--;
    run->n_expiring -= m->expires_ms != 0;
    *m = (struct model_key){0};
}

static bool expired(const struct model_key *m, uint64_t now_ms)
{
    return m->present && m->expires_ms != 0 && m->expires_ms <= now_ms;
}

static void model_key(struct run *run, const struct change *c)
{
    struct model_key *m = &run->keys[c->name.db][c->name.key], next = *m;

    if (expired(m, c->stamp_ms)) gone(run, m);
    next = *m;
    if (c->kind == DELETE || (c->kind == EXPIRE && !m->present)) {
        gone(run, m);
        return;
    }
    if (c->kind != EXPIRE) {
        next.bytes = c->bytes;
        next.seed = c->seed;
    }
    if (c->kind == EXPIRE || (c->kind == PUT && !(c->keep_expiry && m->present))) next.expires_ms = c->expires_ms;
    gone(run, m);
    next.present = true;
    *m = next;
    run->n_present++;
    run->n_expiring += m->expires_ms != 0;
}

static void model_apply(struct run *run, const struct change *c)
{
    if (c->kind <= DELETE) model_key(run, c);
    if (c->kind == SWAP) {
        struct model_key was[KEYS];

        memcpy(was, run->keys[c->name.db], sizeof was);
        memcpy(run->keys[c->name.db], run->keys[c->other_db], sizeof was);
        memcpy(run->keys[c->other_db], was, sizeof was);
    }
    for (int db = 0; db < DBS && c->kind == CLEAR; db++)
        for (int i = 0; i < KEYS && (c->other_db < 0 || c->other_db == db); i++) gone(run, &run->keys[db][i]);
}

static void apply_next(struct run *run)
{
    struct change *c = &run->log[run->n_applied++];
    bool by_expiry = c->kind == NAMED_EXPIRED;

    for (uint32_t i = 0; i < c->n_names; i++) {
        struct model_key *m = &run->keys[c->names[i].db][c->names[i].key];
        bool there = by_expiry ? expired(m, c->stamp_ms) : m->present;

        cr_assert_eq(by_name(run->store, c->names[i], c->stamp_ms, by_expiry), there);
        if (there) gone(run, m);
        run->n_expired += by_expiry && there;
    }
    apply(run->store, c, run->buffer);
    model_apply(run, c);
    run->stamp_ms = c->stamp_ms;
    logged_settled(run->store, &c->reservation);
}

/* ---- proposing ------------------------------------------------------------------------------- */

static void named(void *arg, const struct loom_key *key)
{
    struct change *c = arg;
    char text[32] = {0};

    cr_assert_lt(key->bytes, sizeof text);
    memcpy(text, key->at, key->bytes);
    c->names = realloc(c->names, (c->n_names + 1) * sizeof *c->names);
    c->names[c->n_names++] = (struct name){key->db, (uint32_t)atoi(text + 4)};
}

static void push(struct run *run, const struct change *c)
{
    if (run->n == run->capacity) {
        run->capacity = run->capacity ? 2 * run->capacity : 1024;
        run->log = realloc(run->log, run->capacity * sizeof *run->log);
    }
    run->log[run->n++] = *c;
}

/* settle - what the poor have overdrawn becomes a proposal of its own. */
static bool settle(struct run *run)
{
    struct change c = {.kind = VICTIMS_ONLY, .stamp_ms = run->now_ms};

    if (logged_rebalance(run->store, 0, PARTITIONS, &c.reservation, named, &c, run->now_ms) == NULL) {
        cr_assert_eq(c.n_names, 0);
        return false;
    }
    cr_assert(c.n_names > 0 && c.n_names == (uint32_t)c.reservation.claimed_items);
    run->n_victims += c.n_names;
    push(run, &c);
    return true;
}

static struct change draw_change(struct run *run)
{
    struct random *random = &run->random;
    uint64_t dice = random_below(random, 1000);
    struct change c = {.stamp_ms = run->now_ms, .bytes = some_bytes(random)};

    c.name = (struct name){(uint8_t)random_below(random, DBS), (uint32_t)random_below(random, KEYS)};
    c.seed = (uint32_t)random_next(random);
    c.kind = dice < 600 ? PUT : dice < 700 ? EDIT : dice < 800 ? EXPIRE : DELETE;
    if (dice >= 997) c.kind = dice == 997 ? CLEAR : SWAP;
    c.other_db = (int)random_below(random, DBS);
    if (c.kind == CLEAR && random_below(random, 2)) c.other_db = -1;
    c.keep_expiry = random_below(random, 2);
    if (random_below(random, 3) == 0) c.expires_ms = run->now_ms + 1 + random_below(random, 3000);
    return c;
}

static void propose(struct run *run)
{
    struct change c = draw_change(run);
    struct store_key key;
    char text[32];

    make(run->store, c.name, text, &key);
    if (c.kind == PUT || c.kind == EDIT) {
        /* Eight more: it may keep an expiry. */
        int64_t bytes = logged_growth(run->store, key.key.bytes + 8, c.bytes);
        int rc = logged_reserve(key.partition, bytes, 1, &c.reservation, named, &c, run->now_ms);

        cr_assert_eq(c.n_names, (uint32_t)c.reservation.claimed_items);
        run->n_victims += c.n_names;
        if (rc != 0) {
            cr_assert_eq(rc, LOOM_E_NOSPACE);
            cr_assert(c.n_names == 0 && c.reservation.bytes == 0 && c.reservation.items == 0);
            run->n_refused++;
            return;
        }
    }
    push(run, &c);
    while (settle(run)) {
    }
}

static void propose_expired(struct run *run)
{
    struct change c = {.kind = NAMED_EXPIRED, .stamp_ms = run->now_ms};
    uint32_t i = (uint32_t)random_below(&run->random, PARTITIONS);
    uint32_t n = logged_expired(run->store, i, run->now_ms, 1000, named, &c);

    cr_assert_eq(n, c.n_names);
    if (n > 0) push(run, &c);
}

/* fail - nobody will ever hear of what is in flight: another node leads. */
static void fail(struct run *run)
{
    while (run->n > run->n_applied) {
        struct change *c = &run->log[--run->n];

        for (uint32_t i = 0; i < c->n_names && c->kind != NAMED_EXPIRED; i++) {
            struct store_key key;
            char text[32];

            make(run->store, c->names[i], text, &key);
            logged_restore(&key, run->now_ms);
        }
        logged_settled(run->store, &c->reservation);
        free(c->names);
        run->n_failed++;
    }
}

/* ---- looking --------------------------------------------------------------------------------- */

/* read_some - by any clock: time never runs behind the newest stamp, and nothing changes. */
static void read_some(struct run *run)
{
    static const enum store_lookup_mode looks[] = {STORE_READ, STORE_PEEK, STORE_WRITE};
    struct name name = {(uint8_t)random_below(&run->random, DBS), (uint32_t)random_below(&run->random, KEYS)};
    const struct model_key *m = &run->keys[name.db][name.key];
    struct store_key key;
    char text[32];

    make(run->store, name, text, &key);
    uint64_t by_ms = run->now_ms + random_below(&run->random, 8000) - 4000;

    partition_lock(key.partition, by_ms);
    uint64_t newest_ms = key.partition->timestamp_ms > by_ms ? key.partition->timestamp_ms : by_ms;
    loom_entry *e = partition_find(&key, looks[random_below(&run->random, 3)]);

    cr_assert_eq(e != NULL, m->present && !expired(m, newest_ms));
    if (e != NULL) cr_assert(holds(key.partition, e, m, run->buffer));
    partition_unlock(key.partition);
}

static void check(struct run *run)
{
    const struct store *store = run->store;
    struct partition_stats sum;
    struct logged_reservation flying = {0};
    int64_t owed_bytes, owed_items;

    for (uint32_t i = run->n_applied; i < run->n; i++) {
        flying.bytes += run->log[i].reservation.bytes;
        flying.items += run->log[i].reservation.items;
        flying.claimed_bytes += run->log[i].reservation.claimed_bytes;
        flying.claimed_items += run->log[i].reservation.claimed_items;
    }
    cr_assert(store_kit_verify(run->store));
    cr_assert_eq(store->in_flight_bytes.reserved, flying.bytes);
    cr_assert_eq(store->in_flight_items.reserved, flying.items);
    cr_assert_eq(store->in_flight_bytes.claimed, flying.claimed_bytes);
    cr_assert_eq(store->in_flight_items.claimed, flying.claimed_items);
    store_stats(store, &sum);
    cr_assert_eq(sum.n_items, run->n_present, "%lu items, the log says %lu", (unsigned long)sum.n_items,
                 (unsigned long)run->n_present);
    cr_assert_eq(sum.n_expiring, run->n_expiring);
    owed_bytes = (int64_t)sum.used_bytes - store->max_memory - flying.claimed_bytes;
    owed_items = (int64_t)sum.n_items - store->max_items - flying.claimed_items;
    if (store->max_memory != 0) cr_assert_leq(owed_bytes, TOLERANCE);
    if (store->max_items != 0) cr_assert_leq(owed_items, IN_FLIGHT_MAX);
}

static void check_values(struct run *run, struct store *store)
{
    for (uint8_t db = 0; db < DBS; db++) {
        for (uint32_t i = 0; i < KEYS; i++) {
            const struct model_key *m = &run->keys[db][i];
            struct store_key key;
            char text[32];

            make(store, (struct name){db, i}, text, &key);
            partition_lock(key.partition, 0);
            loom_entry *e = key_index_find(&key.partition->keys, &key.key);

            cr_assert_eq(e != NULL, m->present, "key %u of %u", i, db);
            if (e != NULL) cr_assert(holds(key.partition, e, m, run->buffer));
            partition_unlock(key.partition);
        }
    }
}

/* drain - until nothing is in flight and nothing is owed: every claim is over. */
static void drain(struct run *run)
{
    do
        while (run->n_applied < run->n) apply_next(run);
    while (settle(run));
    check(run);
    check_values(run, run->store);
    const struct store *store = run->store;

    cr_assert_eq(store->in_flight_bytes.reserved, 0);
    cr_assert_eq(store->in_flight_bytes.claimed, 0);
    cr_assert_eq(store->in_flight_items.reserved, 0);
    cr_assert_eq(store->in_flight_items.claimed, 0);
    for (uint32_t i = 0; i < PARTITIONS; i++) cr_assert_eq(store->partitions[i].claimed_items, 0);
    if (store->max_items != 0) cr_assert_leq((int64_t)run->n_present, store->max_items);
    if (store->max_memory != 0) cr_assert_leq((int64_t)store_used_bytes(store), store->max_memory + INDEX_MAX);
}

/* ---- the run --------------------------------------------------------------------------------- */

static struct store *open_logged(const char *policy, uint64_t max_memory, uint64_t max_items)
{
    struct store_settings settings = {
        .n_partitions = PARTITIONS, .inline_max = 16384, .max_memory = max_memory, .max_items = max_items};
    struct store *store = store_kit_open(policy, &settings, NULL);

    cr_assert_not_null(store);
    store_set_logged(store);
    cr_assert(store_logged(store));
    return store;
}

static void step(struct run *run)
{
    uint64_t dice = random_below(&run->random, 1000);

    if (random_below(&run->random, 4) == 0) run->now_ms += random_below(&run->random, 20);
    if (dice < 200) read_some(run);
    else if (dice < 600) propose(run);
    else if (dice < 630) propose_expired(run);
    else if (dice < 632) fail(run);
    else if (run->n_applied < run->n) apply_next(run);
    while (run->n - run->n_applied > IN_FLIGHT_MAX) apply_next(run);
    if (dice % 50 == 0) {
        store_tick(run->store, (uint32_t)(dice / 50) % PARTITIONS, run->now_ms + 4000, 1000);
        store_rebalance(run->store, run->now_ms);
    }
    check(run);
}

/* replay - the same log, elsewhere: no claims, other reads, another clock. */
static void replay(struct run *run, const char *policy)
{
    struct store *other = open_logged(policy, (uint64_t)run->store->max_memory, (uint64_t)run->store->max_items);
    struct partition_stats ours, theirs;

    for (uint32_t i = 0; i < run->n; i++) {
        struct change *c = &run->log[i];
        struct name name = {(uint8_t)random_below(&run->random, DBS), (uint32_t)random_below(&run->random, KEYS)};
        struct store_key key;
        char text[32];

        for (uint32_t k = 0; k < c->n_names; k++) by_name(other, c->names[k], c->stamp_ms, c->kind == NAMED_EXPIRED);
        apply(other, c, run->buffer);
        make(other, name, text, &key);
        partition_lock(key.partition, i % 3 ? 1 : UINT64_MAX / 2);
        partition_find(&key, STORE_READ);
        partition_unlock(key.partition);
    }
    cr_assert(store_kit_verify(other));
    check_values(run, other);
    store_stats(run->store, &ours);
    store_stats(other, &theirs);
    cr_assert_eq(ours.n_items, theirs.n_items);
    cr_assert_eq(ours.n_expiring, theirs.n_expiring);
    cr_assert_eq(ours.evictions, theirs.evictions);
    cr_assert_eq(ours.expired, theirs.expired);
    cr_assert_eq(ours.deletes, theirs.deletes);
    cr_assert_eq(ours.inserts, theirs.inserts);
    store_close(other);
}

static void run_model(const char *policy, uint64_t max_memory, uint64_t max_items)
{
    struct run *run = calloc(1, sizeof *run);
    bool evicts = strcmp(policy, "none") != 0, limited = max_memory != 0 || max_items != 0;

    run->store = open_logged(policy, max_memory, max_items);
    run->buffer = malloc(1 << 16);
    run->now_ms = 1000000;
    random_seed(&run->random, 42 + max_memory + max_items);
    for (int n = 1; n <= STEPS; n++) {
        step(run);
        if (n % 1500 == 0) drain(run);
    }
    cr_assert_gt(run->n_expired, 0);
    cr_assert_gt(run->n_failed, 0);
    cr_assert_eq(run->n_victims > 0, limited && evicts);
    cr_assert_eq(run->n_refused > 0, limited && !evicts);
    replay(run, evicts ? "lru" : "sieve");
    while (run->n > 0) free(run->log[--run->n].names);
    free(run->log);
    store_close(run->store);
    free(run->buffer);
    free(run);
}

static struct criterion_test_params policies(void)
{
    static char names[16][16];
    size_t n = 0;

    for (; store_kit_policies[n] != NULL; n++) snprintf(names[n], 16, "%s", store_kit_policies[n]);
    return cr_make_param_array(char[16], names, n);
}

ParameterizedTestParameters(logged_model, unlimited) { return policies(); }
ParameterizedTest(char name[16], logged_model, unlimited) { run_model(name, 0, 0); }

ParameterizedTestParameters(logged_model, memory_limit) { return policies(); }
ParameterizedTest(char name[16], logged_model, memory_limit) { run_model(name, 300000, 0); }

ParameterizedTestParameters(logged_model, item_limit) { return policies(); }
ParameterizedTest(char name[16], logged_model, item_limit) { run_model(name, 0, 120); }

ParameterizedTestParameters(logged_model, both_limits) { return policies(); }
ParameterizedTest(char name[16], logged_model, both_limits) { run_model(name, 200000, 150); }
