/* This file implements the meta commands mg, ms, md, ma and mn. As in memcached, a command accepts
 * and ignores the flags that only other commands use. */
#include "memcached.h"

#define OPAQUE_MAX_BYTES 32u /* This includes the letter O. */
#define BAD_TOKEN "CLIENT_ERROR bad token in command line format"
#define FLAG(letter) (1ull << ((letter) - 'A'))

/* This struct holds the parsed flags. A number is 0 unless its flag was given. */
struct mc_meta {
    uint64_t given;
    const struct loom_slice *words, *end; /* The flags. */
    struct loom_slice key;
    uint64_t cas, new_cas, flags, delta, initial, data_bytes;
    int64_t ttl_s, create_s, recache_s;
    char mode;
    bool has_long_opaque;
};

static int mc_base64_digit(char c)
{
    if (c >= 'A' && c <= 'Z') return c - 'A';
    if (c >= 'a' && c <= 'z') return c - 'a' + 26;
    if (c >= '0' && c <= '9') return c - '0' + 52;
    return c == '+' ? 62 : c == '/' ? 63 : -1;
}

bool mc_base64_decode(struct loom_slice *text, char *buffer)
{
    size_t n_digits = text->len, len = 0;
    uint32_t bits = 0;

    if (n_digits == 0 || n_digits % 4 != 0) return false;
    while (n_digits + 2 > text->len && text->data[n_digits - 1] == '=') n_digits--;
    for (size_t i = 0; i < n_digits; i++) {
        int digit = mc_base64_digit(text->data[i]);

        if (digit < 0) return false;
        bits = bits << 6 | (uint32_t)digit;
        if (i % 4 != 0) buffer[len++] = (char)(bits >> (6 - 2 * (i % 4)));
    }
    *text = loom_slice_of(buffer, len);
    return true;
}

/* mc_meta_token() parses the token after a flag's letter. It returns an error or NULL. */
static const char *mc_meta_token(struct mc_meta *m, char letter, struct loom_slice token,
                                 char *key_buffer)
{
    switch (letter) {
    case 'b':
        return mc_base64_decode(&m->key, key_buffer) ? NULL : "CLIENT_ERROR error decoding key";
    case 'T': return mc_word_to_ttl(token, &m->ttl_s) ? NULL : BAD_TOKEN;
    case 'N': return mc_word_to_ttl(token, &m->create_s) ? NULL : BAD_TOKEN;
    case 'R': return mc_word_to_ttl(token, &m->recache_s) ? NULL : BAD_TOKEN;
    case 'C': return mc_word_to_number(token, UINT64_MAX, &m->cas) ? NULL : BAD_TOKEN;
    case 'F': return mc_word_to_flags(token, &m->flags) ? NULL : MC_BAD_FORMAT;
    case 'E':
        return mc_word_to_number(token, UINT64_MAX, &m->new_cas) && m->new_cas != 0 ? NULL
                                                                                    : BAD_TOKEN;
    case 'D':
        if (mc_word_to_number(token, UINT64_MAX, &m->delta)) return NULL;
        return "CLIENT_ERROR invalid numeric delta value";
    case 'J':
        if (mc_word_to_number(token, UINT64_MAX, &m->initial)) return NULL;
        return "CLIENT_ERROR invalid numeric initial value";
    case 'M':
        if (token.len != 1) return "CLIENT_ERROR incorrect length for M token";
        m->mode = token.data[0];
        return NULL;
    case 'O': m->has_long_opaque = token.len >= OPAQUE_MAX_BYTES; return NULL;
    default: return NULL;
    }
}

/* mc_meta_flags() parses the words from `first` onward, and returns an error or NULL. */
static const char *mc_meta_flags(const struct mc_line *line, size_t first, char *key_buffer,
                                 struct mc_meta *m)
{
    const uint64_t known = FLAG('b') | FLAG('c') | FLAG('f') | FLAG('h') | FLAG('k') | FLAG('l') |
                           FLAG('q') | FLAG('s') | FLAG('t') | FLAG('u') | FLAG('v') | FLAG('x') |
                           FLAG('C') | FLAG('D') | FLAG('E') | FLAG('F') | FLAG('I') | FLAG('J') |
                           FLAG('L') | FLAG('M') | FLAG('N') | FLAG('O') | FLAG('P') | FLAG('R') |
                           FLAG('T');
    char command = line->words[0].data[1];
    const char *error = NULL;

