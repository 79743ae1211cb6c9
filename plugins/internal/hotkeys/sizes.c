/* This file scans the store for big keys and for the sizes of prefixes (see sizes.h). */
#include "plugins/internal/hotkeys/sizes.h"

#include "core/base/mem.h"
#include "core/store/object.h"
#include "core/store/types.h"
#include "plugins/internal/hotkeys/rows.h"
#include "plugins/internal/hotkeys/traffic.h"

#define BIGGEST_MAX 128u
#define LOCKED_KEYS 256u /* A partition is unlocked after about this many keys and buckets. */
#define TICK_KEYS_MAX 4000u
#define PACKED_PREFIXES 512u

enum size_order { BY_BYTES, BY_ELEMENTS, ORDERS };
/* The values of a prefix's row are a pair for each scope. */
enum { PAIR_BYTES, PAIR_KEYS, PAIR };

struct big_key {
    uint64_t hash, size;
    uint16_t partition;
};
struct biggest {
    uint32_t n;
    struct big_key all[BIGGEST_MAX]; /* They are in descending order of size. */
};

/* The result of one pass. */
struct tally {
    uint64_t began_ms, data_mark;
    double totals[SCOPES * PAIR];
    struct biggest biggest[SCOPES][ORDERS];
    struct sketch prefixes;
};

struct sizes {
    struct store *store;
    const struct prefix_rule *rule;
    struct partition_set led; /* Both tallies are for this set. */
    /* The last whole pass and the pass in progress. Each is NULL or an element of `tallies`. */
    struct tally *whole, *current;
    uint64_t ended_ms;
    struct partition *partition; /* The position of the current pass. */
    uint64_t cursor;
    uint32_t n_visited; /* The number of keys and buckets that the current step has visited. */
    struct tally tallies[2];
};

/* ---- one key --------------------------------------------------------------------------------- */

/* elements_of() returns the value for ROW_ELEMENTS. A value in the storage backend is not read. */
static uint64_t elements_of(loom_entry *e, uint64_t now_ms)
{
    const struct loom_type *type = value_type(e);

    if (type == NULL || type->count_elements == NULL || entry_is_offloaded(e)) return 0;
    if (entry_type(e) != ENTRY_TYPE_OBJECT) {
        struct stored_value value = entry_value(e);

        return 1 + type->count_elements(NULL, (struct loom_slice){value.at, value.bytes});
    }
    const struct object *object = object_of(e);
    uint64_t n = type->count_elements(object->data, (struct loom_slice){"", 0});
    uint64_t n_expired = object_count_expired(object, now_ms);

    return 1 + (n > n_expired ? n - n_expired : 0);
}

static void biggest_offer(struct biggest *list, struct big_key key)
{
    if (key.size == 0 || (list->n == BIGGEST_MAX && key.size <= list->all[list->n - 1].size))
        return;
    uint32_t i = list->n < BIGGEST_MAX ? list->n++ : BIGGEST_MAX - 1;

    for (; i > 0 && list->all[i - 1].size < key.size; i--) list->all[i] = list->all[i - 1];
    list->all[i] = key;
}

static bool is_led(const struct sizes *s, uint32_t partition)
{
    return s->led.bits[partition / 64] >> partition % 64 & 1;
}

static void tally_entry(void *arg, loom_entry *e)
{
    struct sizes *s = arg;
    struct tally *tally = s->current;
    const struct partition *p = s->partition;
    const struct index_key key = entry_key(p, e);

    s->n_visited++;
    if (key.hash >> 32 < (uint32_t)s->cursor) return; /* A table that has shrunk repeats keys. */
    struct loom_slice prefix = prefix_of(s->rule, slice_of(key.at, key.bytes));
    uint64_t bytes = entry_charge(e), n_elements = elements_of(e, p->now_ms);
    uint32_t id = prefix_id(s->rule, prefix, key.db);
    struct sketch_row *row = sketch_increase(&tally->prefixes, id, (double)bytes);

    if (row == NULL)
        row = sketch_insert(&tally->prefixes, id, (double)bytes,
                            (struct short_name){prefix, 0, key.db});
    for (uint32_t scope = 0; scope < (is_led(s, p->index) ? SCOPES : SCOPE_LED); scope++) {
        struct biggest *lists = tally->biggest[scope];

        biggest_offer(&lists[BY_BYTES], (struct big_key){key.hash, bytes, p->index});
        biggest_offer(&lists[BY_ELEMENTS], (struct big_key){key.hash, n_elements, p->index});
        tally->totals[scope * PAIR + PAIR_BYTES] += (double)bytes;
        tally->totals[scope * PAIR + PAIR_KEYS]++;
        if (row == NULL) continue;
        row->values[scope * PAIR + PAIR_BYTES] += (double)bytes;
        row->values[scope * PAIR + PAIR_KEYS]++;
    }
}

