/* This header declares the functions that implement the string commands in table.c. */
#ifndef PLUGINS_COMMAND_STRINGS_STRINGS_H
#define PLUGINS_COMMAND_STRINGS_STRINGS_H

#include <loomcache/command.h>

extern const struct loom_command_ops strings_commands;

/* These commands read or replace the whole value of one key. */
void string_get(struct loom_call *call);
void string_set(struct loom_call *call);
void string_setnx(struct loom_call *call);
void string_setex(struct loom_call *call);
void string_psetex(struct loom_call *call);
void string_getset(struct loom_call *call);
void string_getdel(struct loom_call *call);
void string_getex(struct loom_call *call);
/* string_put() stores argument arg under the command's key number `key`, and publishes the keyspace
 * events. It returns 0, or a negative LOOM_E_* code after an error reply. */
static inline int string_put(struct loom_call *call, uint32_t key, uint32_t arg,
                             uint64_t expires_ms)
{
    int rc = loom_string_set_arg(call, key, arg, expires_ms);

    if (rc != 0) return rc;
    loom_key_notify(call, key, LOOM_EVENT_STRING, "set");
    if (expires_ms != 0 && expires_ms != LOOM_KEEP_TTL)
        loom_key_notify(call, key, LOOM_EVENT_GENERIC, "expire");
    return 0;
}

/* These commands compare a value, or return the digest with which it can be compared. */
void string_delifeq(struct loom_call *call);
void string_delex(struct loom_call *call);
void string_digest(struct loom_call *call);
/* string_compare() evaluates the SET_OPTION_COMPARE bit in `options` for the command's first key
 * and argument arg. A missing key differs from everything. The function returns 1 if the condition
 * holds, 0 if it does not, and a negative LOOM_E_* code after an error reply. */
int string_compare(struct loom_call *call, uint32_t options, uint32_t arg);

/* These commands work on several keys. */
void string_mget(struct loom_call *call);
void string_mset(struct loom_call *call);
void string_msetnx(struct loom_call *call);
void string_msetex(struct loom_call *call);

/* These commands work on part of a value. */
void string_append(struct loom_call *call);
void string_strlen(struct loom_call *call);
void string_getrange(struct loom_call *call);
void string_setrange(struct loom_call *call);

/* These commands treat a value as a number. */
void string_incr(struct loom_call *call);
void string_decr(struct loom_call *call);
void string_incrby(struct loom_call *call);
void string_decrby(struct loom_call *call);
void string_incrbyfloat(struct loom_call *call);
void string_increx(struct loom_call *call);

/* This command compares two values. */
void string_lcs(struct loom_call *call);

#endif
