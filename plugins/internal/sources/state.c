/* This file encodes the replicated state of a key (see state.h). */
#include "plugins/internal/sources/state.h"

#include "core/base/mem.h"
#include "core/base/pack.h"
#include "core/command/call.h"
#include "core/store/logged.h"

#define TAG_BYTES 4u
#define KIND_OFFSET (STATE_TAG_BYTES + LAYOUT_ID_BYTES)
#define PENDING_FORMAT 1u
#define MARKS_PER_STEP 64u

/* The expiry time of a loaded value has one of these remainders. Whole seconds have neither. */
#define EXPIRY_MODULUS 16u
#define EXPIRY_LOADED 5u
#define EXPIRY_REFRESHED 13u /* The value is also refreshed ahead of its expiry. */

static const char hex_digits[] = "0123456789abcdef";
static char tags[HASH_SLOTS][TAG_BYTES];

/* Each slot gets the first tag in this order. The order is a part of the data format. */
void state_init(void)
{
    static const char letters[] = "0123456789abcdefghijklmnopqrstuvwxyz";
    const uint32_t base = sizeof letters - 1;

    for (uint32_t i = 0, n_found = 0; n_found < HASH_SLOTS; i++) {
        char tag[TAG_BYTES];

        for (uint32_t k = 0, rest = i; k < TAG_BYTES; k++, rest /= base)
            tag[k] = letters[rest % base];
        char *known = tags[hash_slot(tag, TAG_BYTES)];

        if (*known != '\0') continue;
        memcpy(known, tag, TAG_BYTES);
        n_found++;
    }
}

void state_key_make(const struct source *source, const struct store_key *key, enum state_kind kind,
                    struct state_key *ret)
{
    const struct source_layout *layout = source_layout(source);
    const char rest[] = {(char)kind, hex_digits[layout->db], ':'};

    ASSERT(key->key.bytes <= SOURCE_KEY_MAX);
    ret->name[0] = '{';
    char *at = mempcpy(ret->name + 1, tags[key->slot], TAG_BYTES);
    *at++ = '}';
    at = mempcpy(mempcpy(at, layout->id, LAYOUT_ID_BYTES), rest, sizeof rest);
    memcpy(at, key->key.at, key->key.bytes);
    store_key_make(key->partition->store, slice_of(ret->name, STATE_HEAD_BYTES + key->key.bytes),
                   sources.state_db, &ret->key);
}

void state_key_of_kind(const struct store_key *state, enum state_kind kind, struct state_key *ret)
{
    memcpy(ret->name, state->key.at, state->key.bytes);
    ret->name[KIND_OFFSET] = (char)kind;
    store_key_make(state->partition->store, slice_of(ret->name, state->key.bytes), sources.state_db,
                   &ret->key);
}

static bool parse_hex(const char *at, size_t n_digits, uint64_t *ret)
{
    const char *digit;

    for (*ret = 0; n_digits > 0 && (digit = memchr(hex_digits, *at++, 16)) != NULL; n_digits--)
        *ret = *ret << 4 | (uint64_t)(digit - hex_digits);
    return n_digits == 0;
}

bool state_key_parse(struct loom_slice name, enum state_kind kind, struct state_owner *ret)
{
    uint64_t id, db;

    if (name.len < STATE_HEAD_BYTES || name.len > STATE_HEAD_BYTES + SOURCE_KEY_MAX ||
        *name.data != '{' || name.data[STATE_TAG_BYTES - 1] != '}' ||
        name.data[KIND_OFFSET] != (char)kind || !parse_hex(name.data + KIND_OFFSET + 1, 1, &db) ||
        !parse_hex(name.data + STATE_TAG_BYTES, LAYOUT_ID_BYTES, &id))
        return false;
    *ret = (struct state_owner){
        .key = slice_of(name.data + STATE_HEAD_BYTES, name.len - STATE_HEAD_BYTES),
        .prefix_bytes = id & 0xfff,
        .db = (uint8_t)db};
    SOURCES_EACH (source)
        if (source->name_crc == id >> 12) ret->source = source;
    if (ret->source == NULL || ret->prefix_bytes > ret->key.len) return false;
    const struct source_layout *layout = source_layout(ret->source);

    ret->is_former =
        ret->prefix_bytes != layout->prefix.len || !layout_has_key(layout, ret->key, ret->db);
    return true;
}

