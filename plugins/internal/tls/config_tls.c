/* This file defines the [tls] settings, checks that they are consistent, and translates Redis'
 * `port` and `tls-port`. */
#include "plugins/internal/tls/config_tls.h"

#include <string.h>
#include <strings.h>

#include "plugins/internal/tls/certificates.h"

#define VERSION_UNKNOWN 4u

static const char *const client_modes[] = {"off", "optional", "on", "closed", NULL};
static const char *const modes[] = {"off", "optional", "on", NULL};
static const char *const auth_choices[] = {"no", "optional", "yes", NULL};
static const char *const user_choices[] = {"off", "CN", NULL};

unsigned config_tls_versions(const char *protocols)
{
    unsigned versions = 0;

    for (const char *at = protocols; *(at += strspn(at, ", ")) != '\0'; at += strcspn(at, ", ")) {
        struct loom_slice word = slice_of(at, strcspn(at, ", "));

        if (word.len == 7 && strncasecmp(at, "TLSv1.2", 7) == 0) versions |= TLS_1_2;
        else if (word.len == 7 && strncasecmp(at, "TLSv1.3", 7) == 0) versions |= TLS_1_3;
        else versions |= VERSION_UNKNOWN;
    }
    return versions;
}

/* --- checks ----------------------------------------------------------------------------------- */

static int verify_protocols(const struct option_value *value, struct error *error)
{
    if (!(config_tls_versions(value->as.text) & VERSION_UNKNOWN)) return 0;
    return error_set(
        error, LOOM_E_CONFIG,
        "expected TLSv1.2, TLSv1.3 or both; older TLS versions are insecure and not supported");
}

static int check_tls(const struct config *config, struct error *error)
{
    const struct tls_config *settings = tls_config(config);
    const uint32_t clients = settings->modes[TLS_FOR_CLIENTS],
                   peers = settings->modes[TLS_FOR_PEERS];
    const bool has_cert = *settings->cert_file != '\0', has_ca = *settings->ca_file != '\0';
    const bool has_peer_cert = *settings->peer_cert_file != '\0';
    const bool has_any_ca = has_ca || *settings->peer_ca_file != '\0';
    const struct {
        bool broken;
        const char *message;
    } rules[] = {
        {has_cert != (*settings->key_file != '\0'), "cert_file and key_file must be set together"},
        {has_peer_cert != (*settings->peer_key_file != '\0'),
         "peer_cert_file and peer_key_file must be set together"},
        {!has_cert && settings->port != 0, "port needs cert_file and key_file"},
        {!has_cert && (clients == TLS_EITHER || clients == TLS_ON),
         "clients needs cert_file and key_file"},
        {!has_cert && settings->modes[TLS_FOR_HTTP] != TLS_OFF,
         "http needs cert_file and key_file"},
        {!has_cert && !has_peer_cert && peers != TLS_OFF, "peers needs cert_file and key_file"},
        {!has_any_ca && peers != TLS_OFF,
         "peers needs ca_file, the certificate authority (CA) that signs the nodes' certificates"},
        {settings->migrate && (!has_any_ca || (!has_cert && !has_peer_cert)),
         "migrate needs cert_file, key_file and ca_file"},
        {!has_any_ca && *settings->crl_file != '\0', "crl_file needs ca_file"},
        {!has_ca && settings->auth_clients == TLS_REQUIRE,
         "auth_clients = yes needs ca_file, the certificate authority (CA) that signs the clients' "
         "certificates"},
        {settings->auth_clients_user != 0 && (!has_ca || settings->auth_clients == TLS_IGNORE),
         "auth_clients_user needs ca_file, and auth_clients = optional or yes"},
        {settings->port != 0 && settings->port == config->server.port,
         "port must differ from [server] port. To use TLS on [server] port, set port = 0 and "
         "clients = on or optional"},
    };

    for (size_t i = 0; i < sizeof rules / sizeof *rules; i++)
        if (rules[i].broken)
            return error_set(error, LOOM_E_CONFIG, "invalid TLS configuration: [tls] %s",
                             rules[i].message);
    return 0;
}

static void warn_tls(struct config *config)
{
    const struct tls_config *settings = tls_config(config);
    bool for_clients = settings->port != 0 || settings->modes[TLS_FOR_CLIENTS] != TLS_OFF;
    uint32_t plain_port = settings->port != 0 ? config->server.port : config_first_port(config);

    if (*settings->cert_file != '\0' && !for_clients && settings->modes[TLS_FOR_PEERS] == TLS_OFF &&
        settings->modes[TLS_FOR_HTTP] == TLS_OFF)
        config_warn(config, "TLS certificate is unused: [tls] cert_file is set, but no port has "
                            "TLS enabled. Set clients = on");
    if (settings->auth_clients == TLS_REQUIRE && plain_port != 0 &&
        settings->modes[TLS_FOR_CLIENTS] < TLS_ON)
        config_warn(config,
                    "client certificates cannot be enforced: [tls] auth_clients = yes, but port %u "
                    "also accepts clients without TLS. Set clients = on",
                    plain_port);
    if (for_clients && config_is_clustered(config) && settings->modes[TLS_FOR_PEERS] != TLS_ON)
        config_warn(config, "cluster traffic may be unencrypted: clients use TLS, but their data "
                            "can be sent to other nodes without it. Set [tls] peers = on");
}

