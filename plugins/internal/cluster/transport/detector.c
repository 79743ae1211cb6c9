/* This file implements the phi accrual failure detector (detector.h). */
#include "plugins/internal/cluster/transport/detector.h"

#include <math.h>

#define SUSPECT_PHI 8.0      /* A peer is suspected when phi reaches this value. */
#define FIRST_MS 500u        /* Mean interval assumed before any is measured. */
#define DEVIATION_MIN_MS 50u /* Lower limit for the standard deviation. */
#define PAUSE_MS 300u        /* A heartbeat may be this late without counting as delayed. */
/* Intervals are capped so that the sum of 200 squares cannot overflow. */
#define INTERVAL_MAX_MS 600000u

static void detector_learn(struct detector *detector, uint64_t interval_ms)
{
    uint32_t *slot = &detector->intervals_ms[detector->next];
    uint64_t new = interval_ms < INTERVAL_MAX_MS ? interval_ms : INTERVAL_MAX_MS;

    if (detector->n == DETECTOR_WINDOW) {
        detector->sum -= *slot;
        detector->sum_squares -= (uint64_t)*slot * *slot;
    } else {
        detector->n++;
    }
    *slot = (uint32_t)new;
    detector->sum += new;
    detector->sum_squares += new * new;
    detector->next = (detector->next + 1) % DETECTOR_WINDOW;
}

double detector_mean_ms(const struct detector *detector)
{
    return detector->n == 0 ? 0 : (double)detector->sum / detector->n;
}

static double deviation_ms(const struct detector *detector)
{
    /* The value n * (sum of squares) - (square of the sum) is exact in integers and never
     * negative. */
    uint64_t spread = detector->n * detector->sum_squares - detector->sum * detector->sum;
    double deviation = sqrt((double)spread) / detector->n;

    return deviation > DEVIATION_MIN_MS ? deviation : DEVIATION_MIN_MS;
}

void detector_heartbeat(struct detector *detector, uint64_t now_ms)
{
    /* Like Akka, seed the window with two intervals: FIRST_MS plus and minus one quarter. */
    if (!detector->started) {
        detector->started = true;
        detector_learn(detector, FIRST_MS - FIRST_MS / 4);
        detector_learn(detector, FIRST_MS + FIRST_MS / 4);
    } else if (now_ms > detector->last_ms + detector->pause_ms) {
        uint64_t interval_ms = now_ms - detector->last_ms - detector->pause_ms;

        if (detector_suspects(detector, now_ms)) {
            uint64_t usual_ms = 2 * (uint64_t)ceil(detector_mean_ms(detector));
            if (interval_ms > usual_ms) interval_ms = usual_ms;
        }
        detector_learn(detector, interval_ms);
    }
    if (now_ms > detector->last_ms) detector->last_ms = now_ms;
}

double detector_phi(const struct detector *detector, uint64_t now_ms)
{
    uint64_t since_ms = detector->last_ms + detector->pause_ms;

    if (!detector->started || now_ms <= since_ms) return 0;

    double usual_ms = detector_mean_ms(detector) + PAUSE_MS;
    double y = ((double)(now_ms - since_ms) - usual_ms) / deviation_ms(detector);
    /* The probability of an even later heartbeat is P = 1 / (1 + e^x), so phi = -log10 P = log10(1
     * + e^x). */
    double x = y * (1.5976 + 0.070566 * y * y);
    double phi = (x > 700 ? x : log1p(exp(x))) / 2.302585092994046;

    return phi < DETECTOR_PHI_MAX ? phi : DETECTOR_PHI_MAX;
}

bool detector_suspects(const struct detector *detector, uint64_t now_ms)
{
    /* This runs for every peer whenever the thread wakes, and most calls need no logarithm. */
    return now_ms > detector->last_ms + detector->pause_ms + PAUSE_MS &&
           detector_phi(detector, now_ms) >= SUSPECT_PHI;
}