/* ---- passes ---------------------------------------------------------------------------------- */

/* data_mark() returns a number that changes with the data, and stores the number of keys. */
static uint64_t data_mark(const struct sizes *s, const struct sizes_input *input, uint64_t *ret_n)
{
    uint64_t mark = input->write_mark;

    *ret_n = 0;
    for (uint32_t i = 0, n = store_n_partitions(s->store); i < n; i++) {
        const struct partition_stats *stats = &store_partition(s->store, i)->stats;
        const uint64_t parts[] = {LOAD_RELAXED(stats->inserts), LOAD_RELAXED(stats->overwrites),
                                  LOAD_RELAXED(stats->n_items), LOAD_RELAXED(stats->used_bytes)};

        for (size_t k = 0; k < sizeof parts / sizeof *parts; k++)
            mark = (mark + parts[k]) * 0x9e3779b97f4a7c15u;
        *ret_n += LOAD_RELAXED(stats->n_items);
    }
    return mark;
}

/* follow_leadership() discards all figures if the node leads other partitions than before. */
static void follow_leadership(struct sizes *s, const struct sizes_input *input)
{
    if (memcmp(&s->led, &input->led, sizeof s->led) == 0) return;
    s->led = input->led;
    s->whole = s->current = NULL;
}

static void begin_pass(struct sizes *s, uint64_t mark, uint64_t boot_ms)
{
    struct tally *tally = &s->tallies[s->whole == &s->tallies[0]];

    tally->began_ms = boot_ms;
    tally->data_mark = mark;
    memset(tally->totals, 0, sizeof tally->totals);
    for (uint32_t scope = 0; scope < SCOPES; scope++)
        tally->biggest[scope][BY_BYTES].n = tally->biggest[scope][BY_ELEMENTS].n = 0;
    sketch_remove_all(&tally->prefixes);
    s->current = tally;
    s->partition = store_partition(s->store, 0);
    s->cursor = 0;
}

/* advance_pass() visits about n keys and buckets, if a pass is in progress. */
static void advance_pass(struct sizes *s, const struct sizes_input *input, uint32_t n)
{
    for (s->n_visited = 0; s->current != NULL && s->n_visited < n;) {
        struct partition *p = s->partition;
        uint32_t until = s->n_visited + LOCKED_KEYS;

        if (LOAD_RELAXED(p->stats.n_items) == 0) {
            s->cursor = 0;
        } else {
            if (!partition_lock_or_skip(p, input->now_ms)) return;
            do s->cursor = partition_scan(p, -1, s->cursor, tally_entry, s);
            while (s->cursor != 0 && ++s->n_visited < until);
            partition_unlock(p);
        }
        if (s->cursor != 0) continue;
        if (p->index + 1u < store_n_partitions(s->store)) {
            s->partition = store_partition(s->store, p->index + 1u);
        } else {
            s->whole = s->current;
            s->current = NULL;
            s->ended_ms = input->boot_ms;
        }
    }
}

bool sizes_is_due(const struct sizes *s, uint64_t boot_ms)
{
    return s->current != NULL || boot_ms - s->ended_ms >= SIZES_PAUSE_MS;
}

void sizes_tick(struct sizes *s, const struct sizes_input *input, uint64_t every_ms)
{
    uint64_t n_keys, n = every_ms * SIZES_KEYS_PER_MS;

    follow_leadership(s, input);
    if (s->current == NULL) {
        uint64_t mark = data_mark(s, input, &n_keys);

        if (s->whole == NULL || s->whole->data_mark != mark) begin_pass(s, mark, input->boot_ms);
        else s->ended_ms = input->boot_ms;
    }
    advance_pass(s, input, (uint32_t)(n < TICK_KEYS_MAX ? n : TICK_KEYS_MAX));
}

struct sizes_status sizes_refresh(struct sizes *s, const struct sizes_input *input)
{
    uint64_t n_keys, mark = data_mark(s, input, &n_keys);
    uint32_t n_partitions = store_n_partitions(s->store);
    bool is_small = n_keys <= SIZES_REPORT_KEYS;
    uint32_t n_first_buckets = (1u << KEY_INDEX_BITS_MIN) + (STORE_DBS << KEY_INDEX_BITS_SMALL);
    /* The pass over a small store must also get through its buckets, which may be nearly empty. */
    uint32_t budget =
        is_small ? 3 * SIZES_REPORT_KEYS + n_partitions * n_first_buckets : SIZES_REPORT_KEYS;
    struct sizes_status status = {.permille = 1000};

