/* This file negotiates the peer protocol version and the epoch of each command plugin among the
 * nodes. An epoch is a version of a plugin's set of commands (core/command/epoch.h). Each hello
 * message contains this list of plugins:
 *
 *   u8 n | n x (name | u8 oldest epoch | u8 newest epoch | u8 active epoch | u8 has stored data |
 *               for each supported epoch: u32 digest of the command definitions and types)
 *
 * A plugin's epoch becomes active once every member has reported that it supports it. It is then
 * recorded in the file `cluster`. Before that, a member may lack the plugin. Afterwards, a node
 * that lacks it is refused if the plugin has stored data. Any other plugin can be removed node by
 * node, because logs hold only the effects of its commands, and a leader that lacks a forwarded
 * command replies with an error.
 *
 * Bundled plugins have no epochs of their own. Any leader may store a value of a bundled type, so
 * two nodes connect only if they omit the same types. A type that only the newer of two releases
 * has is in neither list of the older node, and does not prevent a rolling upgrade. */
#include "plugins/internal/cluster/membership/membership.h"

#include <stdio.h>

#include "core/plugin/bundled.h"
#include "plugins/internal/cluster/transport/fields.h"

#define NAMES_BYTES (BUNDLED_MAX * OPTION_KEY_MAX)

static void put_type_plugins(struct pack *p, uint8_t tag, bool are_omitted)
{
    char names[NAMES_BYTES] = "";
    size_t n = 0;

    BUNDLED_EACH (entry)
        if (entry->type != NULL && bundled_is_left_out(entry) == are_omitted)
            n += (size_t)snprintf(names + n, sizeof names - n, "%s,", entry->name);
    field_put_text(p, tag, names);
}

void agreement_offer_types(struct pack *p)
{
    put_type_plugins(p, HELLO_FIELD_TYPE_PLUGINS, false);
    put_type_plugins(p, HELLO_FIELD_OMITTED_TYPE_PLUGINS, true);
}

int agreement_check_types(const char *peer_name, struct loom_slice fields, struct error *error)
{
    char loaded[NAMES_BYTES], omitted[NAMES_BYTES];

    if (!field_text(fields, HELLO_FIELD_TYPE_PLUGINS, loaded, sizeof loaded) ||
        !field_text(fields, HELLO_FIELD_OMITTED_TYPE_PLUGINS, omitted, sizeof omitted))
        return error_set(error, LOOM_E_INVALID,
                         "invalid hello message: the type list from peer '%s' is malformed",
                         peer_name);
    BUNDLED_EACH (entry) {
        bool is_omitted = bundled_is_left_out(entry);

        if (option_lists_word(is_omitted ? loaded : omitted, entry->name))
            return error_set(error, LOOM_E_INVALID,
                             "data type mismatch: the bundled plugin %s is %s on peer '%s', but "
                             "not on this node. List it in [plugins] disable or [plugins] commands "
                             "on all nodes or on none",
                             entry->name, is_omitted ? "loaded" : "disabled or replaced",
                             peer_name);
    }
    return 0;
}

void agreement_offer(const struct cluster *c, struct pack *p)
{
    struct epochs active = epochs_load(&c->wal_node->epochs);
    const struct epoch_set *set;
    uint32_t end = EPOCH_OWN_SET + 1;

    while (epoch_set_at(end) != NULL) end++;
    pack_u8(p, (uint8_t)(end - 1));
    for (uint32_t i = EPOCH_OWN_SET + 1; (set = epoch_set_at(i)) != NULL; i++) {
        pack_text(p, set->name);
        pack_u8(p, set->oldest);
        pack_u8(p, set->newest);
        pack_u8(p, active.of[i]);
        pack_u8(p, set->has_stored_data);
        for (uint32_t epoch = set->oldest; epoch <= set->newest; epoch++)
            pack_u32(p, set->digests[epoch - set->oldest]);
    }
}

