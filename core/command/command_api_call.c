/* This file implements struct loom_call_host, the functions that a running plugin command calls.
 * loomcache/command.h documents them. */
#include <setjmp.h>
#include <string.h>
#include <sys/param.h>

#include "core/base/blob.h"
#include "core/base/clock.h"
#include "core/command/blocking.h"
#include "core/command/call.h"
#include "core/command/command_api.h"
#include "core/command/execute.h"
#include "core/command/script_host.h"
#include "core/store/access.h"
#include "core/store/dry_run.h"
#include "core/store/effects.h"
#include "core/store/extension.h"
#include "core/store/pool.h"
#include "core/store/types.h"

/* The length of the format prefix of a verbatim string, such as "txt:". */
#define VERBATIM_BYTES 4u
/* One scratch allocation may have this size even if storage.max_memory is lower. */
#define SCRATCH_ALWAYS_BYTES (256u << 20)
/* Up to this size, copying a value into the reply is cheaper than referencing its blob. */
#define COPY_MAX_BYTES 4096
/* The output limit counts a queued reply by its length, but a reference keeps the whole blob in
 * memory. A reply therefore references a blob only if it sends at least 1/SHARE_FACTOR of it. The
 * memory that a slow client retains is then at most this factor times its counted output. */
#define SHARE_FACTOR 4
#define READ_WORK_BYTES 16384u /* A value may be compressed, or on a disk. */
/* A third party is left when it has ignored its interruption for this long, and this many times. A
 * time alone would also count while the thread is not scheduled. */
#define GRACE_MS 250u
#define GRACE_POLLS 4u

struct command_api_exit {
    jmp_buf to;
    uint8_t set;
    uint32_t n_polls;
    uint64_t interrupted_ms;
    struct blob *built; /* The buffer of a running loom_string_build(), or NULL. */
};

/* ---- replies --------------------------------------------------------------------------------- */

static struct reply *reply_of(struct loom_call *c) { return command_api_of(c)->call->reply; }

__attribute__((noinline)) static void reply_of_kind(struct reply *reply, enum loom_reply kind,
                                                    const void *at, size_t bytes)
{
    bool is_number = kind == LOOM_REPLY_DOUBLE || kind == LOOM_REPLY_BIG_NUMBER;

    if (kind == LOOM_REPLY_BULK || (is_number && reply->proto != 3)) {
        reply_bulk(reply, at, bytes);
    } else if (kind == LOOM_REPLY_VERBATIM && bytes >= VERBATIM_BYTES) {
        if (reply->proto == 3) reply_sized(reply, '=', at, bytes);
        else reply_bulk(reply, (const char *)at + VERBATIM_BYTES, bytes - VERBATIM_BYTES);
    } else {
        reply_line(reply, is_number || kind == LOOM_REPLY_SIMPLE_ERROR ? (char)kind : '+', at,
                   bytes);
    }
}

/* note_large_value() charges without a poll, and makes the next command read the clock. */
static void note_large_value(struct command_api_call *api, size_t bytes)
{
    api->public.work_left_bytes -= (int64_t)bytes;
    store_has_waited = true;
}

/* reply_large() sends bytes that lie in the blob of the last found value without copying them. Only
 * a string is ever edited in place, and the command may still be editing it. */
__attribute__((noinline)) static void reply_large(struct command_api_call *api, const char *at,
                                                  size_t bytes)
{
    loom_entry *e = api->found_key != COMMAND_API_NO_KEY ? api->found : NULL;
    struct blob *blob = e != NULL && !call_is_string(e) ? entry_value(e).blob : NULL;

    note_large_value(api, bytes);
    if (blob != NULL && bytes <= blob->bytes && bytes >= blob->bytes / SHARE_FACTOR &&
        (uintptr_t)at - (uintptr_t)blob_data(blob) <= blob->bytes - bytes)
        reply_blob(api->call->reply, blob, at, bytes);
    else reply_bulk(api->call->reply, at, bytes);
}

/* host_reply_bytes() handles +OK, the reply of every SET, without setting up a stack frame. */
static void host_reply_bytes(struct loom_call *c, enum loom_reply kind, const void *at,
                             size_t bytes)
{
    if (kind == LOOM_REPLY_STATUS && bytes == 2 && memcmp(at, "OK", 2) == 0) reply_ok(reply_of(c));
    else if (kind == LOOM_REPLY_BULK && bytes > COPY_MAX_BYTES)
        reply_large(command_api_of(c), at, bytes);
    else reply_of_kind(reply_of(c), kind, at, bytes);
}

static void host_reply_bool(struct loom_call *c, bool value) { reply_bool(reply_of(c), value); }

static void host_reply_int(struct loom_call *c, int64_t value) { reply_int(reply_of(c), value); }

