/* This file protects the state database (see reserve.h). */
#include "plugins/internal/sources/reserve.h"

#include "core/base/log.h"
#include "core/store/pool.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/common/reply_texts.h"
#include "plugins/internal/sources/backlog.h"
#include "plugins/internal/sources/claims.h"
#include "plugins/internal/sources/command_keys.h"
#include "plugins/internal/sources/guard.h"

#define USES_DATA (COMMAND_ROUTED | COMMAND_SCRIPT | COMMAND_INSPECTS | COMMAND_ALL_KEYS)
#define FORMER_CHECK_MS 1000u
#define FORMER_SCANS_MAX 256u
#define ADOPTION_MS 5000u /* The commands stay guarded for this long after LOOM.ADOPT has asked. */

struct reserve reserve;

/* The partition's lock protects its element, but n_keys is also read without it. */
static struct state_counts {
    int64_t n_keys, n_pending, n_stranded, n_letters;
} state_counts[STORE_PARTITIONS_MAX];

static pthread_mutex_t update_lock = PTHREAD_MUTEX_INITIALIZER;
static bool is_active;            /* This relaxed atomic is true while reserve_update() has work. */
static bool is_wrapped;           /* All partition locks together protect this variable. */
static uint64_t adoption_ends_ms; /* This is a relaxed atomic. */

/* ---- following the store --------------------------------------------------------------------- */

/* A pool that evicts only keys with a TTL is the cheaper protection, but it may not exist. */
static void protect_writes(struct store *store)
{
    const struct pool *pool = store_pool(store, sources.state_db);

    store_keep_db(store, sources.state_db,
                  reserve_has_writes() &&
                      (pool->index == POOL_SHARED || !LOAD_RELAXED(pool->only_expiring)));
}

static void count_state(const struct partition *p, struct state_counts change)
{
    struct state_counts *counts = &state_counts[p->index];

    /* SWAPDB can bring in state that was never counted, such as the marks of a former database. A
     * negative count after its removal would make the database seem occupied forever. */
    if (change.n_keys < -counts->n_keys) change.n_keys = -counts->n_keys;
    if (change.n_pending < -counts->n_pending) change.n_pending = -counts->n_pending;
    if (change.n_stranded < -counts->n_stranded) change.n_stranded = -counts->n_stranded;
    if (change.n_letters < -counts->n_letters) change.n_letters = -counts->n_letters;
    STORE_RELAXED(counts->n_keys, counts->n_keys + change.n_keys);
    if (change.n_pending == 0 && change.n_letters == 0) return;
    counts->n_pending += change.n_pending;
    counts->n_stranded += change.n_stranded;
    counts->n_letters += change.n_letters;
    __atomic_fetch_add(&reserve.n_stranded, change.n_stranded, __ATOMIC_RELAXED);
    __atomic_fetch_add(&reserve.n_pending, change.n_pending, __ATOMIC_SEQ_CST);
    __atomic_fetch_add(&reserve.n_letters, change.n_letters, __ATOMIC_SEQ_CST);
    if (change.n_keys < 0 || counts->n_pending + counts->n_letters != 1) return;
    protect_writes(p->store);
    STORE_RELAXED(is_active, true);
}

static void reserve_on_entry(const struct partition *p, const loom_entry *e, int change)
{
    const struct loom_slice name = slice_of(loom_entry_key(e), e->key_bytes);
    enum state_kind kind = state_kind_of_entry(e);

    if (kind == STATE_NONE) return;
    const struct source *source = kind == STATE_PENDING ? state_source_of(name) : NULL;
    int n_pending = kind == STATE_PENDING ? change : 0;
    int n_letters = kind == STATE_SEAL ? change : 0; /* The seal also counts for its stream. */

    count_state(p, (struct state_counts){change + n_letters, n_pending,
                                         source == NULL || !source->env.stores ? n_pending : 0,
                                         n_letters});
    /* An open write is about to be rolled back, so no thread needs to wake up for it. */
    if (kind == STATE_PENDING && (change < 0 || !guarded_unit_has_opened(name)))
        backlog_note_entry(p, e, change < 0);
}

static void reserve_on_cleared(const struct partition *p, uint8_t db)
{
    const struct state_counts counts = state_counts[p->index];

    claims_cancel_all(p, db);
    if (db != store_db(p->store, sources.state_db)) return;
    count_state(p, (struct state_counts){-counts.n_keys, -counts.n_pending, -counts.n_stranded,
                                         -counts.n_letters});
    if (counts.n_pending != 0) backlog_note_cleared(p);
}

/* The name of a state key contains a client's key, which CLIENT TRACKING must not reveal. */
static bool reserve_is_private(const loom_entry *e) { return state_kind_of_entry(e) != STATE_NONE; }

