/* This file searches for a linearization of the operations on one key (see lin.h). Operations with a reply are sorted
 * by invocation time and precede operations without a reply. A search state consists of the index of the first
 * operation that is not yet linearized, a bitmap of the following operations, and a bitmap of the operations without a
 * reply. The first bitmap covers only invocations up to the earliest outstanding reply, because no later operation can
 * have taken effect. */
#include <stdlib.h>
#include <string.h>

#include "core/base/error.h"
#include "core/base/hash.h"
#include "tests/kit/lin_private.h"

struct frame { /* a state from which something is being tried */
    uint32_t trail, value, first;
    uint32_t cursor;   /* what is tried next */
    uint64_t earliest; /* answer that is still missing */
};

struct memory { /* states seen: a table of hashes and of places in one growing block of words */
    uint64_t *hashes;
    uint64_t *places; /* 0: free */
    uint64_t n, n_places;
    uint32_t *words;
    uint64_t n_words, capacity, bytes_max;
};

struct search {
    struct lin_values *values;
    const struct lin_item *items;
    uint32_t n, n_answered, n_left; /* answered ones that have not happened */
    uint8_t *happened;
    uint32_t value, first;
    bool plain;         /* nothing but reads, writes, and deletes that tell nothing */
    bool makes_unknown; /* something without an answer may make any value */
    uint32_t *trail;    /* what has happened, in order */
    uint32_t n_trail;
    struct frame *frames;
    uint32_t n_frames;
    uint32_t *twin;  /* of one without answer: the one before it that does the same; or itself */
    uint32_t *after; /* of each: the answered one that its client wants before it; or itself */
    struct memory memory;
    uint32_t *key; /* words of the state at hand */
};

/* ---- the memory ------------------------------------------------------------------------------ */

static void grow_places(struct memory *m)
{
    struct memory old = *m;

    m->n_places = old.n_places == 0 ? 1024 : 2 * old.n_places;
    m->hashes = lin_alloc(NULL, m->n_places * sizeof *m->hashes);
    m->places = lin_alloc(NULL, m->n_places * sizeof *m->places);
    memset(m->places, 0, m->n_places * sizeof *m->places);
    for (uint64_t i = 0; i < old.n_places; i++) {
        if (old.places[i] == 0) continue;
        uint64_t at = old.hashes[i] & (m->n_places - 1);
        while (m->places[at] != 0) at = (at + 1) & (m->n_places - 1);
        m->hashes[at] = old.hashes[i];
        m->places[at] = old.places[i];
    }
    free(old.hashes);
    free(old.places);
}

/* 1: new, and now remembered; 0: seen before; -1: no more room. */
static int remember(struct memory *m, const uint32_t *key, uint32_t n)
{
    uint64_t hash = hash_key(key, n * sizeof *key, 0, 0), at;

    if (2 * (m->n + 1) > m->n_places) grow_places(m);
    at = hash & (m->n_places - 1);
    for (; m->places[at] != 0; at = (at + 1) & (m->n_places - 1)) {
        const uint32_t *words = m->words + m->places[at];
        if (m->hashes[at] == hash && words[0] == n && !memcmp(words + 1, key, n * sizeof *key)) return 0;
    }
    if ((m->n_words + n + 1) * sizeof *m->words + m->n_places * 16 > m->bytes_max) return -1;
    if (m->n_words + n + 1 > m->capacity) {
        m->capacity = 2 * (m->capacity + n + 1024);
        m->words = lin_alloc(m->words, m->capacity * sizeof *m->words);
    }
    m->hashes[at] = hash;
    m->places[at] = m->n_words;
    m->words[m->n_words] = n;
    memcpy(m->words + m->n_words + 1, key, n * sizeof *key);
    m->n_words += n + 1;
    m->n++;
    return 1;
}

/* ---- who needs what -------------------------------------------------------------------------- */

