/* This file implements TLS sessions. OpenSSL uses a custom BIO that reads the input from tls_feed()
 * and appends to the session's output buffer. */
#include "plugins/internal/tls/session.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <pthread.h>
#include <string.h>
#include <sys/socket.h>

#include "core/base/mem.h"
#include "plugins/internal/tls/context_private.h"

/* Size of the inline output buffer, which holds most replies without an allocation. */
#define SMALL_BYTES 1024
#define HELLO_BYTES_MAX 16384u
/* Limit on unsent output that is caused by reading, such as alerts. */
#define PROVOKED_BYTES 4096u
/* The sizes of OpenSSL's buffers for an incomplete record, and for a handshake. */
#define RECORD_BUFFER_BYTES (20u << 10)
#define HANDSHAKE_BUFFERS_BYTES (64u << 10)

struct tls_session {
    SSL *ssl;
    struct tls_context *context;
    struct loom_slice input;
    const char *failure; /* Description of the failure, or NULL if the session has not failed. */
    char *output;        /* Points to `small` or to heap memory. */
    size_t start, bytes, capacity;
    size_t handshake_bytes, provoked_bytes;
    /* The first bytes of the current handshake record. */
    uint8_t head[SSL3_RT_HEADER_LENGTH + SSL3_HM_HEADER_LENGTH];
    uint32_t record_bytes; /* Number of bytes of that record received so far. */
    bool established, verifies;
    bool needs_input; /* True if OpenSSL tried to read more input than was available. */
    /* True if OpenSSL may hold plaintext that did not fit in the last read. */
    bool has_plaintext;
    bool ended, sent_close_notify;
    char small[SMALL_BYTES];
};

/* ---- the BIO --------------------------------------------------------------------------------- */

/* is_within_limits() checks handshake input before OpenSSL sees it. OpenSSL allocates as much
 * memory as a ClientHello header declares, up to 170 KiB for nine bytes of input, and has no
 * setting to limit that. A record that begins a ClientHello (including the second one, after a
 * HelloRetryRequest) must therefore contain the whole header and declare at most
 * HELLO_BYTES_MAX. */
static bool is_within_limits(struct tls_session *s, const char *at, size_t n)
{
    OSSL_HANDSHAKE_STATE state = SSL_get_state(s->ssl);
    bool awaits_hello =
        SSL_is_server(s->ssl) && (state == TLS_ST_BEFORE || state == TLS_ST_EARLY_DATA);
    const uint8_t *head = s->head;

    for (size_t i = 0; i < n; i++) {
        if (s->record_bytes < sizeof s->head) s->head[s->record_bytes] = (uint8_t)at[i];
        if (++s->record_bytes < SSL3_RT_HEADER_LENGTH) continue;
        uint32_t end = SSL3_RT_HEADER_LENGTH + ((uint32_t)head[3] << 8 | head[4]);

        if (awaits_hello && head[0] == SSL3_RT_HANDSHAKE &&
            (end < sizeof s->head ||
             (s->record_bytes == sizeof s->head &&
              ((uint32_t)head[6] << 16 | (uint32_t)head[7] << 8 | head[8]) > HELLO_BYTES_MAX)))
            return false;
        if (s->record_bytes == end) s->record_bytes = 0;
    }
    return (s->handshake_bytes += n) <= TLS_HANDSHAKE_BYTES_MAX;
}

static int bio_read(BIO *bio, char *at, size_t capacity, size_t *ret_n)
{
    struct tls_session *s = BIO_get_data(bio);
    size_t n = s->input.len < capacity ? s->input.len : capacity;

    BIO_clear_retry_flags(bio);
    *ret_n = 0;
    if (n == 0) {
        s->needs_input = true;
        BIO_set_retry_read(bio);
        return 0;
    }
    if (!s->established && !is_within_limits(s, s->input.data, n)) {
        s->failure = "the TLS handshake exceeded the size limit";
        return 0;
    }
    memcpy(at, s->input.data, n);
    s->input = slice_of(s->input.data + n, s->input.len - n);
    *ret_n = n;
    return 1;
}

static bool output_reserve(struct tls_session *s, size_t more)
{
    if (s->capacity - s->bytes >= more) return true;
    size_t kept = s->bytes - s->start, capacity = 2 * kept + more;
    char *at = mem_alloc(MEM_BUFFER, capacity);

    if (at == NULL) {
        s->failure = "out of memory";
        return false;
    }
    memcpy(at, s->output + s->start, kept);
    if (s->output != s->small) mem_free(MEM_BUFFER, s->output);
    s->output = at;
    s->start = 0;
    s->bytes = kept;
    s->capacity = capacity;
    return true;
}

static int bio_write(BIO *bio, const char *at, size_t bytes, size_t *ret_n)
{
    struct tls_session *s = BIO_get_data(bio);

    *ret_n = 0;
    if (!output_reserve(s, bytes)) return 0;
    memcpy(s->output + s->bytes, at, bytes);
    s->bytes += bytes;
    *ret_n = bytes;
    return 1;
}

static long bio_control(BIO *bio, int command, long number, void *arg)
{
    (void)bio, (void)number, (void)arg;
    return command == BIO_CTRL_FLUSH;
}

