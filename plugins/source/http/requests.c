/* This file runs the requests of one batch concurrently (requests.h). */
#include "requests.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "../common/monotonic.h"
#include "url_template.h"

/* A body that is not a value is read only so that the connection can be used again. */
#define DISCARDED_MAX_BYTES 65536
/* Unfinished values take memory from clients, so a thread keeps little of it. */
#define UNFINISHED_MAX_BYTES (512u << 10)
#define FLUSH_MS 10u /* A result waits this long for the rest of its batch. */

static const char *const method_names[] = {"GET", "PUT", "DELETE"};

struct http_call {
    const struct http_source *source;
    struct http_source_worker *worker;
    struct loom_source_batch *batch;
    bool is_load;
    uint32_t n_started, n_finished, n_flushed; /* These count rows. */
    uint64_t flush_ms; /* The time of the next flush(), or 0 if none is planned. */
    /* One request at a time may receive its whole value. The others share UNFINISHED_MAX_BYTES. */
    const struct http_source_request *unbounded;
};

/* ---- responses ------------------------------------------------------------------------------- */

static bool is_value_response(const struct http_source_request *request)
{
    long status = http_client_status(request->easy);

    return request->method == HTTP_SOURCE_GET && (status == 200 || status == 204);
}

static bool must_pause(const struct http_source_request *request, size_t bytes)
{
    struct http_call *call = request->call;

    for (uint32_t i = 0; i < call->source->concurrency; i++) {
        const struct http_source_request *other = &call->worker->requests[i];

        if (other != call->unbounded && other->value != NULL) bytes += other->body_bytes;
    }
    if (bytes <= UNFINISHED_MAX_BYTES) return false;
    if (call->unbounded == NULL) call->unbounded = request;
    return call->unbounded != request;
}

static size_t on_row_data(char *at, size_t size, size_t n, void *arg)
{
    struct http_source_request *request = arg;
    size_t bytes = size * n, total = request->body_bytes + bytes;
    bool is_value = is_value_response(request);

    request->is_too_large = total > (is_value ? request->value_max_bytes : DISCARDED_MAX_BYTES);
    if (request->is_too_large || bytes == 0) return 0;
    request->is_paused = is_value && must_pause(request, bytes);
    if (request->is_paused) return CURL_WRITEFUNC_PAUSE;
    if (is_value && total > request->value_capacity) {
        size_t capacity =
            2 * total < request->value_max_bytes ? 2 * total : request->value_max_bytes;
        struct loom_source_batch *batch = request->call->batch;
        char *grown =
            batch->check_memory(batch, capacity) < 0 ? NULL : realloc(request->value, capacity);

        request->lacks_memory = grown == NULL;
        if (grown == NULL) return 0;
        request->value = grown;
        request->value_capacity = capacity;
    }
    if (is_value) memcpy(request->value + request->body_bytes, at, bytes);
    request->body_bytes = total;
    return bytes;
}

/* reason_of_status() classifies a status that is not a success. With 202, the write is not durable
 * yet, and 303 is also the reply of servers that have executed the request. */
static int reason_of_status(long status)
{
    if (status == 400 || status == 413 || status == 414 || status == 422)
        return LOOM_SOURCE_REJECTED;
    if (status == 401 || status == 407 || status == 501 || (status / 100 == 3 && status != 303))
        return LOOM_SOURCE_UNAVAILABLE;
    return status / 100 == 4 ? LOOM_SOURCE_ROW_BUSY : LOOM_SOURCE_UNKNOWN;
}

static void report_no_response(struct loom_source_batch *batch,
                               const struct http_source_request *request, const char *cause)
{
    batch->failed(batch, request->row_index,
                  request->n_sends == 0 ? LOOM_SOURCE_UNAVAILABLE : LOOM_SOURCE_UNKNOWN,
                  "the HTTP request failed: %s: %s", method_names[request->method], cause);
}

static void report_status(struct loom_source_batch *batch,
                          const struct http_source_request *request)
{
    const char *method = method_names[request->method];
    long status = http_client_status(request->easy);
    bool is_write = request->method != HTTP_SOURCE_GET, is_gone = status == 404 || status == 410;
    uint32_t i = request->row_index;

    if (!is_write && is_gone) batch->absent(batch, i);
    else if (is_write && (status == 200 || status == 201 || status == 204)) batch->stored(batch, i);
    else if (request->method == HTTP_SOURCE_DELETE && is_gone) batch->stored(batch, i);
    else if (is_write && request->n_sends > 1)
        batch->failed(
            batch, i, LOOM_SOURCE_UNKNOWN,
            "the HTTP connection broke during %s, and the repeated request had status %ld", method,
            status);
    else if (is_write && status == 412) batch->not_applied(batch, i);
    else
        batch->failed(batch, i, reason_of_status(status),
                      "the HTTP server replied with status %ld to %s%s", status, method,
                      status / 100 == 3 ? ". Redirects are not followed: correct the option url"
                                        : "");
}

