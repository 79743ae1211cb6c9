/* This file implements the classic text form: lines, data blocks and all commands but the meta
 * commands. */
#include "memcached.h"

/* Only a retrieval may have a longer line. Its keys are then consumed as they arrive. */
#define LINE_MAX_BYTES 8192u
#define DATA_MAX_BYTES (INT32_MAX - 2) /* memcached regards a larger length as malformed. */
#define BAD_EXPTIME "CLIENT_ERROR invalid exptime argument"

int64_t mc_text_respond(struct mc_request *r, unsigned bits, const char *text)
{
    if (bits & MC_QUIET) return 0;
    mc_note_begin(r, MC_FORM_TEXT, MC_DO_NOTHING, bits & MC_LAST);
    mc_note_add(r, loom_slice_of(text, strlen(text)));
    mc_note_add(r, MC_WORD("\r\n"));
    r->argc = 0;
    mc_submit(r);
    return 0;
}

static int64_t mc_text_submit(struct mc_request *r, enum mc_action action, unsigned bits)
{
    mc_note_begin(r, MC_FORM_TEXT, action, bits);
    mc_submit(r);
    return 0;
}

/* mc_text_next_word() returns the word at *at, which is empty at the end, and advances *at. */
static inline struct loom_slice mc_text_next_word(const char **at, const char *end)
{
    const char *first = *at;

    while (first != end && *first == ' ') first++;
    const char *space = memchr(first, ' ', (size_t)(end - first));

    *at = space != NULL ? space : end;
    return loom_slice_of(first, (size_t)(*at - first));
}

/* ---- retrievals ------------------------------------------------------------------------------ */

static inline void mc_text_submit_key(struct mc_request *r, struct loom_slice key, unsigned last)
{
    const struct mc_connection *c = r->connection;

    mc_note_begin(r, MC_FORM_TEXT, c->retrieval_action, c->retrieval_bits | last);
    mc_note_add_key(r, key);
    if (c->retrieval_action == MC_DO_TOUCH) {
        mc_command(r, MC_WORD("MC.TOUCH"), key);
        mc_option_ttl(r, MC_WORD("TTL"), c->retrieval_ttl_s);
    } else {
        mc_command(r, MC_WORD("MC.GET"), key);
        if (c->retrieval_bits & MC_WITH_CAS) mc_arg(r, MC_WORD("WITHCAS"));
    }
    mc_submit(r);
}

/* mc_text_parse_keys() consumes the next keys of a retrieval, and returns their bytes. */
static int64_t mc_text_parse_keys(struct mc_request *r, struct loom_slice input)
{
    const char *at = input.data, *end = at + input.len;
    bool writes = r->connection->retrieval_action == MC_DO_TOUCH;

    for (unsigned n = 0; n < LOOM_PROTOCOL_SUBMITS_MAX; n++) {
        while (at < end && *at == ' ') at++;
        /* The longest key is followed by CR and LF. */
        size_t window =
            (size_t)(end - at) < MC_KEY_MAX_BYTES + 2 ? (size_t)(end - at) : MC_KEY_MAX_BYTES + 2;
        const char *space = memchr(at, ' ', window);
        const char *newline = memchr(at, '\n', space != NULL ? (size_t)(space - at) : window);
        const char *stop = newline != NULL ? newline : space;

        if (stop == NULL && window < MC_KEY_MAX_BYTES + 2) break;
        size_t len = stop != NULL ? (size_t)(stop - at) : window;

        if (newline != NULL && len > 0 && newline[-1] == '\r') len--;
        if (len > MC_KEY_MAX_BYTES) {
            mc_text_respond(r, MC_LAST, MC_BAD_FORMAT);
            r->connection->retrieval_action = MC_DO_NOTHING;
            r->connection->skips_line = true;
            return at + len - input.data;
        }
        if (len > 0 && mc_must_wait(r, writes, loom_slice_of(at, len))) break;
        if (len == 0) mc_text_respond(r, MC_LAST, "END");
        else mc_text_submit_key(r, loom_slice_of(at, len), newline != NULL ? MC_LAST : 0);
        at = stop + 1;
        if (newline == NULL) continue;
        r->connection->retrieval_action = MC_DO_NOTHING;
        break;
    }
    return at - input.data;
}

/* mc_text_begin_retrieval() checks the line of `name`, from `at` to `end`. It returns the position
 * of the keys, or NULL after it has responded with an error. */
