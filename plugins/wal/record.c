/* This file encodes and decodes the records of a Raft log entry. See record.h for the format. */
#include "plugins/wal/record.h"

#include <string.h>

#include "core/base/buffer_poison.h"
#include "core/base/mem.h"
#include "core/base/pack.h"

#define KEEP_BYTES (256u << 10)
#define FIRST_BYTES 4096u

/* ---- writing --------------------------------------------------------------------------------- */

static char *reserve(struct record_buffer *b, size_t bytes)
{
    if (__builtin_expect(b->capacity - b->bytes < bytes, 0)) {
        size_t to = b->capacity ? b->capacity * 2 : FIRST_BYTES;
        char *at;

        while (to < b->bytes + bytes) to *= 2;
        at = b->failed ? NULL : mem_realloc(MEM_BUFFER, b->at, to);
        if (at == NULL) {
            b->failed = true;
            return NULL;
        }
        b->at = at;
        b->capacity = to;
    }
    return b->at + b->bytes;
}

static char *put_slice(char *at, struct slice s)
{
    at = varint_put(at, s.bytes);
    if (s.bytes != 0) memcpy(at, s.at, s.bytes);
    return at + s.bytes;
}

static void add_fixed(struct record_buffer *b, uint64_t value, size_t bytes)
{
    char *at = reserve(b, bytes);

    if (at != NULL) b->bytes = (size_t)(le_put(at, value, bytes) - b->at);
}

static void add_varint(struct record_buffer *b, uint64_t n)
{
    char *at = reserve(b, VARINT_BYTES);

    if (at != NULL) b->bytes = (size_t)(varint_put(at, n) - b->at);
}

/* add_marked() appends the byte mark and then a varint. add_slice() appends mark and then a string.
 * mark is a record kind or a database number. */
static void add_marked(struct record_buffer *b, uint8_t mark, uint64_t n)
{
    add_fixed(b, mark, 1);
    add_varint(b, n);
}

static void add_slice(struct record_buffer *b, uint8_t mark, struct slice s)
{
    char *at = reserve(b, 1 + VARINT_BYTES + s.bytes);

    if (at != NULL) b->bytes = (size_t)(put_slice(le_put(at, mark, 1), s) - b->at);
}

void record_begin(struct record_buffer *b, uint64_t timestamp_ms)
{
    if (b->capacity > KEEP_BYTES) record_free(b);
    buffer_poison(b->at, b->bytes);
    b->bytes = b->session_id = 0;
    b->failed = false;
    add_fixed(b, RECORD_VERSION, 1);
    add_fixed(b, timestamp_ms, 8);
}

void record_epochs(struct record_buffer *b, const struct epochs *epochs)
{
    char *n_at = reserve(b, 1 + EPOCH_SETS_MAX * (EPOCH_NAME_BYTES + 2)), *at;

    if (n_at == NULL || b->failed) return;
    b->at[0] = (char)(epochs->of[EPOCH_OWN_SET] + 1);
    if (b->at[0] < RECORD_VERSION_EPOCHS) return;
    *n_at = 0;
    at = n_at + 1;
    for (uint32_t i = EPOCH_OWN_SET + 1; epoch_set_at(i) != NULL; i++) {
        const char *name = epoch_set_at(i)->name;

        if (epochs->of[i] == 0) continue;
        ++*n_at;
        at = put_slice(at, slice_of(name, strlen(name)));
        *at++ = (char)epochs->of[i];
    }
    b->bytes = (size_t)(at - b->at);
}

void record_free(struct record_buffer *b)
{
    mem_free(MEM_BUFFER, b->at);
    *b = (struct record_buffer){0};
}

void record_inner(struct record_buffer *b, uint8_t db, uint32_t argc, const struct slice *argv)
{
    size_t bytes = 1 + VARINT_BYTES;

    for (uint32_t i = 0; i < argc; i++) bytes += argv[i].bytes + VARINT_BYTES;
    char *at = reserve(b, bytes);
    if (at == NULL) return;
    *at++ = (char)db;
    at = varint_put(at, argc);
    for (uint32_t i = 0; i < argc; i++) at = put_slice(at, argv[i]);
    b->bytes = (size_t)(at - b->at);
}

