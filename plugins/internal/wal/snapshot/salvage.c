/* This file rebuilds the values that the storage tier cannot read (salvage.h). It replays only the
 * records of their keys, on private copies. The tier's checksum then confirms each result. */
#include "plugins/internal/wal/snapshot/salvage.h"

#include <inttypes.h>
#include <lz4.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/crc32c.h"
#include "core/base/hash.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/store/extension.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/files/load_memory.h"
#include "plugins/internal/wal/records/checkpoint_record.h"
#include "plugins/internal/wal/records/redo.h"
#include "plugins/internal/wal/snapshot/snapshotter_private.h"

/* These limits keep a backend that has lost everything from occupying a snapshot for days. The
 * keys that were repaired stay repaired, so the next snapshot gets further. */
#define ROUNDS_MAX 16u
#define PASSES_MAX 32u
#define ROUND_BYTES_MIN (1u << 20)
#define ROUND_BYTES_MAX (256u << 20)
#define LOGGED_KEY_BYTES 200u

enum version_kind {
    VERSION_PLAIN,  /* The bytes are the value. An absent key or an object has no bytes. */
    VERSION_LZ4,    /* The bytes are a compressed string in its stored form. */
    VERSION_LINKED, /* The bytes are the name of a key that must be traced too. */
    VERSION_UNKNOWN
};

/* A version is the value of one key at the current position of the replay. */
struct version {
    char *at;
    uint32_t bytes;
    enum version_kind kind;
};

struct traced {
    struct index_node node;
    struct traced *next;
    struct version versions[STORE_DBS]; /* The array is indexed by logical database. */
    struct loom_slice name;
};

struct wanted {
    struct wanted *next;
    struct traced *traced;
    uint32_t crc, bytes, head_bytes;
    uint16_t group;
    uint8_t db, physical_db; /* physical_db is STORE_DBS if the key has another value by now. */
    bool is_lz4;
    char head[];
};

/* ---- versions -------------------------------------------------------------------------------- */

static struct loom_slice version_bytes(const struct version *v)
{
    return slice_of(v->at != NULL ? v->at : "", v->bytes);
}

static void version_clear(struct version *v, enum version_kind kind)
{
    mem_free(MEM_BACKGROUND, v->at);
    *v = (struct version){.kind = kind};
}

/* Without memory the version becomes unknown, which is harmless if a later record replaces it. */
static bool version_resize(struct version *v, uint64_t bytes)
{
    bool fits = bytes <= STORE_VALUE_MAX && (bytes <= v->bytes || mem_is_available(bytes));
    char *at = fits ? mem_realloc(MEM_BACKGROUND, v->at, bytes + 1) : NULL;

    if (at == NULL) {
        version_clear(v, VERSION_UNKNOWN);
        return false;
    }
    if (bytes > v->bytes) memset(at + v->bytes, 0, bytes - v->bytes);
    *v = (struct version){at, (uint32_t)bytes, v->kind};
    return true;
}

static void version_set(struct version *v, enum version_kind kind, struct loom_slice bytes)
{
    version_clear(v, kind);
    if (version_resize(v, bytes.len)) memcpy(v->at, bytes.data, bytes.len);
}

/* version_unpack() returns true if the version is, or has become, a plain value. */
static bool version_unpack(struct version *v)
{
    struct value_view view = {.at = v->at, .bytes = v->bytes};

    if (v->kind != VERSION_LZ4) return v->kind == VERSION_PLAIN;
    if (value_unpack(ENTRY_TYPE_STRING_LZ4, &view) != 0) version_clear(v, VERSION_UNKNOWN);
    else version_set(v, VERSION_PLAIN, slice_of(view.at, view.bytes));
    value_release(&view);
    return v->kind == VERSION_PLAIN;
}

/* ---- traced keys ----------------------------------------------------------------------------- */

static uint64_t name_hash(struct loom_slice name) { return hash_key(name.data, name.len, 0, 0); }

static struct traced *traced_find(const struct salvage *s, struct loom_slice name)
{
    for (struct index_node *node = index_chain(&s->index, name_hash(name)); node != NULL;
         node = node->next)
        if (slice_equal(((struct traced *)node)->name, name)) return (struct traced *)node;
    return NULL;
}

