/* This fuzz target tests the TLS handshake. Byte 0 selects the scenario, and byte 1 seeds the split points.
 *
 * - If bit 0 is clear, an unauthenticated peer sends the remaining bytes to the side that bit 1 selects. That side must
 *   not crash, produce unbounded output, establish a session or deliver plaintext.
 * - If bit 0 is set, two correct endpoints communicate, over TLS 1.2 if bit 1 is set. The remaining bytes are triples
 *   (position, position, mask) that corrupt data in transit. The data read must be a prefix of the data written, and
 *   all of it if nothing was corrupted.
 */
#include <openssl/pem.h>
#include <openssl/x509.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "core/base/random.h"
#include "plugins/internal/tls/session.h"

#define OUTPUT_MAX_BYTES 16384
#define TEXT_BYTES 20000
#define FLIGHTS 8

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct tls_context *contexts[2]; /* of both versions; of 1.2 */
static char text[TEXT_BYTES];

struct side {
    struct tls_session *session;
    size_t n_read;
    bool has_written, is_over;
};

static void must(bool holds)
{
    if (!holds) abort();
}

/* One file in memory is certificate, key and authority. */
static void open_contexts(void)
{
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
    X509 *x = X509_new();
    FILE *file = fdopen(memfd_create("pem", 0), "w");
    char name[32];

    must(key != NULL && x != NULL && file != NULL);
    X509_gmtime_adj(X509_getm_notBefore(x), -86400);
    X509_gmtime_adj(X509_getm_notAfter(x), 86400L * 365);
    X509_NAME_add_entry_by_txt(X509_get_subject_name(x), "CN", MBSTRING_ASC, (const unsigned char *)"node", -1, -1, 0);
    X509_set_issuer_name(x, X509_get_subject_name(x));
    must(X509_set_pubkey(x, key) && X509_sign(x, key, EVP_sha256()) && PEM_write_X509(file, x) &&
         PEM_write_PrivateKey(file, key, NULL, NULL, 0, NULL, NULL) && fflush(file) == 0);
    snprintf(name, sizeof name, "/proc/self/fd/%d", fileno(file));
    for (unsigned i = 0; i < 2; i++) {
        const struct tls_settings settings = {
            .cert_file = name, .key_file = name, .ca_file = name, .versions = i ? TLS_1_2 : 0};

        must(tls_context_open(&settings, &contexts[i], NULL) == 0);
    }
    for (size_t i = 0; i < sizeof text; i++) text[i] = (char)(i * 7 + i / 251);
    fclose(file);
    X509_free(x);
    EVP_PKEY_free(key);
}

/* In blocks of exactly their size, which are gone afterwards; into rooms of any size. */
static void receive(struct side *side, struct loom_slice bytes, struct random *random)
{
    for (size_t at = 0, n; at < bytes.len && !side->is_over; at += n) {
        char *block = malloc(n = 1 + random_below(random, (uint32_t)(bytes.len - at))), capacity[TEXT_BYTES];
        ssize_t got;

        must(block != NULL);
        memcpy(block, bytes.data + at, n);
        tls_feed(side->session, slice_of(block, n));
        while ((got = tls_read(side->session, capacity, 1 + random_below(random, sizeof capacity))) > 0) {
            must(side->n_read + (size_t)got <= sizeof text && memcmp(capacity, text + side->n_read, (size_t)got) == 0);
            side->n_read += (size_t)got;
        }
        side->is_over = got < 0;
        free(block);
    }
}

static void meet_unauthenticated_peer(enum tls_role role, struct loom_slice bytes, struct random *random)
{
    struct side side = {.session = tls_session_open(contexts[0], role, TLS_REQUIRE)};
    char name[TLS_NAME_BYTES];

    must(tls_handshake(side.session) == TLS_MORE);
    if (bytes.len > 0) tls_is_client_hello(bytes);
    receive(&side, bytes, random);
    must(side.n_read == 0 && !tls_is_established(side.session) && tls_failure(side.session) != NULL);
    must(!tls_common_name(side.session, name) && !tls_has_name(side.session, "node"));
    must(tls_output(side.session).len <= OUTPUT_MAX_BYTES);
    tls_session_close(side.session);
}

/* Returns whether a byte was changed.  first: the place of these bytes among all that have passed. */
static bool tamper(char *at, size_t n, size_t first, const uint8_t *triples, size_t size)
{
    bool changed = false;

    for (size_t i = 0; i + 3 <= size; i += 3) {
        size_t place = (size_t)triples[i] << 8 | triples[i + 1];

        if (place < first || place - first >= n) continue;
        at[place - first] = (char)(at[place - first] ^ triples[i + 2]);
        changed = true;
    }
    return changed;
}

static void meet_over_a_bad_wire(struct tls_context *context, const uint8_t *triples, size_t size,
                                 struct random *random)
{
    struct side sides[] = {{.session = tls_session_open(context, TLS_ROLE_CLIENT, TLS_REQUIRE)},
                           {.session = tls_session_open(context, TLS_ROLE_SERVER, TLS_REQUIRE)}};
    static char wire[2 * TEXT_BYTES];
    size_t n_passed = 0;
    bool changed = false;

    tls_handshake(sides[0].session);
    for (int i = 0; i < FLIGHTS; i++) {
        struct side *from = &sides[i % 2];

        if (tls_is_established(from->session) && !from->has_written)
            from->has_written = tls_write(from->session, text, sizeof text);
        struct loom_slice out = tls_output(from->session);

        must(out.len <= sizeof wire);
        memcpy(wire, out.data, out.len);
        tls_sent(from->session, out.len);
        changed |= tamper(wire, out.len, n_passed, triples, size);
        n_passed += out.len;
        receive(&sides[1 - i % 2], slice_of(wire, out.len), random);
    }
    for (int i = 0; i < 2; i++) {
        must(changed || (sides[i].n_read == sizeof text && tls_has_name(sides[i].session, "node")));
        tls_session_close(sides[i].session);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct random random;

    if (contexts[0] == NULL) open_contexts();
    if (size < 2) return 0;
    random_seed(&random, data[1]);
    if (data[0] & 1) meet_over_a_bad_wire(contexts[data[0] >> 1 & 1], data + 2, size - 2, &random);
    else
        meet_unauthenticated_peer(data[0] & 2 ? TLS_ROLE_CLIENT : TLS_ROLE_SERVER, slice_of(data + 2, size - 2),
                                  &random);
    return 0;
}