    follow_leadership(s, input);
    const struct tally *newest = s->current != NULL ? s->current : s->whole;
    bool may_restart = s->current == NULL || is_small;

    if (newest == NULL || (newest->data_mark != mark && may_restart))
        begin_pass(s, mark, input->boot_ms);
    advance_pass(s, input, budget);
    status.is_complete = s->whole != NULL;
    if (s->whole != NULL && s->whole->data_mark != mark) {
        uint64_t age_ms = input->boot_ms - s->whole->began_ms;

        status.age_ms = (uint32_t)(age_ms < UINT32_MAX ? age_ms : UINT32_MAX);
    }
    if (s->current != NULL)
        status.permille =
            (uint16_t)((s->partition->index * 1000u + ((uint32_t)s->cursor * 1000ull >> 32)) /
                       n_partitions);
    return status;
}

/* ---- reports --------------------------------------------------------------------------------- */

struct big_key_search {
    const struct partition *partition;
    uint64_t hash;
    struct text *answer;
};

static void pack_if_wanted(void *arg, loom_entry *e)
{
    const struct big_key_search *search = arg;
    const struct partition *p = search->partition;
    const struct index_key key = entry_key(p, e);

    if (key.hash != search->hash) return;
    row_pack(
        search->answer,
        &(struct top_row){.list = LIST_BIG_KEYS,
                          .name = short_name_of(slice_of(key.at, key.bytes),
                                                store_db_logical(p->store, key.db), TOP_NAME_BYTES),
                          .type = slice_of_text(value_type_name(e)),
                          .values = {[ROW_BYTES] = (double)entry_charge(e),
                                     [ROW_ELEMENTS] = (double)elements_of(e, p->now_ms)}});
}

static void pack_big_keys(const struct sizes *s, const struct biggest lists[ORDERS],
                          uint64_t now_ms, struct text *answer)
{
    for (const struct biggest *list = lists; list < lists + ORDERS; list++)
        for (const struct big_key *key = list->all; key < list->all + list->n; key++) {
            struct partition *p = store_partition(s->store, key->partition);

            partition_lock(p, now_ms);
            for (uint8_t db = 0; db < STORE_DBS; db++)
                partition_scan(p, db, key->hash >> 32, pack_if_wanted,
                               &(struct big_key_search){p, key->hash, answer});
            partition_unlock(p);
        }
}

static void pack_pair(enum row_list list, struct short_name name, const double pair[PAIR],
                      struct text *answer)
{
    if (pair[PAIR_KEYS] == 0) return;
    row_pack(answer, &(struct top_row){
                         .list = list,
                         .name = name,
                         .values = {[ROW_KEYS] = pair[PAIR_KEYS], [ROW_BYTES] = pair[PAIR_BYTES]}});
}

void sizes_pack(struct sizes *s, enum size_scope scope, uint64_t now_ms, struct text *answer)
{
    const struct tally *tally = s->whole != NULL ? s->whole : s->current;
    const struct sketch_row *rows[SKETCH_ROWS];

    if (tally == NULL) return;
    pack_pair(LIST_TOTAL, (struct short_name){0}, &tally->totals[scope * PAIR], answer);
    for (size_t i = 0, n = sketch_heaviest(&tally->prefixes, 1, PACKED_PREFIXES, rows); i < n;
         i++) {
        struct short_name name = rows[i]->name;

        name.db = store_db_logical(s->store, name.db);
        pack_pair(LIST_PREFIXES, name, &rows[i]->values[scope * PAIR], answer);
    }
    pack_big_keys(s, tally->biggest[scope], now_ms, answer);
    if (s->current != NULL && s->current != tally)
        pack_big_keys(s, s->current->biggest[scope], now_ms, answer);
}

struct sizes *sizes_open(struct store *store, const struct prefix_rule *rule, uint64_t boot_ms)
{
    struct sizes *s = mem_zalloc(MEM_METRIC, sizeof *s);

    if (s == NULL) return NULL;
    s->store = store;
    s->rule = rule;
    s->ended_ms = boot_ms;
    return s;
}

void sizes_close(struct sizes *s)
{
    if (s == NULL) return;
    sketch_free(&s->tallies[0].prefixes);
    sketch_free(&s->tallies[1].prefixes);
    mem_free(MEM_METRIC, s);
}
