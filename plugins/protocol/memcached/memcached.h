/* This header connects the parts of the memcached protocol plugin.
 *
 * text.c, meta.c and binary.c each parse one form of the protocol into MC.* commands, and render
 * its responses. A note carries everything that a response needs from its request. No function
 * allocates memory, and all run on the I/O thread of the connection. */
#ifndef PLUGINS_PROTOCOL_MEMCACHED_MEMCACHED_H
#define PLUGINS_PROTOCOL_MEMCACHED_MEMCACHED_H

#include <loomcache/args.h>
#include <loomcache/protocol.h>

/* Clients choose their features by this version, and expect exactly three numbers. */
#define MC_VERSION "1.6.18"
#define MC_KEY_MAX_BYTES 250u
#define MC_LOGIN_MAX_BYTES 4096u
#define MC_ERROR_MAX_BYTES 300u
#define MC_DIGITS_MAX 20u
#define MC_WORDS_MAX 20u /* A line with this many words is too long, unless it is a retrieval. */
#define MC_CLOSE (-1)    /* The result of a parser that closes the connection. */
#define MC_KEY_SET_WORDS 16u
#define MC_BAD_FORMAT "CLIENT_ERROR bad command line format"

#define MC_WORD(literal) ((struct loom_slice){"" literal, sizeof(literal) - 1})
/* MC_IS() compares a slice with a literal. Commands of memcached are case-sensitive. */
#define MC_IS(slice, literal)                                                                      \
    ((slice).len == sizeof(literal) - 1 && memcmp((slice).data, literal, sizeof(literal) - 1) == 0)

struct mc_settings {
    uint64_t max_item_bytes;
    bool ignores_user_name;
};

enum mc_form { MC_FORM_UNKNOWN, MC_FORM_TEXT, MC_FORM_META, MC_FORM_BINARY };

/* An action selects the wording of a response, and the statistics that count it. */
enum mc_action {
    MC_DO_NOTHING, /* No command runs. The note holds the response. */
    MC_DO_GET,
    MC_DO_TOUCH, /* This includes gat. */
    MC_DO_STORE,
    MC_DO_CAS,
    MC_DO_INCR,
    MC_DO_DECR,
    MC_DO_DELETE,
    MC_DO_FLUSH,
    MC_DO_CONFIGURE,
    MC_DO_LOGIN,
    MC_DO_REFUSE, /* The note has the outcome of a refused item. Its old value may be deleted. */
    MC_DO_IGNORE, /* The command has no response. */
    MC_DO_INSPECT,
    MC_DO_SCAN,  /* One page of a list of keys. */
    MC_DO_LIST,  /* One key of that list, or its end if the note has MC_LAST. */
    MC_DO_COUNT, /* The DBSIZE that precedes MC_DO_STATS. */
    MC_DO_STATS,
    MC_N_ACTIONS
};

enum mc_note_bit {
    MC_QUIET = 1,      /* noreply, the flag q, or a quiet opcode. */
    MC_WITH_VALUE = 2, /* The response includes the data. */
    MC_WITH_CAS = 4,
    MC_WITH_KEY = 8,   /* A binary response includes the key. */
    MC_BASE64 = 16,    /* The key of a meta command is encoded. */
    MC_LAST = 32,      /* The note ends a retrieval of the text form. */
    MC_REMOVES = 64,   /* If the item is refused for its size or for memory, the old one must go. */
    MC_MAY_LEASE = 128 /* The read becomes a write if it finds a stale item without a lease. */
};

#define MC_PLAIN_SET 1 /* The status of a note with MC_REMOVES whose command is MC.SET. */

/* Only the used part of `text` is submitted. It holds the key, and then bytes that depend on the
 * form: a prepared response, or the flags that a meta command returns. */
struct mc_note {
    uint8_t form, action, bits, key_len;
    uint8_t opcode; /* The binary opcode, or the second letter of a meta command. */
    /* The status of a prepared binary response, the outcome for MC_DO_REFUSE, the group for
     * MC_DO_STATS, the format of a list of keys, the earlier attempts of an mg, or MC_PLAIN_SET. */
    uint8_t status;
    uint16_t text_len;
    union {
        uint32_t opaque;     /* In the binary form. */
        uint32_t data_bytes; /* In `ms`, which returns this size if it has not stored the item. */
        uint32_t n_keys_max; /* In the first page of a list. 0 means no limit. */
    };
    char text[MC_KEY_MAX_BYTES + 102];
};