/* --- Redis' two ports ------------------------------------------------------------------------- */

static bool accepts_plaintext(uint32_t mode) { return mode == TLS_OFF || mode == TLS_EITHER; }
static bool accepts_tls(uint32_t mode) { return mode == TLS_ON || mode == TLS_EITHER; }

static void get_plain_port(const struct config *config, const struct config_key *key, char *ret)
{
    bool is_open = accepts_plaintext(tls_config(config)->modes[TLS_FOR_CLIENTS]);

    snprintf(ret, OPTION_TEXT_MAX, "%s", is_open ? key->text : "0");
}

static void get_tls_port(const struct config *config, const struct config_key *key, char *ret)
{
    const struct tls_config *settings = tls_config(config);
    bool is_shared = settings->port == 0 && accepts_tls(settings->modes[TLS_FOR_CLIENTS]);

    (void)key;
    snprintf(ret, OPTION_TEXT_MAX, "%u", is_shared ? config->server.port : settings->port);
}

/* translate_port() converts a CONFIG SET of Redis' `port` or `tls-port` into a change of
 * tls.clients. The value 0 disables that kind of connection (plaintext or TLS) on server.port, and
 * the number of server.port enables it. Any other value is left unchanged and is rejected later. */
static void translate_port(const char *value, bool is_tls_port, struct config_translation *ret)
{
    const struct config *config = ret->config;
    uint32_t mode = tls_config(config)->modes[TLS_FOR_CLIENTS];
    uint64_t port;

    if (*tls_config(config)->cert_file == '\0' || config->server.port == 0 ||
        !bytes_to_u64(slice_of_text(value), &port) || (port != 0 && port != config->server.port))
        return;
    bool tls = is_tls_port ? port != 0 : accepts_tls(mode);
    bool plaintext = is_tls_port ? accepts_plaintext(mode) : port != 0;
    const char *word =
        client_modes[tls ? (plaintext ? TLS_EITHER : TLS_ON) : (plaintext ? TLS_OFF : TLS_CLOSED)];

    snprintf(ret->text, sizeof ret->text, "%u", is_tls_port ? 0 : config->server.port);
    ret->also[0] = (struct config_pair){slice_of_text("tls.clients"), slice_of_text(word), false};
}

static int set_plain_port(const char *value, struct config_translation *ret, struct error *error)
{
    (void)error;
    translate_port(value, false, ret);
    return 0;
}

static int set_tls_port(const char *value, struct config_translation *ret, struct error *error)
{
    (void)error;
    if (tls_config(ret->config)->port == 0) translate_port(value, true, ret);
    return 0;
}

/* In Redis, `port` is the port without TLS, so setting it to 0 and back changes tls.clients. */
static int prepare_ports(struct config *config, char *const *environment, struct error *error)
{
    struct config_def *plain = &config_find(config, "server.port")->def;

    (void)environment, (void)error;
    plain->get = get_plain_port;
    plain->set = set_plain_port;
    config->second_port = config_find(config, "tls.port");
    return 0;
}

/* --- settings --------------------------------------------------------------------------------- */

