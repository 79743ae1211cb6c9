/* known.h - the scripts that this node knows and no log does: those of EVAL_RO on a node with a
 * log, and all while a member of the cluster may run a release without catalogs.
 *
 * It is asked where a command arrives, never where a log is applied, and it is not kept on disk.
 * Thread: any; its lock is a leaf.  Zeroed is empty.  Bounds and cost: core/store/catalog.h.
 */
#ifndef PLUGINS_SCRIPTING_KNOWN_H
#define PLUGINS_SCRIPTING_KNOWN_H

#include <pthread.h>

#include "core/base/blob.h"
#include "core/store/catalog.h"

#define SHA_BYTES 40u /* in hex */

struct known {
    pthread_mutex_t lock;
    struct catalog catalog;
};

/* sha_of - in lower case, and a zero.  false: the library has failed. */
bool sha_of(struct slice body, char ret[SHA_BYTES + 1]);
/* sha_find - a script of a catalog, by hex digits of any case; NULL: unknown. */
struct catalog_item *sha_find(const struct catalog *c, struct slice sha);

/* known_add - a copy.  Errors as catalog_add(). */
int known_add(struct known *k, struct slice body, enum catalog_kind kind,
              char ret_sha[SHA_BYTES + 1]);
/* known_find - a copy of the body, the caller's; NULL: unknown, or no memory. */
struct loom_blob *known_find(struct known *k, struct slice sha, bool then_forget);
void known_clear(struct known *k);

enum known_news { KNOWN_LOAD = 'L' /* the body follows */, KNOWN_FLUSH = 'F' };
/* known_heard - another node's broadcast.  LOOM_E_INVALID: it is none.  [the cluster's thread] */
int known_heard(void *known, struct slice payload);

#endif
