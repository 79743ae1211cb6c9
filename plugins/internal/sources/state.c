/* This file encodes the replicated state of a key (see state.h). */
#include "plugins/internal/sources/state.h"

#include "core/base/mem.h"
#include "core/base/text.h"
#include "core/store/logged.h"
#include "core/store/types.h"
#include "plugins/common/pack.h"

#define TAG_BYTES 4u
#define MARK_HEAD_BYTES 9u
#define PENDING_FORMAT 2u
#define PENDING_HEAD_BYTES (15u + LAYOUT_ID_BYTES)

static const char hex_digits[] = "0123456789abcdef";
static char tags[HASH_SLOTS][TAG_BYTES];
/* The type has no command and no validate(), so no client can create or restore its values. */
static const struct loom_type state_type = {
    .struct_size = sizeof state_type, .version = 1, .name = SOURCE_STATE_TYPE};
static uint8_t state_type_number;

int state_register_type(void)
{
    int rc = state_type_number == 0 ? types_register(&state_type, TYPES_OWN_VENDOR) : 0;

    if (rc == 0) state_type_number = types_kind(&state_type);
    return rc;
}

/* ---- names ----------------------------------------------------------------------------------- */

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

void state_head_write(char *to, uint16_t slot, enum state_kind kind, const char *id)
{
    to = mempcpy(mempcpy(to, STATE_PREFIX "{", sizeof STATE_PREFIX), tags[slot], TAG_BYTES);
    *to++ = '}';
    *to++ = (char)kind;
    *(char *)mempcpy(to, id, LAYOUT_ID_BYTES) = ':';
}

void state_key_make(const struct source *source, const struct store_key *key, enum state_kind kind,
                    struct state_key *ret)
{
    ASSERT(key->key.bytes <= SOURCE_KEY_MAX);
    state_head_write(ret->name, key->slot, kind, source_layout(source)->id);
    memcpy(ret->name + STATE_HEAD_BYTES, key->key.at, key->key.bytes);
    store_key_make(key->partition->store, slice_of(ret->name, STATE_HEAD_BYTES + key->key.bytes),
                   sources.state_db, &ret->key);
}

static bool parse_hex(const char *at, size_t n_digits, uint64_t *ret)
{
    const char *digit;

    for (*ret = 0; n_digits > 0 && (digit = memchr(hex_digits, *at++, 16)) != NULL; n_digits--)
        *ret = *ret << 4 | (uint64_t)(digit - hex_digits);
    return n_digits == 0;
}

static uint64_t id_of_name(struct loom_slice name)
{
    uint64_t id;

    return parse_hex(name.data + STATE_KIND_OFFSET + 1, LAYOUT_ID_BYTES, &id) ? id : UINT64_MAX;
}

enum state_kind state_kind_of(struct loom_slice name)
{
    if (!slice_begins(name, STATE_PREFIX)) return STATE_NONE;
    if (slice_equal_text(name, STATE_LETTERS_KEY)) return STATE_LETTERS;
    if (slice_equal_text(name, SOURCE_STATE_SEAL)) return STATE_SEAL;
    if (name.len < STATE_HEAD_BYTES || name.len > STATE_HEAD_BYTES + SOURCE_KEY_MAX ||
        name.data[strlen(STATE_PREFIX)] != '{' || name.data[STATE_KIND_OFFSET - 1] != '}' ||
        memchr("mwop", name.data[STATE_KIND_OFFSET], 4) == NULL || id_of_name(name) == UINT64_MAX)
        return STATE_NONE;
    return (enum state_kind)name.data[STATE_KIND_OFFSET];
}

struct source *state_source_of(struct loom_slice name)
{
    uint64_t crc = id_of_name(name) >> 28;

    SOURCES_EACH (source)
        if (source->name_crc == crc) return source;
    return NULL;
}