static void host_reply_double(struct loom_call *c, double value)
{
    reply_double(reply_of(c), value);
}

static void host_reply_null(struct loom_call *c, enum loom_reply kind)
{
    if (kind == LOOM_REPLY_BULK) reply_null(reply_of(c));
    else reply_null_array(reply_of(c));
}

static void host_reply_begin(struct loom_call *c, enum loom_reply kind, uint64_t n)
{
    if (kind == LOOM_REPLY_MAP) reply_map(reply_of(c), n);
    else if (kind == LOOM_REPLY_SET) reply_set(reply_of(c), n);
    else reply_array(reply_of(c), n);
}

static size_t host_reply_defer_len(struct loom_call *c) { return reply_later(reply_of(c)); }

static void host_reply_set_len(struct loom_call *c, size_t position, enum loom_reply kind,
                               uint64_t n)
{
    struct reply *reply = reply_of(c);

    /* The error reply has replaced the aggregate that begins at this position. */
    if (command_api_of(c)->failed) return;
    if (kind == LOOM_REPLY_MAP) reply_map_at(reply, position, n);
    else reply_array_at(reply, position, n);
    if (kind == LOOM_REPLY_SET && reply->proto == 3 && !reply->failed) reply->at[position] = '~';
}

/* begin_error() discards the reply so far, so that the caller can write an error in its place. */
static struct call *begin_error(struct command_api_call *api)
{
    reply_rewind(api->call->reply, api->reply_start);
    api->failed = true;
    return api->call;
}

/* command_api_failed() replaces the reply with the error for the code rc, and returns rc. */
static int command_api_failed(struct command_api_call *api, int rc)
{
    /* Other keys would be evicted for the quota that the failed write has taken. */
    for (uint32_t i = 0; rc == LOOM_E_NOMEM && i < api->public.n_keys; i++)
        quota_release_all(api->call->keys[i].partition->part_of[api->call->keys[i].key.db]);
    call_failed(begin_error(api), rc);
    return rc;
}

static void host_reply_error(struct loom_call *c, const char *text)
{
    reply_error(begin_error(command_api_of(c))->reply, "%.511s", text);
}

/* A reply that is returned through the queues of the WAL has no size limit of its own, so
 * host_reply_is_full() enforces the maximum size of a value on it. */
static bool host_reply_is_full(struct loom_call *c)
{
    const struct reply *reply = reply_of(c);

    if (reply->limit == 0 && reply->bytes - command_api_of(c)->reply_start > STORE_VALUE_MAX)
        loom_reply_error(c, "ERR reply too large: the limit is %llu bytes", STORE_VALUE_MAX);
    /* A dry run discards its reply, and must still measure the writes that follow it. */
    return command_api_of(c)->failed ||
           (reply->failed && !command_api_is_dry_run(command_api_of(c)));
}

static int host_reply_nomem(struct loom_call *c)
{
    struct command_api_call *api = command_api_of(c);
    bool over_limit = api->scratch_left_bytes == 0;

    for (const struct object *object = api->held_objects; object != NULL; object = object->next)
        over_limit |= object->heap_max_bytes == 0;
    command_api_failed(api, over_limit ? LOOM_E_NOSPACE : LOOM_E_NOMEM);
    return LOOM_E_NOMEM;
}

/* ---- memory ---------------------------------------------------------------------------------- */

static void *host_temp_alloc(struct loom_call *c, size_t bytes)
{
    struct command_api_call *api = command_api_of(c);
    char *at = NULL;

    api->needs_cleanup = true;
    /* A command that names one key many times could otherwise ask for any amount. */
    if (bytes > SCRATCH_ALWAYS_BYTES && store_max_memory(api->call->store) != 0 &&
        bytes > store_max_memory(api->call->store))
        api->scratch_left_bytes = 0;
    if (bytes < SIZE_MAX / 2) {
        api->scratch_left_bytes -=
            bytes < api->scratch_left_bytes ? bytes : api->scratch_left_bytes;
        if (api->scratch_left_bytes > 0) at = scratch_take(&api->scratch, bytes + 8);
    }
    if (at == NULL) host_reply_nomem(c);
    return at != NULL ? at + (uintptr_t)at % 16 : NULL;
}

/* hold_object() adds the object to the call's list of held objects, and takes over the caller's
 * reference. */
static struct loom_object hold_object(struct command_api_call *api, struct object *object)
{
    object->next = api->held_objects;
    api->held_objects = object;
    api->needs_cleanup = true;
    return (struct loom_object){object->data, &object->heap};
}

/* object_limit() returns the size at which the allocations of an object fail. It stops a
 * third-party command that has not called loom_key_reserve() from building a value that could never
 * be kept. */