void record_command(struct record_buffer *b, uint8_t db, uint32_t argc, const struct slice *argv)
{
    add_fixed(b, RECORD_COMMAND, 1);
    record_inner(b, db, argc, argv);
}

void record_key(struct record_buffer *b, enum record_kind kind, uint8_t db, struct slice key)
{
    add_fixed(b, kind, 1);
    add_slice(b, db, key);
}

void record_expiring_victim(struct record_buffer *b, uint8_t db, struct slice key)
{
    bool is_known = b->bytes > 0 && b->at[0] >= RECORD_VERSION_EPOCHS;

    record_key(b, RECORD_EVICT, is_known ? db | RECORD_IF_EXPIRING : db, key);
}

void record_exec(struct record_buffer *b, uint32_t n_watched)
{
    add_marked(b, RECORD_EXEC, n_watched);
}

void record_commands(struct record_buffer *b, uint32_t n_commands) { add_varint(b, n_commands); }

void record_watched(struct record_buffer *b, uint8_t db, struct slice key, uint64_t fingerprint)
{
    add_slice(b, db, key);
    add_fixed(b, fingerprint, 8);
}

void record_part(struct record_buffer *b, uint16_t group)
{
    add_fixed(b, RECORD_PART, 1);
    add_fixed(b, group, 2);
}

void record_chunk(struct record_buffer *b, struct slice chunk)
{
    add_slice(b, RECORD_CHUNK, chunk);
}

void record_permissions(struct record_buffer *b, struct slice text)
{
    add_slice(b, RECORD_PERMISSIONS, text);
}

void record_upload(struct record_buffer *b, uint64_t upload)
{
    add_marked(b, RECORD_UPLOAD, upload);
}

void record_wait_id(struct record_buffer *b, uint64_t wait_id)
{
    add_marked(b, RECORD_WAIT_ID, wait_id);
}

void record_number(struct record_buffer *b, const struct record_number *n)
{
    if (n->session_id != b->session_id || n->number <= b->number) {
        add_fixed(b, RECORD_SESSION, 1);
        add_fixed(b, n->session_id, 8);
        add_varint(b, n->acknowledged);
        b->session_id = n->session_id;
        b->number = 0;
    }
    add_marked(b, RECORD_NUMBER, 2 * (n->number - b->number) + n->proto3);
    b->number = n->number;
}

void record_quota(struct record_buffer *b, uint64_t bytes)
{
    if (bytes != 0) add_marked(b, RECORD_QUOTA, bytes);
}

/* ---- reading --------------------------------------------------------------------------------- */

static int corrupt(const struct record_reader *r, const char *reason, struct error *error)
{
    return error_set(error, LOOM_E_CORRUPT, "corrupt log entry at byte %zu of %zu: %s",
                     (size_t)(r->at - r->begin), (size_t)(r->end - r->begin), reason);
}

static bool take_slice(struct record_reader *r, struct slice *ret)
{
    uint64_t bytes;

    if (!varint_take(&r->at, r->end, &bytes) || bytes > (uint64_t)(r->end - r->at)) return false;
    *ret = slice_of(r->at, bytes);
    r->at += bytes;
    return true;
}

int record_read_begin(struct record_reader *r, struct slice payload, struct error *error)
{
    r->begin = r->at = payload.at;
    r->end = payload.at + payload.bytes;
    if (payload.bytes < RECORD_HEAD_BYTES) return corrupt(r, "the header is truncated", error);
    r->version = (uint8_t)payload.at[0];
    if (r->version < RECORD_VERSION || r->version > EPOCH_OWN + 1)
        return error_set(error, LOOM_E_CORRUPT,
                         "unsupported log entry version %u: this build supports up to %u. The data "
                         "directory may have been written by a newer LoomCache",
                         r->version, EPOCH_OWN + 1);
    r->timestamp_ms = le_get(payload.at + 1, 8);
    r->quota_bytes = r->numbered.session_id = 0;
    r->at += RECORD_HEAD_BYTES;
    r->epochs = slice_of(r->at, 0);
    if (r->version < RECORD_VERSION_EPOCHS) return 0;
    if (r->at == r->end) return corrupt(r, "the header is truncated", error);
    uint8_t n = (uint8_t)*r->at++;

    r->epochs.at = r->at;
    for (struct slice name; n > 0; n--, r->at++)
        if (!take_slice(r, &name) || r->at == r->end)
            return corrupt(r, "the epoch of a plugin is truncated", error);
    r->epochs.bytes = (size_t)(r->at - r->epochs.at);
    return 0;
}

