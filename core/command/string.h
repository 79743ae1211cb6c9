/* string.h - the run functions behind command_rows_string, by file. */
#ifndef CORE_COMMAND_STRING_H
#define CORE_COMMAND_STRING_H

#include "core/command/command.h"

/* string_set.c: one key, its whole value */
void string_get(struct call *call);
void string_set(struct call *call);
void string_setnx(struct call *call);
void string_setex(struct call *call);
void string_psetex(struct call *call);
void string_getset(struct call *call);
void string_getdel(struct call *call);
void string_getex(struct call *call);
void string_delifeq(struct call *call);
void string_msetex(struct call *call); /* it shares the options of SET */

/* string_many.c: several keys */
void string_mget(struct call *call);
void string_mset(struct call *call);
void string_msetnx(struct call *call);
void string_lcs(struct call *call);
/* string_put_pairs - every second argument from first on under the call's keys, with like's expiry.
 * All of them or, where there is no room, none.  Only a machine without memory stops it half way;
 * *ret_put says how many were stored then. */
int string_put_pairs(struct call *call, uint32_t first, struct store_put like, uint32_t *ret_put);

/* string_range.c: part of a value */
void string_append(struct call *call);
void string_strlen(struct call *call);
void string_getrange(struct call *call);
void string_setrange(struct call *call);

#endif
