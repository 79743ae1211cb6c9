/* This file implements the binary form. A request or a response is a header, followed by extras, a
 * key and a value. Numbers are big-endian. */
#include <endian.h>

#include "memcached.h"

#define REQUEST_MAGIC 0x80
#define RESPONSE_MAGIC 0x81
#define NEVER_CREATE UINT32_MAX /* As an expiry, this keeps incr and decr from creating an item. */

struct mc_header {
    uint8_t magic, opcode;
    uint16_t key_len;
    uint8_t extras_len, data_type;
    uint16_t status;
    uint32_t body_len, opaque;
    uint64_t cas;
};
LOOM_STATIC_ASSERT(sizeof(struct mc_header) == 24, "this is the layout on the network");

enum mc_status {
    MC_STATUS_OK = 0x00,
    MC_STATUS_NOT_FOUND = 0x01,
    MC_STATUS_EXISTS = 0x02,
    MC_STATUS_TOO_LARGE = 0x03,
    MC_STATUS_INVALID = 0x04,
    MC_STATUS_NOT_STORED = 0x05,
    MC_STATUS_NOT_NUMERIC = 0x06,
    MC_STATUS_NO_LOGIN = 0x20,
    MC_STATUS_UNKNOWN = 0x81,
    MC_STATUS_NO_MEMORY = 0x82,
    MC_STATUS_INTERNAL = 0x84
};

/* The operations from MC_OP_VERSION onward need no login. */
enum mc_operation {
    MC_OP_UNKNOWN,
    MC_OP_GET,
    MC_OP_TOUCH,
    MC_OP_STORE,
    MC_OP_INCR,
    MC_OP_DECR,
    MC_OP_DELETE,
    MC_OP_FLUSH,
    MC_OP_STAT,
    MC_OP_NOOP,
    MC_OP_QUIT,
    MC_OP_VERSION,
    MC_OP_MECHANISMS,
    MC_OP_LOGIN
};

struct mc_opcode {
    uint8_t operation, extras_len;
    bool has_key;
    uint8_t bits;
    char mode; /* See mc_command_store(). */
};

#define FETCHES (MC_WITH_VALUE | MC_WITH_CAS)

static const struct mc_opcode opcodes[256] = {
    [0x00] = {MC_OP_GET, 0, true, FETCHES, 0},
    [0x09] = {MC_OP_GET, 0, true, FETCHES | MC_QUIET, 0},
    [0x0c] = {MC_OP_GET, 0, true, FETCHES | MC_WITH_KEY, 0},
    [0x0d] = {MC_OP_GET, 0, true, FETCHES | MC_WITH_KEY | MC_QUIET, 0},
    [0x1c] = {MC_OP_TOUCH, 4, true, MC_WITH_CAS, 0},
    [0x1d] = {MC_OP_TOUCH, 4, true, FETCHES, 0},
    [0x1e] = {MC_OP_TOUCH, 4, true, FETCHES | MC_QUIET, 0},
    [0x23] = {MC_OP_TOUCH, 4, true, FETCHES | MC_WITH_KEY, 0},
    [0x24] = {MC_OP_TOUCH, 4, true, FETCHES | MC_WITH_KEY | MC_QUIET, 0},
    [0x01] = {MC_OP_STORE, 8, true, MC_REMOVES, 'S'},
    [0x11] = {MC_OP_STORE, 8, true, MC_REMOVES | MC_QUIET, 'S'},
    [0x02] = {MC_OP_STORE, 8, true, 0, 'E'},
    [0x12] = {MC_OP_STORE, 8, true, MC_QUIET, 'E'},
    [0x03] = {MC_OP_STORE, 8, true, 0, 'R'},
    [0x13] = {MC_OP_STORE, 8, true, MC_QUIET, 'R'},
    [0x0e] = {MC_OP_STORE, 0, true, 0, 'A'},
    [0x19] = {MC_OP_STORE, 0, true, MC_QUIET, 'A'},
    [0x0f] = {MC_OP_STORE, 0, true, 0, 'P'},
    [0x1a] = {MC_OP_STORE, 0, true, MC_QUIET, 'P'},
    [0x05] = {MC_OP_INCR, 20, true, 0, 0},
    [0x15] = {MC_OP_INCR, 20, true, MC_QUIET, 0},
    [0x06] = {MC_OP_DECR, 20, true, 0, 0},
    [0x16] = {MC_OP_DECR, 20, true, MC_QUIET, 0},
    [0x04] = {MC_OP_DELETE, 0, true, 0, 0},
    [0x14] = {MC_OP_DELETE, 0, true, MC_QUIET, 0},
    [0x08] = {MC_OP_FLUSH, 4, false, 0, 0},
    [0x18] = {MC_OP_FLUSH, 4, false, MC_QUIET, 0},
    [0x10] = {MC_OP_STAT, 0, true, 0, 0},
    [0x0a] = {MC_OP_NOOP, 0, false, 0, 0},
    [0x07] = {MC_OP_QUIT, 0, false, 0, 0},
    [0x17] = {MC_OP_QUIT, 0, false, MC_QUIET, 0},
    [0x0b] = {MC_OP_VERSION, 0, false, 0, 0},
    [0x20] = {MC_OP_MECHANISMS, 0, false, 0, 0},
    [0x21] = {MC_OP_LOGIN, 0, true, 0, 0},
    [0x22] = {MC_OP_LOGIN, 0, true, 0, 0},
};