bool state_key_parse(struct loom_slice name, enum state_kind kind, struct state_owner *ret)
{
    if (state_kind_of(name) != kind || (ret->source = state_source_of(name)) == NULL) return false;
    const struct source_layout *layout = source_layout(ret->source);
    uint64_t id = id_of_name(name);
    size_t prefix_bytes = id >> 16 & 0xfff, suffix_bytes = id >> 4 & 0xfff;

    ret->key = state_client_key(name);
    if (prefix_bytes + suffix_bytes > ret->key.len) return false;
    ret->id = slice_of(ret->key.data + prefix_bytes, ret->key.len - prefix_bytes - suffix_bytes);
    ret->db = id & 0xf;
    ret->is_former = memcmp(name.data + STATE_KIND_OFFSET + 1, layout->id, LAYOUT_ID_BYTES) != 0 ||
                     !layout_has_key(layout, ret->key, ret->db);
    return true;
}

/* ---- any key --------------------------------------------------------------------------------- */

enum state_kind state_kind_of_entry(const loom_entry *e)
{
    if (e == NULL || entry_type_number(e) != state_type_number) return STATE_NONE;
    return state_kind_of(slice_of(loom_entry_key(e), e->key_bytes));
}

/* Space is made first, so that a policy with an admission filter cannot refuse the key before the
 * waiting command has read it. */
static int put_with_space(const struct store_key *key, struct store_put put)
{
    loom_entry *old = partition_find(key, STORE_PEEK);
    uint64_t overhead_bytes = key->key.bytes + 4 * sizeof(loom_entry);
    int rc = old != NULL && value_bytes(old) >= put.value.len
                 ? 0
                 : partition_reserve(key, put.value.len + overhead_bytes);

    if (rc != 0) return rc;
    put.old = partition_find(key, STORE_PEEK);
    put.borrow = true;
    return partition_put(key, &put, NULL);
}

/* If the key exists, only the difference is logged. */
int state_put(const struct store_key *key, struct loom_slice value, uint64_t expires_ms)
{
    const loom_entry *old = partition_find(key, STORE_PEEK);

    if (old != NULL && entry_type_number(old) != state_type_number) return LOOM_E_STATE;
    return put_with_space(key, (struct store_put){.value = value,
                                                  .expires_ms = expires_ms,
                                                  .kind = state_type_number,
                                                  .is_update = true});
}

int state_put_row(const struct store_key *key, struct loom_slice value, uint64_t expires_ms)
{
    return put_with_space(key, (struct store_put){.value = value, .expires_ms = expires_ms});
}

bool state_remove(const struct store_key *key)
{
    loom_entry *e = partition_find(key, STORE_PEEK);

    if (e != NULL) partition_remove(key, e);
    return e != NULL;
}

static void collect_name(void *names, loom_entry *e)
{
    if (e->key_bytes > STATE_HEAD_BYTES + SOURCE_KEY_MAX) return;
    text_add_bytes(names, &e->key_bytes, sizeof e->key_bytes);
    text_add_bytes(names, loom_entry_key(e), e->key_bytes);
}

static void collect_state_name(void *names, loom_entry *e)
{
    if (entry_type_number(e) == state_type_number) collect_name(names, e);
}

int state_scan(struct partition *p, uint8_t db, uint64_t *cursor,
               void (*each)(void *arg, const struct store_key *key), void *arg)
{
    struct text names = {0};
    struct store_key key;
    uint16_t bytes;

    *cursor = partition_scan(p, store_db(p->store, db), *cursor,
                             db == sources.state_db ? collect_state_name : collect_name, &names);
    int rc = names.failed ? LOOM_E_NOMEM : 0;

    for (size_t at = 0; rc == 0 && at < names.used; at += sizeof bytes + bytes) {
        memcpy(&bytes, names.at + at, sizeof bytes);
        store_key_make(p->store, slice_of(names.at + at + sizeof bytes, bytes), db, &key);
        each(arg, &key);
    }
    text_free(&names);
    return rc;
}

/* ---- marks ----------------------------------------------------------------------------------- */

struct mark mark_get(const struct source *source, const struct store_key *key)
{
    struct mark mark = {MARK_NONE, 0, ""};
    struct value_view view;
    struct state_key state;

    state_key_make(source, key, STATE_MARK, &state);
    loom_entry *e = partition_find(&state.key, STORE_PEEK);

    if (state_kind_of_entry(e) != STATE_MARK || value_read(key->partition, e, &view) != 0)
        return mark;
    if (view.bytes >= MARK_HEAD_BYTES && view.bytes < MARK_HEAD_BYTES + sizeof mark.error) {
        mark.kind = (enum mark_kind)view.at[0];
        mark.checked_ms = le_get(view.at + 1, 8);
        memcpy(mark.error, view.at + MARK_HEAD_BYTES, view.bytes - MARK_HEAD_BYTES);
    }
    value_release(&view);
    return mark;
}

