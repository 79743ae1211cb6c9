/* strings.h - the run functions behind the module's table, by file. */
#ifndef PLUGINS_COMMAND_STRINGS_STRINGS_H
#define PLUGINS_COMMAND_STRINGS_STRINGS_H

#include <loomcache/command.h>

extern const struct loom_command_ops strings_commands;

/* cmd_whole.c: one key, its whole value */
void string_get(struct loom_call *call);
void string_set(struct loom_call *call);
void string_setnx(struct loom_call *call);
void string_setex(struct loom_call *call);
void string_psetex(struct loom_call *call);
void string_getset(struct loom_call *call);
void string_getdel(struct loom_call *call);
void string_getex(struct loom_call *call);
void string_delifeq(struct loom_call *call);
/* string_put - an argument under a key, with its keyspace events.  Not 0: the reply says why. */
static inline int string_put(struct loom_call *call, uint32_t key, uint32_t arg,
                             uint64_t expires_ms)
{
    int rc = loom_write_argument(call, key, arg, expires_ms);

    if (rc != 0) return rc;
    loom_notify(call, key, LOOM_EVENT_STRING, "set");
    if (expires_ms != 0 && expires_ms != LOOM_KEEP_TTL)
        loom_notify(call, key, LOOM_EVENT_GENERIC, "expire");
    return 0;
}

/* cmd_many.c: several keys */
void string_mget(struct loom_call *call);
void string_mset(struct loom_call *call);
void string_msetnx(struct loom_call *call);
void string_msetex(struct loom_call *call);

/* cmd_range.c: part of a value */
void string_append(struct loom_call *call);
void string_strlen(struct loom_call *call);
void string_getrange(struct loom_call *call);
void string_setrange(struct loom_call *call);

/* cmd_counter.c: numbers */
void string_incr(struct loom_call *call);
void string_decr(struct loom_call *call);
void string_incrby(struct loom_call *call);
void string_decrby(struct loom_call *call);
void string_incrbyfloat(struct loom_call *call);

/* cmd_lcs.c */
void string_lcs(struct loom_call *call);

#endif