/* Space is made first, so that a policy with an admission filter cannot refuse the key before the
 * waiting command has read it. */
int state_put(const struct store_key *key, struct loom_slice value, uint64_t expires_ms)
{
    loom_entry *old = partition_find(key, STORE_PEEK);
    uint64_t overhead_bytes = key->key.bytes + 4 * sizeof(loom_entry);
    int rc = old != NULL && value_bytes(old) >= value.len
                 ? 0
                 : partition_reserve(key, value.len + overhead_bytes);

    if (rc != 0) return rc;
    return partition_put(key,
                         &(struct store_put){.value = value,
                                             .expires_ms = expires_ms,
                                             .old = partition_find(key, STORE_PEEK),
                                             .borrow = true},
                         NULL);
}

bool state_remove(const struct store_key *key)
{
    loom_entry *e = partition_find(key, STORE_PEEK);

    if (e != NULL) partition_remove(key, e);
    return e != NULL;
}

/* ---- marks ----------------------------------------------------------------------------------- */

struct mark mark_get(const struct source *source, const struct store_key *key)
{
    struct mark mark = {MARK_NONE, ""};
    struct value_view view;
    struct state_key state;

    state_key_make(source, key, STATE_MARK, &state);
    loom_entry *e = partition_find(&state.key, STORE_PEEK);

    if (e == NULL || !call_is_string(e) || value_read(key->partition, e, &view) != 0) return mark;
    if (view.bytes > 0 && view.bytes <= sizeof mark.text) {
        mark.kind = (enum mark_kind)view.at[0];
        memcpy(mark.text, view.at + 1, view.bytes - 1);
    }
    value_release(&view);
    return mark;
}

int mark_set(const struct source *source, const struct store_key *key, enum mark_kind kind,
             struct loom_slice text, uint64_t ttl_ms)
{
    char value[SOURCE_ERROR_BYTES] = {(char)kind};
    size_t bytes = text.len < sizeof value ? text.len : sizeof value - 1;
    struct state_key state;

    memcpy(value + 1, text.data, bytes);
    state_key_make(source, key, STATE_MARK, &state);
    /* A read of the client's key depends on the mark, so it must wait for the commit. */
    if (effects_are_recorded()) hazard_mark(effects_current, key->key.hash);
    return state_put(&state.key, slice_of(value, 1 + bytes), key->partition->now_ms + ttl_ms);
}

void mark_remove(const struct source *source, const struct store_key *key)
{
    struct state_key state;

    state_key_make(source, key, STATE_MARK, &state);
    state_remove(&state.key);
}

struct found_marks {
    uint8_t db, physical_db;
    uint32_t n;
    loom_entry *entries[MARKS_PER_STEP];
};

static void collect_mark(void *arg, loom_entry *e)
{
    struct found_marks *found = arg;
    struct state_owner owner;

    if (loom_entry_db(e) != found->physical_db || found->n == MARKS_PER_STEP) return;
    if (state_key_parse(slice_of(loom_entry_key(e), e->key_bytes), STATE_MARK, &owner) &&
        owner.db == found->db)
        found->entries[found->n++] = e;
}

void mark_remove_all(struct partition *p, uint8_t db)
{
    struct found_marks found = {.db = db, .physical_db = store_db(p->store, sources.state_db)};
    uint64_t cursor = 0;
    struct state_key state;

    while (p->db_expiring[found.physical_db] > 0) {
        found.n = 0;
        uint64_t next = partition_scan(p, found.physical_db, cursor, collect_mark, &found);

        for (uint32_t i = 0; i < found.n; i++) {
            loom_entry *e = found.entries[i];

            memcpy(state.name, loom_entry_key(e), e->key_bytes);
            store_key_make(p->store, slice_of(state.name, e->key_bytes), sources.state_db,
                           &state.key);
            partition_remove(&state.key, e);
        }
        if (found.n < MARKS_PER_STEP && (cursor = next) == 0) return;
    }
}

/* ---- the age of a cached value --------------------------------------------------------------- */

static bool tracks_age(const struct source *source)
{
    return source->settings.refresh_after_ms != 0 || source->settings.stale_for_ms != 0;
}