/* A read of the client's key depends on the mark, so it must wait for the commit. */
static void mark_hazard(const struct store_key *key)
{
    if (effects_are_recorded()) hazard_mark(effects_current, key->key.hash);
}

int mark_set(const struct source *source, const struct store_key *key, const struct mark *mark,
             uint64_t ttl_ms)
{
    char value[MARK_HEAD_BYTES + sizeof mark->error] = {(char)mark->kind};
    size_t bytes = strlen(mark->error);
    struct state_key state;

    memcpy(le_put(value + 1, mark->checked_ms, 8), mark->error, bytes);
    state_key_make(source, key, STATE_MARK, &state);
    mark_hazard(key);
    return state_put(&state.key, slice_of(value, MARK_HEAD_BYTES + bytes),
                     key->partition->now_ms + ttl_ms);
}

bool mark_remove(const struct source *source, const struct store_key *key)
{
    struct state_key state;

    state_key_make(source, key, STATE_MARK, &state);
    return state_remove(&state.key);
}

/* ---- pending writes -------------------------------------------------------------------------- */

bool pending_write_parse(struct loom_slice bytes, struct pending_write *ret)
{
    struct unpack u = unpack_of(bytes);

    if (bytes.len < PENDING_HEAD_BYTES || unpack_u8(&u) != PENDING_FORMAT) return false;
    ret->flags = unpack_u8(&u);
    bool has_value = unpack_u8(&u) != 0;

    ret->version = unpack_u64(&u);
    memcpy(ret->outcome_id, unpack_slice(&u, LAYOUT_ID_BYTES).data, LAYOUT_ID_BYTES);
    ret->note = unpack_slice(&u, unpack_u32(&u));
    ret->value = has_value ? unpack_rest(&u) : slice_of(NULL, 0);
    return !u.bad && ret->version != 0 && ret->version < INT64_MAX;
}

struct loom_slice pending_write_encode(const struct pending_write *write)
{
    size_t bytes = PENDING_HEAD_BYTES + write->note.len + write->value.len;
    char *encoded = mem_alloc(MEM_BUFFER, bytes);

    if (encoded == NULL) return slice_of(NULL, 0);
    struct pack p = pack_into(encoded, bytes);

    pack_u8(&p, PENDING_FORMAT);
    pack_u8(&p, write->flags);
    pack_u8(&p, write->value.data != NULL);
    pack_u64(&p, write->version);
    pack_bytes(&p, write->outcome_id, LAYOUT_ID_BYTES);
    pack_u32(&p, (uint32_t)write->note.len);
    if (write->note.len != 0) pack_bytes(&p, write->note.data, write->note.len);
    if (write->value.len != 0) pack_bytes(&p, write->value.data, write->value.len);
    return packed(&p);
}

int pending_write_get(const struct store_key *state, struct pending_write *ret,
                      struct value_view *ret_view)
{
    loom_entry *e = partition_find(state, STORE_PEEK);

    *ret_view = (struct value_view){0};
    if (state_kind_of_entry(e) != STATE_PENDING) return 0;
    int rc = value_read(state->partition, e, ret_view);

    return rc != 0 ? rc : pending_write_parse(slice_of(ret_view->at, ret_view->bytes), ret);
}

int pending_write_put(const struct store_key *state, const struct pending_write *write)
{
    const struct loom_slice encoded = pending_write_encode(write);
    int rc = encoded.data != NULL ? state_put(state, encoded, 0) : LOOM_E_NOMEM;

    mem_free(MEM_BUFFER, (void *)(uintptr_t)encoded.data);
    return rc;
}

int pending_write_add_flag(const struct store_key *state, enum pending_flag flag)
{
    struct pending_write write;
    struct value_view view;
    int rc = pending_write_get(state, &write, &view);

    ASSERT(rc != 0);
    if (rc == 1) {
        write.flags |= (uint8_t)flag;
        rc = pending_write_put(state, &write);
    }
    value_release(&view);
    return rc;
}
