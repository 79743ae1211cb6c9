/* This file applies random changes to a collection and to an array and compares them, also while another thread shares
 * copies and while allocations fail. Sequence 1 is a list, and the other sequences are sorted. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdlib.h>

#include "core/base/error.h"
#include "core/base/random.h"
#include "plugins/command/common/argument.h"
#include "tests/kit/collection_kit.h"

#define MOST 12000
#define LIST 1

struct shape {
    unsigned steps, target; /* it grows to about so many elements, shrinks, and so on */
    unsigned orders;        /* see random_order() */
    unsigned usual_bytes, large_in, fail_in;
};

struct model {
    struct shape shape;
    struct random random;
    struct fake_call fake;
    struct element *elements[COLLECTION_SEQUENCES][MOST];
    uint64_t counts[COLLECTION_SEQUENCES], n_failures;
    unsigned height;
    char text[16384]; /* names and values are pieces of it */
    struct element pool[1 << 16];
    size_t n_pool;
};

static uint64_t below(struct model *m, uint64_t n) { return random_below(&m->random, n); }

static struct loom_slice random_text(struct model *m)
{
    bool large = m->shape.large_in && below(m, m->shape.large_in) == 0;

    return loom_slice_of(m->text + below(m, 8192), below(m, large ? 5000 : m->shape.usual_bytes + 1));
}

static uint64_t random_order(struct model *m)
{
    uint64_t any = random_next(&m->random);

    switch (m->shape.orders) {
    case 0: return any % 3;
    case 1: return any >> 32;
    case 2: return (UINT64_C(1) << 63) - 5000 + any % 10000;
    case 3: return any << 50;
    default: return below(m, 20) ? any >> below(m, 64) << below(m, 64) : UINT64_MAX - any % 2;
    }
}

static bool is_at(const struct cursor *c, const struct model *m, unsigned s, uint64_t rank)
{
    if (c->rank != rank || c->valid != (rank < m->counts[s])) return false;
    if (!c->valid) return true;
    const struct element *e = m->elements[s][rank];
    return c->element.order == e->order && loom_slice_equal(c->element.name, e->name) &&
           loom_slice_equal(c->element.value, e->value);
}

static int compare(const struct element *a, const struct element *b)
{
    return a->order != b->order ? (a->order < b->order ? -1 : 1) : slice_compare(a->name, b->name);
}

static void compare_all(struct model *m)
{
    struct collection c;
    struct cursor at;

    collection_open(&c, &m->fake.call, 0, &fake_type);
    if (m->fake.object) fake_object_audit(m->fake.object);
    for (unsigned s = 0; s < COLLECTION_SEQUENCES; s++) {
        uint64_t rank = 0;

        ASSERT(collection_count(&c, s) == m->counts[s]);
        for (collection_seek(&c, s, 0, &at); at.valid; cursor_next(&at)) ASSERT(is_at(&at, m, s, rank++));
        ASSERT(is_at(&at, m, s, m->counts[s]) && !cursor_next(&at));
        while (cursor_previous(&at)) ASSERT(is_at(&at, m, s, --rank));
        ASSERT(rank == 0 && cursor_next(&at) == (m->counts[s] > 0) && is_at(&at, m, s, 0));
        if (at.tree && at.depth > m->height) m->height = at.depth;
    }
}

static uint64_t random_rank(struct model *m, uint64_t n)
{
    return n == 0 || below(m, 4) == 0 ? 0 : below(m, 3) == 0 ? n - 1 : below(m, n);
}

static void insert_one(struct model *m, struct collection *c, unsigned s)
{
    struct element *e = &m->pool[m->n_pool++], **all = m->elements[s];
    uint64_t rank = 0, n = m->counts[s];
    struct cursor at;

    *e = (struct element){.value = random_text(m)};
    if (s == LIST) {
        collection_seek(c, s, rank = random_rank(m, n + 1), &at);
    } else {
        *e = (struct element){random_order(m), random_text(m), s ? loom_slice_of(NULL, 0) : e->value};
        if (n > 0 && below(m, 10) == 0) *e = *all[below(m, n)];
        for (uint64_t high = n; rank < high;) {
            if (compare(all[(rank + high) / 2], e) < 0) rank = (rank + high) / 2 + 1;
            else high = (rank + high) / 2;
        }
        ASSERT(collection_find(c, s, e->order, e->name, &at) == (rank < n && !compare(all[rank], e)));
    }
    ASSERT(is_at(&at, m, s, rank));
    bool fits = collection_fits(c, s, e);
    if (cursor_insert(&at, e) != 0 || collection_commit(c) != 0) return;
    memmove(all + rank + 1, all + rank, (m->counts[s]++ - rank) * sizeof *all);
    all[rank] = e;
    ASSERT(is_at(&at, m, s, rank) && fits == collection_is_packed(c));
}

static void set_one(struct model *m, struct collection *c, unsigned s)
{
    struct loom_slice value = random_text(m);
    uint64_t rank = random_rank(m, m->counts[s]);
    struct cursor at;

    if (!collection_seek(c, s, rank, &at)) return;
    bool fits = cursor_value_fits(&at, value);
    if (cursor_set_value(&at, value) != 0 || collection_commit(c) != 0) return;
    m->elements[s][rank]->value = value;
    ASSERT(is_at(&at, m, s, rank) && fits == collection_is_packed(c));
}