static void report_response(struct loom_source_batch *batch,
                            const struct http_source_request *request, CURLcode result)
{
    if (request->lacks_memory)
        batch->failed(batch, request->row_index, LOOM_SOURCE_REJECTED, "out of memory");
    else if (result != CURLE_OK && !request->is_too_large)
        report_no_response(batch, request,
                           *request->error != '\0' ? request->error : curl_easy_strerror(result));
    else if (!is_value_response(request)) report_status(batch, request);
    else if (request->is_too_large)
        batch->failed(batch, request->row_index, LOOM_SOURCE_REJECTED,
                      "the HTTP response is larger than value_max (%zu bytes)",
                      request->value_max_bytes);
    else
        batch->found(batch, request->row_index, request->value != NULL ? request->value : "",
                     request->body_bytes, 0);
}

/* ---- requests -------------------------------------------------------------------------------- */

static bool add_request_header(struct http_source_request *request, const char *name,
                               const char *value)
{
    char line[PAIRS_TEXT_BYTES + 32];

    snprintf(line, sizeof line, "%s: %s", name, value);
    struct curl_slist *longer = curl_slist_append(request->headers, line);

    if (longer != NULL) request->headers = longer;
    return longer != NULL;
}

static bool add_row_headers(const struct http_source *source, struct http_source_request *request,
                            const struct loom_source_row *row)
{
    const struct pairs *pairs = &source->header_pairs;
    char version[24];

    for (size_t i = 0; i < pairs->n; i++)
        if (!add_request_header(request, pairs->keys[i], pairs->values[i])) return false;
    if (request->method == HTTP_SOURCE_GET) return true;
    snprintf(version, sizeof version, "%" PRIu64, row->version);
    if (!add_request_header(request, "LoomCache-Version", version)) return false;
    if (request->method == HTTP_SOURCE_DELETE) return true;
    /* The empty Expect header keeps libcurl from waiting for "100 Continue". */
    return add_request_header(request, "Content-Type", source->content_type) &&
           add_request_header(request, "Expect", "");
}

/* libcurl sends a request again, and does not report that, if a reused connection breaks. */
static int count_send(void *arg, char *ip, char *local_ip, int port, int local_port)
{
    (void)ip, (void)local_ip, (void)port, (void)local_port;
    ((struct http_source_request *)arg)->n_sends++;
    return CURL_PREREQFUNC_OK;
}

static bool submit_row_request(struct http_call *call, struct http_source_request *request,
                               const char *url)
{
    const struct loom_source_row *row = call->batch->rows[request->row_index];
    const struct http_client_request connection = {.ca_file = call->source->ca_file};
    CURL *easy = request->easy = curl_easy_init();

    if (easy == NULL || !add_row_headers(call->source, request, row)) return false;
    curl_easy_setopt(easy, CURLOPT_HTTPHEADER, request->headers);
    curl_easy_setopt(easy, CURLOPT_PRIVATE, request);
    curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, request->error);
    curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_row_data);
    curl_easy_setopt(easy, CURLOPT_WRITEDATA, request);
    if (request->method == HTTP_SOURCE_PUT) {
        curl_easy_setopt(easy, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)row->value_bytes);
        curl_easy_setopt(easy, CURLOPT_POSTFIELDS, row->value);
    }
    return http_client_configure(easy, &connection) &&
           curl_easy_setopt(easy, CURLOPT_PREREQFUNCTION, count_send) == CURLE_OK &&
           curl_easy_setopt(easy, CURLOPT_PREREQDATA, request) == CURLE_OK &&
           curl_easy_setopt(easy, CURLOPT_CUSTOMREQUEST, method_names[request->method]) ==
               CURLE_OK &&
           curl_easy_setopt(easy, CURLOPT_USERAGENT, "loomcache") == CURLE_OK &&
           curl_easy_setopt(easy, CURLOPT_URL, url) == CURLE_OK &&
           curl_multi_add_handle(call->worker->multi, easy) == CURLM_OK;
}

static void end_row_request(struct http_call *call, struct http_source_request *request)
{
    if (request->easy != NULL) curl_multi_remove_handle(call->worker->multi, request->easy);
    curl_easy_cleanup(request->easy);
    curl_slist_free_all(request->headers);
    free(request->value);
    if (call->unbounded == request) call->unbounded = NULL;
    memset(request, 0, sizeof *request);
    call->n_finished++;
}

/* start_next_row() fails rows until the request of one starts in the free slot `request`. */
static void start_next_row(struct http_call *call, struct http_source_request *request)
{
    struct loom_source_batch *batch = call->batch;

    while (call->n_started < batch->n_rows) {
        uint32_t i = call->n_started++;
        const struct loom_source_row *row = batch->rows[i];
        char url[URL_BYTES];
        const char *refusal = url_template_expand(call->source->url, row->id, row->id_bytes, url);

        request->call = call;
        request->row_index = i;
        request->value_max_bytes = call->source->value_max_bytes;
        if (call->is_load) request->method = HTTP_SOURCE_GET;
        else request->method = row->value != NULL ? HTTP_SOURCE_PUT : HTTP_SOURCE_DELETE;
        if (refusal != NULL) batch->failed(batch, i, LOOM_SOURCE_REJECTED, "%s", refusal);
        else if (submit_row_request(call, request, url)) return;
        else batch->failed(batch, i, LOOM_SOURCE_UNAVAILABLE, "out of memory");
        end_row_request(call, request);
    }
}

