/* This file keeps a copy of the shared metadata on every node, so that they outlive the keys. They
 * are the function libraries, the ACL users and the scripts of SCRIPT LOAD.
 *
 * The owner of group 0 executes the commands that change them, and publishes the result as a new
 * version. A node fetches that version when a heartbeat names it, and copies it into a group before
 * the group's next script. This LINK_GOSSIP message carries it:
 *
 *   METADATA  u64 version | for each item: u32 bytes | section (common/metadata.h) */
#include "core/base/blob.h"
#include "plugins/internal/cluster/cache/cache_private.h"

/* Each new script causes a copy of all shared ones, so only the most recent ones are shared. */
#define SCRIPTS_BYTES_MAX (1u << 20)

/* ---- commands -------------------------------------------------------------------------------- */

bool cache_is_metadata_write(const struct command *command)
{
    return (command->flags & COMMAND_SCRIPT) && (command->flags & COMMAND_WRITE) &&
           (strncmp(command->name, "function|", 9) == 0 ||
            strcmp(command->name, "loom.users|set") == 0);
}

bool cache_may_change_metadata(const struct command *command)
{
    return cache_is_metadata_write(command) ||
           ((command->flags & COMMAND_WRITE) && strncmp(command->name, "script|", 7) == 0);
}

/* ---- versions -------------------------------------------------------------------------------- */

/* The wait is limited, because the only node that has the version may be lost. */
void cache_await_metadata(struct cache_mode *cache, uint64_t version)
{
    struct cache_metadata *all = &cache->metadata;

    if (version <= LOAD_RELAXED(all->version) || version <= LOAD_ACQUIRE(all->awaited_version))
        return;
    pthread_mutex_lock(&all->lock);
    if (version > all->awaited_version) {
        STORE_RELAXED(all->awaited_until_ms, clock_boot_ms() + cache->lease_ms);
        STORE_RELEASE(all->awaited_version, version);
    }
    pthread_mutex_unlock(&all->lock);
}

void cache_compare_metadata(struct cache_mode *cache, uint64_t now_ms)
{
    struct cache_metadata *all = &cache->metadata;
    uint64_t own = LOAD_RELAXED(all->version), oldest = own, newest = own;

    if (!(cache->nodes[CACHE_SELF].flags & CACHE_ELIGIBLE)) {
        all->needed_version = UINT64_MAX;
        return;
    }
    for (uint32_t i = 0; i < CACHE_SELF; i++) {
        uint64_t version = cache->nodes[i].metadata_version;

        if (!cache_node_has(cache, i, 0, now_ms)) continue;
        if (version < oldest) oldest = version;
        if (version > newest) newest = version;
    }
    STORE_RELAXED(all->confirmed_version, oldest);
    /* Later versions do not raise the need, or frequent changes would keep this node outdated. */
    if (newest < all->needed_version) all->needed_version = newest;
    if (own < all->needed_version) return;
    all->needed_version = UINT64_MAX;
    __atomic_store_n(&all->current_until_ms, now_ms + cache->lease_ms / 2, __ATOMIC_RELEASE);
}

static struct blob *hold_encoded(struct cache_metadata *all, uint64_t *ret_version)
{
    pthread_mutex_lock(&all->lock);
    struct blob *encoded = all->encoded;

    if (encoded != NULL) blob_hold(encoded);
    *ret_version = all->version;
    pthread_mutex_unlock(&all->lock);
    return encoded;
}

/* ---- installing ------------------------------------------------------------------------------ */

static uint8_t kind_of_section(struct loom_slice section) { return (uint8_t)section.data[1]; }

/* add_sections() adds the users, or all other items. It skips a script that is known already. */
static int add_sections(struct metadata *to, struct blob *encoded, bool adds_users)
{
    if (encoded == NULL) return 0;
    struct unpack u = unpack_of(slice_of(blob_data(encoded), encoded->bytes));

    while (unpack_left(&u) > 0) {
        struct loom_slice section = unpack_slice(&u, unpack_u32(&u));

        if ((kind_of_section(section) == METADATA_USERS) != adds_users) continue;
        if (adds_users) metadata_apply(to, section, false);
        if (metadata_apply(to, section, true) == LOOM_E_NOMEM) return LOOM_E_NOMEM;
    }
    return 0;
}

/* has_same_libraries() returns true if a version differs only in its scripts or users. */
static bool has_same_libraries(const struct metadata *metadata, struct blob *encoded)
{
    const struct metadata_item *item = metadata->queues[METADATA_LIBRARY].oldest;

    if (encoded == NULL) return item == NULL;
    struct unpack u = unpack_of(slice_of(blob_data(encoded), encoded->bytes));

    while (unpack_left(&u) > 0) {
        struct loom_slice section = unpack_slice(&u, unpack_u32(&u));
        uint8_t kind = kind_of_section(section);

        if (kind != METADATA_LIBRARY && kind != METADATA_FUNCTION) continue;
        if (item == NULL || !slice_equal(section, metadata_section(item))) return false;
        item = item->newer;
    }
    return item == NULL;
}

bool cache_install_metadata(struct cache_mode *cache, uint32_t group, uint64_t unix_ms)
{
    struct cache_metadata *all = &cache->metadata;
    struct partition *p = store_partition(cache->wal_node->store, group);
    uint64_t version = LOAD_RELAXED(all->version);
    int rc = 0;

    if (version < LOAD_ACQUIRE(all->awaited_version) &&
        clock_boot_ms() < LOAD_RELAXED(all->awaited_until_ms))
        return false;
    if (version == LOAD_ACQUIRE(all->installed[group])) return true;
    partition_lock(p, unix_ms);
    struct blob *encoded = hold_encoded(all, &version);

    if (version != all->installed[group]) {
        if (!has_same_libraries(p->metadata, encoded)) metadata_clear_libraries(p->metadata);
        rc = add_sections(p->metadata, encoded, false);
        metadata_trim_scripts(p->metadata, metadata_max_bytes(p->store));
        if (rc == 0 && group == 0) rc = add_sections(p->metadata, encoded, true);
    }
    if (rc == 0) STORE_RELEASE(all->installed[group], version);
    partition_unlock(p);
    blob_drop(encoded);
    return rc == 0;
}

