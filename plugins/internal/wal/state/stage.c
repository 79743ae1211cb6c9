/* This file stages the chunks of large values until their command is executed. */
#include "plugins/internal/wal/state/stage.h"

#include "core/base/blob.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/arguments.h"
#include "core/command/transaction.h"
#include "plugins/common/pack.h"
#include "plugins/internal/wal/records/checkpoint.h"

#define FRAGMENT_HEAD_BYTES 12u
#define SECTION_VERSION 1
#define SECTION_HEAD_BYTES 10u
#define SECTION_BYTES (256u << 10)

/* ---- the values of one command --------------------------------------------------------------- */

int staged_add(struct staged *staged, const struct staged_value *value)
{
    if (staged->n == staged->capacity) {
        uint32_t capacity = staged->capacity * 2 + 1;
        struct staged_value *values =
            mem_realloc(MEM_LOG, staged->values, capacity * sizeof *values);

        if (values == NULL) return LOOM_E_NOMEM;
        staged->values = values;
        staged->capacity = capacity;
    }
    if (value->blob != NULL) blob_hold(value->blob);
    staged->values[staged->n++] = *value;
    return 0;
}

static void staged_clear(struct staged *staged)
{
    for (uint32_t i = 0; i < staged->n; i++) blob_drop(staged->values[i].blob);
    mem_free(MEM_LOG, staged->values);
    mem_free(MEM_LOG, staged->named);
    *staged = (struct staged){0};
}

static void move_cursor(const struct staged *staged, struct staged_cursor *cursor, size_t bytes)
{
    cursor->offset += bytes;
    cursor->within += bytes;
    if (cursor->within < staged->values[cursor->value].bytes.len) return;
    cursor->value++;
    cursor->within = 0;
}

size_t staged_chunk(const struct staged *staged, struct staged_cursor *cursor, char *at,
                    size_t capacity)
{
    struct pack p = pack_into(at, capacity);

    pack_u64(&p, staged->id);
    pack_u64(&p, staged->bytes);
    pack_u64(&p, cursor->offset);
    while (cursor->offset < staged->end.offset && (size_t)(p.end - p.at) > FRAGMENT_HEAD_BYTES) {
        const struct staged_value *value = &staged->values[cursor->value];
        size_t present = cursor->value == staged->end.value ? staged->end.within : value->bytes.len;
        size_t bytes = (size_t)(p.end - p.at) - FRAGMENT_HEAD_BYTES;

        if (bytes > present - cursor->within) bytes = present - cursor->within;
        pack_u32(&p, value->argument);
        pack_u32(&p, (uint32_t)value->bytes.len);
        pack_u32(&p, (uint32_t)bytes);
        pack_bytes(&p, value->bytes.data + cursor->within, bytes);
        move_cursor(staged, cursor, bytes);
    }
    return packed(&p).len;
}

bool stage_takes(const struct command *command, uint32_t argc, uint32_t i)
{
    int64_t first = command->first_key, last = command->last_key;

    if (command->key_groups != NULL && command->key_step > 1) /* The keys are counted. */
        return (int64_t)i > command->key_groups->first &&
               ((int64_t)i - command->key_groups->first) % command->key_step != 0;
    if (first <= 0 || i <= first || command->key_groups != NULL) return false;
    if (last < 0) last += argc;
    return i > last || (i - first) % command->key_step != 0;
}

struct queued *stage_next_write(struct queued *q)
{
    while (q != NULL && (q->has_reply || !(q->command->flags & COMMAND_WRITE))) q = q->next;
    return q;
}

/* ---- adding and removing uploads ------------------------------------------------------------- */

/* find_staged() returns the link that points to the upload, or the NULL link at the end of the
 * list. */
static struct staged **find_staged(struct stage *stage, uint64_t id)
{
    struct staged **at = &stage->first;

    while (*at != NULL && (*at)->id != id) at = &(*at)->next;
    return at;
}

