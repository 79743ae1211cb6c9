/* This file implements the migration that migration.h describes. */
#include "plugins/internal/migrate/migration.h"

#include <stdio.h>
#include <string.h>

#define ROUNDS_MAX 3
#define WORD(text) ((struct loom_slice){text, sizeof text - 1})
#define WORDS(...)                                                                                 \
    sizeof((struct loom_slice[]){__VA_ARGS__}) / sizeof(struct loom_slice), (struct loom_slice[])  \
    {                                                                                              \
        __VA_ARGS__                                                                                \
    }

/* note_failure() records a failure and returns false. The first failure becomes the reply. */
static bool note_failure(struct migration *m, const char *before, const char *text,
                         const char *after)
{
    if (m->reply[0] == '\0') snprintf(m->reply, sizeof m->reply, "-%s%s%s", before, text, after);
    return false;
}

static bool ask_own(struct migration *m, struct resp_client_reply *ret, uint32_t argc,
                    const struct loom_slice *argv)
{
    resp_client_send(&m->own, argc, argv);
    if (resp_client_receive(&m->own, ret) == '-') return note_failure(m, "", ret->line, "");
    return ret->kind != '\0' ||
           note_failure(m, "IOERR migration failed: its connection to this node was lost", "", "");
}

static bool ask_target(struct migration *m, uint32_t argc, const struct loom_slice *argv)
{
    struct resp_client_reply reply;

    resp_client_send(&m->target, argc, argv);
    if (resp_client_receive(&m->target, &reply) == '-')
        return note_failure(m, "ERR Target instance replied with error: ", reply.line, "");
    return reply.kind != '\0' ||
           note_failure(m, "IOERR error or timeout ", m->target.failed, " to target instance");
}

/* reach_target() connects to the target. It is called only when there is a key to send. */
static bool reach_target(struct migration *m)
{
    struct error why = {0};

    if (m->target.fd >= 0) return m->target.failed == NULL;
    if (!resp_client_connect(&m->target, m->host, m->port, &why))
        return note_failure(m, "IOERR error or timeout connecting to the client",
                            why.code != 0 ? ": " : "", why.text);
    if ((m->n_auth == 0 || ask_target(m, m->n_auth, m->auth)) &&
        ask_target(m, WORDS(WORD("SELECT"), m->target_db)))
        return true;
    if (m->target.failed == NULL) m->target.failed = "writing";
    return false;
}

/* send_key() sends key i to the target. It returns false if the migration must not try further
 * keys. */
static bool send_key(struct migration *m, uint32_t i)
{
    struct loom_slice key = m->keys[i];
    struct resp_client_reply ttl, dump;
    char digits[24];

    if (!ask_own(m, &ttl, WORDS(WORD("PTTL"), key)) || !ask_own(m, &dump, WORDS(WORD("DUMP"), key)))
        return false;
    bool had = m->sent[i];

    m->sent[i] = false;
    /* The key has been deleted, so a copy sent in an earlier round must be deleted too. */
    if (ttl.number == -2 || dump.number < 0) return !had || ask_target(m, WORDS(WORD("DEL"), key));
    if (!reach_target(m)) return false;
    int64_t ttl_ms = ttl.number < 0 ? 0 : ttl.number == 0 ? 1 : ttl.number;
    const struct loom_slice restore[] = {WORD("RESTORE"), key,
                                         slice_of(digits, bytes_from_i64(digits, ttl_ms)),
                                         dump.bulk, WORD("REPLACE")};

    m->sent[i] = ask_target(m, m->replace || had ? 5 : 4, restore);
    return m->target.failed == NULL;
}

static bool watch_keys(struct migration *m)
{
    struct resp_client_reply reply;

    m->words[0] = WORD("WATCH");
    memcpy(m->words + 1, m->keys, m->n_keys * sizeof *m->keys);
    return ask_own(m, &reply, 1 + m->n_keys, m->words);
}

/* delete_sent() deletes the sent keys from this node. If one has changed since it was sent, it
 * deletes none and returns false. Unlike DEL, EXPIRE never deletes the row of a source. */
static bool delete_sent(struct migration *m)
{
    struct resp_client_reply reply;
    bool is_queued = ask_own(m, &reply, WORDS(WORD("MULTI")));

    for (uint32_t i = 0; is_queued && i < m->n_keys; i++)
        is_queued = !m->sent[i] || ask_own(m, &reply, WORDS(WORD("EXPIRE"), m->keys[i], WORD("0")));
    if (!is_queued || !ask_own(m, &reply, WORDS(WORD("EXEC")))) return true;
    if (reply.number < 0) return false;
    for (int64_t n = reply.number; n > 0; n--)
        if (resp_client_receive(&m->own, &reply) == '-') note_failure(m, "", reply.line, "");
    return true;
}

/* run_round() makes one attempt at the migration, and returns false if it must be repeated. */
static bool run_round(struct migration *m)
{
    uint32_t i = 0, n_sent = 0;

    if (!m->copy && !watch_keys(m)) return true;
    for (; i < m->n_keys && send_key(m, i); i++) n_sent += m->sent[i];
    /* The target's copies from an earlier round may be stale, so the remaining keys are not
     * deleted. */
    for (; i < m->n_keys; i++) m->sent[i] = false;
    if (n_sent > 0) return m->copy || delete_sent(m) || m->reply[0] != '\0';
    if (m->reply[0] == '\0') strcpy(m->reply, "+NOKEY");
    return true;
}

void migration_run(struct migration *m)
{
    struct resp_client_reply reply;
    bool done = !ask_own(m, &reply, WORDS(WORD("SELECT"), m->own_db));

    for (int round = 0; !done && round < ROUNDS_MAX; round++) done = run_round(m);
    if (!done)
        note_failure(m, "TRYAGAIN migration failed because the keys kept changing: ",
                     "they are still on this node, and the target has older copies", "");
    if (m->reply[0] == '\0') strcpy(m->reply, "+OK");
    resp_client_close(&m->own);
    resp_client_close(&m->target);
}
