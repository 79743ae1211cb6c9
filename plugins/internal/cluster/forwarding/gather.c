/* This file parses the RESP replies of a split command's parts and combines them. */
#include "plugins/internal/cluster/forwarding/gather.h"

#include "core/command/pending_reply.h"
#include "core/protocol/reply_reader.h"

/* peek_head() reads the first line of a reply without removing it. *ret_bytes is the encoded size
 * of the token with its body, or 0 if the token is malformed or incomplete. */
static struct reply_token peek_head(const struct reply *r, size_t *ret_bytes)
{
    size_t n = r->bytes - r->start;
    struct loom_slice rest = slice_of(n > 0 ? r->at + r->start : "", n);
    const struct reply_token token = reply_read_head(&rest);
    size_t bytes = n - rest.len + (token.has_body ? (size_t)token.n + 2 : 0);

    *ret_bytes = bytes <= reply_waiting(r) ? bytes : 0;
    return token;
}

/* take_number() removes an integer or the header of an aggregate, if it has the given type. */
static bool take_number(struct reply *r, char type, int64_t *ret)
{
    size_t bytes;
    const struct reply_token token = peek_head(r, &bytes);

    if (token.type != type) return false;
    *ret = token.n;
    reply_cut(r, bytes);
    return true;
}

int64_t gather_take_array(struct reply *r)
{
    int64_t n;

    return take_number(r, '*', &n) ? n : -1;
}

bool gather_move_value(struct reply *to, struct reply *from)
{
    for (uint64_t n_left = 1; n_left > 0; n_left--) {
        size_t bytes;

        n_left += peek_head(from, &bytes).n_elements;
        if (bytes == 0) return false;
        reply_move_front(to, from, bytes);
    }
    return true;
}

/* ---- one function for each kind; false means that a part is malformed ------------------------ */

static bool gather_numbers(const struct gather *m, struct reply *to)
{
    int64_t sum = 0, n;

    for (uint32_t i = 0; i < m->n_parts; i++) {
        if (!take_number(&m->parts[i], ':', &n)) return false;
        sum += n;
    }
    reply_int(to, sum);
    return true;
}

static bool gather_values(const struct gather *m, struct reply *to)
{
    int64_t sum = 0;

    for (uint32_t i = 0; i < m->n_parts; i++) {
        int64_t n = gather_take_array(&m->parts[i]);

        if (n < 0 || n > m->n_order) return false;
        sum += n;
    }
    if (sum != m->n_order) return false;
    reply_array(to, m->n_order);
    for (uint32_t i = 0; i < m->n_order; i++)
        if (!gather_move_value(to, &m->parts[m->order[i]])) return false;
    return true;
}

static bool gather_lists(const struct gather *m, struct reply *to)
{
    uint64_t sum = 0;

    for (uint32_t i = 0; i < m->n_parts; i++) {
        int64_t n = gather_take_array(&m->parts[i]);

        if (n < 0) return false;
        sum += (uint64_t)n;
    }
    reply_array(to, sum);
    for (uint32_t i = 0; i < m->n_parts; i++) reply_move_rest(to, &m->parts[i], 0);
    return true;
}

static bool gather_every(const struct gather *m, struct reply *to)
{
    int64_t n = gather_take_array(&m->parts[0]);

    if (n < 0) return false;
    for (uint32_t i = 1; i < m->n_parts; i++)
        if (gather_take_array(&m->parts[i]) != n) return false;
    reply_array(to, (uint64_t)n);
    while (n-- > 0) {
        int64_t every = 1, one = 0;

        for (uint32_t i = 0; i < m->n_parts; i++) {
            if (!take_number(&m->parts[i], ':', &one)) return false;
            every &= one;
        }
        reply_int(to, every);
    }
    return true;
}

/* weight_of() returns the weight of the pair at index i. A non-null value has a weight of at least
 * 1, even if the key count, which was taken slightly later, is 0. */
static uint64_t weight_of(const struct gather *m, uint32_t i)
{
    size_t bytes;
    const struct reply_token count = peek_head(&m->parts[i + 1], &bytes);

    if (peek_head(&m->parts[i], &bytes).type == '_') return 0;
    return count.type == ':' && count.n > 0 ? (uint64_t)count.n : 1;
}