#define APPLY_FILES .apply = certificates_apply_files, .with_section = true
#define APPLY_MODES .apply = certificates_apply_modes, .with_section = true
#define CONFIG_VALUES struct tls_config
/* clang-format off */
static const struct config_def tls_setting_defs[] = {
    CONFIG_DEF("tls", "port", U32, port, "0", 0, 65535,
        "An additional client port that accepts only TLS. 0 disables it.",
        .redis = "tls-port", .get = get_tls_port, .set = set_tls_port),
    CONFIG_DEF("tls", "clients", CHOICE, modes[TLS_FOR_CLIENTS], "off", 0, 0,
        "Whether clients use TLS on [server] port: off, on, or optional (detected from the first "
        "byte of each connection). The value closed refuses all new connections on that port.",
        .option.choices = client_modes, APPLY_MODES),
    CONFIG_DEF("tls", "peers", CHOICE, modes[TLS_FOR_PEERS], "off", 0, 0,
        "Whether cluster nodes use mutual TLS with each other: off, on, or optional. With "
        "optional, TLS is used with the nodes that support it, which allows a running cluster to "
        "switch over.",
        .option.flags = LOOM_OPTION_PROTECTED, .option.choices = modes, APPLY_MODES),
    CONFIG_DEF("tls", "http", CHOICE, modes[TLS_FOR_HTTP], "off", 0, 0,
        "Whether the health and metrics endpoints use HTTPS: off, on, or optional (detected from "
        "the first byte of each connection).",
        .option.choices = modes, APPLY_MODES),
    CONFIG_DEF("tls", "migrate", BOOL, migrate, "false", 0, 0,
        "If true, MIGRATE connects to its target with TLS, using the certificate and the CA that "
        "are configured for peers.",
        APPLY_MODES),
    CONFIG_DEF("tls", "cert_file", STR, cert_file, "", 0, 1024,
        "The PEM file with this node's certificate, followed by its intermediate certificates. "
        "Like all TLS files, it is reloaded when it changes.",
        .redis = "tls-cert-file", .always_applied = true, APPLY_FILES),
    CONFIG_DEF("tls", "key_file", STR, key_file, "", 0, 1024,
        "The PEM file with the private key for cert_file.",
        .redis = "tls-key-file", .always_applied = true, APPLY_FILES),
    CONFIG_DEF("tls", "key_password", STR, key_password, "", 0, 512,
        "The password of the private key files. Leave it empty if they are not encrypted.",
        .secret = true, .redis = "tls-key-file-pass", APPLY_FILES),
    CONFIG_DEF("tls", "ca_file", STR, ca_file, "", 0, 1024,
        "The PEM file with the certificate authorities (CAs) that are trusted to sign client and "
        "node certificates. If it is empty, client certificates are not checked.",
        .redis = "tls-ca-cert-file", .always_applied = true, APPLY_FILES),
    CONFIG_DEF("tls", "crl_file", STR, crl_file, "", 0, 1024,
        "The PEM file with certificate revocation lists. It must contain a current list from each "
        "CA that signs client or node certificates. If it is empty, revocation is not checked.",
        .always_applied = true, APPLY_FILES),
    CONFIG_DEF("tls", "auth_clients", CHOICE, auth_clients, "optional", 0, 0,
        "Whether a client must present a certificate signed by a CA in ca_file: yes, no, or "
        "optional. With optional, a certificate that is presented must be valid.",
        .option.choices = auth_choices, .redis = "tls-auth-clients", APPLY_MODES),
    CONFIG_DEF("tls", "auth_clients_user", CHOICE, auth_clients_user, "off", 0, 0,
        "If set to CN, a client is logged in as the ACL user named by the common name of its "
        "certificate. The value off disables this.",
        .option.choices = user_choices, .redis = "tls-auth-clients-user", APPLY_MODES),
    CONFIG_DEF("tls", "peer_cert_file", STR, peer_cert_file, "", 0, 1024,
        "A separate certificate to present to other nodes. If it is empty, cert_file is used.",
        .redis = "tls-client-cert-file", .always_applied = true, APPLY_FILES),
    CONFIG_DEF("tls", "peer_key_file", STR, peer_key_file, "", 0, 1024,
        "The PEM file with the private key for peer_cert_file.",
        .redis = "tls-client-key-file", .always_applied = true, APPLY_FILES),
    CONFIG_DEF("tls", "peer_ca_file", STR, peer_ca_file, "", 0, 1024,
        "A separate CA file for verifying the certificates of other nodes. If it is empty, "
        "ca_file is used.",
        .always_applied = true, APPLY_FILES),
    CONFIG_DEF("tls", "peer_names", STR, peer_names, "", 0, 1024,
        "A comma-separated list of patterns for nodes that may join even though discovery does "
        "not list them. Examples are cache-*, or cache-*.example.org if their certificates "
        "include that domain. Empty allows no additional nodes.",
        APPLY_MODES),
    CONFIG_DEF("tls", "protocols", STR, protocols, "", 0, 64,
        "The allowed TLS versions: TLSv1.2 or TLSv1.3. Empty allows both.",
        .verify = verify_protocols, .accepts = "TLSv1.2, TLSv1.3, both, or empty",
        .redis = "tls-protocols", APPLY_FILES,
        .option.flags = LOOM_OPTION_UNPROTECTED),
    CONFIG_DEF("tls", "ciphers", STR, ciphers, "", 0, 1024,
        "The allowed TLS 1.2 ciphers, as an OpenSSL cipher list. Empty means " TLS_CIPHERS ".",
        .redis = "tls-ciphers", APPLY_FILES,
        .option.flags = LOOM_OPTION_UNPROTECTED),
    CONFIG_DEF("tls", "ciphersuites", STR, ciphersuites, "", 0, 1024,
        "The allowed TLS 1.3 cipher suites, separated by colons. Empty means the OpenSSL defaults.",
        .redis = "tls-ciphersuites", APPLY_FILES,
        .option.flags = LOOM_OPTION_UNPROTECTED),
    CONFIG_DEF("tls", "groups", STR, groups, "", 0, 256,
        "The allowed key exchange groups, separated by colons. Empty means " TLS_GROUPS
        ", plus X25519MLKEM768 if OpenSSL supports it.",
        APPLY_FILES,
        .option.flags = LOOM_OPTION_UNPROTECTED),
    CONFIG_DEF("tls", "prefer_server_ciphers", BOOL, prefer_server_ciphers, "false", 0, 0,
        "If true, the cipher is chosen by this node's order of preference instead of the client's.",
        .redis = "tls-prefer-server-ciphers", APPLY_FILES),
    {0},
};
/* clang-format on */

const struct config_table config_tls_table = {.defs = tls_setting_defs,
                                              .values_bytes = sizeof(struct tls_config),
                                              .prepare = prepare_ports,
                                              .check = check_tls,
                                              .warn = warn_tls};
