/* Worker threads read and change the state of sources with two commands, which clients cannot call.
 * Both run at the leader of the key, and only the second is logged.
 *
 *   LOOM.SOURCE_RO key VERB token number text
 *   LOOM.SOURCE    key VERB token number text [argument ...]
 *
 * Thread: the one that executes the command, with the key's partition locked. */
#ifndef PLUGINS_INTERNAL_SOURCES_CMD_SOURCE_H
#define PLUGINS_INTERNAL_SOURCES_CMD_SOURCE_H

#include "plugins/internal/sources/state.h"

struct source_call {
    struct call *call;
    const struct store_key *key;
    struct loom_slice name, verb, text;
    uint64_t token, number;
};
#define SOURCE_CALL_ARGS 6u /* The further arguments begin at this index. */

extern const struct command sources_internal_commands[];
/* verb_is_logged() returns true if a verb belongs to LOOM.SOURCE. [any-thread] */
bool verb_is_logged(const char *verb);
/* verb_reply() writes the error for a negative rc, and otherwise a formatted simple string. */
void verb_reply(const struct source_call *c, int rc, const char *format, ...) LOOM_PRINTF(3, 4);

/* ---- cmd_load.c: the key is that of a client ------------------------------------------------- */

/* CLAIM and REFRESH take the requester as the token, and the id of its layout as the text. REFRESH
 * also claims a value that is only due.
 * Replies: granted TOKEN | ready | pending | busy REASON | stale ERROR */
void verb_claim(const struct source_call *c);
/* These verbs end a claim: STRING and HASH with the TTL and the value, ABSENT, FAIL with the error,
 * and RELEASE. Replies: ready | released | stale ERROR | lost */
void verb_end_claim(const struct source_call *c);
/* RESTORE caches the key's pending write. Reply: ready */
void verb_restore(const struct source_call *c);
/* INVALIDATE forgets the key. Replies: ready | lost */
void verb_invalidate(const struct source_call *c);

/* ---- cmd_store.c: the key is a pending write, and the number is its version ------------------ */

/* READ returns the value of a pending write or of an outcome. After `delayed`, the next READ has
 * the token 1 and that number. If the text names a source, `queued` means that the write may still
 * be waiting behind others. Replies: a bulk string | none | queued | delayed NUMBER */
void verb_read(const struct source_call *c);
/* RETRY precedes every attempt but the first. Replies: OK | gone */
void verb_retry(const struct source_call *c);
/* These verbs end a write: STORED, REJECTED, UNAPPLIED and CANCEL with the error, and REMOVE. With
 * the token 1, STORED does not cache the value. Replies: OK | dead NOTE | gone */
void verb_end_write(const struct source_call *c);

/* The value of an outcome is one of these bytes, followed by a reply or by the text of an error. */
enum { OUTCOME_REPLY = 'r', OUTCOME_ERROR = 'e' };

/* ---- dead_letters.c -------------------------------------------------------------------------- */

/* LETTER appends to the stream. The text is the note of a dead write. The further arguments are the
 * name of that write, and its value unless it is a deletion. Reply: OK */
void verb_letter(const struct source_call *c);
/* These are the commands for operators. */
extern const struct command sources_commands[];

/* ---- freshness.c: the key is of the kind STATE_PARTITION ------------------------------------- */

/* ASK reports on the slots from that of the key to the number. Replies: fresh AGE LEFT | unknown */
void verb_ask(const struct source_call *c);
/* SWEEP does one step from the cursor in the number. Replies: swept CURSOR KEYS | lost */
void verb_sweep(const struct source_call *c);

#endif