static int begin_staged(struct stage *stage, struct staged **end, uint64_t id, uint64_t bytes)
{
    if (bytes > STAGE_BYTES_MAX) return LOOM_E_LIMIT;
    *end = mem_alloc(MEM_LOG, sizeof **end);
    if (*end == NULL) return LOOM_E_NOMEM;
    **end = (struct staged){.id = id, .bytes = bytes};
    stage->n++;
    stage->bytes += bytes;
    return 0;
}

static void drop_staged(struct stage *stage, struct staged **at)
{
    struct staged *staged = *at;

    *at = staged->next;
    stage->n--;
    stage->bytes -= staged->bytes;
    staged_clear(staged);
    mem_free(MEM_LOG, staged);
}

void stage_clear(struct stage *stage)
{
    while (stage->first != NULL) drop_staged(stage, &stage->first);
}

void stage_expire(struct stage *stage, uint64_t timestamp_ms)
{
    for (struct staged **at = &stage->first; *at != NULL;) {
        if (timestamp_ms >= (*at)->timestamp_ms + STAGE_IDLE_MS) drop_staged(stage, at);
        else at = &(*at)->next;
    }
}

/* begin_value() allocates the blob of a value at its full length. Its pages are touched only as the
 * chunks arrive. */
static int begin_value(struct staged *staged, uint32_t argument, uint32_t bytes)
{
    struct staged_value value = {.argument = argument};
    int rc;

    if (bytes > staged->bytes - staged->end.offset ||
        (staged->n > 0 && argument <= staged->values[staged->n - 1].argument))
        return LOOM_E_INVALID;
    value.blob = blob_new(bytes);
    if (value.blob == NULL) return LOOM_E_NOMEM;
    value.bytes = slice_of(blob_data(value.blob), bytes);
    rc = staged_add(staged, &value);
    blob_drop(value.blob);
    return rc;
}

static int stage_fragment(struct staged *staged, struct unpack *u)
{
    uint32_t argument = unpack_u32(u), value_bytes = unpack_u32(u), bytes = unpack_u32(u);
    int rc = u->bad || bytes == 0 || bytes > unpack_left(u) ? LOOM_E_INVALID : 0;

    if (rc == 0 && staged->end.within == 0) rc = begin_value(staged, argument, value_bytes);
    if (rc != 0) return rc;
    const struct staged_value *value = &staged->values[staged->end.value];

    if (argument != value->argument || bytes > value->bytes.len - staged->end.within)
        return LOOM_E_INVALID;
    unpack_bytes(u, blob_data(value->blob) + staged->end.within, bytes);
    move_cursor(staged, &staged->end, bytes);
    return 0;
}

int stage_apply(struct stage *stage, struct loom_slice chunk, uint64_t timestamp_ms)
{
    struct unpack u = unpack_of(chunk);
    uint64_t id = unpack_u64(&u), bytes = unpack_u64(&u), offset = unpack_u64(&u);
    struct staged **at = find_staged(stage, id);
    int rc = u.bad || (*at == NULL && offset != 0) ? LOOM_E_INVALID : 0;

    if (rc == 0 && *at == NULL) rc = begin_staged(stage, at, id, bytes);
    if (rc != 0) return rc;
    (*at)->timestamp_ms = timestamp_ms;
    if (offset < (*at)->end.offset) return 0;
    if (offset > (*at)->end.offset) rc = LOOM_E_INVALID;
    const struct staged before = **at;

    while (rc == 0 && unpack_left(&u) > 0) rc = stage_fragment(*at, &u);
    if (rc == LOOM_E_NOMEM && offset != 0) {
        /* This failure is not logged, so the next leader may still complete the upload. */
        while ((*at)->n > before.n) blob_drop((*at)->values[--(*at)->n].blob);
        (*at)->end = before.end;
    } else if (rc != 0) {
        drop_staged(stage, at);
    }
    return rc;
}