/* This is a Bloom filter of keys, with one bit for each key. */
struct mc_key_set {
    uint64_t words[MC_KEY_SET_WORDS];
    bool is_used;
};

struct mc_connection {
    /* These fields belong to the parsers. */
    uint8_t
        form; /* The first byte selects MC_FORM_TEXT, which includes meta, or the binary form. */
    uint8_t retrieval_action, retrieval_bits; /* The action is 0 outside a list of keys. */
    bool skips_line;
    int64_t retrieval_ttl_s;
    uint64_t skip_bytes;
    uint32_t n_logins; /* The logins that have been submitted, but not yet rendered. */
    /* The keys of unrendered requests that may have a follow-up, whether one of them is a write,
     * and the number of commands since the first of them (see follow_ups.c). */
    struct mc_key_set awaited;
    bool awaits_write;
    uint32_t n_overtaking;
    bool removes_late; /* Reads may have overtaken the removal of a key in `awaited`. */

    /* These fields belong to the renderers. */
    uint32_t stripe;      /* The connection's part of the statistics. */
    bool has_failed;      /* An error has ended the current response, which has further notes. */
    int64_t n_keys;       /* The result of MC_DO_COUNT. */
    uint64_t n_keys_left; /* The number of keys that the current list may still have. */

    /* The first error of a series of quiet retrievals, which waits for the end of that series. */
    struct {
        uint8_t outcome; /* MC_DONE if there is no such error. */
        uint16_t message_len;
        char message[MC_ERROR_MAX_BYTES];
        struct mc_note note;
    } held;
};

/* ---- requests (request.c) -------------------------------------------------------------------- */

/* This struct holds the arguments of parse(), and the command and the note that it is building. */
struct mc_request {
    const struct mc_settings *settings;
    struct mc_connection *connection;
    struct loom_requests *host;
    uint32_t argc;
    struct loom_slice argv[16];
    char digits[16][MC_DIGITS_MAX + 1];
    struct mc_note note;
};

static inline void mc_note_begin(struct mc_request *r, enum mc_form form, enum mc_action action,
                                 unsigned bits)
{
    memset(&r->note, 0, offsetof(struct mc_note, text));
    r->note.form = (uint8_t)form;
    r->note.action = (uint8_t)action;
    r->note.bits = (uint8_t)bits;
}

/* mc_note_add() appends to the note's text. The caller ensures that the bytes fit. */
static inline void mc_note_add(struct mc_request *r, struct loom_slice text)
{
    memcpy(r->note.text + r->note.text_len, text.data, text.len);
    r->note.text_len = (uint16_t)(r->note.text_len + text.len);
}

static inline void mc_note_add_key(struct mc_request *r, struct loom_slice key)
{
    r->note.key_len = (uint8_t)key.len;
    mc_note_add(r, key);
}

static inline void mc_arg(struct mc_request *r, struct loom_slice word)
{
    r->argv[r->argc++] = word;
}

static inline void mc_command(struct mc_request *r, struct loom_slice name, struct loom_slice key)
{
    mc_arg(r, name);
    mc_arg(r, key);
}

/* An initializer would also clear the large buffers of the request. */
static inline void mc_request_init(struct mc_request *r, const struct mc_settings *settings,
                                   struct mc_connection *connection, struct loom_requests *host)
{
    r->settings = settings;
    r->connection = connection;
    r->host = host;
    r->argc = 0;
}

/* mc_submit() submits the command, if there is one, with the note. The note stays as it is. */
static inline void mc_submit(struct mc_request *r)
{
    r->host->submit(r->host, r->argc, r->argv,
                    loom_slice_of(&r->note, offsetof(struct mc_note, text) + r->note.text_len));
    r->argc = 0;
    r->connection->n_overtaking += r->connection->awaited.is_used;
}

/* mc_must_log_in() returns true if it is certain that commands would be refused. */
static inline bool mc_must_log_in(const struct mc_request *r)
{
    return !r->host->is_authenticated && r->connection->n_logins == 0;
}

