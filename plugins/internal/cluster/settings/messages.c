/* This file sends and answers the messages of the settings' protocol (protocol.h).
 *
 *   BROADCAST_SETTINGS  u8 format (3) | u8 kind | u64 sender, then:
 *     QUESTION  client NUL | the record to validate, or nothing
 *     ANSWER    u64 digest of the files | u64 id of the confirmed record | u64 id of a record that
 *               all members have confirmed | u64 id of the validated record |
 *               u64 newest version of a substituted value | the refusal, if any
 *     PROPOSAL  the next record
 *
 * Every message may be lost or repeated. A node sends them to itself too. */
#include <stdio.h>

#include "core/base/clock.h"
#include "plugins/internal/cluster/settings/protocol.h"

/* A proposal is repeated until its change ends, so it must not take effect much later. */
#define PROPOSAL_MS 1000u

static void send_message(struct settings_protocol *p, uint64_t to, enum settings_message kind,
                         struct loom_slice first, struct loom_slice second)
{
    char head[10] = {SETTINGS_MSG_FORMAT, (char)kind};
    const struct loom_slice parts[] = {slice_of(head, sizeof head), first, second};
    struct text own = {0};

    le_put(head + 2, cluster_self(p->cluster), 8);
    if (to != cluster_self(p->cluster)) {
        cluster_send(p->cluster, to, BROADCAST_SETTINGS, parts, 3);
        return;
    }
    for (size_t i = 0; i < 3; i++) text_add_bytes(&own, parts[i].data, parts[i].len);
    if (!own.failed) settings_receive(p, text_bytes(&own));
    text_free(&own);
}

void settings_ask(struct settings_protocol *p, uint64_t id, struct loom_slice record,
                  const char *client)
{
    send_message(p, id, SETTINGS_MSG_QUESTION, slice_of(client, strlen(client) + 1), record);
}

void settings_propose(struct settings_protocol *p, uint64_t leader, struct loom_slice record)
{
    send_message(p, leader, SETTINGS_MSG_PROPOSAL, record, slice_of("", 0));
}

/* lock_peer() takes the lock. It returns NULL instead if the node has never connected. */
static struct settings_peer *lock_peer(struct settings_protocol *p, uint64_t id)
{
    const struct peer *peer = peer_of_id(p->cluster, id);

    if (peer == NULL && id != cluster_self(p->cluster)) return NULL;
    struct settings_peer *own = &p->peers[peer != NULL ? peer->index : CLUSTER_NODES_MAX];

    pthread_mutex_lock(&p->lock);
    if (own->id == id) return own;
    text_free(&own->question);
    *own = (struct settings_peer){.id = id};
    return own;
}

struct settings_peer settings_peer_of(struct settings_protocol *p, uint64_t id)
{
    const struct settings_peer *peer = lock_peer(p, id);
    struct settings_peer copy = peer != NULL ? *peer : (struct settings_peer){0};

    if (peer != NULL) pthread_mutex_unlock(&p->lock);
    copy.question = (struct text){0};
    return copy;
}

/* answer_and_unlock() confirms a record only if a restart would apply it again. */
static void answer_and_unlock(struct settings_protocol *p, const struct settings_peer *peer)
{
    const struct record_state *state = &p->cluster->groups->record;
    uint64_t applied_id = LOAD_ACQUIRE(state->applied_id), to = peer->id;
    char at[40 + SETTINGS_REASON_BYTES];
    struct pack out = pack_into(at, sizeof at);

    pack_u64(&out, p->files_digest);
    pack_u64(&out, applied_id == LOAD_ACQUIRE(state->secured_id) ? applied_id : 0);
    pack_u64(&out, p->settled_id);
    pack_u64(&out, peer->answered_id);
    pack_u64(&out, p->substituted_version);
    pack_bytes(&out, peer->own_refusal, strlen(peer->own_refusal));
    pthread_mutex_unlock(&p->lock);
    send_message(p, to, SETTINGS_MSG_ANSWER, packed(&out), slice_of("", 0));
}

void settings_answer(struct settings_protocol *p, uint64_t id)
{
    const struct settings_peer *peer = lock_peer(p, id);

    if (peer != NULL) answer_and_unlock(p, peer);
}

/* record_in() returns the record of a question. */
static struct loom_slice record_in(struct loom_slice question)
{
    slice_cut(&question, '\0');
    return question;
}

