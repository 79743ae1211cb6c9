/* This file loads, reloads and monitors the node's TLS certificates. The configuration lock
 * serializes all loading. */
#include "plugins/internal/tls/certificates.h"

#include <string.h>
#include <sys/param.h>

#include "core/base/hash.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/server/audit.h"
#include "plugins/internal/common/file_stamp.h"

#define POLL_MS 1000
/* A failed reload is retried after this many polls even if no file has changed, because a
 * certificate may have become valid. */
#define RETRY_POLLS 10
#define HOUR_S 3600
#define DAY_S 86400

enum tls_context_kind { NODE_CONTEXT, PEER_CONTEXT, CONTEXTS };
enum urgency { URGENCY_NONE, URGENCY_SOON, URGENCY_URGENT, URGENCY_EXPIRED };

static const char *const use_names[TLS_USES] = {"clients", "peers", "http"};
static const char *const file_names[CONTEXTS][TLS_FILES] = {
    {"cert_file", "ca_file", "crl_file"}, {"peer_cert_file", "peer_ca_file", "crl_file"}};

struct certificates {
    /* Must be the first member, because the timer's close callback frees this struct. */
    uv_timer_t timer;
    struct server *server;
    pthread_mutex_t lock; /* A leaf lock that protects the next three members. */
    struct tls_context *contexts[CONTEXTS];
    char peer_names[CERTIFICATES_NAMES_BYTES];
    struct error failure; /* The error of the last reload if it failed; code 0 otherwise. */

    /* The following members are atomic. */
    uint32_t modes[TLS_USES], auth_clients, login_enabled, migrates;
    uint32_t generation; /* Incremented whenever the contexts are replaced. */
    /* Unix time at which each file expires; 0 if the file is not configured or the peer context
     * shares it with the node context. */
    int64_t expiry_s[CONTEXTS][TLS_FILES];
    int64_t lifetime_s[CONTEXTS][TLS_FILES];
    uint64_t n_reloads, n_failed_reloads, n_accepted[TLS_USES], n_refused[TLS_USES];

    /* The configuration lock protects the following members. */
    uint64_t fingerprint; /* Result of fingerprint_files() when the files were last read. */
    uint32_t n_polls;
    enum urgency warned[CONTEXTS][TLS_FILES];
};

/* ---- loading --------------------------------------------------------------------------------- */

static uint64_t fingerprint_files(const struct tls_config *tls)
{
    const char *const files[] = {tls->cert_file,   tls->key_file,       tls->ca_file,
                                 tls->crl_file,    tls->peer_cert_file, tls->peer_key_file,
                                 tls->peer_ca_file};
    uint64_t stamps[sizeof files / sizeof *files];

    for (size_t i = 0; i < sizeof files / sizeof *files; i++)
        stamps[i] = *files[i] != '\0' ? file_stamp(files[i]) : 0;
    return hash_key(stamps, sizeof stamps, 0, 0);
}

static void release_contexts(struct tls_context *contexts[CONTEXTS])
{
    for (int i = 0; i < CONTEXTS; i++) tls_context_release(contexts[i]);
}

/* open_contexts() loads the node and peer contexts into `ret`. The caller must release them, even
 * after a failure. */
static int open_contexts(const struct tls_config *tls, struct tls_context *ret[CONTEXTS],
                         struct error *error)
{
    struct tls_settings settings = {.cert_file = tls->cert_file,
                                    .key_file = tls->key_file,
                                    .key_password = tls->key_password,
                                    .ca_file = tls->ca_file,
                                    .crl_file = tls->crl_file,
                                    .versions = config_tls_versions(tls->protocols),
                                    .ciphers = tls->ciphers,
                                    .ciphersuites = tls->ciphersuites,
                                    .groups = tls->groups,
                                    .prefer_own_ciphers = tls->prefer_server_ciphers};
    int rc = *tls->cert_file != '\0' ? tls_context_open(&settings, &ret[NODE_CONTEXT], error) : 0;

    if (*tls->peer_cert_file != '\0') {
        settings.cert_file = tls->peer_cert_file;
        settings.key_file = tls->peer_key_file;
    }
    if (*tls->peer_ca_file != '\0') settings.ca_file = tls->peer_ca_file;
    if (rc != 0 || *settings.cert_file == '\0') return rc;
    if (*tls->peer_cert_file != '\0' || *tls->peer_ca_file != '\0')
        return tls_context_open(&settings, &ret[PEER_CONTEXT], error);
    ret[PEER_CONTEXT] = tls_context_hold(ret[NODE_CONTEXT]);
    return 0;
}

