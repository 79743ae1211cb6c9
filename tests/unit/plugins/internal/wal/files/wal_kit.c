/* This file implements the test helpers that wal_kit.h declares. */
#include "wal_kit.h"

#include <criterion/criterion.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "core/base/clock.h"
#include "plugins/internal/wal/files/wal_private.h"

#define PAYLOAD_MAX (4u << 20)

uint64_t kit_now_ms(void) { return clock_monotonic_ns() / 1000000; }

void kit_pause(void)
{
    struct timespec moment = {0, 200000};

    nanosleep(&moment, NULL);
}

static uint64_t mix(uint64_t x)
{
    x ^= x >> 33;
    x *= UINT64_C(0xff51afd7ed558ccd);
    x ^= x >> 33;
    return x;
}

size_t kit_payload_bytes(uint64_t index)
{
    uint64_t r = mix(index);

    return r % 50 == 0 ? 3000 : r % 300;
}

/* Every second entry is noise, the others repeat themselves. */
static void fill(uint64_t index, char *at, size_t bytes)
{
    for (size_t i = 0; i < bytes; i++) at[i] = (char)mix(index * 1000003 + (index % 2 ? i : i % 7));
}

static uint8_t kind_of(uint64_t index) { return index % 11 == 0 ? WAL_META : WAL_ENTRY; }

static void durable(void *arg, uint64_t position)
{
    struct kit *kit = arg;

    __atomic_store_n(&kit->durable, position, __ATOMIC_RELEASE);
}

static void fatal(void *arg, const struct error *error)
{
    struct kit *kit = arg;

    kit->why = *error;
    __atomic_add_fetch(&kit->n_fatal, 1, __ATOMIC_RELEASE);
}

static void space(void *arg, bool accepts, const struct error *why)
{
    struct kit *kit = arg;

    if (!accepts) kit->why_refused = *why;
    __atomic_add_fetch(accepts ? &kit->n_accepted : &kit->n_refused, 1, __ATOMIC_RELEASE);
}

void kit_init(struct kit *kit, struct disk *disk, const char *dir)
{
    memset(kit, 0, sizeof *kit);
    kit->settings = (struct wal_settings){
        .disk = disk ? disk : disk_real(),
        .dir = dir,
        .sync = WAL_SYNC_ALWAYS,
        .interval_ms = 20,
        .segment_bytes = KIT_SEGMENT_BYTES,
        .retain_bytes = UINT64_MAX,
        .node_uuid = {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16},
        .durable = durable,
        .fatal = fatal,
        .space = space,
        .arg = kit,
    };
}

static bool right(const struct wal_frame *frame)
{
    char *expected = malloc(frame->payload.len + 1);
    bool same = true;

    fill(frame->index, expected, frame->payload.len);
    same = memcmp(expected, frame->payload.data, frame->payload.len) == 0;
    free(expected);
    return same && frame->term == frame->index / 10 && frame->group == frame->index % WAL_GROUPS_MAX &&
           frame->kind == kind_of(frame->index) && frame->type == frame->index % 3;
}

static int each(void *arg, const struct wal_frame *frame, uint64_t position, bool last, struct error *error)
{
    struct kit_found *found = &((struct kit *)arg)->found;

    (void)error;
    if (found->n_frames == 0) found->first_index = frame->index;
    else if (frame->index != found->last_index + (found->step ? found->step : 1)) found->wrong++;
    if (!right(frame) || position <= found->position) found->wrong++;
    found->last_index = frame->index;
    found->position = position;
    found->n_frames++;
    found->n_bundles += last;
    return 0;
}

int kit_open(struct kit *kit, uint64_t from)
{
    struct wal_recovery recovery = {.from = from, .each = each, .arg = kit};

    kit->found = (struct kit_found){.step = kit->found.step};
    kit->report = (struct wal_report){0};
    kit->log = NULL;
    return wal_open(&kit->settings, &recovery, &kit->log, &kit->report, &kit->error);
}

void kit_start(struct kit *kit) { cr_assert_eq(kit_open(kit, 0), 0, "%s", kit->error.text); }

void kit_stop(struct kit *kit)
{
    wal_close(kit->log);
    kit->log = NULL;
}