static struct traced *traced_add(struct salvage *s, struct loom_slice name)
{
    struct traced *traced = traced_find(s, name);

    if (traced != NULL) return traced;
    if ((traced = mem_zalloc(MEM_BACKGROUND, sizeof *traced + name.len)) == NULL) return NULL;
    traced->name = slice_of(memcpy(traced + 1, name.data, name.len), name.len);
    traced->node.hash = name_hash(name);
    traced->next = s->traced;
    if (index_add(&s->index, &traced->node) == 0) return s->traced = traced;
    mem_free(MEM_BACKGROUND, traced);
    return NULL;
}

static void traced_clear(struct traced *traced)
{
    for (uint32_t db = 0; db < STORE_DBS; db++) version_clear(&traced->versions[db], VERSION_PLAIN);
}

void salvage_clear(struct salvage *s)
{
    for (struct wanted *next; s->wanted != NULL; s->wanted = next) {
        next = s->wanted->next;
        mem_free(MEM_BACKGROUND, s->wanted);
    }
    for (struct traced *next; s->traced != NULL; s->traced = next) {
        next = s->traced->next;
        traced_clear(s->traced);
        index_remove(&s->index, &s->traced->node);
        mem_free(MEM_BACKGROUND, s->traced);
    }
    s->bytes = 0;
}

/* ---- replaying ------------------------------------------------------------------------------- */

static int check_stopped(const struct capture *t, struct error *error)
{
    return LOAD_RELAXED(t->s->stop) ? snapshotter_canceled(error) : 0;
}

static int replay_block(void *arg, uint16_t group, struct loom_slice records, uint64_t n,
                        struct error *error)
{
    struct capture *t = arg;

    (void)group;
    for (struct unpack u = unpack_of(records); n > 0; n--) {
        struct checkpoint_record record = {.kind = CHECKPOINT_OTHER};
        const char *why = unpack_left(&u) > 0 && (uint8_t)*u.at == CHECKPOINT_OTHER
                              ? checkpoint_other_parse(&u, &record.value)
                              : checkpoint_record_parse(&u, &record);

        if (why != NULL)
            return error_set(error, LOOM_E_CORRUPT, "invalid snapshot record: %s", why);
        struct traced *traced =
            record.kind <= CHECKPOINT_PACKED ? traced_find(&t->salvage, record.key) : NULL;

        if (traced != NULL)
            version_set(&traced->versions[record.db],
                        record.kind == ENTRY_TYPE_STRING_LZ4 ? VERSION_LZ4 : VERSION_PLAIN,
                        record.value);
    }
    return check_stopped(t, error);
}

static void replay_link(const struct salvage *s, struct version *v, struct unpack *body)
{
    uint8_t db = unpack_u8(body) % STORE_DBS;
    const struct traced *from = traced_find(s, unpack_rest(body));

    if (from == NULL) version_set(v, VERSION_LINKED, unpack_rest(body));
    else if (&from->versions[db] != v)
        version_set(v, from->versions[db].kind, version_bytes(&from->versions[db]));
}

static void replay_delta(struct version *v, struct loom_slice delta)
{
    char *at = NULL;
    size_t bytes;

    if (!version_unpack(v)) return;
    if (effect_delta_apply(delta, version_bytes(v), &at, &bytes) != 0)
        version_clear(v, VERSION_UNKNOWN);
    else version_set(v, VERSION_PLAIN, slice_of(at, bytes));
    mem_free(MEM_BUFFER, at);
}

