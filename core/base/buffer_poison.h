/* This header defines the lifetime of borrowed buffers and the poisoning that detects violations.
 *
 * The following rule applies everywhere in the code. A slice or pointer that is passed to a
 * function is borrowed until that function returns, unless the function's header specifies a longer
 * lifetime. This covers received messages, command arguments, the payload of a Raft log entry,
 * scratch memory, reply buffers, and an entry's key or value. A callee that needs the bytes later
 * must copy them or take a reference to their blob.
 *
 * A stale slice usually still reads the right bytes, so tests would not notice it. Owners therefore
 * call buffer_poison() when a borrowed buffer's lifetime ends. Builds with tests
 * (LOOM_POISON_BUFFERS) then overwrite the bytes, and also overwrite the first 16 KiB of freed
 * memory. In a release build these functions do nothing. Any thread may call them. */
#ifndef CORE_BASE_BUFFER_POISON_H
#define CORE_BASE_BUFFER_POISON_H

#include "core/base/bytes.h"

#define BUFFER_POISON 0xdb
/* Only this many bytes at each end of a larger buffer are poisoned, so that large values stay fast
 * in tests. */
#define BUFFER_POISON_BYTES (256u << 10)

/* buffer_poison() marks the end of a borrowed buffer's lifetime. No borrower may read the bytes
 * afterwards, and the owner will reuse the memory. */
void buffer_poison(void *at, size_t bytes);
/* buffer_poison_freed() poisons memory just before free(). It does nothing under AddressSanitizer,
 * which has its own check. */
void buffer_poison_freed(void *at, size_t bytes);

/* These functions are for bytes that the owner may not overwrite. buffer_borrow() returns the slice
 * to pass to the borrower. That is a copy if poisoning is enabled, and otherwise the original.
 * buffer_return() ends the lifetime of that slice. */
struct loom_slice buffer_borrow(struct loom_slice bytes);
void buffer_return(struct loom_slice borrowed, struct loom_slice bytes);

#endif
