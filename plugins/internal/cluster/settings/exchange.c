/* This file exchanges the lists of settings with the other nodes.
 *
 *   BROADCAST_SETTINGS  u8 format (2) | u8 kind | u8 flags | u64 sender | u64 question id |
 *                       u64 storage.max_memory | u64 storage.max_items | u16 bytes | text |
 *                       3 x (u32 bytes | list): agreed, files, changes
 *
 * Every message is a report of the sender's state. A question also asks the receiver to apply and
 * store the agreed list, to try the changes, and to answer. Its text names the client, and
 * that of an answer is the reason for a refusal. A node ignores another format. */
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/cluster/settings/settings_private.h"

#define MESSAGE_FORMAT 2u
#define REPORT_EVERY_MS 1000u
#define ASK_AGAIN_MS 1000u /* A link drops messages while it is congested. */
#define ANSWER_WAIT_MS 8000u
#define ANSWER_POLL_MS 50u
#define INBOX_BYTES_MAX (4u << 20)

enum message_kind { MESSAGE_REPORT, MESSAGE_QUESTION, MESSAGE_ANSWER };
enum { HAS_STORED = 1, IS_SOCKET_ONLY = 2 };
enum { LIST_AGREED, LIST_FILES, LIST_CHANGES, LISTS };

struct parsed_message {
    uint8_t kind, flags;
    uint64_t sender, question, limits[SETTINGS_LIMITS];
    struct loom_slice text, lists[LISTS];
};

/* ---- the members ----------------------------------------------------------------------------- */

static bool member_votes(const struct members_node *member)
{
    return member != NULL && !member->labels.is_reader && member->state != MEMBER_LEAVING;
}

static void refresh_peers(struct settings *s)
{
    struct cluster *c = s->cluster;

    pthread_mutex_lock(&c->lock);
    s->n_voters = 0;
    for (uint32_t i = 0; i < c->members->n; i++) s->n_voters += member_votes(&c->members->all[i]);
    s->is_voter = member_votes(members_find(c->members, cluster_self(c)));
    for (uint32_t i = 0; i < cluster_n_peers(c); i++) {
        struct settings_peer *own = &s->peers[i];
        uint64_t id = peer_is_present(&c->peers[i]) ? c->peers[i].id : 0;

        if (own->id != id) {
            text_free(&own->files);
            *own = (struct settings_peer){.id = id};
            memcpy(own->name, c->peers[i].name, sizeof own->name);
            s->next_report_ms = 0;
        }
        own->is_voter = member_votes(members_find(c->members, id));
    }
    pthread_mutex_unlock(&c->lock);
}

static bool collect_votes(struct settings *s, bool needs_same_list, struct setting_votes *ret)
{
    uint64_t digest = setting_list_digest(text_bytes(&s->agreed));
    bool is_first = s->is_voter;

    ret->names[0] = s->server->config->node.id;
    ret->files[0] = text_bytes(&s->files);
    ret->n_files = s->is_voter;
    ret->n_voters = s->n_voters;
    SETTINGS_PEERS_EACH (peer, s) {
        if (!peer->is_voter || !peer->has_reported || (needs_same_list && peer->digest != digest))
            continue;
        size_t at = ret->n_files++;

        for (; at > 0 && strcmp(ret->names[at - 1], peer->name) > 0; at--) {
            ret->names[at] = ret->names[at - 1];
            ret->files[at] = ret->files[at - 1];
        }
        ret->names[at] = peer->name;
        ret->files[at] = text_bytes(&peer->files);
        is_first &= cluster_self(s->cluster) < peer->id;
    }
    return is_first;
}

bool settings_votes(struct settings *s, struct setting_votes *ret)
{
    return collect_votes(s, true, ret);
}

void settings_answered_votes(struct settings *s, struct setting_votes *ret)
{
    collect_votes(s, false, ret);
}

/* ---- messages -------------------------------------------------------------------------------- */

