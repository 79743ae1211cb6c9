/* This file collects the counts of the simulation in periods, and assesses them (evidence.h). */
#include "plugins/internal/advisor/evidence.h"

#include <math.h>

/* A period has this many sampled reads for each entry. Half a period gives provisional figures. */
#define PERIOD_READS_PER_ENTRY 4.0
#define PERIOD_READS_MIN 4000.0
#define ADVICE_PERIODS 2u

#define UNKNOWN_HITS_MAX 0.02 /* This is a share of the reads of a period. */
/* A bulk load writes this multiple of the usual new keys, and this part of the cache besides. */
#define LOAD_FACTOR 2.0
#define LOAD_PART 0.25

/* A lower limit evicts data, so it needs more evidence. After 32 reads for each entry, the keys
 * that have not had their turn yet cannot make up more than 1/32 of steady traffic. */
#define HALVING_PERIODS 8u
#define HALVING_UNKNOWN_HITS_MAX 0.005
#define HALVING_DRIFT_MAX 0.02 /* The recent miss ratio may differ this much from the estimate. */
/* If half of the limit would have missed this much more in any period, the memory counts as needed
 * for a day. A quiet night thus leads to no advice that the morning would refute. */
#define NEEDED_LOSS 0.01
#define NEEDED_FOR_MS (25 * 3600000ull)

/* Counts are halved after this time or this many sampled reads, unless too few would remain. */
#define HALF_LIFE_MS 900000u
#define HALF_LIFE_READS 2e6
#define SPARE_PERIODS 8

/* add_tally() multiplies *to by `kept`, and then adds *from. */
static void add_tally(struct tally *to, double kept, const struct tally *from)
{
#define ADD_COUNT(member) to->member = to->member * kept + from->member
    ADD_COUNT(n_reads);
    ADD_COUNT(n_misses);
    ADD_COUNT(n_seen_reads);
    ADD_COUNT(n_sampled_reads);
    ADD_COUNT(n_expected_reads);
    ADD_COUNT(n_sampled_misses);
    ADD_COUNT(n_unknown_hits);
    ADD_COUNT(n_new_keys);
    ADD_COUNT(of_used);
    for (uint32_t i = 0; i < CANDIDATES_MAX; i++) ADD_COUNT(of_candidate[i]);
    for (uint32_t i = 0; i < CURVE_POINTS; i++) ADD_COUNT(of_scale[i]);
#undef ADD_COUNT
}

static double period_reads(const struct advisor_evidence *e)
{
    return fmax(PERIOD_READS_PER_ENTRY * e->latest.n_entries, PERIOD_READS_MIN);
}

/* periods_in() returns the length of a tally. One hot key in the sample does not lengthen it. */
static double periods_in(const struct advisor_evidence *e, const struct tally *t)
{
    return fmin(t->n_sampled_reads, t->n_expected_reads) / period_reads(e);
}

static double halving_loss_of(const struct tally *t)
{
    return (t->of_scale[CURVE_CURRENT - 1] - t->of_scale[CURVE_CURRENT]) / fmax(t->n_seen_reads, 1);
}

/* ---- periods --------------------------------------------------------------------------------- */

/* keys_loaded_in() leaves out the writes after a miss, because a scan is a part of the traffic that
 * a policy must handle. */
static double keys_loaded_in(const struct tally *t)
{
    return fmax(t->n_new_keys - t->n_sampled_misses, 0);
}

/* doubt_of_period() applies the thresholds of a whole period to an incomplete one. */
static enum advisor_doubt doubt_of_period(const struct advisor_evidence *e)
{
    double n_reads = fmax(e->period.n_sampled_reads, period_reads(e));
    double n_usual_keys =
        n_reads * keys_loaded_in(&e->previous) / fmax(e->previous.n_sampled_reads, 1);
    bool is_loaded = e->is_warm && keys_loaded_in(&e->period) >
                                       LOAD_FACTOR * n_usual_keys + LOAD_PART * e->latest.n_entries;

