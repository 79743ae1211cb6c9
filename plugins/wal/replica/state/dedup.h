/* dedup.h - what a group remembers of LOOM.ONCE: which idempotency keys (its tokens) have come, and
 * what was said to each, so that a command that is sent again after a lost answer is not carried
 * out again.
 *
 *   first                                     last
 *   [gone|entry entry ...] -> [ ... ] -> [ ... entry|free]      chunks of entries, oldest first
 *         ^           ^                          ^
 *   slots | |         |                          |              token -> entry
 *
 * Everything here depends on the entries of the group's log and their stamps alone, so every member
 * remembers the same, also one that began with a snapshot: how long (by the stamps, which for this
 * do not go back), how many, how many bytes.  Whichever is reached first, the oldest go.
 *
 * Entries are never changed, and a chunk knows how many point to it.  So a copy of the whole for
 * a snapshot is taken in a moment, whatever its size, and read later while the group goes on.
 *
 * Thread: the one that holds the group's lock, or recovers it; a copy is its owner's.
 * Cost: finding and adding O(1).  Memory: an entry's token and reply, 11 bytes, and 16 to 32 of
 * slots; at most DEDUP_BYTES_MAX, a chunk and 2 MiB per group.
 */
#ifndef PLUGINS_WAL_REPLICA_STATE_DEDUP_H
#define PLUGINS_WAL_REPLICA_STATE_DEDUP_H

#include "core/base/bytes.h"
#include "core/base/error.h"
#include "core/command/command.h"

#define DEDUP_KEY_MAX 64u
#define DEDUP_REPLY_MAX 1024u /* a longer one is not kept; that it was given is */
#define DEDUP_WINDOW_MS 60000u
#define DEDUP_ENTRIES_MAX 100000u
#define DEDUP_BYTES_MAX (16u << 20) /* of entries as they lie in chunks */

struct dedup_chunk;
struct request_dedup { /* zeroed is empty */
    struct dedup_chunk *first, *last;
    size_t from;        /* where the oldest entry begins in first */
    uint64_t n, bytes;  /* entries */
    uint64_t clock_ms;  /* the latest stamp seen, unix */
    const char **slots; /* NULL: free; else an entry; by hash of the token, linear probing */
    size_t n_slots;     /* a power of two, at least twice n */
    uint64_t seed;
};
void dedup_clear(struct request_dedup *dedup); /* it is as if nothing had come; frees everything */

/* dedup_find - a token comes with this stamp: what is too old is forgotten.  true: it has come
 * before; *ret_reply is what was said, .at NULL: too long to be kept.  Good until the next call. */
bool dedup_find(struct request_dedup *dedup, struct slice idempotency_key, uint64_t stamp_ms,
                struct slice *ret_reply);
/* dedup_reserve - room for one more; LOOM_E_NOMEM.  dedup_add - after it, and dedup_find() ==
 * false: remember.  A reply over DEDUP_REPLY_MAX, or .at NULL: too long. */
int dedup_reserve(struct request_dedup *dedup);
void dedup_add(struct request_dedup *dedup, struct slice idempotency_key, struct slice reply);

/* ---- for snapshots ----------------------------------------------------------------------------
 *
 *   u8 version (1) | u64 clock_ms | entry ...          as many such pieces as there are chunks
 *   entry:  u64 stamp_ms | u8 token_bytes | u16 reply_bytes (65535: too long) | token | reply
 */
struct dedup_copy { /* zeroed holds nothing */
    struct dedup_chunk *first, *last;
    size_t from, until; /* of first, of last */
    uint64_t clock_ms;
    bool more;
};
#define DEDUP_HEAD_BYTES 9u
void dedup_copy(const struct request_dedup *dedup, struct dedup_copy *ret); /* O(1) */
/* dedup_copy_next - the next piece: head, then body, which is good until the next call.  false:
 * that was all, and the copy holds nothing more. */
bool dedup_copy_next(struct dedup_copy *copy, char head[DEDUP_HEAD_BYTES], struct slice *ret_body);
void dedup_copy_drop(struct dedup_copy *copy);
/* dedup_load - pieces, in their order, into an empty one.  LOOM_E_CORRUPT, LOOM_E_NOMEM: then clear
 * it. */
int dedup_load(struct request_dedup *dedup, struct slice piece, struct error *error);

/* ---- the command: dedup_command.c ------------------------------------------------------------ */

extern const struct command dedup_rows[]; /* LOOM.ONCE token COMMAND key ... */
bool dedup_is_command(const struct command *command);
/* dedup_inner - the command that a LOOM.ONCE carries, as a call of its own.  NULL, or why it may
 * not be carried: an error with its code, in why.  [any-thread] */
const char *dedup_inner(const struct call *call, struct call *ret, char *why, size_t room);

#endif