static BIO_METHOD *bio_method; /* Created once and never freed. */

static void bio_method_make(void)
{
    bio_method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "session");
    if (bio_method == NULL) return;
    BIO_meth_set_read_ex(bio_method, bio_read);
    BIO_meth_set_write_ex(bio_method, bio_write);
    BIO_meth_set_ctrl(bio_method, bio_control);
}

/* ---- opening and closing --------------------------------------------------------------------- */

bool tls_is_client_hello(struct loom_slice bytes)
{
    return bytes.data[0] == SSL3_RT_HANDSHAKE && (bytes.len < 2 || bytes.data[1] == 3) &&
           (bytes.len < 3 || bytes.data[2] != 0);
}

struct tls_session *tls_session_open(struct tls_context *context, enum tls_role role,
                                     enum tls_verify verify)
{
    static const int modes[] = {[TLS_IGNORE] = SSL_VERIFY_NONE,
                                [TLS_OPTIONAL] = SSL_VERIFY_PEER,
                                [TLS_REQUIRE] = SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT};
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct tls_session *s = mem_zalloc(MEM_CONN, sizeof *s);

    if (s == NULL) return NULL;
    pthread_once(&once, bio_method_make);
    s->context = tls_context_hold(context);
    s->output = s->small;
    s->capacity = sizeof s->small;
    s->verifies = verify != TLS_IGNORE;
    s->ssl = SSL_new(context->ssl);
    BIO *bio = s->ssl != NULL && bio_method != NULL ? BIO_new(bio_method) : NULL;

    if (bio == NULL) {
        ERR_clear_error();
        tls_session_close(s);
        return NULL;
    }
    BIO_set_data(bio, s);
    BIO_set_init(bio, 1);
    SSL_set_bio(s->ssl, bio, bio);
    SSL_set_verify(s->ssl, modes[verify], NULL);
    if (role == TLS_ROLE_CLIENT) SSL_set_connect_state(s->ssl);
    else SSL_set_accept_state(s->ssl);
    return s;
}

void tls_session_close(struct tls_session *s)
{
    if (s == NULL) return;
    SSL_free(s->ssl);
    tls_context_release(s->context);
    if (s->output != s->small) mem_free(MEM_BUFFER, s->output);
    mem_free(MEM_CONN, s);
}

bool tls_expect_host(struct tls_session *s, const char *host)
{
    if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(s->ssl), host) == 1) return true;
    SSL_set_hostflags(s->ssl, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    return *host != '\0' && SSL_set1_host(s->ssl, host) == 1 &&
           SSL_ctrl(s->ssl, SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name,
                    (void *)(uintptr_t)host) == 1;
}

/* ---- bytes in -------------------------------------------------------------------------------- */

static enum tls_result fail(struct tls_session *s)
{
    long verify_result = s->verifies ? SSL_get_verify_result(s->ssl) : X509_V_OK;
    const char *reason = tls_take_reason();

    if (s->failure == NULL)
        s->failure =
            verify_result != X509_V_OK ? X509_verify_cert_error_string(verify_result) : reason;
    s->input = (struct loom_slice){0};
    return TLS_FAILED;
}

void tls_feed(struct tls_session *s, struct loom_slice bytes) { s->input = bytes; }

enum tls_result tls_handshake(struct tls_session *s)
{
    if (s->failure != NULL) return TLS_FAILED;
    if (s->established) return TLS_DONE;
    ERR_clear_error();
    int rc = SSL_do_handshake(s->ssl);

    if (rc != 1) return SSL_get_error(s->ssl, rc) == SSL_ERROR_WANT_READ ? TLS_MORE : fail(s);
    /* OpenSSL has checked only the leaf certificate for revocation. */
    if (tls_is_revoked(s, s->context)) {
        s->failure = "certificate revoked";
        return fail(s);
    }
    s->established = true;
    s->needs_input = false;
    return TLS_DONE;
}

bool tls_is_established(const struct tls_session *s) { return s->established; }

uint32_t tls_memory_bytes(const struct tls_session *s)
{
    if (s->established && !s->needs_input) return TLS_IDLE_BYTES;
    /* An incomplete KeyUpdate message returns an established session to the handshake state. */
    return TLS_IDLE_BYTES + (SSL_in_init(s->ssl) ? HANDSHAKE_BUFFERS_BYTES : RECORD_BUFFER_BYTES);
}

/* tls_read() avoids calling OpenSSL when no data is available, and inspects OpenSSL's error queue
 * only after a failure. Each of these costs as much as processing a small record. */
