/* link_tls.c - see link_tls.h. */
#include "core/ctl/link_tls.h"

#include <stdio.h>
#include <stdlib.h>

#include "core/ctl/link.h"
#include "core/tls/relay.h"

/* NULL: not set, or empty. */
static const char *variable_of(const char *prefix, const char *name)
{
    char whole[64];

    snprintf(whole, sizeof whole, "%s_%s", prefix, name);
    const char *value = getenv(whole);

    return value != NULL && *value != '\0' ? value : NULL;
}

void link_tls_from_environment(struct link_tls *tls, const char *prefix)
{
    const struct {
        const char *name, **value;
    } texts[] = {
        {"CACERT", &tls->cacert}, {"CERT", &tls->cert}, {"KEY", &tls->key}, {"SNI", &tls->sni}};
    const char *wanted = variable_of(prefix, "TLS");

    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        const char *value = variable_of(prefix, texts[i].name);

        if (value == NULL) continue;
        *texts[i].value = value;
        tls->on = true;
    }
    if (wanted == NULL) return;
    struct slice word = slice_of_text(wanted);

    tls->on = !slice_is(word, "no") && !slice_is(word, "off") && !slice_is(word, "false") &&
              !slice_is(word, "0");
}

int link_tls_begin(struct link *link, const char *host, struct error *error)
{
    const struct link_tls *tls = &link->tls;
    const struct tls_settings settings = {.cert_file = tls->cert,
                                          .key_file = tls->key != NULL ? tls->key : tls->cert,
                                          .ca_file = tls->cacert,
                                          .system_ca = true};
    struct tls_context *context = NULL;
    int rc = tls_context_open(&settings, &context, error), fd = link->redis->fd;

    if (rc != 0) return rc;
    link->redis->fd = -1;
    rc = tls_relay_open(context, fd, tls->sni != NULL ? tls->sni : host, LINK_REPLY_MS,
                        &link->relay, &link->redis->fd, error);
    tls_context_release(context);
    return rc == 0 ? 0 : error_wrap(error, "%s", link->where);
}
