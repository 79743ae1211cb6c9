/* This file implements `me`, and the lists of keys: `lru_crawler metadump`, `lru_crawler mgdump`
 * and `stats cachedump`. All items are in the slab class 1.
 *
 * A list is a chain of follow-ups, so it needs memory for one page at a time. Each page of SCAN
 * leads to an MC.GET for each of its keys, and then to the next page. That command does not count
 * as an access, and leaves out the keys that the user may not read. */
#include <time.h>

#include "memcached.h"

#define PAGE_KEYS 128u
#define CLASSES_END 64u /* memcached refuses a slab class from this number onward. */

enum mc_list_format { MC_METADUMP, MC_MGDUMP, MC_CACHEDUMP };

static void mc_keys_submit_page(struct mc_request *r, struct loom_slice cursor)
{
    mc_command(r, MC_WORD("SCAN"), cursor);
    mc_option_number(r, MC_WORD("COUNT"), PAGE_KEYS);
    mc_submit(r);
}

static void mc_keys_submit_item(struct mc_request *r, struct loom_slice key)
{
    mc_command(r, MC_WORD("MC.GET"), key);
    mc_arg(r, MC_WORD("NOVALUE"));
    mc_arg(r, MC_WORD("NOTOUCH"));
    mc_arg(r, MC_WORD("USAGE"));
    mc_submit(r);
}

/* ---- requests -------------------------------------------------------------------------------- */

static int64_t mc_keys_begin_list(struct mc_request *r, enum mc_list_format format, bool has_items,
                                  uint64_t n_keys_max)
{
    if (!has_items) return mc_text_respond(r, 0, format == MC_MGDUMP ? "EN" : "END");
    if (mc_must_wait(r, false, (struct loom_slice){})) return MC_WAIT;
    mc_follow_ups_stop_parsing(r);
    mc_note_begin(r, MC_FORM_TEXT, MC_DO_SCAN, 0);
    r->note.status = (uint8_t)format;
    r->note.opcode = true; /* This is the first page. */
    r->note.n_keys_max = (uint32_t)n_keys_max;
    mc_keys_submit_page(r, MC_WORD("0"));
    return 0;
}

/* mc_keys_parse_cachedump() parses "stats cachedump class limit". */
static int64_t mc_keys_parse_cachedump(struct mc_request *r, const struct mc_line *line)
{
    uint64_t id, limit;

    if (line->n_words < 4) return mc_text_respond(r, 0, "CLIENT_ERROR bad command line");
    if (!mc_word_to_number(line->words[2], UINT32_MAX, &id) ||
        !mc_word_to_number(line->words[3], UINT32_MAX, &limit))
        return mc_text_respond(r, 0, MC_BAD_FORMAT);
    if (id >= CLASSES_END) return mc_text_respond(r, 0, "CLIENT_ERROR Illegal slab id");
    return mc_keys_begin_list(r, MC_CACHEDUMP, id == 1, limit);
}

/* mc_keys_parse_crawler() parses "lru_crawler format classes". */
static int64_t mc_keys_parse_crawler(struct mc_request *r, const struct mc_line *line)
{
    if (line->n_words != 3 ||
        !(MC_IS(line->words[1], "metadump") || MC_IS(line->words[1], "mgdump")))
        return mc_text_respond(r, 0, "ERROR");
    struct loom_slice classes = line->words[2];
    bool is_all = MC_IS(classes, "all") || MC_IS(classes, "hash"), has_items = is_all;

    for (const char *at = classes.data, *end = at + classes.len, *stop; !is_all && at < end;
         at = stop + 1) {
        uint64_t id;

        if ((stop = memchr(at, ',', (size_t)(end - at))) == NULL) stop = end;
        if (!mc_word_to_number(loom_slice_of(at, (size_t)(stop - at)), CLASSES_END - 1, &id) ||
            id == 0)
            return mc_text_respond(r, 0, "BADCLASS invalid class id");
        has_items |= id == 1;
    }
    return mc_keys_begin_list(r, MC_IS(line->words[1], "mgdump") ? MC_MGDUMP : MC_METADUMP,
                              has_items, 0);
}