void reserve_open(struct store *store)
{
    store_observers(store)->is_private = reserve_is_private;
    store_observers(store)->entry_db = sources.state_db;
    store_observers(store)->entry = reserve_on_entry;
    store_observers(store)->cleared = reserve_on_cleared;
}

void reserve_close(struct store *store)
{
    store_observers(store)->is_private = NULL;
    store_observers(store)->entry = NULL;
    store_observers(store)->cleared = NULL;
    for (uint32_t i = 0; i < store_n_partitions(store); i++)
        reserve_on_cleared(store_partition(store, i), store_db(store, sources.state_db));
}

static bool has_other_keys(const struct partition *p)
{
    return (int64_t)LOAD_RELAXED(p->db_items[store_db(p->store, sources.state_db)]) >
           LOAD_RELAXED(state_counts[p->index].n_keys);
}

/* The two counts differ for a moment while a state key is added, so only the lock gives proof. */
static bool is_occupied_now(struct store *store)
{
    for (uint32_t i = 0; i < store_n_partitions(store); i++) {
        struct partition *p = store_partition(store, i);
        bool is_occupied = has_other_keys(p);

        if (is_occupied && !LOAD_RELAXED(reserve.is_occupied)) {
            if (pthread_mutex_trylock(&p->lock) != 0) continue;
            is_occupied = has_other_keys(p);
            pthread_mutex_unlock(&p->lock);
        }
        if (is_occupied) return true;
    }
    return false;
}

bool reserve_is_still_occupied(void)
{
    return LOAD_RELAXED(reserve.is_occupied) && is_occupied_now(sources.server->store);
}

static bool has_state_keys(const struct store *store)
{
    for (uint32_t i = 0; i < store_n_partitions(store); i++)
        if (LOAD_RELAXED(state_counts[i].n_keys) > 0) return true;
    return false;
}

static bool has_state_to_guard(const struct store *store)
{
    return has_state_keys(store) || LOAD_RELAXED(reserve.former_dbs) != 0 ||
           clock_boot_ms() < LOAD_RELAXED(adoption_ends_ms);
}

/* A node without a section also executes the commands that other nodes forward. */
static void wrap_commands(struct store *store, bool wraps)
{
    struct partition_set all = {{0}};

    if (sources.n != 0 || wraps == is_wrapped) return;
    partition_set_all(&all, store);
    partition_set_lock(&all, store, clock_unix_ms());
    /* An adoption may have relied on the guards since the caller has looked. */
    guard_set_refusing(is_wrapped = wraps || has_state_to_guard(store));
    partition_set_unlock(&all, store);
}

void reserve_update(void)
{
    struct store *store = sources.server->store;
    bool is_wanted = LOAD_RELAXED(sources.has_refusals);

    if (sources.n == 0 && !is_wanted && !LOAD_RELAXED(is_active) && !has_state_to_guard(store))
        return;
    pthread_mutex_lock(&update_lock);
    bool was_refused = LOAD_RELAXED(reserve.is_occupied), is_occupied = is_occupied_now(store);

    SOURCES_EACH (source) is_wanted |= source_is_on(source);
    if (is_occupied && !was_refused && is_wanted)
        LOG_ERROR("source", "sources refused: " RESERVE_OCCUPIED, sources.state_db);
    STORE_RELAXED(reserve.is_occupied, is_occupied);
    STORE_RELAXED(reserve.is_reserved, reserve_has_writes() || (is_wanted && !is_occupied));
    STORE_RELAXED(is_active, sources.n != 0 || is_wanted || has_state_to_guard(store));
    server_enable_filter(sources.server, &refusals_filter, LOAD_RELAXED(is_active));
    wrap_commands(store, LOAD_RELAXED(is_active));
    /* The second call repairs the first if that has raced with a new pending write. */
    protect_writes(store);
    if (reserve_has_writes()) protect_writes(store);
    pthread_mutex_unlock(&update_lock);
}

bool reserve_prepare_adoption(void)
{
    STORE_RELAXED(adoption_ends_ms, clock_boot_ms() + ADOPTION_MS);
    return sources.n != 0 || is_wrapped;
}

/* ---- a former state database ----------------------------------------------------------------- */

struct key_sample {
    bool has_writes, has_others;
};

static void add_to_sample(void *arg, loom_entry *e)
{
    struct key_sample *sample = arg;
    const struct loom_slice name = slice_of(loom_entry_key(e), e->key_bytes);
    enum state_kind kind = state_kind_of_entry(e);

    sample->has_writes |= kind == STATE_PENDING || kind == STATE_SEAL;
    sample->has_others |= kind == STATE_NONE && state_kind_of(name) != STATE_LETTERS;
}