/* These functions add a number as an argument. With a name, they add that first. */
void mc_arg_number(struct mc_request *r, uint64_t n);
void mc_arg_ttl(struct mc_request *r, int64_t ttl_s);
void mc_option_number(struct mc_request *r, struct loom_slice name, uint64_t n);
void mc_option_ttl(struct mc_request *r, struct loom_slice name, int64_t ttl_s);

/* mc_command_store() begins MC.SET or MC.STORE. `mode` is 'S' (set), 'E' (add), 'R' (replace), 'A'
 * (append) or 'P' (prepend), as in the meta protocol. Further options need needs_store, except for
 * WITHCAS. The result is true for MC.SET. */
bool mc_command_store(struct mc_request *r, char mode, bool needs_store, struct loom_slice key,
                      struct loom_slice data, uint32_t flags, int64_t ttl_s);

/* mc_submit_too_large() refuses an item with the note that the caller has begun. With MC_REMOVES,
 * it deletes the key. */
void mc_submit_too_large(struct mc_request *r, struct loom_slice key);
/* mc_submit_flush() submits flush_all with the note that the caller has begun. */
void mc_submit_flush(struct mc_request *r, int64_t delay_s);
void mc_submit_login(struct mc_request *r, struct loom_slice user, struct loom_slice password);

/* mc_ttl_from_exptime() converts an expiry time of memcached, which above 30 days is a Unix time,
 * to a TTL. It uses the system clock, as the client has. */
int64_t mc_ttl_from_exptime(int64_t exptime);

/* These functions parse a whole word. They return false if it is malformed or out of range. */
bool mc_word_to_number(struct loom_slice word, uint64_t max, uint64_t *ret);
bool mc_word_to_flags(struct loom_slice word, uint64_t *ret);
bool mc_word_to_ttl(struct loom_slice word, int64_t *ret_s);

/* mc_put_number() writes up to MC_DIGITS_MAX digits. It returns their end, as mc_put() does. */
char *mc_put_number(char *to, uint64_t n);

static inline char *mc_put(char *to, struct loom_slice text)
{
    memcpy(to, text.data, text.len);
    return to + text.len;
}

/* ---- replies (reply.c) ----------------------------------------------------------------------- */

/* The outcomes from MC_NOT_NUMERIC onward are errors. */
enum mc_outcome {
    MC_DONE,
    MC_NOT_FOUND,
    MC_NOT_STORED,
    MC_EXISTS,
    MC_NOT_NUMERIC,
    MC_TOO_LARGE,
    MC_NO_MEMORY,
    MC_NO_LOGIN,
    MC_FAILED,
    MC_N_OUTCOMES
};

/* This struct is a checked reply. The parts that the reply lacks are 0 or empty. */
struct mc_reply {
    enum mc_outcome outcome;
    uint32_t flags;
    struct loom_slice data;  /* For MC_FAILED, it is a message of up to MC_ERROR_MAX_BYTES. */
    struct loom_slice cas;   /* Up to MC_DIGITS_MAX bytes, and "0" if there is none. */
    struct loom_slice state; /* Up to three bytes. */
    uint64_t size;           /* The length of the data, or the result of DBSIZE. */
    int64_t ttl_s;
    bool was_hit;
    uint64_t idle_s;
};

#define MC_BEGINS(slice, literal)                                                                  \
    ((slice).len >= sizeof(literal) - 1 && memcmp((slice).data, literal, sizeof(literal) - 1) == 0)

void mc_reply_read(const struct loom_response *response, const struct mc_note *note,
                   struct mc_reply *ret);

static inline void mc_write(struct loom_writer *out, struct loom_slice text)
{
    out->write(out, text.data, text.len);
}

/* ---- follow-ups (follow_ups.c) --------------------------------------------------------------- */

/* mc_follow_ups_allow_parsing() begins each call of parse(), which returns 0 if it is false. After
 * mc_follow_ups_stop_parsing(), it is false until the submitted requests have been rendered. */
bool mc_follow_ups_allow_parsing(struct mc_request *r);
void mc_follow_ups_stop_parsing(struct mc_request *r);
/* mc_must_wait() returns true if the parser must leave the request in the input. A key without
 * data stands for all keys. */