/* The value without which this answer cannot be, or LIN_ILLEGAL: none, or not just one. */
static uint32_t needed(const struct lin_item *item)
{
    if (item->unknown) return LIN_ILLEGAL;
    if (item->kind == LIN_READ) return item->result;
    if (item->answer != LIN_YES) return LIN_ILLEGAL;
    if (item->kind == LIN_CAS) return item->old;
    return item->kind == LIN_SETNX ? LIN_ABSENT : LIN_ILLEGAL;
}

/* The value that this may leave behind, or LIN_ILLEGAL: it only looks, or may leave anything. */
static uint32_t made(const struct lin_item *item)
{
    if (lin_only_looks(item)) return LIN_ILLEGAL;
    if (item->kind == LIN_INCR) return item->unknown ? LIN_ILLEGAL : item->result;
    return item->kind == LIN_DELETE ? LIN_ABSENT : item->value;
}

static void count(struct search *s, const struct lin_item *item, uint32_t by)
{
    uint32_t need = needed(item), make = made(item);

    if (need != LIN_ILLEGAL) s->values->all[need].needs += by;
    if (make != LIN_ILLEGAL) s->values->all[make].makers += by;
}

static bool is_needed(const struct search *s, uint32_t value) { return s->values->all[value].needs > 0; }

/* Somebody needs a value that nobody will make any more. */
static bool is_lost(const struct search *s, uint32_t value)
{
    return is_needed(s, value) && s->values->all[value].makers == 0 && !s->makes_unknown;
}

/* Before anything has happened: every value that is needed can be made. */
static bool count_all(struct search *s)
{
    bool fine = true;

    for (uint32_t i = 0; i < s->n; i++) {
        count(s, &s->items[i], 1);
        s->makes_unknown |= s->items[i].unknown && s->items[i].kind == LIN_INCR;
    }
    for (uint32_t i = 0; i < s->n && fine; i++) {
        uint32_t need = needed(&s->items[i]);
        fine = need == LIN_ILLEGAL || need == LIN_ABSENT || !is_lost(s, need);
    }
    return fine;
}

/* ---- one state ------------------------------------------------------------------------------- */

static void happen(struct search *s, uint32_t i)
{
    s->happened[i] = 1;
    s->trail[s->n_trail++] = i;
    count(s, &s->items[i], (uint32_t)-1);
    if (i < s->n_answered) s->n_left--;
    while (s->first < s->n_answered && s->happened[s->first]) s->first++;
}

static void undo(struct search *s, const struct frame *frame)
{
    while (s->n_trail > frame->trail) {
        uint32_t i = s->trail[--s->n_trail];
        s->happened[i] = 0;
        count(s, &s->items[i], 1);
        if (i < s->n_answered) s->n_left++;
    }
    s->value = frame->value;
    s->first = frame->first;
}

static uint64_t earliest_answer(const struct search *s)
{
    uint64_t earliest = LIN_NEVER;

    for (uint32_t i = s->first; i < s->n_answered && s->items[i].invoke <= earliest; i++)
        if (!s->happened[i] && s->items[i].ret < earliest) earliest = s->items[i].ret;
    return earliest;
}

/* Has all happened that its client wants before it? */
static bool in_order(const struct search *s, uint32_t i) { return s->after[i] == i || s->happened[s->after[i]]; }

/* May this happen at once, without another way being tried?
 * Whoever only looks, and sees what was answered: it changes nothing, neither here nor where it
 * would come otherwise.  And what overwrites a value that nobody needs any more by one that nobody
 * will: whatever comes next overwrites it in turn. */
static bool may_go(const struct search *s, const struct lin_item *item)
{
    if (lin_only_looks(item)) return lin_after(s->values, item, s->value) != LIN_ILLEGAL;
    return s->plain && !is_needed(s, s->value) && !is_needed(s, made(item));
}

