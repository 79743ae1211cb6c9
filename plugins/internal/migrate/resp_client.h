/* This is a minimal RESP2 client that reads one reply at a time.
 *
 * Its calls block, so it needs its own thread. After the first failure, all later calls fail. */
#ifndef PLUGINS_INTERNAL_MIGRATE_RESP_CLIENT_H
#define PLUGINS_INTERNAL_MIGRATE_RESP_CLIENT_H

#include "plugins/internal/tls/api.h"

#define RESP_CLIENT_LINE_BYTES 1024

struct resp_client {
    int fd;                 /* A non-blocking socket, or -1. */
    uint64_t timeout_ms;    /* Timeout without progress; 0 means none. */
    const uint32_t *cancel; /* Once this flag is set, every wait fails. */
    /* NULL, or the operation that failed: "connecting", "writing" or "reading". */
    const char *failed;
    size_t bulk_max_bytes;
    struct tls_context *tls;       /* Borrowed, or NULL for plaintext. */
    const struct tls_api *tls_api; /* Needed only if tls is set. */

    /* The remaining members are private. */
    struct tls_relay *relay;
    char *bulk;
    size_t n_buffered;
    char buffer[RESP_CLIENT_LINE_BYTES];
};

/* A reply, or the header of an array. kind is 0 if the connection has failed. */
struct resp_client_reply {
    char kind;                         /* The RESP type byte: + - : $ or *. */
    int64_t number;                    /* The integer or the length; -1 for null. */
    struct loom_slice bulk;            /* Valid until the next reply is read. */
    char line[RESP_CLIENT_LINE_BYTES]; /* The first line without its type byte. */
};

/* resp_client_connect() returns false on failure. It sets error only if the TLS handshake
 * failed. */
bool resp_client_connect(struct resp_client *d, const char *host, const char *port,
                         struct error *error);
void resp_client_send(struct resp_client *d, uint32_t argc, const struct loom_slice *argv);
/* resp_client_receive() reads one reply, and returns ret->kind. */
char resp_client_receive(struct resp_client *d, struct resp_client_reply *ret);
void resp_client_close(struct resp_client *d);

#endif