static inline const char *mc_text_begin_retrieval(struct mc_request *r, struct loom_slice name,
                                                  const char *at, const char *end)
{
    struct mc_connection *c = r->connection;
    bool touches = name.data[1] == 'a';
    const char *error = NULL;

    while (at < end && *at == ' ') at++;
    if (at == end) error = "ERROR";
    else if (touches && !mc_word_to_ttl(mc_text_next_word(&at, end), &c->retrieval_ttl_s))
        error = BAD_EXPTIME;
    /* As far as the line is known, a long key refuses all of it. */
    for (const char *key = at; error == NULL && (size_t)(end - key) > MC_KEY_MAX_BYTES;)
        if (mc_text_next_word(&key, end).len > MC_KEY_MAX_BYTES) error = MC_BAD_FORMAT;
    if (error != NULL) {
        mc_text_respond(r, 0, error);
        return NULL;
    }
    c->retrieval_action = touches ? MC_DO_TOUCH : MC_DO_GET;
    c->retrieval_bits = MC_WITH_VALUE | (name.len == 4 ? MC_WITH_CAS : 0);
    return at;
}

/* ---- storage commands ------------------------------------------------------------------------ */

int64_t mc_text_data(struct mc_request *r, const struct mc_line *line, struct loom_slice key,
                     uint64_t data_bytes, const char *error, unsigned bits, struct loom_slice *ret)
{
    ret->data = NULL;
    if (error != NULL || data_bytes > r->settings->max_item_bytes) {
        r->connection->skip_bytes = data_bytes + 2;
        if (error != NULL) return mc_text_respond(r, bits, error);
        mc_note_begin(r, MC_FORM_TEXT, MC_DO_REFUSE, bits);
        mc_submit_too_large(r, key);
        return 0;
    }
    if (line->rest.len < data_bytes + 2) {
        r->host->missing_bytes = data_bytes + 2 - line->rest.len;
        return MC_WAIT;
    }
    if (memcmp(line->rest.data + data_bytes, "\r\n", 2) == 0)
        *ret = loom_slice_of(line->rest.data, data_bytes);
    else mc_text_respond(r, bits, "CLIENT_ERROR bad data chunk");
    return (int64_t)data_bytes + 2;
}

static unsigned mc_text_noreply(const struct mc_line *line)
{
    return MC_IS(line->words[line->n_words - 1], "noreply") ? MC_QUIET : 0;
}

/* mc_text_login() handles the data of the first `set`, which are "user password". */
static void mc_text_login(struct mc_request *r, struct loom_slice data)
{
    const char *at = data.data, *end = at + data.len;
    struct loom_slice user = mc_text_next_word(&at, end);

    if (end - at < 2) {
        mc_text_respond(r, 0, "CLIENT_ERROR bad authentication token format");
        return;
    }
    mc_note_begin(r, MC_FORM_TEXT, MC_DO_LOGIN, 0);
    mc_submit_login(r, user, loom_slice_of(at + 1, (size_t)(end - at - 1)));
}

/* mc_text_store() parses "key flags exptime bytes [cas] [noreply]". */
static int64_t mc_text_store(struct mc_request *r, const struct mc_line *line, char mode,
                             bool has_cas)
{
    const struct loom_slice *words = line->words;
    uint64_t flags = 0, data_bytes, cas = 0;
    const char *error = NULL;
    struct loom_slice data;
    int64_t ttl_s = 0;

    if (line->n_words - 5 - has_cas > 1) return mc_text_respond(r, 0, "ERROR");
    bool logs_in = mc_must_log_in(r);
    unsigned bits = mc_text_noreply(line);

    if (!mc_word_to_number(words[4], DATA_MAX_BYTES, &data_bytes))
        return mc_text_respond(r, bits, MC_BAD_FORMAT);
    if (logs_in) {
        bits = 0; /* Otherwise a client without a password would never see an error. */
        if (mode != 'S' || has_cas || data_bytes > MC_LOGIN_MAX_BYTES ||
            data_bytes > r->settings->max_item_bytes)
            error = "CLIENT_ERROR unauthenticated";
    } else if (words[1].len > MC_KEY_MAX_BYTES || !mc_word_to_flags(words[2], &flags) ||
               !mc_word_to_ttl(words[3], &ttl_s) ||
               (has_cas && !mc_word_to_number(words[5], UINT64_MAX, &cas))) {
        error = MC_BAD_FORMAT;
    } else if (mode == 'S' && !has_cas) {
        bits |= MC_REMOVES;
    }
    if (mc_must_wait(r, true, words[1])) return MC_WAIT;
    int64_t consumed = mc_text_data(r, line, words[1], data_bytes, error, bits, &data);

    if (data.data == NULL) return consumed;
    if (logs_in) {
        mc_text_login(r, data);
        return consumed;
    }
    mc_command_store(r, mode, has_cas, words[1], data, (uint32_t)flags, ttl_s);
    if (has_cas) mc_option_number(r, MC_WORD("CAS"), cas);
    mc_note_begin(r, MC_FORM_TEXT, has_cas ? MC_DO_CAS : MC_DO_STORE, bits);
    if (bits & MC_REMOVES) {
        mc_note_add_key(r, words[1]);
        mc_follow_ups_note_store(r, words[1]);
    }
    mc_submit(r);
    return consumed;
}