/* replay_keyed() does to a version what records/redo.c does to a key. */
static void replay_keyed(const struct salvage *s, struct version *v,
                         const struct effect_record *record)
{
    struct unpack body = unpack_of(record->body);

    switch ((enum effect_kind)record->kind) {
    case EFFECT_STRING: version_set(v, VERSION_PLAIN, record->body); break;
    case EFFECT_PACKED:
        unpack_slice(&body, unpack_u8(&body) + 1u); /* The type precedes the value. */
        version_set(v, VERSION_PLAIN, unpack_rest(&body));
        break;
    case EFFECT_DELTA: replay_delta(v, record->body); break;
    case EFFECT_SPLICE:
        unpack_slice(&body, EFFECT_CHECK_BYTES);
        if (version_unpack(v) && version_resize(v, record->number) &&
            !redo_runs(unpack_rest(&body), v->at, v->bytes))
            version_clear(v, VERSION_UNKNOWN);
        break;
    case EFFECT_LINK: replay_link(s, v, &body); break;
    case EFFECT_OBJECT:
    case EFFECT_DELETE: version_clear(v, VERSION_PLAIN); break;
    case EFFECT_NAMED:
        version_clear(v, VERSION_UNKNOWN);
        break; /* Only a cluster has uploads. */
    /* replay_payload() handles the next two kinds. The others change no string or packed value. */
    case EFFECT_SWAP:
    case EFFECT_FLUSH:
    case EFFECT_PATCH:
    case EFFECT_PATCH_END:
    case EFFECT_EXPIRY:
    case EFFECT_METADATA_ADD:
    case EFFECT_METADATA_REMOVE:
    case EFFECT_WAITER_ADD:
    case EFFECT_WAITER_RETRY:
    case EFFECT_WAITER_REMOVE:
    case EFFECT_UPLOAD_CHUNK:
    case EFFECT_UPLOAD:
    case EFFECT_TOKEN:
    case EFFECT_ELEMENTS_EXPIRED:
    case EFFECT_EPOCH:
    case EFFECT_EVENT:
    case EFFECT_SESSION:
    case EFFECT_REPLY: break;
    }
}

static void replay_swap(struct traced *traced, const struct effect_record *record)
{
    const struct version was = traced->versions[record->db];

    traced->versions[record->db] = traced->versions[record->number % STORE_DBS];
    traced->versions[record->number % STORE_DBS] = was;
}

static void replay_flush(struct traced *traced, const struct effect_record *record)
{
    uint64_t slot = hash_slot(traced->name.data, traced->name.len);

    if (slot - (record->number >> 16) >= (record->number & 0xffff)) return;
    if (record->db == EFFECT_ALL_DBS) traced_clear(traced);
    else version_clear(&traced->versions[record->db], VERSION_PLAIN);
}

static int replay_payload(const struct salvage *s, struct loom_slice payload, struct error *error)
{
    struct effect_record record = {0};
    struct log_entry entry;
    int rc = log_entry_parse(payload, &entry, error);

    if (rc != 0) return rc;
    while ((rc = log_entry_next(&entry.records, &record, NULL)) == 1) {
        struct traced *traced;

        if (record.kind == EFFECT_SWAP)
            for (traced = s->traced; traced != NULL; traced = traced->next)
                replay_swap(traced, &record);
        else if (record.kind == EFFECT_FLUSH)
            for (traced = s->traced; traced != NULL; traced = traced->next)
                replay_flush(traced, &record);
        else if ((traced = traced_find(s, record.key)) != NULL)
            replay_keyed(s, &traced->versions[record.db], &record);
    }
    return rc == 0 ? 0 : error_set(error, rc, "corrupt log entry: invalid record");
}

/* replay_history() brings the traced keys from the snapshot `base` to the new checkpoint. All
 * commands of a standalone node are in group 0. */
static int replay_history(struct capture *t, const struct snapshot_found *base, struct error *error)
{
    const struct snapshot_cut *from = &base->cut;
    uint64_t skip = from->n_groups > 0 ? from->groups[0].index : 0;
    struct wal_cursor cursor = {.next = from->position};
    int rc = 0;

    for (struct traced *traced = t->salvage.traced; traced != NULL; traced = traced->next)
        traced_clear(traced);
    for (uint32_t i = 0; rc == 0 && i < from->n_groups; i++)
        if (from->membership_id == 0 || from->groups[i].group != from->membership_id)
            rc = snapshot_load(t->wal_node->disk, t->wal_node->dir, base, from->groups[i].group,
                               replay_block, t, error);
    while (rc == 0 && cursor.next < t->cut.position) {
        const struct wal_frame *frame = &cursor.frame;

        rc = wal_read(t->wal_node->log, cursor.next, &cursor, error);
        if (rc == 0 && frame->kind == WAL_ENTRY && frame->type == RAFT_COMMAND &&
            frame->index > skip)
            rc = replay_payload(&t->salvage, frame->payload, error);
        if (rc == 0) rc = check_stopped(t, error);
    }
    wal_cursor_free(&cursor);
    return rc;
}