    *m = (struct mc_meta){
        .words = line->words + first, .end = line->words + line->n_words, .key = line->words[1]};
    if (m->key.len > MC_KEY_MAX_BYTES) return MC_BAD_FORMAT;
    if (line->n_words == MC_WORDS_MAX)
        return command == 'g' ? "CLIENT_ERROR options flags are too long"
                              : "CLIENT_ERROR options flags too long";
    for (const struct loom_slice *word = m->words; word < m->end; word++) {
        uint8_t letter = (uint8_t)word->data[0];
        uint64_t flag = letter >= 'A' && letter <= 'z' ? FLAG(letter) & known : 0;

        if (flag == 0 || (m->given & flag)) {
            error = flag != 0 || letter > '~' ? "CLIENT_ERROR duplicate flag"
                                              : "CLIENT_ERROR invalid flag";
            break;
        }
        m->given |= flag;
        const char *token_error = mc_meta_token(
            m, (char)letter, loom_slice_of(word->data + 1, word->len - 1), key_buffer);

        if (token_error != NULL) error = token_error;
    }
    if (error != NULL)
        return command == 'd' || command == 'a' ? "CLIENT_ERROR invalid or duplicate flag" : error;
    return m->has_long_opaque ? "CLIENT_ERROR opaque token too long" : NULL;
}

/* mc_meta_submit() submits the command. The note lists, in their order, the flags that the response
 * repeats: k, O and the letters in `returned`. The tokens of O and C end with a space. */
static int64_t mc_meta_submit(struct mc_request *r, const struct mc_line *line,
                              const struct mc_meta *m, enum mc_action action, unsigned bits,
                              uint64_t returned)
{
    char digits[MC_DIGITS_MAX];

    mc_note_begin(r, MC_FORM_META, action,
                  bits | (m->given & FLAG('q') ? MC_QUIET : 0) |
                      (m->given & FLAG('b') ? MC_BASE64 : 0) |
                      (m->given & returned & FLAG('v') ? MC_WITH_VALUE : 0));
    r->note.opcode = (uint8_t)line->words[0].data[1];
    r->note.data_bytes = (uint32_t)m->data_bytes;
    if (bits & MC_REMOVES) mc_follow_ups_note_store(r, m->key);
    if (bits != 0 || (m->given & FLAG('k'))) mc_note_add_key(r, line->words[1]);
    /* The condition of mg comes first, because it selects the response code. */
    if (m->given & returned & FLAG('C')) {
        mc_note_add(r, MC_WORD("C"));
        mc_note_add(r, loom_slice_of(digits, (size_t)(mc_put_number(digits, m->cas) - digits)));
        mc_note_add(r, MC_WORD(" "));
    }
    returned = (returned | FLAG('k')) & ~(FLAG('v') | FLAG('C'));
    for (const struct loom_slice *word = m->words; word < m->end; word++) {
        if (word->data[0] == 'O') {
            mc_note_add(r, *word);
            mc_note_add(r, MC_WORD(" "));
        } else if (returned & FLAG(word->data[0])) {
            mc_note_add(r, loom_slice_of(word->data, 1));
        }
    }
    mc_submit(r);
    return 0;
}

/* mc_meta_add_times() adds the options that change or read the TTL, in the order of their flags. */
static void mc_meta_add_times(struct mc_request *r, const struct mc_meta *m, bool may_recache)
{
    for (const struct loom_slice *word = m->words; word < m->end; word++) {
        char letter = word->data[0];

        if (letter == 'T') mc_option_ttl(r, MC_WORD("TTL"), m->ttl_s);
        if (letter == 'N') mc_option_ttl(r, MC_WORD("CREATE"), m->create_s);
        if (letter == 'R' && may_recache) mc_option_ttl(r, MC_WORD("RECACHE"), m->recache_s);
        if (letter == 't') mc_arg(r, MC_WORD("SHOWTTL"));
    }
    if (m->new_cas != 0) mc_option_number(r, MC_WORD("NEWCAS"), m->new_cas);
}

static int64_t mc_meta_get(struct mc_request *r, const struct mc_line *line,
                           const struct mc_meta *m)
{
    bool has_value = m->given & FLAG('v'), writes = m->given & (FLAG('N') | FLAG('R') | FLAG('T'));

    if (mc_must_wait(r, writes, m->key)) return MC_WAIT;
    if (writes) {
        mc_command(r, MC_WORD("MC.TOUCH"), m->key);
        mc_arg(r, MC_WORD("LEASE"));
        if (!has_value) mc_arg(r, MC_WORD("NOVALUE"));
        mc_meta_add_times(r, m, true);
    } else {
        mc_command(r, MC_WORD("MC.GET"), m->key);
        mc_arg(r, has_value ? MC_WORD("FULL") : MC_WORD("NOVALUE"));
        mc_key_set_add(&r->connection->awaited, m->key);
    }
    if (m->given & FLAG('u')) mc_arg(r, MC_WORD("NOTOUCH"));
    if (m->given & (FLAG('h') | FLAG('l'))) mc_arg(r, MC_WORD("USAGE"));
    return mc_meta_submit(r, line, m, m->given & FLAG('T') ? MC_DO_TOUCH : MC_DO_GET,
                          writes ? 0 : MC_MAY_LEASE,
                          FLAG('v') | FLAG('c') | FLAG('f') | FLAG('h') | FLAG('l') | FLAG('s') |
                              FLAG('t') | FLAG('C'));
}

