/* This file implements the HyperLogLog encodings and the cardinality estimate. See sketch.h. */
#include "plugins/command/hyperloglog/sketch.h"

#include <endian.h>
#include <math.h>
#include <string.h>

#include "plugins/common/array_sort.h"

#define INDEX_BITS 14
#define REST_BITS (64 - INDEX_BITS)
#define SPARSE_MAX_BYTES 3000u /* This is Redis' default for hll-sparse-max-bytes. */
#define SPARSE_MAX_VALUE 32u
/* Sorting more updates than this takes longer than decoding and encoding all registers. */
#define SORTED_UPDATES_MAX 1024u

enum { DENSE, SPARSE };

const struct loom_slice sketch_empty = {"HYLL\1\0\0\0\0\0\0\0\0\0\0\x80\x7f\xff",
                                        SKETCH_HEAD_BYTES + 2};

static uint64_t load(const char *at, size_t bytes)
{
    uint64_t bits = 0;

    memcpy(&bits, at, bytes);
    return le64toh(bits);
}

/* murmur() computes MurmurHash64A (Appleby, 2008) with the seed that Redis uses. */
static uint64_t murmur(struct loom_slice text)
{
    const uint64_t m = UINT64_C(0xc6a4a7935bd1e995);
    uint64_t hash = 0xadc83b19u ^ text.len * m;
    size_t i = 0;

    for (; i + 8 <= text.len; i += 8) {
        uint64_t k = load(text.data + i, 8) * m;

        hash = (hash ^ (k ^ k >> 47) * m) * m;
    }
    if (i < text.len) hash = (hash ^ load(text.data + i, text.len - i)) * m;
    hash = (hash ^ hash >> 47) * m;
    return hash ^ hash >> 47;
}

struct register_update sketch_update_for(struct loom_slice element)
{
    uint64_t hash = murmur(element), rest = hash >> INDEX_BITS | UINT64_C(1) << REST_BITS;

    return (struct register_update){hash % SKETCH_REGISTERS, (uint8_t)(__builtin_ctzll(rest) + 1)};
}

bool sketch_is_dense(struct loom_slice sketch) { return sketch.data[4] == DENSE; }

bool sketch_has_valid_header(struct loom_slice bytes)
{
    if (bytes.len < SKETCH_HEAD_BYTES || memcmp(bytes.data, "HYLL", 4) != 0) return false;
    return sketch_is_dense(bytes) ? bytes.len == SKETCH_DENSE_BYTES : bytes.data[4] == SPARSE;
}

static void begin_sketch(struct sketch *sketch, char form)
{
    memcpy(sketch->at, sketch_empty.data, SKETCH_HEAD_BYTES);
    sketch->at[4] = form;
    sketch->bytes = SKETCH_HEAD_BYTES;
}

/* ---- dense: four registers in three bytes --------------------------------------------------- */

static uint32_t dense_four(const char *sketch, uint32_t index)
{
    const uint8_t *at = (const uint8_t *)sketch + SKETCH_HEAD_BYTES + index / 4 * 3;

    return at[0] | (uint32_t)at[1] << 8 | (uint32_t)at[2] << 16;
}

static uint8_t dense_get(const char *sketch, uint32_t index)
{
    return dense_four(sketch, index) >> index % 4 * 6 & 63;
}

static void dense_set(char *sketch, uint32_t index, uint8_t value)
{
    uint32_t shift = index % 4 * 6;
    uint32_t four =
        htole32((dense_four(sketch, index) & ~(63u << shift)) | (uint32_t)value << shift);

    memcpy(sketch + SKETCH_HEAD_BYTES + index / 4 * 3, &four, 3);
}

static void dense_add(struct loom_slice sketch, const struct register_update *updates, size_t n,
                      struct sketch *ret)
{
    ret->bytes = 0;
    for (size_t i = 0; i < n; i++) {
        if (dense_get(ret->bytes ? ret->at : sketch.data, updates[i].index) >= updates[i].value)
            continue;
        if (ret->bytes == 0) {
            memcpy(ret->at, sketch.data, ret->bytes = SKETCH_DENSE_BYTES);
            ret->at[SKETCH_HEAD_BYTES - 1] |= (char)0x80;
        }
        dense_set(ret->at, updates[i].index, updates[i].value);
    }
}

/* dense_merge() spreads 16 registers at a time over the bytes of a vector, which the baseline of
 * every processor supports. Each load begins two bytes early, so that none passes the end. */