static int receive_question(struct settings_protocol *p, uint64_t sender,
                            struct loom_slice question)
{
    uint64_t id = settings_record_parse(record_in(question)).id;
    struct settings_peer *peer;

    if (!settings_record_is_valid(record_in(question))) return LOOM_E_INVALID;
    if ((peer = lock_peer(p, sender)) == NULL) return 0;
    bool is_new = id != 0 && id != peer->answered_id;

    text_free(&peer->question);
    if (is_new) text_add_bytes(&peer->question, question.data, question.len);
    answer_and_unlock(p, peer);
    if (is_new) p->hooks.wake(p->hooks.arg);
    return 0;
}

static int receive_answer(struct settings_protocol *p, uint64_t sender, struct unpack *u)
{
    struct settings_peer *peer = lock_peer(p, sender);

    if (peer == NULL) return 0;
    const struct settings_peer before = *peer;

    peer->files_digest = unpack_u64(u);
    peer->confirmed_id = unpack_u64(u);
    peer->settled_id = unpack_u64(u);
    peer->validated_id = unpack_u64(u);
    peer->substituted_version = unpack_u64(u);
    snprintf(peer->refusal, sizeof peer->refusal, "%.*s", (int)unpack_left(u), u->at);
    bool is_new = peer->files_digest != before.files_digest ||
                  peer->confirmed_id != before.confirmed_id ||
                  peer->validated_id != before.validated_id;

    pthread_mutex_unlock(&p->lock);
    if (is_new) p->hooks.wake(p->hooks.arg);
    return u->bad ? LOOM_E_INVALID : 0;
}

static int receive_proposal(struct cluster *c, struct loom_slice record)
{
    uint64_t now_ms = clock_boot_ms();

    if (!settings_record_is_valid(record)) return LOOM_E_INVALID;
    pthread_mutex_lock(&c->lock);
    if (settings_record_follows(record, &c->members->record)) {
        settings_record_store(&c->groups->record.proposed, record);
        c->groups->record.proposed_until_ms = now_ms + PROPOSAL_MS;
    }
    pthread_mutex_unlock(&c->lock);
    cluster_wake(c);
    return 0;
}

int settings_receive(void *protocol, struct loom_slice payload)
{
    struct settings_protocol *p = protocol;
    struct unpack u = unpack_of(payload);

    if (unpack_u8(&u) != SETTINGS_MSG_FORMAT) return 0;
    uint8_t kind = unpack_u8(&u);
    uint64_t sender = unpack_u64(&u);

    if (u.bad) return LOOM_E_INVALID;
    if (kind == SETTINGS_MSG_QUESTION) return receive_question(p, sender, unpack_rest(&u));
    if (kind == SETTINGS_MSG_ANSWER) return receive_answer(p, sender, &u);
    return kind == SETTINGS_MSG_PROPOSAL ? receive_proposal(p->cluster, unpack_rest(&u)) : 0;
}

static void answer_question(struct settings_protocol *p, uint64_t sender,
                            const struct text *question)
{
    const struct loom_slice record = record_in(text_bytes(question));
    struct error why = {0};
    int rc = p->hooks.validate(p->hooks.arg, record,
                               sender != cluster_self(p->cluster) ? question->at : "", &why);
    struct settings_peer *peer = lock_peer(p, sender);

    if (rc == 0) p->doubted_id = settings_record_parse(record).previous_id;
    if (peer == NULL) return;
    peer->answered_id = settings_record_parse(record).id;
    snprintf(peer->own_refusal, sizeof peer->own_refusal, "%.*s", (int)sizeof peer->own_refusal - 1,
             rc != 0 ? why.text : "");
    answer_and_unlock(p, peer);
}

void settings_answer_questions(struct settings_protocol *p)
{
    uint64_t present_id = settings_fields_of(&p->record).id;

    for (struct settings_peer *peer = p->peers; peer <= p->peers + CLUSTER_NODES_MAX; peer++) {
        pthread_mutex_lock(&p->lock);
        struct text question = peer->question;
        const struct settings_fields next = settings_record_parse(record_in(text_bytes(&question)));
        uint64_t sender = peer->id;
        bool is_due =
            next.id != 0 && next.id != peer->answered_id && next.previous_id == present_id;

        if (is_due) peer->question = (struct text){0};
        pthread_mutex_unlock(&p->lock);
        if (!is_due) continue;
        answer_question(p, sender, &question);
        text_free(&question);
    }
}