/* ---- batches --------------------------------------------------------------------------------- */

static void finish_row(struct http_call *call, struct http_source_request *request, CURLcode result)
{
    report_response(call->batch, request, result);
    end_row_request(call, request);
    start_next_row(call, request);
}

/* libcurl delivers the withheld data at once, and does not remember an error of that delivery. */
static void resume_requests(struct http_call *call)
{
    for (uint32_t i = 0; i < call->source->concurrency; i++) {
        struct http_source_request *request = &call->worker->requests[i];

        if (!request->is_paused) continue;
        request->is_paused = false;
        CURLcode result = curl_easy_pause(request->easy, CURLPAUSE_CONT);

        if (result != CURLE_OK) finish_row(call, request, result);
    }
}

static void collect_responses(struct http_call *call)
{
    uint32_t n_seen = call->n_finished;
    const CURLMsg *message;
    int n_left;

    while ((message = curl_multi_info_read(call->worker->multi, &n_left)) != NULL) {
        void *request = NULL;

        if (message->msg != CURLMSG_DONE) continue;
        curl_easy_getinfo(message->easy_handle, CURLINFO_PRIVATE, &request);
        finish_row(call, request, message->data.result);
    }
    while (n_seen != call->n_finished) {
        n_seen = call->n_finished;
        resume_requests(call);
    }
}

static void fail_unfinished_rows(struct http_call *call, const char *cause)
{
    for (uint32_t i = 0; i < call->source->concurrency; i++) {
        struct http_source_request *request = &call->worker->requests[i];

        if (request->easy == NULL) continue;
        report_no_response(call->batch, request, cause);
        end_row_request(call, request);
    }
    if (call->n_started < call->batch->n_rows)
        call->batch->failed(call->batch, LOOM_SOURCE_ALL_ROWS, LOOM_SOURCE_UNAVAILABLE,
                            "the HTTP request was not sent: %s", cause);
}

/* flush_results() flushes the results that have waited long enough. It returns the time at which it
 * must be called again. */
static uint64_t flush_results(struct http_call *call, uint64_t now_ms)
{
    if (call->n_flushed == call->n_finished) return UINT64_MAX;
    if (call->flush_ms == 0) call->flush_ms = now_ms + FLUSH_MS;
    if (now_ms < call->flush_ms) return call->flush_ms;
    call->batch->flush(call->batch);
    call->n_flushed = call->n_finished;
    call->flush_ms = 0;
    return now_ms; /* Time has passed, so the caller must read the clock before it waits. */
}

static void run_row_requests(struct http_call *call)
{
    struct http_source_worker *worker = call->worker;
    uint64_t now_ms, deadline_ms = monotonic_now_ms() + call->batch->timeout_ms;
    CURLMcode rc = CURLM_OK;
    int n_running;

    if (worker->multi == NULL) worker->multi = http_client_new_multi();
    if (worker->multi == NULL) {
        fail_unfinished_rows(call, "out of memory");
        return;
    }
    curl_multi_setopt(worker->multi, CURLMOPT_MAXCONNECTS, (long)call->source->concurrency);
    for (uint32_t i = 0; i < call->source->concurrency; i++)
        start_next_row(call, &worker->requests[i]);
    while (rc == CURLM_OK && call->n_finished < call->batch->n_rows &&
           (now_ms = monotonic_now_ms()) < deadline_ms) {
        uint64_t wake_ms = flush_results(call, now_ms);

        if (wake_ms > deadline_ms) wake_ms = deadline_ms;
        /* This does not wait if a request has just been added. */
        rc = curl_multi_poll(worker->multi, NULL, 0, (int)(wake_ms - now_ms), NULL);
        if (rc == CURLM_OK) rc = curl_multi_perform(worker->multi, &n_running);
        collect_responses(call);
    }
    fail_unfinished_rows(call, rc == CURLM_OK ? "the server did not reply within the timeout"
                                              : curl_multi_strerror(rc));
}

void http_source_load(void *self, void *worker, struct loom_source_batch *batch)
{
    struct http_call call = {.source = self, .worker = worker, .batch = batch, .is_load = true};

    run_row_requests(&call);
}

void http_source_store(void *self, void *worker, struct loom_source_batch *batch)
{
    struct http_call call = {.source = self, .worker = worker, .batch = batch};

    run_row_requests(&call);
}

void http_source_close(void *self, void *worker)
{
    struct http_source_worker *own = worker;

    (void)self;
    if (own->multi != NULL) curl_multi_cleanup(own->multi);
}
