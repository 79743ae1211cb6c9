/* This file defines the [tls] settings, checks that they are consistent, and translates Redis'
 * `port` and `tls-port`. */
#include "plugins/tls/config_tls.h"

#include <string.h>
#include <strings.h>

#include "plugins/tls/certificates.h"

#define VERSION_UNKNOWN 4u

static const char *const client_modes[] = {"off", "optional", "on", "closed", NULL};
static const char *const modes[] = {"off", "optional", "on", NULL};
static const char *const auth_choices[] = {"no", "optional", "yes", NULL};
static const char *const user_choices[] = {"off", "CN", NULL};

unsigned config_tls_versions(const char *protocols)
{
    unsigned versions = 0;

    for (const char *at = protocols; *(at += strspn(at, ", ")) != '\0'; at += strcspn(at, ", ")) {
        struct slice word = slice_of(at, strcspn(at, ", "));

        if (word.bytes == 7 && strncasecmp(at, "TLSv1.2", 7) == 0) versions |= TLS_1_2;
        else if (word.bytes == 7 && strncasecmp(at, "TLSv1.3", 7) == 0) versions |= TLS_1_3;
        else versions |= VERSION_UNKNOWN;
    }
    return versions;
}

/* --- checks ----------------------------------------------------------------------------------- */

static int verify_protocols(const struct option_value *value, struct error *error)
{
    if (!(config_tls_versions(value->as.text) & VERSION_UNKNOWN)) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "expected TLSv1.2, TLSv1.3 or both: older versions are not safe");
}

static int check_tls(const struct config *config, struct error *error)
{
    const struct tls_config *own = tls_config(config);
    const uint32_t clients = own->modes[TLS_FOR_CLIENTS], peers = own->modes[TLS_FOR_PEERS];
    const bool has_cert = *own->cert_file != '\0', has_ca = *own->ca_file != '\0';
    const bool has_peer_cert = *own->peer_cert_file != '\0';
    const bool has_any_ca = has_ca || *own->peer_ca_file != '\0';
    const struct {
        bool broken;
        const char *sentence;
    } rules[] = {
        {has_cert != (*own->key_file != '\0'), "cert_file and key_file go together: set both"},
        {has_peer_cert != (*own->peer_key_file != '\0'),
         "peer_cert_file and peer_key_file go together: set both"},
        {!has_cert && own->port != 0, "port needs cert_file and key_file"},
        {!has_cert && (clients == TLS_EITHER || clients == TLS_ON),
         "clients needs cert_file and key_file"},
        {!has_cert && own->modes[TLS_FOR_HTTP] != TLS_OFF, "http needs cert_file and key_file"},
        {!has_cert && !has_peer_cert && peers != TLS_OFF, "peers needs cert_file and key_file"},
        {!has_any_ca && peers != TLS_OFF, "peers needs ca_file: who signs the nodes' certificates"},
        {own->migrate && (!has_any_ca || (!has_cert && !has_peer_cert)),
         "migrate needs cert_file, key_file and ca_file"},
        {!has_any_ca && *own->crl_file != '\0', "crl_file needs ca_file"},
        {!has_ca && own->auth_clients == TLS_REQUIRE,
         "auth_clients = yes needs ca_file: who signs the clients' certificates"},
        {own->auth_clients_user != 0 && (!has_ca || own->auth_clients == TLS_IGNORE),
         "auth_clients_user needs ca_file, and auth_clients = optional or yes"},
        {own->port != 0 && own->port == config->server.port,
         "port is [server] port: for TLS there leave it 0, and set clients = on or optional"},
    };

    for (size_t i = 0; i < sizeof rules / sizeof *rules; i++)
        if (rules[i].broken) return error_set(error, LOOM_E_CONFIG, "[tls] %s", rules[i].sentence);
    return 0;
}

static void warn_tls(struct config *config)
{
    const struct tls_config *own = tls_config(config);
    const struct config_key *cluster = config_find(config, "cluster.enabled");
    bool for_clients = own->port != 0 || own->modes[TLS_FOR_CLIENTS] != TLS_OFF;

    if (*own->cert_file != '\0' && !for_clients && own->modes[TLS_FOR_PEERS] == TLS_OFF &&
        own->modes[TLS_FOR_HTTP] == TLS_OFF)
        config_warn(config, "[tls] cert_file is set, but no port uses it: set clients = on");
    if (own->auth_clients == TLS_REQUIRE && config->server.port != 0 &&
        own->modes[TLS_FOR_CLIENTS] < TLS_ON)
        config_warn(config,
                    "[tls] auth_clients = yes, but port %u takes clients without TLS, and so "
                    "without a certificate: set clients = on",
                    config->server.port);
    if (for_clients && cluster != NULL && cluster->value.as.truth &&
        own->modes[TLS_FOR_PEERS] != TLS_ON)
        config_warn(config, "[tls] clients have TLS, but their data go to the other nodes without "
                            "it: set peers = on");
}