struct mc_frame {
    const struct mc_opcode *opcode;
    uint64_t cas;
    struct loom_slice extras, key, value;
};

static struct loom_slice mc_status_text(enum mc_status status)
{
    switch (status) {
    case MC_STATUS_NOT_FOUND: return MC_WORD("Not found");
    case MC_STATUS_EXISTS: return MC_WORD("Data exists for key.");
    case MC_STATUS_TOO_LARGE: return MC_WORD("Too large.");
    case MC_STATUS_INVALID: return MC_WORD("Invalid arguments");
    case MC_STATUS_NOT_STORED: return MC_WORD("Not stored.");
    case MC_STATUS_NOT_NUMERIC: return MC_WORD("Non-numeric server-side value for incr or decr");
    case MC_STATUS_NO_LOGIN: return MC_WORD("Auth failure.");
    case MC_STATUS_UNKNOWN: return MC_WORD("Unknown command");
    case MC_STATUS_NO_MEMORY: return MC_WORD("Out of memory");
    default: return MC_WORD("");
    }
}

/* ---- requests -------------------------------------------------------------------------------- */

static uint32_t mc_extras_u32(const struct mc_frame *f, size_t offset)
{
    uint32_t n = 0;

    if (f->extras.len > 0) memcpy(&n, f->extras.data + offset, sizeof n);
    return be32toh(n);
}

static uint64_t mc_extras_u64(const struct mc_frame *f, size_t offset)
{
    return (uint64_t)mc_extras_u32(f, offset) << 32 | mc_extras_u32(f, offset + 4);
}

/* mc_binary_respond() submits a prepared response instead of a command. */
static void mc_binary_respond(struct mc_request *r, enum mc_status status, struct loom_slice text)
{
    r->note.status = (uint8_t)status;
    mc_note_add(r, text);
    mc_submit(r);
}

static void mc_binary_refuse(struct mc_request *r, enum mc_status status)
{
    mc_binary_respond(r, status, mc_status_text(status));
}

static void mc_binary_get(struct mc_request *r, const struct mc_frame *f)
{
    if (r->note.bits & MC_WITH_KEY) mc_note_add_key(r, f->key);
    if (f->opcode->operation == MC_OP_GET) {
        r->note.action = MC_DO_GET;
        mc_command(r, MC_WORD("MC.GET"), f->key);
        mc_arg(r, MC_WORD("WITHCAS"));
    } else {
        r->note.action = MC_DO_TOUCH;
        mc_command(r, MC_WORD("MC.TOUCH"), f->key);
        mc_option_ttl(r, MC_WORD("TTL"), mc_ttl_from_exptime(mc_extras_u32(f, 0)));
        if (!(r->note.bits & MC_WITH_VALUE)) mc_arg(r, MC_WORD("NOVALUE"));
    }
    mc_submit(r);
}

