/* This header lets other plugins use TLS without linking to this plugin or to OpenSSL.
 *
 * The table is a service, which tls_find() returns. Call the functions only through the table. The
 * headers below are included for their types and constants. They and certificates.h document each
 * function, its thread and the ownership of its result. */
#ifndef PLUGINS_INTERNAL_TLS_API_H
#define PLUGINS_INTERNAL_TLS_API_H

#include "core/config/config_table.h"
#include "core/server/service.h"
#include "plugins/internal/tls/relay.h"

#define CERTIFICATES_NAMES_BYTES 1025

/* The kinds of connection that a port accepts: plaintext, either, TLS, or none. Only server.port
 * can be TLS_CLOSED. */
enum tls_mode { TLS_OFF = 0, TLS_EITHER, TLS_ON, TLS_CLOSED };
enum tls_use { TLS_FOR_CLIENTS, TLS_FOR_PEERS, TLS_FOR_HTTP, TLS_USES };

struct certificates; /* The instance is server->certificates. */

#define SERVICE_TLS "tls"
struct tls_api {
    /* Each member NAME points to certificates_NAME() of certificates.h. */
    enum tls_mode (*mode)(const struct certificates *certs, enum tls_use use);
    struct tls_session *(*session)(struct certificates *certs, enum tls_use use,
                                   enum tls_role role);
    enum tls_mode (*client_mode)(const struct certificates *certs);
    struct tls_session *(*client_session)(struct certificates *certs);
    bool (*admits_client)(const struct certificates *certs, const struct tls_session *session);
    bool (*client_user)(const struct certificates *certs, const struct tls_session *session,
                        char ret[TLS_NAME_BYTES]);
    struct tls_context *(*for_migrate)(struct certificates *certs);
    void (*peer_names)(struct certificates *certs, char ret[CERTIFICATES_NAMES_BYTES]);
    bool (*is_revoked)(struct certificates *certs, enum tls_use use,
                       const struct tls_session *session, uint32_t *generation);
    void (*accepted)(struct certificates *certs, enum tls_use use);
    void (*refused)(struct certificates *certs, enum tls_use use, const char *from,
                    const char *reason);

    /* Each member NAME points to tls_NAME() of session.h. */
    bool (*is_client_hello)(struct loom_slice bytes);
    void (*session_close)(struct tls_session *session);
    void (*feed)(struct tls_session *session, struct loom_slice bytes);
    enum tls_result (*handshake)(struct tls_session *session);
    bool (*is_established)(const struct tls_session *session);
    ssize_t (*read)(struct tls_session *session, char *at, size_t capacity);
    bool (*write)(struct tls_session *session, const void *at, size_t bytes);
    void (*end)(struct tls_session *session);
    struct loom_slice (*output)(const struct tls_session *session);
    void (*sent)(struct tls_session *session, size_t n);
    int (*send)(struct tls_session *session, int fd);
    const char *(*failure)(const struct tls_session *session);
    bool (*has_name)(const struct tls_session *session, const char *name);
    bool (*has_exact_name)(const struct tls_session *session, const char *name);
    bool (*may_serve)(const struct tls_session *session);

    /* Each member NAME points to tls_NAME() of context.h or relay.h. These functions do not need a
     * running server. */
    int (*context_open)(const struct tls_settings *settings, struct tls_context **ret,
                        struct error *error);
    void (*context_release)(struct tls_context *context);
    int (*relay_open)(struct tls_context *context, int fd, const char *host, int limit_ms,
                      struct tls_relay **ret, int *ret_fd, struct error *error);
    void (*relay_close)(struct tls_relay *relay);
};

/* tls_find() returns the table, or NULL if the plugin is disabled. [any-thread] */
static inline const struct tls_api *tls_find(void) { return service_find(SERVICE_TLS); }

/* tls_configured_mode() returns the value of the setting "tls.peers" or "tls.http", or TLS_OFF if
 * the plugin is disabled. Call it during startup or with the configuration lock held. */
static inline enum tls_mode tls_configured_mode(const struct config *config, const char *name)
{
    const struct config_key *key = config_find(config, name);

    return key != NULL ? (enum tls_mode)key->value.as.integer : TLS_OFF;
}

#endif
