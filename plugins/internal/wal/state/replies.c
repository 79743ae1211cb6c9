/* This file keeps the replies with which a leader responds to resent commands. */
#include "plugins/internal/wal/state/replies.h"

#include "core/base/mem.h"
#include "plugins/common/array_sort.h"
#include "plugins/common/pack.h"
#include "plugins/internal/wal/state/request.h"

#define CHUNK_HEAD_BYTES 12u

/* ---- one session ----------------------------------------------------------------------------- */

static void kept_free(struct kept_session *kept)
{
    reply_free(&kept->bytes);
    mem_free(MEM_LOG, kept->all);
    *kept = (struct kept_session){
        .id = kept->id, .applied = kept->applied, .forgotten = kept->applied, .used = kept->used};
}

/* kept_close() records the bytes just appended to kept->bytes as the reply, or the continuation of
 * the reply, with this sequence number. */
static void kept_close(struct kept_session *kept, uint64_t number)
{
    if (kept->end > kept->first && kept->all[kept->end - 1].number == number) kept->end--;
    if (kept->end == kept->capacity && kept->first > kept->capacity / 2) {
        kept->end -= kept->first;
        memmove(kept->all, kept->all + kept->first, kept->end * sizeof *kept->all);
        kept->first = 0;
    } else if (kept->end == kept->capacity) {
        size_t capacity = 2 * kept->capacity + 16;
        struct kept_reply *all = mem_realloc(MEM_LOG, kept->all, capacity * sizeof *all);

        if (all != NULL) kept->all = all, kept->capacity = capacity;
    }
    if (kept->end == kept->capacity || kept->bytes.failed) kept_free(kept);
    else
        kept->all[kept->end++] =
            (struct kept_reply){number, kept->cut_bytes + reply_waiting(&kept->bytes)};
}

void replies_forget(struct kept_session *kept, uint64_t number)
{
    if (kept == NULL || number <= kept->forgotten) return;
    uint64_t cut_bytes = kept->cut_bytes;

    kept->forgotten = number;
    while (kept->first < kept->end && kept->all[kept->first].number <= number)
        cut_bytes = kept->all[kept->first++].end;
    if (cut_bytes == kept->cut_bytes) return;
    if (kept->first < kept->end) reply_cut(&kept->bytes, cut_bytes - kept->cut_bytes);
    /* Resetting the buffer releases its memory if it is large. */
    else reply_begin(&kept->bytes, 2, 0);
    kept->cut_bytes = cut_bytes;
}

bool replies_find(const struct kept_session *kept, uint64_t number, struct reply *to)
{
    size_t low = kept->first, high = kept->end;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (kept->all[middle].number < number) low = middle + 1;
        else high = middle;
    }
    if (low == kept->end || number <= kept->forgotten) return false;
    uint64_t begin = low > kept->first ? kept->all[low - 1].end : kept->cut_bytes;

    if (kept->all[low].end - begin == 1) reply_error(to, REQUEST_AT_ORIGIN);
    else if (kept->all[low].number != number) return false;
    else reply_copy(to, &kept->bytes, begin - kept->cut_bytes, kept->all[low].end - begin);
    return true;
}

/* ---- all sessions ---------------------------------------------------------------------------- */

void replies_clear(struct replies *replies)
{
    while (replies->n > 0) kept_free(&replies->sessions[--replies->n]);
}

struct kept_session *replies_of(struct replies *replies, uint64_t session_id)
{
    for (uint32_t i = replies->n; i > 0; i--)
        if (replies->sessions[i - 1].id == session_id) return &replies->sessions[i - 1];
    return NULL;
}

/* replies_use() finds or creates a session and marks it as used. New sessions are appended, and the
 * search starts at the end. */
static struct kept_session *replies_use(struct replies *replies, uint64_t session_id)
{
    struct kept_session *kept = replies_of(replies, session_id), *all = replies->sessions;

    if (kept == NULL && replies->n == REPLIES_SESSIONS_MAX) {
        uint32_t oldest = 0;

        for (uint32_t i = 1; i < replies->n; i++)
            if (all[i].used < all[oldest].used) oldest = i;
        kept_free(&all[oldest]);
        memmove(all + oldest, all + oldest + 1, (--replies->n - oldest) * sizeof *all);
    }
    if (kept == NULL) *(kept = &all[replies->n++]) = (struct kept_session){.id = session_id};
    kept->used = ++replies->clock;
    return kept;
}

