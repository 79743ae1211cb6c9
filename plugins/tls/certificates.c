/* This file loads, reloads and monitors the node's TLS certificates. The configuration lock
 * serializes all loading. */
#include "plugins/tls/certificates.h"

#include <string.h>
#include <sys/stat.h>

#include "core/base/hash.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/server/audit.h"

#define LOOK_MS 1000
/* A failed reload is retried after this many polls even if no file has changed, because a
 * certificate may have become valid. */
#define RETRY_LOOKS 10
#define DAY_S 86400

enum context_of { OF_NODE, OF_PEERS, CONTEXTS };
enum urgency { URGENCY_NONE, URGENCY_MONTH, URGENCY_WEEK, URGENCY_EXPIRED };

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
    uint32_t modes[TLS_USES], auth_clients, logs_in, migrates;
    uint32_t generation; /* Incremented whenever the contexts are replaced. */
    /* Unix time at which each file expires; 0 if the file is not configured or the peer context
     * shares it with the node context. */
    int64_t expiry_s[CONTEXTS][TLS_FILES];
    uint64_t n_reloads, n_failed_reloads, n_accepted[TLS_USES], n_refused[TLS_USES];

    /* The configuration lock protects the following members. */
    uint64_t fingerprint; /* Result of fingerprint_files() when the files were last read. */
    uint32_t n_looks;
    enum urgency said[CONTEXTS][TLS_FILES];
};

/* ---- loading --------------------------------------------------------------------------------- */

/* fingerprint_files() hashes the inode, size and ctime of all configured files. stat() follows
 * symbolic links, so it also detects the swap of a directory link with which Kubernetes updates a
 * secret. */
static uint64_t fingerprint_files(const struct tls_config *own)
{
    const char *const files[] = {own->cert_file,   own->key_file,       own->ca_file,
                                 own->crl_file,    own->peer_cert_file, own->peer_key_file,
                                 own->peer_ca_file};
    int64_t marks[sizeof files / sizeof *files][4] = {{0}};
    struct stat about;

    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        if (*files[i] == '\0' || stat(files[i], &about) != 0) continue;
        marks[i][0] = (int64_t)about.st_ino;
        marks[i][1] = about.st_size;
        marks[i][2] = about.st_ctim.tv_sec;
        marks[i][3] = about.st_ctim.tv_nsec;
    }
    return hash_key(marks, sizeof marks, 0, 0);
}

static void release_contexts(struct tls_context *contexts[CONTEXTS])
{
    for (int i = 0; i < CONTEXTS; i++) tls_context_release(contexts[i]);
}

/* open_contexts() loads the node and peer contexts into `ret`. The caller must release them, even
 * after a failure. */
static int open_contexts(const struct tls_config *own, struct tls_context *ret[CONTEXTS],
                         struct error *error)
{
    struct tls_settings settings = {.cert_file = own->cert_file,
                                    .key_file = own->key_file,
                                    .key_password = own->key_password,
                                    .ca_file = own->ca_file,
                                    .crl_file = own->crl_file,
                                    .versions = config_tls_versions(own->protocols),
                                    .ciphers = own->ciphers,
                                    .ciphersuites = own->ciphersuites,
                                    .groups = own->groups,
                                    .prefer_own_ciphers = own->prefer_server_ciphers};
    int rc = *own->cert_file != '\0' ? tls_context_open(&settings, &ret[OF_NODE], error) : 0;

    if (*own->peer_cert_file != '\0') {
        settings.cert_file = own->peer_cert_file;
        settings.key_file = own->peer_key_file;
    }
    if (*own->peer_ca_file != '\0') settings.ca_file = own->peer_ca_file;
    if (rc != 0 || *settings.cert_file == '\0') return rc;
    if (*own->peer_cert_file != '\0' || *own->peer_ca_file != '\0')
        return tls_context_open(&settings, &ret[OF_PEERS], error);
    ret[OF_PEERS] = tls_context_hold(ret[OF_NODE]);
    return 0;
}

static void publish_expiry(struct certificates *all)
{
    for (int file = 0; file < TLS_FILES; file++)
        for (int i = 0; i < CONTEXTS; i++) {
            int64_t s = all->contexts[i] != NULL ? tls_context_expiry_s(all->contexts[i], file) : 0;

            if (i == OF_PEERS && s == all->expiry_s[OF_NODE][file]) s = 0;
            if (s != all->expiry_s[i][file]) all->said[i][file] = URGENCY_NONE;
            METRIC_SET(all->expiry_s[i][file], s);
        }
}

