/* This file validates the names and addresses of discovered peers (peer_check.h). */
#include "plugins/internal/cluster/transport/peer_check.h"

#include <arpa/inet.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "core/base/bytes.h"

#define NAME_MAX_BYTES 253
#define NAME_BUFFER_BYTES (NAME_MAX_BYTES + 8) /* Buffer size for a name with a port. */
#define SHOWN_BYTES 72
#define DIGITS "0123456789"
#define SAME_ADDRESS                                                                               \
    "duplicate peer address: '%s' is at %s port %u, which is also the address of '%s'"

/* ---- names and hosts ------------------------------------------------------------------------- */

static bool is_letter(char c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_';
}

/* check_labels() returns NULL if the text is a valid sequence of dot-separated DNS labels.
 * Otherwise it describes the problem. */
static const char *check_labels(const char *text, size_t bytes)
{
    size_t label = 0;

    if (bytes == 0) return "is empty";
    if (bytes > NAME_MAX_BYTES) return "is longer than 253 bytes";
    for (size_t i = 0; i <= bytes; i++) {
        if (i == bytes || text[i] == '.') {
            if (label == 0) return "has an empty label";
            if (label > 63) return "has a label longer than 63 bytes";
            if (text[i - 1] == '-') return "has a label that ends with '-'";
            label = 0;
        } else {
            if (text[i] == '-' && label == 0) return "has a label that begins with '-'";
            if (text[i] != '-' && !is_letter(text[i]))
                return "contains characters other than letters, digits, '-', '_' and '.'";
            label++;
        }
    }
    return NULL;
}

static bool is_address(const char *text, int family)
{
    unsigned char address[16];

    return inet_pton(family, text, address) == 1;
}

const char *peer_check_host(const char *host)
{
    size_t bytes = host ? strnlen(host, NAME_MAX_BYTES + 2) : 0, last;
    const char *why;

    if (bytes == 0) return "is empty";
    if (is_address(host, AF_INET) || is_address(host, AF_INET6)) return NULL;
    /* A trailing dot marks an absolute name, which bypasses the DNS search list. */
    if (bytes > 1 && host[bytes - 1] == '.') bytes--;
    why = check_labels(host, bytes);
    if (why != NULL) return why;
    for (last = bytes; last > 0 && host[last - 1] != '.';) last--;
    return strspn(host + last, DIGITS) >= bytes - last
               ? "is not a valid IP address, and a host name cannot end in a numeric label"
               : NULL;
}

/* cut_port() removes a trailing ":port" from the text. It returns NULL, or a description of the
 * problem if the port is invalid. */
static const char *cut_port(char *text)
{
    char *colon = strrchr(text, ':');
    uint64_t port;

    if (colon == NULL) return NULL;
    if (!bytes_to_u64(slice_of(colon + 1, strlen(colon + 1)), &port) || port < 1 || port > 65535)
        return "ends in an invalid port number";
    *colon = '\0';
    return NULL;
}

const char *peer_check_name(const char *name)
{
    size_t bytes = name ? strnlen(name, NAME_BUFFER_BYTES) : 0;
    char text[NAME_BUFFER_BYTES];
    const char *why;

    if (bytes == 0) return "is empty";
    if (bytes == NAME_BUFFER_BYTES) return "is longer than 253 bytes";
    memcpy(text, name, bytes + 1);
    if (is_address(text, AF_INET6)) return NULL;
    if (text[0] == '[') {
        char *end = strchr(text, ']');
        if (end == NULL || (end[1] != ':' && end[1] != '\0'))
            return "has a '[' without a matching ']' at the end of the address";
        why = cut_port(end);
        *end = '\0';
        if (why == NULL && !is_address(text + 1, AF_INET6))
            why = "has an invalid IPv6 address in brackets";
        return why;
    }
    why = cut_port(text);
    return why ? why : check_labels(text, strlen(text));
}

/* ---- the list -------------------------------------------------------------------------------- */

/* printable_text() copies the text for use in a log line. It truncates the text and replaces
 * spaces, control bytes and non-ASCII bytes with '?'. */
static const char *printable_text(const char *text, char ret[SHOWN_BYTES])
{
    size_t n = 0;

    for (; text != NULL && text[n] != '\0' && n + 1 < SHOWN_BYTES; n++)
        ret[n] = text[n] > ' ' && text[n] < 0x7f ? text[n] : '?';
    ret[n] = '\0';
    return ret;
}

