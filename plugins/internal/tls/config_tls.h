/* This header defines the settings of the section [tls]. All except `port` can be changed at run
 * time; see config.h. */
#ifndef PLUGINS_INTERNAL_TLS_CONFIG_TLS_H
#define PLUGINS_INTERNAL_TLS_CONFIG_TLS_H

#include "plugins/internal/tls/api.h"

struct tls_config {
    uint32_t port;            /* A separate TLS-only port for clients, or 0 for none. */
    uint32_t modes[TLS_USES]; /* The enum tls_mode for each enum tls_use. */
    const char *cert_file, *key_file, *key_password, *ca_file, *crl_file;
    const char *peer_cert_file, *peer_key_file, *peer_ca_file, *peer_names;
    uint32_t auth_clients; /* An enum tls_verify for client certificates. */
    /* Non-zero if a client is logged in under the common name of its certificate. */
    uint32_t auth_clients_user;
    const char *protocols, *ciphers, *ciphersuites, *groups;
    bool prefer_server_ciphers, migrate;
};

extern const struct config_table config_tls_table;

static inline const struct tls_config *tls_config(const struct config *config)
{
    return config_values(config, &config_tls_table);
}

/* config_tls_versions() converts the value of tls.protocols to a mask of enum tls_version. */
unsigned config_tls_versions(const char *protocols);

#endif
