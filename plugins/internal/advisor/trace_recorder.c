/* This file records traces (see trace_recorder.h). */
#include "plugins/internal/advisor/trace_recorder.h"

#include <string.h>

#include "core/base/clock.h"

/* By default, at most this many of the sampled keys fit into the cache. */
#define TRACE_ENTRIES 8192.0

static uint64_t rotate_left(uint64_t x, unsigned n) { return x << n | x >> (64 - n); }

static void sip_rounds(uint64_t v[4], unsigned n)
{
    while (n-- > 0) {
        v[0] += v[1];
        v[2] += v[3];
        v[1] = rotate_left(v[1], 13) ^ v[0];
        v[3] = rotate_left(v[3], 16) ^ v[2];
        v[0] = rotate_left(v[0], 32) + v[3];
        v[2] += v[1];
        v[1] = rotate_left(v[1], 17) ^ v[2];
        v[3] = rotate_left(v[3], 21) ^ v[0];
        v[2] = rotate_left(v[2], 32);
    }
}

uint64_t trace_siphash(const uint64_t secret[2], uint64_t word)
{
    const uint64_t blocks[] = {word, (uint64_t)sizeof word << 56};
    uint64_t v[4] = {secret[0] ^ 0x736f6d6570736575u, secret[1] ^ 0x646f72616e646f6du,
                     secret[0] ^ 0x6c7967656e657261u, secret[1] ^ 0x7465646279746573u};

    for (size_t i = 0; i < 2; i++) {
        v[3] ^= blocks[i];
        sip_rounds(v, 2);
        v[0] ^= blocks[i];
    }
    v[2] ^= 0xff;
    sip_rounds(v, 4);
    return v[0] ^ v[1] ^ v[2] ^ v[3];
}

/* A cache that is far from full is traced as if its present size were an eighth of the limit. */
static uint32_t default_one_in(const struct advisor_scope *scope)
{
    double fill = advisor_scope_fill(scope);
    double n_entries = (double)scope->n_items / (fill > 0.125 ? fill : 0.125);

    return n_entries < TRACE_ENTRIES * (TRACE_ONE_IN_MAX - 1)
               ? (uint32_t)(n_entries / TRACE_ENTRIES) + 1
               : TRACE_ONE_IN_MAX;
}

static void end_recording(struct trace_recorder *r)
{
    feed_free(r->feed);
    r->feed = NULL;
    explicit_bzero(r->secret, sizeof r->secret);
    STORE_RELAXED(r->client_id, 0);
}

int trace_recorder_start(struct trace_recorder *r, struct store *store,
                         const struct advisor_scope *scope, uint64_t client_id, uint32_t one_in)
{
    stall_lock(&r->lock);
    if (LOAD_RELAXED(r->closed_id) == r->client_id) end_recording(r);
    int rc = r->feed != NULL ? LOOM_E_STATE : 0;

    if (rc == 0 && (r->feed = feed_new(store, NULL, NULL)) == NULL) rc = LOOM_E_NOMEM;
    if (rc == 0) {
        random_entropy(r->secret, sizeof r->secret);
        r->one_in = one_in != 0 ? one_in : default_one_in(scope);
        r->collected_ms = clock_boot_ms();
        STORE_RELAXED(r->client_id, client_id);
        feed_take(r->feed); /* The trace does not count earlier reads. */
        feed_select(r->feed, feed_threshold(1.0 / r->one_in), scope->excluded_dbs);
    }
    pthread_mutex_unlock(&r->lock);
    return rc;
}

static void write_block(struct trace_recorder *r, const struct advisor_scope *scope,
                        struct text *out)
{
    const struct feed_batch batch = feed_take(r->feed);
    const struct trace_head head = {
        .one_in = r->one_in,
        .max_bytes = (uint64_t)((double)scope->max_bytes * scope->led_share),
        .max_items = (uint64_t)((double)scope->max_items * scope->led_share),
        .n_hits = batch.n_hits,
        .n_misses = batch.n_misses,
        .n_dropped = batch.n_dropped,
        .n_events = batch.n_events};

    trace_block_begin(out, &head);
    for (uint32_t i = 0; i < batch.n_events; i++) {
        struct advisor_event event = batch.events[i];

        event.hash = trace_siphash(r->secret, event.hash);
        trace_block_add(out, &event);
    }
    trace_block_end(out);
}

bool trace_recorder_collect(struct trace_recorder *r, const struct advisor_scope *scope,
                            uint64_t client_id, struct text *out)
{
    stall_lock(&r->lock);
    bool records = r->feed != NULL && r->client_id == client_id;

    if (records) {
        r->collected_ms = clock_boot_ms();
        write_block(r, scope, out);
    }
    pthread_mutex_unlock(&r->lock);
    return records;
}

void trace_recorder_stop(struct trace_recorder *r, uint64_t client_id)
{
    stall_lock(&r->lock);
    if (r->client_id == client_id) end_recording(r);
    pthread_mutex_unlock(&r->lock);
}

void trace_recorder_client_closed(struct trace_recorder *r, uint64_t client_id)
{
    if (LOAD_RELAXED(r->client_id) == client_id) STORE_RELAXED(r->closed_id, client_id);
}

void trace_recorder_tick(struct trace_recorder *r)
{
    if (LOAD_RELAXED(r->client_id) == 0 || pthread_mutex_trylock(&r->lock) != 0) return;
    if (LOAD_RELAXED(r->closed_id) == r->client_id ||
        clock_boot_ms() - r->collected_ms > TRACE_IDLE_MS)
        end_recording(r);
    pthread_mutex_unlock(&r->lock);
}
