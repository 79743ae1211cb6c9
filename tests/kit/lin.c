/* This file implements the histories, values and operation semantics of the linearizability checker (lin.h).
 * lin_search.c has the search, and lin_explain.c describes violations. */
#include "tests/kit/lin.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/error.h"
#include "core/base/hash.h"
#include "tests/kit/lin_private.h"

#define STEPS_PRESET 20000000u
#define BYTES_PRESET ((uint64_t)512 << 20)

struct lin {
    struct lin_values keys, values;
    struct lin_item *items;
    uint32_t n, capacity;
};

void *lin_alloc(void *at, size_t bytes)
{
    void *grown = realloc(at, bytes + !bytes);

    ASSERT(grown != NULL);
    return grown;
}

/* ---- values ---------------------------------------------------------------------------------- */

static void grow_table(struct lin_values *v)
{
    v->n_places = v->n_places == 0 ? 64 : 2 * v->n_places;
    v->table = lin_alloc(v->table, v->n_places * sizeof *v->table);
    memset(v->table, 0, v->n_places * sizeof *v->table);
    for (uint32_t i = 0; i < v->n; i++) {
        uint32_t place = (uint32_t)v->all[i].hash & (v->n_places - 1);
        while (v->table[place] != 0) place = (place + 1) & (v->n_places - 1);
        v->table[place] = i + 1;
    }
}

static uint32_t new_value(struct lin_values *v, struct loom_slice text, uint64_t hash)
{
    struct lin_value *value;

    if (v->n == v->capacity) {
        v->capacity = v->capacity == 0 ? 64 : 2 * v->capacity;
        v->all = lin_alloc(v->all, v->capacity * sizeof *v->all);
    }
    value = &v->all[v->n];
    *value = (struct lin_value){.bytes = text.len, .hash = hash};
    if (text.data != NULL) {
        value->at = lin_alloc(NULL, text.len);
        memcpy(value->at, text.data, text.len);
    }
    return v->n++;
}

uint32_t lin_value_of(struct lin_values *v, struct loom_slice text)
{
    uint64_t hash = hash_key(text.data ? text.data : "", text.len, 0, 0);
    uint32_t place;

    if (v->n == 0) new_value(v, (struct loom_slice){0}, 0); /* LIN_ABSENT */
    if (text.data == NULL) return LIN_ABSENT;
    if (2 * (v->n + 1) > v->n_places) grow_table(v);
    place = (uint32_t)hash & (v->n_places - 1);
    for (; v->table[place] != 0; place = (place + 1) & (v->n_places - 1)) {
        const struct lin_value *value = &v->all[v->table[place] - 1];
        if (value->at != NULL && value->hash == hash && value->bytes == text.len &&
            !memcmp(value->at, text.data, text.len))
            return v->table[place] - 1;
    }
    v->table[place] = v->n + 1;
    return new_value(v, text, hash);
}

static void free_values(struct lin_values *v)
{
    for (uint32_t i = 0; i < v->n; i++) free(v->all[i].at);
    free(v->all);
    free(v->table);
}

/* ---- what operations mean -------------------------------------------------------------------- */

/* The value is increased as Redis does it; LIN_ILLEGAL: it is not a number, or would be too large.
 */
static uint32_t increased(struct lin_values *values, uint32_t before, int64_t by)
{
    const struct lin_value *value = &values->all[before];
    int64_t number = 0;
    char text[24];

    if (before != LIN_ABSENT && !bytes_to_i64(slice_of(value->at, value->bytes), &number)) return LIN_ILLEGAL;
    if (__builtin_add_overflow(number, by, &number)) return LIN_ILLEGAL;
    return lin_value_of(values, slice_of(text, bytes_from_i64(text, number)));
}

/* Is what was told what happened?  Nothing was told of an operation without an answer. */
static bool told(const struct lin_item *item, bool happened)
{
    return item->unknown || item->answer == LIN_NOT_TOLD || (item->answer == LIN_YES) == happened;
}

