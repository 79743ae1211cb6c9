/* dialogue.h - the client's side of a connection to a server: RESP2, one reply at a time.
 *
 * Calls block, so this is for a thread of its own.  After the first failure all of them fail.
 */
#ifndef PLUGINS_MIGRATE_DIALOGUE_H
#define PLUGINS_MIGRATE_DIALOGUE_H

#include "core/base/bytes.h"
#include "plugins/tls/api.h"

#define DIALOGUE_LINE_BYTES 1024

struct dialogue {
    int fd;                 /* not blocking; -1: none */
    uint64_t timeout_ms;    /* without progress; 0: none */
    const uint32_t *cancel; /* relaxed: once it is set, every wait fails */
    const char *failed;     /* NULL, or at what: "connecting", "writing", "reading" */
    size_t bulk_max_bytes;
    struct tls_context *tls;       /* borrowed; NULL: plaintext */
    const struct tls_api *tls_api; /* needed only with a context */

    /* the rest is private */
    struct tls_relay *relay;
    char *bulk;
    size_t n_buffered;
    char buffer[DIALOGUE_LINE_BYTES];
};

/* A reply, or the head of an array.  kind 0: the dialogue has failed. */
struct heard {
    char kind;                      /* + - : $ * */
    int64_t number;                 /* the integer, or the length; -1: null */
    struct slice bulk;              /* good until the next one is heard */
    char line[DIALOGUE_LINE_BYTES]; /* without its kind */
};

/* dialogue_connect - false: error has the reason if that is TLS. */
bool dialogue_connect(struct dialogue *d, const char *host, const char *port, struct error *error);
void dialogue_say(struct dialogue *d, uint32_t argc, const struct slice *argv);
/* dialogue_hear - returns ret->kind. */
char dialogue_hear(struct dialogue *d, struct heard *ret);
void dialogue_close(struct dialogue *d);

#endif
