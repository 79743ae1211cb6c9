/* This file implements the test helpers that lin_history.h declares. */
#include "lin_history.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

static struct loom_slice number(int value, char text[16])
{
    if (value == NONE) return (struct loom_slice){NULL, 0};
    return slice_of(text, (size_t)snprintf(text, 16, "%d", value));
}

void history_add(struct lin *lin, const char *key, const struct step *step)
{
    char value[16], old[16], result[16];
    struct lin_op op = {.client = (uint32_t)step->client, .kind = step->kind};

    op.key = slice_of(key, strlen(key));
    op.value = number(step->value, value);
    op.old = number(step->old, old);
    op.result = number(step->result, result);
    op.answer = (enum lin_answer)step->result;
    if (step->kind == LIN_READ || step->kind == LIN_WRITE || step->kind == LIN_INCR) op.answer = LIN_NOT_TOLD;
    op.outcome = step->ret == 0 ? LIN_UNKNOWN : LIN_DONE;
    op.invoke = (uint64_t)step->invoke;
    op.ret = (uint64_t)step->ret;
    if (!lin_add(lin, &op)) cr_assert_fail("no operation");
}

/* What the key is after this, and what is answered. */
static int apply_step(struct step *step, int value)
{
    switch (step->kind) {
    case LIN_READ: step->result = value; return value;
    case LIN_WRITE: return step->value;
    case LIN_DELETE: step->result = value != NONE; return NONE;
    case LIN_INCR: return step->result = (value == NONE ? 0 : value) + step->value;
    case LIN_SETNX: step->result = value == NONE; return value == NONE ? step->value : value;
    case LIN_CAS: step->result = value == step->old; return value == step->old ? step->value : value;
    }
    return value;
}

struct moment {
    uint32_t step;
    int at;
};

static int by_time(const void *a, const void *b)
{
    return ((const struct moment *)a)->at - ((const struct moment *)b)->at;
}

static void choose(const struct history_plan *plan, struct random *random, struct step *step, int unique)
{
    if (plan->registers) {
        step->kind = random_below(random, 2) ? LIN_READ : LIN_WRITE;
        step->value = unique;
        return;
    }
    step->kind = (enum lin_kind)random_below(random, 6);
    step->value = (int)random_below(random, 4);
    if (step->kind == LIN_INCR) step->value++;
    step->old = (int)random_below(random, 5) - 1;
}

/* Each client calls, is answered and calls again; in between its operation happens, or, without an
 * answer, perhaps never: then another client goes on. */
void history_make(const struct history_plan *plan, struct random *random, struct step *ret, uint32_t *ret_keys)
{
    int *free_at = calloc(plan->clients, sizeof *free_at), *values;
    struct moment *moments = calloc(plan->n, sizeof *moments);

    for (uint32_t i = 0; i < plan->n; i++) {
        uint32_t client = i % plan->clients;
        int call = free_at[client] + 1 + (int)random_below(random, 10);
        ret[i] = (struct step){.client = (int)client, .invoke = call};
        moments[i] = (struct moment){i, call + (int)random_below(random, 20)};
        free_at[client] = ret[i].ret = moments[i].at + (int)random_below(random, 20);
        ret_keys[i] = (uint32_t)random_below(random, plan->keys);
        choose(plan, random, &ret[i], (int)i + 1);
        if (random_below(random, 100) < plan->unknown_pct) {
            ret[i].ret = 0;
            moments[i].at = call + (int)random_below(random, 2000); /* some of them late */
        }
    }
    qsort(moments, plan->n, sizeof *moments, by_time);
    values = calloc(plan->keys, sizeof *values);
    for (uint32_t k = 0; k < plan->keys; k++) values[k] = NONE;
    for (uint32_t i = 0; i < plan->n; i++) {
        struct step *step = &ret[moments[i].step];
        int *value = &values[ret_keys[moments[i].step]];
        if (step->ret != 0 || random_below(random, 2) == 0) *value = apply_step(step, *value);
    }
    free(free_at);
    free(moments);
    free(values);
}

void history_add_all(struct lin *lin, const struct step *steps, const uint32_t *keys, uint32_t n)
{
    char key[16];

    for (uint32_t i = 0; i < n; i++) {
        snprintf(key, sizeof key, "k%u", keys[i]);
        history_add(lin, key, &steps[i]);
    }
}
