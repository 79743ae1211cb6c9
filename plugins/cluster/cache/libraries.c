/* This file keeps a copy of the function libraries on every node, so that they outlive the keys.
 *
 * The owner of group 0 executes the commands that change libraries, and publishes the result as a
 * new version. A node fetches that version when a heartbeat names it, and copies it into a group
 * before the group's next script. This LINK_GOSSIP message carries it:
 *
 *   LIBRARIES  u64 version | for each library and function: u32 bytes | section (metadata.h) */
#include "core/base/blob.h"
#include "plugins/cluster/cache/cache_private.h"

bool cache_changes_libraries(const struct command *command)
{
    return (command->flags & COMMAND_WRITE) && strncmp(command->name, "function|", 9) == 0;
}

/* The wait is limited, because the only node that has the version may be lost. */
void cache_await_libraries(struct cache_mode *cache, uint64_t version)
{
    struct cache_libraries *all = &cache->libraries;

    if (version <= METRIC_READ(all->version) || version <= METRIC_READ(all->awaited_version))
        return;
    pthread_mutex_lock(&all->lock);
    if (version > all->awaited_version) {
        METRIC_SET(all->awaited_until_ms, clock_boot_ms() + cache->lease_ms);
        METRIC_SET(all->awaited_version, version);
    }
    pthread_mutex_unlock(&all->lock);
}

static struct loom_blob *hold_libraries(struct cache_libraries *all, uint64_t *ret_version)
{
    pthread_mutex_lock(&all->lock);
    struct loom_blob *encoded = all->encoded;

    if (encoded != NULL) loom_blob_hold(encoded);
    *ret_version = all->version;
    pthread_mutex_unlock(&all->lock);
    return encoded;
}

/* load_libraries() replaces the libraries of a group. Its partition is locked. */
static int load_libraries(struct metadata *metadata, struct loom_blob *encoded)
{
    int rc = 0;

    metadata_clear_libraries(metadata);
    if (encoded == NULL) return 0;
    struct unpack u = unpack_of(slice_of(loom_blob_at(encoded), encoded->bytes));

    while (rc == 0 && unpack_left(&u) > 0 && !u.bad)
        rc = metadata_apply(metadata, unpack_slice(&u, unpack_u32(&u)), true);
    return rc;
}

bool cache_install_libraries(struct cache_mode *cache, uint32_t group, uint64_t unix_ms)
{
    struct cache_libraries *all = &cache->libraries;
    struct partition *p = store_partition(cache->replica->store, group);
    uint64_t version = METRIC_READ(all->version);
    int rc = 0;

    if (version < METRIC_READ(all->awaited_version) &&
        clock_boot_ms() < METRIC_READ(all->awaited_until_ms))
        return false;
    if (version == METRIC_READ(all->installed[group])) return true;
    partition_lock(p, unix_ms);
    struct loom_blob *encoded = hold_libraries(all, &version);

    if (version != all->installed[group]) rc = load_libraries(p->metadata, encoded);
    if (rc != LOOM_E_NOMEM) METRIC_SET(all->installed[group], version);
    partition_unlock(p);
    loom_blob_drop(encoded);
    return rc != LOOM_E_NOMEM;
}

static bool is_library_kind(uint8_t kind)
{
    return kind == METADATA_LIBRARY || kind == METADATA_FUNCTION;
}

static struct loom_blob *encode_libraries(const struct metadata *metadata)
{
    struct metadata_copy copy;
    size_t bytes = 0;

    if (metadata_copy(metadata, &copy) != 0) return NULL;
    for (size_t i = 0; i < copy.n_items; i++)
        if (is_library_kind(copy.items[i]->kind))
            bytes += 4 + metadata_copy_section(&copy, i).bytes;
    struct loom_blob *encoded = blob_new(bytes);
    struct pack p = pack_into(encoded != NULL ? loom_blob_at(encoded) : NULL, encoded ? bytes : 0);

    for (size_t i = 0; encoded != NULL && i < copy.n_items; i++) {
        struct slice section = metadata_copy_section(&copy, i);

        if (!is_library_kind(copy.items[i]->kind)) continue;
        pack_u32(&p, (uint32_t)section.bytes);
        pack_bytes(&p, section.at, section.bytes);
    }
    metadata_copy_drop(&copy);
    return encoded;
}

int cache_publish_libraries(struct cache_mode *cache, uint32_t group, uint64_t unix_ms)
{
    struct cache_libraries *all = &cache->libraries;
    struct partition *p = store_partition(cache->replica->store, group);

    partition_lock(p, unix_ms);
    struct loom_blob *encoded = encode_libraries(p->metadata);

    pthread_mutex_lock(&all->lock);
    if (encoded != NULL) {
        loom_blob_drop(all->encoded);
        all->encoded = encoded;
        /* The time lets this version replace one that was lost together with its node. */
        METRIC_SET(all->version, unix_ms > all->version ? unix_ms : all->version + 1);
    }
    /* Without memory, the next script takes the change back. */
    METRIC_SET(all->installed[group], encoded != NULL ? all->version : UINT64_MAX);
    pthread_mutex_unlock(&all->lock);
    partition_unlock(p);
    cluster_wake(cache->cluster);
    return encoded != NULL ? 0 : LOOM_E_NOMEM;
}

void cache_send_libraries(struct cache_mode *cache, struct peer *peer)
{
    char head[9] = {CACHE_LIBRARIES};
    uint64_t version;
    struct loom_blob *encoded = hold_libraries(&cache->libraries, &version);

    if (encoded == NULL) return;
    const struct slice parts[] = {slice_of(head, sizeof head),
                                  slice_of(loom_blob_at(encoded), encoded->bytes)};

    le_put(head + 1, version, 8);
    /* On this channel, a large message does not delay the heartbeats. */
    if (!link_out_full(peer->out)) peer_send(peer, LINK_GOSSIP, LINK_CHANNEL_READS, parts, 2);
    loom_blob_drop(encoded);
}

bool cache_receive_libraries(struct cache_mode *cache, struct unpack *u)
{
    struct cache_libraries *all = &cache->libraries;
    uint64_t version = unpack_u64(u);
    struct slice rest = unpack_rest(u);

    while (!u->bad && unpack_left(u) > 0) {
        struct slice section = unpack_slice(u, unpack_u32(u));

        u->bad |= section.bytes < 2 || !is_library_kind((uint8_t)section.at[1]);
    }
    if (u->bad) return false;
    struct loom_blob *encoded = blob_new(rest.bytes);

    if (encoded == NULL) return true; /* This node asks again. */
    memcpy(loom_blob_at(encoded), rest.at, rest.bytes);
    pthread_mutex_lock(&all->lock);
    if (version > all->version) {
        struct loom_blob *old = all->encoded;

        all->encoded = encoded;
        encoded = old;
        METRIC_SET(all->version, version);
    }
    pthread_mutex_unlock(&all->lock);
    loom_blob_drop(encoded);
    cache->next_libraries_request_ms = cache->next_retry_ms = 0;
    return true;
}
