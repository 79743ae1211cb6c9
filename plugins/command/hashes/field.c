/* This file finds, sets and removes the fields of a hash and their expiry times. It keeps the
 * hash's three sequences consistent (see hashes.h). */
#include "plugins/command/hashes/hashes.h"

/* Base number of expired fields that a write removes. Changing it changes the result of replaying
 * the WAL, and every replica must remove the same fields. */
#define SWEEP_FIELDS 16
#define TIME_BYTES 8

static const struct loom_slice nothing = {"", 0};

/* ---- lookup ---------------------------------------------------------------------------------- */

int hashes_open(struct hash *hash, struct loom_call *call)
{
    int rc = collection_open(&hash->all, call, 0, &hashes_type);

    hash->is_new = collection_is_packed(&hash->all);
    hash->has_times = !hash->is_new && collection_count(&hash->all, HASH_QUEUE) > 0;
    hash->changed = false;
    return rc;
}

/* LOOM.RESTORE appends the sequences one after another. No field expires until all have arrived,
 * because its removal would miss the elements that are still to come. */
static bool is_complete(const struct collection *all)
{
    uint64_t n = collection_count(all, HASH_QUEUE);

    return n == collection_count(all, HASH_TIMES) && n <= collection_count(all, HASH_VALUES);
}

static uint64_t count_until(struct collection *all, uint64_t now_ms)
{
    struct cursor at;

    if (!is_complete(all)) return 0;
    collection_find(all, HASH_QUEUE, now_ms + 1, nothing, &at);
    return at.rank;
}

uint64_t hashes_expired(struct hash *hash)
{
    return hash->has_times ? count_until(&hash->all, hash->all.call->now_ms) : 0;
}

uint64_t hashes_count(struct hash *hash)
{
    return collection_count(&hash->all, HASH_VALUES) - hashes_expired(hash);
}

/* find_time() works like hashes_time_of(), and leaves *ret at the time if there is one. */
static uint64_t find_time(struct collection *all, const struct element *element, struct cursor *ret)
{
    uint64_t ms = 0;

    if (collection_is_packed(all) || collection_count(all, HASH_TIMES) == 0 ||
        !collection_find(all, HASH_TIMES, element->order, element->name, ret))
        return 0;
    for (size_t i = ret->element.value.len; i-- > 0;)
        ms = ms << 8 | (uint8_t)ret->element.value.data[i];
    return ms;
}

uint64_t hashes_time_of(struct collection *all, const struct element *element)
{
    struct cursor at;

    return find_time(all, element, &at);
}

bool hashes_is_expired(struct collection *all, const struct element *element)
{
    uint64_t ms = hashes_time_of(all, element);

    return ms != 0 && ms <= all->call->now_ms;
}

bool field_find(struct hash *hash, struct loom_slice name, struct field *ret)
{
    struct collection *all = &hash->all;
    bool packed = collection_is_packed(all);

    ret->wanted.name = name;
    ret->wanted.order = packed ? 0 : collection_hash(name);
    ret->is_stored = packed ? collection_search(all, HASH_VALUES, name, &ret->at)
                            : collection_find(all, HASH_VALUES, ret->wanted.order, name, &ret->at);
    ret->expires_ms =
        hash->has_times && ret->is_stored ? find_time(all, &ret->wanted, &ret->time_at) : 0;
    ret->exists = ret->is_stored && (ret->expires_ms == 0 || ret->expires_ms > all->call->now_ms);
    return ret->exists;
}

void field_reply(struct loom_call *call, const struct field *field)
{
    const struct loom_slice *value = &field->at.element.value;

    if (field->exists) loom_reply_bulk(call, value->data, value->len);
    else loom_reply_null(call);
}

/* ---- removing -------------------------------------------------------------------------------- */

/* remove_timed() removes a field that has an expiry time from all three sequences, or from none if
 * it fails. `queued` is the field's position in HASH_QUEUE. */
static int remove_timed(struct field *field, struct cursor *queued)
{
    struct cursor *cursors[] = {&field->at, queued, &field->time_at};
    int rc = 0;

    for (unsigned i = 0; i < COLLECTION_SEQUENCES && rc == 0; i++)
        rc = cursor_prepare_removal(cursors[i]);
    for (unsigned i = 0; i < COLLECTION_SEQUENCES && rc == 0; i++)
        rc = cursor_remove(cursors[i], 1);
    return rc;
}