static void gather_any(const struct gather *m, struct reply *to)
{
    uint64_t sum = 0;
    uint32_t at = 0;

    for (uint32_t i = 0; i + 1 < m->n_parts; i += 2) sum += weight_of(m, i);
    if (sum == 0) {
        reply_null(to);
        return;
    }
    for (uint64_t skip = m->draw % sum; skip >= weight_of(m, at); at += 2) skip -= weight_of(m, at);
    reply_move_rest(to, &m->parts[at], 0);
}

static bool part_is_error(const struct reply *part)
{
    return part->bytes > part->start && part->at[part->start] == '-';
}

/* first_failed_part() returns the first part with a failed buffer, else the first error reply, else
 * NULL. */
static struct reply *first_failed_part(const struct gather *m)
{
    for (uint32_t i = 0; i < m->n_parts; i++)
        if (m->parts[i].failed != REPLY_NO_FAILURE) return &m->parts[i];
    for (uint32_t i = 0; i < m->n_parts; i++)
        if (part_is_error(&m->parts[i])) return &m->parts[i];
    return NULL;
}

static struct loom_slice part_text(const struct reply *part)
{
    return slice_of(part->at + part->start, part->bytes - part->start);
}

/* is_partial_write() returns true if the error `bad` would hide the effect of another part. */
static bool is_partial_write(const struct gather *m, const struct reply *bad)
{
    if (!m->is_write || bad->failed != REPLY_NO_FAILURE || part_text(bad).len < sizeof "-\r\n")
        return false;
    for (const struct reply *part = m->parts; part < m->parts + m->n_parts; part++)
        if (slice_begins(part_text(part), "-" REQUEST_REPLY_LOST) ||
            (part != bad && (!part_is_error(part) || slice_begins(part_text(part), "-UNCERTAIN"))))
            return true;
    return false;
}

static bool by_kind(const struct gather *m, struct reply *to)
{
    for (uint32_t i = 0; i < m->n_parts; i++)
        if (reply_waiting(&m->parts[i]) == 0) return false;
    switch (m->kind) {
    case GATHER_OK: reply_ok(to); return true;
    case GATHER_NUMBERS: return gather_numbers(m, to);
    case GATHER_VALUES: return gather_values(m, to);
    case GATHER_LISTS: return gather_lists(m, to);
    case GATHER_ANY: gather_any(m, to); return true;
    case GATHER_EVERY: return gather_every(m, to);
    case GATHER_SAME: reply_move_rest(to, &m->parts[0], 0); return true;
    }
    return false;
}

void gather_replies(const struct gather *m, struct reply *to)
{
    struct reply *bad = first_failed_part(m);
    size_t before = to->bytes;

    if (bad != NULL && is_partial_write(m, bad)) {
        /* The code OOM would claim that nothing happened. */
        reply_error(to, "%s%.*s (in one Raft group; the command may have taken effect in others)",
                    slice_begins(part_text(bad), "-OOM ") ? "UNCERTAIN " : "",
                    (int)(part_text(bad).len < 400 ? part_text(bad).len - 3 : 397),
                    part_text(bad).data + 1);
    } else if (bad != NULL) {
        reply_move_rest(to, bad, 0);
    } else if (!by_kind(m, to)) {
        reply_rewind(to, before);
        reply_error(to, "ERR invalid reply from one of the groups that this command spans");
    }
}

/* ---- pages of SCAN --------------------------------------------------------------------------- */

bool gather_page_add(struct gather_page *page, struct reply *part)
{
    if (part->failed != REPLY_NO_FAILURE || reply_waiting(part) == 0 ||
        gather_take_array(part) != 2)
        return false;
    struct loom_slice rest = slice_of(part->at + part->start, part->bytes - part->start);
    const struct reply_token cursor = reply_read(&rest);

    if (cursor.type != '$' || !bytes_to_u64(cursor.text, &page->cursor)) return false;
    reply_cut(part, part->bytes - part->start - rest.len);
    int64_t n = gather_take_array(part);

    if (n < 0) return false;
    page->n += (uint64_t)n;
    reply_move_rest(&page->keys, part, 0);
    return true;
}

void gather_page_reply(struct gather_page *page, struct reply *to)
{
    reply_array(to, 2);
    reply_bulk_int(to, (int64_t)page->cursor);
    reply_array(to, page->n);
    reply_move_rest(to, &page->keys, 0);
}
