/* This header declares Redis-style glob patterns: * ? [a-z] [^a] \x. A pattern is compiled once and
 * matched many times.
 *
 * Both patterns and texts come from clients, so no combination of them may be slow. Compiling is
 * linear in the length of the pattern, and matching is linear in the length of the text. Only a
 * segment between two stars that contains ? or a character class costs more: one step per text byte
 * for every 64 tokens in the segment. A match in a command charges that work, and can therefore be
 * interrupted. */
#ifndef PLUGINS_COMMON_GLOB_H
#define PLUGINS_COMMON_GLOB_H

#include "core/base/bytes.h"

struct glob;

/* glob_compile() compiles a pattern for texts of at most text_max_bytes. That limit bounds the
 * memory, which is 35 bytes per token. The result does not reference the pattern. nocase applies
 * only to ASCII. It returns NULL if memory is exhausted. Matches are charged to the running command
 * with unit_charge(). */
struct glob *glob_compile(struct loom_slice pattern, size_t text_max_bytes, bool nocase);
/* glob_compile_into() compiles into glob_bytes() zeroed bytes, aligned to 8, that the caller owns.
 * Do not pass the result to glob_free(). */
size_t glob_bytes(struct loom_slice pattern, size_t text_max_bytes);
struct glob *glob_compile_into(void *zeroed, struct loom_slice pattern, size_t text_max_bytes,
                               bool nocase);
/* glob_set_charge() sets the function that is charged for matches, as loom_charge() is. With NULL,
 * no match is interrupted. */
void glob_set_charge(struct glob *glob, bool (*charge)(void *arg, uint64_t bytes), void *arg);
/* glob_cost() returns about the most nanoseconds that a match of such a text can take. */
uint64_t glob_cost(const struct glob *glob, size_t text_bytes);
/* glob_match() returns true if the pattern matches the whole text. After an interruption, it always
 * returns false at once. Only one thread at a time may use a glob, because it holds the search
 * state. */
bool glob_match(struct glob *glob, struct loom_slice text);
/* glob_match_once() matches a pattern of at most GLOB_ONCE_MAX bytes without allocating. It costs
 * no more than compiling and matching, and much less in the usual cases. `charge` is as in
 * glob_set_charge(), but is called for small amounts too. */
#define GLOB_ONCE_MAX 1024u
bool glob_match_once(struct loom_slice pattern, struct loom_slice text,
                     bool (*charge)(void *arg, uint64_t bytes), void *arg);
void glob_free(struct glob *glob); /* glob may be NULL. */

#endif