static void publish_expiry(struct certificates *certs)
{
    for (int file = 0; file < TLS_FILES; file++)
        for (int i = 0; i < CONTEXTS; i++) {
            int64_t s =
                certs->contexts[i] != NULL ? tls_context_expiry_s(certs->contexts[i], file) : 0;

            if (i == PEER_CONTEXT && s == certs->expiry_s[NODE_CONTEXT][file]) s = 0;
            if (s != certs->expiry_s[i][file]) certs->warned[i][file] = URGENCY_NONE;
            if (s != 0)
                STORE_RELAXED(certs->lifetime_s[i][file],
                              tls_context_lifetime_s(certs->contexts[i], file));
            STORE_RELAXED(certs->expiry_s[i][file], s);
        }
}

static int load_contexts(struct certificates *certs, struct error *error)
{
    const struct tls_config *tls = tls_config(certs->server->config);
    struct tls_context *fresh[CONTEXTS] = {NULL}, *previous[CONTEXTS];

    /* Take the fingerprint first, so that a file that changes during loading is loaded again. */
    certs->fingerprint = fingerprint_files(tls);
    int rc = open_contexts(tls, fresh, error);

    for (int i = 0; i < CONTEXTS && rc == 0; i++)
        if (fresh[i] != NULL && !tls_context_is_current(fresh[i]) && certs->contexts[i] != NULL &&
            tls_context_is_current(certs->contexts[i]))
            rc = error_set(error, LOOM_E_CONFIG,
                           "the certificate in %s has expired or is not valid yet",
                           file_names[i][TLS_CERT]);
    if (rc != 0) {
        release_contexts(fresh);
        return rc;
    }
    pthread_mutex_lock(&certs->lock);
    memcpy(previous, certs->contexts, sizeof previous);
    memcpy(certs->contexts, fresh, sizeof fresh);
    certs->failure = (struct error){0};
    METRIC_ADD(certs->generation, 1);
    pthread_mutex_unlock(&certs->lock);
    release_contexts(previous);
    publish_expiry(certs);
    return 0;
}

static void publish_modes(struct certificates *certs)
{
    const struct tls_config *tls = tls_config(certs->server->config);

    pthread_mutex_lock(&certs->lock);
    snprintf(certs->peer_names, sizeof certs->peer_names, "%s", tls->peer_names);
    STORE_RELAXED(certs->auth_clients, *tls->ca_file != '\0' ? tls->auth_clients : TLS_IGNORE);
    pthread_mutex_unlock(&certs->lock);
    STORE_RELAXED(certs->migrates, tls->migrate);
    STORE_RELAXED(certs->login_enabled, tls->auth_clients_user);
    for (int use = 0; use < TLS_USES; use++) STORE_RELAXED(certs->modes[use], tls->modes[use]);
}

static void report_reload(struct certificates *certs, const struct error *error)
{
    if (error->code == 0) {
        METRIC_ADD(certs->n_reloads, 1);
        audit_report(certs->server, &(struct audit_event){.kind = AUDIT_TLS, .outcome = AUDIT_DONE},
                     "TLS certificates reloaded");
        return;
    }
    METRIC_ADD(certs->n_failed_reloads, 1);
    audit_report(certs->server, &(struct audit_event){.kind = AUDIT_TLS, .outcome = AUDIT_FAILED},
                 "TLS reload failed, and the previous certificates are still in use: %s",
                 error->text);
}

/* note_failure() logs and stores the error of a failed reload. It returns false, and does nothing,
 * if the same error was already stored. */
static bool note_failure(struct certificates *certs, const struct error *error)
{
    if (strcmp(error->text, certs->failure.text) == 0) return false;
    LOG_ERROR("tls", "TLS reload failed: %s. The previous certificates are still in use",
              error->text);
    pthread_mutex_lock(&certs->lock);
    certs->failure = *error;
    pthread_mutex_unlock(&certs->lock);
    return true;
}

/* If `error` is NULL, the call rolls back a rejected CONFIG SET. */
int certificates_apply_files(struct server *server, struct error *error)
{
    struct error cause = {0};
    int rc = load_contexts(server->certificates, &cause);

    if (rc == 0 || error == NULL) publish_modes(server->certificates);
    if (error != NULL) report_reload(server->certificates, &cause);
    else if (rc != 0) note_failure(server->certificates, &cause);
    return rc == 0 ? 0 : error_set(error, rc, "Unable to update TLS configuration: %s", cause.text);
}

