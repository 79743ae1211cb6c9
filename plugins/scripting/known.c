/* This file implements the node-local script cache and the SHA-1 lookup of scripts. */
#include "plugins/scripting/known.h"

#include <openssl/sha.h>
#include <string.h>

#include "core/base/metric.h"

bool sha_of(struct slice body, char ret[SHA_BYTES + 1])
{
    unsigned char digest[SHA_DIGEST_LENGTH];

    if (SHA1((const unsigned char *)body.at, body.bytes, digest) == NULL) return false;
    for (size_t i = 0; i < SHA_BYTES; i++)
        ret[i] = "0123456789abcdef"[digest[i / 2] >> (i % 2 ? 0 : 4) & 15];
    ret[SHA_BYTES] = '\0';
    return true;
}

struct catalog_item *sha_find(const struct catalog *c, struct slice sha)
{
    char lower[SHA_BYTES];

    if (sha.bytes != SHA_BYTES) return NULL;
    struct catalog_item *script = catalog_find(c, CATALOG_LOAD, sha);

    if (script != NULL) return script;
    for (size_t i = 0; i < sizeof lower; i++)
        lower[i] = (char)(sha.at[i] >= 'A' && sha.at[i] <= 'F' ? sha.at[i] + 32 : sha.at[i]);
    return catalog_find(c, CATALOG_LOAD, slice_of(lower, sizeof lower));
}

int known_add(struct known *cache, struct slice body, enum catalog_kind kind,
              char ret_sha[SHA_BYTES + 1])
{
    if (!sha_of(body, ret_sha)) return LOOM_E_NOMEM;
    pthread_mutex_lock(&cache->lock);
    int rc = catalog_add(&cache->catalog, kind, slice_of(ret_sha, SHA_BYTES), body);

    pthread_mutex_unlock(&cache->lock);
    return rc;
}

struct loom_blob *known_find(struct known *cache, struct slice sha, bool then_remove)
{
    struct loom_blob *body = NULL;

    if (METRIC_READ(cache->catalog.script_bytes) == 0) return NULL;
    pthread_mutex_lock(&cache->lock);
    struct catalog_item *script = sha_find(&cache->catalog, sha);

    if (script != NULL && (body = blob_new(script->body.bytes)) != NULL) {
        memcpy(loom_blob_at(body), script->body.at, script->body.bytes);
        if (then_remove) catalog_remove(&cache->catalog, script);
        else catalog_touch(&cache->catalog, script);
    }
    pthread_mutex_unlock(&cache->lock);
    return body;
}

void known_clear(struct known *cache)
{
    pthread_mutex_lock(&cache->lock);
    catalog_clear(&cache->catalog);
    pthread_mutex_unlock(&cache->lock);
}

int known_heard(void *arg, struct slice payload)
{
    char sha[SHA_BYTES + 1], type = payload.bytes > 0 ? payload.at[0] : '\0';

    if (type == KNOWN_FLUSH) known_clear(arg);
    else if (type != KNOWN_LOAD) return LOOM_E_INVALID;
    else known_add(arg, slice_of(payload.at + 1, payload.bytes - 1), CATALOG_LOAD, sha);
    return 0;
}