static uint64_t object_limit(const struct command_api_call *api)
{
    const struct call *call = api->call;

    if (call->command->set == EPOCH_OWN_SET || call->n_keys == 0) return UINT64_MAX;
    return dry_run_value_max(&call->keys[0]);
}

static int host_key_reserve(struct loom_call *c, uint32_t key, uint64_t bytes)
{
    struct command_api_call *api = command_api_of(c);
    const loom_entry *e = command_api_find(api, key, STORE_PEEK);
    /* An eviction is safe only if the command cannot have read any value. */
    int rc = dry_run_reserve(command_api_key(api, key), e, bytes, e == NULL && c->n_keys == 1);

    return rc == 0 ? 0 : command_api_failed(api, rc);
}

static int host_object_new(struct loom_call *c, const struct loom_type *type,
                           struct loom_object *ret)
{
    struct object *object = object_new(type, c->now_ms);

    if (object == NULL) return host_reply_nomem(c);
    object->heap_max_bytes = command_api_of(c)->build_max_bytes;
    if (object->heap_max_bytes == UINT64_MAX)
        object->heap_max_bytes = object_limit(command_api_of(c));
    *ret = hold_object(command_api_of(c), object);
    return 0;
}

/* ---- keys ------------------------------------------------------------------------------------ */

bool command_api_holds_object(struct command_api_call *api, uint32_t key)
{
    const loom_entry *e = command_api_find(api, key, STORE_PEEK);

    return e != NULL && entry_type(e) == ENTRY_TYPE_OBJECT;
}

/* read_value() opens the value of the key's entry e. It returns a negative code after an error
 * reply. */
static inline int read_value(struct command_api_call *api, uint32_t key, loom_entry *e,
                             struct value_view *ret)
{
    if (loom_charge(&api->public, READ_WORK_BYTES)) return LOOM_E_CANCELLED;
    int rc = value_read(api->call->keys[key].partition, e, ret);

    if (rc != 0) return command_api_failed(api, rc);
    if (ret->bytes > COPY_MAX_BYTES) note_large_value(api, ret->bytes);
    return 0;
}

static int host_value_get(struct loom_call *c, uint32_t key, const struct loom_type *type,
                          struct loom_value *ret)
{
    struct command_api_call *api = command_api_of(c);
    enum store_lookup_mode look =
        api->call->command->flags & COMMAND_WRITE ? STORE_WRITE : STORE_READ;
    bool peeks = api->only_peeks || (api->call->command->properties & LOOM_CMD_COUNTS_LOOKUPS);
    loom_entry *e = command_api_find(api, key, peeks ? STORE_PEEK : look);
    struct value_view view;
    int rc;

    *ret = (struct loom_value){{NULL, 0}, NULL};
    if (e == NULL) return 0;
    if (value_type(e) != type) return loom_reply_error(c, CALL_WRONGTYPE);
    if (entry_type(e) == ENTRY_TYPE_OBJECT) {
        ret->object = object_of(e)->data;
        return 0;
    }
    if ((rc = read_value(api, key, e, &view)) != 0) return rc;
    ret->packed = (struct loom_slice){view.at, view.bytes};
    if (view.unpacked == NULL) return 0;
    char *copy = host_temp_alloc(c, view.bytes);

    if (copy != NULL) ret->packed.data = memcpy(copy, view.at, view.bytes);
    value_release(&view);
    return copy != NULL ? 0 : LOOM_E_NOMEM;
}

static bool host_key_has_type(struct loom_call *c, uint32_t key, const struct loom_type *type)
{
    struct command_api_call *api = command_api_of(c);
    loom_entry *e = command_api_find(api, key, STORE_PEEK);

    return e != NULL && value_type(e) == type;
}

static const struct loom_type *host_find_type(struct loom_call *c, const char *name)
{
    size_t n = strcspn(name, "@");
    const struct loom_type *type = types_find(slice_of(name, n));

    (void)c;
    if (type == NULL || name[n] == '\0') return type;
    const char *vendor = epoch_set_at(command_api_set_of_type(type))->vendor;

    return strcmp(name + n + 1, vendor) == 0 ? type : NULL;
}

/* command_api_put() stores a value in the key. The caller sets the fields value, blob and kind of
 * *put. On failure, the function writes an error reply and returns a negative code. */
static int command_api_put(struct command_api_call *api, uint32_t key, struct store_put *put,
                           uint64_t expires_ms)
{
    put->old = command_api_find(api, key, STORE_PEEK);
    put->keep_expiry = expires_ms == LOOM_KEEP_TTL;
    put->expires_ms = put->keep_expiry ? 0 : expires_ms;
    put->borrow = !api->evicts;
    int rc = partition_put(&api->call->keys[key], put, &api->found);

    if (__builtin_expect(rc == 0, 1)) {
        api->has_written = true;
        return 0;
    }
    api->found_key = COMMAND_API_NO_KEY; /* The failed write may have evicted the entry. */
    return command_api_failed(api, rc);
}