int64_t mc_keys_parse(struct mc_request *r, const struct mc_line *line)
{
    char buffer[MC_KEY_MAX_BYTES];

    if (MC_IS(line->words[0], "stats")) return mc_keys_parse_cachedump(r, line);
    if (MC_IS(line->words[0], "lru_crawler")) return mc_keys_parse_crawler(r, line);
    struct loom_slice key = line->n_words > 1 ? line->words[1] : MC_WORD("");

    if (key.len == 0 || key.len > MC_KEY_MAX_BYTES ||
        (line->n_words > 2 && MC_IS(line->words[2], "b") && !mc_base64_decode(&key, buffer)))
        return mc_text_respond(r, 0, MC_BAD_FORMAT);
    if (mc_must_wait(r, false, key)) return MC_WAIT;
    mc_note_begin(r, MC_FORM_TEXT, MC_DO_INSPECT, 0);
    mc_note_add_key(r, line->words[1]);
    mc_keys_submit_item(r, key);
    return 0;
}

/* ---- responses ------------------------------------------------------------------------------- */

/* mc_key_is_word() returns false for a key that a line cannot contain. */
static bool mc_key_is_word(struct loom_slice key)
{
    for (size_t i = 0; i < key.len; i++)
        if (key.data[i] == '\0' || strchr(" \r\n", key.data[i]) != NULL) return false;
    return true;
}

static char *mc_put_base64(char *to, struct loom_slice text)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

    for (size_t i = 0; i < text.len; i += 3) {
        uint32_t bits = 0;

        for (size_t j = i; j < i + 3; j++)
            bits = bits << 8 | (j < text.len ? (uint8_t)text.data[j] : 0);
        for (size_t j = 0; j < 4; j++)
            *to++ = i + j <= text.len ? digits[bits >> (18 - 6 * j) & 63] : '=';
    }
    return to;
}

static char *mc_put_percent_encoded(char *to, struct loom_slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t byte = (uint8_t)text.data[i];

        if ((byte | 0x20u) - 'a' < 26 || byte - (unsigned)'0' < 10 ||
            (byte != 0 && strchr("-._~", byte) != NULL)) {
            *to++ = (char)byte;
            continue;
        }
        *to++ = '%';
        *to++ = "0123456789ABCDEF"[byte >> 4];
        *to++ = "0123456789ABCDEF"[byte & 15];
    }
    return to;
}

/* mc_put_metadata() writes the end of a line of `me` or metadump. The times count from now_s. */
static char *mc_put_metadata(char *to, const struct mc_reply *reply, uint64_t now_s)
{
    to = mc_put(to, MC_WORD(" exp="));
    to = reply->ttl_s < 0 ? mc_put(to, MC_WORD("-1"))
                          : mc_put_number(to, now_s + (uint64_t)reply->ttl_s);
    to = mc_put_number(mc_put(to, MC_WORD(" la=")),
                       now_s != 0 ? now_s - reply->idle_s : reply->idle_s);
    to = mc_put(mc_put(to, MC_WORD(" cas=")), reply->cas);
    to = mc_put(to, reply->was_hit ? MC_WORD(" fetch=yes") : MC_WORD(" fetch=no"));
    return mc_put_number(mc_put(to, MC_WORD(" cls=1 size=")), reply->size);
}

/* mc_keys_write_item() returns false if the format cannot represent the key. */
static bool mc_keys_write_item(const struct mc_note *note, const struct mc_reply *reply,
                               struct loom_writer *out)
{
    char line[3 * MC_KEY_MAX_BYTES + 4 * MC_DIGITS_MAX + 64], *to = line;
    struct loom_slice key = loom_slice_of(note->text, note->key_len);
    uint64_t now_s = (uint64_t)time(NULL);