int stage_put(struct stage *stage, struct loom_slice chunk, uint64_t timestamp_ms)
{
    struct unpack u = unpack_of(chunk);
    uint64_t id = unpack_u64(&u), bytes = unpack_u64(&u), offset = unpack_u64(&u);
    bool is_new = !u.bad && offset == 0 && *find_staged(stage, id) == NULL;

    if (is_new && (stage->n >= STAGE_UPLOADS_MAX || stage->bytes + bytes > STAGE_BYTES_MAX))
        return LOOM_E_LIMIT;
    /* The followers also stage the uploads of other leaders, so further uploads need ample
     * space. */
    if (is_new && stage->n > 0 && !mem_is_available(2 * (stage->bytes + bytes)))
        return LOOM_E_LIMIT;
    if (is_new && !mem_is_available(bytes)) return LOOM_E_NOMEM;
    bool was_refusable = mem_set_refusable(true);
    int rc = stage_apply(stage, chunk, timestamp_ms);

    mem_set_refusable(was_refusable);
    return rc;
}

/* ---- inserting values into commands ---------------------------------------------------------- */

/* This struct is a position in the values of an upload while they are inserted into commands. */
struct stage_filling {
    const struct staged *staged;
    uint32_t value; /* Index of the next value to insert. */
    uint64_t first; /* Number of the next command's first argument. */
};

static void fill_command(struct stage_filling *f, const struct command *command, uint32_t argc,
                         struct loom_slice *argv, struct blob **blobs)
{
    for (; f->value < f->staged->n; f->value++) {
        const struct staged_value *value = &f->staged->values[f->value];
        uint64_t i = value->argument - f->first;

        if (i >= argc) break;
        /* A peer must not be able to replace a key through an upload. */
        if (!stage_takes(command, argc, (uint32_t)i)) continue;
        blob_drop(blobs[i]);
        argv[i] = value->bytes;
        blobs[i] = blob_hold(value->blob);
    }
    f->first += argc;
}

static int fill_transaction(struct stage_filling *f, struct transaction *t)
{
    for (struct queued *q = stage_next_write(t->first); q != NULL; q = stage_next_write(q->next)) {
        if (q->blobs == NULL) {
            size_t bytes = q->argc * sizeof(struct blob *);

            q->blobs = scratch_take(&t->scratch, bytes);
            if (q->blobs == NULL) return LOOM_E_NOMEM;
            memset(q->blobs, 0, bytes);
        }
        fill_command(f, q->command, q->argc, q->argv, q->blobs);
    }
    t->blob_bytes += f->staged->bytes;
    return 0;
}

static int stage_borrow(struct stage *stage, struct stage_filling *f, struct call *call)
{
    stage->argc = call->argc;
    stage->argv = mem_alloc(MEM_BUFFER, call->argc * sizeof *stage->argv);
    stage->blobs = mem_zalloc(MEM_BUFFER, call->argc * sizeof(struct blob *));
    if (stage->argv == NULL || stage->blobs == NULL) {
        stage_release(stage);
        return LOOM_E_NOMEM;
    }
    memcpy(stage->argv, call->argv, call->argc * sizeof *stage->argv);
    fill_command(f, call->command, call->argc, stage->argv, stage->blobs);
    call->argv = stage->argv;
    call->blobs = stage->blobs;
    return 0;
}

struct staged *stage_take(struct stage *stage, uint64_t id)
{
    struct staged **at = find_staged(stage, id), *staged = *at;

    if (staged == NULL) return NULL;
    *at = staged->next;
    stage->n--;
    stage->bytes -= staged->bytes;
    staged->next = NULL;
    return staged;
}

void stage_put_back(struct stage *stage, struct staged *list)
{
    for (struct staged *staged; (staged = list) != NULL;) {
        list = staged->next;
        staged_free_all(stage_take(stage, staged->id));
        staged->next = stage->first;
        stage->first = staged;
        stage->n++;
        stage->bytes += staged->bytes;
    }
}

