/* This file judges, stores and removes cached rows (see cached.h). */
#include "plugins/internal/sources/cached.h"

#include "core/base/mem.h"
#include "core/command/call.h"
#include "core/store/types.h"
#include "plugins/common/pack.h"
#include "plugins/internal/sources/claims.h"
#include "plugins/internal/sources/command_keys.h"
#include "plugins/internal/sources/freshness.h"

/* The expiry time of a copy of a row has one of these remainders. Whole seconds have neither. */
#define EXPIRY_MODULUS 16u
#define EXPIRY_LOADED 5u
#define EXPIRY_REFRESHED 13u /* The value is also refreshed ahead of its expiry. */
#define CLOCK_SLACK_MS 1000u

static bool is_expiry_of_row(uint64_t expires_ms)
{
    return expires_ms % EXPIRY_MODULUS == EXPIRY_LOADED ||
           expires_ms % EXPIRY_MODULUS == EXPIRY_REFRESHED;
}

static uint64_t round_expiry(uint64_t expires_ms, uint64_t remainder)
{
    return expires_ms - (expires_ms - remainder) % EXPIRY_MODULUS;
}

static uint64_t expiry_of_row(const struct source_settings *s, uint64_t now_ms, uint64_t ttl_ms)
{
    if (ttl_ms == 0 || (s->ttl_ms != 0 && ttl_ms > s->ttl_ms)) ttl_ms = s->ttl_ms;
    /* A value with a shorter TTL than the section's could be due at every hit. */
    return ttl_ms == 0 ? 0
                       : round_expiry(now_ms + ttl_ms + s->stale_for_ms,
                                      ttl_ms >= s->ttl_ms ? EXPIRY_REFRESHED : EXPIRY_LOADED);
}

/* ---- judging --------------------------------------------------------------------------------- */

bool cached_has_type(const struct source *source, loom_entry *e)
{
    if (source->layout->type == SOURCE_STRING) return call_is_string(e);
    return !call_is_string(e) && value_type(e) == key_uses_hash_type();
}

static enum cached_age age_by_expiry(const struct source_settings *s, const struct store_key *key,
                                     uint64_t expires_ms)
{
    uint64_t left_ms = expires_ms - key->partition->now_ms;

    if (!is_expiry_of_row(expires_ms)) return CACHED_FRESH;
    /* The row was cached before ttl or stale_for was lowered, so its age is unknown. */
    if (s->ttl_ms != 0 && left_ms > (uint64_t)s->ttl_ms + s->stale_for_ms + CLOCK_SLACK_MS)
        return CACHED_MISSING;
    if (left_ms <= s->stale_for_ms) return CACHED_STALE;
    if (s->refresh_after_ms == 0 || expires_ms % EXPIRY_MODULUS != EXPIRY_REFRESHED)
        return CACHED_FRESH;
    /* Keys that were loaded together are spread by 10 %. The slot is the same on every node. */
    uint64_t early_ms = (uint64_t)s->refresh_after_ms * key->slot / HASH_SLOTS / 10;

    return left_ms - s->stale_for_ms <= s->ttl_ms - s->refresh_after_ms + early_ms
               ? CACHED_REFRESH_DUE
               : CACHED_FRESH;
}

enum cached_age cached_age(const struct source *source, const struct store_key *key, loom_entry *e)
{
    uint64_t overdue_ms = freshness_overdue_ms(source, key->partition);

    if (e != NULL && !cached_has_type(source, e)) return CACHED_FRESH;
    if (overdue_ms == FRESHNESS_UNVERIFIED) return CACHED_MISSING;
    if (e == NULL || overdue_ms != 0) {
        const struct mark mark = mark_get(source, key);
        bool is_current = overdue_ms == 0 || mark.checked_ms + source->settings.max_staleness_ms >
                                                 key->partition->now_ms;

        if (e == NULL)
            return mark.kind == MARK_ABSENT && is_current ? CACHED_FRESH : CACHED_MISSING;
        if (!is_current)
            return overdue_ms <= source->settings.stale_for_ms ? CACHED_STALE : CACHED_MISSING;
    }
    return age_by_expiry(&source->settings, key, loom_entry_expires_ms(e));
}

/* ---- storing --------------------------------------------------------------------------------- */

/* note_current() replaces the mark of a key that was current at the given time. */
static int note_current(const struct source *source, const struct store_key *key, bool is_absent,
                        uint64_t current_ms)
{
    const struct source_settings *s = &source->settings;
    const struct mark mark = {is_absent ? MARK_ABSENT : MARK_CHECKED, current_ms, ""};

    if (is_absent) return mark_set(source, key, &mark, s->absent_ttl_ms);
    if (s->listens && freshness_overdue_ms(source, key->partition) != 0)
        return mark_set(source, key, &mark, s->max_staleness_ms);
    mark_remove(source, key);
    return 0;
}

