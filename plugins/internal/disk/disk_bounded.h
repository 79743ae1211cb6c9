/* This header declares operations on small files for threads with an event loop, which must not
 * wait for a stalled disk.
 *
 * A helper thread does the work with a copy of the arguments, and the caller waits for at most
 * wait_ms. After that the function returns -ETIMEDOUT, and the operation may still complete later.
 * Operations run one at a time. While an operation is still running that its caller has stopped
 * waiting for, the functions return -EBUSY at once and do nothing.
 *
 * Errors: a negative errno.
 * Thread: any.
 * Cost: the creation of one thread. */
#ifndef PLUGINS_INTERNAL_DISK_DISK_BOUNDED_H
#define PLUGINS_INTERNAL_DISK_DISK_BOUNDED_H

#include "plugins/internal/common/state_file.h"

/* The limit for a caller that reports the result to a client. */
#define DISK_BOUNDED_WAIT_MS 2000u

/* disk_bounded_save() is state_file_write() on disk_owned(). If body.data is NULL, it deletes the
 * file instead. */
int disk_bounded_save(const char *dir, enum state_file file, struct loom_slice body,
                      uint32_t wait_ms);
/* disk_bounded_rewrite() is disk_rewrite(). Both return -ESTALE if disk_owned_is_foreign(). */
int disk_bounded_rewrite(const char *path, const void *at, size_t bytes, const char **ret_step,
                         uint32_t wait_ms);

#endif
