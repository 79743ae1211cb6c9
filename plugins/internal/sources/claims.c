/* This file keeps the claims and the contenders of keys (see claims.h). */
#include "plugins/internal/sources/claims.h"

#include "core/base/mem.h"
#include "core/store/logged.h"
#include "plugins/internal/sources/state.h"

#define CONTENDERS_MAX 16u
/* A free key waits this long for its first contender, which asks again every few milliseconds. */
#define CONTENDER_WAIT_MS 50u
#define CONTENDERS_TTL_MS 1000u

struct key_note {
    struct index_node node;
    TAILQ_ENTRY(key_note) link;
    uint64_t until_ms; /* By clock_boot_ms(). */
    union {
        struct {
            const struct source_layout *layout;
            uint64_t token, requester, role, granted_ms;
        };
        struct {
            uint64_t nodes[CONTENDERS_MAX], free_since_ms;
            uint32_t n_nodes;
        };
    };
    struct loom_slice name;
    uint8_t db;
};

struct key_notes {
    struct index by_key;
    TAILQ_HEAD(note_queue, key_note) by_age; /* It is valid while the index is not empty. */
};

static struct key_notes claims[STORE_PARTITIONS_MAX], contenders[STORE_PARTITIONS_MAX];

static void note_remove(struct key_notes *all, struct key_note *note)
{
    index_remove(&all->by_key, &note->node);
    TAILQ_REMOVE(&all->by_age, note, link);
    mem_free(MEM_BACKGROUND, note);
}

static struct key_note *note_find(const struct key_notes *all, const struct store_key *key)
{
    for (struct index_node *node = index_chain(&all->by_key, key->key.hash); node != NULL;
         node = node->next) {
        struct key_note *note = (struct key_note *)node;

        if (note->db == key->key.db && slice_equal(note->name, name_of_key(key))) return note;
    }
    return NULL;
}

/* note_renew() finds or adds the key's note, and frees the expired ones. It may return NULL. */
static struct key_note *note_renew(struct key_notes *all, const struct store_key *key,
                                   uint64_t now_ms, uint64_t ttl_ms)
{
    while (all->by_key.n > 0 && TAILQ_FIRST(&all->by_age)->until_ms <= now_ms)
        note_remove(all, TAILQ_FIRST(&all->by_age));
    if (all->by_key.n == 0) TAILQ_INIT(&all->by_age);
    struct key_note *note = note_find(all, key);

    if (note != NULL) {
        TAILQ_REMOVE(&all->by_age, note, link);
    } else {
        if ((note = mem_zalloc(MEM_BACKGROUND, sizeof *note + key->key.bytes)) == NULL) return NULL;
        note->node.hash = key->key.hash;
        note->name = slice_of(memcpy(note + 1, key->key.at, key->key.bytes), key->key.bytes);
        note->db = key->key.db;
        if (index_add(&all->by_key, &note->node) != 0) {
            mem_free(MEM_BACKGROUND, note);
            return NULL;
        }
    }
    note->until_ms = now_ms + ttl_ms;
    TAILQ_INSERT_TAIL(&all->by_age, note, link);
    return note;
}

static void notes_remove_all(struct key_notes *all, int db)
{
    for (struct key_note *note = all->by_key.n > 0 ? TAILQ_FIRST(&all->by_age) : NULL, *next;
         note != NULL; note = next) {
        next = TAILQ_NEXT(note, link);
        if (db < 0 || note->db == db) note_remove(all, note);
    }
}

void claims_free(void)
{
    for (uint32_t i = 0; i < STORE_PARTITIONS_MAX; i++) {
        notes_remove_all(&claims[i], -1);
        notes_remove_all(&contenders[i], -1);
    }
}

/* ---- claims ---------------------------------------------------------------------------------- */

/* A split gives a partition another log. In cache mode, a new owner clears the partition. */
uint64_t partition_role(const struct partition *p)
{
    const struct store_log *log = LOAD_ACQUIRE(p->log);

    return log == NULL ? 0 : ((uint64_t)(uintptr_t)log << 16) + LOAD_ACQUIRE(log->n_role_changes);
}

static bool claim_is_valid(const struct key_note *claim, const struct source *source,
                           const struct partition *p)
{
    return claim->layout == source->layout && claim->role == partition_role(p);
}

int claim_grant(const struct source *source, const struct store_key *key, uint64_t requester,
                uint64_t *ret_token)
{
    struct key_notes *all = &claims[key->partition->index];
    struct key_note *claim = note_find(all, key);
    uint64_t now_ms = clock_boot_ms();

    if (claim != NULL && claim->requester != requester && claim->until_ms > now_ms &&
        claim_is_valid(claim, source, key->partition))
        return LOOM_E_BUSY;
    claim = note_renew(all, key, now_ms, source->settings.timeout_ms + SOURCE_CLAIM_SLACK_MS);
    if (claim == NULL) return LOOM_E_NOMEM;
    claim->layout = source->layout;
    claim->requester = requester;
    claim->role = partition_role(key->partition);
    claim->granted_ms = key->partition->now_ms;
    *ret_token = claim->token = sources_unique();
    return 0;
}

uint64_t claim_end(const struct source *source, const struct store_key *key, uint64_t token)
{
    struct key_notes *all = &claims[key->partition->index];
    struct key_note *claim = note_find(all, key);

    if (claim == NULL || claim->token != token) return 0;
    uint64_t granted_ms = claim_is_valid(claim, source, key->partition) ? claim->granted_ms : 0;

    note_remove(all, claim);
    return granted_ms;
}

void claim_cancel(const struct store_key *key)
{
    struct key_notes *all = &claims[key->partition->index];
    struct key_note *claim = note_find(all, key);

    if (claim != NULL) note_remove(all, claim);
}

void claims_cancel_all(const struct partition *p, int db)
{
    notes_remove_all(&claims[p->index], db);
}

/* ---- contenders ------------------------------------------------------------------------------ */

static void remove_first_contender(struct key_note *note)
{
    ASSERT(note->n_nodes > 0);
    memmove(note->nodes, note->nodes + 1, --note->n_nodes * sizeof *note->nodes);
    note->free_since_ms = 0;
}

bool contender_admit(const struct store_key *key, uint64_t node, bool is_busy)
{
    struct key_notes *all = &contenders[key->partition->index];
    uint64_t now_ms = clock_boot_ms();
    uint32_t i = 0;

    if (!is_busy && note_find(all, key) == NULL) return true;
    struct key_note *note = note_renew(all, key, now_ms, CONTENDERS_TTL_MS);

    if (note == NULL) return !is_busy;
    if (note->free_since_ms != 0 && now_ms > note->free_since_ms + CONTENDER_WAIT_MS)
        remove_first_contender(note);
    while (i < note->n_nodes && note->nodes[i] != node) i++;
    if (!is_busy && i == 0) {
        if (note->n_nodes > 1) remove_first_contender(note);
        else note_remove(all, note);
        return true;
    }
    if (i == note->n_nodes && i < CONTENDERS_MAX) note->nodes[note->n_nodes++] = node;
    if (!is_busy && note->free_since_ms == 0) note->free_since_ms = now_ms;
    return false;
}
