/* This file implements the tracking table, which records which client tracks which key or prefix.
 * As in Redis, a key is identified by its name alone, regardless of the database. */
#include "core/base/mem.h"
#include "plugins/internal/common/time_budget.h"
#include "plugins/internal/tracking/tracking.h"

#define BUDGET_NS 100000000u
#define READER_NS 50u
#define CHEAP_NS 1024u /* Less work for one key is not charged. */

/* ---- trackers -------------------------------------------------------------------------------- */

static uint64_t tracker_hash(const struct tracking *t, uint64_t id)
{
    return hash_key(&id, sizeof id, 0, t->seed);
}

struct tracker *tracker_find(const struct tracking *t, uint64_t id)
{
    struct index_node *node = index_chain(&t->trackers, tracker_hash(t, id));

    while (node != NULL && ((struct tracker *)node)->id != id) node = node->next;
    return (struct tracker *)node;
}

struct tracker *tracker_get(struct tracking *t, struct conn *conn)
{
    struct tracker *tracker = tracker_of(conn);

    if (tracker != NULL || (tracker = mem_zalloc(MEM_CONN, sizeof *tracker)) == NULL)
        return tracker;
    tracker->conn = conn;
    tracker->id = conn->session.id;
    tracker->node.hash = tracker_hash(t, tracker->id);
    if (index_add(&t->trackers, &tracker->node) != 0) {
        mem_free(MEM_CONN, tracker);
        return NULL;
    }
    client_set_data(conn, &tracker_ops, tracker);
    return tracker;
}

/* ---- subjects -------------------------------------------------------------------------------- */

/* subject_bytes() returns the memory used by one subject, including its share of the hash index. */
static uint64_t subject_bytes(size_t name_bytes)
{
    return mem_charge_of(sizeof(struct subject) + name_bytes) + 2 * sizeof(void *);
}
#define INTEREST_BYTES (mem_charge_of(sizeof(struct interest)) + 2 * sizeof(void *))

/* Removing all keys at once would block a flush for long, so they stay until table_trim() or a
 * lookup meets them. Their readers have received an invalidation of all keys. */
static bool subject_is_obsolete(const struct tracking *t, const struct subject *subject)
{
    return !subject->is_prefix && subject->n_flushes != t->n_flushes;
}

static uint64_t subject_invalidate(struct tracking *t, struct subject *subject,
                                   const struct loom_slice *key, uint64_t writer);

static struct subject *subject_find(struct tracking *t, struct loom_slice name, bool is_prefix)
{
    uint64_t hash = hash_key(name.data, name.len, is_prefix, t->seed);

    for (struct index_node *node = index_chain(&t->subjects, hash); node; node = node->next) {
        struct subject *subject = (struct subject *)node;

        if (node->hash != hash || subject->is_prefix != is_prefix ||
            !slice_equal(subject_name(subject), name))
            continue;
        if (!subject_is_obsolete(t, subject)) return subject;
        subject_invalidate(t, subject, NULL, 0);
        break;
    }
    return NULL;
}

static void subject_count(struct tracking *t, const struct subject *subject, int by)
{
    METRIC_ADD(t->used_bytes, (uint64_t)by * subject_bytes(subject->bytes));
    if (subject->is_prefix) {
        METRIC_ADD(t->n_prefixes, (uint64_t)by);
        t->n_of_length[subject->bytes] += (uint32_t)by;
    } else {
        METRIC_ADD(t->n_keys, (uint64_t)by);
    }
}

static struct subject *subject_new(struct tracking *t, struct loom_slice name, bool is_prefix)
{
    struct subject *subject = mem_zalloc(MEM_CONN, sizeof *subject + name.len);

    if (subject == NULL) return NULL;
    subject->node.hash = hash_key(name.data, name.len, is_prefix, t->seed);
    subject->n_flushes = t->n_flushes;
    subject->bytes = (uint16_t)name.len;
    subject->is_prefix = is_prefix;
    memcpy(subject->name, name.data, name.len);
    if (index_add(&t->subjects, &subject->node) != 0) {
        mem_free(MEM_CONN, subject);
        return NULL;
    }
    /* The plugin's state starts zeroed, so the queue is initialized on first use. */
    if (TAILQ_EMPTY(&t->keys)) TAILQ_INIT(&t->keys);
    if (!is_prefix) TAILQ_INSERT_TAIL(&t->keys, subject, by_age);
    subject_count(t, subject, 1);
    return subject;
}

static void subject_trim(struct tracking *t, struct subject *subject)
{
    if (!LIST_EMPTY(&subject->interests)) return;
    if (!subject->is_prefix) TAILQ_REMOVE(&t->keys, subject, by_age);
    index_remove(&t->subjects, &subject->node);
    subject_count(t, subject, -1);
    mem_free(MEM_CONN, subject);
}

/* ---- interests ------------------------------------------------------------------------------- */

static void interest_count(struct tracking *t, const struct interest *interest, int by)
{
    METRIC_ADD(t->used_bytes, (uint64_t)by * INTEREST_BYTES);
    if (!interest->subject->is_prefix) METRIC_ADD(t->n_items, (uint64_t)by);
}