static int host_value_set(struct loom_call *c, uint32_t key, const struct loom_type *type,
                          struct loom_slice packed, uint64_t expires_ms)
{
    struct store_put put = {.value = packed, .kind = types_kind(type), .is_update = true};

    if (packed.len > STORE_VALUE_MAX) return command_api_failed(command_api_of(c), LOOM_E_LIMIT);
    return command_api_put(command_api_of(c), key, &put, expires_ms);
}

/* prefixed_argument() returns the blob of the argument `data`, extended by the bytes of its gap
 * that `prefix` needs, or NULL. A log or an undo record may still need the blob as it is. */
static struct blob *prefixed_argument(const struct call *call, size_t prefix,
                                      struct loom_slice data)
{
    for (uint32_t i = 0; call->blobs != NULL && i < call->argc && !effects_are_recorded(); i++) {
        struct blob *blob = call->blobs[i];

        if (blob == NULL || blob_data(blob) != data.data || blob->bytes != data.len) continue;
        if (blob->gap_bytes < prefix || blob->trimmed_pages != 0 || LOAD_ACQUIRE(blob->refs) != 1)
            break;
        blob->gap_bytes -= (uint16_t)prefix;
        blob->bytes += prefix;
        return blob_hold(blob);
    }
    return NULL;
}

static int host_value_set_parts(struct loom_call *c, uint32_t key, const struct loom_type *type,
                                const struct loom_slice *parts, uint32_t n, uint64_t expires_ms)
{
    struct command_api_call *api = command_api_of(c);
    struct store_put put = {.kind = types_kind(type), .is_update = true};

    for (uint32_t i = 0; i < n; i++) put.value.len += MIN(parts[i].len, STORE_VALUE_MAX + 1);
    if (put.value.len > STORE_VALUE_MAX) return command_api_failed(api, LOOM_E_LIMIT);
    if (command_api_is_dry_run(api)) return command_api_put(api, key, &put, expires_ms);
    if (n == 2 && (put.blob = prefixed_argument(api->call, parts[0].len, parts[1])) != NULL) n = 1;
    else if ((put.blob = blob_new(put.value.len)) == NULL)
        return command_api_failed(api, LOOM_E_NOMEM);
    char *to = blob_data(put.blob);

    put.value.data = to;
    for (uint32_t i = 0; i < n; i++)
        if (parts[i].len > 0) to = mempcpy(to, parts[i].data, parts[i].len);
    if (type != NULL && put.value.len > STORE_INLINE_MAX) blob_trim(put.blob);
    int rc = command_api_put(api, key, &put, expires_ms);

    blob_drop(put.blob);
    return rc;
}

static int host_object_store(struct loom_call *c, uint32_t key, struct loom_object created,
                             uint64_t expires_ms)
{
    struct object *object =
        (struct object *)(void *)((char *)created.data - offsetof(struct object, data));
    struct store_put put = {
        .value = {"", 0}, .blob = &object->blob, .kind = ENTRY_TYPE_OBJECT, .is_changing = true};

    ASSERT(object->key == NULL);
    object->charge = object->heap_bytes;
    int rc = command_api_put(command_api_of(c), key, &put, expires_ms);

    if (rc == 0) object->key = command_api_key(command_api_of(c), key);
    return rc;
}

static int host_object_modify(struct loom_call *c, uint32_t key, struct loom_object *ret)
{
    struct command_api_call *api = command_api_of(c);
    const struct store_key *k = command_api_key(api, key);
    loom_entry *e = command_api_find(api, key, STORE_PEEK);

    if (command_api_is_dry_run(api)) /* A dry run has not really stored an adopted object. */
        return command_api_failed(api, LOOM_E_CANCELLED);
    ASSERT(e != NULL && entry_type(e) == ENTRY_TYPE_OBJECT);
    struct object *object = object_of(e);

    /* The call already holds the object, because a command may name the same key twice. */
    if (object->key != NULL) {
        *ret = (struct loom_object){object->data, &object->heap};
        return 0;
    }
    if (partition_change(k, &api->found, &object) != 0) return host_reply_nomem(c);
    blob_hold(&object->blob);
    object->key = k;
    if (api->call->command->flags & COMMAND_GROWS) object->heap_max_bytes = object_limit(api);
    *ret = hold_object(api, object);
    return 0;
}

