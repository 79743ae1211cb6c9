/* This file implements the handshake on a connection between two nodes. The handshake identifies
 * the peer, checks that it is compatible, and decides which of two duplicate connections is kept.
 *
 *   LINK_HELLO  "LOOM" | u16 version | u16 oldest | u16 flags | u64 id | uuid[16] |
 *               cluster id[16] | u8 formed | u16 groups | u16 peer port |
 *               u16 client port | u32 election_ms | u32 heartbeat_ms | nonce[16] | name | host |
 *               u8 n | n x u64 id of a connected peer | command plugins (agreement.c) |
 *               u16 bytes | tagged fields (fields.h)
 *   flags:      1 the node has a secret, 2 it uses lease reads, 4 its data directory is empty,
 *               8 it has learned that it was removed from its cluster
 *
 * `version` and `oldest` are the newest and oldest protocol versions that the sender accepts. Two
 * nodes use the newest version that both support, which allows rolling upgrades. The fields before
 * `flags` never change, and later versions add fields only at the end.
 *
 * If cluster.secret is set, both sides then authenticate by challenge and response, following ISO
 * 9798-4. The response, called the proof, is an HMAC-SHA-256 keyed with the secret over the
 * sender's id, the receiver's id and the nonce of the receiver's hello. Each nonce is accepted
 * once, so a captured proof cannot be replayed. No other message is sent or accepted before
 * authentication. The node that opened the connection sends its proof first
 * (cluster_validate_hello()). Otherwise an attacker could make one node answer the nonce of
 * another.
 *
 * A node with cluster.second_secret sends two proofs in one message, and one valid proof suffices.
 * When a reload changes its secrets, a node sends new proofs over its connections, and checks the
 * stored proofs of each peer again. A connection therefore lasts exactly as long as the two nodes
 * have a secret in common.
 *
 * Without TLS, later messages are neither encrypted nor authenticated. The secret keeps out
 * unauthorized nodes, but not an attacker on the network path. */
#include "plugins/internal/cluster/membership/membership.h"

#include <inttypes.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>

#include "plugins/internal/cluster/transport/fields.h"

#define MAGIC "LOOM"
#define FLAG_SECRET 1u
#define FLAG_LEASE 2u
#define FLAG_EMPTY 4u
#define FLAG_REMOVED 8u
#define PROOF_LABEL "loomcache peer 1"
/* A connection of this age cannot be one of two that were opened simultaneously. */
#define SETTLED_MS 3000u
#define YOUNG_MS 1000u

struct hello {
    uint16_t version, flags; /* `version` is the negotiated protocol version. */
    uint64_t id;
    uint8_t uuid[16], cluster_id[16], nonce[16];
    uint8_t bootstrap;
    uint16_t n_groups, peer_port, client_port;
    uint32_t election_ms, heartbeat_ms;
    char name[CLUSTER_NAME_BYTES], host[CLUSTER_HOST_BYTES];
    uint16_t protocol; /* Protocol version that is active in the sender's cluster. */
    struct peer_epochs epochs;
    struct loom_slice plugins; /* The plugin list, borrowed from the payload. */
    struct loom_slice fields;  /* The tagged fields, borrowed from the payload. */
    struct node_labels labels;
    bool has_us; /* True if the sender reports that it is already connected to this node. */
};

/* ---- sending the hello ----------------------------------------------------------------------- */

static void remember_nonce(struct cluster *c, const uint8_t nonce[16])
{
    memcpy(c->membership->nonces[c->membership->next_nonce++ %
                                 (sizeof c->membership->nonces / sizeof c->membership->nonces[0])],
           nonce, 16);
}

static void pack_hello_fields(const struct cluster *c, struct pack *p)
{
    field_put_number(p, HELLO_FIELD_UNSHARDED, store_unsharded(c->wal_node->store));
    field_put_number(p, HELLO_FIELD_PARTITIONS, c->wal_node->map.n_groups_max);
    field_put_text(p, HELLO_FIELD_ZONE, c->settings.labels.zone);
    field_put_text(p, HELLO_FIELD_MACHINE, c->settings.labels.machine);
    field_put_number(p, HELLO_FIELD_READER, c->settings.labels.is_reader);
    if (c->settings.sentinel_port != 0)
        field_put_number(p, HELLO_FIELD_SENTINEL_PORT, c->settings.sentinel_port);
    agreement_offer_types(p);
    if (cluster_is_cache(c)) field_put_number(p, HELLO_FIELD_MODE, c->settings.cache_lease_ms);
}