/* --- Redis' two ports ------------------------------------------------------------------------- */

static bool takes_plaintext(uint32_t mode) { return mode == TLS_OFF || mode == TLS_EITHER; }
static bool takes_tls(uint32_t mode) { return mode == TLS_ON || mode == TLS_EITHER; }

static void get_plain_port(const struct config *config, const struct config_key *key, char *ret)
{
    bool is_open = takes_plaintext(tls_config(config)->modes[TLS_FOR_CLIENTS]);

    snprintf(ret, OPTION_TEXT_MAX, "%s", is_open ? key->text : "0");
}

static void get_tls_port(const struct config *config, const struct config_key *key, char *ret)
{
    const struct tls_config *own = tls_config(config);
    bool is_shared = own->port == 0 && takes_tls(own->modes[TLS_FOR_CLIENTS]);

    (void)key;
    snprintf(ret, OPTION_TEXT_MAX, "%u", is_shared ? config->server.port : own->port);
}

/* translate_port() converts a CONFIG SET of Redis' `port` or `tls-port` into a change of
 * tls.clients. The value 0 disables that kind of connection (plaintext or TLS) on server.port, and
 * the number of server.port enables it. Any other value is left unchanged and is rejected later. */
static void switch_kind(const char *value, bool of_tls, struct config_translation *ret)
{
    const struct config *config = ret->config;
    uint32_t mode = tls_config(config)->modes[TLS_FOR_CLIENTS];
    uint64_t port;

    if (*tls_config(config)->cert_file == '\0' || config->server.port == 0 ||
        !bytes_to_u64(slice_of_text(value), &port) || (port != 0 && port != config->server.port))
        return;
    bool tls = of_tls ? port != 0 : takes_tls(mode);
    bool plaintext = of_tls ? takes_plaintext(mode) : port != 0;
    const char *word =
        client_modes[tls ? (plaintext ? TLS_EITHER : TLS_ON) : (plaintext ? TLS_OFF : TLS_CLOSED)];

    snprintf(ret->text, sizeof ret->text, "%u", of_tls ? 0 : config->server.port);
    ret->also = (struct config_pair){slice_of_text("tls.clients"), slice_of_text(word)};
}

static int set_plain_port(const char *value, struct config_translation *ret, struct error *error)
{
    (void)error;
    switch_kind(value, false, ret);
    return 0;
}

static int set_tls_port(const char *value, struct config_translation *ret, struct error *error)
{
    (void)error;
    if (tls_config(ret->config)->port == 0) switch_kind(value, true, ret);
    return 0;
}

/* In Redis, `port` is the port without TLS, so setting it to 0 and back changes tls.clients. */
static int prepare_ports(struct config *config, char *const *environment, struct error *error)
{
    struct config_row *plain = &config_find(config, "server.port")->row;

    (void)environment, (void)error;
    plain->get = get_plain_port;
    plain->set = set_plain_port;
    config->second_port = config_find(config, "tls.port");
    return 0;
}

/* --- settings --------------------------------------------------------------------------------- */