static int host_object_set_last_expiry(struct loom_call *c, uint32_t key, uint64_t ends_ms)
{
    struct command_api_call *api = command_api_of(c);
    loom_entry *e = command_api_find(api, key, STORE_PEEK);

    if (command_api_is_dry_run(api)) return 0;
    ASSERT(e != NULL && entry_type(e) == ENTRY_TYPE_OBJECT);
    partition_end_at(e, ends_ms);
    return 0;
}

static void host_object_report_expired(struct loom_call *c, uint32_t key, uint64_t n)
{
    struct partition *p = command_api_key(command_api_of(c), key)->partition;

    if (p->dry_run != NULL || n == 0) return;
    METRIC_ADD(p->stats.expired_elements, n);
    partition_note_expiry(p);
    if (effects_are_logged())
        effects_add_for(command_api_key(command_api_of(c), key), EFFECT_ELEMENTS_EXPIRED, n,
                        slice_of("", 0));
}

static void publish_removal(struct command_api_call *api)
{
    if (api->removed_key != COMMAND_API_NO_KEY)
        call_notify(api->call, api->removed_key, LOOM_EVENT_GENERIC, "del");
    api->removed_key = COMMAND_API_NO_KEY;
}

__attribute__((noinline)) static void publish_event(struct command_api_call *api, uint32_t key,
                                                    enum loom_event event_class, const char *name)
{
    if (!api->failed) observer_event(command_api_key(api, key), event_class, name);
    if (key == api->removed_key) publish_removal(api);
}

/* Usually no client subscribes to keyspace events. host_key_notify() handles that case without
 * setting up a stack frame. */
static void host_key_notify(struct loom_call *c, uint32_t key, enum loom_event event_class,
                            const char *name)
{
    struct command_api_call *api = command_api_of(c);

    if (observer_is_enabled(command_api_key(api, key)->partition, event_class) ||
        key == api->removed_key)
        publish_event(api, key, event_class, name);
}

static bool host_key_delete(struct loom_call *c, uint32_t key)
{
    struct command_api_call *api = command_api_of(c);
    loom_entry *e = command_api_find(api, key, STORE_PEEK);

    if (e == NULL) return false;
    publish_removal(api);
    partition_remove(command_api_key(api, key), e);
    api->found = NULL;
    api->removed_key = key;
    api->needs_cleanup = true;
    return true;
}

static int host_key_set_expiry(struct loom_call *c, uint32_t key, uint64_t expires_ms)
{
    struct command_api_call *api = command_api_of(c);
    loom_entry *e = command_api_find(api, key, STORE_PEEK);

    if (e == NULL || expires_ms == LOOM_KEEP_TTL || command_api_is_dry_run(api)) return 0;
    int rc = partition_expire(command_api_key(api, key), e, expires_ms, &api->found);

    if (rc != 0) api->found_key = COMMAND_API_NO_KEY;
    return rc == 0 ? 0 : command_api_failed(api, rc);
}

/* ---- randomness and blocking ---------------------------------------------------------------- */

static uint64_t host_random(struct loom_call *c)
{
    struct command_api_call *api = command_api_of(c);

    if (!api->seeded) {
        struct call *call = api->call;

        if (call->seed == 0)
            call->seed = 1 | (c->script != NULL ? script_host->random_seed(c->script)
                              : c->n_keys > 0   ? random_next(&call->keys[0].partition->random)
                                                : clock_monotonic_ns());
        random_seed(&api->random, call->seed);
        api->seeded = true;
    }
    return random_next(&api->random);
}

static bool host_block(struct loom_call *c, const struct loom_wait *wait)
{
    struct command_api_call *api = command_api_of(c);

    ASSERT(api->call->command->flags & COMMAND_BLOCKS);
    if (!api->call->locked) blocking_begin(api->call, wait);
    return !api->call->locked;
}

/* ---- strings --------------------------------------------------------------------------------- */

/* A large value is stored in a reference-counted blob and is not copied. A reply takes a reference
 * to the blob, and the blob of a large argument becomes the stored value. */

LOOM_STATIC_ASSERT((int)LOOM_LOOKUP_READ == STORE_READ && (int)LOOM_LOOKUP_WRITE == STORE_WRITE &&
                       (int)LOOM_LOOKUP_NOTOUCH == STORE_PEEK &&
                       LOOM_STRING_MAX_BYTES == STORE_VALUE_MAX,
                   "these public and internal constants must be equal, because they are passed "
                   "without conversion");

/* ---- reading strings ------------------------------------------------------------------------- */

/* find_string() sets *ret to the key's entry, or to NULL if the key does not exist. For a key of
 * another type, it replies -WRONGTYPE and returns an error. */