ssize_t tls_read(struct tls_session *s, char *at, size_t capacity)
{
    enum tls_result result = tls_handshake(s);
    size_t n = 0, output_bytes = s->bytes - s->start;

    if (result != TLS_DONE) return result;
    while (n < capacity && !s->ended && s->failure == NULL &&
           (s->input.len > 0 || (s->has_plaintext && SSL_pending(s->ssl) > 0))) {
        size_t got = 0;

        s->needs_input = false;
        if (SSL_read_ex(s->ssl, at + n, capacity - n, &got) == 1) n += got;
        else if (SSL_get_error(s->ssl, 0) == SSL_ERROR_ZERO_RETURN) s->ended = true;
        else if (!s->needs_input) fail(s);
        s->has_plaintext = n == capacity;
    }
    s->provoked_bytes += s->bytes - s->start - output_bytes;
    if (s->provoked_bytes > PROVOKED_BYTES)
        s->failure = "the peer triggered too many TLS alerts without reading them";
    if (n > 0) return (ssize_t)n;
    return s->failure != NULL ? TLS_FAILED : s->ended ? TLS_ENDED : TLS_MORE;
}

/* ---- bytes out ------------------------------------------------------------------------------- */

bool tls_write(struct tls_session *s, const void *at, size_t bytes)
{
    size_t n, framing_bytes = (bytes / TLS_RECORD_BYTES + 1) * SSL3_RT_SEND_MAX_ENCRYPTED_OVERHEAD;

    if (s->failure != NULL) return false;
    if (bytes == 0) return true;
    if (output_reserve(s, bytes + framing_bytes) && SSL_write_ex(s->ssl, at, bytes, &n) == 1)
        return true;
    fail(s);
    return false;
}

void tls_end(struct tls_session *s)
{
    if (!s->established || s->failure != NULL || s->sent_close_notify) return;
    s->sent_close_notify = true;
    if (SSL_shutdown(s->ssl) < 0) ERR_clear_error();
}

struct loom_slice tls_output(const struct tls_session *s)
{
    return slice_of(s->output + s->start, s->bytes - s->start);
}

void tls_sent(struct tls_session *s, size_t n)
{
    s->start += n;
    if (s->start < s->bytes) return;
    if (s->output != s->small) mem_free(MEM_BUFFER, s->output);
    s->output = s->small;
    s->capacity = sizeof s->small;
    s->start = s->bytes = s->provoked_bytes = 0;
}

int tls_send(struct tls_session *s, int fd)
{
    if (s->start == s->bytes) return 0;
    ssize_t n = send(fd, s->output + s->start, s->bytes - s->start, MSG_NOSIGNAL | MSG_DONTWAIT);

    if (n < 0) return errno == EAGAIN || errno == EINTR ? 0 : errno;
    tls_sent(s, (size_t)n);
    return 0;
}

const char *tls_failure(const struct tls_session *s)
{
    return s->failure != NULL ? s->failure : "the peer closed the TLS session";
}

/* ---- the peer's certificate ------------------------------------------------------------------ */

static X509 *verified_certificate(const struct tls_session *s)
{
    if (!s->established || !s->verifies || SSL_get_verify_result(s->ssl) != X509_V_OK) return NULL;
    return SSL_get0_peer_certificate(s->ssl);
}

bool tls_has_certificate(const struct tls_session *s) { return verified_certificate(s) != NULL; }

bool tls_common_name(const struct tls_session *s, char ret[TLS_NAME_BYTES])
{
    const X509 *x = verified_certificate(s);
    X509_NAME *subject = x != NULL ? X509_get_subject_name(x) : NULL;
    int at = subject != NULL ? X509_NAME_get_index_by_NID(subject, NID_commonName, -1) : -1;
    unsigned char *text = NULL;

    if (at < 0 || X509_NAME_get_index_by_NID(subject, NID_commonName, at) >= 0) return false;
    int n = ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));
    bool fits = n > 0 && n < TLS_NAME_BYTES && memchr(text, '\0', (size_t)n) == NULL;

    if (fits) snprintf(ret, TLS_NAME_BYTES, "%.*s", n, (const char *)text);
    OPENSSL_free(text);
    return fits;
}

static bool certificate_has_name(const struct tls_session *s, const char *name, unsigned flags)
{
    X509 *x = verified_certificate(s);

    /* OpenSSL would treat a name with a leading dot as matching every subdomain. */
    return x != NULL && *name != '\0' && *name != '.' &&
           X509_check_host(x, name, 0, flags | X509_CHECK_FLAG_ALWAYS_CHECK_SUBJECT, NULL) == 1;
}

bool tls_has_name(const struct tls_session *s, const char *name)
{
    return certificate_has_name(s, name, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
}

bool tls_has_exact_name(const struct tls_session *s, const char *name)
{
    return certificate_has_name(s, name, X509_CHECK_FLAG_NO_WILDCARDS);
}

bool tls_may_serve(const struct tls_session *s)
{
    X509 *x = verified_certificate(s);

    return x != NULL && X509_check_purpose(x, X509_PURPOSE_SSL_SERVER, 0) == 1;
}

bool tls_is_revoked(const struct tls_session *s, const struct tls_context *context)
{
    STACK_OF(X509) *chain = SSL_get0_verified_chain(s->ssl);
    X509_REVOKED *entry;

    for (int i = 0; i < sk_X509_CRL_num(context->crls); i++)
        for (int j = 0; j < sk_X509_num(chain); j++)
            if (X509_CRL_get0_by_cert(sk_X509_CRL_value(context->crls, i), &entry,
                                      sk_X509_value(chain, j)) == 1)
                return true;
    return false;
}
