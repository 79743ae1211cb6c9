/* This plugin connects a key prefix to an HTTP service. README.md explains the design. */
#include <errno.h>
#include <string.h>

#include "requests.h"
#include "url_template.h"

static int validate_options(const void *self, const struct loom_host *host)
{
    const struct http_source *source = self;
    struct pairs pairs;

    if (!url_template_is_valid(source->url))
        return host->set_error(
            host, LOOM_E_CONFIG, "url",
            "expected a URL such as http://localhost:8000/items/{id}, with one {id} "
            "in its path or query. Put credentials into the option headers");
    if (!pairs_parse(&pairs, source->headers))
        return host->set_error(host, LOOM_E_CONFIG, "headers", PAIRS_FORM);
    return 0;
}

static int init(void *self, const struct loom_host *host, const struct loom_source_env *env)
{
    struct http_source *source = self;

    if (*source->ca_file != '\0') {
        FILE *file = fopen(source->ca_file, "re");

        if (file == NULL)
            return host->set_error(host, LOOM_E_CONFIG, "ca_file",
                                   "cannot read the CA certificates in %s: %s", source->ca_file,
                                   strerror(errno));
        fclose(file);
    }
    pairs_parse(&source->header_pairs, source->headers);
    source->value_max_bytes = env->value_max_bytes;
    return 0;
}

static void fini(void *self)
{
    struct http_source *source = self;

    explicit_bzero(&source->header_pairs, sizeof source->header_pairs);
}

static const struct loom_option options[] = {
    LOOM_OPTION_FLAGS(LOOM_OPTION_REQUIRED, STR, "url", struct http_source, url,
                      "http://localhost:8000/items/{id}", 0, 0,
                      "URL of a row. In its path or query, {id} stands for the row's id."),
    LOOM_OPTION_FLAGS(LOOM_OPTION_SECRET, STR, "headers", struct http_source, headers, "", 0, 0,
                      "Additional HTTP headers, as a comma-separated list of name=value."),
    LOOM_OPTION(STR, "content_type", struct http_source, content_type, "application/octet-stream",
                1, 255, "Content-Type of the values that are written."),
    LOOM_OPTION(STR, "ca_file", struct http_source, ca_file, "", 0, 0,
                "File with the CA certificates that verify an HTTPS server. If it is empty, the "
                "system's certificates are used."),
    LOOM_OPTION(U32, "concurrency", struct http_source, concurrency, "16", 1,
                HTTP_SOURCE_CONCURRENCY_MAX,
                "Maximum number of requests that each thread has in progress."),
    LOOM_OPTION_END};

static const struct loom_source_ops ops = {.struct_size = sizeof ops,
                                           .instance_size = sizeof(struct http_source),
                                           .options = options,
                                           .validate_options = validate_options,
                                           .worker_size = sizeof(struct http_source_worker),
                                           .load = http_source_load,
                                           .store = http_source_store,
                                           .close = http_source_close,
                                           .init = init,
                                           .fini = fini};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_SOURCE("http", "loads and stores rows with HTTP requests", &ops))