/* Lets everything happen that may; the earliest answer that is then missing. */
static uint64_t look(struct search *s)
{
    for (;;) {
        uint64_t earliest = earliest_answer(s);
        bool more = false;

        for (uint32_t i = s->first; i < s->n_answered && s->items[i].invoke <= earliest; i++) {
            const struct lin_item *item = &s->items[i];
            if (s->happened[i] || !in_order(s, i) || !may_go(s, item)) continue;
            s->value = lin_after(s->values, item, s->value);
            happen(s, i);
            more |= item->ret == earliest || (s->plain && !is_needed(s, s->value));
        }
        if (!more) return earliest;
    }
}

/* 1: a new state, 0: seen before, -1: too many. */
static int note(struct search *s, uint64_t earliest)
{
    uint32_t n = 0, bits = 0;

    s->key[n++] = s->value;
    s->key[n++] = s->first;
    for (uint32_t i = s->n_answered; i < s->n; i++) {
        uint32_t bit = i - s->n_answered;
        if (bit % 32 == 0) s->key[n++] = 0;
        s->key[n - 1] |= (uint32_t)s->happened[i] << bit % 32;
    }
    bits = n;
    for (uint32_t i = s->first; i < s->n_answered && s->items[i].invoke <= earliest; i++) {
        uint32_t bit = i - s->first;
        if (bit % 32 == 0) s->key[n++] = 0;
        s->key[n - 1] |= (uint32_t)s->happened[i] << bit % 32;
    }
    while (n > bits && s->key[n - 1] == 0) n--;
    return remember(&s->memory, s->key, n);
}

static void enter(struct search *s, uint64_t earliest)
{
    s->frames[s->n_frames++] = (struct frame){s->n_trail, s->value, s->first, s->first, earliest};
}

/* What could happen next in this frame, and was not tried yet; n: nothing. */
static uint32_t next_candidate(const struct search *s, struct frame *frame, uint32_t *ret_value)
{
    while (frame->cursor < s->n) {
        uint32_t i = frame->cursor++;
        const struct lin_item *item = &s->items[i];

        if (item->invoke > frame->earliest) { /* so are all after it that were answered */
            if (i >= s->n_answered) break;
            frame->cursor = s->n_answered;
            continue;
        }
        if (s->happened[i] || (i < s->n_answered && lin_only_looks(item))) continue;
        if (!in_order(s, i)) continue;
        *ret_value = lin_after(s->values, item, s->value);
        if (*ret_value == LIN_ILLEGAL) continue;
        if (i >= s->n_answered && *ret_value == s->value) continue; /* as well never */
        if (i >= s->n_answered && s->twin[i] != i && !s->happened[s->twin[i]]) continue;
        return i;
    }
    return s->n;
}

static enum lin_result run(struct search *s, uint64_t *steps)
{
    uint64_t earliest = look(s);

    enter(s, earliest);
    while (s->n_left > 0) {
        struct frame *frame = &s->frames[s->n_frames - 1];
        uint32_t value, left = s->value, i = next_candidate(s, frame, &value);
        int fresh;

        if (i == s->n) {
            if (--s->n_frames == 0) return LIN_VIOLATION;
            undo(s, &s->frames[s->n_frames - 1]);
            continue;
        }
        if (*steps == 0) return LIN_UNDECIDED;
        --*steps;
        s->value = value;
        happen(s, i);
        if (value != left && is_lost(s, left)) {
            undo(s, frame);
            continue;
        }
        earliest = look(s);
        fresh = note(s, earliest);
        if (fresh < 0) return LIN_UNDECIDED;
        if (fresh > 0) enter(s, earliest);
        else undo(s, frame);
    }
    return LIN_OK;
}

/* ---- before and after ------------------------------------------------------------------------ */

static int by_call(const void *a, const void *b)
{
    const struct lin_item *x = a, *y = b;

    if (x->unknown != y->unknown) return x->unknown - y->unknown;
    if (x->invoke != y->invoke) return x->invoke < y->invoke ? -1 : 1;
    if (x->order != y->order) return x->order < y->order ? -1 : 1;
    return (x->ret > y->ret) - (x->ret < y->ret);
}

