/* This file checks where a request comes from (see origin.h). */
#include "plugins/internal/console/origin.h"

#include <arpa/inet.h>

#define HOST_BYTES 256

static bool is_loopback_v6(const struct in6_addr *six)
{
    return IN6_IS_ADDR_LOOPBACK(six) || (IN6_IS_ADDR_V4MAPPED(six) && six->s6_addr[12] == 127);
}

static bool is_port_suffix(const char *text)
{
    return *text == '\0' || (*text == ':' && text[1 + strspn(text + 1, "0123456789")] == '\0');
}

static bool is_listed_host(const char *host, const char *names)
{
    while (*(names += strspn(names, ", ")) != '\0') {
        size_t n = strcspn(names, ", ");

        if (slice_is(slice_of(names, n), host)) return true;
        names += n;
    }
    return false;
}

enum origin_host origin_check_host(const struct http_request *request, const char *names)
{
    char host[HOST_BYTES] = "";
    struct loom_slice value;
    struct in6_addr six;
    uint8_t four[4];

    if (http_header(request, "host", &value) != 1 || value.len >= sizeof host)
        return ORIGIN_HOST_UNKNOWN;
    memcpy(host, value.data, value.len);
    bool is_v6 = *host == '[';
    char *end = host + strcspn(host, is_v6 ? "]" : ":");

    if ((is_v6 && *end != ']') || !is_port_suffix(end + is_v6)) return ORIGIN_HOST_UNKNOWN;
    *end = '\0';
    /* A browser uses no DNS for an IP address or for localhost, so neither can be rebound. */
    if (is_v6 && inet_pton(AF_INET6, host + 1, &six) != 1) return ORIGIN_HOST_UNKNOWN;
    if (is_v6) return is_loopback_v6(&six) ? ORIGIN_HOST_LOOPBACK : ORIGIN_HOST_KNOWN;
    if (inet_pton(AF_INET, host, four) == 1)
        return four[0] == 127 ? ORIGIN_HOST_LOOPBACK : ORIGIN_HOST_KNOWN;
    if (slice_is(slice_of_text(host), "localhost")) return ORIGIN_HOST_LOOPBACK;
    return is_listed_host(host, names) ? ORIGIN_HOST_KNOWN : ORIGIN_HOST_UNKNOWN;
}

bool origin_is_same_site(const struct http_request *request)
{
    struct loom_slice host, value;
    unsigned n = http_header(request, "sec-fetch-site", &value);
    bool is_cross_site = n == 1 && !slice_is(value, "same-origin") && !slice_is(value, "none");

    if (n > 1 || is_cross_site) return false;
    if (request->post && http_header(request, ORIGIN_HEADER, &value) == 0) return false;
    n = http_header(request, "origin", &value);
    if (n == 0) return true;
    /* Both schemes are accepted, because a proxy may terminate TLS. */
    return n == 1 && http_header(request, "host", &host) == 1 &&
           (slice_take(&value, "http://") || slice_take(&value, "https://")) &&
           slice_compare_nocase(value, host) == 0;
}

/* address_bytes() returns the 4 or 16 bytes of an IP address. */
static struct loom_slice address_bytes(const struct sockaddr_storage *address)
{
    const struct in6_addr *six = &((const struct sockaddr_in6 *)(const void *)address)->sin6_addr;

    if (address->ss_family == AF_INET)
        return slice_of(&((const struct sockaddr_in *)(const void *)address)->sin_addr, 4);
    return IN6_IS_ADDR_V4MAPPED(six) ? slice_of(six->s6_addr + 12, 4) : slice_of(six, 16);
}

bool origin_is_loopback(const struct http_request *request, const struct sockaddr_storage *peer)
{
    static const char *const proxy_headers[] = {"forwarded",        "x-forwarded-for",
                                                "x-forwarded-host", "x-forwarded-proto",
                                                "x-real-ip",        "via"};
    struct loom_slice address = address_bytes(peer), value;

    for (size_t i = 0; i < sizeof proxy_headers / sizeof *proxy_headers; i++)
        if (http_header(request, proxy_headers[i], &value) > 0) return false;
    if (origin_check_host(request, "") != ORIGIN_HOST_LOOPBACK) return false;
    return address.len == 4 ? *address.data == 127
                            : slice_equal(address, slice_of(&in6addr_loopback, 16));
}

bool origin_same_address(const struct sockaddr_storage *a, const struct sockaddr_storage *b)
{
    struct loom_slice x = address_bytes(a), y = address_bytes(b);

    return x.len == y.len && memcmp(x.data, y.data, x.len < 8 ? x.len : 8) == 0;
}