size_t cluster_hello(struct cluster *c, const uint8_t nonce[16], char *at, size_t capacity)
{
    const struct cluster_settings *s = &c->settings;
    const struct wal_node *w = c->wal_node;
    uint32_t flags = (c->membership->has_secret ? FLAG_SECRET : 0) | (s->lease ? FLAG_LEASE : 0) |
                     (LOAD_RELAXED(c->membership->pristine) ? FLAG_EMPTY : 0) |
                     (cluster_is_removed(c) ? FLAG_REMOVED : 0);
    struct pack p = pack_into(at, capacity);

    remember_nonce(c, nonce);
    pack_bytes(&p, MAGIC, 4);
    pack_u16(&p, protocol_newest());
    pack_u16(&p, (uint16_t)LOAD_RELAXED(c->transport->protocol));
    pack_u16(&p, (uint16_t)flags);
    pack_u64(&p, w->self);
    pack_bytes(&p, w->uuid, 16);
    pack_bytes(&p, c->id, 16);
    pack_u8(&p, (uint8_t)bootstrap_state(c));
    pack_u16(&p, (uint16_t)w->map.n_initial);
    pack_u16(&p, s->peer_port);
    pack_u16(&p, s->client_port);
    pack_u32(&p, s->election_ms);
    pack_u32(&p, s->heartbeat_ms);
    pack_bytes(&p, nonce, 16);
    pack_text(&p, w->node_id);
    pack_text(&p, s->host);
    uint8_t n_connected = 0;

    for (uint32_t i = 0; i < c->transport->n_peers; i++)
        n_connected += c->transport->peers[i].link != PEER_DOWN;
    pack_u8(&p, n_connected);
    for (uint32_t i = 0; i < c->transport->n_peers; i++)
        if (c->transport->peers[i].link != PEER_DOWN) pack_u64(&p, c->transport->peers[i].id);
    agreement_offer(c, &p);
    pack_u16(&p, 0);
    char *fields = p.at;

    pack_hello_fields(c, &p);
    if (!p.full) le_put(fields - 2, (uint64_t)(p.at - fields), 2);
    return packed(&p).len;
}

/* ---- checking the peer's hello --------------------------------------------------------------- */

static int hello_parse(const struct cluster *c, struct loom_slice payload, struct hello *ret,
                       struct error *error)
{
    struct unpack u = unpack_of(payload);
    uint16_t newest, oldest;
    char magic[4];

