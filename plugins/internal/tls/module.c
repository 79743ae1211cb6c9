/* This file defines the module "tls" and the function table that it offers to other plugins. */
#include "core/server/module.h"
#include "plugins/internal/tls/certificates.h"
#include "plugins/internal/tls/conn_tls.h"

static const struct tls_api api = {
    .mode = certificates_mode,
    .session = certificates_session,
    .client_mode = certificates_client_mode,
    .client_session = certificates_client_session,
    .admits_client = certificates_admits_client,
    .client_user = certificates_client_user,
    .for_migrate = certificates_for_migrate,
    .peer_names = certificates_peer_names,
    .is_revoked = certificates_is_revoked,
    .accepted = certificates_accepted,
    .refused = certificates_refused,
    .is_client_hello = tls_is_client_hello,
    .session_close = tls_session_close,
    .feed = tls_feed,
    .handshake = tls_handshake,
    .is_established = tls_is_established,
    .read = tls_read,
    .write = tls_write,
    .end = tls_end,
    .output = tls_output,
    .sent = tls_sent,
    .send = tls_send,
    .failure = tls_failure,
    .has_name = tls_has_name,
    .has_exact_name = tls_has_exact_name,
    .may_serve = tls_may_serve,
    .context_open = tls_context_open,
    .context_release = tls_context_release,
    .relay_open = tls_relay_open,
    .relay_close = tls_relay_close,
};

static int tls_start(struct server *server, struct error *error)
{
    server->filter = &conn_tls_filter;
    return certificates_open(server, error);
}

static const struct doctor_check tls_checks[] = {
    {"tls_files", certificates_diagnose, .is_probed = true}, {0}};

const struct module tls_module = {
    .name = "tls",
    .options = &config_tls_table,
    .statistics =
        (const struct statistics_source[]){
            {STATISTICS_LOOMCACHE, .report = certificates_statistics}, {0}},
    .services = (const struct service[]){{SERVICE_TLS, &api}, {SERVICE_CHECKS, tls_checks}, {0}},
    .start = {[MODULE_OPEN] = tls_start},
    .stop = {[MODULE_CLOSE] = certificates_close},
    .check_config = certificates_check,
    .reload = certificates_reload,
};