static int64_t mc_meta_set(struct mc_request *r, const struct mc_line *line, char *key_buffer)
{
    struct loom_slice data;
    uint64_t data_bytes;
    struct mc_meta m;

    if (line->n_words < 3 || !mc_word_to_number(line->words[2], INT32_MAX - 2, &data_bytes))
        return mc_text_respond(r, 0, MC_BAD_FORMAT);
    const char *error = mc_meta_flags(line, 3, key_buffer, &m);
    char mode = m.given & FLAG('M') ? m.mode : 'S';
    bool joins = mode == 'A' || mode == 'P';

    if (error == NULL && !joins && mode != 'S' && mode != 'E' && mode != 'R')
        error = "CLIENT_ERROR invalid mode for ms M token";
    if (mc_must_log_in(r)) error = "CLIENT_ERROR unauthenticated";
    bool compares = joins ? m.cas != 0 : mode != 'E' && (m.given & FLAG('C'));

    if (mc_must_wait(r, true, m.key)) return MC_WAIT;
    /* Unlike the other forms, memcached's ms removes the old item in every mode. */
    int64_t consumed = mc_text_data(r, line, m.key, data_bytes, error, MC_REMOVES, &data);

    if (data.data == NULL) return consumed;
    m.data_bytes = data_bytes;
    if (mc_command_store(r, mode, compares || (m.given & (FLAG('E') | FLAG('s'))), m.key, data,
                         (uint32_t)m.flags, m.ttl_s) &&
        (m.given & FLAG('c')))
        mc_arg(r, MC_WORD("WITHCAS"));
    if (compares) mc_option_number(r, MC_WORD("CAS"), m.cas);
    if (compares && (m.given & FLAG('I'))) mc_arg(r, MC_WORD("STALE"));
    if (joins && (m.given & FLAG('N'))) mc_option_ttl(r, MC_WORD("CREATE"), m.create_s);
    if (m.new_cas != 0) mc_option_number(r, MC_WORD("NEWCAS"), m.new_cas);
    mc_meta_submit(r, line, &m, compares && !joins ? MC_DO_CAS : MC_DO_STORE, MC_REMOVES,
                   FLAG('c') | FLAG('s'));
    return consumed;
}

static int64_t mc_meta_delete(struct mc_request *r, const struct mc_line *line,
                              const struct mc_meta *m)
{
    bool keeps_item = m->given & (FLAG('I') | FLAG('x'));

    mc_command(
        r, keeps_item || (m->given & FLAG('C')) ? MC_WORD("MC.INVALIDATE") : MC_WORD("MC.DELETE"),
        m->key);
    if (m->given & FLAG('C')) mc_option_number(r, MC_WORD("CAS"), m->cas);
    if (m->given & FLAG('I')) mc_arg(r, MC_WORD("STALE"));
    if (m->given & FLAG('x')) mc_arg(r, MC_WORD("EMPTY"));
    /* As in memcached, an emptied item does not keep its TTL. */
    if (keeps_item && (m->given & (FLAG('T') | FLAG('x'))))
        mc_option_ttl(r, MC_WORD("TTL"), m->ttl_s);
    if (keeps_item && m->new_cas != 0) mc_option_number(r, MC_WORD("NEWCAS"), m->new_cas);
    return mc_meta_submit(r, line, m, MC_DO_DELETE, 0, 0);
}

static int64_t mc_meta_arith(struct mc_request *r, const struct mc_line *line,
                             const struct mc_meta *m)
{
    bool decrements = m->mode == 'D' || m->mode == '-';

    if ((m->given & FLAG('M')) && !decrements && m->mode != 'I' && m->mode != '+')
        return mc_text_respond(r, 0, "CLIENT_ERROR invalid mode for ma M token");
    mc_command(r, MC_WORD("MC.ARITH"), m->key);
    mc_arg_number(r, m->given & FLAG('D') ? m->delta : 1);
    if (decrements) mc_arg(r, MC_WORD("DECR"));
    if (m->cas != 0) mc_option_number(r, MC_WORD("CAS"), m->cas);
    if (m->initial != 0) mc_option_number(r, MC_WORD("INITIAL"), m->initial);
    mc_meta_add_times(r, m, false);
    return mc_meta_submit(r, line, m, decrements ? MC_DO_DECR : MC_DO_INCR, 0,
                          FLAG('v') | FLAG('c') | FLAG('t'));
}