    if (note->action == MC_DO_INSPECT) {
        to = mc_put_metadata(mc_put(mc_put(to, MC_WORD("ME ")), key), reply, 0);
    } else if (note->status == MC_METADUMP) {
        to = mc_put_percent_encoded(mc_put(to, MC_WORD("key=")), key);
        to = mc_put_metadata(to, reply, now_s);
    } else if (note->status == MC_MGDUMP) {
        to = mc_put(to, MC_WORD("mg "));
        to = mc_key_is_word(key) ? mc_put(to, key) : mc_put(mc_put_base64(to, key), MC_WORD(" b"));
    } else if (mc_key_is_word(key)) {
        to = mc_put(mc_put(mc_put(to, MC_WORD("ITEM ")), key), MC_WORD(" ["));
        to = mc_put(mc_put_number(to, reply->size), MC_WORD(" b; "));
        to = mc_put_number(to, reply->ttl_s < 0 ? 0 : now_s + (uint64_t)reply->ttl_s);
        to = mc_put(to, MC_WORD(" s]"));
    } else {
        return false;
    }
    /* Only the lines of metadump have no CR. */
    if (note->action == MC_DO_INSPECT || note->status != MC_METADUMP) *to++ = '\r';
    *to++ = '\n';
    out->write(out, line, (size_t)(to - line));
    return true;
}

static void mc_keys_follow_page(struct mc_request *r, const struct loom_response *response,
                                const struct mc_reply *reply)
{
    const struct mc_note *note = (const void *)response->note.data;

    for (size_t i = 3; i < response->n_items; i++) {
        struct loom_slice key = response->items[i].text;

        if (key.len == 0 || key.len > MC_KEY_MAX_BYTES) continue; /* It is a key of Redis. */
        mc_note_begin(r, MC_FORM_TEXT, MC_DO_LIST, 0);
        r->note.status = note->status;
        mc_note_add_key(r, key);
        mc_keys_submit_item(r, key);
    }
    bool is_last = MC_IS(reply->data, "0");

    mc_note_begin(r, MC_FORM_TEXT, is_last ? MC_DO_LIST : MC_DO_SCAN, is_last ? MC_LAST : 0);
    r->note.status = note->status;
    if (is_last) mc_submit(r);
    else mc_keys_submit_page(r, reply->data);
}

void mc_keys_render(struct mc_request *r, const struct loom_response *response,
                    const struct mc_reply *reply)
{
    const struct mc_note *note = (const void *)response->note.data;
    uint64_t *n_left = &r->connection->n_keys_left;

    if (note->action == MC_DO_INSPECT) {
        if (reply->outcome == MC_DONE) mc_keys_write_item(note, reply, response->out);
        else if (reply->outcome == MC_NOT_FOUND) mc_write(response->out, MC_WORD("EN\r\n"));
        else mc_text_render_error(note, reply, response->out);
        return;
    }
    if (note->opcode) *n_left = note->n_keys_max != 0 ? note->n_keys_max : UINT64_MAX;
    if (*n_left == 0) return; /* The list has ended, at its limit or with an error. */
    if (note->action == MC_DO_LIST &&
        (reply->outcome == MC_NOT_FOUND ||
         (reply->outcome == MC_FAILED &&
          (MC_BEGINS(reply->data, "NOPERM ") || MC_BEGINS(reply->data, "WRONGTYPE ")))))
        return;
    if (reply->outcome != MC_DONE) {
        mc_text_render_error(note, reply, response->out);
        *n_left = 0;
    } else if (note->action == MC_DO_SCAN) {
        mc_keys_follow_page(r, response, reply);
    } else if ((note->bits & MC_LAST) ||
               (mc_keys_write_item(note, reply, response->out) && --*n_left == 0)) {
        mc_write(response->out, note->status == MC_MGDUMP ? MC_WORD("EN\r\n") : MC_WORD("END\r\n"));
    }
}
