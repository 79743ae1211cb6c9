/* A link is loomctl's connection to one node. It connects, authenticates and sends commands, with
 * timeouts and readable errors.
 *
 * hiredis implements the protocol. It uses RESP2, so maps arrive as flat lists. */
#ifndef TOOLS_LOOMCTL_CLIENT_LINK_H
#define TOOLS_LOOMCTL_CLIENT_LINK_H

#include <hiredis/hiredis.h>
#include <stdint.h>

#include "core/base/bytes.h"
#include "core/base/error.h"
#include "tools/loomctl/client/refusal.h"

#define LINK_CONNECT_MS 3000
#define LINK_REPLY_MS 10000
#define LINK_BULK_REPLY_MS 120000 /* A value may have millions of elements. */
#define LINK_WORDS_MAX 16

struct link_address {
    char host[256]; /* A name, an IP address without brackets, or the path of a Unix socket. */
    uint16_t port;  /* This is 0 if the address has no port. */
};

/* link_address_parse() accepts HOST:PORT, [IPV6]:PORT and an absolute path. Unless needs_port is
 * true, it also accepts HOST, IPV6 and [IPV6]. Errors: LOOM_E_CONFIG. */
int link_address_parse(const char *text, bool needs_port, struct link_address *ret,
                       struct error *error);

struct link_tls { /* The strings are borrowed, and NULL if not given. */
    bool on;
    const char *cacert; /* If this is NULL, the system's CA certificates are used. */
    const char *cert, *key;
    /* The name expected in the node's certificate, if it is not the host name. */
    const char *sni;
};

/* link_tls_from_environment() applies the variables PREFIX_CACERT, _CERT, _KEY and _SNI, each of
 * which also turns TLS on. PREFIX_TLS turns TLS off if it is "no", "off", "false" or "0", and on
 * otherwise. */
void link_tls_from_environment(struct link_tls *tls, const char *prefix);
struct link {
    struct link_tls tls; /* Set this before link_open(). All zeros means no TLS. */
    struct tls_relay *relay;
    redisContext *redis;
    const char *user; /* Set this before link_open(). NULL means the default user. */
    char where[160];  /* "HOST:PORT" or the path of a Unix socket, for messages. */
    /* The bits of enum refusal_bit for the error that link_refused() has reported. The next reply
     * or failure of the connection clears them. */
    unsigned refusal;
};

static inline struct loom_slice bulk_of(const redisReply *reply)
{
    return slice_of(reply->str, reply->len);
}

/* link_open() connects, and authenticates if there is a password. No error message contains the
 * password.
 * Errors: LOOM_E_IO if the node is unreachable, LOOM_E_CONFIG if it refuses the password. */
int link_open(struct link *link, const char *host, uint16_t port, const char *password,
              struct error *error);
void link_close(struct link *link);

/* WORDS() builds the NULL-terminated argument list of a command. */
#define WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})

/* link_ask() sends one command and waits for its reply. The caller frees *ret with
 * freeReplyObject(). An error reply is returned as LOOM_E_INVALID with the node's message, and
 * never in *ret. */
int link_ask(struct link *link, const char *const *words, redisReply **ret, struct error *error);
/* link_ask_for() is link_ask() for a subcommand whose reply must have the given type
 * (REDIS_REPLY_*). Another type gives the error of link_unexpected(), and the caller must still
 * free *ret. */
int link_ask_for(struct link *link, int type, const char *const *words, redisReply **ret,
                 struct error *error);
/* link_ask_info() reads a numeric field from a section of INFO. It returns LOOM_E_INVALID if the
 * field is missing. */
int link_ask_info(struct link *link, const char *section, const char *name, uint64_t *ret,
                  struct error *error);
/* link_send() adds a command to the pipeline. It copies the arguments, which may be binary and
 * number at most LINK_WORDS_MAX. link_receive() returns the oldest outstanding reply in the same
 * way as link_ask(). */
int link_send(struct link *link, int n_words, const struct loom_slice *words, struct error *error);
int link_receive(struct link *link, redisReply **ret, struct error *error);
/* link_send_raw() adds commands that are already encoded as RESP. link_receive_any() is
 * link_receive(), except that it returns an error reply in *ret. link_refused() converts an error
 * reply to LOOM_E_INVALID, and sets link->refusal. */
int link_send_raw(struct link *link, struct loom_slice commands, struct error *error);
int link_receive_any(struct link *link, redisReply **ret, struct error *error);
int link_refused(struct link *link, const redisReply *reply, struct error *error);
/* link_prepare_bulk() prepares the link for reading or writing all keys, and raises the timeout to
 * LINK_BULK_REPLY_MS. It returns LOOM_E_INVALID if the node redirects clients, because such a node
 * serves only the keys that it leads. */
int link_prepare_bulk(struct link *link, struct error *error);
/* link_run() sends one command, and discards its reply unless it is an error. */
int link_run(struct link *link, const char *const *words, struct error *error);
/* link_shutdown() sends SHUTDOWN. It succeeds if the node closes the connection. */
int link_shutdown(struct link *link, struct error *error);

/* link_field() returns the value of a field in a map reply. It returns NULL if the field is missing
 * or does not have the given type (REDIS_REPLY_*, or 0 for any type). */
const redisReply *link_field(const redisReply *map, const char *name, int type);
/* link_text() returns a string field, or an empty slice if there is none. */
struct loom_slice link_text(const redisReply *map, const char *name);
/* link_value_in() returns the value of name in a text such as "a=1 b=2", given the two separators.
 * The result is empty if name is missing. */
struct loom_slice link_value_in(struct loom_slice text, const char *name, char equals,
                                char between);
/* link_info_field() does the same for the text of INFO. */
struct loom_slice link_info_field(struct loom_slice info, const char *name);
/* link_unexpected() returns LOOM_E_INVALID, with a message that the reply to command has the wrong
 * structure. */
int link_unexpected(const struct link *link, const char *command, struct error *error);

#endif
