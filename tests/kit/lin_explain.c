/* This file reduces a non-linearizable history to a few conflicting operations (see lin.h). Truncating a history,
 * omitting a read-only operation and removing a reply can only permit more orders. A history that is still a violation
 * after such a step was therefore a violation before it. The code finds the shortest violating prefix and then relaxes
 * as much of it as possible (delta debugging, Zeller and Hildebrandt, 2002). */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/error.h"
#include "tests/kit/lin_private.h"

#define SHOWN_MAX 24
#define WORK_MAX 400000000u /* operations looked at while making it shorter: about a second */
#define LABEL_SIZE 96

struct shrink {
    struct lin_values *values;
    struct lin_item *items, *tried; /* what is left; a copy for each search */
    uint8_t *relaxed;               /* of items: not shown, and not checked if it only looks */
    uint32_t *open;                 /* indices that are not relaxed */
    uint32_t n, n_open;
    uint64_t work, steps, bytes;
};

static bool is_violation(struct shrink *s)
{
    uint64_t steps = s->steps, spent;
    uint32_t n = 0;
    enum lin_result check_result;

    for (uint32_t i = 0; i < s->n; i++) {
        if (s->relaxed[i] && lin_only_looks(&s->items[i])) continue;
        s->tried[n] = s->items[i];
        if (s->relaxed[i]) {
            s->tried[n].unknown = true;
            s->tried[n].ret = LIN_NEVER;
        }
        n++;
    }
    check_result = lin_search(s->values, s->tried, n, &steps, s->bytes);
    spent = (s->steps - steps + 16) * (n / 8 + 16);
    s->work = spent < s->work ? s->work - spent : 0;
    return check_result == LIN_VIOLATION;
}

/* ---- the beginning --------------------------------------------------------------------------- */

/* The history up to a moment: calls after it are not there, answers after it have not come. */
static uint32_t cut(const struct lin_item *items, uint32_t n, uint64_t moment, struct lin_item *ret)
{
    uint32_t n_ret = 0;

    for (uint32_t i = 0; i < n; i++) {
        if (items[i].invoke > moment) continue;
        ret[n_ret] = items[i];
        if (items[i].ret > moment) {
            ret[n_ret].unknown = true;
            ret[n_ret].ret = LIN_NEVER;
        }
        n_ret++;
    }
    return n_ret;
}

static int by_number(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

    return (x > y) - (x < y);
}

/* The earliest answer up to which it is a violation. */
static uint64_t first_moment(struct shrink *s, const struct lin_item *items, uint32_t n)
{
    uint64_t *answers = lin_alloc(NULL, n * sizeof *answers), moment;
    uint32_t n_answers = 0, low = 0, high;

    for (uint32_t i = 0; i < n; i++)
        if (!items[i].unknown) answers[n_answers++] = items[i].ret;
    ASSERT(n_answers > 0);
    qsort(answers, n_answers, sizeof *answers, by_number);
    for (high = n_answers - 1; low < high;) {
        uint32_t middle = low + (high - low) / 2;
        uint64_t steps = s->steps < 1000000 ? s->steps : 1000000;
        uint32_t n_cut = cut(items, n, answers[middle], s->tried);
        if (lin_search(s->values, s->tried, n_cut, &steps, s->bytes) == LIN_VIOLATION) high = middle;
        else low = middle + 1;
    }
    moment = answers[low];
    free(answers);
    return moment;
}

/* ---- the rest -------------------------------------------------------------------------------- */

static void find_open(struct shrink *s)
{
    s->n_open = 0;
    for (uint32_t i = 0; i < s->n; i++)
        if (!s->relaxed[i] && !s->items[i].unknown) s->open[s->n_open++] = i;
}

static void shrink(struct shrink *s)
{
    find_open(s);
    for (uint32_t size = s->n_open; size > 0;) {
        bool less = false;

        for (uint32_t from = 0; from < s->n_open && s->work > 0; from += size) {
            uint32_t to = s->n_open - from < size ? s->n_open : from + size;
            for (uint32_t i = from; i < to; i++) s->relaxed[s->open[i]] = 1;
            if (is_violation(s)) {
                less = true;
                continue;
            }
            for (uint32_t i = from; i < to; i++) s->relaxed[s->open[i]] = 0;
        }
        find_open(s);
        if (s->work == 0) return;
        if (size > 1) size /= 2;
        else if (!less) return; /* none of them can be spared */
        if (size > s->n_open) size = s->n_open;
    }
}

/* ---- words ----------------------------------------------------------------------------------- */

struct out {
    char *at;
    size_t capacity;
};

static void say(struct out *out, const char *format, ...) LOOM_PRINTF(2, 3);
static void say(struct out *out, const char *format, ...)
{
    va_list args;
    int n;

    va_start(args, format);
    n = vsnprintf(out->at, out->capacity, format, args);
    va_end(args);
    if (n < 0) return;
    if ((size_t)n >= out->capacity) n = out->capacity > 0 ? (int)out->capacity - 1 : 0;
    out->at += n;
    out->capacity -= (size_t)n;
}

static void say_value(struct out *out, const struct lin_values *values, uint32_t value)
{
    const struct lin_value *v = &values->all[value];

    if (v->at == NULL) {
        say(out, "nothing");
        return;
    }
    say(out, "'");
    for (size_t i = 0; i < v->bytes && i < 16; i++)
        say(out, v->at[i] >= ' ' && v->at[i] < 0x7f ? "%c" : "\\x%02x", (unsigned char)v->at[i]);
    say(out, v->bytes > 16 ? "...'" : "'");
}