int64_t mc_meta_parse(struct mc_request *r, const struct mc_line *line)
{
    char command = line->words[0].data[1], key_buffer[MC_KEY_MAX_BYTES];
    struct mc_meta m;

    if (command == 'n') return mc_text_respond(r, 0, "MN");
    if (line->n_words < 2 || (command != 'g' && command != 's' && command != 'd' && command != 'a'))
        return mc_text_respond(r, 0, "ERROR");
    if (command == 's') return mc_meta_set(r, line, key_buffer);
    const char *error = mc_meta_flags(line, 2, key_buffer, &m);

    if (error != NULL) return mc_text_respond(r, 0, error);
    if (command == 'g') return mc_meta_get(r, line, &m);
    if (mc_must_wait(r, true, m.key)) return MC_WAIT;
    return command == 'd' ? mc_meta_delete(r, line, &m) : mc_meta_arith(r, line, &m);
}

/* ---- responses ------------------------------------------------------------------------------- */

/* mc_meta_put_flags() writes the flags that the note lists from `flag` onward. */
static char *mc_meta_put_flags(char *to, const char *flag, const struct mc_note *note,
                               const struct mc_reply *reply)
{
    bool describes = reply->outcome == MC_DONE || note->opcode == 's';

    for (const char *end = note->text + note->text_len; flag < end; flag++) {
        if (!describes && *flag != 'O' && *flag != 'k') continue;
        *to++ = ' ';
        *to++ = *flag;
        switch (*flag) {
        case 'O':
            while (*++flag != ' ') *to++ = *flag;
            break;
        case 'k':
            to = mc_put(to, loom_slice_of(note->text, note->key_len));
            if (note->bits & MC_BASE64) to = mc_put(to, MC_WORD(" b"));
            break;
        case 'c': to = mc_put(to, reply->cas); break;
        case 'f': to = mc_put_number(to, reply->flags); break;
        case 'h': *to++ = reply->was_hit ? '1' : '0'; break;
        case 'l': to = mc_put_number(to, reply->idle_s); break;
        case 's':
            to = mc_put_number(to, reply->outcome == MC_DONE ? reply->size : note->data_bytes);
            break;
        default:
            if (reply->ttl_s < 0) to = mc_put(to, MC_WORD("-1"));
            else to = mc_put_number(to, (uint64_t)reply->ttl_s);
        }
    }
    for (size_t i = 0; note->opcode == 'g' && i < reply->state.len; i++) {
        *to++ = ' ';
        *to++ = reply->state.data[i];
    }
    return to;
}

void mc_meta_render(const struct mc_note *note, const struct mc_reply *reply,
                    struct loom_writer *out)
{
    static const char codes[][3] = {"HD", "NF", "NS", "EX"};
    char head[sizeof note->text + 7 * MC_DIGITS_MAX], *to = head;
    const char *flag = note->text + note->key_len;
    bool is_get = note->opcode == 'g';
    bool has_value = reply->outcome == MC_DONE && (note->bits & MC_WITH_VALUE);

    if (reply->outcome >= MC_NOT_NUMERIC) {
        mc_text_render_error(note, reply, out);
        return;
    }
    /* memcached does not hide the response of an `ma` that has created its item. */
    if ((note->bits & MC_QUIET) && reply->outcome == (is_get ? MC_NOT_FOUND : MC_DONE) &&
        !MC_IS(reply->state, "N"))
        return;
    if (note->text_len > note->key_len && *flag == 'C') {
        const char *digits = ++flag;

        while (*flag != ' ') flag++;
        if (loom_slice_equal(loom_slice_of(digits, (size_t)(flag++ - digits)), reply->cas))
            has_value = false;
    }
    if (has_value) to = mc_put_number(mc_put(to, MC_WORD("VA ")), reply->data.len);
    else if (is_get && reply->outcome == MC_NOT_FOUND) to = mc_put(to, MC_WORD("EN"));
    else to = mc_put(to, loom_slice_of(codes[reply->outcome], 2));
    to = mc_put(mc_meta_put_flags(to, flag, note, reply), MC_WORD("\r\n"));
    out->write(out, head, (size_t)(to - head));
    if (!has_value) return;
    mc_write(out, reply->data);
    mc_write(out, MC_WORD("\r\n"));
}