static int load_contexts(struct certificates *all, struct error *error)
{
    const struct tls_config *own = tls_config(all->server->config);
    struct tls_context *fresh[CONTEXTS] = {NULL}, *former[CONTEXTS];

    /* Take the fingerprint first, so that a file that changes during loading is loaded again. */
    all->fingerprint = fingerprint_files(own);
    int rc = open_contexts(own, fresh, error);

    for (int i = 0; i < CONTEXTS && rc == 0; i++)
        if (fresh[i] != NULL && !tls_context_is_current(fresh[i]) && all->contexts[i] != NULL &&
            tls_context_is_current(all->contexts[i]))
            rc = error_set(error, LOOM_E_CONFIG,
                           "the certificate in %s has expired, or is not valid yet",
                           file_names[i][TLS_CERT]);
    if (rc != 0) {
        release_contexts(fresh);
        return rc;
    }
    pthread_mutex_lock(&all->lock);
    memcpy(former, all->contexts, sizeof former);
    memcpy(all->contexts, fresh, sizeof fresh);
    all->failure = (struct error){0};
    METRIC_ADD(all->generation, 1);
    pthread_mutex_unlock(&all->lock);
    release_contexts(former);
    publish_expiry(all);
    return 0;
}

static void publish_modes(struct certificates *all)
{
    const struct tls_config *own = tls_config(all->server->config);

    pthread_mutex_lock(&all->lock);
    snprintf(all->peer_names, sizeof all->peer_names, "%s", own->peer_names);
    METRIC_SET(all->auth_clients, *own->ca_file != '\0' ? own->auth_clients : TLS_IGNORE);
    pthread_mutex_unlock(&all->lock);
    METRIC_SET(all->migrates, own->migrate);
    METRIC_SET(all->logs_in, own->auth_clients_user);
    for (int use = 0; use < TLS_USES; use++) METRIC_SET(all->modes[use], own->modes[use]);
}

static void report_reload(struct certificates *all, const struct error *error)
{
    if (error->code == 0) {
        METRIC_ADD(all->n_reloads, 1);
        audit_report(all->server, &(struct audit_event){.kind = AUDIT_TLS, .outcome = AUDIT_DONE},
                     "the certificates were read again");
        return;
    }
    METRIC_ADD(all->n_failed_reloads, 1);
    audit_report(all->server, &(struct audit_event){.kind = AUDIT_TLS, .outcome = AUDIT_FAILED},
                 "the former certificates stay: %s", error->text);
}

/* note_failure() logs and stores the error of a failed reload. It returns false, and does nothing,
 * if the same error was already stored. */
static bool note_failure(struct certificates *all, const struct error *error)
{
    if (strcmp(error->text, all->failure.text) == 0) return false;
    LOG_ERROR("tls", "%s; the former certificates stay in charge", error->text);
    pthread_mutex_lock(&all->lock);
    all->failure = *error;
    pthread_mutex_unlock(&all->lock);
    return true;
}

/* If `error` is NULL, the call rolls back a rejected CONFIG SET. */
int certificates_apply_files(struct server *server, struct error *error)
{
    struct error why = {0};
    int rc = load_contexts(server->certificates, &why);

    if (rc == 0 || error == NULL) publish_modes(server->certificates);
    if (error != NULL) report_reload(server->certificates, &why);
    else if (rc != 0) note_failure(server->certificates, &why);
    return rc == 0 ? 0 : error_set(error, rc, "Unable to update TLS configuration: %s", why.text);
}