/* put_fields() lets HSET build the value, because only the data type knows its format. */
static int put_fields(struct call *call, const struct store_key *key, struct loom_slice fields,
                      uint64_t expires_ms)
{
    uint32_t argc = 2;
    loom_entry *e;

    for (struct unpack u = unpack_of(fields); !u.bad && unpack_left(&u) > 0; argc++)
        unpack_slice(&u, unpack_u32(&u));
    struct loom_slice *argv = mem_alloc(MEM_BUFFER, argc * sizeof *argv);
    struct unpack u = unpack_of(fields);

    if (argv == NULL) return LOOM_E_NOMEM;
    argv[0] = slice_of_text("hset");
    argv[1] = name_of_key(key);
    for (uint32_t i = 2; i < argc; i++) argv[i] = unpack_slice(&u, unpack_u32(&u));
    state_remove(key);
    /* Space is made first, for the same reason as in state_put(). */
    int rc = u.bad ? LOOM_E_INVALID : partition_reserve(key, 2 * fields.len + key->key.bytes + 64);

    if (rc == 0) rc = run_on_key(call, key, argc, argv, NULL);
    mem_free(MEM_BUFFER, argv);
    if (rc == 0 && expires_ms != 0 && (e = partition_find(key, STORE_PEEK)) != NULL)
        rc = partition_expire(key, e, expires_ms, NULL);
    if (rc != 0) state_remove(key);
    return rc;
}

int cached_put(struct call *call, const struct source *source, const struct store_key *key,
               struct cached_row row)
{
    uint64_t expires_ms = expiry_of_row(&source->settings, key->partition->now_ms, row.ttl_ms);
    int rc = 0;

    if (row.value.data == NULL) state_remove(key);
    else if (source->layout->type == SOURCE_HASH) rc = put_fields(call, key, row.value, expires_ms);
    else rc = state_put_row(key, row.value, expires_ms);
    return rc != 0 ? rc : note_current(source, key, row.value.data == NULL, row.current_ms);
}

void cached_drop(const struct source *source, const struct store_key *key)
{
    const struct loom_slice name = name_of_key(key);
    loom_entry *e = partition_find(key, STORE_PEEK);

    claim_cancel(key);
    if (e != NULL && cached_has_type(source, e)) partition_remove(key, e);
    /* A client-side cache may have the absence. */
    if (mark_remove(source, key) && e == NULL && LOAD_RELAXED(key->partition->notifies_changes))
        observer_notify_change(key->partition, &name);
}

/* ---- the writes of clients ------------------------------------------------------------------- */

static int change_expiry(const struct store_key *key, loom_entry *e, uint64_t expires_ms)
{
    return expires_ms == loom_entry_expires_ms(e) ? 0 : partition_expire(key, e, expires_ms, NULL);
}

static uint64_t earlier_expiry(uint64_t a_ms, uint64_t b_ms)
{
    return a_ms == 0 || (b_ms != 0 && b_ms < a_ms) ? b_ms : a_ms;
}

/* limit_own_value() is for a value that is only in the cache, and must thus never be refreshed. */
static int limit_own_value(const struct source *source, const struct store_key *key, loom_entry *e)
{
    uint64_t ttl_ms = source->settings.ttl_ms;
    uint64_t expires_ms =
        earlier_expiry(loom_entry_expires_ms(e), ttl_ms != 0 ? key->partition->now_ms + ttl_ms : 0);

    return change_expiry(key, e, expires_ms + is_expiry_of_row(expires_ms));
}

int cached_note_value(const struct source *source, const struct store_key *key, loom_entry *e)
{
    uint64_t now_ms = key->partition->now_ms;
    int rc = source_writes(source)
                 ? change_expiry(key, e, expiry_of_row(&source->settings, now_ms, 0))
                 : limit_own_value(source, key, e);

    return rc != 0 ? rc : note_current(source, key, false, now_ms);
}

/* A copy must not live longer than it would have, because it would then never be loaded again. */
int cached_note_expiry(const struct source *source, const struct store_key *key, loom_entry *e,
                       uint64_t old_ms)
{
    if (!is_expiry_of_row(old_ms)) return limit_own_value(source, key, e);
    uint64_t expires_ms = earlier_expiry(loom_entry_expires_ms(e), old_ms);

    return change_expiry(key, e,
                         expires_ms == old_ms ? old_ms : round_expiry(expires_ms, EXPIRY_LOADED));
}