int record_read_epochs(const struct record_reader *r, struct epochs *ret, struct error *error)
{
    struct record_reader list = {.at = r->epochs.at, .end = r->epochs.at + r->epochs.bytes};
    struct slice name;

    *ret = (struct epochs){{(uint8_t)(r->version - 1)}};
    while (take_slice(&list, &name)) {
        uint8_t epoch = (uint8_t)*list.at++;
        int i = epoch_set_find(name);
        const struct epoch_set *set = i >= 0 ? epoch_set_at((uint32_t)i) : NULL;

        if (set == NULL || epoch < set->oldest || epoch > set->newest)
            return error_set(
                error, LOOM_E_CORRUPT,
                "cannot apply a log entry: it needs epoch %u of the command plugin %.*s, which %s. "
                "Add a build that supports this epoch to [plugins] commands",
                epoch, (int)(name.bytes < 48 ? name.bytes : 48), name.at,
                set == NULL ? "is not loaded" : "is loaded in a version without that epoch");
        ret->of[i] = epoch;
    }
    return 0;
}

int record_read_inner(struct record_reader *r, struct record *ret, struct error *error)
{
    uint64_t argc;

    if (r->at == r->end) return corrupt(r, "a command has no database number", error);
    ret->db = (uint8_t)*r->at++;
    if (!varint_take(&r->at, r->end, &argc) || argc == 0 || argc > RECORD_ARGS_MAX ||
        argc > (uint64_t)(r->end - r->at))
        return corrupt(r, "a command has an invalid number of arguments", error);
    if (argc > r->argv_capacity) {
        void *to = mem_realloc(MEM_BUFFER, r->argv, argc * sizeof *r->argv);

        if (to == NULL)
            return error_set(error, LOOM_E_NOMEM,
                             "cannot decode a command of %llu arguments: out of memory",
                             (unsigned long long)argc);
        r->argv = to;
        r->argv_capacity = (uint32_t)argc;
    }
    for (uint64_t i = 0; i < argc; i++)
        if (!take_slice(r, &r->argv[i])) return corrupt(r, "an argument is truncated", error);
    ret->argc = (uint32_t)argc;
    ret->argv = r->argv;
    return 0;
}

static int take_key(struct record_reader *r, uint8_t *ret_db, struct slice *ret_key,
                    struct error *error)
{
    if (r->at == r->end) return corrupt(r, "a key has no database number", error);
    *ret_db = (uint8_t)*r->at++;
    if (!take_slice(r, ret_key)) return corrupt(r, "a key is truncated", error);
    return 0;
}

int record_read_count(struct record_reader *r, uint32_t *ret, struct error *error)
{
    uint64_t n;

    if (!varint_take(&r->at, r->end, &n) || n > (uint64_t)(r->end - r->at))
        return corrupt(r, "a transaction has an invalid count", error);
    *ret = (uint32_t)n;
    return 0;
}

/* This limit ensures that twice the difference between two numbers fits in a varint. */
#define NUMBER_MAX (UINT64_C(1) << 62)

/* take_number() parses an optional SESSION prefix and a NUMBER prefix into r->numbered. It returns
 * false if they are malformed. */