static int find_string(struct loom_call *c, uint32_t key, enum loom_lookup as, loom_entry **ret)
{
    *ret = command_api_find(command_api_of(c), key, (enum store_lookup_mode)as);
    return *ret == NULL || call_is_string(*ret) ? 0 : loom_reply_error(c, LOOM_WRONGTYPE);
}

static enum loom_keytype command_api_key_stat(struct loom_call *c, uint32_t key,
                                              enum loom_lookup as, struct loom_key_info *ret)
{
    loom_entry *e = command_api_find(command_api_of(c), key, (enum store_lookup_mode)as);

    if (ret != NULL) *ret = (struct loom_key_info){0};
    if (e == NULL) return LOOM_KEYTYPE_NONE;
    if (ret != NULL) {
        struct partition *p = command_api_key(command_api_of(c), key)->partition;

        ret->len = call_is_string(e) ? value_bytes(e) : 0;
        ret->expires_ms = loom_entry_expires_ms(e);
        ret->n_hits = e->touch & LOOM_TOUCH_COUNT_MASK;
        ret->idle_s = p->tracks_access ? (uint32_t)access_get(p, e).idle_s : UINT32_MAX;
    }
    return call_is_string(e) ? LOOM_KEYTYPE_STRING : LOOM_KEYTYPE_OTHER;
}

static int command_api_string_get(struct loom_call *c, uint32_t key, enum loom_lookup as,
                                  struct loom_slice *ret)
{
    struct command_api_call *api = command_api_of(c);
    loom_entry *e;
    int rc = find_string(c, key, as, &e);

    if (api->has_view) value_release(&api->view);
    api->has_view = false;
    *ret = (struct loom_slice){NULL, 0};
    if (rc != 0 || e == NULL) return rc;
    if ((rc = read_value(api, key, e, &api->view)) != 0) return rc;
    api->needs_cleanup = api->has_view = true;
    *ret = (struct loom_slice){api->view.at, api->view.bytes};
    return 0;
}

/* reply_found() replies with a byte range of the string that command_api_find() has just found. It
 * is not inlined, because every GET would then pay for the stack protector of this frame. */
__attribute__((noinline)) static bool reply_found(struct command_api_call *api, uint64_t from,
                                                  uint64_t bytes)
{
    struct call *call = api->call;
    struct value_view view;

    if (api->found == NULL) {
        reply_null(call->reply);
        return true;
    }
    if (!call_is_string(api->found)) {
        reply_error(call->reply, LOOM_WRONGTYPE);
        return false;
    }
    /* The error must be the whole reply, or clients would take it for a value. */
    if (read_value(api, api->found_key, api->found, &view) != 0) return false;
    if (from > view.bytes) from = view.bytes;
    if (bytes > view.bytes - from) bytes = view.bytes - from;
    if (view.blob != NULL && bytes > COPY_MAX_BYTES && bytes >= view.bytes / SHARE_FACTOR)
        reply_blob(call->reply, view.blob, view.at + from, bytes);
    else reply_bulk(call->reply, view.at + from, bytes);
    value_release(&view);
    return true;
}

static bool command_api_reply_value(struct loom_call *c, uint32_t key, enum loom_lookup as)
{
    struct command_api_call *api = command_api_of(c);
    loom_entry *e = command_api_find(api, key, (enum store_lookup_mode)as);

    if (__builtin_expect(
            e == NULL || (e->size_flags & ENTRY_OUTLINE) || entry_type(e) != ENTRY_TYPE_STRING, 0))
        return reply_found(api, 0, UINT64_MAX);
    reply_bulk(api->call->reply, entry_value_part(e), loom_entry_value_bytes(e));
    return true;
}

static bool command_api_reply_value_range(struct loom_call *c, uint32_t key, uint64_t from,
                                          uint64_t bytes)
{
    command_api_find(command_api_of(c), key, STORE_PEEK);
    return reply_found(command_api_of(c), from, bytes);
}

/* ---- replacing strings ----------------------------------------------------------------------- */

static int command_api_string_set_arg(struct loom_call *c, uint32_t key, uint32_t arg,
                                      uint64_t expires_ms)
{
    struct command_api_call *api = command_api_of(c);
    const struct call *call = api->call;
    struct store_put put = {.value = call->argv[arg], .blob = call_blob(call, arg)};

    return command_api_put(api, key, &put, expires_ms);
}

