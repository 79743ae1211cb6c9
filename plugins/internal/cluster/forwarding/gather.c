/* This file parses the RESP replies of a split command's parts and combines them. */
#include "plugins/internal/cluster/forwarding/gather.h"

#include "core/base/bytes.h"

/* head_of() parses a RESP header such as "*3\r\n" with the type byte `mark` at the front of a
 * reply. It stores the number in *ret and returns the header's length, or 0 if no such header is
 * present. */
static size_t head_of(const struct reply *r, char mark, int64_t *ret)
{
    const char *at = r->at + r->start, *end;
    size_t n = r->bytes - r->start;

    if (n > REPLY_HEAD_BYTES) n = REPLY_HEAD_BYTES;
    if (n < 4 || *at != mark) return 0;
    end = memchr(at, '\n', n);
    if (end == NULL || end - at < 3 || end[-1] != '\r') return 0;
    if (!bytes_to_i64(slice_of(at + 1, (size_t)(end - at) - 2), ret)) return 0;
    return (size_t)(end - at) + 1;
}

static bool is_null(const struct reply *r)
{
    const char *at = r->at + r->start;
    size_t n = r->bytes - r->start;

    return (n >= 3 && memcmp(at, "_\r\n", 3) == 0) || (n >= 5 && memcmp(at, "$-1\r\n", 5) == 0);
}

/* value_at_front() returns the encoded size of the bulk string or null at the front of a reply, or
 * 0 if the reply begins with neither. */
static size_t value_at_front(const struct reply *r)
{
    int64_t n = 0;
    size_t head;

    if (is_null(r)) return r->at[r->start] == '_' ? 3 : 5;
    head = head_of(r, '$', &n);
    if (head == 0 || n < 0 || (uint64_t)n > SIZE_MAX / 2) return 0;
    return head + (size_t)n + 2 <= reply_waiting(r) ? head + (size_t)n + 2 : 0;
}

int64_t gather_take_array(struct reply *r)
{
    int64_t n = -1;
    size_t head = head_of(r, '*', &n);

    if (head == 0 || n < 0) return -1;
    reply_cut(r, head);
    return n;
}

bool gather_move_value(struct reply *to, struct reply *from)
{
    for (uint64_t n_left = 1; n_left > 0; n_left--) {
        if (from->start >= from->bytes) return false;
        const char *at = from->at + from->start, *end = memchr(at, '\n', from->bytes - from->start);
        const char mark = *at;
        int64_t n = -1;

        if (end == NULL) return false;
        size_t bytes = (size_t)(end - at) + 1;

        if (mark != '\0' && strchr("$=!*~>%|", mark) != NULL &&
            (head_of(from, mark, &n) == 0 || n > (int64_t)reply_waiting(from)))
            return false;
        if (n >= 0 && strchr("$=!", mark) != NULL) bytes += (size_t)n + 2;
        else if (n >= 0)
            n_left += (uint64_t)n * (mark == '%' || mark == '|' ? 2 : 1) + (mark == '|');
        if (bytes > reply_waiting(from)) return false;
        reply_move_front(to, from, bytes);
    }
    return true;
}

/* ---- one function for each kind; false means that a part is malformed ------------------------ */

static bool gather_numbers(const struct gather *m, struct reply *to)
{
    int64_t sum = 0, n;

    for (uint32_t i = 0; i < m->n_parts; i++) {
        if (head_of(&m->parts[i], ':', &n) == 0) return false;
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
    for (uint32_t i = 0; i < m->n_order; i++) {
        struct reply *from = &m->parts[m->order[i]];
        size_t bytes = value_at_front(from);

        if (bytes == 0) return false;
        reply_move_front(to, from, bytes);
    }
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
            size_t bytes = head_of(&m->parts[i], ':', &one);

            if (bytes == 0) return false;
            reply_cut(&m->parts[i], bytes);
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
    int64_t n = 0;

    if (is_null(&m->parts[i])) return 0;
    return head_of(&m->parts[i + 1], ':', &n) != 0 && n > 0 ? (uint64_t)n : 1;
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

/* first_failed_part() returns the first part with a failed buffer, else the first error reply, else
 * NULL. */
static struct reply *first_failed_part(const struct gather *m)
{
    for (uint32_t i = 0; i < m->n_parts; i++)
        if (m->parts[i].failed != REPLY_NO_FAILURE) return &m->parts[i];
    for (uint32_t i = 0; i < m->n_parts; i++) {
        const struct reply *part = &m->parts[i];

        if (part->bytes > part->start && part->at[part->start] == '-') return &m->parts[i];
    }
    return NULL;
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

    if (bad != NULL) {
        reply_move_rest(to, bad, 0);
    } else if (!by_kind(m, to)) {
        reply_rewind(to, before);
        reply_error(to, "ERR invalid reply from one of the groups that this command spans");
    }
}

/* ---- pages of SCAN --------------------------------------------------------------------------- */

bool gather_page_add(struct gather_page *page, struct reply *part)
{
    int64_t n = 0;

    if (part->failed != REPLY_NO_FAILURE || reply_waiting(part) == 0 ||
        gather_take_array(part) != 2)
        return false;
    size_t head = head_of(part, '$', &n), bytes = value_at_front(part);

    if (head == 0 || n < 0 || bytes == 0 || bytes > part->bytes - part->start ||
        !bytes_to_u64(slice_of(part->at + part->start + head, (size_t)n), &page->cursor))
        return false;
    reply_cut(part, bytes);
    n = gather_take_array(part);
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
