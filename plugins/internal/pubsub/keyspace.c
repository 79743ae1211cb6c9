/* This file implements keyspace notifications. */
#include "plugins/internal/pubsub/keyspace.h"

#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "plugins/common/pack.h"
#include "plugins/internal/common/peer_messages.h"
#include "plugins/internal/pubsub/backlog.h"
#include "plugins/internal/pubsub/broker.h"
#include "plugins/internal/sources/api.h"

#define CHANNEL_HEAD_BYTES 24u /* Space for the longest channel prefix, "__keyspace@15__:". */

enum { ON_KEYSPACE = 1 << 16, ON_KEYEVENT = 1 << 17 };
#define CLASSES_ALL (0xff | EVENT_EXPIRED | EVENT_EVICTED)

/* ---- the setting ----------------------------------------------------------------------------- */

/* The event class letters, in the order in which Redis prints them. */
static const struct {
    char letter;
    uint32_t flags;
} letters_of[] = {{'A', CLASSES_ALL},           {'g', LOOM_EVENT_GENERIC}, {'$', LOOM_EVENT_STRING},
                  {'l', LOOM_EVENT_LIST},       {'s', LOOM_EVENT_SET},     {'h', LOOM_EVENT_HASH},
                  {'z', LOOM_EVENT_SORTED_SET}, {'x', EVENT_EXPIRED},      {'e', EVENT_EVICTED},
                  {'t', LOOM_EVENT_STREAM},     {'d', LOOM_EVENT_MODULE},  {'n', EVENT_NEW},
                  {'K', ON_KEYSPACE},           {'E', ON_KEYEVENT},        {'m', EVENT_MISS}};
#define N_LETTERS (sizeof letters_of / sizeof *letters_of)

static uint32_t flags_parse(const char *letters)
{
    uint32_t flags = 0;

    for (size_t i = 0; i < N_LETTERS; i++)
        if (strchr(letters, letters_of[i].letter) != NULL) flags |= letters_of[i].flags;
    return flags;
}

/* flags_format() writes the letters for `flags` to `ret`, which must hold N_LETTERS + 1 bytes. */
static void flags_format(uint32_t flags, char *ret)
{
    for (size_t i = 0; i < N_LETTERS; i++) {
        if ((flags & letters_of[i].flags) != letters_of[i].flags) continue;
        *ret++ = letters_of[i].letter;
        flags &= ~letters_of[i].flags;
    }
    *ret = '\0';
}

static bool are_letters(const char *text) { return text[strspn(text, KEYSPACE_LETTERS)] == '\0'; }

int keyspace_verify(const struct option_value *value, struct error *error)
{
    if (are_letters(value->as.text)) return 0;
    return error_set(error, LOOM_E_CONFIG, "expected only letters from " KEYSPACE_LETTERS);
}

void keyspace_get(const struct config *config, const struct config_key *key, char *ret)
{
    (void)config;
    flags_format(flags_parse(key->text), ret);
}

int keyspace_set(const char *value, struct config_translation *ret, struct error *error)
{
    if (!are_letters(value))
        return error_set(error, LOOM_E_CONFIG,
                         "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.");
    flags_format(flags_parse(value), ret->text);
    return 0;
}

static void update_store_events(struct server *server)
{
    const struct keyspace *k = keyspace_of(server);
    uint32_t flags = LOAD_RELAXED(k->flags);

    if (LOAD_RELAXED(k->is_live))
        store_enable_events(server->store, flags & (ON_KEYSPACE | ON_KEYEVENT) ? flags : 0);
}

void keyspace_apply(struct server *server, const char *letters)
{
    STORE_RELAXED(keyspace_of(server)->flags, flags_parse(letters));
    update_store_events(server);
}

/* ---- events ---------------------------------------------------------------------------------- */

static void publish_on(struct broker *b, const char *kind, uint8_t db, struct loom_slice tail,
                       struct loom_slice text)
{
    char small[256], *at = small;