    if (is_loaded || fabs(e->latest.fill - e->start_fill) > EVIDENCE_FILL_TOLERANCE)
        return DOUBT_CHANGING;
    return e->period.n_unknown_hits > UNKNOWN_HITS_MAX * n_reads ? DOUBT_UNKNOWN_KEYS : DOUBT_NONE;
}

static void end_period(struct advisor_evidence *e)
{
    uint64_t now_ms = e->latest.now_ms;
    bool is_trusted = e->is_warm && e->doubt == DOUBT_NONE;
    bool is_old =
        e->total.n_sampled_reads >= HALF_LIFE_READS ||
        (now_ms - e->halved_ms >= HALF_LIFE_MS && periods_in(e, &e->total) >= SPARE_PERIODS);

    if (!is_trusted || e->n_trusted == 0) {
        e->total = (struct tally){0};
        e->n_trusted = 0;
        e->turnover = 0;
        e->began_ms = e->halved_ms = e->period_began_ms;
    }
    add_tally(&e->total, is_old ? 0.5 : 1, &e->period);
    if (is_old) e->halved_ms = now_ms;
    e->n_trusted += is_trusted;
    e->turnover += e->period.n_new_keys / fmax(e->latest.n_entries, 1);
    e->is_warm = true;
    e->previous = e->period;
    e->previous_doubt = e->doubt;
    e->period = (struct tally){0};
    e->doubt = DOUBT_NONE;
    e->start_fill = e->latest.fill;
    e->period_began_ms = now_ms;
}

void advisor_evidence_add(struct advisor_evidence *e, const struct tally *step,
                          const struct evidence_input *input)
{
    if (e->latest.now_ms == 0) {
        e->start_fill = input->fill;
        e->began_ms = e->period_began_ms = input->now_ms;
    }
    e->latest = *input;
    add_tally(&e->period, 1, step);
    double length = periods_in(e, &e->period);

    if (e->doubt == DOUBT_NONE) e->doubt = doubt_of_period(e);
    if (e->is_warm && halving_loss_of(&e->period) * fmin(length, 1) > NEEDED_LOSS)
        e->needed_ms = input->now_ms;
    if (length >= 1) end_period(e);
}

/* ---- the assessment -------------------------------------------------------------------------- */

static double ratio_at_half(const struct tally *t)
{
    return t->n_misses / fmax(t->n_reads, 1) + halving_loss_of(t);
}

/* Without turnover, nothing shows that the application can do without the keys that it has not
 * read lately: the cache has never had to give them up. */
static bool supports_halving(const struct advisor_evidence *e, const struct tally *all)
{
    struct tally recent = e->previous;

    add_tally(&recent, 1, &e->period);
    return e->n_trusted >= HALVING_PERIODS && e->turnover >= 1 &&
           (e->needed_ms == 0 || e->latest.now_ms - e->needed_ms >= NEEDED_FOR_MS) &&
           recent.n_unknown_hits <= HALVING_UNKNOWN_HITS_MAX * recent.n_sampled_reads &&
           fabs(ratio_at_half(&recent) - ratio_at_half(all)) <= HALVING_DRIFT_MAX;
}

struct tally advisor_evidence_assess(const struct advisor_evidence *e, struct estimates *ret)
{
    double length = periods_in(e, &e->period);
    double n_done = !e->is_warm ? length : e->doubt != DOUBT_NONE ? 1 : 1 + e->n_trusted + length;
    struct tally all = e->total;

    add_tally(&all, 1, &e->period);
    ret->doubt = e->doubt != DOUBT_NONE ? e->doubt : e->previous_doubt;
    ret->progress = fmin(n_done / (1 + ADVICE_PERIODS), 1);
    ret->observed_s = (e->latest.now_ms - e->began_ms) / 1000;
    if (e->n_trusted >= ADVICE_PERIODS && e->doubt == DOUBT_NONE) ret->state = ADVISOR_READY;
    else ret->state = n_done >= 0.5 ? ADVISOR_PROVISIONAL : ADVISOR_COLLECTING;
    ret->supports_halving = ret->state == ADVISOR_READY && supports_halving(e, &all);
    return all;
}