uint32_t lin_after(struct lin_values *values, const struct lin_item *item, uint32_t before)
{
    uint32_t after;
    bool matches;

    switch (item->kind) {
    case LIN_READ: return item->unknown || item->result == before ? before : LIN_ILLEGAL;
    case LIN_WRITE: return item->value;
    case LIN_DELETE: return told(item, before != LIN_ABSENT) ? LIN_ABSENT : LIN_ILLEGAL;
    case LIN_INCR:
        after = increased(values, before, item->by);
        if (item->unknown) return after == LIN_ILLEGAL ? before : after;
        return after == item->result ? after : LIN_ILLEGAL;
    case LIN_SETNX:
    case LIN_CAS:
        matches = before == (item->kind == LIN_CAS ? item->old : LIN_ABSENT);
        if (!told(item, matches)) return LIN_ILLEGAL;
        return matches ? item->value : before;
    }
    return LIN_ILLEGAL;
}

bool lin_only_looks(const struct lin_item *item)
{
    if (item->kind == LIN_READ) return true;
    return !item->unknown && item->answer == LIN_NO &&
           (item->kind == LIN_DELETE || item->kind == LIN_SETNX || item->kind == LIN_CAS);
}

/* ---- the history ----------------------------------------------------------------------------- */

struct lin *lin_open(void)
{
    struct lin *lin = lin_alloc(NULL, sizeof *lin);

    memset(lin, 0, sizeof *lin);
    return lin;
}

void lin_close(struct lin *lin)
{
    if (lin == NULL) return;
    free_values(&lin->keys);
    free_values(&lin->values);
    free(lin->items);
    free(lin);
}

bool lin_add(struct lin *lin, const struct lin_op *op)
{
    struct lin_item item = {.client = op->client, .kind = op->kind, .answer = op->answer, .by = 1};
    int64_t number;

    item.unknown = op->outcome == LIN_UNKNOWN;
    item.invoke = op->invoke;
    item.order = op->order;
    item.ret = item.unknown ? LIN_NEVER : op->ret;
    if (item.ret < item.invoke) return false;
    if (op->kind == LIN_INCR) {
        if (op->value.data != NULL && !bytes_to_i64(op->value, &item.by)) return false;
        if (op->outcome == LIN_DONE && !bytes_to_i64(op->result, &number)) return false;
    }
    if (op->outcome == LIN_FAILED) return true;
    item.key = lin_value_of(&lin->keys, op->key.data ? op->key : slice_of("", 0));
    item.value = lin_value_of(&lin->values, op->value);
    item.old = lin_value_of(&lin->values, op->old);
    item.result = lin_value_of(&lin->values, op->result);
    if (lin->n == lin->capacity) {
        lin->capacity = lin->capacity == 0 ? 256 : 2 * lin->capacity;
        lin->items = lin_alloc(lin->items, lin->capacity * sizeof *lin->items);
    }
    lin->items[lin->n++] = item;
    return true;
}

static int by_key(const void *a, const void *b)
{
    uint32_t x = ((const struct lin_item *)a)->key, y = ((const struct lin_item *)b)->key;

    return (x > y) - (x < y);
}

enum lin_result lin_check(struct lin *lin, const struct lin_limits *limits, struct lin_report *ret)
{
    struct lin_limits own = limits ? *limits : (struct lin_limits){0};

    if (own.steps == 0) own.steps = STEPS_PRESET;
    if (own.bytes == 0) own.bytes = BYTES_PRESET;
    *ret = (struct lin_report){.n_ops = lin->n};
    if (lin->n > 0) qsort(lin->items, lin->n, sizeof *lin->items, by_key);
    for (uint32_t from = 0, to; from < lin->n; from = to) {
        uint64_t steps = own.steps;
        enum lin_result check_result;

        for (to = from; to < lin->n && lin->items[to].key == lin->items[from].key;) to++;
        ret->n_keys++;
        check_result = lin_search(&lin->values, lin->items + from, to - from, &steps, own.bytes);
        ret->n_steps += own.steps - steps;
        if (check_result == LIN_OK) continue;
        const struct lin_value *key = &lin->keys.all[lin->items[from].key];
        int bytes = key->bytes < 100 ? (int)key->bytes : 100;
        if (check_result == LIN_VIOLATION) {
            int n = snprintf(ret->text, sizeof ret->text, "key '%.*s': ", bytes, key->at);
            lin_explain(&lin->values, lin->items + from, to - from, &own, ret->text + n, sizeof ret->text - (size_t)n);
            return LIN_VIOLATION;
        }
        if (ret->n_undecided++ == 0)
            snprintf(ret->text, sizeof ret->text, "key '%.*s': undecided after %llu operations tried", bytes, key->at,
                     (unsigned long long)(own.steps - steps));
    }
    return ret->n_undecided > 0 ? LIN_UNDECIDED : LIN_OK;
}