static void mc_binary_store(struct mc_request *r, const struct mc_frame *f)
{
    /* With a CAS number, set, add and replace all mean the same. */
    bool swaps = f->cas != 0 && f->extras.len > 0;

    r->note.action = swaps ? MC_DO_CAS : MC_DO_STORE;
    if (mc_command_store(r, swaps ? 'S' : f->opcode->mode, swaps, f->key, f->value,
                         mc_extras_u32(f, 0), mc_ttl_from_exptime(mc_extras_u32(f, 4))) &&
        !(r->note.bits & MC_QUIET))
        mc_arg(r, MC_WORD("WITHCAS"));
    if (f->cas != 0) mc_option_number(r, MC_WORD("CAS"), f->cas);
    if (r->note.bits & MC_REMOVES) {
        mc_note_add_key(r, f->key);
        mc_follow_ups_note_store(r, f->key);
    }
    mc_submit(r);
}

static void mc_binary_arith(struct mc_request *r, const struct mc_frame *f)
{
    uint32_t exptime = mc_extras_u32(f, 16);

    r->note.action = f->opcode->operation == MC_OP_INCR ? MC_DO_INCR : MC_DO_DECR;
    mc_command(r, MC_WORD("MC.ARITH"), f->key);
    mc_arg_number(r, mc_extras_u64(f, 0));
    if (r->note.action == MC_DO_DECR) mc_arg(r, MC_WORD("DECR"));
    if (f->cas != 0) mc_option_number(r, MC_WORD("CAS"), f->cas);
    if (exptime != NEVER_CREATE) {
        mc_option_ttl(r, MC_WORD("CREATE"), mc_ttl_from_exptime(exptime));
        mc_option_number(r, MC_WORD("INITIAL"), mc_extras_u64(f, 8));
    }
    mc_submit(r);
}

static void mc_binary_delete(struct mc_request *r, const struct mc_frame *f)
{
    r->note.action = MC_DO_DELETE;
    mc_command(r, f->cas != 0 ? MC_WORD("MC.INVALIDATE") : MC_WORD("MC.DELETE"), f->key);
    if (f->cas != 0) mc_option_number(r, MC_WORD("CAS"), f->cas);
    mc_submit(r);
}

/* mc_binary_login() parses the message of SASL PLAIN: an identity, which grants nothing here, the
 * user and the password, separated by NUL. */
static void mc_binary_login(struct mc_request *r, const struct mc_frame *f)
{
    const char *end = f->value.data + f->value.len;
    const char *first = memchr(f->value.data, '\0', f->value.len);
    const char *second = first != NULL ? memchr(first + 1, '\0', (size_t)(end - first - 1)) : NULL;

    if (second == NULL || !MC_IS(f->key, "PLAIN")) mc_binary_refuse(r, MC_STATUS_NO_LOGIN);
    else
        mc_submit_login(r, loom_slice_of(first + 1, (size_t)(second - first - 1)),
                        loom_slice_of(second + 1, (size_t)(end - second - 1)));
}

static void mc_binary_dispatch(struct mc_request *r, const struct mc_frame *f)
{
    switch (f->opcode->operation) {
    case MC_OP_GET:
    case MC_OP_TOUCH: mc_binary_get(r, f); break;
    case MC_OP_STORE: mc_binary_store(r, f); break;
    case MC_OP_INCR:
    case MC_OP_DECR: mc_binary_arith(r, f); break;
    case MC_OP_DELETE: mc_binary_delete(r, f); break;
    case MC_OP_FLUSH: mc_submit_flush(r, mc_ttl_from_exptime(mc_extras_u32(f, 0))); break;
    case MC_OP_LOGIN: mc_binary_login(r, f); break;
    case MC_OP_VERSION: mc_binary_respond(r, MC_STATUS_OK, MC_WORD(MC_VERSION)); break;
    case MC_OP_MECHANISMS: mc_binary_respond(r, MC_STATUS_OK, MC_WORD("PLAIN")); break;
    case MC_OP_STAT:
        if (!mc_stats_submit(r, f->key)) mc_binary_refuse(r, MC_STATUS_NOT_FOUND);
        break;
    default:
        if (!(r->note.bits & MC_QUIET)) mc_submit(r);
    }
}