    *ret = (struct hello){0};
    unpack_bytes(&u, magic, 4);
    newest = unpack_u16(&u);
    oldest = unpack_u16(&u);
    if (u.bad || memcmp(magic, MAGIC, 4) != 0)
        return error_set(error, LOOM_E_INVALID,
                         "invalid hello message: the remote side is not a LoomCache node");
    ret->version = newest < protocol_newest() ? newest : protocol_newest();
    if (ret->version < LOAD_RELAXED(c->transport->protocol) || ret->version < oldest)
        return error_set(error, LOOM_E_INVALID,
                         "unsupported version of the peer protocol: the peer supports versions "
                         "%u to %u, and this node supports %u to %u. Upgrade one release at a "
                         "time",
                         oldest, newest, LOAD_RELAXED(c->transport->protocol), protocol_newest());
    ret->protocol = oldest;
    ret->flags = unpack_u16(&u);
    ret->id = unpack_u64(&u);
    unpack_bytes(&u, ret->uuid, 16);
    unpack_bytes(&u, ret->cluster_id, 16);
    ret->bootstrap = unpack_u8(&u);
    ret->n_groups = unpack_u16(&u);
    ret->peer_port = unpack_u16(&u);
    ret->client_port = unpack_u16(&u);
    ret->election_ms = unpack_u32(&u);
    ret->heartbeat_ms = unpack_u32(&u);
    unpack_bytes(&u, ret->nonce, 16);
    unpack_text(&u, ret->name, sizeof ret->name);
    unpack_text(&u, ret->host, sizeof ret->host);
    for (uint32_t n = unpack_u8(&u); n > 0 && !u.bad; n--)
        if (unpack_u64(&u) == c->wal_node->self) ret->has_us = true;
    /* Like the membership table, accept only ASCII in the host. */
    for (const char *at = ret->host; *at != '\0'; at++) u.bad |= *at & 0x80;
    ret->plugins = unpack_rest(&u);
    if (ret->plugins.len == 0) u.bad = true;
    agreement_skip(&u);
    ret->fields = unpack_slice(&u, unpack_u16(&u));
    u.bad |= !field_text(ret->fields, HELLO_FIELD_ZONE, ret->labels.zone, MEMBERS_LABEL_BYTES);
    u.bad |=
        !field_text(ret->fields, HELLO_FIELD_MACHINE, ret->labels.machine, MEMBERS_LABEL_BYTES);
    ret->labels.is_reader = field_number(ret->fields, HELLO_FIELD_READER, 0) == 1;
    bool has_identity =
        ret->id != 0 && ret->name[0] != '\0' && ret->host[0] != '\0' && ret->peer_port != 0;

    if (!u.bad && has_identity && ret->bootstrap <= BOOTSTRAP_FORMED)
        return 0; /* Trailing bytes are allowed, because later versions add fields at the end. */
    return error_set(error, LOOM_E_INVALID, "invalid hello message: it is malformed (%zu bytes)",
                     payload.len);
}

int cluster_hello_name(const struct cluster *c, struct loom_slice payload,
                       char ret[CLUSTER_NAME_BYTES], bool *ret_is_own, struct error *error)
{
    struct hello h;
    int rc = hello_parse(c, payload, &h, error);

    if (rc != 0) return rc;
    memcpy(ret, h.name, CLUSTER_NAME_BYTES);
    *ret_is_own = strcmp(h.name, c->wal_node->node_id) == 0;
    return 0;
}

static uint16_t unsharded_of(const struct hello *h)
{
    return (uint16_t)field_number(h->fields, HELLO_FIELD_UNSHARDED, 0);
}

static int check_settings(const struct cluster *c, const struct hello *h, struct error *error)
{
    const struct cluster_settings *s = &c->settings;

    if (((h->flags & FLAG_SECRET) != 0) != c->membership->has_secret)
        return error_set(error, LOOM_E_INVALID,
                         "cluster.secret mismatch: peer '%s' has %s secret, but this node has %s. "
                         "The setting must be the same on all nodes",
                         h->name, c->membership->has_secret ? "no" : "a",
                         c->membership->has_secret ? "one" : "none");
    if (h->election_ms != s->election_ms && (s->lease || (h->flags & FLAG_LEASE)))
        return error_set(error, LOOM_E_INVALID,
                         "election timeout mismatch: peer '%s' uses %u ms, but this node uses %u "
                         "ms. With cluster.lease the timeout must be the same on all nodes",
                         h->name, h->election_ms, s->election_ms);
    return 0;
}

/* check_mode() also checks the settings on which the nodes of a cache cluster must agree. There the
 * id of a node is a hash of its name, so only the UUID reveals a second node with that name. */
