/* config_tls.h - the section [tls]; all but the port is live: see config.h. */
#ifndef PLUGINS_TLS_CONFIG_TLS_H
#define PLUGINS_TLS_CONFIG_TLS_H

#include "plugins/tls/api.h"

struct tls_config {
    uint32_t port;            /* for clients, TLS only; 0: none */
    uint32_t modes[TLS_USES]; /* enum tls_mode */
    const char *cert_file, *key_file, *key_password, *ca_file, *crl_file;
    const char *peer_cert_file, *peer_key_file, *peer_ca_file, *peer_names;
    uint32_t auth_clients;      /* enum tls_verify */
    uint32_t auth_clients_user; /* not 0: a certificate's common name logs in */
    const char *protocols, *ciphers, *ciphersuites, *groups;
    bool prefer_server_ciphers, migrate;
};

extern const struct config_table config_tls_table;

static inline const struct tls_config *tls_config(const struct config *config)
{
    return config_values(config, &config_tls_table);
}

/* config_tls_versions - of tls.protocols, as struct tls_settings has them. */
unsigned config_tls_versions(const char *protocols);

#endif