/* The value is built in a separate blob, because storing it may move or evict its source values. */
static int command_api_string_build(struct loom_call *c, uint32_t key, uint64_t bytes,
                                    uint64_t expires_ms,
                                    int (*fill)(struct loom_call *, char *, uint64_t, void *),
                                    void *arg)
{
    struct command_api_call *api = command_api_of(c);
    struct store_put put = {.value = {NULL, bytes}};

    if (bytes > STORE_VALUE_MAX) return command_api_failed(api, LOOM_E_LIMIT);
    /* A dry run needs only the length. */
    if (command_api_is_dry_run(api)) return command_api_put(api, key, &put, expires_ms);
    if ((put.blob = blob_new(bytes)) == NULL) return command_api_failed(api, LOOM_E_NOMEM);
    put.value.data = blob_data(put.blob);
    if (api->exit != NULL) api->exit->built = put.blob;
    int rc = fill(c, blob_data(put.blob), bytes, arg);

    if (api->exit != NULL) api->exit->built = NULL;
    if (rc == 0) rc = command_api_put(api, key, &put, expires_ms);
    blob_drop(put.blob);
    return rc;
}

/* ---- editing strings ------------------------------------------------------------------------- */

static int edit_done(struct command_api_call *api, int rc)
{
    api->found_key = COMMAND_API_NO_KEY; /* The edit may have moved the entry. */
    api->has_written |= rc == 0;
    api->needs_cleanup |= effects_are_recorded();
    return rc == 0 ? 0 : command_api_failed(api, rc);
}

static int command_api_string_edit(struct loom_call *c, uint32_t key, uint64_t bytes, uint64_t from,
                                   uint64_t n, char **ret_at)
{
    struct command_api_call *api = command_api_of(c);
    loom_entry *e;

    if (bytes > STORE_VALUE_MAX) return command_api_failed(api, LOOM_E_LIMIT);
    if (find_string(c, key, LOOM_LOOKUP_NOTOUCH, &e) != 0) return LOOM_E_INVALID;
    if (from > bytes) from = bytes;
    if (n > bytes - from) n = bytes - from;
    return edit_done(api,
                     partition_edit_range(command_api_key(api, key), e, bytes, from, n, ret_at));
}

static int command_api_string_setrange_arg(struct loom_call *c, uint32_t key, uint64_t offset,
                                           uint32_t arg)
{
    struct command_api_call *api = command_api_of(c);
    struct loom_slice part = api->call->argv[arg];
    loom_entry *e;

    if (offset > STORE_VALUE_MAX || part.len > STORE_VALUE_MAX - offset)
        return command_api_failed(api, LOOM_E_LIMIT);
    if (find_string(c, key, LOOM_LOOKUP_NOTOUCH, &e) != 0) return LOOM_E_INVALID;
    uint64_t was = e != NULL ? value_bytes(e) : 0, end = offset + part.len;
    char *at;
    int rc = partition_edit_range(command_api_key(api, key), e, end > was ? end : was, offset,
                                  part.len, &at);

    if (rc == 0) memcpy(at + offset, part.data, part.len);
    return edit_done(api, rc);
}

/* ---- interruption, and the table of host functions------------------------------------------- */

static bool has_changed_data(const struct command_api_call *api)
{
    for (const struct object *object = api->held_objects; object != NULL; object = object->next)
        if (object->key != NULL) return true;
    return api->has_written || api->removed_key != COMMAND_API_NO_KEY;
}

/* A command that has changed data is interrupted only inside a unit that will be rolled back. */
static bool poll_call(struct command_api_call *api)
{
    struct loom_call *c = &api->public;

    if (c->script != NULL) return c->script->poll(c->script) != 0;
    if (unit_current == NULL) unit_begin(&api->unit, api->call, UNIT_COMMAND, false);
    api->needs_cleanup = true;
    if (!unit_current->has_savepoint && has_changed_data(api) && !command_api_is_dry_run(api))
        return false;
    if (unit_poll() == UNIT_RUNS) return false;
    loom_reply_error(c, "ERR command interrupted"); /* unit_end() writes the real error. */
    return true;
}

static bool host_interrupted(struct loom_call *c)
{
    struct command_api_exit *exit = command_api_of(c)->exit;

    c->work_left_bytes = unit_limits.poll_bytes;
    if (!poll_call(command_api_of(c))) return false;
    c->work_left_bytes = -1;
    if (exit == NULL) return true;
    if (exit->n_polls++ == 0) exit->interrupted_ms = clock_boot_ms();
    if (exit->set == EPOCH_OWN_SET ||
        (exit->n_polls > GRACE_POLLS && clock_boot_ms() >= exit->interrupted_ms + GRACE_MS)) {
        blob_drop(exit->built);
        longjmp(exit->to, 1);
    }
    return true;
}

/* The stack protector would slow down every command of a data type, and the frame has no input. */
__attribute__((no_stack_protector)) bool
command_api_call_run(struct command_api_call *api, uint8_t set,
                     void (*enter)(struct loom_call *call, void *arg), void *arg)
{
    struct command_api_exit exit;

    exit.set = set, exit.n_polls = 0, exit.built = NULL;
    /* cppcheck-suppress autoVariables */
    api->exit = &exit;
    if (setjmp(exit.to) != 0) return api->exit = NULL, false;
    enter(&api->public, arg);
    return api->exit = NULL, true;
}