static bool has_seal(struct store *store, uint8_t db, bool last_answer)
{
    struct store_key seal;

    store_key_make(store, slice_of_text(SOURCE_STATE_SEAL), db, &seal);
    if (LOAD_RELAXED(seal.partition->db_items[store_db(store, db)]) == 0) return false;
    if (pthread_mutex_trylock(&seal.partition->lock) != 0) return last_answer;
    bool is_sealed = state_kind_of_entry(partition_find(&seal, STORE_PEEK)) == STATE_SEAL;

    pthread_mutex_unlock(&seal.partition->lock);
    return is_sealed;
}

/* The search is thorough at the start and in a database that has held state. Otherwise one key of
 * an application ends it. A search that cannot finish leaves the last answer standing. */
static bool holds_former_state(struct store *store, uint8_t db, bool last_answer, bool is_start)
{
    struct key_sample sample = {0};
    bool is_thorough = is_start || last_answer, is_over = false, is_complete = true;

    if (has_seal(store, db, last_answer)) return true;
    for (uint32_t i = 0; i < store_n_partitions(store) && !is_over; i++) {
        struct partition *p = store_partition(store, i);
        uint64_t cursor = 0;
        uint32_t n_scans = 0;

        if (LOAD_RELAXED(p->db_items[store_db(store, db)]) == 0) continue;
        if (is_start) pthread_mutex_lock(&p->lock);
        else if (pthread_mutex_trylock(&p->lock) != 0) return last_answer;
        do {
            cursor = partition_scan(p, store_db(store, db), cursor, add_to_sample, &sample);
            is_over = sample.has_writes || (sample.has_others && !is_thorough);
        } while (cursor != 0 && !is_over &&
                 (++n_scans < FORMER_SCANS_MAX || (is_start && !sample.has_others)));
        pthread_mutex_unlock(&p->lock);
        is_complete &= cursor == 0;
    }
    return sample.has_writes || (last_answer && !is_complete && !sample.has_others);
}

void reserve_note_state(struct store *store, uint8_t db)
{
    if (db == sources.state_db ||
        __atomic_fetch_or(&reserve.former_dbs, 1u << db, __ATOMIC_RELAXED) >> db & 1)
        return;
    store_keep_db(store, db, true);
    LOG_WARN("source", RESERVE_MISPLACED, db, sources.state_db);
}

void reserve_find_former(void)
{
    static uint64_t due_ms;
    struct store *store = sources.server->store;
    bool is_start = due_ms == 0;

    if (clock_boot_ms() < due_ms) return;
    due_ms = clock_boot_ms() + FORMER_CHECK_MS;
    for (uint8_t db = 0; db < STORE_DBS; db++) {
        bool was_former = LOAD_RELAXED(reserve.former_dbs) >> db & 1;

        if (db == sources.state_db) continue;
        if (holds_former_state(store, db, was_former, is_start)) {
            reserve_note_state(store, db);
        } else if (was_former) {
            store_keep_db(store, db, false);
            __atomic_fetch_and(&reserve.former_dbs, ~(1u << db), __ATOMIC_RELAXED);
        }
    }
}

/* ---- commands -------------------------------------------------------------------------------- */

static bool names_state_db(struct loom_slice argument)
{
    uint64_t db;

    return bytes_to_u64(argument, &db) && db == sources.state_db;
}

/* count_keys_of_kind() returns the number of the call's keys that have this kind. */
static uint32_t count_keys_of_kind(const struct call *call, enum state_kind kind, uint32_t *ret_all)
{
    struct key_positions keys = {0};
    uint32_t n = 0;

    if (call->command->first_key != 0)
        command_key_positions(call->command, call->argc, call->argv, &keys);
    for (uint32_t i = 0; i < keys.n; i++)
        n += state_kind_of(call->argv[key_positions_at(&keys, i)]) == kind;
    *ret_all = keys.n;
    return n;
}

static bool reads_stream(const struct command *c)
{
    return (c->flags & COMMAND_READ) && c->type != NULL && strcmp(c->type->name, "stream") == 0;
}

static bool is_any_source_on(void)
{
    SOURCES_EACH (source)
        if (source_is_on(source)) return true;
    return false;
}

/* is_harmless() is for a command in the reserved database. A restore may bring back the state while
 * no source is on, because switching one on marks all pending writes as unverified. */