int certificates_apply_modes(struct server *server, struct error *error)
{
    struct certificates *certs = server->certificates;

    /* If the same CONFIG SET names new files, load them first, so that no port enables TLS without
     * them. */
    if (certs->fingerprint != fingerprint_files(tls_config(server->config)))
        return certificates_apply_files(server, error);
    publish_modes(certs);
    return 0;
}

int certificates_check(const struct config *config, struct error *error)
{
    struct tls_context *contexts[CONTEXTS] = {NULL};
    int rc = open_contexts(tls_config(config), contexts, error);

    release_contexts(contexts);
    return rc == 0 ? 0 : error_wrap(error, "[tls]");
}

/* ---- expiry ---------------------------------------------------------------------------------- */

/* check_expiry() returns how soon a file expires and, unless that is URGENCY_NONE, writes a warning
 * to `ret`. Issuers such as cert-manager renew when a third of the lifetime is left, so only its
 * last quarter is a reason to warn. A revocation list is replaced much later. */
static enum urgency check_expiry(const struct certificates *certs, int context, enum tls_file file,
                                 char *ret, size_t capacity)
{
    int64_t expiry_s = LOAD_RELAXED(certs->expiry_s[context][file]);
    int64_t lifetime_s = LOAD_RELAXED(certs->lifetime_s[context][file]);
    int64_t left_s = expiry_s - (int64_t)(clock_unix_ms() / 1000);
    int64_t urgent_s = MIN((file == TLS_CRL ? 1 : 7) * DAY_S, lifetime_s / 8);
    int64_t soon_s = file == TLS_CRL ? urgent_s : MIN(30 * DAY_S, lifetime_s / 4);
    const char *name = file_names[context][file];

    if (expiry_s == 0 || left_s > soon_s) return URGENCY_NONE;
    if (left_s <= 0) {
        snprintf(
            ret, capacity,
            "TLS file expired: [tls] %s has expired, and new connections fail. Replace the file",
            name);
        return URGENCY_EXPIRED;
    }
    int64_t within_s = left_s > urgent_s ? soon_s : urgent_s;
    int64_t unit_s = within_s >= DAY_S ? DAY_S : HOUR_S;
    int n = (int)((within_s + unit_s - 1) / unit_s);

    snprintf(ret, capacity,
             "TLS file expires soon: [tls] %s expires within %d %s%s. Replace the file", name, n,
             unit_s == DAY_S ? "day" : "hour", n > 1 ? "s" : "");
    return left_s > urgent_s ? URGENCY_SOON : URGENCY_URGENT;
}

static void warn_of_expiry(struct certificates *certs)
{
    char message[128];

    for (int i = 0; i < CONTEXTS; i++)
        for (int file = 0; file < TLS_FILES; file++) {
            enum urgency now = check_expiry(certs, i, file, message, sizeof message);

            if (now > certs->warned[i][file])
                LOG_AT(now == URGENCY_EXPIRED ? LOOM_LOG_ERROR : LOOM_LOG_WARN, "tls", "%s",
                       message);
            certs->warned[i][file] = now;
        }
}

/* ---- watching the files ---------------------------------------------------------------------- */

static int reload_files(struct certificates *certs, struct error *ret)
{
    struct error error = {0};
    int rc = load_contexts(certs, &error);

    if (rc == 0 || note_failure(certs, &error)) report_reload(certs, &error);
    if (rc == 0) return 0;
    return error_set(ret, rc,
                     "TLS reload failed: %.400s. The previous certificates are still in use",
                     error.text);
}

int certificates_reload(struct server *server, struct error *error)
{
    struct certificates *certs = server->certificates;

    config_lock(server->config);
    int rc = certs->contexts[PEER_CONTEXT] != NULL ? reload_files(certs, error) : 0;

    config_unlock(server->config);
    return rc;
}

static void on_poll_files(uv_timer_t *timer)
{
    struct certificates *certs = timer->data;
    struct config *config = certs->server->config;

    if (!config_lock_briefly(config)) return;
    if (certs->fingerprint != fingerprint_files(tls_config(config)) ||
        (certs->failure.code != 0 && ++certs->n_polls % RETRY_POLLS == 0))
        reload_files(certs, NULL);
    warn_of_expiry(certs);
    config_unlock(config);
}

