/* detector.c - see detector.h. */
#include "core/replica/transport/detector.h"

#include <math.h>
#include <string.h>

#define INTERVAL_MAX_MS 600000u /* 200 squares of it fit easily */

void detector_init(struct detector *detector, const struct detector_settings *settings)
{
    struct detector_settings *own = &detector->settings;

    memset(detector, 0, sizeof *detector);
    if (settings != NULL) *own = *settings;
    if (!(own->threshold > 0)) own->threshold = 8; /* and when it is not a number */
    if (own->first_ms == 0) own->first_ms = 500;
    if (own->deviation_ms == 0) own->deviation_ms = 50;
    if (own->pause_ms == 0) own->pause_ms = 300;
}

static void detector_learn(struct detector *detector, uint64_t interval_ms)
{
    uint32_t *place = &detector->intervals_ms[detector->next];
    uint64_t new = interval_ms < INTERVAL_MAX_MS ? interval_ms : INTERVAL_MAX_MS;

    if (detector->n == DETECTOR_WINDOW) {
        detector->sum -= *place;
        detector->sum_squares -= (uint64_t)*place * *place;
    } else {
        detector->n++;
    }
    *place = (uint32_t)new;
    detector->sum += new;
    detector->sum_squares += new *new;
    detector->next = (detector->next + 1) % DETECTOR_WINDOW;
}

double detector_mean_ms(const struct detector *detector)
{
    return detector->n == 0 ? 0 : (double)detector->sum / detector->n;
}

static double deviation_ms(const struct detector *detector)
{
    /* n * sum of squares - square of the sum: exact, and never negative. */
    uint64_t spread = detector->n * detector->sum_squares - detector->sum * detector->sum;
    double deviation = sqrt((double)spread) / detector->n;

    return deviation > detector->settings.deviation_ms ? deviation
                                                       : detector->settings.deviation_ms;
}

void detector_heartbeat(struct detector *detector, uint64_t now_ms)
{
    if (!detector->heard) { /* as Akka does: two that make the mean, and a quarter of it around */
        uint32_t first_ms = detector->settings.first_ms;

        detector->heard = true;
        detector_learn(detector, first_ms - first_ms / 4);
        detector_learn(detector, first_ms + first_ms / 4);
    } else {
        if (now_ms <= detector->last_ms) return;
        uint64_t interval_ms = now_ms - detector->last_ms;

        if (detector_suspects(detector, now_ms)) {
            uint64_t usual_ms = 2 * (uint64_t)ceil(detector_mean_ms(detector));
            if (interval_ms > usual_ms) interval_ms = usual_ms;
        }
        detector_learn(detector, interval_ms);
    }
    detector->last_ms = now_ms;
}

double detector_phi(const struct detector *detector, uint64_t now_ms)
{
    if (!detector->heard || now_ms <= detector->last_ms) return 0;

    double usual_ms = detector_mean_ms(detector) + detector->settings.pause_ms;
    double y = ((double)(now_ms - detector->last_ms) - usual_ms) / deviation_ms(detector);
    /* P(later) = 1 / (1 + e^x), so phi = -log10 P(later) = log10(1 + e^x). */
    double x = y * (1.5976 + 0.070566 * y * y);
    double phi = (x > 700 ? x : log1p(exp(x))) / 2.302585092994046;

    return phi < DETECTOR_PHI_MAX ? phi : DETECTOR_PHI_MAX;
}

bool detector_suspects(const struct detector *detector, uint64_t now_ms)
{
    return detector_phi(detector, now_ms) >= detector->settings.threshold;
}