    if (tail.len > sizeof small - CHANNEL_HEAD_BYTES) {
        bool was_refusable = mem_set_refusable(false); /* No subscriber would notice the loss. */

        at = mem_alloc(MEM_BUFFER, CHANNEL_HEAD_BYTES + tail.len);
        mem_set_refusable(was_refusable);
    }
    if (at == NULL) {
        __atomic_fetch_add(&b->n_dropped, 1, __ATOMIC_RELAXED);
        return;
    }
    size_t n = (size_t)(stpcpy(at, kind) - at);

    if (db >= 10) at[n++] = '1';
    at[n++] = (char)('0' + db % 10);
    n = (size_t)(stpcpy(at + n, "__:") - at);
    memcpy(at + n, tail.data, tail.len);
    backlog_publish(b, TOPIC_CHANNEL, slice_of(at, n + tail.len), text);
    if (at != small) mem_free(MEM_BUFFER, at);
}

static void event_publish(struct server *server, uint8_t db, struct loom_slice name,
                          struct loom_slice key)
{
    struct broker *b = broker_of(server);
    uint32_t flags = LOAD_RELAXED(keyspace_of(server)->flags);

    if (LOAD_RELAXED(b->n_clients) == 0) return;
    if (flags & ON_KEYSPACE) publish_on(b, "__keyspace@", db, key, name);
    if (flags & ON_KEYEVENT) publish_on(b, "__keyevent@", db, name, key);
}

static const struct sources_api *sources_service; /* It is NULL if that plugin is disabled. */

static void on_event(void *arg, const struct key_event *event)
{
    struct server *server = arg;
    bool is_miss = event->event_class == EVENT_MISS;
    const struct loom_slice name = slice_of(event->name, strnlen(event->name, UINT8_MAX));
    const uint8_t head[] = {is_miss ? KEYSPACE_MISSED : KEYSPACE_APPLIED, event->db,
                            (uint8_t)name.len};
    const struct loom_slice parts[] = {slice_of(head, sizeof head), name, event->key};

    /* Only the node that replies to the client publishes a key miss, and it sends it to all
     * nodes. */
    if (is_miss && store_writer.replays) return;
    if (sources_service != NULL && sources_service->is_reserved(event->db)) return;
    event_publish(server, event->db, name, event->key);
    if (server->cluster == NULL) return;
    if (is_miss) server->broadcast->to_all(server->cluster, BROADCAST_EVENTS, parts, 3);
    else server->broadcast->relay(server->cluster, event->partition, BROADCAST_EVENTS, parts, 3);
}

static int keyspace_receive(void *arg, struct loom_slice payload)
{
    struct server *server = arg;
    struct unpack u = unpack_of(payload);
    uint8_t type = unpack_u8(&u);

    if (type == KEYSPACE_APPLIED || type == KEYSPACE_MISSED) {
        uint8_t db = unpack_u8(&u);
        const struct loom_slice name = unpack_slice(&u, unpack_u8(&u)), key = unpack_rest(&u);

        if (u.bad || db >= STORE_DBS || key.len > STORE_KEY_MAX) return LOOM_E_INVALID;
        event_publish(server, db, name, key);
    }
    return u.bad ? LOOM_E_INVALID : 0;
}

void keyspace_attach(struct server *server, const char *letters)
{
    struct observers *observers = store_observers(server->store);

    sources_service = service_find(SERVICE_SOURCES);
    observers->event = on_event;
    observers->event_arg = server;
    STORE_RELAXED(keyspace_of(server)->flags, flags_parse(letters));
    if (server->cluster != NULL)
        server->broadcast->listen(server->cluster, BROADCAST_EVENTS, keyspace_receive, server);
}

int keyspace_serve(struct server *server, struct error *error)
{
    (void)error;
    /* Take the lock, because CONFIG SET may run while the dataset is loading. */
    config_lock(server->config);
    STORE_RELAXED(keyspace_of(server)->is_live, true);
    update_store_events(server);
    config_unlock(server->config);
    return 0;
}
