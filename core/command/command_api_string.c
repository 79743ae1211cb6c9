/* This file implements the string functions of struct loom_call_host. loomcache/command.h documents
 * them.
 *
 * A large value is stored in a reference-counted blob and is not copied. A reply takes a reference
 * to the blob, and the blob of a large argument becomes the stored value. */
#include "core/base/blob.h"
#include "core/command/call.h"
#include "core/command/command_api.h"
#include "core/store/effects.h"
#include "core/store/pool.h"

LOOM_STATIC_ASSERT((int)LOOM_LOOKUP_READ == STORE_READ && (int)LOOM_LOOKUP_WRITE == STORE_WRITE &&
                       (int)LOOM_LOOKUP_NOTOUCH == STORE_PEEK &&
                       LOOM_STRING_MAX_BYTES == STORE_VALUE_MAX,
                   "these public and internal constants must be equal, because they are passed "
                   "without conversion");

/* Up to this size, copying a value into the reply is cheaper than referencing its blob. */
#define COPY_MAX_BYTES 4096
/* The output limit counts a queued reply by its length, but a reference keeps the whole blob in
 * memory. A reply therefore references a blob only if it sends at least 1/SHARE_FACTOR of it. The
 * memory that a slow client retains is then at most this factor times its counted output. */
#define SHARE_FACTOR 4

/* ---- reading --------------------------------------------------------------------------------- */

/* find_string() sets *ret to the key's entry, or to NULL if the key does not exist. For a key of
 * another type, it replies -WRONGTYPE and returns an error. */
static int find_string(struct loom_call *c, uint32_t key, enum loom_lookup as, loom_entry **ret)
{
    *ret = command_api_find(command_api_of(c), key, (enum store_lookup_mode)as);
    return *ret == NULL || call_is_string(*ret) ? 0 : loom_reply_error(c, LOOM_WRONGTYPE);
}

enum loom_keytype command_api_key_stat(struct loom_call *c, uint32_t key, enum loom_lookup as,
                                       struct loom_key_info *ret)
{
    loom_entry *e = command_api_find(command_api_of(c), key, (enum store_lookup_mode)as);

    if (ret != NULL) {
        ret->len = e != NULL && call_is_string(e) ? value_bytes(e) : 0;
        ret->expires_ms = e != NULL ? loom_entry_expires_ms(e) : 0;
    }
    if (e == NULL) return LOOM_KEYTYPE_NONE;
    return call_is_string(e) ? LOOM_KEYTYPE_STRING : LOOM_KEYTYPE_OTHER;
}

int command_api_string_get(struct loom_call *c, uint32_t key, enum loom_lookup as,
                           struct loom_slice *ret)
{
    struct command_api_call *api = command_api_of(c);
    loom_entry *e;
    int rc = find_string(c, key, as, &e);

    if (api->has_view) value_release(&api->view);
    api->has_view = false;
    *ret = (struct loom_slice){NULL, 0};
    if (rc != 0 || e == NULL) return rc;
    rc = value_read(api->call->keys[key].partition, e, &api->view);
    if (rc != 0) return command_api_failed(api, rc);
    api->has_view = api->needs_cleanup = true;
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
    int rc = value_read(call->keys[api->found_key].partition, api->found, &view);

    if (rc != 0) return call_failed(call, rc);
    if (from > view.bytes) from = view.bytes;
    if (bytes > view.bytes - from) bytes = view.bytes - from;
    if (view.blob != NULL && bytes > COPY_MAX_BYTES && bytes >= view.bytes / SHARE_FACTOR)
        reply_blob(call->reply, view.blob, view.at + from, bytes);
    else reply_bulk(call->reply, view.at + from, bytes);
    value_release(&view);
    return true;
}

bool command_api_reply_value(struct loom_call *c, uint32_t key, enum loom_lookup as)
{
    struct command_api_call *api = command_api_of(c);
    loom_entry *e = command_api_find(api, key, (enum store_lookup_mode)as);

    if (__builtin_expect(
            e == NULL || (e->size_flags & ENTRY_OUTLINE) || entry_type(e) != ENTRY_TYPE_STRING, 0))
        return reply_found(api, 0, UINT64_MAX);
    reply_bulk(api->call->reply, entry_value_part(e), loom_entry_value_bytes(e));
    return true;
}

bool command_api_reply_value_range(struct loom_call *c, uint32_t key, uint64_t from, uint64_t bytes)
{
    command_api_find(command_api_of(c), key, STORE_PEEK);
    return reply_found(command_api_of(c), from, bytes);
}

/* ---- replacing ------------------------------------------------------------------------------- */

/* all_values_fit() returns true if every value of a key-value command such as MSET is smaller than
 * the memory limit. This is checked before the first write, because later writes are not
 * refused. */
__attribute__((noinline)) static bool all_values_fit(const struct call *call)
{
    uint64_t max_bytes = (uint64_t)pool_of_key(&call->keys[0])->max_bytes;
    struct key_positions keys;

    if (max_bytes == 0) return true;
    command_key_positions(call->command, call->argc, call->argv, &keys);
    for (uint32_t i = 0; i < keys.n; i++) {
        uint32_t arg = key_positions_at(&keys, i) + 1;

        if (arg < call->argc && call->argv[arg].len >= max_bytes) return false;
    }
    return true;
}

int command_api_string_set_arg(struct loom_call *c, uint32_t key, uint32_t arg, uint64_t expires_ms)
{
    struct command_api_call *api = command_api_of(c);
    const struct call *call = api->call;
    struct store_put put = {.value = call->argv[arg], .blob = call_blob(call, arg)};

    if (call->command->key_step == 2 && !api->has_written && !all_values_fit(call))
        return command_api_failed(api, LOOM_E_NOSPACE);
    return command_api_put(api, key, &put, expires_ms);
}

/* The value is built in a separate blob, because storing it may move or evict its source values. */
int command_api_string_build(struct loom_call *c, uint32_t key, uint64_t bytes, uint64_t expires_ms,
                             int (*fill)(struct loom_call *, char *, uint64_t, void *), void *arg)
{
    struct command_api_call *api = command_api_of(c);
    struct store_put put = {.value = {NULL, bytes}};

    if (bytes > STORE_VALUE_MAX) return command_api_failed(api, LOOM_E_LIMIT);
    /* A dry run needs only the length. */
    if (command_api_is_dry_run(api)) return command_api_put(api, key, &put, expires_ms);
    if ((put.blob = blob_new(bytes)) == NULL) return command_api_failed(api, LOOM_E_NOMEM);
    put.value.data = blob_data(put.blob);
    int rc = fill(c, blob_data(put.blob), bytes, arg);

    if (rc == 0) rc = command_api_put(api, key, &put, expires_ms);
    blob_drop(put.blob);
    return rc;
}

/* ---- editing --------------------------------------------------------------------------------- */

static int edit_done(struct command_api_call *api, int rc)
{
    api->found_key = COMMAND_API_NO_KEY; /* The edit may have moved the entry. */
    api->has_written |= rc == 0;
    api->needs_cleanup |= effects_are_recorded();
    return rc == 0 ? 0 : command_api_failed(api, rc);
}

int command_api_string_edit(struct loom_call *c, uint32_t key, uint64_t bytes, uint64_t from,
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

int command_api_string_setrange_arg(struct loom_call *c, uint32_t key, uint64_t offset,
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
