/* This file encodes and decodes forwarded commands. See forward_record.h for the format. */
#include "plugins/internal/wal/records/forward_record.h"

#include <string.h>

#include "core/base/buffer_poison.h"
#include "core/base/mem.h"
#include "plugins/common/pack.h"

#define KEEP_BYTES (256u << 10)
#define FIRST_BYTES 4096u

/* ---- writing --------------------------------------------------------------------------------- */

static char *reserve(struct record_buffer *b, size_t bytes)
{
    if (__builtin_expect(b->capacity - b->bytes < bytes, 0)) {
        size_t to = b->capacity ? b->capacity * 2 : FIRST_BYTES;
        char *at;

        while (to < b->bytes + bytes) to *= 2;
        if (bytes > KEEP_BYTES && bytes > b->bytes) to = b->bytes + bytes + KEEP_BYTES;
        at = b->failed ? NULL : mem_realloc(MEM_LOG, b->at, to);
        if (at == NULL) {
            b->failed = true;
            return NULL;
        }
        b->at = at;
        b->capacity = to;
    }
    return b->at + b->bytes;
}

static char *put_slice(char *at, struct loom_slice s)
{
    at = varint_put(at, s.len);
    if (s.len != 0) memcpy(at, s.data, s.len);
    return at + s.len;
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

static void add_slice(struct record_buffer *b, uint8_t mark, struct loom_slice s)
{
    char *at = reserve(b, 1 + VARINT_BYTES + s.len);

    if (at != NULL) b->bytes = (size_t)(put_slice(le_put(at, mark, 1), s) - b->at);
}

void record_reset(struct record_buffer *b)
{
    if (b->capacity > KEEP_BYTES) record_free(b);
    buffer_poison(b->at, b->bytes);
    b->bytes = b->session_id = 0;
    b->failed = false;
}

void record_free(struct record_buffer *b)
{
    mem_free(MEM_LOG, b->at);
    *b = (struct record_buffer){0};
}

void record_inner(struct record_buffer *b, uint8_t db, uint32_t argc, const struct loom_slice *argv)
{
    size_t bytes = 1 + VARINT_BYTES;

    for (uint32_t i = 0; i < argc; i++) bytes += argv[i].len + VARINT_BYTES;
    char *at = reserve(b, bytes);
    if (at == NULL) return;
    *at++ = (char)db;
    at = varint_put(at, argc);
    for (uint32_t i = 0; i < argc; i++) at = put_slice(at, argv[i]);
    b->bytes = (size_t)(at - b->at);
}

void record_command(struct record_buffer *b, uint8_t db, uint32_t argc,
                    const struct loom_slice *argv)
{
    add_fixed(b, RECORD_COMMAND, 1);
    record_inner(b, db, argc, argv);
}

void record_exec(struct record_buffer *b, uint32_t n_watched)
{
    add_marked(b, RECORD_EXEC, n_watched);
}

void record_commands(struct record_buffer *b, uint32_t n_commands) { add_varint(b, n_commands); }

void record_watched(struct record_buffer *b, uint8_t db, struct loom_slice key,
                    uint64_t fingerprint)
{
    add_slice(b, db, key);
    add_fixed(b, fingerprint, 8);
}

void record_chunk(struct record_buffer *b, struct loom_slice chunk)
{
    add_slice(b, RECORD_CHUNK, chunk);
}

void record_permissions(struct record_buffer *b, struct loom_slice text)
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

void record_attempt(struct record_buffer *b, const struct script_history *history)
{
    add_fixed(b, RECORD_ATTEMPT, 1);
    add_fixed(b, history->seed, 8);
    add_fixed(b, history->time_us, 8);
    add_fixed(b, history->n_commands, 4);
    add_fixed(b, history->n_lines, 4);
    add_fixed(b, history->is_guess, 1);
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

/* ---- reading --------------------------------------------------------------------------------- */

static int corrupt(const struct record_reader *r, const char *reason, struct error *error)
{
    return error_set(error, LOOM_E_CORRUPT, "invalid forwarded command at byte %zu of %zu: %s",
                     (size_t)(r->at - r->begin), (size_t)(r->end - r->begin), reason);
}

static bool take_slice(struct record_reader *r, struct loom_slice *ret)
{
    uint64_t bytes;

    if (!varint_take(&r->at, r->end, &bytes) || bytes > (uint64_t)(r->end - r->at)) return false;
    *ret = slice_of(r->at, bytes);
    r->at += bytes;
    return true;
}

void record_read_begin(struct record_reader *r, struct loom_slice payload)
{
    r->begin = r->at = payload.data;
    r->end = payload.data + payload.len;
    r->numbered.session_id = 0;
}

int record_read_inner(struct record_reader *r, struct record *ret, struct error *error)
{
    uint64_t argc;

    if (r->at == r->end) return corrupt(r, "a command has no database number", error);
    ret->db = (uint8_t)*r->at++;
    bool has_count = varint_take(&r->at, r->end, &argc) && argc > 0;

    if (!has_count || argc > RECORD_ARGS_MAX || argc > (uint64_t)(r->end - r->at))
        return corrupt(r, "a command has an invalid number of arguments", error);
    if (argc > r->argv_capacity) {
        void *to = mem_realloc(MEM_LOG, r->argv, argc * sizeof *r->argv);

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

static int take_key(struct record_reader *r, uint8_t *ret_db, struct loom_slice *ret_key,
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
    bool has_step = *r->at++ == RECORD_NUMBER && n->session_id != 0 &&
                    varint_take(&r->at, r->end, &step) && r->at != r->end;

    if (!has_step || step < 2 || step / 2 >= NUMBER_MAX - n->number) return false;
    n->number += step / 2;
    n->proto3 = step % 2;
    return true;
}

/* take_attempt() returns false if an ATTEMPT prefix is malformed, or ends the payload. */
static bool take_attempt(struct record_reader *r, struct script_history *ret)
{
    struct unpack u = unpack_of(slice_of(r->at + 1, (size_t)(r->end - r->at - 1)));

    ret->seed = unpack_u64(&u);
    ret->time_us = unpack_u64(&u);
    ret->n_commands = unpack_u32(&u);
    ret->n_lines = unpack_u32(&u);
    ret->is_guess = unpack_u8(&u) != 0;
    if (u.bad || unpack_left(&u) == 0) return false;
    r->at = u.at;
    return ret->seed != 0;
}

/* take_prefixes() parses the prefixes that precede a record: SESSION, NUMBER, ATTEMPT, and
 * PERMISSIONS or WAIT_ID. */
static int take_prefixes(struct record_reader *r, struct record *ret, struct error *error)
{
    if (*r->at == RECORD_SESSION || *r->at == RECORD_NUMBER) {
        if (!take_number(r)) return corrupt(r, "invalid sequence number prefix", error);
        ret->numbered = r->numbered;
    }
    if (*r->at == RECORD_ATTEMPT && !take_attempt(r, &ret->history))
        return corrupt(r, "invalid prefix of a script's attempt", error);
    if (*r->at == RECORD_PERMISSIONS) {
        r->at++;
        bool has_permissions = take_slice(r, &ret->permissions) && ret->permissions.len > 0;
        bool has_command = r->at != r->end && (*r->at == RECORD_COMMAND || *r->at == RECORD_EXEC);

        if (!has_permissions || !has_command)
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
    case RECORD_EXEC: rc = record_read_count(r, &ret->n_watched, error); break;
    case RECORD_CHUNK:
        if (take_slice(r, &ret->chunk) && ret->chunk.len > 0) return 1;
        return corrupt(r, "a chunk has an invalid length", error);
    case RECORD_UPLOAD:
        if (varint_take(&r->at, r->end, &ret->upload)) return 1;
        return corrupt(r, "an upload id is truncated", error);
    default: r->at--; return corrupt(r, "unknown record kind", error);
    }
    return rc != 0 ? rc : 1;
}

int record_read_watched(struct record_reader *r, uint8_t *ret_db, struct loom_slice *ret_key,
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
    mem_free(MEM_LOG, r->argv);
    r->argv = NULL;
    r->argv_capacity = 0;
}