static void set_status(struct peer_check_result *ret, enum peer_check_status status,
                       const char *format, ...) LOOM_PRINTF(3, 4);
static void set_status(struct peer_check_result *ret, enum peer_check_status status,
                       const char *format, ...)
{
    va_list args;

    ret->status = status;
    va_start(args, format);
    vsnprintf(ret->text, sizeof ret->text, format, args);
    va_end(args);
}

/* check_one() runs the checks that do not depend on other peers. */
static void check_one(const struct peer_check_input *peer, const char *self,
                      struct peer_check_result *ret)
{
    char name[SHOWN_BYTES], host[SHOWN_BYTES];
    const char *why = peer_check_name(peer->name);

    *ret = (struct peer_check_result){.status = PEER_CHECK_OK};
    printable_text(peer->name, name);
    printable_text(peer->host, host);
    if (why != NULL) {
        set_status(ret, PEER_CHECK_BAD_NAME, "invalid peer '%s' at '%s': its name %s", name, host,
                   why);
    } else if ((why = peer_check_host(peer->host)) != NULL) {
        set_status(ret, PEER_CHECK_BAD_HOST, "invalid peer '%s': its host '%s' %s", name, host,
                   why);
    } else if (peer->port == 0) {
        set_status(ret, PEER_CHECK_BAD_PORT, "invalid peer '%s' at '%s': its port is 0", name,
                   host);
    } else if (self != NULL && !strcmp(peer->name, self)) {
        ret->status = PEER_CHECK_SELF;
    }
}

static bool same_address(const struct peer_check_input *a, const struct peer_check_input *b)
{
    return a->port == b->port && !strcasecmp(a->host, b->host);
}

/* check_pair() compares peer `b` with peer `a`, which comes earlier in the list. If two names have
 * the same address, this node's own name is kept, or else the earlier one. */
static void check_pair(const struct peer_check_input *a, struct peer_check_result *ret_a,
                       const struct peer_check_input *b, struct peer_check_result *ret_b)
{
    bool same_name = !strcmp(a->name, b->name);
    char first[SHOWN_BYTES], second[SHOWN_BYTES], host[SHOWN_BYTES];

    if (same_address(a, b)) {
        if (same_name)
            set_status(ret_b, PEER_CHECK_REPEATED, "duplicate peer: '%s' is listed twice",
                       printable_text(b->name, second));
        else if (ret_b->status == PEER_CHECK_SELF)
            set_status(ret_a, PEER_CHECK_SAME_ADDRESS, SAME_ADDRESS, printable_text(a->name, first),
                       printable_text(a->host, host), a->port, printable_text(b->name, second));
        else
            set_status(ret_b, PEER_CHECK_SAME_ADDRESS, SAME_ADDRESS,
                       printable_text(b->name, second), printable_text(b->host, host), b->port,
                       printable_text(a->name, first));
    } else if (same_name) {
        set_status(ret_b, PEER_CHECK_SHARED_NAME,
                   "ambiguous peer name: '%s' has several addresses, including %s port %u, so it "
                   "cannot identify one node",
                   printable_text(b->name, second), printable_text(b->host, host), b->port);
        if (ret_a->status == PEER_CHECK_OK)
            set_status(ret_a, PEER_CHECK_SHARED_NAME,
                       "ambiguous peer name: '%s' has several addresses, including %s port %u, so "
                       "it cannot identify one node",
                       printable_text(a->name, second), printable_text(a->host, host), a->port);
    }
}

size_t peer_check_all(const struct peer_check_input *peers, size_t n, const char *self,
                      struct peer_check_result *ret)
{
    size_t n_usable = 0;

    for (size_t i = 0; i < n; i++) {
        if (i >= PEER_CHECK_MAX) {
            set_status(&ret[i], PEER_CHECK_TOO_MANY,
                       "peer limit exceeded: peers after the first %d are ignored", PEER_CHECK_MAX);
            continue;
        }
        check_one(&peers[i], self, &ret[i]);
        for (size_t k = 0; k < i && ret[i].status <= PEER_CHECK_SELF; k++)
            if (ret[k].status <= PEER_CHECK_SELF)
                check_pair(&peers[k], &ret[k], &peers[i], &ret[i]);
    }
    for (size_t i = 0; i < n; i++) n_usable += ret[i].status <= PEER_CHECK_SELF;
    return n_usable;
}