/* mc_binary_check() returns the error that the lengths of a frame cause, or MC_STATUS_OK. */
static enum mc_status mc_binary_check(const struct mc_request *r, const struct mc_frame *f)
{
    enum mc_operation operation = f->opcode->operation;

    if (operation < MC_OP_VERSION && mc_must_log_in(r)) return MC_STATUS_NO_LOGIN;
    if (f->key.len > MC_KEY_MAX_BYTES) return MC_STATUS_INVALID;
    if (operation == MC_OP_UNKNOWN) return MC_STATUS_UNKNOWN;
    if ((f->extras.len != f->opcode->extras_len &&
         (operation != MC_OP_FLUSH || f->extras.len > 0)) ||
        ((f->key.len > 0) != f->opcode->has_key && operation != MC_OP_STAT))
        return MC_STATUS_INVALID;
    if (operation == MC_OP_STORE)
        return f->value.len > r->settings->max_item_bytes ? MC_STATUS_TOO_LARGE : MC_STATUS_OK;
    return f->value.len > (operation == MC_OP_LOGIN ? MC_LOGIN_MAX_BYTES : 0) ? MC_STATUS_INVALID
                                                                              : MC_STATUS_OK;
}

int64_t mc_binary_parse(struct mc_request *r, struct loom_slice input)
{
    struct mc_header header;

    if (input.len < sizeof header) return 0;
    memcpy(&header, input.data, sizeof header);
    if (header.magic != REQUEST_MAGIC) return MC_CLOSE;
    size_t body_len = be32toh(header.body_len);
    struct mc_frame f = {.opcode = &opcodes[header.opcode],
                         .cas = be64toh(header.cas),
                         .extras = {input.data + sizeof header, header.extras_len},
                         .key.len = be16toh(header.key_len)};

    mc_note_begin(r, MC_FORM_BINARY, MC_DO_NOTHING, f.opcode->bits);
    r->note.opcode = header.opcode;
    r->note.opaque = header.opaque;
    if (f.extras.len + f.key.len > body_len) {
        mc_binary_refuse(r, MC_STATUS_UNKNOWN);
        return MC_CLOSE;
    }
    f.value.len = body_len - f.extras.len - f.key.len;
    enum mc_status status = mc_binary_check(r, &f);

    if (status != MC_STATUS_OK && status != MC_STATUS_TOO_LARGE) {
        mc_binary_refuse(r, status);
        r->connection->skip_bytes = body_len;
        if (status == MC_STATUS_INVALID || status == MC_STATUS_NO_LOGIN) return MC_CLOSE;
        return sizeof header;
    }
    size_t bytes = sizeof header + body_len - (status == MC_STATUS_TOO_LARGE ? f.value.len : 0);

    if (input.len < bytes) {
        r->host->missing_bytes = bytes - input.len;
        return 0;
    }
    f.key.data = f.extras.data + f.extras.len;
    f.value.data = f.key.data + f.key.len;
    if (f.opcode->has_key && mc_must_wait(r, true, f.key)) return 0;
    if (status == MC_STATUS_TOO_LARGE) {
        mc_submit_too_large(r, f.key);
        r->connection->skip_bytes = f.value.len;
    } else {
        mc_binary_dispatch(r, &f);
    }
    return f.opcode->operation == MC_OP_QUIT ? MC_CLOSE : (int64_t)bytes;
}

/* ---- responses ------------------------------------------------------------------------------- */

#define NOTHING MC_WORD("")

/* mc_binary_write() writes a response. `flags` is NULL if it has no extras. */
static inline void mc_binary_write(const struct mc_note *note, enum mc_status status, uint64_t cas,
                                   const uint32_t *flags, struct loom_slice key,
                                   struct loom_slice value, struct loom_writer *out)
{
    char head[sizeof(struct mc_header) + sizeof *flags + MC_KEY_MAX_BYTES];
    uint8_t extras_len = flags != NULL ? sizeof *flags : 0;
    uint32_t extras = flags != NULL ? htobe32(*flags) : 0;
    const struct mc_header header = {.magic = RESPONSE_MAGIC,
                                     .opcode = note->opcode,
                                     .key_len = htobe16((uint16_t)key.len),
                                     .extras_len = extras_len,
                                     .status = htobe16(status),
                                     .body_len =
                                         htobe32((uint32_t)(extras_len + key.len + value.len)),
                                     .opaque = note->opaque,
                                     .cas = htobe64(cas)};
    char *to = mc_put(head, loom_slice_of(&header, sizeof header));

