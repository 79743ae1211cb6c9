/* This file implements the node-local script cache and the SHA-1 lookup of scripts. */
#include "plugins/internal/scripting/local_scripts.h"

#include <openssl/sha.h>
#include <string.h>

#include "core/base/metric.h"

bool sha_of(struct loom_slice body, char ret[SHA_BYTES + 1])
{
    unsigned char digest[SHA_DIGEST_LENGTH];

    if (SHA1((const unsigned char *)body.data, body.len, digest) == NULL) return false;
    bytes_to_hex(ret, digest, sizeof digest);
    ret[SHA_BYTES] = '\0';
    return true;
}

struct metadata_item *sha_find(const struct metadata *c, struct loom_slice sha)
{
    char lower[SHA_BYTES];

    if (sha.len != SHA_BYTES) return NULL;
    struct metadata_item *script = metadata_find(c, METADATA_LOAD, sha);

    if (script != NULL) return script;
    for (size_t i = 0; i < sizeof lower; i++)
        lower[i] =
            (char)(sha.data[i] >= 'A' && sha.data[i] <= 'F' ? sha.data[i] + 32 : sha.data[i]);
    return metadata_find(c, METADATA_LOAD, slice_of(lower, sizeof lower));
}

int local_scripts_add(struct local_scripts *cache, struct loom_slice body, enum metadata_kind kind,
                      char ret_sha[SHA_BYTES + 1])
{
    if (!sha_of(body, ret_sha)) return LOOM_E_NOMEM;
    pthread_mutex_lock(&cache->lock);
    int rc = metadata_add_script(&cache->store, NULL, kind, slice_of(ret_sha, SHA_BYTES), body);

    pthread_mutex_unlock(&cache->lock);
    return rc;
}

struct blob *local_scripts_find(struct local_scripts *cache, struct loom_slice sha,
                                bool then_remove)
{
    struct blob *body = NULL;

    if (LOAD_RELAXED(cache->store.script_bytes) == 0) return NULL;
    pthread_mutex_lock(&cache->lock);
    struct metadata_item *script = sha_find(&cache->store, sha);

    if (script != NULL && (body = blob_new(script->body.len)) != NULL) {
        memcpy(blob_data(body), script->body.data, script->body.len);
        if (then_remove) metadata_remove(&cache->store, script);
        else metadata_touch(&cache->store, script);
    }
    pthread_mutex_unlock(&cache->lock);
    return body;
}

void local_scripts_clear(struct local_scripts *cache)
{
    pthread_mutex_lock(&cache->lock);
    metadata_clear(&cache->store);
    pthread_mutex_unlock(&cache->lock);
}