static void send_message(struct settings *s, uint64_t to, enum message_kind kind, uint64_t question,
                         const char *text, struct loom_slice changes)
{
    const struct loom_slice lists[LISTS] = {text_bytes(&s->agreed), text_bytes(&s->files), changes};
    size_t text_length = strnlen(text, SETTINGS_REASON_BYTES);
    char head[40 + SETTINGS_REASON_BYTES], sizes[LISTS][4];
    struct pack p = pack_into(head, sizeof head);
    struct loom_slice parts[1 + 2 * LISTS];

    pack_u8(&p, MESSAGE_FORMAT);
    pack_u8(&p, (uint8_t)kind);
    pack_u8(&p, (settings_are_stored(s) ? HAS_STORED : 0) |
                    (changes.len > 0 && settings_are_socket_only(s) ? IS_SOCKET_ONLY : 0));
    pack_u64(&p, cluster_self(s->cluster));
    pack_u64(&p, question);
    for (size_t i = 0; i < SETTINGS_LIMITS; i++) pack_u64(&p, s->limits[i]);
    pack_u16(&p, (uint16_t)text_length);
    pack_bytes(&p, text, text_length);
    parts[0] = packed(&p);
    for (size_t i = 0; i < LISTS; i++) {
        le_put(sizes[i], lists[i].len, 4);
        parts[1 + 2 * i] = slice_of(sizes[i], 4);
        parts[2 + 2 * i] = lists[i];
    }
    cluster_send(s->cluster, to, BROADCAST_SETTINGS, parts, sizeof parts / sizeof *parts);
}

static bool parse_message(struct loom_slice payload, struct parsed_message *ret)
{
    struct unpack u = unpack_of(payload);

    unpack_u8(&u);
    ret->kind = unpack_u8(&u);
    ret->flags = unpack_u8(&u);
    ret->sender = unpack_u64(&u);
    ret->question = unpack_u64(&u);
    for (size_t i = 0; i < SETTINGS_LIMITS; i++) ret->limits[i] = unpack_u64(&u);
    ret->text = unpack_slice(&u, unpack_u16(&u));
    for (size_t i = 0; i < LISTS; i++) {
        ret->lists[i] = unpack_slice(&u, unpack_u32(&u));
        if (u.bad || !setting_list_is_valid(ret->lists[i])) return false;
    }
    return true;
}

int settings_receive(void *settings, struct loom_slice payload)
{
    struct settings *s = settings;
    struct settings_message *message = NULL;

    if (payload.len == 0 || payload.data[0] != MESSAGE_FORMAT) return 0;
    if (!parse_message(payload, &(struct parsed_message){0})) return LOOM_E_INVALID;
    pthread_mutex_lock(&s->lock);
    /* A message that is dropped here is repeated by its sender. */
    if (s->inbox_bytes + payload.len <= INBOX_BYTES_MAX)
        message = mem_alloc(MEM_CONFIG, sizeof *message + payload.len);
    if (message != NULL) {
        message->bytes = payload.len;
        memcpy(message->at, payload.data, payload.len);
        s->inbox_bytes += payload.len;
        STAILQ_INSERT_TAIL(&s->inbox, message, link);
        pthread_cond_signal(&s->has_work);
    }
    pthread_mutex_unlock(&s->lock);
    return 0;
}

static int try_changes(struct settings *s, const struct parsed_message *m, struct error *error)
{
    struct loom_slice changes = m->lists[LIST_CHANGES];
    struct text next = {0};

    text_add_bytes(&next, text_bytes(&s->agreed).data, s->agreed.used);
    setting_list_stamp(&next, changes, 0, m->sender);
    int rc = next.failed ? error_set(error, LOOM_E_NOMEM, "out of memory")
                         : settings_apply(s, text_bytes(&next), slice_of("", 0), true, error);

    if (rc == 0) rc = settings_check_capacity(s, changes, error);
    if (rc == 0) rc = settings_admit_change(s, changes, m->text, m->flags & IS_SOCKET_ONLY, error);
    text_free(&next);
    return rc;
}

/* A repeated question gets the same answer, because the repetitions of a slow one would pile up. */
static void answer_peer(struct settings *s, struct settings_peer *peer,
                        const struct parsed_message *m)
{
    struct error error;

    if (peer->asked != m->question) {
        settings_read_files(s);
        settings_settle(s, true);
        const char *refusal = m->lists[LIST_CHANGES].len == 0  ? s->problem
                              : try_changes(s, m, &error) != 0 ? error.text
                                                               : "";

        snprintf(peer->own_refusal, sizeof peer->own_refusal, "%.*s",
                 (int)sizeof peer->own_refusal - 1, refusal);
        peer->asked = m->question;
    }
    send_message(s, m->sender, MESSAGE_ANSWER, m->question, peer->own_refusal, slice_of("", 0));
}