void replies_add(struct replies *replies, const struct record_number *numbered,
                 const struct reply *reply)
{
    struct kept_session *kept = replies_use(replies, numbered->session_id);

    /* A correct leader never proposes a number that is already applied. */
    if (numbered->number <= kept->applied) return;
    kept->applied = numbered->number;
    replies_forget(kept, numbered->acknowledged);
    if (numbered->number <= kept->forgotten) return;
    if (reply->failed || reply_waiting(reply) == 0)
        reply_error(&kept->bytes, REQUEST_REPLY_LOST "could not be stored; do not retry it");
    else reply_copy(&kept->bytes, reply, 0, SIZE_MAX);
    kept_close(kept, numbered->number);
}

void replies_sweep(struct replies *replies)
{
    for (uint32_t i = 0; i < replies->n; i++)
        if (replies->sessions[i].used <= replies->swept) kept_free(&replies->sessions[i]);
    replies->swept = replies->clock;
}

/* ---- snapshots ------------------------------------------------------------------------------- */

void replies_copy_drop(struct replies *copy)
{
    if (copy != NULL) replies_clear(copy);
    mem_free(MEM_LOG, copy);
}

static int by_recent_use(const void *a, const void *b)
{
    return ((const struct kept_session *)a)->used > ((const struct kept_session *)b)->used ? -1 : 1;
}

int replies_copy(const struct replies *replies, struct replies **ret)
{
    struct replies *copy = replies->n > 0 ? mem_zalloc(MEM_LOG, sizeof *copy) : NULL;
    bool failed = replies->n > 0 && copy == NULL;

    for (uint32_t i = 0; !failed && i < replies->n; i++) {
        const struct kept_session *from = &replies->sessions[i];
        struct kept_session *to = &copy->sessions[copy->n++];

        *to = *from;
        to->first = 0;
        to->end = to->capacity = from->end - from->first;
        to->all = mem_alloc(MEM_LOG, (to->capacity + 1) * sizeof *to->all);
        if (to->all != NULL && to->end > 0)
            memcpy(to->all, from->all + from->first, to->end * sizeof *to->all);
        to->bytes = (struct reply){0};
        reply_copy(&to->bytes, &from->bytes, 0, SIZE_MAX);
        failed = to->all == NULL || to->bytes.failed;
    }
    if (failed) {
        replies_copy_drop(copy);
        return LOOM_E_NOMEM;
    }
    /* Sessions are saved from last to first, and loading marks them as used. Sorting therefore
     * preserves their LRU order. */
    if (copy != NULL) array_sort(copy->sessions, copy->n, sizeof *copy->sessions, by_recent_use);
    *ret = copy;
    return 0;
}

size_t replies_save(struct replies *copy, char section[REPLIES_SECTION_BYTES])
{
    if (copy == NULL || copy->n == 0) return 0;
    struct kept_session *kept = &copy->sessions[copy->n - 1];
    char *at = le_put(le_put(section, REPLIES_TAG, 1), kept->id, 8);
    const char *end = section + REPLIES_SECTION_BYTES;

    at = le_put(le_put(at, kept->applied, 8), kept->forgotten, 8);
    while (kept->first < kept->end && (size_t)(end - at) > CHUNK_HEAD_BYTES) {
        const struct kept_reply *next = &kept->all[kept->first];
        size_t bytes = next->end - kept->cut_bytes,
               available = (size_t)(end - at) - CHUNK_HEAD_BYTES;

        if (bytes > available) bytes = available;
        else kept->first++;
        at = le_put(le_put(at, next->number, 8), bytes, 4);
        reply_flatten(&kept->bytes, 0, at, bytes);
        reply_cut(&kept->bytes, bytes);
        kept->cut_bytes += bytes;
        at += bytes;
    }
    if (kept->first == kept->end) kept_free(&copy->sessions[--copy->n]);
    return (size_t)(at - section);
}

int replies_load(struct replies *replies, struct loom_slice section, struct error *error)
{
    struct unpack u = unpack_of(slice_of(section.data + 1, section.len - 1));
    struct kept_session *kept = replies_use(replies, unpack_u64(&u));

    kept->applied = unpack_u64(&u);
    replies_forget(kept, unpack_u64(&u));
    while (!u.bad && unpack_left(&u) > 0) {
        uint64_t number = unpack_u64(&u);
        struct loom_slice chunk = unpack_slice(&u, unpack_u32(&u));

        u.bad |= chunk.len == 0 || number > kept->applied ||
                 (kept->first < kept->end && number < kept->all[kept->end - 1].number);
        if (u.bad || number <= kept->forgotten) continue;
        reply_raw(&kept->bytes, chunk.data, chunk.len);
        kept_close(kept, number);
    }
    return u.bad ? error_set(error, LOOM_E_CORRUPT,
                             "invalid snapshot: the section with the kept replies is corrupt")
                 : 0;
}