bool cache_copy_users(struct cluster *c, struct metadata *to)
{
    struct cache_metadata *all = &cache_of(c)->metadata;
    uint64_t version;

    if (clock_boot_ms() >= __atomic_load_n(&all->current_until_ms, __ATOMIC_ACQUIRE)) return false;
    struct blob *encoded = hold_encoded(all, &version);
    int rc = add_sections(to, encoded, true);

    blob_drop(encoded);
    return rc == 0;
}

/* ---- publishing ------------------------------------------------------------------------------ */

static bool is_shared_kind(uint8_t kind)
{
    return kind == METADATA_LOAD || kind == METADATA_LIBRARY || kind == METADATA_FUNCTION ||
           kind == METADATA_USERS;
}

/* first_shared() returns the index of the first item of a copy that is shared. A copy begins with
 * the scripts of EVAL, and then those of SCRIPT LOAD from the least recently used. */
static size_t first_shared(const struct metadata_copy *copy)
{
    size_t i = copy->n_items, script_bytes = 0;

    for (; i > 0 && is_shared_kind(copy->items[i - 1]->kind); i--) {
        if (copy->items[i - 1]->kind != METADATA_LOAD) continue;
        script_bytes += METADATA_ITEM_BYTES + copy->items[i - 1]->body.len;
        if (script_bytes > SCRIPTS_BYTES_MAX) break;
    }
    return i;
}

static struct blob *encode_shared(const struct metadata *metadata)
{
    struct metadata_copy copy;
    size_t bytes = 0;

    if (metadata_copy(metadata, &copy) != 0) return NULL;
    size_t first = first_shared(&copy);

    for (size_t i = first; i < copy.n_items; i++) bytes += 4 + metadata_copy_section(&copy, i).len;
    struct blob *encoded = blob_new(bytes);
    struct pack p = pack_into(encoded != NULL ? blob_data(encoded) : NULL, encoded ? bytes : 0);

    for (size_t i = first; encoded != NULL && i < copy.n_items; i++) {
        struct loom_slice section = metadata_copy_section(&copy, i);

        pack_u32(&p, (uint32_t)section.len);
        pack_bytes(&p, section.data, section.len);
    }
    metadata_copy_drop(&copy);
    return encoded;
}

uint64_t cache_metadata_sum(struct cache_mode *cache, uint64_t unix_ms)
{
    struct partition *p = store_partition(cache->wal_node->store, 0);

    partition_lock(p, unix_ms);
    uint64_t sum = p->metadata->sum;

    partition_unlock(p);
    return sum;
}

int cache_publish_metadata(struct cache_mode *cache, uint64_t unix_ms)
{
    struct cache_metadata *all = &cache->metadata;
    struct partition *p = store_partition(cache->wal_node->store, 0);

    partition_lock(p, unix_ms);
    struct blob *encoded = encode_shared(p->metadata);

    pthread_mutex_lock(&all->lock);
    if (encoded != NULL) {
        blob_drop(all->encoded);
        all->encoded = encoded;
        /* The time lets this version replace one that was lost together with its node. */
        STORE_RELAXED(all->version, unix_ms > all->version ? unix_ms : all->version + 1);
    }
    /* Without memory, the next script takes the change back. */
    STORE_RELEASE(all->installed[0], encoded != NULL ? all->version : UINT64_MAX);
    pthread_mutex_unlock(&all->lock);
    partition_unlock(p);
    cluster_wake(cache->cluster);
    return encoded != NULL ? 0 : LOOM_E_NOMEM;
}

/* ---- messages -------------------------------------------------------------------------------- */

void cache_send_metadata(struct cache_mode *cache, struct peer *peer)
{
    char head[9] = {CACHE_METADATA};
    uint64_t version;
    struct blob *encoded = hold_encoded(&cache->metadata, &version);

    if (encoded == NULL) return;
    const struct loom_slice parts[] = {slice_of(head, sizeof head),
                                       slice_of(blob_data(encoded), encoded->bytes)};

    le_put(head + 1, version, 8);
    /* On this channel, a large message does not delay the heartbeats. */
    if (!link_out_full(peer->out)) peer_send(peer, LINK_GOSSIP, LINK_CHANNEL_READS, parts, 2);
    blob_drop(encoded);
}

bool cache_receive_metadata(struct cache_mode *cache, struct unpack *u)
{
    struct cache_metadata *all = &cache->metadata;
    uint64_t version = unpack_u64(u);
    struct loom_slice rest = unpack_rest(u);

    while (!u->bad && unpack_left(u) > 0) {
        struct loom_slice section = unpack_slice(u, unpack_u32(u));

        u->bad |= section.len < 2 || !is_shared_kind(kind_of_section(section));
    }
    if (u->bad) return false;
    struct blob *encoded = blob_new(rest.len);

    if (encoded == NULL) return true; /* This node asks again. */
    memcpy(blob_data(encoded), rest.data, rest.len);
    pthread_mutex_lock(&all->lock);
    if (version > all->version) {
        struct blob *old = all->encoded;

        all->encoded = encoded;
        encoded = old;
        STORE_RELAXED(all->version, version);
    }
    pthread_mutex_unlock(&all->lock);
    blob_drop(encoded);
    cache->next_metadata_request_ms = cache->next_retry_ms = 0;
    return true;
}
