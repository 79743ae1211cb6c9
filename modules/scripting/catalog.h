/* catalog.h - the scripts that this node knows by their SHA-1.
 *
 * It is asked where a command arrives, never where a log is applied, and it is not kept on disk.
 * Bounded: the least recently used go first, those of EVAL before those of SCRIPT LOAD.
 * Thread: any; its lock is a leaf.  A zeroed catalog is an empty one.  O(1).
 */
#ifndef MODULES_SCRIPTING_CATALOG_H
#define MODULES_SCRIPTING_CATALOG_H

#include <pthread.h>
#include <sys/queue.h>

#include "core/base/blob.h"
#include "core/base/bytes.h"

#define CATALOG_SHA_BYTES 40u /* in hex */
#define CATALOG_BYTES_MAX (64u << 20)
#define CATALOG_EVALS_MAX 500u /* as Valkey */
#define CATALOG_CHAINS 4096u

enum catalog_origin { CATALOG_EVAL, CATALOG_LOAD, CATALOG_ORIGINS };

struct catalog {
    pthread_mutex_t lock;
    struct known_script *chains[CATALOG_CHAINS];
    TAILQ_HEAD(script_queue, known_script) by_use[CATALOG_ORIGINS]; /* the oldest first */
    uint64_t n[CATALOG_ORIGINS], bytes, n_evicted;                  /* METRIC_READ() */
};

/* catalog_sha - in lower case, and a zero.  false: the library has failed. */
bool catalog_sha(struct slice body, char ret[CATALOG_SHA_BYTES + 1]);
/* catalog_add - a copy.  LOOM_E_NOMEM; LOOM_E_LIMIT: it is larger than the catalog. */
int catalog_add(struct catalog *c, struct slice body, enum catalog_origin origin,
                char ret_sha[CATALOG_SHA_BYTES + 1]);
/* catalog_find - by hex digits of any case: the body, held for the caller; NULL: unknown. */
struct loom_blob *catalog_find(struct catalog *c, struct slice sha);
void catalog_clear(struct catalog *c);

#endif
