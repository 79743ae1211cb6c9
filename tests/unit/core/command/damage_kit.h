/* This header provides corrupt dumps, corrupt elements and allocation failures for the tests of data types. It needs a
 * fixture with .types set. */
#ifndef TESTS_UNIT_CORE_COMMAND_DAMAGE_KIT_H
#define TESTS_UNIT_CORE_COMMAND_DAMAGE_KIT_H

#include <loomcache/type.h>

#include "tests/unit/core/command/fixture.h"

/* type_say - the reply on one line, without the lengths of strings: "*2 name :1", "nil".  Good until the next. */
const char *type_say(struct fixture *f, const char *format, ...) LOOM_PRINTF(2, 3);
/* type_steps - as fixture_steps(), with replies as type_say() gives them. */
void type_steps(struct fixture *f, const struct fixture_step *steps, size_t n);
#define TYPE_STEPS(f, ...)                                                                                             \
    do {                                                                                                               \
        static const struct fixture_step steps_[] = {__VA_ARGS__};                                                     \
        type_steps(f, steps_, sizeof steps_ / sizeof steps_[0]);                                                       \
    } while (0)

/* These make "k" a damaged copy of "model" again and again, and say each of the lines, up to NULL, on it. */

/* type_damage_dump - by RESTORE: each byte changed and each length cut, under a right checksum.  Returns how many of
 * the changed ones were refused; the cut ones must be. */
size_t type_damage_dump(struct fixture *f, const char *const *lines);
/* type_damage_elements - n times: elements are lost, overwritten and added, which a snapshot's checks do not see. */
void type_damage_elements(struct fixture *f, const struct loom_type *type, unsigned n, const char *const *lines);

/* type_fail_allocations - the line on a fresh copy "k" of "model", with its first allocation failing, then its
 * second, and so on; check() follows each refusal.  Returns how many there were. */
unsigned type_fail_allocations(struct fixture *f, const char *line, void (*check)(void));

#endif
