/* This file creates OpenSSL contexts from certificate, key and revocation list files. */
#include <errno.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "plugins/internal/tls/context_private.h"

/* Requires 112 bits of security, which excludes RSA keys under 2048 bits and SHA-1. */
#define SECURITY_LEVEL 2
#define CHAIN_DEPTH_MAX 8
#define CHAIN_BYTES_MAX 32768 /* Maximum size of the peer's certificate chain. */

static bool is_given(const char *text) { return text != NULL && *text != '\0'; }

const char *tls_take_reason(void)
{
    const char *reason = ERR_reason_error_string(ERR_peek_error());

    ERR_clear_error();
    return reason != NULL ? reason : "unknown OpenSSL error";
}

static int refuse_file(const char *file, const char *expected, struct error *error)
{
    if (ERR_peek_error() == 0)
        return error_set(error, LOOM_E_CONFIG, "cannot load %.200s: expected %s", file, expected);
    return error_set(error, LOOM_E_CONFIG, "cannot load %.200s: expected %s (%s)", file, expected,
                     tls_take_reason());
}

/* open_file() opens a regular file, or returns NULL and sets `error`. Other file types are
 * rejected, because reading a pipe could block the thread. */
static BIO *open_file(const char *file, struct error *error)
{
    int fd = open(file, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    struct stat st;
    FILE *stream = NULL;
    BIO *bio = NULL;

    if (fd < 0) {
        error_set(error, LOOM_E_CONFIG, "cannot open %.200s: %s", file, strerror(errno));
        return NULL;
    }
    if (fstat(fd, &st) == 0 && S_ISREG(st.st_mode)) stream = fdopen(fd, "r");
    if (stream != NULL) bio = BIO_new_fp(stream, BIO_CLOSE);
    if (bio != NULL) return bio;
    if (stream != NULL) fclose(stream);
    else close(fd);
    error_set(error, LOOM_E_CONFIG, "cannot load %.200s: expected a regular file", file);
    return NULL;
}

/* give_password() is OpenSSL's password callback. Without it, OpenSSL would prompt on the
 * terminal. */
static int give_password(char *at, int capacity, int writing, void *password)
{
    int n = snprintf(at, (size_t)capacity, "%s", password != NULL ? (const char *)password : "");

    (void)writing;
    return n > 0 && n < capacity ? n : -1;
}

/* is_read_to_end() returns true if the last PEM read stopped at the end of the file rather than at
 * invalid data. */
static bool is_read_to_end(void)
{
    if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE) return false;
    ERR_clear_error();
    return true;
}

static void note_expiry(struct tls_context *context, enum tls_file file, const ASN1_TIME *from,
                        const ASN1_TIME *to)
{
    int64_t *known_s = &context->expiry_s[file];
    struct tm begin, end;

    if (to == NULL || ASN1_TIME_to_tm(from, &begin) != 1 || ASN1_TIME_to_tm(to, &end) != 1) return;
    int64_t s = timegm(&end);

    if (*known_s != 0 && (file == TLS_CA ? s <= *known_s : s >= *known_s)) return;
    *known_s = s;
    context->lifetime_s[file] = s > timegm(&begin) ? s - timegm(&begin) : 0;
}

static bool add_certificate(struct tls_context *context, enum tls_file file, X509 *x, bool first)
{
    note_expiry(context, file, X509_get0_notBefore(x), X509_get0_notAfter(x));
    if (file == TLS_CA) return X509_STORE_add_cert(SSL_CTX_get_cert_store(context->ssl), x) == 1;
    if (first) return SSL_CTX_use_certificate(context->ssl, x) == 1;
    return SSL_CTX_add1_chain_cert(context->ssl, x) == 1;
}

static int load_certificates(struct tls_context *context, enum tls_file file, const char *name,
                             struct error *error)
{
    BIO *bio = open_file(name, error);
    bool ok = true;
    size_t n = 0;