void staged_free_all(struct staged *list)
{
    for (struct staged *staged; (staged = list) != NULL; mem_free(MEM_LOG, staged)) {
        list = staged->next;
        staged_clear(staged);
    }
}

static bool is_complete(const struct staged *staged)
{
    return staged != NULL && staged->end.offset == staged->bytes;
}

int staged_name(struct staged *staged, struct blob *const **ret, uint32_t *ret_n)
{
    *ret_n = 0;
    if (!is_complete(staged)) return 0;
    if (staged->named == NULL)
        staged->named = mem_alloc(MEM_LOG, (staged->n + 1) * sizeof(struct blob *));
    if (staged->named == NULL) return LOOM_E_NOMEM;
    for (uint32_t i = 0; i < staged->n; i++) staged->named[i] = staged->values[i].blob;
    *ret = staged->named;
    *ret_n = staged->n;
    return 0;
}

int stage_fill(struct stage *stage, const struct staged *staged, struct call *call,
               struct transaction *t)
{
    struct stage_filling f = {.staged = staged};

    if (!is_complete(staged)) return LOOM_E_INVALID;
    return t != NULL ? fill_transaction(&f, t) : stage_borrow(stage, &f, call);
}

void stage_release(struct stage *stage)
{
    arguments_drop(stage->argc, stage->blobs);
    mem_free(MEM_BUFFER, stage->argv);
    mem_free(MEM_BUFFER, stage->blobs);
    stage->argv = NULL;
    stage->blobs = NULL;
}

/* ---- for snapshots --------------------------------------------------------------------------- */

/* Sharing the blobs is safe. Received bytes never change, and the store does not modify a blob that
 * has other references. */
int stage_copy(const struct stage *stage, struct stage *ret)
{
    struct staged **end = &ret->first;

    for (const struct staged *from = stage->first; from != NULL; from = from->next) {
        int rc = begin_staged(ret, end, from->id, from->bytes);

        for (uint32_t i = 0; rc == 0 && i < from->n; i++) rc = staged_add(*end, &from->values[i]);
        if (rc != 0) return rc;
        (*end)->timestamp_ms = from->timestamp_ms;
        (*end)->end = from->end;
        end = &(*end)->next;
    }
    return 0;
}

int stage_save(struct stage *copy, struct staged_cursor *cursor, struct checkpoint_records *records)
{
    char head[SECTION_HEAD_BYTES] = {0}, *chunk = mem_alloc(MEM_BUFFER, SECTION_BYTES);
    struct pack p = pack_into(head, sizeof head);

    if (chunk == NULL) return LOOM_E_NOMEM;
    pack_u8(&p, STAGE_TAG);
    pack_u8(&p, SECTION_VERSION);
    pack_u64(&p, copy->first->timestamp_ms);
    size_t bytes = staged_chunk(copy->first, cursor, chunk, SECTION_BYTES);
    int rc = checkpoint_records_other(records, slice_of(head, sizeof head), slice_of(chunk, bytes));

    mem_free(MEM_BUFFER, chunk);
    if (cursor->offset == copy->first->end.offset) {
        drop_staged(copy, &copy->first);
        *cursor = (struct staged_cursor){0};
    }
    return rc;
}

int stage_load(struct stage *stage, struct loom_slice section, struct error *error)
{
    struct unpack u = unpack_of(section);
    uint8_t tag = unpack_u8(&u), version = unpack_u8(&u);
    uint64_t timestamp_ms = unpack_u64(&u);
    int rc;

    if (tag != STAGE_TAG || version != SECTION_VERSION)
        return error_set(error, LOOM_E_CORRUPT,
                         "invalid staged value in snapshot: it has an unsupported version");
    rc = stage_apply(stage, unpack_rest(&u), timestamp_ms);
    if (rc == 0) return 0;
    if (rc == LOOM_E_NOMEM)
        return error_set(error, rc, "cannot load a staged value from the snapshot: out of memory");
    return error_set(error, LOOM_E_CORRUPT,
                     "invalid staged value in snapshot: its chunks are inconsistent");
}