int table_add(struct tracking *t, struct tracker *reader, struct loom_slice name, bool is_prefix)
{
    struct subject *subject = subject_find(t, name, is_prefix);

    if (is_prefix && t->n_keys == 0 && t->used_bytes > t->max_bytes) return LOOM_E_LIMIT;
    if (subject == NULL && (subject = subject_new(t, name, is_prefix)) == NULL) return LOOM_E_NOMEM;
    uint64_t hash = subject->node.hash ^ reader->node.hash;

    for (struct index_node *node = index_chain(&t->interests, hash); node; node = node->next) {
        const struct interest *known = (struct interest *)node;

        if (known->subject == subject && known->reader == reader) return 0;
    }
    struct interest *interest = mem_alloc(MEM_CONN, sizeof *interest);

    if (interest != NULL)
        *interest = (struct interest){.node.hash = hash, .subject = subject, .reader = reader};
    if (interest == NULL || index_add(&t->interests, &interest->node) != 0) {
        mem_free(MEM_CONN, interest);
        subject_trim(t, subject);
        return LOOM_E_NOMEM;
    }
    LIST_INSERT_HEAD(&subject->interests, interest, of_subject);
    LIST_INSERT_HEAD(&reader->interests, interest, of_reader);
    interest_count(t, interest, 1);
    return 0;
}

void table_remove(struct tracking *t, struct interest *interest)
{
    LIST_REMOVE(interest, of_subject);
    LIST_REMOVE(interest, of_reader);
    index_remove(&t->interests, &interest->node);
    interest_count(t, interest, -1);
    subject_trim(t, interest->subject);
    mem_free(MEM_CONN, interest);
}

/* ---- invalidating ---------------------------------------------------------------------------- */

/* subject_invalidate() queues an invalidation of `key` for each reader of the subject, unless key
 * is NULL. A key subject is then removed from the table, while a prefix stays. The function returns
 * the number of readers. */
static uint64_t subject_invalidate(struct tracking *t, struct subject *subject,
                                   const struct loom_slice *key, uint64_t writer)
{
    bool is_prefix = subject->is_prefix;
    uint32_t series = is_prefix ? (uint32_t)subject->node.hash | 1 : 0;
    uint64_t n = 0;

    for (struct interest *each = LIST_FIRST(&subject->interests), *next; each; each = next, n++) {
        struct tracker *reader = each->reader;
        bool is_own = reader->id == writer;

        next = LIST_NEXT(each, of_subject);
        /* The reader gets no invalidation, so it must keep tracking the key: a read that follows
         * its write in a transaction or pipeline may have been recorded already. */
        if (is_own && (reader->mode & MODE_NOLOOP)) continue;
        if (key != NULL) invalidation_add(t, reader, key, series, is_own);
        if (!is_prefix) table_remove(t, each);
    }
    return n;
}

bool table_trim(struct tracking *t, uint32_t n)
{
    for (; t->n_keys > 0; n--) {
        struct subject *oldest = TAILQ_FIRST(&t->keys);
        const struct loom_slice name = subject_name(oldest);
        bool is_obsolete = subject_is_obsolete(t, oldest);

        if (!is_obsolete && t->used_bytes <= t->max_bytes &&
            (t->max_keys == 0 || t->n_keys <= t->max_keys))
            break;
        if (n == 0) return true;
        subject_invalidate(t, oldest, is_obsolete ? NULL : &name, 0);
    }
    return false;
}

static void invalidate_all(struct tracking *t, uint64_t writer)
{
    struct tracker *reader;

    LIST_FOREACH (reader, &t->readers, of_readers)
        invalidation_add(t, reader, NULL, 0, reader->id == writer);
    t->owed_seq = 0;
    t->n_flushes++;
    table_trim(t, TRIM_BATCH);
}

/* invalidate_key() returns an estimate of the time that the prefixes have taken. A tracked key is
 * removed, so its readers have paid for it with their reads. */
static uint64_t invalidate_key(struct tracking *t, const struct loom_slice *key, uint64_t writer)
{
    struct subject *subject;
    uint64_t ns = 0;

    if (t->n_keys > 0 && (subject = subject_find(t, *key, false)) != NULL)
        subject_invalidate(t, subject, key, writer);
    for (size_t n = 0; t->n_prefixes > 0 && n <= key->len && n <= PREFIX_BYTES_MAX; n++) {
        if (t->n_of_length[n] == 0) continue;
        ns += READER_NS + n / 4;
        if ((subject = subject_find(t, slice_of(key->data, n), true)) != NULL)
            ns += subject_invalidate(t, subject, key, writer) * (READER_NS + key->len / 16);
    }
    return ns;
}

void table_invalidate(struct tracking *t, const struct loom_slice *key, uint64_t writer)
{
    static thread_local struct time_budget budget = {.max_ns = BUDGET_NS};

    if (t->owed_seq == 0 && time_budget_left_ns(&budget) == 0) t->owed_seq = fence_raise(t);
    if (t->owed_seq != 0) {
        struct tracker *own = writer != 0 ? tracker_find(t, writer) : NULL;

        /* The writer's own invalidation must follow its reply. */
        if (own != NULL && own->mode != 0) invalidation_add(t, own, NULL, 0, true);
        return;
    }
    uint64_t ns = key != NULL ? invalidate_key(t, key, writer) : t->n_readers * READER_NS;

    if (key == NULL) invalidate_all(t, writer);
    if (ns > CHEAP_NS) time_budget_charge(&budget, ns);
}

void table_settle(struct tracking *t)
{
    const uint64_t owed_seq = t->owed_seq;

    if (owed_seq == 0) return;
    invalidate_all(t, 0);
    /* The writers have been waiting for the old number, so it must cover the new records. */
    for (uint32_t i = 0; i < t->server->n_loops; i++)
        if (t->mailboxes[i].ready_seq > owed_seq) t->mailboxes[i].ready_seq = owed_seq;
    invalidations_wake(t);
}