    if (bio == NULL) return LOOM_E_CONFIG;
    for (X509 *x; ok && (x = PEM_read_bio_X509(bio, NULL, give_password, NULL)) != NULL; n++) {
        ok = add_certificate(context, file, x, n == 0);
        X509_free(x);
    }
    BIO_free(bio);
    if (ok && is_read_to_end() && n > 0) return 0;
    return refuse_file(
        name, "complete PEM certificates with sufficiently strong keys and signatures", error);
}

static int load_key(struct tls_context *context, const struct tls_settings *s, struct error *error)
{
    if (access(s->key_file, F_OK) != 0)
        return error_set(
            error, LOOM_E_CONFIG,
            "cannot open the key of %.200s: %s. Expected a path. The value is not shown, because "
            "it may be the key itself",
            s->cert_file, strerror(errno));
    BIO *bio = open_file(s->key_file, error);
    int rc = 0;

    if (bio == NULL) return LOOM_E_CONFIG;
    EVP_PKEY *key =
        PEM_read_bio_PrivateKey(bio, NULL, give_password, (void *)(uintptr_t)s->key_password);

    BIO_free(bio);
    if (key == NULL)
        rc = refuse_file(s->key_file,
                         "a PEM private key, and the correct password if it is encrypted", error);
    else if (X509_check_private_key(SSL_CTX_get0_certificate(context->ssl), key) != 1 ||
             SSL_CTX_use_PrivateKey(context->ssl, key) != 1)
        rc = error_set(error, LOOM_E_CONFIG,
                       "TLS key mismatch: %.200s is not the key of the certificate in %.200s",
                       s->key_file, s->cert_file);
    EVP_PKEY_free(key);
    return rc;
}

static int load_crls(struct tls_context *context, const char *name, struct error *error)
{
    X509_STORE *store = SSL_CTX_get_cert_store(context->ssl);
    BIO *bio = open_file(name, error);
    X509_CRL *crl;

    if (bio == NULL) return LOOM_E_CONFIG;
    bool ok = (context->crls = sk_X509_CRL_new_null()) != NULL;

    while (ok && (crl = PEM_read_bio_X509_CRL(bio, NULL, give_password, NULL)) != NULL) {
        note_expiry(context, TLS_CRL, X509_CRL_get0_lastUpdate(crl), X509_CRL_get0_nextUpdate(crl));
        ok = X509_STORE_add_crl(store, crl) == 1 && sk_X509_CRL_push(context->crls, crl) > 0;
        if (!ok) X509_CRL_free(crl);
    }
    BIO_free(bio);
    if (!ok || !is_read_to_end() || sk_X509_CRL_num(context->crls) == 0)
        return refuse_file(name, "PEM certificate revocation lists", error);
    X509_STORE_set_flags(store, X509_V_FLAG_CRL_CHECK);
    return 0;
}