/* ---- other commands -------------------------------------------------------------------------- */

/* mc_text_update() parses "key number [noreply]" for incr, decr and touch. */
static int64_t mc_text_update(struct mc_request *r, const struct mc_line *line,
                              enum mc_action action)
{
    unsigned bits = mc_text_noreply(line);
    uint64_t delta;
    int64_t ttl_s;

    if (line->n_words != 3 && line->n_words != 4) return mc_text_respond(r, 0, "ERROR");
    if (line->words[1].len > MC_KEY_MAX_BYTES) return mc_text_respond(r, bits, MC_BAD_FORMAT);
    if (mc_must_wait(r, true, line->words[1])) return MC_WAIT;
    if (action == MC_DO_TOUCH) {
        if (!mc_word_to_ttl(line->words[2], &ttl_s)) return mc_text_respond(r, bits, BAD_EXPTIME);
        mc_command(r, MC_WORD("MC.TOUCH"), line->words[1]);
        mc_option_ttl(r, MC_WORD("TTL"), ttl_s);
        mc_arg(r, MC_WORD("NOVALUE"));
    } else {
        if (!mc_word_to_number(line->words[2], UINT64_MAX, &delta))
            return mc_text_respond(r, bits, "CLIENT_ERROR invalid numeric delta argument");
        mc_command(r, MC_WORD("MC.ARITH"), line->words[1]);
        mc_arg_number(r, delta);
        if (action == MC_DO_DECR) mc_arg(r, MC_WORD("DECR"));
    }
    return mc_text_submit(r, action, bits);
}

static int64_t mc_text_delete(struct mc_request *r, const struct mc_line *line)
{
    if (line->n_words < 2 || line->n_words > 4) return mc_text_respond(r, 0, "ERROR");
    unsigned bits = line->n_words > 2 ? mc_text_noreply(line) : 0;
    size_t n_times = line->n_words - 2 - (bits != 0); /* Old clients send a time of 0. */

    if (n_times > 1 || (n_times == 1 && !MC_IS(line->words[2], "0")))
        return mc_text_respond(r, bits, MC_BAD_FORMAT ".  Usage: delete <key> [noreply]");
    if (line->words[1].len > MC_KEY_MAX_BYTES) return mc_text_respond(r, bits, MC_BAD_FORMAT);
    if (mc_must_wait(r, true, line->words[1])) return MC_WAIT;
    mc_command(r, MC_WORD("MC.DELETE"), line->words[1]);
    return mc_text_submit(r, MC_DO_DELETE, bits);
}

static int64_t mc_text_flush(struct mc_request *r, const struct mc_line *line)
{
    unsigned bits = mc_text_noreply(line);
    int64_t delay_s = 0;

    if (line->n_words > 3) return mc_text_respond(r, 0, "ERROR");
    if (line->n_words > 1u + (bits != 0) && !mc_word_to_ttl(line->words[1], &delay_s))
        return mc_text_respond(r, bits, BAD_EXPTIME);
    if (mc_must_wait(r, true, (struct loom_slice){})) return MC_WAIT;
    mc_note_begin(r, MC_FORM_TEXT, MC_DO_FLUSH, bits);
    mc_submit_flush(r, delay_s);
    return 0;
}

static int64_t mc_text_memlimit(struct mc_request *r, const struct mc_line *line)
{
    unsigned bits = mc_text_noreply(line);
    uint64_t mib;

    if (line->n_words < 2 || line->n_words > 3 ||
        !mc_word_to_number(line->words[1], UINT32_MAX, &mib))
        return mc_text_respond(r, bits, "ERROR");
    if (mib < 8)
        return mc_text_respond(r, bits, "MEMLIMIT_TOO_SMALL cannot set maxbytes to less than 8m");
    mc_command(r, MC_WORD("CONFIG"), MC_WORD("SET"));
    mc_option_number(r, MC_WORD("maxmemory"), mib << 20);
    return mc_text_submit(r, MC_DO_CONFIGURE, bits);
}