static struct cursor *find_queued(struct hash *hash, const struct field *field, struct cursor *ret)
{
    collection_find(&hash->all, HASH_QUEUE, field->expires_ms, field->wanted.name, ret);
    return ret;
}

int field_remove(struct hash *hash, struct field *field)
{
    struct cursor queued;
    int rc = field->expires_ms == 0 ? cursor_remove(&field->at, 1)
                                    : remove_timed(field, find_queued(hash, field, &queued));

    hash->changed |= rc == 0;
    return rc;
}

/* ---- setting --------------------------------------------------------------------------------- */

static int unpack_around(struct hash *hash, struct field *field)
{
    int rc = collection_unpack_hashed(&hash->all, HASH_VALUES);

    if (rc == 0) field_find(hash, field->wanted.name, field);
    return rc;
}

static int set_value(struct hash *hash, struct field *field, struct loom_slice value)
{
    field->wanted.value = value;
    if (collection_is_packed(&hash->all) &&
        !(field->is_stored ? cursor_value_fits(&field->at, value)
                           : collection_fits(&hash->all, HASH_VALUES, &field->wanted))) {
        int rc = unpack_around(hash, field);

        if (rc != 0) return rc;
    }
    return field->is_stored ? cursor_set_value(&field->at, value)
                            : cursor_insert(&field->at, &field->wanted);
}

/* drop_element() removes an element that this command has inserted, so it cannot fail. */
static void drop_element(struct collection *all, unsigned sequence, uint64_t order,
                         struct loom_slice name)
{
    struct cursor at;

    if (collection_find(all, sequence, order, name, &at)) cursor_remove(&at, 1);
}

static struct loom_slice encode_time(char at[TIME_BYTES], uint64_t ms)
{
    for (size_t i = 0; i < TIME_BYTES; i++) at[i] = (char)(ms >> 8 * i);
    return loom_slice_of(at, TIME_BYTES);
}

/* set_with_time() changes a field's expiry time, and its value unless value is NULL. To be atomic,
 * it first does the steps that need memory and can be undone, then sets the value, and ends with
 * the steps that cannot fail. */
static int set_with_time(struct hash *hash, struct field *field, const struct loom_slice *value,
                         uint64_t new_ms)
{
    struct collection *all = &hash->all;
    uint64_t old_ms = field->expires_ms, order = field->wanted.order;
    struct loom_slice name = field->wanted.name;
    char bytes[TIME_BYTES];
    struct element time = {order, name, encode_time(bytes, new_ms)};
    struct cursor at, queued;
    int rc = 0;

    if (old_ms != 0 && ((rc = cursor_prepare_removal(&field->time_at)) != 0 ||
                        (rc = cursor_prepare_removal(find_queued(hash, field, &queued))) != 0))
        return rc;
    if (new_ms != 0) {
        collection_find(all, HASH_QUEUE, new_ms, name, &at);
        if ((rc = cursor_insert(&at, &(struct element){new_ms, name, nothing})) != 0) return rc;
        if (old_ms != 0) collection_seek(all, HASH_QUEUE, queued.rank + (new_ms < old_ms), &queued);
    }
    if (old_ms == 0) {
        collection_find(all, HASH_TIMES, order, name, &at);
        rc = cursor_insert(&at, &time);
    } else if (new_ms != 0) {
        rc = cursor_set_value(&field->time_at, time.value); /* A long name needs memory. */
    }
    if (rc == 0 && value != NULL) {
        collection_find(all, HASH_VALUES, order, name, &field->at);
        rc = set_value(hash, field, *value);
    }
    if (rc != 0) {
        drop_element(all, HASH_QUEUE, new_ms, name);
        if (old_ms == 0) drop_element(all, HASH_TIMES, order, name);
        /* An element that has been changed is unshared, so it can be overwritten in place. */
        else cursor_extend_value(&field->time_at, encode_time(bytes, old_ms), nothing);
    }
    if (rc != 0 || old_ms == 0) return rc;
    cursor_remove(&queued, 1);
    return new_ms == 0 ? cursor_remove(&field->time_at, 1) : 0;
}