static void handle_message(struct settings *s, struct settings_peer *peer,
                           const struct parsed_message *m)
{
    struct text merged = {0};

    text_add_bytes(&merged, text_bytes(&s->agreed).data, s->agreed.used);
    setting_list_merge(&merged, m->lists[LIST_AGREED]);
    text_free(&peer->files);
    text_add_bytes(&peer->files, m->lists[LIST_FILES].data, m->lists[LIST_FILES].len);
    peer->digest = setting_list_digest(m->lists[LIST_AGREED]);
    memcpy(peer->limits, m->limits, sizeof peer->limits);
    /* The sender may have restarted, and then waits for a report. */
    if (!peer->has_reported || peer->digest != setting_list_digest(text_bytes(&merged)))
        s->next_report_ms = 0;
    peer->has_reported = !merged.failed && !peer->files.failed;
    settings_adopt(s, &merged);
    if (!peer->has_reported) return;
    if (m->kind == MESSAGE_QUESTION) answer_peer(s, peer, m);
    if (m->kind != MESSAGE_ANSWER) return;
    peer->answered = m->question;
    peer->has_stored = m->flags & HAS_STORED;
    snprintf(peer->refusal, sizeof peer->refusal, "%.*s", (int)m->text.len, m->text.data);
}

static void wait_for_message(struct settings *s, uint32_t wait_ms)
{
    struct timespec until;

    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_nsec += (long)wait_ms * 1000000;
    until.tv_sec += until.tv_nsec / 1000000000;
    until.tv_nsec %= 1000000000;
    if (STAILQ_EMPTY(&s->inbox) && !s->is_stopping && !s->has_new_request)
        pthread_cond_timedwait(&s->has_work, &s->lock, &until);
}

bool settings_exchange(struct settings *s, uint32_t wait_ms)
{
    struct settings_message *message, *next;
    struct parsed_message parsed;

    pthread_mutex_lock(&s->lock);
    if (wait_ms > 0) wait_for_message(s, wait_ms);
    bool is_stopping = s->is_stopping;

    s->has_new_request = false;
    message = STAILQ_FIRST(&s->inbox);
    STAILQ_INIT(&s->inbox);
    s->inbox_bytes = 0;
    pthread_mutex_unlock(&s->lock);
    refresh_peers(s);
    for (; message != NULL; message = next) {
        next = STAILQ_NEXT(message, link);
        parse_message(slice_of(message->at, message->bytes), &parsed);
        SETTINGS_PEERS_EACH (peer, s)
            if (!is_stopping && peer->id == parsed.sender) handle_message(s, peer, &parsed);
        mem_free(MEM_CONFIG, message);
    }
    if (is_stopping) return false;
    settings_read_files(s);
    settings_settle(s, false);
    if (clock_boot_ms() < s->next_report_ms || !cluster_is_formed(s->cluster)) return true;
    s->next_report_ms = clock_boot_ms() + REPORT_EVERY_MS;
    SETTINGS_PEERS_EACH (peer, s) send_message(s, peer->id, MESSAGE_REPORT, 0, "", slice_of("", 0));
    return true;
}

/* ---- asking ---------------------------------------------------------------------------------- */

static struct settings_peer *awaited_peer(struct settings *s)
{
    SETTINGS_PEERS_EACH (peer, s)
        if (peer->answered != s->last_question) return peer;
    return NULL;
}

static int check_majority(struct settings *s, struct error *error)
{
    size_t n = s->is_voter;

    SETTINGS_PEERS_EACH (peer, s) n += peer->is_voter;
    if (2 * n > s->n_voters) return 0;
    return error_set(error, LOOM_E_STATE, "only %zu of %zu voting members are reachable", n,
                     s->n_voters);
}

int settings_ask(struct settings *s, struct loom_slice changes, struct error *error)
{
    uint64_t until_ms = clock_boot_ms() + ANSWER_WAIT_MS, next_ms = 0;

    s->last_question++;
    refresh_peers(s);
    for (const struct settings_peer *awaited; (awaited = awaited_peer(s)) != NULL;) {
        uint64_t now_ms = clock_boot_ms();

        if (now_ms >= until_ms)
            return error_set(error, LOOM_E_TIMEOUT, "%s is connected, but has not answered in %u s",
                             awaited->name, ANSWER_WAIT_MS / 1000);
        SETTINGS_PEERS_EACH (peer, s)
            if (now_ms >= next_ms && peer->answered != s->last_question)
                send_message(s, peer->id, MESSAGE_QUESTION, s->last_question,
                             s->client != NULL ? s->client : "", changes);
        if (now_ms >= next_ms) next_ms = now_ms + ASK_AGAIN_MS;
        if (!settings_exchange(s, ANSWER_POLL_MS))
            return error_set(error, LOOM_E_STATE, "this node is shutting down");
    }
    return check_majority(s, error);
}