static int64_t mc_text_verbosity(struct mc_request *r, const struct mc_line *line)
{
    uint64_t level;

    if (line->n_words != 2 && line->n_words != 3) return mc_text_respond(r, 0, "ERROR");
    bool is_valid = mc_word_to_number(line->words[1], UINT32_MAX, &level);

    return mc_text_respond(r, mc_text_noreply(line), is_valid ? "OK" : MC_BAD_FORMAT);
}

/* mc_text_dispatch() returns the bytes that it has consumed of line->rest, MC_WAIT or MC_CLOSE. */
static int64_t mc_text_dispatch(struct mc_request *r, const struct mc_line *line)
{
    struct loom_slice name = line->words[0], last = line->words[line->n_words - 1];

    if (MC_IS(name, "set")) return mc_text_store(r, line, 'S', false);
    if (MC_IS(name, "me") || MC_IS(name, "lru_crawler") ||
        (MC_IS(name, "stats") && line->n_words > 1 && MC_IS(line->words[1], "cachedump")))
        return mc_keys_parse(r, line);
    if (name.len == 2 && name.data[0] == 'm') return mc_meta_parse(r, line);
    if (MC_IS(name, "add")) return mc_text_store(r, line, 'E', false);
    if (MC_IS(name, "cas")) return mc_text_store(r, line, 'S', true);
    if (MC_IS(name, "replace")) return mc_text_store(r, line, 'R', false);
    if (MC_IS(name, "append")) return mc_text_store(r, line, 'A', false);
    if (MC_IS(name, "prepend")) return mc_text_store(r, line, 'P', false);
    if (MC_IS(name, "delete")) return mc_text_delete(r, line);
    if (MC_IS(name, "incr")) return mc_text_update(r, line, MC_DO_INCR);
    if (MC_IS(name, "decr")) return mc_text_update(r, line, MC_DO_DECR);
    if (MC_IS(name, "touch")) return mc_text_update(r, line, MC_DO_TOUCH);
    if (MC_IS(name, "flush_all")) return mc_text_flush(r, line);
    if (MC_IS(name, "verbosity")) return mc_text_verbosity(r, line);
    if (MC_IS(name, "cache_memlimit")) return mc_text_memlimit(r, line);
    if (MC_IS(name, "shutdown")) return mc_text_respond(r, 0, "ERROR: shutdown not enabled");
    if (MC_IS(name, "version")) return mc_text_respond(r, 0, "VERSION " MC_VERSION);
    if (MC_IS(name, "stats")) {
        mc_note_begin(r, MC_FORM_TEXT, MC_DO_NOTHING, 0);
        if (mc_stats_submit(r, line->n_words > 1 ? line->words[1] : MC_WORD(""))) return 0;
    }
    /* A web page could otherwise have a browser send commands in the body of a request. */
    if (MC_IS(name, "quit") || (last.len >= 5 && memcmp(last.data, "HTTP/", 5) == 0))
        return MC_CLOSE;
    return mc_text_respond(r, 0, "ERROR");
}

int64_t mc_text_parse(struct mc_request *r, struct loom_slice input)
{
    struct mc_connection *c = r->connection;

    if (c->retrieval_action != MC_DO_NOTHING) return mc_text_parse_keys(r, input);
    size_t window = input.len < LINE_MAX_BYTES ? input.len : LINE_MAX_BYTES;
    const char *newline = memchr(input.data, '\n', window), *at = input.data;
    const char *end = newline != NULL ? newline : at + window;
    int64_t line_bytes = end - at + (newline != NULL);

    if (c->skips_line) {
        c->skips_line = newline == NULL;
        return line_bytes;
    }
    if (newline == NULL && window < LINE_MAX_BYTES) return 0;
    if (end > at && end[-1] == '\r') end--;
    struct loom_slice name = mc_text_next_word(&at, end);

    if (MC_IS(name, "get") || MC_IS(name, "gets") || MC_IS(name, "gat") || MC_IS(name, "gats")) {
        const char *keys = mc_text_begin_retrieval(r, name, at, end);

        c->skips_line = keys == NULL && newline == NULL;
        if (keys == NULL) return line_bytes;
        int64_t head_bytes = keys - input.data;

        return head_bytes + mc_text_parse_keys(r, loom_slice_of(keys, input.len - head_bytes));
    }
    if (newline == NULL) {
        mc_text_respond(r, 0, "CLIENT_ERROR line too long");
        return MC_CLOSE;
    }
    struct mc_line line;

    line.words[0] = name;
    line.rest = loom_slice_of(newline + 1, input.len - (size_t)line_bytes);
    for (line.n_words = 1; at < end && line.n_words < MC_WORDS_MAX;) {
        line.words[line.n_words] = mc_text_next_word(&at, end);
        line.n_words += line.words[line.n_words].len > 0;
    }
    int64_t consumed = mc_text_dispatch(r, &line);

    return consumed >= 0 ? line_bytes + consumed : consumed == MC_WAIT ? 0 : MC_CLOSE;
}

