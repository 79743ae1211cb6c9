/* The local script cache holds scripts that exist only on this node and are not in any log. On a
 * node with a WAL, these are the scripts of EVAL_RO and those that arrive after READONLY. With
 * several groups it also holds the scripts without keys, which may run in any group.
 *
 * It is consulted only when a command arrives. It is not stored on disk.
 *
 * Thread: any. The lock is a leaf lock. A zeroed struct is an empty cache.
 * Cost: see plugins/internal/common/metadata.h, which also gives the size limits. */
#ifndef PLUGINS_INTERNAL_SCRIPTING_LOCAL_SCRIPTS_H
#define PLUGINS_INTERNAL_SCRIPTING_LOCAL_SCRIPTS_H

#include <pthread.h>

#include "core/base/blob.h"
#include "plugins/internal/common/metadata.h"

#define SHA_BYTES 40u /* Length of a SHA-1 in hexadecimal digits. */

struct local_scripts {
    pthread_mutex_t lock;
    struct metadata store;
};

/* sha_of() writes the SHA-1 of `body` as NUL-terminated lowercase hexadecimal digits. It returns
 * false if libcrypto fails. */
bool sha_of(struct loom_slice body, char ret[SHA_BYTES + 1]);
/* sha_find() looks up a script by its hexadecimal SHA-1, ignoring case. It returns NULL if the
 * script is unknown. */
struct metadata_item *sha_find(const struct metadata *c, struct loom_slice sha);

/* local_scripts_add() caches a copy of the script and writes its SHA-1 to ret_sha. Its errors are
 * the same as for metadata_add(). */
int local_scripts_add(struct local_scripts *cache, struct loom_slice body, enum metadata_kind kind,
                      char ret_sha[SHA_BYTES + 1]);
/* local_scripts_find() returns a copy of a script's text, which the caller must drop. If
 * then_remove is true, it also removes the script from the cache. It returns NULL if the script is
 * unknown or memory is exhausted. */
struct blob *local_scripts_find(struct local_scripts *cache, struct loom_slice sha,
                                bool then_remove);
void local_scripts_clear(struct local_scripts *cache);

#endif