static void remove_some(struct model *m, struct collection *c, unsigned s, uint64_t most)
{
    struct element **all = m->elements[s];
    uint64_t rank = random_rank(m, m->counts[s]), n = 1 + below(m, most);
    struct cursor at;

    collection_seek(c, s, rank, &at);
    int rc = cursor_remove(&at, n);
    uint64_t gone = m->counts[s] - collection_count(c, s);
    ASSERT(rc != 0 ? gone == 0 : gone == (n < m->counts[s] - rank ? n : m->counts[s] - rank));
    bool was_at = at.rank == rank && at.valid == (rank + gone < m->counts[s]) &&
                  (!at.valid || loom_slice_equal(at.element.value, all[rank + gone]->value));
    ASSERT(was_at);
    if (collection_commit(c) != 0) return;
    m->counts[s] -= gone;
    memmove(all + rank, all + rank + gone, (m->counts[s] - rank) * sizeof *all);
}

static void step(struct model *m, bool grows)
{
    unsigned s = below(m, 4) ? m->shape.orders % 2 : (unsigned)below(m, COLLECTION_SEQUENCES);
    uint64_t what = below(m, 100), errors = m->fake.n_errors;
    struct collection c;

    collection_open(&c, &m->fake.call, 0, &fake_type);
    m->fake.moves = below(m, 8) == 0;
    uint64_t fail_in = m->shape.fail_in && below(m, m->shape.fail_in) == 0 ? 1 + below(m, 5) : 0;
    fake_fail_in = fail_in;
    if (what < (grows ? 80u : 15u) && m->counts[s] < MOST) insert_one(m, &c, s);
    else if (what < 90 && what >= 80) set_one(m, &c, s);
    else remove_some(m, &c, s, !grows && below(m, 100) == 0 ? m->shape.target / 8 + 2 : grows ? 1 : 4);
    ASSERT(m->fake.n_errors - errors <= (fail_in > 0 && fake_fail_in == 0));
    m->n_failures += m->fake.n_errors - errors;
    fake_fail_in = 0;
    fake_call_return(&m->fake);
}

/* compact_some() continues a compaction with a cursor that the changes since have made stale. */
static void compact_some(struct fake_object *object, uint64_t *cursor, int64_t budget)
{
    if (object != NULL) fake_type.compact(&object->root, &object->heap, cursor, &budget);
}

/* What a checkpoint does with its copy. */
struct checkpoint {
    pthread_t thread;
    struct fake_object *copy;
    uint64_t hash;
};

static void *write_checkpoint(void *arg)
{
    struct checkpoint *checkpoint = arg;
    uint64_t hash, again;
    struct fake_object *decoded = fake_object_recode(checkpoint->copy, &hash);

    fake_object_audit(checkpoint->copy);
    fake_object_free(checkpoint->copy, 3);
    fake_object_audit(decoded);
    fake_object_free(fake_object_recode(decoded, &again), 100);
    fake_object_free(decoded, 100);
    ASSERT(hash == checkpoint->hash && again == hash);
    return NULL;
}

/* A copy is taken, changed under for a while, and then read and released while changes go on. */
static void run(struct shape shape, uint64_t seed, unsigned least_height)
{
    struct model *m = calloc(1, sizeof *m);
    struct checkpoint checkpoint = {0};
    unsigned period = shape.target / 4 + 40;
    uint64_t compact_cursor = 0;
    bool grows = true;

    m->shape = shape;
    random_seed(&m->random, seed);
    for (size_t i = 0; i < sizeof m->text; i++) m->text[i] = (char)(126 + below(m, 3));
    fake_call_init(&m->fake);
    for (unsigned i = 0; i < shape.steps || i % period != 0; i++) {
        uint64_t total = m->counts[0] + m->counts[1] + m->counts[2];

        grows = total == 0 || (grows && total < shape.target);
        if (i % period == 0 && m->fake.object != NULL) {
            checkpoint.copy = fake_object_share(m->fake.object);
            fake_object_free(fake_object_recode(checkpoint.copy, &checkpoint.hash), 100);
        }
        if (i % period == period / 2 && checkpoint.copy != NULL)
            ASSERT(pthread_create(&checkpoint.thread, NULL, write_checkpoint, &checkpoint) == 0);
        step(m, grows);
        compact_some(m->fake.object, &compact_cursor, 1 + i % 3);
        if (i % (period / 4) == 0) compare_all(m);
        if (i % period == period - 1 && checkpoint.copy != NULL) {
            pthread_join(checkpoint.thread, NULL);
            checkpoint.copy = NULL;
        }
    }
    compare_all(m);
    cr_assert_geq(m->height, least_height);
    cr_assert_eq(m->n_failures > 0, shape.fail_in > 0);
    fake_call_free(&m->fake);
    free(m);
}

Test(model, packed)
{
    for (unsigned orders = 0; orders < 5; orders++) run((struct shape){4000, 40, orders, 12, 200, 10}, orders, 0);
}

Test(model, from_packed_to_tree)
{
    for (unsigned orders = 0; orders < 5; orders++) {
        run((struct shape){4000, 250, orders, 3, 0, 5}, orders, 0);
        run((struct shape){2000, 30, orders, 300, 20, 5}, orders, 0);
    }
}

Test(model, small_elements)
{
    for (unsigned orders = 0; orders < 5; orders++)
        run((struct shape){16000, 6000, orders, orders == 2 ? 0 : 10, 0, 0}, orders, 1);
}

Test(model, large_elements_and_failures)
{
    for (unsigned orders = 0; orders < 5; orders++) run((struct shape){8000, 3000, orders, 500, 30, 4}, orders, 2);
}