    memcpy(to, &extras, sizeof extras);
    to = mc_put(to + extras_len, key);
    out->write(out, head, (size_t)(to - head));
    if (value.len > 0) mc_write(out, value);
}

void mc_binary_render_stat(const struct mc_note *note, struct loom_slice name,
                           struct loom_slice value, struct loom_writer *out)
{
    mc_binary_write(note, MC_STATUS_OK, 0, NULL, name, value, out);
}

static struct loom_slice mc_binary_key_of(const struct mc_note *note)
{
    return loom_slice_of(note->text, note->bits & MC_WITH_KEY ? note->key_len : 0);
}

static void mc_binary_render_failure(const struct mc_note *note, const struct mc_reply *reply,
                                     struct loom_writer *out)
{
    static const uint8_t statuses[MC_N_OUTCOMES] = {
        [MC_NOT_FOUND] = MC_STATUS_NOT_FOUND, [MC_NOT_STORED] = MC_STATUS_NOT_STORED,
        [MC_EXISTS] = MC_STATUS_EXISTS,       [MC_NOT_NUMERIC] = MC_STATUS_NOT_NUMERIC,
        [MC_NO_MEMORY] = MC_STATUS_NO_MEMORY, [MC_NO_LOGIN] = MC_STATUS_NO_LOGIN,
        [MC_TOO_LARGE] = MC_STATUS_TOO_LARGE, [MC_FAILED] = MC_STATUS_INTERNAL};
    const uint32_t invalid_flags = UINT32_MAX;
    struct loom_slice key = mc_binary_key_of(note);
    enum mc_status status = statuses[reply->outcome];
    char mode = opcodes[note->opcode].mode;

    if (status == MC_STATUS_NOT_STORED && mode == 'E') status = MC_STATUS_EXISTS;
    if (status == MC_STATUS_NOT_STORED && mode == 'R') status = MC_STATUS_NOT_FOUND;
    struct loom_slice text = status == MC_STATUS_INTERNAL ? reply->data : mc_status_text(status);
    bool is_miss = reply->outcome == MC_NOT_FOUND && (note->bits & MC_WITH_VALUE);

    if (is_miss && (note->bits & MC_QUIET)) return;
    /* In a multi-get, Dalli 3.0 ignores the status, and stops reading at a response without a key.
     * The error therefore has the key, and flags with which its text cannot pass for a value. */
    mc_binary_write(note, status, 0, key.len > 0 && !is_miss ? &invalid_flags : NULL, key,
                    key.len > 0 && is_miss ? NOTHING : text, out);
}

void mc_binary_render(const struct mc_note *note, const struct mc_reply *reply,
                      struct loom_writer *out)
{
    struct loom_slice text = loom_slice_of(note->text, note->text_len), value = NOTHING;
    uint64_t cas = 0, counter = 0;

    if (note->action == MC_DO_NOTHING) {
        mc_binary_write(note, note->status, 0, NULL, NOTHING, text, out);
        return;
    }
    if (reply->outcome != MC_DONE) {
        mc_binary_render_failure(note, reply, out);
        return;
    }
    if ((note->bits & MC_QUIET) && !(note->bits & MC_WITH_VALUE)) return;
    mc_word_to_number(reply->cas, UINT64_MAX, &cas);
    if (note->bits & MC_WITH_VALUE) {
        value = reply->data;
    } else if (note->action == MC_DO_INCR || note->action == MC_DO_DECR) {
        mc_word_to_number(reply->data, UINT64_MAX, &counter);
        counter = htobe64(counter);
        value = loom_slice_of(&counter, sizeof counter);
    } else if (note->action == MC_DO_LOGIN) {
        value = MC_WORD("Authenticated");
    }
    mc_binary_write(note, MC_STATUS_OK, cas, note->action <= MC_DO_TOUCH ? &reply->flags : NULL,
                    mc_binary_key_of(note), value, out);
}
