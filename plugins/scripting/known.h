/* The local script cache holds scripts that exist only on this node and are not in any log. On a
 * node with a WAL, these are the scripts of EVAL_RO. While a cluster member may run a release
 * without the replicated script cache, it holds all scripts.
 *
 * It is consulted only when a command arrives, never when a log entry is applied. It is not stored
 * on disk.
 *
 * Thread: any. The lock is a leaf lock. A zeroed struct is an empty cache.
 * Cost: see core/store/catalog.h, which also gives the size limits. */
#ifndef PLUGINS_SCRIPTING_KNOWN_H
#define PLUGINS_SCRIPTING_KNOWN_H

#include <pthread.h>

#include "core/base/blob.h"
#include "core/store/catalog.h"

#define SHA_BYTES 40u /* Length of a SHA-1 in hexadecimal digits. */

struct known {
    pthread_mutex_t lock;
    struct catalog catalog;
};

/* sha_of() writes the SHA-1 of `body` as NUL-terminated lowercase hexadecimal digits. It returns
 * false if libcrypto fails. */
bool sha_of(struct slice body, char ret[SHA_BYTES + 1]);
/* sha_find() looks up a script by its hexadecimal SHA-1, ignoring case. It returns NULL if the
 * script is unknown. */
struct catalog_item *sha_find(const struct catalog *c, struct slice sha);

/* local_scripts_add() caches a copy of the script and writes its SHA-1 to ret_sha. Its errors are
 * the same as for catalog_add(). */
int known_add(struct known *cache, struct slice body, enum catalog_kind kind,
              char ret_sha[SHA_BYTES + 1]);
/* local_scripts_find() returns a copy of a script's text, which the caller must drop. If
 * then_remove is true, it also removes the script from the cache. It returns NULL if the script is
 * unknown or memory is exhausted. */
struct loom_blob *known_find(struct known *cache, struct slice sha, bool then_remove);
void known_clear(struct known *cache);

/* The first byte of a BROADCAST_SCRIPT message. The script's text follows KNOWN_LOAD. */
enum known_news { KNOWN_LOAD = 'L', KNOWN_FLUSH = 'F' };

/* local_scripts_receive() applies a BROADCAST_SCRIPT message from another node. It returns
 * LOOM_E_INVALID if the message is malformed.
 * Thread: the cluster thread. */
int known_heard(void *arg, struct slice payload);

#endif
