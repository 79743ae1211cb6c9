/* This file implements the HTTP client (http_client.h) with the socket interface of libcurl. */
#include "http_client.h"

#include <pthread.h>
#include <string.h>

#define CONNECT_MS 5000L
/* TCP keepalive detects a server that vanished during a long response in about a minute. */
#define KEEPALIVE_IDLE_S 15L
#define KEEPALIVE_INTERVAL_S 5L
/* This interval lets a request time out even if a timer or a watch could not be created. */
#define POLL_MS 1000u

static void drop_response(struct http_client *client)
{
    client->host->free(client->host, client->response, client->response_capacity);
    client->response = NULL;
    client->response_bytes = client->response_capacity = 0;
}

void http_client_cancel(struct http_client *client)
{
    if (client->easy != NULL) curl_multi_remove_handle(client->multi, client->easy);
    curl_easy_cleanup(client->easy);
    curl_slist_free_all(client->headers);
    client->easy = NULL;
    client->headers = NULL;
}

long http_client_status(CURL *easy)
{
    long status = 0;

    curl_easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &status);
    return status;
}

/* ---- the response ---------------------------------------------------------------------------- */

/* append_response() returns NULL, or the reason why the data cannot be stored. */
static const char *append_response(struct http_client *client, const char *at, size_t bytes)
{
    size_t used = client->response_bytes, max = client->request.response_max_bytes;

    if (bytes > max - used) return "the response is too large";
    if (used + bytes > client->response_capacity) {
        size_t capacity = 2 * (used + bytes) < max ? 2 * (used + bytes) : max;
        char *grown = client->host->alloc(client->host, capacity);

        if (grown == NULL) return "out of memory";
        if (used > 0) memcpy(grown, client->response, used);
        drop_response(client);
        client->response = grown;
        client->response_capacity = capacity;
    }
    memcpy(client->response + used, at, bytes);
    client->response_bytes = used + bytes;
    return NULL;
}

static size_t on_response_data(char *at, size_t size, size_t n, void *arg)
{
    struct http_client *client = arg;
    const struct http_client_request *request = &client->request;
    bool has_lines = request->line != NULL && http_client_status(client->easy) == 200;

    for (const char *end = at + size * n; at < end;) {
        const char *newline = has_lines ? memchr(at, '\n', (size_t)(end - at)) : NULL;
        size_t bytes = (size_t)((newline != NULL ? newline + 1 : end) - at);

        if ((client->refusal = append_response(client, at, bytes)) != NULL) return 0;
        at += bytes;
        if (newline == NULL) break;
        if (!request->line(request->arg, client->response, client->response_bytes)) return 0;
        client->response_bytes = 0;
    }
    return size * n;
}

static void finish_request(struct http_client *client, CURLcode code)
{
    struct http_client_result result = {.status = http_client_status(client->easy),
                                        .body = client->response != NULL ? client->response : "",
                                        .body_bytes = client->response_bytes};

    if (client->refusal != NULL) result.error = client->refusal;
    else if (code != CURLE_OK)
        result.error = *client->error != '\0' ? client->error : curl_easy_strerror(code);
    http_client_cancel(client);
    client->request.done(client->request.arg, &result);
    drop_response(client);
}

/* ---- the event loop -------------------------------------------------------------------------- */

static void advance_request(struct http_client *client, curl_socket_t fd, int events)
{
    int n;

    curl_multi_socket_action(client->multi, fd, events, &n);
    const CURLMsg *message = curl_multi_info_read(client->multi, &n);

    if (message != NULL && message->msg == CURLMSG_DONE)
        finish_request(client, message->data.result);
}

static void on_socket_ready(void *arg, int fd, bool readable, bool writable)
{
    advance_request(arg, fd, (readable ? CURL_CSELECT_IN : 0) | (writable ? CURL_CSELECT_OUT : 0));
}

static void on_curl_timeout(void *arg) { advance_request(arg, CURL_SOCKET_TIMEOUT, 0); }

static int set_curl_timer(CURLM *multi, long ms, void *arg)
{
    struct http_client *client = arg;
    uint32_t first_ms = ms >= 0 && ms < POLL_MS ? (uint32_t)ms : POLL_MS;
    uint64_t timer = client->loop->timer(client->host, first_ms, POLL_MS, on_curl_timeout, client);

    (void)multi;
    if (timer == 0) return 0;
    client->loop->cancel(client->host, client->timer);
    client->timer = timer;
    return 0;
}

static int watch_curl_socket(CURL *easy, curl_socket_t fd, int events, void *arg, void *unused)
{
    struct http_client *client = arg;
    size_t free_slot = HTTP_CLIENT_SOCKETS_MAX;

    (void)easy, (void)unused;
    for (size_t i = 0; i < HTTP_CLIENT_SOCKETS_MAX; i++) {
        if (client->watches[i] != 0 && client->sockets[i] == fd) {
            client->loop->cancel(client->host, client->watches[i]);
            client->watches[i] = 0;
        }
        if (client->watches[i] == 0) free_slot = i;
    }
    if (events == CURL_POLL_REMOVE || free_slot == HTTP_CLIENT_SOCKETS_MAX) return 0;
    client->sockets[free_slot] = fd;
    client->watches[free_slot] = client->loop->watch(
        client->host, fd, events & CURL_POLL_IN, events & CURL_POLL_OUT, on_socket_ready, client);
    return 0;
}