static int check_mode(struct cluster *c, const struct hello *h, struct error *error)
{
    uint64_t lease_ms = field_number(h->fields, HELLO_FIELD_MODE, 0);
    const struct peer *peer = peer_of_id(c, h->id);

    if ((lease_ms != 0) != cluster_is_cache(c))
        return error_set(error, LOOM_E_INVALID,
                         "cluster.mode mismatch: peer '%s' has mode %s, but this node has mode %s. "
                         "The setting must be the same on all nodes",
                         h->name, lease_ms != 0 ? "cache" : "replicated",
                         lease_ms != 0 ? "replicated" : "cache");
    if (lease_ms == 0) return 0;
    if (lease_ms != c->settings.cache_lease_ms || h->n_groups != c->wal_node->map.n_initial)
        return error_set(error, LOOM_E_INVALID,
                         "cache settings mismatch: peer '%s' has cluster.cache_lease = %" PRIu64
                         "ms and storage.partitions = %u, but this node has %ums and %u. Both "
                         "must be the same on all nodes",
                         h->name, lease_ms, h->n_groups, c->settings.cache_lease_ms,
                         c->wal_node->map.n_initial);
    if (unsharded_of(h) != store_unsharded(c->wal_node->store))
        return error_set(error, LOOM_E_INVALID,
                         "cache settings mismatch: peer '%s' has other unsharded databases. Give "
                         "all nodes the same values of [database.N] sharded",
                         h->name);
    if (h->id == c->wal_node->self ? memcmp(h->uuid, c->wal_node->uuid, 16) != 0
                                   : peer_is_linked(peer) && memcmp(h->uuid, peer->uuid, 16) != 0)
        return error_set(error, LOOM_E_INVALID,
                         "duplicate node name '%s': a running node has the same name as the node "
                         "at %s:%u. Unless that node has just restarted, change its node.id",
                         h->name, h->host, h->peer_port);
    return 0;
}

/* check_name() checks the peer's id and name against the membership table. The caller holds
 * c->lock. */
static int check_name(struct cluster *c, const struct hello *h, struct error *error)
{
    const struct members_node *named = members_named(c->members, h->name);
    const struct peer *holder =
        named != NULL && named->id != h->id ? peer_of_id(c, named->id) : NULL;

    if (members_state(c->members, h->id) == MEMBER_REMOVED) {
        /* The node was down when it was removed. Accept it, so that it learns of its removal
         * (gossip.c, or join.c if it had not finished joining). */
        if (!(h->flags & FLAG_REMOVED)) return 0;
        return error_set(error, LOOM_E_INVALID,
                         "peer refused: '%s' (id %016" PRIx64
                         ") was removed from this cluster. Empty its data directory to let it join "
                         "as a new node",
                         h->name, h->id);
    }
    if (peer_is_linked(holder) && named->state != MEMBER_LEAVING)
        return error_set(error, LOOM_E_INVALID,
                         "duplicate node name '%s': it is used by the connected member %016" PRIx64
                         " at %s and by node %016" PRIx64
                         " at %s:%u. Change node.id on one of them",
                         h->name, named->id, named->peer, h->id, h->host, h->peer_port);
    return 0;
}

/* hello_check() parses a hello message into *h and returns 0 if the sender is acceptable as a
 * peer. */
static int hello_check(struct cluster *c, struct loom_slice payload, struct hello *h,
                       struct error *error)
{
    char local_id[ID_TEXT_BYTES], remote_id[ID_TEXT_BYTES];
    int rc = hello_parse(c, payload, h, error);

    if (rc == 0) rc = check_mode(c, h, error);
    if (rc != 0) return rc;
    if (h->id == c->wal_node->self)
        return error_set(error, LOOM_E_INVALID,
                         memcmp(h->uuid, c->wal_node->uuid, 16) == 0 &&
                                 strcmp(h->name, c->wal_node->node_id) == 0
                             ? CLUSTER_OWN_CONNECTION
                             : "duplicate node id: another node was started from a copy of this "
                               "node's data directory");
    if (cluster_is_removed(c)) return error_set(error, LOOM_E_INVALID, "%s", CLUSTER_REMOVED);
    if (strcmp(h->name, c->wal_node->node_id) == 0)
        return error_set(error, LOOM_E_INVALID,
                         "duplicate node name '%s': it is used by this node and by the node at "
                         "%s:%u. Change node.id on one of them",
                         h->name, h->host, h->peer_port);
    if (cluster_belongs(c) && h->bootstrap == BOOTSTRAP_FORMED &&
        memcmp(c->id, h->cluster_id, 16) != 0) {
        id_text(c->id, local_id);
        id_text(h->cluster_id, remote_id);
        return error_set(error, LOOM_E_INVALID,
                         "cluster id mismatch: peer '%s' is in cluster %s, but this node is in "
                         "cluster %s. Clusters cannot be merged. Empty the data directory of the "
                         "node that is in the wrong cluster",
                         h->name, remote_id, local_id);
    }
    rc = check_settings(c, h, error);
    if (rc == 0) rc = agreement_check_types(h->name, h->fields, error);
    if (rc == 0) rc = unsharded_check(c, h->name, unsharded_of(h), error);
    if (rc != 0) return rc;
    pthread_mutex_lock(&c->lock);
    rc = check_name(c, h, error);
    pthread_mutex_unlock(&c->lock);
    return rc != 0 ? rc : agreement_receive(c, h->name, h->plugins, &h->epochs, error);
}