static bool is_harmless(const struct call *call)
{
    const struct command *c = call->command;
    uint32_t n_keys;

    if (strcmp(c->name, "loom.adopt") == 0) return !is_any_source_on();
    if (c->shape == SHAPE_ALL_DBS || c->shape == SHAPE_TWO_DBS ||
        (c->flags & (COMMAND_PUBLISHES | COMMAND_INTERNAL)) || !(c->flags & USES_DATA))
        return true;
    /* loomctl asks for the type of the seal before it trusts the dead letters. */
    if ((c->flags & COMMAND_READ) && (c->properties & PROPERTY_NO_ACCESS) &&
        count_keys_of_kind(call, STATE_SEAL, &n_keys) == 1 && n_keys == 1)
        return true;
    return (reads_stream(c) || strcmp(c->name, "loom.discard") == 0 ||
            ((c->properties & PROPERTY_RESTORES_BACKUP) && !reserve_applies() &&
             !is_any_source_on())) &&
           count_keys_of_kind(call, STATE_LETTERS, &n_keys) == n_keys;
}

static bool reaches_state(const struct call *call)
{
    const struct command *c = call->command;
    bool is_reserved = reserve_applies();
    uint32_t n_keys;

    if (c->shape == SHAPE_TWO_DBS &&
        (names_state_db(call->argv[1]) || names_state_db(call->argv[2])))
        return is_reserved || has_state_keys(call->store) || LOAD_RELAXED(reserve.former_dbs) != 0;
    if (c->shape == SHAPE_CHOOSES_DB)
        return is_reserved && names_state_db(call->argv[1]) &&
               (call->is_from_script || session_in_multi(call->session));
    if (call->session->db != sources.state_db && command_other_db(call) != sources.state_db)
        return false;
    /* While an application may use the database, it must not take the name of a state key. */
    if (!is_reserved && (count_keys_of_kind(call, STATE_NONE, &n_keys) == n_keys ||
                         (sources.n == 0 && !has_state_keys(call->store))))
        return false;
    return !is_harmless(call);
}

/* written_former_db() returns the former state database that a command would change, or -1. Other
 * keys are kept out too, because they would hide the state from holds_former_state(). */
static int written_former_db(const struct call *call)
{
    const struct command *c = call->command;
    uint32_t former_dbs = LOAD_RELAXED(reserve.former_dbs), dbs = 0;
    uint64_t db;

    if (former_dbs == 0 || store_writer.replays) return -1;
    if (c->shape == SHAPE_TWO_DBS) {
        for (uint32_t i = 1; i <= 2; i++)
            if (bytes_to_u64(call->argv[i], &db) && db < STORE_DBS) dbs |= 1u << db;
    } else if ((c->flags & COMMAND_WRITE) && !(c->flags & COMMAND_INTERNAL) &&
               c->shape != SHAPE_ALL_DBS && (c->first_key != 0 || command_is_flush(c)) &&
               strcmp(c->name, "loom.discard") != 0) {
        dbs = 1u << call->session->db | 1u << command_other_db(call);
    }
    return __builtin_ffs((int)(dbs & former_dbs)) - 1;
}

static void reply_former(struct call *call, int db)
{
    uint32_t n_keys, n_typed = count_keys_of_kind(call, STATE_PENDING, &n_keys) +
                               count_keys_of_kind(call, STATE_SEAL, &n_keys);

    reply_error(call->reply,
                "%s database %d is read-only, because it holds writes that belong to sources. Set "
                "[source] state_database to %d until they are stored or discarded",
                n_typed > 0 ? "WRONGTYPE" : "ERR", db, db);
}

bool reserve_refuses(struct call *call, bool replies)
{
    if (!reaches_state(call)) {
        int former_db = written_former_db(call);

        if (former_db >= 0 && replies) reply_former(call, former_db);
        return former_db >= 0;
    }
    if (replies)
        call_error(call,
                   REPLY_RESERVED_DATABASE
                   ", and clients can only read its stream " STATE_LETTERS_KEY
                   ". Use another database, or change [source] state_database",
                   sources.state_db);
    return true;
}

bool reserve_flush_others(struct call *call)
{
    bool is_async = call->argc == 2 && slice_is(call->argv[1], "async");
    uint32_t kept_dbs = LOAD_RELAXED(reserve.former_dbs) | (uint32_t)reserve_applies()
                                                               << sources.state_db;

    if (kept_dbs == 0 ||
        (call->argc > 1 && !is_async && (call->argc > 2 || !slice_is(call->argv[1], "sync"))))
        return false;
    /* Each flush invalidates all client-side caches, so empty databases are left out. */
    for (uint8_t db = 0; db < STORE_DBS; db++)
        if (!(kept_dbs >> db & 1) && (db == 0 || store_db_items(call->store, db, &(uint64_t){0})))
            store_flush(call->store, call_first(call), call_end(call) - call_first(call), db,
                        !is_async);
    reply_ok(call->reply);
    return true;
}