static bool unpack_set(struct unpack *u, char name[EPOCH_NAME_BYTES], struct epoch_set *ret,
                       uint8_t *ret_active)
{
    unpack_text(u, name, EPOCH_NAME_BYTES);
    ret->name = name;
    ret->oldest = unpack_u8(u);
    ret->newest = unpack_u8(u);
    *ret_active = unpack_u8(u);
    ret->has_stored_data = unpack_u8(u) != 0;
    if (ret->oldest == 0 || ret->newest < ret->oldest ||
        (uint32_t)(ret->newest - ret->oldest) >= EPOCH_SPAN_MAX)
        return false;
    for (uint32_t i = 0; i <= (uint32_t)(ret->newest - ret->oldest); i++)
        ret->digests[i] = unpack_u32(u);
    return !u->bad;
}

void agreement_skip(struct unpack *u)
{
    struct epoch_set set;
    char name[EPOCH_NAME_BYTES];
    uint8_t active;

    for (uint32_t n = unpack_u8(u); n > 0 && !u->bad; n--)
        if (!unpack_set(u, name, &set, &active)) u->bad = true;
}

/* check_set() checks that the two nodes have compatible versions of a plugin. `active` is the
 * higher of the active epochs that they report. */
static int check_set(const char *peer_name, const struct epoch_set *local,
                     const struct epoch_set *remote, uint8_t active, struct error *error)
{
    uint8_t least = local->oldest > remote->oldest ? local->oldest : remote->oldest;
    uint8_t newest = local->newest < remote->newest ? local->newest : remote->newest;

    if (least > newest || (active != 0 && (active < least || active > newest)))
        return error_set(error, LOOM_E_INVALID,
                         "incompatible command plugin: peer '%s' supports epochs %u to %u of "
                         "plugin %s, this node supports %u to %u, and epoch %u is active. Upgrade "
                         "the plugin one release at a time",
                         peer_name, remote->oldest, remote->newest, local->name, local->oldest,
                         local->newest, active);
    for (uint32_t epoch = least; epoch <= newest; epoch++)
        if (local->digests[epoch - local->oldest] != remote->digests[epoch - remote->oldest])
            return error_set(
                error, LOOM_E_INVALID,
                "command plugin mismatch: peer '%s' defines different commands or types in epoch "
                "%u of plugin %s. A build that changes them must declare a new epoch, and "
                "all nodes need the plugin of the same vendor",
                peer_name, epoch, local->name);
    return 0;
}

int agreement_receive(const struct cluster *c, const char *peer_name, struct loom_slice offer,
                      struct peer_epochs *ret, struct error *error)
{
    struct epochs active = epochs_load(&c->wal_node->epochs);
    struct unpack u = unpack_of(offer);
    struct epoch_set remote;
    char name[EPOCH_NAME_BYTES];
    uint8_t remote_active;

    *ret = (struct peer_epochs){0};
    for (uint32_t n = unpack_u8(&u); n > 0; n--) {
        if (!unpack_set(&u, name, &remote, &remote_active))
            return error_set(error, LOOM_E_INVALID,
                             "invalid hello message: the plugin list from peer '%s' is malformed",
                             peer_name);
        int i = epoch_set_find(slice_of(name, strlen(name)));

        if (i < 0 && remote_active != 0 && remote.has_stored_data)
            return error_set(error, LOOM_E_INVALID,
                             "missing command plugin: the cluster of peer '%s' uses plugin %s, "
                             "which this node has not loaded. Add it to [plugins] commands. To "
                             "remove a data type or a language, stop all nodes",
                             peer_name, name);
        if (i < 0) continue;
        if (check_set(peer_name, epoch_set_at((uint32_t)i), &remote,
                      remote_active > active.of[i] ? remote_active : active.of[i], error) != 0)
            return LOOM_E_INVALID;
        ret->newest.of[i] = remote.newest;
        ret->in_force.of[i] = remote_active;
    }
    return agreement_check(c, peer_name, ret, error);
}

