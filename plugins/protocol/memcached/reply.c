/* This file checks the reply of a command, and reduces it to a struct mc_reply. A reply of an
 * unexpected shape becomes an error, never a miss or a success. */
#include "memcached.h"

static void mc_reply_read_error(struct loom_slice text, struct mc_reply *reply)
{
    reply->outcome = MC_BEGINS(text, "NOTNUMERIC ")                                ? MC_NOT_NUMERIC
                     : MC_BEGINS(text, "OOM ")                                     ? MC_NO_MEMORY
                     : MC_BEGINS(text, "NOAUTH ") || MC_BEGINS(text, "WRONGPASS ") ? MC_NO_LOGIN
                                                                                   : MC_FAILED;
    reply->data =
        loom_slice_of(text.data, text.len < MC_ERROR_MAX_BYTES ? text.len : MC_ERROR_MAX_BYTES);
}

static bool mc_reply_read_cas(const struct loom_reply_item *item, struct mc_reply *reply)
{
    if (item->kind != LOOM_REPLY_BULK || item->text.len - 1 >= MC_DIGITS_MAX) return false;
    reply->cas = item->text;
    return true;
}

/* mc_reply_read_item() reads the n elements of "data flags [cas [ttl state [hits idle]]]". */
static bool mc_reply_read_item(const struct loom_reply_item *items, size_t n,
                               const struct mc_note *note, struct mc_reply *reply)
{
    if ((n != 2 && n != 3 && n != 5 && n != 7) || items[1].kind != LOOM_REPLY_INT) return false;
    reply->flags = (uint32_t)items[1].n;
    if (items[0].kind == LOOM_REPLY_BULK) {
        reply->data = items[0].text;
        reply->size = items[0].text.len;
    } else if (items[0].kind == LOOM_REPLY_INT && !(note->bits & MC_WITH_VALUE)) {
        reply->size = (uint64_t)items[0].n;
    } else {
        return false;
    }
    if (n == 2) return true;
    if (!mc_reply_read_cas(&items[2], reply)) return false;
    if (n == 3) return true;
    reply->ttl_s = items[3].n;
    if (items[3].kind != LOOM_REPLY_INT || items[4].kind != LOOM_REPLY_STATUS) return false;
    reply->state = items[4].text;
    if (n == 7) {
        if (items[5].kind != LOOM_REPLY_INT || items[6].kind != LOOM_REPLY_INT) return false;
        reply->was_hit = items[5].n > 0;
        reply->idle_s = (uint64_t)items[6].n;
    }
    return reply->state.len <= 3;
}

/* mc_reply_read_word() reads the status reply of a write. */
static bool mc_reply_read_word(struct loom_slice word, enum mc_action action,
                               struct mc_reply *reply)
{
    if (MC_IS(word, "OK"))
        return action == MC_DO_STORE || (action >= MC_DO_DELETE && action <= MC_DO_IGNORE);
    if (action == MC_DO_REFUSE) return MC_IS(word, "NOT_FOUND");
    reply->outcome = MC_IS(word, "NOT_FOUND")    ? MC_NOT_FOUND
                     : MC_IS(word, "NOT_STORED") ? MC_NOT_STORED
                     : MC_IS(word, "EXISTS")     ? MC_EXISTS
                                                 : MC_FAILED;
    return reply->outcome != MC_FAILED && action >= MC_DO_STORE && action <= MC_DO_DELETE;
}

/* mc_reply_read_page() checks the reply of SCAN, and reads its cursor. */
static bool mc_reply_read_page(const struct loom_response *response, struct mc_reply *reply)
{
    const struct loom_reply_item *items = response->items;

    if (response->n_items < 3 || items[1].kind != LOOM_REPLY_BULK ||
        items[2].kind != LOOM_REPLY_ARRAY)
        return false;
    for (size_t i = 3; i < response->n_items; i++)
        if (items[i].kind != LOOM_REPLY_BULK) return false;
    reply->data = items[1].text;
    return true;
}

static bool mc_reply_read_any(const struct loom_response *response, const struct mc_note *note,
                              struct mc_reply *reply)
{
    const struct loom_reply_item *first = response->items;
    bool describes = note->action == MC_DO_INSPECT || note->action == MC_DO_LIST;

    switch (first->kind) {
    case LOOM_REPLY_ARRAY:
        if (note->action == MC_DO_SCAN) return mc_reply_read_page(response, reply);
        return (note->action <= MC_DO_DECR || describes) &&
               mc_reply_read_item(first + 1, response->n_items - 1, note, reply);
    case LOOM_REPLY_STATUS: return mc_reply_read_word(first->text, note->action, reply);
    case LOOM_REPLY_NULL:
        reply->outcome = MC_NOT_FOUND;
        return note->action <= MC_DO_TOUCH || describes;
    case LOOM_REPLY_INT: reply->size = (uint64_t)first->n; return note->action == MC_DO_COUNT;
    case LOOM_REPLY_BULK:
        if (note->action == MC_DO_STORE) return mc_reply_read_cas(first, reply);
        reply->data = first->text;
        return note->action >= MC_DO_STATS;
    case LOOM_REPLY_SIMPLE_ERROR: mc_reply_read_error(first->text, reply); return true;
    default: return false;
    }
}

void mc_reply_read(const struct loom_response *response, const struct mc_note *note,
                   struct mc_reply *ret)
{
    *ret = (struct mc_reply){.data = MC_WORD(""), .cas = MC_WORD("0"), .state = MC_WORD("")};
    if (response->n_items == 0 || mc_reply_read_any(response, note, ret)) return;
    ret->outcome = MC_FAILED;
    ret->data = MC_WORD("unexpected reply: the two memcached plugins must have the same version");
}
