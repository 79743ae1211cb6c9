/* This file tracks the skew between the steady clock and the system clock (see timekeeping.h). */
#include "core/server/timekeeping.h"

#include <inttypes.h>

#include "core/base/log.h"

/* A warning is logged if the WAL's newest timestamp is further ahead of the clock than this. */
#define AHEAD_MS 1000
/* Clock readings count as simultaneous if they are at most this far apart. */
#define READING_MS 50

struct moment {
    /* loop_ms is on the monotonic clock that the event loops use. */
    uint64_t wall_ms, boot_ms, loop_ms;
};

static struct moment moment_now(void)
{
    struct moment now;

    do {
        now.loop_ms = uv_hrtime() / 1000000;
        now.boot_ms = clock_boot_ms();
        now.wall_ms = clock_unix_ms();
    } while (uv_hrtime() / 1000000 - now.loop_ms > READING_MS);
    return now;
}

static int64_t nearest_s(int64_t ms) { return (ms + (ms < 0 ? -500 : 500)) / 1000; }

static int64_t skew_at(const struct clock_steady *clock, struct moment now)
{
    return nearest_s((int64_t)(clock_steady_ms(clock, now.loop_ms) - now.wall_ms));
}

int64_t timekeeping_skew_s(const struct executor *x)
{
    return skew_at(server_clock(x->owner), moment_now());
}

void timekeeping_resume(struct server *server, int64_t skew_s, uint64_t timestamp_ms,
                        bool (*save_skew)(struct server *server, int64_t skew_s))
{
    int64_t skew_ms = skew_s * 1000;
    const struct moment now = moment_now();
    uint64_t steady_ms = (int64_t)now.wall_ms + skew_ms > 0 ? now.wall_ms + (uint64_t)skew_ms : 1;

    /* The WAL may have been written while the clock was ahead, and time must not go backward. The
     * resulting skew is not saved, because the current clock may be the wrong one. */
    clock_steady_init(&server->clocks[1], steady_ms, now.loop_ms, timestamp_ms);
    server->known_skew_s[1] = skew_at(&server->clocks[1], now);
    server->save_skew = save_skew;
    __atomic_store_n(&server->clock, 1, __ATOMIC_RELEASE);
    if (timestamp_ms > steady_ms + AHEAD_MS)
        LOG_WARN("persistence",
                 "WAL timestamp is in the future: the newest entry is %" PRIu64
                 " ms ahead of the system clock, so the node's time continues from that entry. "
                 "Check the clock of this machine",
                 timestamp_ms - steady_ms);
}

void timekeeping_tick(struct server *server)
{
    uint32_t which = __atomic_load_n(&server->clock, __ATOMIC_ACQUIRE);
    const struct moment now = moment_now();
    int64_t skew_s = skew_at(&server->clocks[which], now);

    clock_steady_slew(&server->clocks[which], now.wall_ms + (uint64_t)skew_s * 1000, now.loop_ms);
    if (skew_s == server->known_skew_s[which]) return;
    if (which == 1 && !server->save_skew(server, skew_s)) return;
    server->known_skew_s[which] = skew_s;
    LOG_INFO("server",
             "clock change detected: the node's time now differs from the system clock by %+" PRId64
             " s. Keys keep their remaining TTL",
             skew_s);
}

void timekeeping_agree(struct server *server, struct cluster *cluster,
                       int64_t (*get_shift_ms)(struct cluster *cluster, uint64_t steady_ms,
                                               uint64_t boot_ms))
{
    struct clock_steady *clock = &server->clocks[__atomic_load_n(&server->clock, __ATOMIC_ACQUIRE)];
    const struct moment now = moment_now();
    int64_t by_ms = get_shift_ms(cluster, clock_steady_ms(clock, now.loop_ms), now.boot_ms);

    if (by_ms != 0) clock_steady_shift(clock, nearest_s(by_ms) * 1000);
}