int agreement_check(const struct cluster *c, const char *peer_name, const struct peer_epochs *peer,
                    struct error *error)
{
    struct epochs active = epochs_load(&c->wal_node->epochs);

    for (uint32_t i = EPOCH_OWN_SET + 1; epoch_set_at(i) != NULL; i++)
        if (peer->newest.of[i] < active.of[i] &&
            (peer->newest.of[i] != 0 || epoch_set_at(i)->has_stored_data))
            return error_set(
                error, LOOM_E_INVALID,
                "missing command plugin on peer: '%s' lacks epoch %u of plugin %s, which the "
                "cluster uses. Add the plugin to [plugins] commands on that node",
                peer_name, active.of[i], epoch_set_at(i)->name);
    return 0;
}

static void lower_epochs(struct agreement *a, uint32_t protocol, const struct epochs *epochs)
{
    if (protocol < a->protocol) a->protocol = protocol;
    for (uint32_t i = 0; i < EPOCH_SETS_MAX; i++)
        if (epochs->of[i] < a->epochs.of[i]) a->epochs.of[i] = epochs->of[i];
}

static void raise_epochs(struct agreement *a, uint32_t protocol, const struct epochs *epochs)
{
    if (protocol > a->protocol) a->protocol = protocol;
    for (uint32_t i = 0; i < EPOCH_SETS_MAX; i++)
        if (epochs->of[i] > a->epochs.of[i]) a->epochs.of[i] = epochs->of[i];
}

/* lower_to_member() limits *a to the versions that member `id` supports. A disconnected member
 * could return with any release, so the oldest protocol is assumed for it. */
static void lower_to_member(struct cluster *c, uint64_t id, struct agreement *a)
{
    const struct peer *peer = peer_of_id(c, id);

    if (id == c->wal_node->self) return;
    if (peer_is_linked(peer) && peer->members_epoch <= c->members->epoch)
        lower_epochs(a, peer->version, &peer->epochs.newest);
    else lower_epochs(a, PROTOCOL_OLDEST, &(struct epochs){{0}});
}

struct agreement agreement_now(struct cluster *c, const uint8_t id[16])
{
    struct agreement a = {protocol_newest(), *epochs_newest()};
    struct epochs active = epochs_load(&c->wal_node->epochs);

    pthread_mutex_lock(&c->lock);
    if (c->members->epoch == 0) lower_to_member(c, 0, &a); /* The members are not known yet. */
    for (uint32_t i = 0; i < c->members->n; i++) lower_to_member(c, c->members->all[i].id, &a);
    pthread_mutex_unlock(&c->lock);
    raise_epochs(&a, LOAD_RELAXED(c->transport->protocol), &active);
    for (uint32_t i = 0; i < c->transport->n_peers; i++) {
        const struct peer *peer = &c->transport->peers[i];

        if (peer_is_linked(peer) && memcmp(peer->cluster_id, id, 16) == 0)
            raise_epochs(&a, peer->protocol, &peer->epochs.in_force);
    }
    a.epochs.of[EPOCH_OWN_SET] = PROTOCOL_EPOCH(a.protocol);
    return a;
}

uint32_t agreement_of_voters(struct cluster *c)
{
    uint32_t protocol = protocol_newest();

    for (const struct peer *peer = c->transport->peers;
         peer < c->transport->peers + c->transport->n_peers; peer++)
        if (peer_is_linked(peer) && peer->version < protocol) protocol = peer->version;
    return protocol;
}

uint32_t agreement_of_peers(struct cluster *c, const uint8_t id[16])
{
    uint32_t protocol = LOAD_RELAXED(c->transport->protocol);

    for (const struct peer *peer = c->transport->peers;
         peer < c->transport->peers + c->transport->n_peers; peer++)
        if (peer_is_linked(peer) && memcmp(peer->cluster_id, id, 16) == 0 &&
            peer->protocol > protocol)
            protocol = peer->protocol;
    return protocol;
}