int cluster_validate_hello(struct cluster *c, struct loom_slice payload, struct error *error)
{
    return hello_check(c, payload, &(struct hello){0}, error);
}

void cluster_target_answered(struct cluster *c, const struct cluster_target *target,
                             struct loom_slice payload)
{
    struct error ignored = {0};
    struct hello h;

    if (hello_parse(c, payload, &h, &ignored) != 0 || check_mode(c, &h, &ignored) != 0) return;
    pthread_mutex_lock(&c->lock);
    targets_set_answered(c, target, h.id);
    pthread_mutex_unlock(&c->lock);
}

/* ---- duplicate connections ------------------------------------------------------------------- */

/* new_link_wins() returns true if a new connection should replace the existing connection to the
 * peer. Both nodes must reach the same result from their local information, or both connections are
 * closed. */
static bool new_link_wins(const struct cluster *c, const struct peer *peer, const struct hello *h,
                          bool outbound, uint64_t now_ms)
{
    uint64_t age_ms = now_ms - peer->connected_ms;

    if (outbound == peer->outbound) {
        if (outbound) return false; /* This node reached the same peer at two addresses. */
        /* The peer connected again. Either the old connection is dead, or the peer has not yet
         * identified this node on it. */
        return !h->has_us && age_ms >= YOUNG_MS;
    }
    if (outbound == (c->wal_node->self < peer->id)) return !(h->has_us && age_ms >= SETTLED_MS);
    return !h->has_us && age_ms >= SETTLED_MS;
}

static void hello_record(struct cluster *c, struct peer *peer, const struct hello *h, bool outbound)
{
    pthread_mutex_lock(&c->lock);
    memcpy(peer->uuid, h->uuid, 16);
    snprintf(peer->name, sizeof peer->name, "%s", h->name);
    snprintf(peer->host, sizeof peer->host, "%s", h->host);
    peer->peer_port = h->peer_port;
    peer->client_port = h->client_port;
    peer->sentinel_port = (uint16_t)field_number(h->fields, HELLO_FIELD_SENTINEL_PORT, 0);
    peer->version = h->version;
    peer->protocol = h->protocol;
    peer->epochs = h->epochs;
    peer->bootstrap = h->bootstrap;
    memcpy(peer->cluster_id, h->cluster_id, 16);
    memcpy(peer->nonce, h->nonce, 16);
    peer->pristine = (h->flags & FLAG_EMPTY) != 0;
    peer->n_groups = h->n_groups;
    peer->n_groups_max = (uint32_t)field_number(h->fields, HELLO_FIELD_PARTITIONS, 0);
    peer->unsharded_dbs = unsharded_of(h);
    peer->labels = h->labels;
    STORE_RELAXED(peer->is_reader, h->labels.is_reader);
    peer->outbound = outbound;
    pthread_mutex_unlock(&c->lock);
}

enum cluster_hello_result cluster_accept_hello(struct cluster *c, struct loom_slice payload,
                                               bool outbound, uint64_t now_ms, uint32_t *ret_peer,
                                               struct error *error)
{
    struct hello h;
    struct peer *peer;

