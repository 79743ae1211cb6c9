/* This file negotiates the peer protocol version and the epoch of each command plugin among the
 * nodes. An epoch is a version of a plugin's set of commands (core/command/epoch.h). Each hello
 * message ends with this list of plugins:
 *
 *   u8 n | n x (name | u8 oldest epoch | u8 newest epoch | u8 active epoch | u32 CRC of options |
 *               for each supported epoch: u32 digest of the command definitions and types)
 *
 * A plugin's epoch becomes active once every member has reported that it supports it. It is then
 * recorded in the file `cluster`. Before that, a member may lack the plugin. Afterwards, a node
 * that lacks it is refused. */
#include "plugins/wal/replica/membership/membership.h"

void agreement_offer(const struct cluster *c, struct pack *p)
{
    struct epochs in_force = epochs_load(&c->replica->epochs);
    const struct epoch_set *set;
    uint32_t end = EPOCH_OWN_SET + 1;

    while (epoch_set_at(end) != NULL) end++;
    pack_u8(p, (uint8_t)(end - 1));
    for (uint32_t i = EPOCH_OWN_SET + 1; (set = epoch_set_at(i)) != NULL; i++) {
        pack_text(p, set->name);
        pack_u8(p, set->least);
        pack_u8(p, set->newest);
        pack_u8(p, in_force.of[i]);
        pack_u32(p, set->options_digest);
        for (uint32_t epoch = set->least; epoch <= set->newest; epoch++)
            pack_u32(p, set->digests[epoch - set->least]);
    }
}

static bool unpack_set(struct unpack *u, char name[EPOCH_NAME_BYTES], struct epoch_set *ret,
                       uint8_t *ret_in_force)
{
    unpack_text(u, name, EPOCH_NAME_BYTES);
    ret->name = name;
    ret->least = unpack_u8(u);
    ret->newest = unpack_u8(u);
    *ret_in_force = unpack_u8(u);
    ret->options_digest = unpack_u32(u);
    if (ret->least == 0 || ret->newest < ret->least ||
        (uint32_t)(ret->newest - ret->least) >= EPOCH_SPAN_MAX)
        return false;
    for (uint32_t i = 0; i <= (uint32_t)(ret->newest - ret->least); i++)
        ret->digests[i] = unpack_u32(u);
    return !u->bad;
}

/* check_set() checks that the two nodes have compatible versions of a plugin. `active` is the
 * higher of the active epochs that they report. */
static int check_set(const char *who, const struct epoch_set *ours, const struct epoch_set *theirs,
                     uint8_t in_force, struct error *error)
{
    uint8_t least = ours->least > theirs->least ? ours->least : theirs->least;
    uint8_t newest = ours->newest < theirs->newest ? ours->newest : theirs->newest;

    if (least > newest || (in_force != 0 && (in_force < least || in_force > newest)))
        return error_set(error, LOOM_E_INVALID,
                         "'%s' knows epochs %u to %u of the command plugin %s, this node %u to %u, "
                         "and %u is in force: update it one release at a time",
                         who, theirs->least, theirs->newest, ours->name, ours->least, ours->newest,
                         in_force);
    for (uint32_t epoch = least; epoch <= newest; epoch++)
        if (ours->digests[epoch - ours->least] != theirs->digests[epoch - theirs->least])
            return error_set(error, LOOM_E_INVALID,
                             "'%s' has other commands or types than this node in epoch %u of the "
                             "command plugin %s: a build that changes them needs a new epoch",
                             who, epoch, ours->name);
    if (ours->options_digest != theirs->options_digest)
        return error_set(error, LOOM_E_INVALID,
                         "'%s' has other values in [command.%s] than this node: those that "
                         "loomcache --describe calls cluster-wide must be the same on all nodes",
                         who, ours->name);
    return 0;
}

int agreement_meet(const struct cluster *c, const char *who, struct slice offer,
                   struct peer_epochs *ret, struct error *error)
{
    struct epochs in_force = epochs_load(&c->replica->epochs);
    struct unpack u = unpack_of(offer);
    struct epoch_set theirs;
    char name[EPOCH_NAME_BYTES];
    uint8_t said;

    *ret = (struct peer_epochs){0};
    for (uint32_t n = offer.bytes > 0 ? unpack_u8(&u) : 0; n > 0; n--) {
        if (!unpack_set(&u, name, &theirs, &said))
            return error_set(error, LOOM_E_INVALID, "the plugins in the hello of '%s' are damaged",
                             who);
        int i = epoch_set_find(slice_of(name, strlen(name)));

        if (i < 0 && said != 0)
            return error_set(error, LOOM_E_INVALID,
                             "the cluster of '%s' uses the command plugin %s, which this node "
                             "lacks: add it to [plugins] commands",
                             who, name);
        if (i < 0) continue;
        if (check_set(who, epoch_set_at((uint32_t)i), &theirs,
                      said > in_force.of[i] ? said : in_force.of[i], error) != 0)
            return LOOM_E_INVALID;
        ret->newest.of[i] = theirs.newest;
        ret->in_force.of[i] = said;
    }
    return agreement_check(c, who, ret, error);
}

int agreement_check(const struct cluster *c, const char *who, const struct peer_epochs *peer,
                    struct error *error)
{
    struct epochs in_force = epochs_load(&c->replica->epochs);

    for (uint32_t i = EPOCH_OWN_SET + 1; epoch_set_at(i) != NULL; i++)
        if (peer->newest.of[i] < in_force.of[i])
            return error_set(error, LOOM_E_INVALID,
                             "'%s' lacks epoch %u of the command plugin %s, which the cluster "
                             "uses: add it to [plugins] commands there",
                             who, in_force.of[i], epoch_set_at(i)->name);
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
 * could return with any release, so the oldest protocol is assumed for it. The exception is a
 * cluster that a bootstrap node is still forming: every release with that procedure supports
 * PROTOCOL_5. */
static void lower_to_member(struct cluster *c, uint64_t id, struct agreement *a)
{
    const struct peer *peer = peer_of_id(c, id);

    if (id == c->replica->self) return;
    if (peer_is_linked(peer) && peer->members_epoch <= c->members->epoch)
        lower_epochs(a, peer->version, &peer->epochs.newest);
    else if (bootstrap_state(c) != BOOTSTRAP_FORMED &&
             members_state(c->members, founder_of(c->id)) != MEMBER_UNKNOWN)
        lower_epochs(a, PROTOCOL_5, &(struct epochs){{0}});
    else lower_epochs(a, PROTOCOL_OLDEST, &(struct epochs){{0}});
}

struct agreement agreement_now(struct cluster *c, const uint8_t id[16])
{
    struct agreement a = {PROTOCOL_NEWEST, *epochs_newest()};
    struct epochs in_force = epochs_load(&c->replica->epochs);

    pthread_mutex_lock(&c->lock);
    if (c->members->epoch == 0) lower_to_member(c, 0, &a); /* The members are not known yet. */
    for (uint32_t i = 0; i < c->members->n; i++) lower_to_member(c, c->members->all[i].id, &a);
    pthread_mutex_unlock(&c->lock);
    raise_epochs(&a, METRIC_READ(c->protocol), &in_force);
    for (uint32_t i = 0; i < c->n_peers; i++) {
        const struct peer *peer = &c->peers[i];

        if (peer_is_linked(peer) && memcmp(peer->cluster_id, id, 16) == 0)
            raise_epochs(&a, peer->protocol, &peer->epochs.in_force);
    }
    a.epochs.of[EPOCH_OWN_SET] = (uint8_t)(a.protocol - 1);
    return a;
}
