/* link.h - the connection to one node: reach it, authenticate, ask, with deadlines and sentences.
 *
 * hiredis speaks the protocol (RESP2: maps arrive as flat lists).  Not here: what a command means.
 */
#ifndef TOOLS_LOOMCTL_LINK_H
#define TOOLS_LOOMCTL_LINK_H

#include <hiredis/hiredis.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "core/base/bytes.h"
#include "core/base/error.h"

#define LINK_CONNECT_MS 3000
#define LINK_REPLY_MS 10000
#define LINK_BULK_REPLY_MS 120000 /* a value may have millions of elements */
#define LINK_WORDS_MAX 8

struct link_tls { /* borrowed; NULL: not given */
    bool on;
    const char *cacert; /* NULL: the system's authorities */
    const char *cert, *key;
    const char *sni; /* what the node's certificate must be for, if not the host that is dialled */
};

/* link_tls_from_environment - PREFIX_CACERT, _CERT, _KEY and _SNI replace what is there, and turn
 * TLS on; PREFIX_TLS says yes or, by "no", "off", "false" or "0", no. */
void link_tls_from_environment(struct link_tls *tls, const char *prefix);
struct link {
    struct link_tls tls; /* set before link_open(); zeroed: none */
    struct tls_relay *relay;
    redisContext *redis;
    const char *user; /* set before link_open(); NULL: the default user */
    char where[160];  /* "HOST port PORT", for sentences */
};

static inline struct slice bulk_of(const redisReply *reply)
{
    return slice_of(reply->str, reply->len);
}

/* link_open - connect and, with a password, authenticate.  LOOM_E_IO: the node cannot be reached;
 * LOOM_E_CONFIG: it refused the password.  No sentence ever holds the password. */
int link_open(struct link *link, const char *host, uint16_t port, const char *password,
              struct error *error);
void link_close(struct link *link);

/* A command's words end at the first NULL. */
#define WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})

/* link_ask - one command.  *ret is the caller's, for freeReplyObject(); it is never an error reply:
 * those are returned as LOOM_E_INVALID with the node's words. */
int link_ask(struct link *link, const char *const *words, redisReply **ret, struct error *error);
/* link_ask_for - the same of a subcommand whose reply must be of this type (REDIS_REPLY_*); another
 * is link_unexpected(), and the caller's too. */
int link_ask_for(struct link *link, int type, const char *const *words, redisReply **ret,
                 struct error *error);
/* link_ask_info - a number of this section of INFO.  LOOM_E_INVALID: it is not there. */
int link_ask_info(struct link *link, const char *section, const char *name, uint64_t *ret,
                  struct error *error);
/* A pipeline.  link_send - one more command, of at most LINK_WORDS_MAX words of any bytes (copied).
 * link_receive - the reply to the oldest one, as link_ask() gives it. */
int link_send(struct link *link, int n_words, const struct slice *words, struct error *error);
int link_receive(struct link *link, redisReply **ret, struct error *error);
/* link_send_raw - commands that are RESP already (copied).
 * link_receive_any - as link_receive(), but an error reply is a reply.
 * link_refused - LOOM_E_INVALID, with the words of an error reply. */
int link_send_raw(struct link *link, struct slice commands, struct error *error);
int link_receive_any(struct link *link, redisReply **ret, struct error *error);
int link_refused(const struct link *link, const redisReply *reply, struct error *error);
/* link_prepare_bulk - before all keys are read or written: replies may take LINK_BULK_REPLY_MS.
 * LOOM_E_INVALID: the node redirects, so it shows and takes only the keys that it leads. */
int link_prepare_bulk(struct link *link, struct error *error);
/* link_tell - one command whose success says no more than OK. */
int link_tell(struct link *link, const char *const *words, struct error *error);
/* link_shutdown - SHUTDOWN: success is that the node hangs up. */
int link_shutdown(struct link *link, struct error *error);

/* link_field - the value of one name in a reply that is a map; NULL: not there, or not of that
 * type (REDIS_REPLY_*; 0: any). */
const redisReply *link_field(const redisReply *map, const char *name, int type);
struct slice link_text(const redisReply *map, const char *name); /* empty: no such string */
/* link_value_in - of one name in a text like "a=1 b=2", with these two marks; empty: not there. */
struct slice link_value_in(struct slice text, const char *name, char equals, char between);
struct slice link_info_field(struct slice info, const char *name); /* the same of INFO */
/* link_unexpected - LOOM_E_INVALID: the reply to a command has another shape than it should. */
int link_unexpected(const struct link *link, const char *command, struct error *error);

#endif