    if (hello_check(c, payload, &h, error) != 0) return CLUSTER_HELLO_REFUSED;
    peer = peer_find_or_add(c, h.id, now_ms);
    if (peer == NULL) {
        error_set(error, LOOM_E_LIMIT,
                  "peer limit exceeded: cannot accept '%s', the limit is %u nodes", h.name,
                  CLUSTER_NODES_MAX);
        return CLUSTER_HELLO_REFUSED;
    }
    *ret_peer = peer->index;
    if (peer->link != PEER_DOWN && !new_link_wins(c, peer, &h, outbound, now_ms))
        return CLUSTER_HELLO_DUPLICATE;
    hello_record(c, peer, &h, outbound);
    return CLUSTER_HELLO_ACCEPTED;
}

/* ---- the secret ------------------------------------------------------------------------------ */

/* compute_proof() computes the proof that node `from` sends to node `to`. It returns false if
 * OpenSSL is out of memory or lacks SHA-256, in which case no peer can authenticate. */
static bool compute_proof(const char *secret, uint64_t from, uint64_t to, const uint8_t nonce[16],
                          uint8_t ret[PROOF_BYTES])
{
    char text[sizeof PROOF_LABEL + 32];
    struct pack p = pack_into(text, sizeof text);

    pack_bytes(&p, PROOF_LABEL, sizeof PROOF_LABEL);
    pack_u64(&p, from);
    pack_u64(&p, to);
    pack_bytes(&p, nonce, 16);
    return HMAC(EVP_sha256(), secret, (int)strlen(secret), (const unsigned char *)text,
                packed(&p).len, ret, NULL) != NULL;
}

/* proofs_of() returns the proofs in a message, or no proofs if the message is malformed. */
static struct peer_proofs proofs_of(struct loom_slice message, const uint8_t nonce[16])
{
    struct peer_proofs proofs = {0};

    memcpy(proofs.nonce, nonce, 16);
    if (message.len % PROOF_BYTES == 1 && *message.data == BOOTSTRAP_MSG_PROOF &&
        message.len - 1 <= sizeof proofs.all) {
        memcpy(proofs.all, message.data + 1, message.len - 1);
        proofs.n = message.len / PROOF_BYTES;
    }
    return proofs;
}

/* proves_a_secret() returns true if node `from` has proven one of this node's secrets. */
static bool proves_a_secret(const struct cluster *c, uint64_t from,
                            const struct peer_proofs *proofs)
{
    uint8_t expected[PROOF_BYTES];
    bool is_proven = false;

    for (size_t i = 0; i < SECRETS_MAX && *c->membership->secrets[i] != '\0'; i++) {
        if (!compute_proof(c->membership->secrets[i], from, c->wal_node->self, proofs->nonce,
                           expected))
            continue;
        for (size_t k = 0; k < proofs->n; k++)
            is_proven |= bytes_equal_secret(slice_of(proofs->all[k], PROOF_BYTES),
                                            slice_of(expected, PROOF_BYTES));
    }
    return is_proven;
}

static int refuse_proofs(const char *name, struct error *error)
{
    return error_set(error, LOOM_E_INVALID,
                     "peer authentication failed: '%s' has a different cluster.secret", name);
}

void hello_prove(struct cluster *c, struct peer *peer)
{
    uint8_t proofs[1 + SECRETS_MAX * PROOF_BYTES] = {BOOTSTRAP_MSG_PROOF};
    struct loom_slice message = slice_of(proofs, 1);

    for (size_t i = 0; i < SECRETS_MAX && *c->membership->secrets[i] != '\0'; i++) {
        compute_proof(c->membership->secrets[i], c->wal_node->self, peer->id, peer->nonce,
                      proofs + message.len);
        message.len += PROOF_BYTES;
    }
    link_put(peer->out, LINK_BOOTSTRAP, LINK_CHANNEL_CONTROL, &message, 1);
}