int field_set(struct hash *hash, struct field *field, const struct loom_slice *value,
              uint64_t expires_ms)
{
    int rc = 0;

    if (expires_ms == LOOM_KEEP_TTL) expires_ms = field->exists ? field->expires_ms : 0;
    if (expires_ms == field->expires_ms) {
        if (value == NULL) return 0;
        rc = set_value(hash, field, *value);
    } else {
        if (collection_is_packed(&hash->all)) rc = unpack_around(hash, field);
        if (rc == 0) rc = set_with_time(hash, field, value, expires_ms);
        hash->has_times |= rc == 0;
    }
    if (rc == 0 && field->is_stored && !field->exists)
        loom_object_report_expired(hash->all.call, 0, 1);
    hash->changed |= rc == 0;
    return rc;
}

/* ---- expired fields -------------------------------------------------------------------------- */

/* sweep() removes up to `limit` expired fields, earliest first. *ret_n is their number. */
static int sweep(struct collection *all, uint64_t now_ms, uint64_t limit, uint64_t *ret_n)
{
    struct field field;
    struct cursor first;

    for (*ret_n = 0; *ret_n < limit && is_complete(all); ++*ret_n) {
        if (!collection_seek(all, HASH_QUEUE, 0, &first) || first.element.order > now_ms) break;
        uint64_t order = collection_hash(first.element.name);

        collection_find(all, HASH_VALUES, order, first.element.name, &field.at);
        collection_find(all, HASH_TIMES, order, first.element.name, &field.time_at);
        int rc = remove_timed(&field, &first);

        if (rc != 0) return rc;
    }
    return 0;
}

uint64_t hashes_next_expiry_ms(const void *object)
{
    struct collection all;
    struct cursor first;

    collection_of_object(&all, object, NULL);
    return collection_seek(&all, HASH_QUEUE, 0, &first) ? first.element.order : 0;
}

uint64_t hashes_count_expired(const void *object, uint64_t now_ms)
{
    struct collection all;

    collection_of_object(&all, object, NULL);
    return count_until(&all, now_ms);
}

int hashes_remove_expired(void *object, struct loom_heap *heap, uint64_t now_ms, uint32_t limit)
{
    struct collection all;
    uint64_t n;

    collection_of_object(&all, object, heap);
    /* An empty collection cannot be saved. The last field expires together with the key. */
    uint64_t n_spare = collection_count(&all, HASH_VALUES) - 1;

    return sweep(&all, now_ms, limit < n_spare ? limit : n_spare, &n);
}

/* ---- the beginning and the end of a write ---------------------------------------------------- */

/* A command cannot add more fields than it has arguments, so removing at least that many keeps
 * expired fields from accumulating. */
int hashes_open_to_write(struct hash *hash, struct loom_call *call)
{
    int rc = hashes_open(hash, call);
    uint64_t n;

    if (rc != 0 || !hash->has_times) return rc;
    rc = sweep(&hash->all, call->now_ms, SWEEP_FIELDS + (uint64_t)call->argc, &n);
    loom_object_report_expired(call, 0, n);
    return rc != 0 ? rc : collection_commit_as(&hash->all, LOOM_EVENT_HASH, "hexpired");
}

int hashes_commit(struct hash *hash, int rc)
{
    struct collection *all = &hash->all;
    struct cursor last;

    if (!hash->changed || (rc != 0 && hash->is_new)) return rc;
    int own_rc = collection_commit(all);
    if (own_rc != 0 || !hash->has_times) return rc != 0 ? rc : own_rc;
    uint64_t n = collection_count(all, HASH_VALUES);
    /* HASH_QUEUE has n elements only if every field has an expiry time. */
    uint64_t ends_ms = collection_seek(all, HASH_QUEUE, n - 1, &last) ? last.element.order : 0;

    if (ends_ms != 0 && ends_ms <= all->call->now_ms) {
        loom_object_report_expired(all->call, 0, n);
        loom_key_delete(all->call, 0);
    } else if (!collection_is_packed(all)) {
        own_rc = loom_object_set_last_expiry(all->call, 0, ends_ms);
    }
    return rc != 0 ? rc : own_rc;
}

int hashes_commit_as(struct hash *hash, int rc, const char *event)
{
    rc = hashes_commit(hash, rc);
    if (rc == 0 && hash->changed) loom_key_notify(hash->all.call, 0, LOOM_EVENT_HASH, event);
    return rc;
}