/* trace_sources() adds the keys from which wanted values were copied. It returns true if it has
 * added any. */
static bool trace_sources(struct salvage *s)
{
    const struct traced *before = s->traced;

    for (const struct wanted *w = s->wanted; w != NULL; w = w->next)
        if (w->traced->versions[w->db].kind == VERSION_LINKED)
            traced_add(s, version_bytes(&w->traced->versions[w->db]));
    return s->traced != before;
}

static int rebuild_versions(struct capture *t, struct error *error)
{
    struct snapshot_found found[SNAPSHOT_FOUND_MAX];
    size_t n = 0;
    int rc = snapshot_list(t->wal_node->disk, t->wal_node->dir, found, &n, NULL, NULL, error);

    if (n == 0) found[0] = (struct snapshot_found){0};
    for (uint32_t pass = 0; rc == 0 && pass < PASSES_MAX; pass++)
        if ((rc = replay_history(t, &found[0], error)) == 0 && !trace_sources(&t->salvage)) break;
    for (size_t i = 0; i < n; i++) snapshot_found_free(&found[i]);
    return rc;
}

/* ---- the keys in the store ------------------------------------------------------------------- */

/* lock_offloaded() locks the partition of a key, and returns its entry if that is offloaded. */
static loom_entry *lock_offloaded(struct store *store, const struct wanted *w, uint8_t physical_db,
                                  struct store_key *ret)
{
    store_key_make_physical(store, w->traced->name, physical_db, ret);
    partition_lock(ret->partition, clock_unix_ms());
    loom_entry *e = key_index_find(&ret->partition->keys, &ret->key);

    return e != NULL && entry_is_offloaded(e) ? e : NULL;
}

/* flag_entry() flags the entry that has the unreadable value, and returns its physical database.
 * The location identifies the value only now, while a hold keeps the backend from reusing it. */
static uint8_t flag_entry(struct store *store, const struct wanted *w, uint64_t location)
{
    for (uint8_t db = 0; location != 0 && db < STORE_DBS; db++) {
        struct store_key key;
        loom_entry *e = lock_offloaded(store, w, db, &key);
        bool is_found = e != NULL && entry_locator(e)->place == location;

        if (is_found) entry_locator(e)->awaits_repair = true;
        partition_unlock(key.partition);
        if (is_found) return db;
    }
    return STORE_DBS;
}

static void repair_entry(struct store *store, const struct wanted *w, struct blob *value)
{
    struct store_key key;

    if (w->physical_db == STORE_DBS) return;
    loom_entry *e = lock_offloaded(store, w, w->physical_db, &key);

    if (e != NULL && entry_locator(e)->awaits_repair)
        store_tier(store)->repair(key.partition, e, value);
    partition_unlock(key.partition);
    store_tier(store)->rebalance(store, clock_unix_ms());
}

/* ---- the new snapshot ------------------------------------------------------------------------ */

static void log_unreadable(struct loom_slice key, uint8_t db)
{
    LOG_ERROR("wal", "unreadable value blocks snapshots: database %u, key '%.*s'", db,
              (int)(key.len < LOGGED_KEY_BYTES ? key.len : LOGGED_KEY_BYTES), key.data);
}

