/* glob.h - patterns as Redis has them: * ? [a-z] [^a] \x.  Compiled once, matched often.
 *
 * Patterns and names both come from clients, so no pair of them may be slow.  Compiling is linear
 * in the pattern.  Matching is linear in the text; only a piece between two stars that holds ? or a
 * class costs more: one step per byte of text for each 64 tokens of the piece.
 */
#ifndef CORE_BASE_GLOB_H
#define CORE_BASE_GLOB_H

#include "core/base/bytes.h"

struct glob;

/* glob_compile - for texts of at most text_max_bytes, which bounds its memory: 35 bytes a token.
 * Keeps nothing of the pattern.  nocase is about ASCII only.  NULL: no memory. */
struct glob *glob_compile(struct slice pattern, size_t text_max_bytes, bool nocase);
/* glob_compile_into - compiles into glob_bytes() zeroed bytes, aligned to 8, that the caller owns.
 * Do not pass the result to glob_free(). */
size_t glob_bytes(struct slice pattern, size_t text_max_bytes);
struct glob *glob_compile_into(void *zeroed, struct slice pattern, size_t text_max_bytes,
                               bool nocase);
/* glob_match - of the whole text.  One thread at a time: the glob holds the search's state. */
bool glob_match(struct glob *glob, struct slice text);
/* glob_match_once - without compiling or any state, for a pattern that is short and not a client's:
 * at worst the product of both lengths. */
bool glob_match_once(struct slice pattern, struct slice text);
void glob_free(struct glob *glob); /* NULL is fine */

#endif