static int set_protocol(SSL_CTX *ssl, const struct tls_settings *s, struct error *error)
{
    const char *ciphers = is_given(s->ciphers) ? s->ciphers : TLS_CIPHERS;

    if (SSL_CTX_get_security_level(ssl) < SECURITY_LEVEL)
        SSL_CTX_set_security_level(ssl, SECURITY_LEVEL);
    SSL_CTX_set_min_proto_version(ssl, s->versions == TLS_1_3 ? TLS1_3_VERSION : TLS1_2_VERSION);
    SSL_CTX_set_max_proto_version(ssl, s->versions == TLS_1_2 ? TLS1_2_VERSION : TLS1_3_VERSION);
    SSL_CTX_set_options(ssl, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_NO_TICKET);
    if (s->prefer_own_ciphers) SSL_CTX_set_options(ssl, SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_session_cache_mode(ssl, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_num_tickets(ssl, 0);
    /* Release the buffers of idle connections. Send the certificate chain exactly as it is in the
     * file, because rebuilding it would cost a signature check in each handshake. */
    SSL_CTX_set_mode(ssl, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
    SSL_CTX_set_verify_depth(ssl, CHAIN_DEPTH_MAX);
    SSL_CTX_set_max_cert_list(ssl, CHAIN_BYTES_MAX);
    /* Allow an intermediate CA as the trust anchor, so that the CA file need not include its
     * root. */
    X509_STORE_set_flags(SSL_CTX_get_cert_store(ssl), X509_V_FLAG_PARTIAL_CHAIN);
    if (SSL_CTX_set_cipher_list(ssl, ciphers) != 1)
        return refuse_file(ciphers, "a list of TLS 1.2 ciphers in the format of `openssl ciphers`",
                           error);
    if (is_given(s->ciphersuites) && SSL_CTX_set_ciphersuites(ssl, s->ciphersuites) != 1)
        return refuse_file(s->ciphersuites, "TLS 1.3 cipher suites separated by colons", error);
    if (is_given(s->groups) && SSL_CTX_set1_groups_list(ssl, s->groups) != 1)
        return refuse_file(s->groups, "key exchange groups, such as X25519, separated by colons",
                           error);
    /* If OpenSSL rejects both lists, as it may in FIPS mode, its default groups stay in effect. */
    if (!is_given(s->groups) && SSL_CTX_set1_groups_list(ssl, "X25519MLKEM768:" TLS_GROUPS) != 1)
        SSL_CTX_set1_groups_list(ssl, TLS_GROUPS);
    ERR_clear_error();
    return 0;
}

static int load_files(struct tls_context *context, const struct tls_settings *s,
                      struct error *error)
{
    int rc = 0;

    if (is_given(s->cert_file)) rc = load_certificates(context, TLS_CERT, s->cert_file, error);
    if (rc == 0 && is_given(s->cert_file)) rc = load_key(context, s, error);
    if (rc == 0 && is_given(s->ca_file)) rc = load_certificates(context, TLS_CA, s->ca_file, error);
    if (rc == 0 && is_given(s->crl_file)) rc = load_crls(context, s->crl_file, error);
    if (rc == 0 && !is_given(s->ca_file) && s->system_ca)
        SSL_CTX_set_default_verify_paths(context->ssl);
    return rc;
}

int tls_context_open(const struct tls_settings *settings, struct tls_context **ret,
                     struct error *error)
{
    struct tls_context *context = mem_zalloc(MEM_CONFIG, sizeof *context);
    int rc;

    if (context == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot create a TLS context: out of memory");
    ERR_clear_error();
    context->refs = 1;
    context->ssl = SSL_CTX_new(TLS_method());
    if (context->ssl == NULL)
        rc = error_set(error, LOOM_E_NOMEM, "cannot create a TLS context: %s", tls_take_reason());
    else rc = set_protocol(context->ssl, settings, error);
    if (rc == 0) rc = load_files(context, settings, error);
    ERR_clear_error();
    if (rc == 0) *ret = context;
    else tls_context_release(context);
    return rc;
}

struct tls_context *tls_context_hold(struct tls_context *context)
{
    if (context != NULL) __atomic_fetch_add(&context->refs, 1, __ATOMIC_RELAXED);
    return context;
}

void tls_context_release(struct tls_context *context)
{
    if (context == NULL || __atomic_sub_fetch(&context->refs, 1, __ATOMIC_ACQ_REL) > 0) return;
    sk_X509_CRL_pop_free(context->crls, X509_CRL_free);
    SSL_CTX_free(context->ssl);
    mem_free(MEM_CONFIG, context);
}

int64_t tls_context_expiry_s(const struct tls_context *context, enum tls_file file)
{
    return context->expiry_s[file];
}

int64_t tls_context_lifetime_s(const struct tls_context *context, enum tls_file file)
{
    return context->lifetime_s[file];
}

bool tls_context_is_current(const struct tls_context *context)
{
    const X509 *certificate = SSL_CTX_get0_certificate(context->ssl);

    return certificate == NULL || (X509_cmp_current_time(X509_get0_notBefore(certificate)) < 0 &&
                                   X509_cmp_current_time(X509_get0_notAfter(certificate)) > 0);
}