bool mc_must_wait(struct mc_request *r, bool writes, struct loom_slice key);
/* mc_follow_ups_note_store() precedes the submission of an item whose note has MC_REMOVES. */
void mc_follow_ups_note_store(struct mc_request *r, struct loom_slice key);
void mc_key_set_add(struct mc_key_set *set, struct loom_slice key);

/* mc_has_removed() returns true if the reply means that a refused item has left no old value. */
bool mc_has_removed(const struct mc_note *note, const struct mc_reply *reply);
/* mc_may_be_outdated() returns true, while removes_late is set, if the reply may describe a value
 * that an earlier request has removed. */
bool mc_may_be_outdated(const struct mc_connection *connection, const struct mc_note *note,
                        const struct mc_reply *reply);
/* mc_follow_up() returns true if it has submitted a follow-up that responds instead of this note.
 * For MC_DO_REFUSE, it turns *reply into the error that the client gets. */
bool mc_follow_up(struct mc_request *r, const struct loom_response *response,
                  struct mc_reply *reply);

/* ---- the forms ------------------------------------------------------------------------------- */

/* This struct is a command line of the text form, without its line ending. */
struct mc_line {
    size_t n_words;
    struct loom_slice words[MC_WORDS_MAX];
    struct loom_slice rest; /* The input after the line. */
};

/* The parsers return the same as parse(). */
int64_t mc_text_parse(struct mc_request *r, struct loom_slice input);
int64_t mc_binary_parse(struct mc_request *r, struct loom_slice input);

/* The next three functions return the bytes that they have consumed of line->rest, or MC_WAIT. */
#define MC_WAIT (-2)
int64_t mc_meta_parse(struct mc_request *r, const struct mc_line *line);

/* mc_text_data() finds the data block of data_bytes bytes for `key` after a line, and stores it in
 * *ret. If `error` is not NULL, or the block is not acceptable, it responds with an error, has the
 * block skipped, and sets ret->data to NULL. */
int64_t mc_text_data(struct mc_request *r, const struct mc_line *line, struct loom_slice key,
                     uint64_t data_bytes, const char *error, unsigned bits, struct loom_slice *ret);

/* mc_keys_parse() parses me, lru_crawler and "stats cachedump". */
int64_t mc_keys_parse(struct mc_request *r, const struct mc_line *line);
/* mc_keys_render() renders MC_DO_INSPECT, MC_DO_SCAN and MC_DO_LIST. */
void mc_keys_render(struct mc_request *r, const struct loom_response *response,
                    const struct mc_reply *reply);

/* mc_base64_decode() replaces *text with its decoded bytes, which it stores in `buffer`. */
bool mc_base64_decode(struct loom_slice *text, char *buffer);

/* mc_text_respond() submits a prepared line instead of a command, and returns 0. With MC_QUIET in
 * `bits`, it does nothing. */
int64_t mc_text_respond(struct mc_request *r, unsigned bits, const char *text);

void mc_text_render(struct mc_connection *connection, const struct mc_note *note,
                    const struct mc_reply *reply, struct loom_writer *out);
void mc_text_render_error(const struct mc_note *note, const struct mc_reply *reply,
                          struct loom_writer *out);
void mc_meta_render(const struct mc_note *note, const struct mc_reply *reply,
                    struct loom_writer *out);
void mc_binary_render(const struct mc_note *note, const struct mc_reply *reply,
                      struct loom_writer *out);
/* mc_binary_render_stat() writes one statistic. An empty name ends the list. */
void mc_binary_render_stat(const struct mc_note *note, struct loom_slice name,
                           struct loom_slice value, struct loom_writer *out);

/* ---- statistics (stats.c) -------------------------------------------------------------------- */

/* mc_stats_stripe() returns the part of the counters that the calling thread should use. */
uint32_t mc_stats_stripe(void);
void mc_stats_count(uint32_t stripe, enum mc_action action, enum mc_outcome outcome);

/* mc_stats_submit() submits the commands for "stats GROUP", with the note that the caller has
 * begun. It returns false if the group is not supported. */
bool mc_stats_submit(struct mc_request *r, struct loom_slice group);

/* mc_stats_render() writes the whole response from the successful reply of INFO. */
void mc_stats_render(const struct mc_settings *settings, const struct mc_connection *connection,
                     const struct mc_note *note, struct loom_slice info, struct loom_writer *out);

#endif