static void dense_merge(const char *sketch, uint8_t registers[SKETCH_REGISTERS])
{
    const char *at = sketch + SKETCH_HEAD_BYTES - 2;

    for (uint32_t i = 0; i < SKETCH_REGISTERS; i += 16, at += 12) {
        uint64_t __attribute__((vector_size(16))) bits = {load(at, 8), load(at + 6, 8)};
        int8_t __attribute__((vector_size(16))) values, old;

        bits = (bits << 24 >> 40) | (bits >> 40 << 32);
        bits = (bits & 0x00000fff00000fff) | (bits << 4 & 0x0fff00000fff0000);
        bits = (bits & 0x003f003f003f003f) | (bits << 2 & 0x3f003f003f003f00);
        memcpy(&values, &bits, sizeof values);
        memcpy(&old, registers + i, sizeof old);
        old ^= (old ^ values) & (values > old);
        memcpy(registers + i, &old, sizeof old);
    }
}

/* ---- sparse --------------------------------------------------------------------------------- */

struct run {
    uint32_t first, n;
    uint8_t value;
};

/* next_run() decodes the next run of a sparse sketch. Start with a zeroed run and *offset =
 * SKETCH_HEAD_BYTES. It returns false at the end or at invalid data, and runs_were_valid() then
 * distinguishes the two. */
static bool next_run(struct loom_slice sketch, size_t *offset, struct run *run)
{
    run->first += run->n;
    if (*offset >= sketch.len) return false;
    unsigned code = (uint8_t)sketch.data[*offset], bytes = code >> 6 == 1 ? 2 : 1;
    if (bytes > sketch.len - *offset) return false;
    run->value = code & 128 ? (code >> 2 & 31) + 1 : 0;
    run->n = code & 128 ? code & 3 : code & 63;
    if (bytes == 2) run->n = run->n << 8 | (uint8_t)sketch.data[*offset + 1];
    if (run->first + ++run->n > SKETCH_REGISTERS) return false;
    *offset += bytes;
    return true;
}

static bool runs_were_valid(struct loom_slice sketch, size_t offset, const struct run *last)
{
    return offset == sketch.len && last->first == SKETCH_REGISTERS;
}

/* A writer for the sparse encoding, which merges adjacent runs of equal value. Once the output
 * exceeds SPARSE_MAX_BYTES, it keeps that size and nothing more is written. */
struct run_writer {
    struct sketch *to;
    uint32_t n;
    uint8_t value;
};

static void flush_run(struct run_writer *w)
{
    struct sketch *to = w->to;

    if (w->value > SPARSE_MAX_VALUE) to->bytes = SPARSE_MAX_BYTES + 1;
    while (w->n > 0 && to->bytes <= SPARSE_MAX_BYTES) {
        uint32_t n = w->value > 0 && w->n > 4 ? 4 : w->n;

        if (w->value > 0) to->at[to->bytes++] = (char)(128u | (w->value - 1u) << 2 | (n - 1));
        if (w->value == 0 && n > 64) to->at[to->bytes++] = (char)(64 | (n - 1) >> 8);
        if (w->value == 0) to->at[to->bytes++] = (char)(n - 1);
        w->n -= n;
    }
    w->n = 0;
}

static void put_run(struct run_writer *w, uint8_t value, uint32_t n)
{
    if (n == 0) return;
    if (value != w->value) flush_run(w);
    w->value = value;
    w->n += n;
}

/* compare_updates() sorts by register index, and within one register by descending value. */
static int compare_updates(const void *a, const void *b)
{
    const struct register_update *x = a, *y = b;

    return x->index != y->index ? x->index - y->index : y->value - x->value;
}

static bool sparse_add(struct loom_slice sketch, const struct register_update *updates, size_t n,
                       struct sketch *ret)
{
    struct run_writer w = {.to = ret};
    struct run run = {0};
    size_t offset = SKETCH_HEAD_BYTES, i = 0;
    bool changed = false;

    begin_sketch(ret, SPARSE);
    while (next_run(sketch, &offset, &run)) {
        uint32_t done = run.first, end = run.first + run.n;

        for (; i < n && updates[i].index < end; i++) {
            if (updates[i].index < done || updates[i].value <= run.value) continue;
            put_run(&w, run.value, updates[i].index - done);
            put_run(&w, updates[i].value, 1);
            done = updates[i].index + 1u;
            changed = true;
        }
        put_run(&w, run.value, end - done);
    }
    flush_run(&w);
    if (!changed) ret->bytes = 0;
    return runs_were_valid(sketch, offset, &run);
}

/* ---- both encodings ------------------------------------------------------------------------- */