/* Does any answer say that the key had this value? */
static bool was_seen(const struct lin_item *items, uint32_t n, uint32_t value)
{
    for (uint32_t i = 0; i < n; i++)
        if (!items[i].unknown && items[i].kind == LIN_READ && items[i].result == value) return true;
    return false;
}

static bool is_plain(const struct lin_item *item)
{
    return item->kind == LIN_READ || item->kind == LIN_WRITE ||
           (item->kind == LIN_DELETE && (item->unknown || item->answer == LIN_NOT_TOLD));
}

/* Leaves out, by moving them to the end, what has no answer and can be left out: reads, and where
 * nothing else depends on the value, writes of what nobody saw. */
static uint32_t leave_out(struct lin_item *items, uint32_t n, bool plain)
{
    uint32_t n_kept = 0;

    for (uint32_t i = 0; i < n; i++) {
        struct lin_item item = items[i];
        uint32_t value = item.kind == LIN_WRITE ? item.value : LIN_ABSENT;
        if (item.unknown && (item.kind == LIN_READ || (plain && !was_seen(items, n, value)))) continue;
        items[i] = items[n_kept];
        items[n_kept++] = item;
    }
    return n_kept;
}

static bool same_effect(const struct lin_item *a, const struct lin_item *b)
{
    return a->kind == b->kind && a->value == b->value && a->old == b->old && a->by == b->by;
}

/* Of several without an answer that do the same, the earlier ones happen earlier, if they can. */
static void find_twins(struct search *s)
{
    for (uint32_t i = s->n_answered; i < s->n; i++) {
        s->twin[i] = i;
        for (uint32_t k = i; k-- > s->n_answered && s->twin[i] == i;)
            if (s->after[k] == k && same_effect(&s->items[k], &s->items[i])) s->twin[i] = k;
    }
}

/* Answered ones are sorted by their calls: of those that a client wants before, the last one. */
static void find_orders(struct search *s)
{
    for (uint32_t i = 0; i < s->n; i++) {
        const struct lin_item *item = &s->items[i];
        uint32_t k = i < s->n_answered ? i : s->n_answered;

        s->after[i] = i;
        while (item->order != 0 && k > 0 && s->after[i] == i)
            if (s->items[--k].client == item->client && s->items[k].order != 0 && s->items[k].order < item->order)
                s->after[i] = k;
    }
}

enum lin_result lin_search(struct lin_values *values, struct lin_item *items, uint32_t n, uint64_t *steps,
                           uint64_t bytes)
{
    struct search s = {.values = values, .items = items, .memory.bytes_max = bytes};
    enum lin_result check_result;

    s.plain = true;
    for (uint32_t i = 0; i < n && s.plain; i++) s.plain = is_plain(&items[i]);
    s.n = leave_out(items, n, s.plain);
    qsort(items, s.n, sizeof *items, by_call);
    while (s.n_answered < s.n && !items[s.n_answered].unknown) s.n_answered++;
    s.n_left = s.n_answered;
    s.happened = lin_alloc(NULL, s.n);
    memset(s.happened, 0, s.n);
    s.trail = lin_alloc(NULL, s.n * sizeof *s.trail);
    s.twin = lin_alloc(NULL, s.n * sizeof *s.twin);
    s.after = lin_alloc(NULL, s.n * sizeof *s.after);
    s.frames = lin_alloc(NULL, (s.n + 2) * sizeof *s.frames);
    s.key = lin_alloc(NULL, (s.n / 32 + 8) * sizeof *s.key);
    s.memory.n_words = 1; /* place 0 is none */
    find_orders(&s);
    find_twins(&s);
    check_result = count_all(&s) ? run(&s, steps) : LIN_VIOLATION;
    for (uint32_t i = 0; i < s.n; i++) /* what has happened is counted no more */
        if (!s.happened[i]) count(&s, &items[i], (uint32_t)-1);
    free(s.happened);
    free(s.trail);
    free(s.twin);
    free(s.after);
    free(s.frames);
    free(s.key);
    free(s.memory.hashes);
    free(s.memory.places);
    free(s.memory.words);
    return check_result;
}