static bool take_number(struct record_reader *r)
{
    struct record_number *n = &r->numbered;
    uint64_t step;

    if (*r->at == RECORD_SESSION) {
        if (r->end - r->at < 1 + 8) return false;
        *n = (struct record_number){.session_id = le_get(r->at + 1, 8)};
        r->at += 1 + 8;
        if (!varint_take(&r->at, r->end, &n->acknowledged) || r->at == r->end) return false;
    }
    if (*r->at++ != RECORD_NUMBER || n->session_id == 0 || !varint_take(&r->at, r->end, &step) ||
        r->at == r->end || step < 2 || step / 2 >= NUMBER_MAX - n->number)
        return false;
    n->number += step / 2;
    n->proto3 = step % 2;
    return true;
}

/* take_prefixes() parses the prefixes that precede a record: QUOTA, SESSION, NUMBER, and
 * PERMISSIONS or WAIT_ID. */
static int take_prefixes(struct record_reader *r, struct record *ret, struct error *error)
{
    if (*r->at == RECORD_QUOTA) {
        r->at++;
        if (!varint_take(&r->at, r->end, &r->quota_bytes) || r->at == r->end)
            return corrupt(r, "a memory quota is not followed by a command", error);
    }
    if (*r->at == RECORD_SESSION || *r->at == RECORD_NUMBER) {
        if (!take_number(r)) return corrupt(r, "invalid sequence number prefix", error);
        ret->numbered = r->numbered;
    }
    if (*r->at == RECORD_PERMISSIONS) {
        r->at++;
        if (!take_slice(r, &ret->permissions) || ret->permissions.bytes == 0 || r->at == r->end ||
            (*r->at != RECORD_COMMAND && *r->at != RECORD_EXEC))
            return corrupt(r, "ACL permissions are not followed by a command", error);
    } else if (*r->at == RECORD_WAIT_ID) {
        r->at++;
        if (!varint_take(&r->at, r->end, &ret->wait_id) || r->at == r->end ||
            *r->at != RECORD_COMMAND)
            return corrupt(r, "a wait id is not followed by a command", error);
    }
    return 0;
}

int record_read(struct record_reader *r, struct record *ret, struct error *error)
{
    if (r->at == r->end) return 0;
    *ret = (struct record){0};
    int rc = take_prefixes(r, ret, error);

    if (rc != 0) return rc;
    ret->kind = (enum record_kind)(uint8_t)*r->at++;
    switch (ret->kind) {
    case RECORD_COMMAND: rc = record_read_inner(r, ret, error); break;
    case RECORD_EVICT:
        rc = take_key(r, &ret->db, &ret->key, error);
        ret->if_expiring = r->version >= RECORD_VERSION_EPOCHS && (ret->db & RECORD_IF_EXPIRING);
        if (ret->if_expiring) ret->db ^= RECORD_IF_EXPIRING;
        break;
    case RECORD_EXPIRE: rc = take_key(r, &ret->db, &ret->key, error); break;
    case RECORD_EXEC: rc = record_read_count(r, &ret->n_watched, error); break;
    case RECORD_PART:
        if (r->end - r->at < 2) return corrupt(r, "a PART record has no group", error);
        ret->group = (uint16_t)le_get(r->at, 2);
        r->at += 2;
        break;
    case RECORD_CHUNK:
        if (take_slice(r, &ret->chunk) && ret->chunk.bytes > 0) return 1;
        return corrupt(r, "a chunk has an invalid length", error);
    case RECORD_UPLOAD:
        if (varint_take(&r->at, r->end, &ret->upload)) return 1;
        return corrupt(r, "an upload id is truncated", error);
    default: r->at--; return corrupt(r, "unknown record kind", error);
    }
    return rc != 0 ? rc : 1;
}

int record_read_watched(struct record_reader *r, uint8_t *ret_db, struct slice *ret_key,
                        uint64_t *ret_fingerprint, struct error *error)
{
    int rc = take_key(r, ret_db, ret_key, error);

    if (rc != 0) return rc;
    if (r->end - r->at < 8) return corrupt(r, "a watched key has no fingerprint", error);
    *ret_fingerprint = le_get(r->at, 8);
    r->at += 8;
    return 0;
}

void record_reader_free(struct record_reader *r)
{
    mem_free(MEM_BUFFER, r->argv);
    r->argv = NULL;
    r->argv_capacity = 0;
}