bool sketch_merge(struct loom_slice sketch, uint8_t registers[SKETCH_REGISTERS])
{
    struct run run = {0};
    size_t offset = SKETCH_HEAD_BYTES;

    if (sketch_is_dense(sketch)) {
        dense_merge(sketch.data, registers);
        return true;
    }
    while (next_run(sketch, &offset, &run))
        for (uint32_t i = run.first; run.value > 0 && i < run.first + run.n; i++)
            if (registers[i] < run.value) registers[i] = run.value;
    return runs_were_valid(sketch, offset, &run);
}

void sketch_write(const uint8_t registers[SKETCH_REGISTERS], bool may_be_sparse, struct sketch *ret)
{
    if (may_be_sparse) {
        struct run_writer w = {.to = ret};

        begin_sketch(ret, SPARSE);
        for (uint32_t i = 0; i < SKETCH_REGISTERS; i++) put_run(&w, registers[i], 1);
        flush_run(&w);
        if (ret->bytes <= SPARSE_MAX_BYTES) return;
    }
    memset(ret->at, 0, sizeof ret->at);
    begin_sketch(ret, DENSE);
    for (uint32_t i = 0; i < SKETCH_REGISTERS; i++) dense_set(ret->at, i, registers[i]);
    ret->bytes = SKETCH_DENSE_BYTES;
}

bool sketch_add(struct loom_slice sketch, struct register_update *updates, size_t n,
                struct sketch *ret)
{
    if (sketch_is_dense(sketch)) {
        dense_add(sketch, updates, n, ret);
        return true;
    }
    if (n <= SORTED_UPDATES_MAX) {
        array_sort(updates, n, sizeof *updates, compare_updates);
        if (!sparse_add(sketch, updates, n, ret)) return false;
        if (ret->bytes <= SPARSE_MAX_BYTES) return true;
    }
    uint8_t registers[SKETCH_REGISTERS] = {0};
    bool changed = false;

    if (!sketch_merge(sketch, registers)) return false;
    for (size_t i = 0; i < n; i++) {
        if (registers[updates[i].index] >= updates[i].value) continue;
        registers[updates[i].index] = updates[i].value;
        changed = true;
    }
    if (changed) sketch_write(registers, true, ret);
    else ret->bytes = 0;
    return true;
}

/* ---- the estimate: Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" ---- */

static double sigma(double x)
{
    double weight = 1, sum = x, before;

    if (x == 1) return INFINITY;
    do {
        before = sum;
        x *= x;
        sum += x * weight;
        weight += weight;
    } while (sum != before);
    return sum;
}

static double tau(double x)
{
    double weight = 1, sum = 1 - x, before;

    if (x == 0 || x == 1) return 0;
    do {
        before = sum;
        x = sqrt(x);
        weight /= 2;
        sum -= (1 - x) * (1 - x) * weight;
    } while (sum != before);
    return sum / 3;
}

static uint64_t estimate(const uint32_t histogram[64])
{
    /* alpha is 1 / (2 ln 2). */
    const double m = SKETCH_REGISTERS, alpha = 0.721347520444481703680;
    double z = m * tau((m - histogram[REST_BITS + 1]) / m);

    for (int value = REST_BITS; value >= 1; value--) z = (z + histogram[value]) / 2;
    z += m * sigma(histogram[0] / m);
    double count = alpha * m * m / z;
    return count < 0x1p63 ? (uint64_t)llround(count) : INT64_MAX;
}

uint64_t sketch_count_registers(const uint8_t registers[SKETCH_REGISTERS])
{
    uint32_t histogram[64] = {0};

    for (uint32_t i = 0; i < SKETCH_REGISTERS; i++) histogram[registers[i]]++;
    return estimate(histogram);
}

bool hll_count(struct loom_slice sketch, uint64_t *ret)
{
    uint32_t histogram[64] = {0};
    struct run run = {0};
    size_t offset = SKETCH_HEAD_BYTES;

    *ret = load(sketch.data + 8, 8);
    if (*ret >> 63 == 0) return true;
    if (sketch_is_dense(sketch)) {
        for (uint32_t i = 0; i < SKETCH_REGISTERS; i += 4)
            for (uint32_t k = 0, four = dense_four(sketch.data, i); k < 4; k++, four >>= 6)
                histogram[four & 63]++;
    } else {
        while (next_run(sketch, &offset, &run)) histogram[run.value] += run.n;
        if (!runs_were_valid(sketch, offset, &run)) return false;
    }
    *ret = estimate(histogram);
    return true;
}