int hello_receive_proof(struct cluster *c, struct peer *peer, struct loom_slice message,
                        uint64_t now_ms, struct error *error)
{
    static const uint8_t spent[16];

    if (!c->membership->has_secret) return 0;
    if (peer_is_linked(peer)) {
        peer->proofs = proofs_of(message, peer->proofs.nonce);
        return proves_a_secret(c, peer->id, &peer->proofs) ? 0 : refuse_proofs(peer->name, error);
    }
    for (size_t i = 0; i < sizeof c->membership->nonces / sizeof c->membership->nonces[0]; i++) {
        peer->proofs = proofs_of(message, c->membership->nonces[i]);
        if (memcmp(c->membership->nonces[i], spent, 16) == 0 ||
            !proves_a_secret(c, peer->id, &peer->proofs))
            continue;
        memset(c->membership->nonces[i], 0, 16);
        hello_accept(c, peer, now_ms);
        return 0;
    }
    return refuse_proofs(peer->name, error);
}

bool cluster_set_secrets(struct cluster *c, const char *secret, const char *second)
{
    if (c->membership->has_secret != (*secret != '\0')) return false;
    pthread_mutex_lock(&c->lock);
    snprintf(c->membership->new_secrets[0], SECRET_BYTES, "%s", secret);
    snprintf(c->membership->new_secrets[1], SECRET_BYTES, "%s", second);
    STORE_RELAXED(c->membership->has_new_secrets, true);
    pthread_mutex_unlock(&c->lock);
    return true;
}

bool cluster_take_secrets(struct cluster *c)
{
    if (!LOAD_RELAXED(c->membership->has_new_secrets)) return false;
    pthread_mutex_lock(&c->lock);
    memcpy(c->membership->secrets, c->membership->new_secrets, sizeof c->membership->secrets);
    STORE_RELAXED(c->membership->has_new_secrets, false);
    pthread_mutex_unlock(&c->lock);
    return true;
}

int cluster_review_proof(struct cluster *c, uint32_t index, struct error *error)
{
    struct peer *peer = &c->transport->peers[index];

    if (peer_is_linked(peer) && !proves_a_secret(c, peer->id, &peer->proofs))
        return refuse_proofs(peer->name, error);
    hello_prove(c, peer);
    cluster_wake(c);
    return 0;
}

int cluster_validate_proof(struct cluster *c, struct loom_slice hello, const uint8_t nonce[16],
                           uint8_t kind, struct loom_slice payload, struct error *error)
{
    const struct peer_proofs proofs = proofs_of(payload, nonce);
    struct hello h;

    if (hello_parse(c, hello, &h, error) != 0) return LOOM_E_INVALID;
    if (kind != LINK_BOOTSTRAP)
        return error_set(
            error, LOOM_E_INVALID,
            "peer authentication failed: '%s' sent another message before proving cluster.secret",
            h.name);
    if (!proves_a_secret(c, h.id, &proofs)) return refuse_proofs(h.name, error);
    /* Hello messages to many unauthenticated connections may have evicted the nonce from the
     * table. */
    for (size_t i = 0; i < sizeof c->membership->nonces / sizeof c->membership->nonces[0]; i++)
        if (memcmp(c->membership->nonces[i], nonce, 16) == 0) return 0;
    remember_nonce(c, nonce);
    return 0;
}

void hello_accept(struct cluster *c, struct peer *peer, uint64_t now_ms)
{
    pthread_mutex_lock(&c->lock);
    peer->linked_ms = now_ms;
    peer->members_epoch = peer->members_sent_ms = 0;
    STORE_RELAXED(peer->removed, members_state(c->members, peer->id) == MEMBER_REMOVED);
    STORE_RELAXED(peer->stopping, false);
    peer->detector = (struct detector){0};
    detector_heartbeat(&peer->detector, now_ms);
    pthread_mutex_unlock(&c->lock);
    STORE_RELAXED(peer->suspected, false);
    peer->mismatched_dbs = peer->unsharded_dbs ^ store_unsharded(c->wal_node->store);
    peer_set_link(peer, PEER_LINKED);
    unsharded_update(c);
    LOG_INFO("cluster", "peer connected: %s (id %016" PRIx64 ") at %s:%u", peer->name, peer->id,
             peer->host, peer->peer_port);
    log_loss_remember(c, peer);
    if (c->membership->wal_examined) log_loss_send_state(c, peer);
    __atomic_store_n(&c->transport->gossip_soon, 1, __ATOMIC_RELEASE);
    cluster_wake(c);
}