void command_api_run_def(struct loom_call *call, void *unused)
{
    (void)unused;
    command_api_of(call)->call->command->api_def->run(call);
}

static int64_t host_clock_skew_ms(struct loom_call *c)
{
    return executor_clock_skew_s(command_api_of(c)->call->executor) * 1000;
}

static int host_parse_int(struct loom_call *c, struct loom_slice text, int64_t *ret)
{
    if (bytes_to_i64(text, ret)) return 0;
    return loom_reply_error(c, "ERR value is not an integer or out of range");
}

const struct loom_call_host command_api_host = {
    .struct_size = sizeof command_api_host,
    .reply_bytes = host_reply_bytes,
    .reply_int = host_reply_int,
    .reply_bool = host_reply_bool,
    .reply_double = host_reply_double,
    .reply_null = host_reply_null,
    .reply_begin = host_reply_begin,
    .reply_defer_len = host_reply_defer_len,
    .reply_set_len = host_reply_set_len,
    .reply_value = command_api_reply_value,
    .reply_value_range = command_api_reply_value_range,
    .reply_is_full = host_reply_is_full,
    .reply_error = host_reply_error,
    .reply_nomem = host_reply_nomem,
    .key_stat = command_api_key_stat,
    .key_has_type = host_key_has_type,
    .key_delete = host_key_delete,
    .key_set_expiry = host_key_set_expiry,
    .key_notify = host_key_notify,
    .key_reserve = host_key_reserve,
    .value_get = host_value_get,
    .value_set = host_value_set,
    .value_set_parts = host_value_set_parts,
    .string_get = command_api_string_get,
    .string_set_arg = command_api_string_set_arg,
    .string_build = command_api_string_build,
    .string_edit = command_api_string_edit,
    .string_setrange_arg = command_api_string_setrange_arg,
    .object_new = host_object_new,
    .object_store = host_object_store,
    .object_modify = host_object_modify,
    .object_set_last_expiry = host_object_set_last_expiry,
    .object_report_expired = host_object_report_expired,
    .parse_int = host_parse_int,
    .find_type = host_find_type,
    .temp_alloc = host_temp_alloc,
    .random = host_random,
    .block = host_block,
    .interrupted = host_interrupted,
    .clock_skew_ms = host_clock_skew_ms,
};

void command_api_call_set_limits(struct command_api_call *api)
{
    const struct pool *pool = pool_of_key(&api->call->keys[0]);
    uint64_t max_bytes =
        (uint64_t)(LOAD_RELAXED(pool->max_bytes) + LOAD_RELAXED(pool->grace_bytes));

    if (max_bytes == 0) return;
    api->build_max_bytes = api->scratch_left_bytes = max_bytes;
    if (pool_evicts(pool) || pool_uses_tier(pool) || command_api_is_dry_run(api)) return;
    uint64_t used_bytes = (uint64_t)pool_usage(pool, 0, store_n_partitions(pool->store)).bytes;

    api->build_max_bytes = used_bytes < max_bytes ? max_bytes - used_bytes : 1;
}

/* settle_object() updates the accounts and the timer of an object if it is still stored under its
 * key. The timer of an object without expiring elements is left alone, because finding it costs
 * more than letting it fire. */
static void settle_object(struct object *object)
{
    const struct store_key *key = object->key;
    /* Without undo records, only a key can hold a second reference. */
    bool is_stored = key != NULL && LOAD_RELAXED(object->blob.refs) > 1;

    if (is_stored && (effects_are_recorded() || object_due_ms(object) != 0)) {
        loom_entry *e = key_index_find(&key->partition->keys, &key->key);

        is_stored = e != NULL && entry_type(e) == ENTRY_TYPE_OBJECT && object_of(e) == object;
        if (is_stored && object_due_ms(object) != 0)
            object_schedule(key->partition, e, key->key.hash);
    }
    if (is_stored) partition_settle(key, object);
    else object->charge = object->heap_bytes;
}

void command_api_call_cleanup(struct command_api_call *api)
{
    if (unit_current == &api->unit) unit_end(&api->unit, api->reply_start);
    publish_removal(api);
    if (api->has_view) value_release(&api->view);
    if (effects_are_recorded()) effects_finish_command();
    while (api->held_objects != NULL) {
        struct object *object = api->held_objects;

        api->held_objects = object->next;
        settle_object(object);
        object->key = NULL;
        object->heap_max_bytes = UINT64_MAX;
        blob_drop(&object->blob);
    }
    if (api->scratch.chunks != NULL) scratch_reset(&api->scratch, 0);
}