int certificates_apply_modes(struct server *server, struct error *error)
{
    struct certificates *all = server->certificates;

    /* If the same CONFIG SET names new files, load them first, so that no port enables TLS without
     * them. */
    if (all->fingerprint != fingerprint_files(tls_config(server->config)))
        return certificates_apply_files(server, error);
    publish_modes(all);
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
 * to `ret`. A revocation list is valid for only days or weeks, so it causes a warning only on its
 * last day. */
static enum urgency judge_expiry(int64_t expiry_s, int context, enum tls_file file, char *ret,
                                 size_t room)
{
    int64_t left_s = expiry_s - (int64_t)(clock_unix_ms() / 1000);
    const char *name = file_names[context][file];

    if (expiry_s == 0 || left_s > (file == TLS_CRL ? 1 : 30) * DAY_S) return URGENCY_NONE;
    if (left_s <= 0) {
        snprintf(ret, room, "[tls] %s has expired, and new connections fail: replace it", name);
        return URGENCY_EXPIRED;
    }
    int days = file == TLS_CRL ? 1 : left_s > 7 * DAY_S ? 30 : 7;

    snprintf(ret, room, "[tls] %s expires within %d day%s: replace it", name, days,
             days > 1 ? "s" : "");
    return days == 30 ? URGENCY_MONTH : URGENCY_WEEK;
}

static void warn_of_expiry(struct certificates *all)
{
    char sentence[128];

    for (int i = 0; i < CONTEXTS; i++)
        for (int file = 0; file < TLS_FILES; file++) {
            enum urgency now =
                judge_expiry(all->expiry_s[i][file], i, file, sentence, sizeof sentence);

            if (now > all->said[i][file])
                LOG_AT(now == URGENCY_EXPIRED ? LOOM_LOG_ERROR : LOOM_LOG_WARN, "tls", "%s",
                       sentence);
            all->said[i][file] = now;
        }
}

/* ---- watching the files ---------------------------------------------------------------------- */

static void reload_files(struct certificates *all)
{
    struct error error = {0};

    if (load_contexts(all, &error) == 0 || note_failure(all, &error)) report_reload(all, &error);
}

void certificates_reload(struct server *server)
{
    config_lock(server->config);
    if (server->certificates->contexts[OF_PEERS] != NULL) reload_files(server->certificates);
    config_unlock(server->config);
}

static void on_look_at_files(uv_timer_t *timer)
{
    struct certificates *all = timer->data;
    struct config *config = all->server->config;

    config_lock(config);
    if (all->fingerprint != fingerprint_files(tls_config(config)) ||
        (all->failure.code != 0 && ++all->n_looks % RETRY_LOOKS == 0))
        reload_files(all);
    warn_of_expiry(all);
    config_unlock(config);
}

int certificates_open(struct server *server, struct error *error)
{
    struct certificates *all = mem_zalloc(MEM_CONFIG, sizeof *all);

    if (all == NULL) return error_set(error, LOOM_E_NOMEM, "no memory for TLS");
    all->server = server;
    pthread_mutex_init(&all->lock, NULL);
    uv_timer_init(&server->uv, &all->timer);
    all->timer.data = server->certificates = all;
    if (load_contexts(all, error) != 0) return error_wrap(error, "[tls]");
    publish_modes(all);
    warn_of_expiry(all);
    uv_timer_start(&all->timer, on_look_at_files, LOOK_MS, LOOK_MS);
    uv_unref((uv_handle_t *)&all->timer);
    return 0;
}

static void on_certificates_closed(uv_handle_t *timer)
{
    struct certificates *all = timer->data;

    release_contexts(all->contexts);
    pthread_mutex_destroy(&all->lock);
    mem_free(MEM_CONFIG, all);
}

void certificates_close(struct server *server)
{
    if (server->certificates == NULL) return;
    uv_close((uv_handle_t *)&server->certificates->timer, on_certificates_closed);
    server->certificates = NULL;
}

/* ---- for connections ------------------------------------------------------------------------- */

enum tls_mode certificates_mode(const struct certificates *all, enum tls_use use)
{
    return all != NULL ? METRIC_READ(all->modes[use]) : TLS_OFF;
}

static struct tls_context *hold_context(struct certificates *all, enum tls_use use)
{
    pthread_mutex_lock(&all->lock);
    struct tls_context *context =
        tls_context_hold(all->contexts[use == TLS_FOR_PEERS ? OF_PEERS : OF_NODE]);

    pthread_mutex_unlock(&all->lock);
    return context;
}

struct tls_session *certificates_session(struct certificates *all, enum tls_use use,
                                         enum tls_role role)
{
    const enum tls_verify verify[TLS_USES] = {[TLS_FOR_CLIENTS] = METRIC_READ(all->auth_clients),
                                              [TLS_FOR_PEERS] = TLS_REQUIRE,
                                              [TLS_FOR_HTTP] = TLS_IGNORE};
    struct tls_context *context = hold_context(all, use);
    struct tls_session *session =
        context != NULL ? tls_session_open(context, role, verify[use]) : NULL;

    tls_context_release(context);
    return session;
}

struct tls_context *certificates_for_migrate(struct certificates *all)
{
    return all != NULL && METRIC_READ(all->migrates) ? hold_context(all, TLS_FOR_PEERS) : NULL;
}

bool certificates_log_in(const struct certificates *all) { return METRIC_READ(all->logs_in) != 0; }

void certificates_peer_names(struct certificates *all, char ret[CERTIFICATES_NAMES_BYTES])
{
    pthread_mutex_lock(&all->lock);
    memcpy(ret, all->peer_names, CERTIFICATES_NAMES_BYTES);
    pthread_mutex_unlock(&all->lock);
}

bool certificates_revoke(struct certificates *all, enum tls_use use,
                         const struct tls_session *session, uint32_t *seen)
{
    if (*seen == METRIC_READ(all->generation)) return false;
    *seen = METRIC_READ(all->generation);
    struct tls_context *context = hold_context(all, use);
    bool is_revoked = context != NULL && tls_is_revoked(session, context);

    tls_context_release(context);
    return is_revoked;
}

void certificates_accepted(struct certificates *all, enum tls_use use)
{
    __atomic_fetch_add(&all->n_accepted[use], 1, __ATOMIC_RELAXED);
}

void certificates_refused(struct certificates *all, enum tls_use use, const char *from,
                          const char *why)
{
    __atomic_fetch_add(&all->n_refused[use], 1, __ATOMIC_RELAXED);
    audit_report(all->server,
                 &(struct audit_event){.kind = AUDIT_TLS, .outcome = AUDIT_DENIED, .from = from},
                 "TLS for %s: %s", use_names[use], why);
}

/* ---- statistics ------------------------------------------------------------------------------ */

static void expiry_facts(struct facts *f, const struct certificates *all)
{
    char field[64], sentence[128];

    for (int i = 0; i < CONTEXTS; i++)
        for (int file = 0; file < TLS_FILES; file++) {
            int64_t expiry_s = METRIC_READ(all->expiry_s[i][file]);

            if (!facts_if(f, expiry_s != 0)) continue;
            snprintf(field, sizeof field, "tls_%s_expires_at", file_names[i][file]);
            FACT(f, field, expiry_s, LABELS("file", file_names[i][file]),
                 GAUGE("loomcache_tls_expiry_timestamp_seconds",
                       "When what was read from this file of [tls] expires."));
            if (judge_expiry(expiry_s, i, file, sentence, sizeof sentence) != URGENCY_NONE)
                facts_problem(f, PROBLEM_WARNING, "%s", sentence);
        }
}

void certificates_facts(struct facts *f)
{
    static struct certificates blank = {.lock = PTHREAD_MUTEX_INITIALIZER};
    struct certificates *all = f->server->certificates != NULL ? f->server->certificates : &blank;

    pthread_mutex_lock(&all->lock);
    bool has_any = all->contexts[OF_PEERS] != NULL, is_stale = all->failure.code != 0;

    pthread_mutex_unlock(&all->lock);
    if (!facts_if(f, has_any)) return;
    expiry_facts(f, all);
    if (is_stale)
        facts_problem(f, PROBLEM_WARNING,
                      "[tls] the files have changed and cannot be used: see the log");
    FACT(f, "tls_files_refused", is_stale,
         GAUGE("loomcache_tls_files_refused",
               "1 while the files of [tls] cannot be used, and former ones are."));
    FACT(f, "tls_reloads", METRIC_READ(all->n_reloads), LABELS("result", "done"),
         COUNTER("loomcache_tls_reloads_total", "Times that the files of [tls] were read again."));
    FACT(f, "tls_failed_reloads", METRIC_READ(all->n_failed_reloads), LABELS("result", "failed"),
         COUNTER("loomcache_tls_reloads_total", "Times that the files of [tls] were read again."));
    for (int use = 0; use < TLS_USES; use++) {
        FACT(f, NULL, METRIC_READ(all->n_accepted[use]), LABELS("port", use_names[use]),
             COUNTER("loomcache_tls_handshakes_total", "Connections on which TLS has begun."));
        FACT(f, NULL, METRIC_READ(all->n_refused[use]), LABELS("port", use_names[use]),
             COUNTER("loomcache_tls_refused_total",
                     "Connections closed for a failed handshake, a certificate, or plaintext."));
    }
}