static bool is_loaded_value(const struct source *source, const loom_entry *e)
{
    uint64_t remainder = loom_entry_expires_ms(e) % EXPIRY_MODULUS;

    return tracks_age(source) && call_is_string(e) &&
           (remainder == EXPIRY_LOADED || remainder == EXPIRY_REFRESHED);
}

enum cached_age cached_age(const struct source *source, const struct store_key *key)
{
    const struct source_settings *s = &source->settings;
    const loom_entry *e = partition_find(key, STORE_PEEK);

    if (e == NULL) return CACHED_MISSING;
    if (!is_loaded_value(source, e)) return CACHED_FRESH;
    uint64_t expires_ms = loom_entry_expires_ms(e), left_ms = expires_ms - key->partition->now_ms;

    if (left_ms <= s->stale_for_ms) return CACHED_STALE;
    if (s->refresh_after_ms == 0 || expires_ms % EXPIRY_MODULUS != EXPIRY_REFRESHED)
        return CACHED_FRESH;
    /* Keys that were loaded together are spread by 10 %. The slot is the same on every node. */
    uint64_t early_ms = (uint64_t)s->refresh_after_ms * key->slot / HASH_SLOTS / 10;

    return left_ms - s->stale_for_ms <= s->ttl_ms - s->refresh_after_ms + early_ms
               ? CACHED_REFRESH_DUE
               : CACHED_FRESH;
}

int cached_put(const struct source *source, const struct store_key *key, struct loom_slice value,
               uint64_t ttl_ms)
{
    const struct source_settings *s = &source->settings;

    if (ttl_ms == 0) ttl_ms = s->ttl_ms;
    uint64_t expires_ms = ttl_ms != 0 ? key->partition->now_ms + ttl_ms + s->stale_for_ms : 0;
    /* A value with a shorter TTL than the section's could be due at every hit. */
    uint64_t remainder = ttl_ms >= s->ttl_ms ? EXPIRY_REFRESHED : EXPIRY_LOADED;

    if (expires_ms != 0 && tracks_age(source))
        expires_ms -= (expires_ms - remainder) % EXPIRY_MODULUS;
    return state_put(key, value, expires_ms);
}

void cached_note_write(const struct source *source, const struct store_key *key)
{
    loom_entry *e = tracks_age(source) ? partition_find(key, STORE_PEEK) : NULL;

    /* The entry already has an expiry field, so this cannot fail. */
    if (e != NULL && is_loaded_value(source, e))
        partition_expire(key, e, loom_entry_expires_ms(e) + 1, NULL);
}

/* ---- pending writes -------------------------------------------------------------------------- */

bool pending_write_parse(struct loom_slice bytes, struct pending_write *ret)
{
    struct unpack u = unpack_of(bytes);

    if (bytes.len < PENDING_HEAD_BYTES || unpack_u8(&u) != PENDING_FORMAT) return false;
    bool has_value = unpack_u8(&u) != 0;

    ret->version = unpack_u64(&u);
    ret->stored_version = unpack_u64(&u);
    ret->value = has_value ? unpack_rest(&u) : slice_of(NULL, 0);
    return ret->version != 0 && ret->version < INT64_MAX;
}

int pending_write_get(const struct store_key *state, struct pending_write *ret,
                      struct value_view *ret_view)
{
    loom_entry *e = partition_find(state, STORE_PEEK);

    *ret_view = (struct value_view){0};
    if (e == NULL || !call_is_string(e)) return 0;
    int rc = value_read(state->partition, e, ret_view);

    return rc != 0 ? rc : pending_write_parse(slice_of(ret_view->at, ret_view->bytes), ret);
}

int pending_write_put(const struct store_key *state, const struct pending_write *write)
{
    size_t bytes = PENDING_HEAD_BYTES + write->value.len;
    char *encoded = mem_alloc(MEM_BUFFER, bytes);

    if (encoded == NULL) return LOOM_E_NOMEM;
    struct pack p = pack_into(encoded, bytes);

    pack_u8(&p, PENDING_FORMAT);
    pack_u8(&p, write->value.data != NULL);
    pack_u64(&p, write->version);
    pack_u64(&p, write->stored_version);
    if (write->value.data != NULL) pack_bytes(&p, write->value.data, write->value.len);
    int rc = state_put(state, packed(&p), 0);

    mem_free(MEM_BUFFER, encoded);
    return rc;
}
