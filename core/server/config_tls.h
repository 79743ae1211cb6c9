/* config_tls.h - the section [tls]; all but the port is live: see config.h. */
#ifndef CORE_SERVER_CONFIG_TLS_H
#define CORE_SERVER_CONFIG_TLS_H

#include "core/config/config_table.h"

/* What a port takes.  Closed: no new connection, which only server.port knows. */
enum tls_mode { TLS_OFF = 0, TLS_EITHER, TLS_ON, TLS_CLOSED };
enum tls_use { TLS_FOR_CLIENTS, TLS_FOR_PEERS, TLS_FOR_HTTP, TLS_USES };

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

/* config_client_port - the one that clients are told: server.port, without that tls.port. */
uint32_t config_client_port(const struct config *config);
/* config_tls_versions - of tls.protocols, as struct tls_settings has them. */
unsigned config_tls_versions(const char *protocols);
/* To Redis `port` is the one without TLS: setting it to 0, and back, is a change of tls.clients. */
void config_get_port(const struct config *config, const struct config_key *key, char *ret);
int config_set_port(const char *value, struct config_translation *ret, struct error *error);

#endif
