/* The deduplication table of a group records the idempotency keys (tokens) of LOOM.ONCE and the
 * reply to each. A command that a client sends again after a lost reply is therefore not executed
 * twice.
 *
 *   first                                        last
 *   [expired|entry entry ...] -> [ ... ] -> [ ... entry|free]   chunks of entries, oldest first
 *            ^           ^                         ^
 *   slots    |           |                         |            hash table: token -> entry
 *
 * The leader logs each new token with its reply, so every member has the recent tokens, including a
 * member that started from a snapshot. The age, number and total size of the entries are limited,
 * and the oldest entries are removed when any limit is reached. Age is measured by the newest
 * timestamp seen, so it never decreases.
 *
 * Entries are immutable and chunks are reference-counted. A snapshot can therefore copy the whole
 * table in constant time and read the copy later while the group continues.
 *
 * Thread: The caller is the group's worker or is recovering the group. A copy belongs to the
 * thread that owns it.
 * Cost: Lookup and insertion are O(1). An entry uses its token, its reply, 11 bytes of header and
 * 16 to 32 bytes of slots. A group uses at most DEDUP_BYTES_MAX plus one chunk plus 2 MiB. */
#ifndef PLUGINS_INTERNAL_WAL_STATE_DEDUP_H
#define PLUGINS_INTERNAL_WAL_STATE_DEDUP_H

#include "core/base/error.h"
#include "core/command/command.h"

#define DEDUP_KEY_MAX 64u
#define DEDUP_REPLY_MAX 1024u /* A longer reply is not stored, but its token is. */
#define DEDUP_WINDOW_MS 60000u
#define DEDUP_ENTRIES_MAX 100000u
#define DEDUP_BYTES_MAX (16u << 20) /* Limit on the total encoded size of the entries. */

struct dedup_chunk;
/* A zeroed table is empty. */
struct request_dedup {
    struct dedup_chunk *first, *last;
    size_t from;       /* Offset of the oldest entry in the first chunk. */
    uint64_t n, bytes; /* Number and total size of the entries. */
    uint64_t clock_ms; /* Newest timestamp seen, in Unix time. */
    /* Hash table by token, with linear probing. A slot points to an entry or is NULL. */
    const char **slots;
    size_t n_slots; /* Number of slots: a power of two, and at least twice n. */
    uint64_t seed;
};
/* dedup_clear() frees all memory and leaves the table empty. */
void dedup_clear(struct request_dedup *dedup);

/* dedup_find() removes the entries that have expired at timestamp_ms and then looks up a token. It
 * returns true if the token is known. *ret_reply is then the stored reply, which is valid until the
 * next call. Its .data is NULL if the reply was too long to store. */
bool dedup_find(struct request_dedup *dedup, struct loom_slice idempotency_key,
                uint64_t timestamp_ms, struct loom_slice *ret_reply);
/* dedup_reserve() allocates space for one more entry, or returns LOOM_E_NOMEM. dedup_add() stores a
 * token and its reply. It requires that dedup_find() returned false and that dedup_reserve()
 * succeeded. A reply that exceeds DEDUP_REPLY_MAX or has a NULL .data is recorded as too long. */
int dedup_reserve(struct request_dedup *dedup);
void dedup_add(struct request_dedup *dedup, struct loom_slice idempotency_key,
               struct loom_slice reply);

/* dedup_remove_newest() takes back the latest dedup_add(), which stored this token. No copy may
 * have been taken since. dedup_forget_through() removes a known token and all older tokens. */
void dedup_remove_newest(struct request_dedup *dedup, struct loom_slice idempotency_key);
void dedup_forget_through(struct request_dedup *dedup, struct loom_slice idempotency_key);

/* ---- snapshots ----------------------------------------------------------------------------------
 *
 * Each chunk of the table is saved as one section:
 *
 *   section: u8 version (1) | u64 clock_ms | entry ...
 *   entry:   u64 timestamp_ms | u8 token_bytes | u16 reply_bytes (65535: too long) | token | reply
 */
struct dedup_copy { /* A read-only copy of a table. A zeroed copy is empty. */
    struct dedup_chunk *first, *last;
    size_t from, until; /* Start offset in the first chunk and end offset in the last chunk. */
    uint64_t clock_ms;
    bool more;
};
#define DEDUP_HEAD_BYTES 9u
/* dedup_copy() takes a copy of the table in O(1). */
void dedup_copy(const struct request_dedup *dedup, struct dedup_copy *ret);
/* dedup_copy_next() returns the next section as head and body. The body is valid until the next
 * call. At the end the function returns false and releases the copy. */
bool dedup_copy_next(struct dedup_copy *copy, char head[DEDUP_HEAD_BYTES],
                     struct loom_slice *ret_body);
void dedup_copy_drop(struct dedup_copy *copy);
/* dedup_load() loads one section. The sections must be loaded in order, starting with an empty
 * table. After LOOM_E_CORRUPT or LOOM_E_NOMEM the caller must clear the table. */
int dedup_load(struct request_dedup *dedup, struct loom_slice section, struct error *error);

/* ---- the command: dedup_command.c ------------------------------------------------------------ */

/* The definition of the command LOOM.ONCE token COMMAND key ... */
extern const struct command dedup_command_defs[];
bool dedup_is_command(const struct command *command);
/* dedup_inner() builds in *ret the call of the command that a LOOM.ONCE wraps. It returns NULL on
 * success. If the command may not be wrapped, it writes an error reply, including the error code,
 * to why and returns why. Any thread may call it. */
const char *dedup_inner(const struct call *call, struct call *ret, char *why, size_t capacity);

#endif
