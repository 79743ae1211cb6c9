/* A URL template is a URL in whose path or query "{id}" stands for the id of a row.
 *
 * Thread: [any-thread]. */
#ifndef PLUGINS_SOURCE_HTTP_URL_TEMPLATE_H
#define PLUGINS_SOURCE_HTTP_URL_TEMPLATE_H

#include <stdbool.h>
#include <stddef.h>

#define URL_ID_MAX_BYTES 2048
#define URL_BYTES (4096 + 3 * URL_ID_MAX_BYTES) /* This fits the longest option and encoded id. */

bool url_template_is_valid(const char *pattern);

/* url_template_expand() needs a valid template. It returns NULL, or the reason why the id cannot
 * appear in the URL. */
const char *url_template_expand(const char *pattern, const char *id, size_t id_bytes,
                                char ret[URL_BYTES]);

#endif