int salvage_note(void *capture, const struct checkpoint_unreadable *record)
{
    struct capture *t = capture;
    struct salvage *s = &t->salvage;

    if (t->wal_node->cluster != NULL || s->n_rounds == ROUNDS_MAX) {
        log_unreadable(record->key, record->db);
        return record->rc;
    }
    const struct locator locator = store_tier(t->wal_node->store)->locate(record->hold);
    struct traced *traced = traced_add(s, record->key);
    struct wanted *w =
        traced != NULL ? mem_alloc(MEM_BACKGROUND, sizeof *w + record->head.len) : NULL;

    if (w == NULL) return LOOM_E_NOMEM;
    *w = (struct wanted){.next = s->wanted,
                         .traced = traced,
                         .crc = locator.crc,
                         .bytes = locator.bytes,
                         .head_bytes = (uint32_t)record->head.len,
                         .group = t->holders[record->partition],
                         .db = record->db,
                         .is_lz4 = record->kind == ENTRY_TYPE_STRING_LZ4};
    memcpy(w->head, record->head.data, record->head.len);
    w->physical_db = flag_entry(t->wal_node->store, w, locator.place);
    s->wanted = w;
    s->bytes += sizeof *traced + sizeof *w + 2 * record->head.len + w->bytes;
    return 0;
}

bool salvage_is_full(const struct salvage *s)
{
    return s->bytes != 0 && s->bytes >= headroom_part(8, ROUND_BYTES_MIN, ROUND_BYTES_MAX);
}

/* stored_form() returns the wanted value as the tier had it, or NULL if it was not rebuilt. */
static struct blob *stored_form(const struct wanted *w)
{
    struct version *v = &w->traced->versions[w->db];
    struct blob *blob = NULL;

    if (w->is_lz4 && v->kind == VERSION_PLAIN && v->bytes > w->bytes) {
        /* As in core/store/value.c, the block follows the length and is shorter than the value. */
        struct blob *packed = blob_new(v->bytes);

        if (packed == NULL) return NULL;
        char *block = mempcpy(blob_data(packed), &v->bytes, sizeof v->bytes);
        int n =
            LZ4_compress_default(v->at, block, (int)v->bytes, (int)(v->bytes - sizeof v->bytes));

        version_set(v, VERSION_LZ4, slice_of(blob_data(packed), sizeof v->bytes + (size_t)n));
        blob_drop(packed);
    }
    if ((w->is_lz4 ? v->kind == VERSION_LZ4 : version_unpack(v)) && v->bytes == w->bytes &&
        crc32c(0, version_bytes(v).data, v->bytes) == w->crc && load_has_memory(v->bytes) &&
        (blob = blob_new(v->bytes)) != NULL)
        memcpy(blob_data(blob), version_bytes(v).data, v->bytes);
    version_clear(v, VERSION_UNKNOWN);
    return blob;
}

static int write_wanted(struct capture *t, const struct wanted *w, struct blob *value,
                        struct error *error)
{
    t->raw_bytes += (uint64_t)w->head_bytes + w->bytes;
    return snapshot_add_large(t->writer, w->group, slice_of(w->head, w->head_bytes),
                              slice_of(blob_data(value), w->bytes), 1, error);
}

int salvage_write(struct capture *t, struct error *error)
{
    struct salvage *s = &t->salvage;
    struct error why = {.text = "the replay did not produce them, or lacked the memory for them"};
    uint64_t n_rebuilt = 0, n_missing = 0;

    if (s->wanted == NULL) return 0;
    bool is_replayed = rebuild_versions(t, &why) == 0;
    int rc = check_stopped(t, error);

    for (const struct wanted *w = s->wanted; rc == 0 && w != NULL; w = w->next) {
        struct blob *value = is_replayed ? stored_form(w) : NULL;

        if (value == NULL) {
            log_unreadable(w->traced->name, w->db);
            n_missing++;
            continue;
        }
        repair_entry(t->wal_node->store, w, value);
        rc = write_wanted(t, w, value, error);
        blob_drop(value);
        n_rebuilt++;
    }
    salvage_clear(s);
    s->n_rounds++;
    if (n_rebuilt > 0)
        LOG_WARN("wal",
                 "unreadable values rebuilt: %" PRIu64 " values of the storage backend were taken "
                 "from the previous snapshot and the WAL. Check the disk of the backend",
                 n_rebuilt);
    if (rc != 0 || n_missing == 0) return rc;
    return error_set(error, LOOM_E_CORRUPT,
                     "cannot rebuild %" PRIu64 " unreadable values: %.250s. " SNAPSHOT_UNREADABLE,
                     n_missing, why.text);
}
