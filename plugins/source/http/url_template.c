/* This file converts ids to URLs (url_template.h). */
#include "url_template.h"

#include <stdio.h>
#include <string.h>

#include "../../common/http_client.h"

#define PLACEHOLDER "{id}"
#define UNRESERVED "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._~"

/* is_path_segment() returns true if the id remains one segment even after a server decodes it. */
static bool is_path_segment(const char *id, size_t id_bytes)
{
    bool has_name = false;

    for (size_t i = 0; i < id_bytes; i++) {
        if ((unsigned char)id[i] < ' ' || strchr("/\\%?#;\x7f", id[i]) != NULL) return false;
        has_name |= id[i] != '.' && id[i] != ' '; /* Some servers remove trailing spaces. */
    }
    return has_name;
}

const char *url_template_expand(const char *pattern, const char *id, size_t id_bytes,
                                char ret[URL_BYTES])
{
    const char *placeholder = strstr(pattern, PLACEHOLDER);
    size_t n = (size_t)(placeholder - pattern);

    if (id_bytes == 0 || id_bytes > URL_ID_MAX_BYTES)
        return "the id cannot appear in a URL: expected 1 to 2048 bytes after the prefix";
    if (memchr(pattern, '?', n) == NULL && !is_path_segment(id, id_bytes))
        return "the id cannot appear in a URL: in a path, it must have more than dots and spaces, "
               "and neither a control character nor any of / \\ % ? # ;";
    memcpy(ret, pattern, n);
    for (size_t i = 0; i < id_bytes; i++) {
        if (id[i] != '\0' && strchr(UNRESERVED, id[i]) != NULL) ret[n++] = id[i];
        else n += (size_t)snprintf(ret + n, URL_BYTES - n, "%%%02X", (unsigned char)id[i]);
    }
    snprintf(ret + n, URL_BYTES - n, "%s", placeholder + strlen(PLACEHOLDER));
    return NULL;
}

bool url_template_is_valid(const char *pattern)
{
    const char *placeholder = strstr(pattern, PLACEHOLDER), *scheme_end = strstr(pattern, "://");
    char url[URL_BYTES];

    if (placeholder == NULL || scheme_end == NULL) return false;
    const char *host = scheme_end + strlen("://"), *host_end = host + strcspn(host, "/?");

    /* After a third slash, libcurl would take the first segment of the path for the host. */
    if (host_end == host || placeholder < host_end) return false;
    /* The id must not complete a percent-encoded character. */
    if (placeholder[-1] == '%' || placeholder[-2] == '%') return false;
    return url_template_expand(pattern, "id", 2, url) == NULL && strpbrk(url, "{}#") == NULL &&
           http_client_is_url(url);
}