/* ---- responses ------------------------------------------------------------------------------- */

void mc_text_render_error(const struct mc_note *note, const struct mc_reply *reply,
                          struct loom_writer *out)
{
    if (reply->outcome == MC_NOT_NUMERIC) {
        mc_write(out, MC_WORD("CLIENT_ERROR cannot increment or decrement non-numeric value"));
    } else if (reply->outcome == MC_TOO_LARGE) {
        mc_write(out, MC_WORD("SERVER_ERROR object too large for cache"));
    } else if (reply->outcome == MC_NO_MEMORY) {
        mc_write(out, MC_WORD("SERVER_ERROR out of memory storing object"));
    } else if (reply->outcome == MC_NO_LOGIN) {
        mc_write(out, note->action == MC_DO_LOGIN ? MC_WORD("CLIENT_ERROR authentication failure")
                                                  : MC_WORD("CLIENT_ERROR unauthenticated"));
    } else {
        mc_write(out, MC_WORD("SERVER_ERROR "));
        mc_write(out, reply->data);
    }
    mc_write(out, MC_WORD("\r\n"));
}

/* mc_text_render_value() writes the part of a retrieval for one key. An error takes the place of
 * END, because a client stops reading at either. */
static void mc_text_render_value(struct mc_connection *connection, const struct mc_note *note,
                                 const struct mc_reply *reply, struct loom_writer *out)
{
    char head[MC_KEY_MAX_BYTES + 3 * MC_DIGITS_MAX + 16], *to;

    if (reply->outcome == MC_NOT_FOUND) {
        if (note->bits & MC_LAST) mc_write(out, MC_WORD("END\r\n"));
        return;
    }
    if (reply->outcome != MC_DONE) {
        mc_text_render_error(note, reply, out);
        connection->has_failed = !(note->bits & MC_LAST);
        return;
    }
    to = mc_put(head, MC_WORD("VALUE "));
    to = mc_put(to, loom_slice_of(note->text, note->key_len));
    *to++ = ' ';
    to = mc_put_number(to, reply->flags);
    *to++ = ' ';
    to = mc_put_number(to, reply->data.len);
    if (note->bits & MC_WITH_CAS) {
        *to++ = ' ';
        to = mc_put(to, reply->cas);
    }
    to = mc_put(to, MC_WORD("\r\n"));
    out->write(out, head, (size_t)(to - head));
    mc_write(out, reply->data);
    out->write(out, "\r\nEND\r\n", note->bits & MC_LAST ? 7 : 2);
}

static struct loom_slice mc_text_result(enum mc_action action, enum mc_outcome outcome)
{
    if (outcome == MC_NOT_FOUND) return MC_WORD("NOT_FOUND\r\n");
    if (outcome == MC_NOT_STORED) return MC_WORD("NOT_STORED\r\n");
    if (outcome == MC_EXISTS) return MC_WORD("EXISTS\r\n");
    if (action == MC_DO_TOUCH) return MC_WORD("TOUCHED\r\n");
    if (action == MC_DO_DELETE) return MC_WORD("DELETED\r\n");
    return action >= MC_DO_FLUSH && action <= MC_DO_CONFIGURE ? MC_WORD("OK\r\n")
                                                              : MC_WORD("STORED\r\n");
}

void mc_text_render(struct mc_connection *connection, const struct mc_note *note,
                    const struct mc_reply *reply, struct loom_writer *out)
{
    /* As in memcached, noreply also drops the errors that reach this function. The client would
     * take one for the response to its next request. */
    if (note->bits & MC_QUIET) return;
    /* The error of MC_DO_COUNT has only just set has_failed, and must still be written. */
    if (connection->has_failed && note->action != MC_DO_COUNT) {
        connection->has_failed = !(note->bits & MC_LAST);
    } else if (note->bits & MC_WITH_VALUE) {
        mc_text_render_value(connection, note, reply, out);
    } else if (note->action == MC_DO_NOTHING) {
        out->write(out, note->text, note->text_len);
    } else if (reply->outcome >= MC_NOT_NUMERIC) {
        mc_text_render_error(note, reply, out);
    } else if (reply->outcome == MC_DONE &&
               (note->action == MC_DO_INCR || note->action == MC_DO_DECR)) {
        mc_write(out, reply->data);
        mc_write(out, MC_WORD("\r\n"));
    } else {
        mc_write(out, mc_text_result(note->action, reply->outcome));
    }
}