static void say_answer(struct out *out, const struct lin_item *item)
{
    if (item->unknown || item->answer == LIN_NOT_TOLD) return;
    say(out, item->answer == LIN_YES ? ": yes" : ": no");
}

static void say_item(struct out *out, const struct lin_values *values, const struct lin_item *item)
{
    switch (item->kind) {
    case LIN_READ:
        say(out, "read");
        if (item->unknown) return;
        say(out, ": ");
        say_value(out, values, item->result);
        return;
    case LIN_WRITE:
        say(out, "write ");
        say_value(out, values, item->value);
        return;
    case LIN_DELETE: say(out, "delete"); break;
    case LIN_INCR:
        say(out, "incr by %lld", (long long)item->by);
        if (item->unknown) return;
        say(out, ": ");
        say_value(out, values, item->result);
        return;
    case LIN_SETNX:
        say(out, "setnx ");
        say_value(out, values, item->value);
        break;
    case LIN_CAS:
        say(out, "cas ");
        say_value(out, values, item->old);
        say(out, " to ");
        say_value(out, values, item->value);
        break;
    }
    say_answer(out, item);
}

/* The place of a time among those of the items that are shown. */
static int column(const struct lin_item *items, uint32_t n, uint64_t time)
{
    int before = 0;

    for (uint32_t i = 0; i < n; i++) {
        bool again = false; /* each time counts once */
        for (uint32_t k = 0; k < i && !again; k++) again = items[k].invoke == items[i].invoke;
        before += items[i].invoke < time && !again;
        again = items[i].ret == LIN_NEVER;
        for (uint32_t k = 0; k < n && !again; k++)
            again = items[k].invoke == items[i].ret || (k < i && items[k].ret == items[i].ret);
        before += items[i].ret < time && !again;
    }
    return 3 * before;
}

static void draw(struct out *out, const struct lin_values *values, const struct lin_item *items, uint32_t n)
{
    int end = column(items, n, LIN_NEVER);

    for (uint32_t i = 0; i < n; i++) {
        int from = column(items, n, items[i].invoke);
        int to = items[i].unknown ? end : column(items, n, items[i].ret);
        char label[LABEL_SIZE];
        struct out words = {label, sizeof label};

        say_item(&words, values, &items[i]);
        say(out, "  client %-4u %-30s %*s|", items[i].client, label, from, "");
        for (int k = from + 1; k < to; k++) say(out, "-");
        if (items[i].unknown) say(out, "...\n");
        else say(out, from == to ? "\n" : "|\n");
    }
}

/* Without an answer, and of a value that matters here? */
static bool may_matter(const struct shrink *s, const struct lin_item *item)
{
    if (item->kind == LIN_READ) return false;
    for (uint32_t i = 0; i < s->n_open; i++) {
        const struct lin_item *other = &s->items[s->open[i]];
        uint32_t value = item->kind == LIN_DELETE ? LIN_ABSENT : item->value;
        if (other->kind == LIN_READ && other->result == value) return true;
        if (other->kind == LIN_CAS && other->old == value) return true;
        if (other->kind == item->kind && item->kind == LIN_INCR) return true;
    }
    return false;
}

static int by_call(const void *a, const void *b)
{
    const struct lin_item *x = a, *y = b;

    if (x->invoke != y->invoke) return x->invoke < y->invoke ? -1 : 1;
    return (x->ret > y->ret) - (x->ret < y->ret);
}

static void say_all(struct shrink *s, struct out *out)
{
    struct lin_item *shown = s->tried;
    uint32_t n = 0, skipped;

    for (uint32_t i = 0; i < s->n_open; i++) shown[n++] = s->items[s->open[i]];
    for (uint32_t i = 0; i < s->n && n < SHOWN_MAX; i++)
        if (s->items[i].unknown && may_matter(s, &s->items[i])) shown[n++] = s->items[i];
    qsort(shown, n, sizeof *shown, by_call);
    skipped = n > SHOWN_MAX ? n - SHOWN_MAX : 0;
    say(out, "no order of these %u operations gives the answers that clients got\n", n);
    if (skipped > 0) say(out, "  (%u before these)\n", skipped);
    draw(out, s->values, shown + skipped, n - skipped);
}

void lin_explain(struct lin_values *values, const struct lin_item *items, uint32_t n, const struct lin_limits *limits,
                 char *ret, size_t capacity)
{
    struct shrink s = {.values = values, .work = WORK_MAX, .bytes = limits->bytes};
    struct out out = {ret, capacity};
    uint64_t moment;
    char label[LABEL_SIZE];

    s.items = lin_alloc(NULL, n * sizeof *s.items);
    s.tried = lin_alloc(NULL, n * sizeof *s.tried);
    s.relaxed = lin_alloc(NULL, n);
    memset(s.relaxed, 0, n);
    s.open = lin_alloc(NULL, n * sizeof *s.open);
    s.steps = limits->steps;
    moment = first_moment(&s, items, n);
    s.n = cut(items, n, moment, s.items);
    s.steps = limits->steps / 8 < 100000 ? limits->steps / 8 : 100000;
    shrink(&s);
    say_all(&s, &out);
    if (s.n_open < s.n) say(&out, "  Whatever is not shown: it is so even if that happened at another time.\n");
    for (uint32_t i = 0; i < s.n; i++) {
        if (s.items[i].unknown || s.items[i].ret != moment) continue;
        struct out words = {label, sizeof label};
        say_item(&words, values, &s.items[i]);
        say(&out, "  Up to %llu all was possible; then came the answer of client %u, %s.\n", (unsigned long long)moment,
            s.items[i].client, label);
        break;
    }
    free(s.items);
    free(s.tried);
    free(s.relaxed);
    free(s.open);
}