/* ---- requests -------------------------------------------------------------------------------- */

/* A node can restart itself with exec(), and libcurl's own sockets would then stay open. */
static curl_socket_t open_curl_socket(void *unused, curlsocktype purpose, struct curl_sockaddr *to)
{
    (void)unused, (void)purpose;
    return socket(to->family, to->socktype | SOCK_CLOEXEC, to->protocol);
}

bool http_client_configure(CURL *easy, const struct http_client_request *request)
{
    bool failed = curl_easy_setopt(easy, CURLOPT_PROTOCOLS_STR, "http,https") != CURLE_OK;

    curl_easy_setopt(easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(easy, CURLOPT_OPENSOCKETFUNCTION, open_curl_socket);
    /* Without this option, libcurl blocks at the end of a request until its DNS lookup returns. */
    curl_easy_setopt(easy, CURLOPT_QUICK_EXIT, 1L);
    curl_easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS, CONNECT_MS);
    curl_easy_setopt(easy, CURLOPT_TIMEOUT_MS, (long)request->timeout_ms);
    curl_easy_setopt(easy, CURLOPT_TCP_KEEPALIVE, 1L);
    curl_easy_setopt(easy, CURLOPT_TCP_KEEPIDLE, KEEPALIVE_IDLE_S);
    curl_easy_setopt(easy, CURLOPT_TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S);
    if (request->is_direct) {
        curl_easy_setopt(easy, CURLOPT_FORBID_REUSE, 1L);
        failed |= curl_easy_setopt(easy, CURLOPT_PROXY, "") != CURLE_OK;
    }
    if (*request->ca_file != '\0') {
        failed |= curl_easy_setopt(easy, CURLOPT_CAINFO, request->ca_file) != CURLE_OK;
        curl_easy_setopt(easy, CURLOPT_CAPATH, (char *)NULL);
        curl_easy_setopt(easy, CURLOPT_CA_CACHE_TIMEOUT, 0L); /* The file may be replaced. */
    }
    return !failed;
}

static bool set_request_options(struct http_client *client)
{
    const struct http_client_request *request = &client->request;
    CURL *easy = client->easy;

    for (const char *const *line = request->headers; *line != NULL; line++) {
        struct curl_slist *longer = curl_slist_append(client->headers, *line);

        if (longer == NULL) return false;
        client->headers = longer;
    }
    curl_easy_setopt(easy, CURLOPT_HTTPHEADER, client->headers);
    curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, client->error);
    curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_response_data);
    curl_easy_setopt(easy, CURLOPT_WRITEDATA, client);
    if (request->body != NULL) {
        curl_easy_setopt(easy, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)request->body_bytes);
        curl_easy_setopt(easy, CURLOPT_POSTFIELDS, request->body);
    }
    return curl_easy_setopt(easy, CURLOPT_USERAGENT, "loomcache") == CURLE_OK &&
           curl_easy_setopt(easy, CURLOPT_URL, request->url) == CURLE_OK;
}

int http_client_start(struct http_client *client, const struct http_client_request *request)
{
    http_client_cancel(client);
    drop_response(client);
    client->request = *request;
    client->refusal = NULL;
    client->error[0] = '\0';
    client->easy = curl_easy_init();
    if (client->easy != NULL && http_client_configure(client->easy, request) &&
        set_request_options(client) &&
        curl_multi_add_handle(client->multi, client->easy) == CURLM_OK)
        return 0;
    http_client_cancel(client);
    return LOOM_E_NOMEM;
}

/* libcurl is never cleaned up, because the host never unloads a plugin. */
static void start_libcurl(void) { curl_global_init(CURL_GLOBAL_DEFAULT); }

CURLM *http_client_new_multi(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, start_libcurl);
    return curl_multi_init();
}

int http_client_init(struct http_client *client, const struct loom_host *host,
                     const struct loom_loop *loop)
{
    *client = (struct http_client){.host = host, .loop = loop, .multi = http_client_new_multi()};
    if (client->multi == NULL) return LOOM_E_NOMEM;
    curl_multi_setopt(client->multi, CURLMOPT_SOCKETFUNCTION, watch_curl_socket);
    curl_multi_setopt(client->multi, CURLMOPT_SOCKETDATA, client);
    curl_multi_setopt(client->multi, CURLMOPT_TIMERFUNCTION, set_curl_timer);
    curl_multi_setopt(client->multi, CURLMOPT_TIMERDATA, client);
    set_curl_timer(client->multi, -1, client);
    if (client->timer != 0) return 0;
    http_client_fini(client);
    return LOOM_E_NOMEM;
}

void http_client_fini(struct http_client *client)
{
    if (client->multi == NULL) return;
    http_client_cancel(client);
    curl_multi_cleanup(client->multi);
    drop_response(client);
    client->loop->cancel(client->host, client->timer);
    for (size_t i = 0; i < HTTP_CLIENT_SOCKETS_MAX; i++)
        client->loop->cancel(client->host, client->watches[i]);
    client->multi = NULL;
}

bool http_client_is_url(const char *text)
{
    CURLU *url = curl_url();
    bool is_valid = (strncmp(text, "http://", 7) == 0 || strncmp(text, "https://", 8) == 0) &&
                    url != NULL &&
                    curl_url_set(url, CURLUPART_URL, text, CURLU_DISALLOW_USER) == CURLUE_OK;

    curl_url_cleanup(url);
    return is_valid;
}
