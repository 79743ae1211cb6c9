/* catalog.c - see catalog.h. */
#include "modules/scripting/catalog.h"

#include <ctype.h>
#include <openssl/sha.h>
#include <string.h>

#include "core/base/error.h"
#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/base/metric.h"

#define SCRIPT_OVERHEAD_BYTES 256u /* also what bounds the length of the chains */

struct known_script {
    struct known_script *next;
    TAILQ_ENTRY(known_script) by_use;
    struct loom_blob *body;
    enum catalog_origin origin;
    char sha[CATALOG_SHA_BYTES];
};

bool catalog_sha(struct slice body, char ret[CATALOG_SHA_BYTES + 1])
{
    unsigned char digest[SHA_DIGEST_LENGTH];

    if (SHA1((const unsigned char *)body.at, body.bytes, digest) == NULL) return false;
    for (size_t i = 0; i < CATALOG_SHA_BYTES; i++)
        ret[i] = "0123456789abcdef"[digest[i / 2] >> (i % 2 ? 0 : 4) & 15];
    ret[CATALOG_SHA_BYTES] = '\0';
    return true;
}

/* catalog_place - where it is, or the end of its chain. */
static struct known_script **catalog_place(struct catalog *c, const char *sha)
{
    struct known_script **at = &c->chains[hash_key(sha, CATALOG_SHA_BYTES, 0, 0) % CATALOG_CHAINS];

    while (*at != NULL && memcmp((*at)->sha, sha, CATALOG_SHA_BYTES) != 0) at = &(*at)->next;
    return at;
}

static void catalog_enqueue(struct catalog *c, struct known_script *script,
                            enum catalog_origin origin)
{
    if (c->n[origin] == 0) TAILQ_INIT(&c->by_use[origin]);
    TAILQ_INSERT_TAIL(&c->by_use[origin], script, by_use);
    script->origin = origin;
    METRIC_ADD(c->n[origin], 1);
}

static void catalog_dequeue(struct catalog *c, struct known_script *script)
{
    TAILQ_REMOVE(&c->by_use[script->origin], script, by_use);
    METRIC_SET(c->n[script->origin], c->n[script->origin] - 1);
}

static void catalog_drop_oldest(struct catalog *c)
{
    struct known_script *script =
        TAILQ_FIRST(&c->by_use[c->n[CATALOG_EVAL] > 0 ? CATALOG_EVAL : CATALOG_LOAD]);

    catalog_dequeue(c, script);
    *catalog_place(c, script->sha) = script->next;
    METRIC_SET(c->bytes, c->bytes - script->body->bytes - SCRIPT_OVERHEAD_BYTES);
    loom_blob_drop(script->body);
    mem_free(MEM_OTHER, script);
}

static int catalog_insert(struct catalog *c, struct slice body, enum catalog_origin origin,
                          const char *sha)
{
    struct known_script *script = mem_zalloc(MEM_OTHER, sizeof *script);

    if (script == NULL || (script->body = blob_new(body.bytes)) == NULL) {
        mem_free(MEM_OTHER, script);
        return LOOM_E_NOMEM;
    }
    memcpy(loom_blob_at(script->body), body.at, body.bytes);
    memcpy(script->sha, sha, CATALOG_SHA_BYTES);
    METRIC_ADD(c->bytes, body.bytes + SCRIPT_OVERHEAD_BYTES);
    while (c->bytes > CATALOG_BYTES_MAX ||
           (origin == CATALOG_EVAL && c->n[origin] >= CATALOG_EVALS_MAX)) {
        catalog_drop_oldest(c);
        METRIC_ADD(c->n_evicted, 1);
    }
    *catalog_place(c, sha) = script;
    catalog_enqueue(c, script, origin);
    return 0;
}

int catalog_add(struct catalog *c, struct slice body, enum catalog_origin origin,
                char ret_sha[CATALOG_SHA_BYTES + 1])
{
    int rc = 0;

    if (body.bytes > CATALOG_BYTES_MAX - SCRIPT_OVERHEAD_BYTES) return LOOM_E_LIMIT;
    if (!catalog_sha(body, ret_sha)) return LOOM_E_NOMEM;
    pthread_mutex_lock(&c->lock);
    struct known_script *script = *catalog_place(c, ret_sha);

    if (script != NULL) {
        catalog_dequeue(c, script);
        catalog_enqueue(c, script, origin == CATALOG_LOAD ? origin : script->origin);
    } else {
        rc = catalog_insert(c, body, origin, ret_sha);
    }
    pthread_mutex_unlock(&c->lock);
    return rc;
}

struct loom_blob *catalog_find(struct catalog *c, struct slice sha)
{
    char lower[CATALOG_SHA_BYTES];
    struct loom_blob *body = NULL;

    if (sha.bytes != CATALOG_SHA_BYTES) return NULL;
    for (size_t i = 0; i < sizeof lower; i++) lower[i] = (char)tolower((unsigned char)sha.at[i]);
    pthread_mutex_lock(&c->lock);
    struct known_script *script = *catalog_place(c, lower);

    if (script != NULL) {
        catalog_dequeue(c, script);
        catalog_enqueue(c, script, script->origin);
        body = script->body;
        loom_blob_hold(body);
    }
    pthread_mutex_unlock(&c->lock);
    return body;
}

void catalog_clear(struct catalog *c)
{
    pthread_mutex_lock(&c->lock);
    while (c->n[CATALOG_EVAL] + c->n[CATALOG_LOAD] > 0) catalog_drop_oldest(c);
    pthread_mutex_unlock(&c->lock);
}