int certificates_open(struct server *server, struct error *error)
{
    struct certificates *certs = mem_zalloc(MEM_CONFIG, sizeof *certs);

    if (certs == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot initialize TLS: out of memory");
    certs->server = server;
    pthread_mutex_init(&certs->lock, NULL);
    uv_timer_init(&server->uv, &certs->timer);
    certs->timer.data = server->certificates = certs;
    if (load_contexts(certs, error) != 0) return error_wrap(error, "[tls]");
    publish_modes(certs);
    warn_of_expiry(certs);
    uv_timer_start(&certs->timer, on_poll_files, POLL_MS, POLL_MS);
    uv_unref((uv_handle_t *)&certs->timer);
    return 0;
}

static void on_certificates_closed(uv_handle_t *timer)
{
    struct certificates *certs = timer->data;

    release_contexts(certs->contexts);
    pthread_mutex_destroy(&certs->lock);
    mem_free(MEM_CONFIG, certs);
}

void certificates_close(struct server *server)
{
    if (server->certificates == NULL) return;
    uv_close((uv_handle_t *)&server->certificates->timer, on_certificates_closed);
    server->certificates = NULL;
}

/* ---- for connections ------------------------------------------------------------------------- */

enum tls_mode certificates_mode(const struct certificates *certs, enum tls_use use)
{
    return certs != NULL ? LOAD_RELAXED(certs->modes[use]) : TLS_OFF;
}

static struct tls_context *hold_context(struct certificates *certs, enum tls_use use)
{
    pthread_mutex_lock(&certs->lock);
    struct tls_context *context =
        tls_context_hold(certs->contexts[use == TLS_FOR_PEERS ? PEER_CONTEXT : NODE_CONTEXT]);

    pthread_mutex_unlock(&certs->lock);
    return context;
}

static struct tls_session *open_session(struct certificates *certs, enum tls_use use,
                                        enum tls_role role, enum tls_verify verify)
{
    struct tls_context *context = hold_context(certs, use);
    struct tls_session *session = context != NULL ? tls_session_open(context, role, verify) : NULL;

    tls_context_release(context);
    return session;
}

struct tls_session *certificates_session(struct certificates *certs, enum tls_use use,
                                         enum tls_role role)
{
    const enum tls_verify verify[TLS_USES] = {[TLS_FOR_CLIENTS] = LOAD_RELAXED(certs->auth_clients),
                                              [TLS_FOR_PEERS] = TLS_REQUIRE,
                                              [TLS_FOR_HTTP] = TLS_IGNORE};

    return open_session(certs, use, role, verify[use]);
}

enum tls_mode certificates_client_mode(const struct certificates *certs)
{
    if (certs == NULL) return TLS_OFF;
    const struct config *config = certs->server->config;
    enum tls_mode mode =
        config->server.port != 0 ? certificates_mode(certs, TLS_FOR_CLIENTS) : TLS_CLOSED;

    if (config_second_port(config) == 0) return mode;
    return mode >= TLS_ON ? TLS_ON : TLS_EITHER;
}

struct tls_session *certificates_client_session(struct certificates *certs)
{
    bool asks = certificates_client_mode(certs) == TLS_ON &&
                LOAD_RELAXED(certs->auth_clients) != TLS_IGNORE;

    return open_session(certs, TLS_FOR_HTTP, TLS_ROLE_SERVER, asks ? TLS_OPTIONAL : TLS_IGNORE);
}

bool certificates_admits_client(const struct certificates *certs, const struct tls_session *session)
{
    if (certificates_client_mode(certs) != TLS_ON) return true;
    return session != NULL &&
           (LOAD_RELAXED(certs->auth_clients) != TLS_REQUIRE || tls_has_certificate(session));
}

struct tls_context *certificates_for_migrate(struct certificates *certs)
{
    return certs != NULL && LOAD_RELAXED(certs->migrates) ? hold_context(certs, TLS_FOR_PEERS)
                                                          : NULL;
}

bool certificates_client_user(const struct certificates *certs, const struct tls_session *session,
                              char ret[TLS_NAME_BYTES])
{
    return LOAD_RELAXED(certs->login_enabled) != 0 && tls_common_name(session, ret);
}

void certificates_peer_names(struct certificates *certs, char ret[CERTIFICATES_NAMES_BYTES])
{
    pthread_mutex_lock(&certs->lock);
    memcpy(ret, certs->peer_names, CERTIFICATES_NAMES_BYTES);
    pthread_mutex_unlock(&certs->lock);
}

bool certificates_is_revoked(struct certificates *certs, enum tls_use use,
                             const struct tls_session *session, uint32_t *generation)
{
    if (*generation == LOAD_RELAXED(certs->generation)) return false;
    *generation = LOAD_RELAXED(certs->generation);
    struct tls_context *context = hold_context(certs, use);
    bool is_revoked = context != NULL && tls_is_revoked(session, context);

    tls_context_release(context);
    return is_revoked;
}

void certificates_accepted(struct certificates *certs, enum tls_use use)
{
    __atomic_fetch_add(&certs->n_accepted[use], 1, __ATOMIC_RELAXED);
}

void certificates_refused(struct certificates *certs, enum tls_use use, const char *from,
                          const char *reason)
{
    __atomic_fetch_add(&certs->n_refused[use], 1, __ATOMIC_RELAXED);
    audit_report(certs->server,
                 &(struct audit_event){.kind = AUDIT_TLS, .outcome = AUDIT_DENIED, .from = from},
                 "TLS connection refused (%s): %s", use_names[use], reason);
}

/* ---- statistics ------------------------------------------------------------------------------ */

static void expiry_statistics(struct statistics_reader *f, const struct certificates *certs)
{
    char field[64];

    for (int i = 0; i < CONTEXTS; i++)
        for (int file = 0; file < TLS_FILES; file++) {
            int64_t expiry_s = LOAD_RELAXED(certs->expiry_s[i][file]);

            if (!statistics_if(f, expiry_s != 0)) continue;
            snprintf(field, sizeof field, "tls_%s_expires_at", file_names[i][file]);
            STATISTIC(
                f, field, expiry_s, LABELS("file", file_names[i][file]),
                GAUGE("loomcache_tls_expiry_timestamp_seconds",
                      "Unix time at which the certificates or revocation lists loaded from this "
                      "[tls] file expire."));
        }
}

void certificates_statistics(struct statistics_reader *f)
{
    static struct certificates blank = {.lock = PTHREAD_MUTEX_INITIALIZER};
    struct certificates *certs = f->server->certificates != NULL ? f->server->certificates : &blank;

    pthread_mutex_lock(&certs->lock);
    bool has_any = certs->contexts[PEER_CONTEXT] != NULL, is_stale = certs->failure.code != 0;

    pthread_mutex_unlock(&certs->lock);
    if (!statistics_if(f, has_any)) return;
    expiry_statistics(f, certs);
    STATISTIC(f, "tls_files_refused", is_stale,
              GAUGE("loomcache_tls_files_refused",
                    "1 while the [tls] files cannot be loaded and the "
                    "previous certificates are in use, otherwise 0."));
    STATISTIC(f, "tls_reloads", LOAD_RELAXED(certs->n_reloads), LABELS("result", "done"),
              COUNTER("loomcache_tls_reloads_total",
                      "Number of attempts to reload the [tls] files, by result."));
    STATISTIC(f, "tls_failed_reloads", LOAD_RELAXED(certs->n_failed_reloads),
              LABELS("result", "failed"),
              COUNTER("loomcache_tls_reloads_total",
                      "Number of attempts to reload the [tls] files, by result."));
    for (int use = 0; use < TLS_USES; use++) {
        STATISTIC(f, NULL, LOAD_RELAXED(certs->n_accepted[use]), LABELS("port", use_names[use]),
                  COUNTER("loomcache_tls_handshakes_total", "Number of completed TLS handshakes."));
        STATISTIC(
            f, NULL, LOAD_RELAXED(certs->n_refused[use]), LABELS("port", use_names[use]),
            COUNTER("loomcache_tls_refused_total",
                    "Number of connections closed because of a failed TLS handshake, a rejected "
                    "certificate, or plaintext on a TLS port."));
    }
}

void certificates_diagnose(struct diagnosis *d)
{
    struct certificates *certs = d->server->certificates;
    char message[128];

    if (certs == NULL) return;
    for (int i = 0; i < CONTEXTS; i++)
        for (int file = 0; file < TLS_FILES; file++) {
            enum urgency urgency = check_expiry(certs, i, file, message, sizeof message);

            if (urgency != URGENCY_NONE)
                d->report(d, urgency == URGENCY_SOON ? FINDING_WARN : FINDING_BAD, NULL, "%s",
                          message);
        }
    pthread_mutex_lock(&certs->lock);
    bool is_stale = certs->failure.code != 0;

    pthread_mutex_unlock(&certs->lock);
    if (is_stale)
        d->report(d, FINDING_WARN, NULL,
                  "TLS reload failed: the [tls] files have changed but cannot be loaded. See the "
                  "server log");
}