#define LOADED .apply = certificates_apply_files, .with_section = true
#define CHOSEN .apply = certificates_apply_modes, .with_section = true
#define CONFIG_VALUES struct tls_config
/* clang-format off */
static const struct config_row rows[] = {
    CONFIG_ROW("tls", "port", U32, port, "0", 0, 65535,
        "A second port for clients, with TLS only; 0: none.",
        .redis = "tls-port", .get = get_tls_port, .set = set_tls_port),
    CONFIG_ROW("tls", "clients", CHOICE, modes[TLS_FOR_CLIENTS], "off", 0, 0,
        "TLS on [server] port: off, on, or optional (told by the first byte); closed takes no new "
        "connection there.",
        .option.choices = client_modes, CHOSEN),
    CONFIG_ROW("tls", "peers", CHOICE, modes[TLS_FOR_PEERS], "off", 0, 0,
        "Mutual TLS between nodes: off, on, or optional (with those that have it, while a cluster "
        "changes over).",
        .option.choices = modes, CHOSEN),
    CONFIG_ROW("tls", "http", CHOICE, modes[TLS_FOR_HTTP], "off", 0, 0,
        "HTTPS for health and metrics: off, on, or optional (told by the first byte).",
        .option.choices = modes, CHOSEN),
    CONFIG_ROW("tls", "migrate", BOOL, migrate, "false", 0, 0,
        "MIGRATE reaches its target by TLS, with the certificate and the authorities for peers.",
        CHOSEN),
    CONFIG_ROW("tls", "cert_file", STR, cert_file, "", 0, 1024,
        "This node's certificate, then its intermediates, in PEM; like all these files it is read "
        "again when it changes.",
        .redis = "tls-cert-file", .always_applied = true, LOADED),
    CONFIG_ROW("tls", "key_file", STR, key_file, "", 0, 1024,
        "The private key of that certificate.",
        .redis = "tls-key-file", .always_applied = true, LOADED),
    CONFIG_ROW("tls", "key_password", STR, key_password, "", 0, 512,
        "Password of the key files, if they are encrypted.",
        .secret = true, .redis = "tls-key-file-pass", LOADED),
    CONFIG_ROW("tls", "ca_file", STR, ca_file, "", 0, 1024,
        "The authorities whose certificates of clients and of nodes are believed.",
        .redis = "tls-ca-cert-file", .always_applied = true, LOADED),
    CONFIG_ROW("tls", "crl_file", STR, crl_file, "", 0, 1024,
        "Revocation lists, a current one of each authority that signs for clients or nodes; empty: "
        "none is asked.",
        .always_applied = true, LOADED),
    CONFIG_ROW("tls", "auth_clients", CHOICE, auth_clients, "optional", 0, 0,
        "Whether a client must show a certificate of ca_file: yes, no, or optional (one that is "
        "shown must be good).",
        .option.choices = auth_choices, .redis = "tls-auth-clients", CHOSEN),
    CONFIG_ROW("tls", "auth_clients_user", CHOICE, auth_clients_user, "off", 0, 0,
        "CN: a client is logged in as the user whom its certificate's common name names.",
        .option.choices = user_choices, .redis = "tls-auth-clients-user", CHOSEN),
    CONFIG_ROW("tls", "peer_cert_file", STR, peer_cert_file, "", 0, 1024,
        "Another certificate to show to the other nodes; empty: cert_file.",
        .redis = "tls-client-cert-file", .always_applied = true, LOADED),
    CONFIG_ROW("tls", "peer_key_file", STR, peer_key_file, "", 0, 1024,
        "The private key of that one.",
        .redis = "tls-client-key-file", .always_applied = true, LOADED),
    CONFIG_ROW("tls", "peer_ca_file", STR, peer_ca_file, "", 0, 1024,
        "Other authorities for the nodes' certificates; empty: ca_file.",
        .always_applied = true, LOADED),
    CONFIG_ROW("tls", "peer_names", STR, peer_names, "", 0, 1024,
        "Nodes that may join though discovery does not name them, separated by commas: cache-*, or "
        "cache-*.example.org if their certificates have that domain.",
        CHOSEN),
    CONFIG_ROW("tls", "protocols", STR, protocols, "", 0, 64,
        "TLSv1.2 or TLSv1.3; empty: both.",
        .verify = verify_protocols, .accepts = "TLSv1.2, TLSv1.3, both or nothing",
        .redis = "tls-protocols", LOADED),
    CONFIG_ROW("tls", "ciphers", STR, ciphers, "", 0, 1024,
        "Ciphers of TLS 1.2, as OpenSSL lists them; empty: " TLS_CIPHERS ".",
        .redis = "tls-ciphers", LOADED),
    CONFIG_ROW("tls", "ciphersuites", STR, ciphersuites, "", 0, 1024,
        "Cipher suites of TLS 1.3; empty: OpenSSL's.",
        .redis = "tls-ciphersuites", LOADED),
    CONFIG_ROW("tls", "groups", STR, groups, "", 0, 256,
        "Groups for the key exchange; empty: " TLS_GROUPS
        ", and X25519MLKEM768 where OpenSSL "
        "has it.",
        LOADED),
    CONFIG_ROW("tls", "prefer_server_ciphers", BOOL, prefer_server_ciphers, "false", 0, 0,
        "Choose the cipher by this node's order instead of the client's.",
        .redis = "tls-prefer-server-ciphers", LOADED),
    {0},
};
/* clang-format on */

const struct config_table config_tls_table = {.rows = rows,
                                              .values_bytes = sizeof(struct tls_config),
                                              .prepare = prepare_ports,
                                              .check = check_tls,
                                              .warn = warn_tls};