static struct wal_frame frame_of(uint64_t index, char *payload, size_t bytes)
{
    fill(index, payload, bytes);
    return (struct wal_frame){.kind = kind_of(index),
                              .type = (uint8_t)(index % 3),
                              .group = (uint16_t)(index % WAL_GROUPS_MAX),
                              .index = index,
                              .term = index / 10,
                              .payload = slice_of(payload, bytes)};
}

uint64_t kit_append(struct kit *kit, uint64_t index, size_t n)
{
    struct wal_frame *frames = calloc(n, sizeof *frames);
    uint64_t position;

    for (size_t i = 0; i < n; i++) {
        size_t bytes = kit_payload_bytes(index + i);
        frames[i] = frame_of(index + i, malloc(bytes + 1), bytes);
    }
    position = wal_append(kit->log, frames, n);
    for (size_t i = 0; i < n; i++) free((char *)frames[i].payload.data);
    free(frames);
    return position;
}

uint64_t kit_append_sized(struct kit *kit, uint64_t index, size_t bytes)
{
    char *payload = malloc(bytes + 1);
    struct wal_frame frame = frame_of(index, payload, bytes);
    uint64_t position = wal_append(kit->log, &frame, 1);

    free(payload);
    return position;
}

void kit_await_durable(struct kit *kit, uint64_t position)
{
    kit_until(__atomic_load_n(&kit->durable, __ATOMIC_ACQUIRE) >= position);
}

static bool over(int rc) { return rc != 0 && rc != LOOM_E_NOSPACE; }

/* One bundle, and what is due after it.  false: the log has failed. */
static bool live_on(struct kit *kit, uint64_t next, struct kit_released *before, struct kit_released *released)
{
    if (kit->settings.sync != WAL_SYNC_ALWAYS && next % 5 == 0 && over(wal_write(kit->log))) return false;
    if (next % 17 == 0 && wal_flush(kit->log, KIT_DEADLINE_MS) != 0) return false;
    if (next % 51 == 0 && wal_durable_position(kit->log) >= before->position) {
        *released = *before;
        wal_release(kit->log, before->position);
    }
    *before = (struct kit_released){wal_position(kit->log), next - 1};
    return next % 131 != 0 || !over(kit_seal(kit->log, NULL));
}

uint64_t kit_live(struct kit *kit, uint64_t next, uint64_t *durable_index, struct kit_released *released)
{
    struct kit_released before = {UINT64_MAX, 0};
    uint64_t position_of[300] = {0}, first = next, durable;
    bool lives = true;

    while (lives && next - first < 260 && __atomic_load_n(&kit->n_fatal, __ATOMIC_ACQUIRE) == 0) {
        uint64_t n = 1 + next % 3, position = kit_append(kit, next, n);

        if (position == 0) break;
        for (uint64_t i = 0; i < n; i++) position_of[next + i - first] = position;
        next += n;
        lives = live_on(kit, next, &before, released);
    }
    durable = wal_durable_position(kit->log);
    for (uint64_t i = 0; i < next - first; i++)
        if (position_of[i] != 0 && position_of[i] <= durable) *durable_index = first + i;
    return next;
}

/* borrow_log - the WAL thread rests until the log is given back. */
static bool borrow_log(struct wal *log)
{
    pthread_mutex_lock(&log->lock);
    bool mine = log->is_paused = log->is_paused || log->idle || log->failed || log->settings.inline_only;
    pthread_mutex_unlock(&log->lock);
    return mine;
}

int kit_seal(struct wal *log, struct error *error)
{
    struct error why = {0};
    int rc = wal_flush(log, KIT_DEADLINE_MS);

    if (rc != 0) return rc;
    kit_until(borrow_log(log));
    pthread_mutex_lock(&log->writing);
    const struct segment *segment = &log->segments[log->n_segments - 1];
    if (wal_failed(log)) rc = LOOM_E_IO;
    else if (segment->end > segment->first || segment->sealed) rc = wal_rotate(log, 0, true, &why);
    pthread_mutex_unlock(&log->writing);
    if (rc != 0 && rc != LOOM_E_NOSPACE) wal_fail(log, &why);
    if (error != NULL) *error = why;
    pthread_mutex_lock(&log->lock);
    log->is_paused = false;
    log->maintenance_requested = true;
    pthread_cond_signal(&log->wake);
    pthread_mutex_unlock(&log->lock);
    return rc;
}
