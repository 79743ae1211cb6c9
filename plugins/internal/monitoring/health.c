/* This file renders /health, /livez and /readyz (see health.h). */
#include "plugins/internal/monitoring/health.h"
#include "core/server/watchdog.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/json.h"
#include "core/server/module.h"
#include "plugins/internal/common/http.h"
#include "plugins/internal/doctor/api.h"
#include "plugins/internal/monitoring/reply_writer.h"

/* The maximum length of the node's name and of each reason, before JSON escaping. */
#define STRING_MAX_BYTES 255
/* The space reserved for the body apart from the node's name and the reported problems. */
#define FIXED_BYTES 160

static struct loom_slice shortened(const char *text)
{
    return slice_of(text, strnlen(text, STRING_MAX_BYTES));
}

struct health {
    /* This member must be first, because note_problem() casts it to struct health. */
    struct statistics_reader reader;
    struct json reasons; /* The reasons as JSON strings, each preceded by a comma. */
    enum health_problem worst;
    bool is_stuck;
};

static void note_problem(struct statistics_reader *reader, enum health_problem problem,
                         const char *message)
{
    struct health *health = (struct health *)reader;

    if (problem > health->worst) health->worst = problem;
    json_quoted(&health->reasons, ",", shortened(message));
}

struct probed_checks {
    struct diagnosis diagnosis; /* This member must be first, because note_finding() casts it. */
    struct health *health;
};

static LOOM_PRINTF(4, 5) void note_finding(struct diagnosis *d, enum finding_level level,
                                           const char *node, const char *format, ...)
{
    char message[STRING_MAX_BYTES + 1];
    va_list args;

    (void)level, (void)node;
    va_start(args, format);
    vsnprintf(message, sizeof message, format, args);
    va_end(args);
    note_problem(&((struct probed_checks *)d)->health->reader, PROBLEM_WARNING, message);
}

static void add_state(struct json *body, const struct health *health, bool serving, bool stopping)
{
    const struct server *server = health->reader.server;
    bool recovering = !stopping && !serving && health->reader.loaded_percent >= 0;
    const char *status = "ok", *reason = "", *reasons = health->reasons.buffer;

    if (health->is_stuck) {
        status = "stuck";
    } else if (stopping) {
        status = "stopping";
        reason = "\"the node is shutting down\"";
    } else if (recovering) {
        status = "recovering";
    } else if (!serving) {
        status = "starting";
        reason = "\"the node is starting\"";
    } else if (health->worst == PROBLEM_WAL_LOST) {
        status = "wal_lost";
    } else if (health->worst == PROBLEM_DISK_STALLED) {
        status = "disk_stalled";
    } else if (health->worst == PROBLEM_DISK_FULL) {
        status = "disk_full";
    } else if (health->worst >= PROBLEM_WAITING) {
        status = "waiting";
    }
    if (*reason == '\0' && *reasons == ',') reasons++;
    json_raw(body, "{\"status\":\"%s\",", status);
    if (recovering) json_raw(body, "\"percent\":%d,", health->reader.loaded_percent);
    json_quoted(body, "\"node\":", shortened(server->config->node.id));
    json_raw(body, ",\"version\":\"%s\",\"uptime_seconds\":%" PRIu64, LOOM_VERSION,
             server_uptime_ms(server) / 1000);
    json_raw(body, ",\"reasons\":[%s%s]}\n", reason, reasons);
}

int health_render(struct server *server, struct loom_slice path, struct loom_writer *out)
{
    struct health health = {.reader = {server, .problem = note_problem, .loaded_percent = -1}};
    bool serving = __atomic_load_n(&server->serving, __ATOMIC_ACQUIRE);
    bool stopping = LOAD_RELAXED(server->stopping), serves = serving && !stopping;
    char body_buffer[HEALTH_BODY_BYTES], reasons_buffer[HEALTH_BODY_BYTES];
    struct json body = json_to_buffer(body_buffer, sizeof body_buffer, JSON_UTF8);
    size_t node_bytes = json_quoted_bytes(shortened(server->config->node.id), JSON_UTF8);
    int status = 404;

    char where[ATTRIBUTION_TEXT_BYTES];

    /* Reasons that do not fit in the body are omitted, so that the body stays valid JSON. */
    health.reasons =
        json_to_buffer(reasons_buffer, HEALTH_BODY_BYTES - FIXED_BYTES - node_bytes, JSON_UTF8);
    health.is_stuck = watchdog_is_stuck(where);
    /* The other sources are then skipped, because they may need a lock that the stuck thread
     * holds. */
    if (health.is_stuck)
        statistics_problem(&health.reader, PROBLEM_REMOVED,
                           "plugin call is stuck: %s has not returned", where);
    /* /livez asks no source either, so that it waits for no lock. */
    bool asks_sources = !health.is_stuck && !slice_equal_text(path, "/livez");

    MODULES_EACH (module)
        for (const struct statistics_source *s = module->statistics; s != NULL && s->report != NULL;
             s++)
            if (s->health && asks_sources) s->report(&health.reader);
    struct probed_checks probed = {{server, .report = note_finding}, &health};

    CHECKS_EACH (check)
        if (check->is_probed && asks_sources) check->run(&probed.diagnosis);
    bool recovers = !stopping && health.reader.loaded_percent >= 0;

    if (slice_equal_text(path, "/livez")) status = health.is_stuck ? 503 : 200;
    else if (slice_equal_text(path, "/health"))
        status = (serves || recovers) && health.worst < PROBLEM_REMOVED ? 200 : 503;
    else if (slice_equal_text(path, "/readyz"))
        status = serves && health.worst < PROBLEM_WAITING ? 200 : 503;
    if (status != 404) add_state(&body, &health, serving, stopping);
    else
        json_raw(&body,
                 "{\"status\":\"not found\",\"paths\":[\"/health\",\"/livez\",\"/readyz\"]}\n");
    out->write(out, body.buffer, body.used_bytes);
    return status;
}

void health_respond(struct conn *conn, struct loom_slice line)
{
    struct reply *reply = &conn->loop->reply, body = {0};
    struct reply_writer out = reply_writer_of(&body);
    struct http_request request = {0};
    char whole[HTTP_LINE_BYTES + 8], head[HTTP_HEAD_BYTES] = "";
    const char *type = "text/plain";
    int status = 400;

    if (line.len < HTTP_LINE_BYTES) {
        memcpy(whole, line.data, line.len);
        memcpy(whole + line.len, "\r\n", 2);
        status = http_parse(slice_of(whole, line.len + 2), &request);
    }
    reply_begin(&body, 2, 65536);
    bool head_only = status == HTTP_OK && request.head;

    if (status == HTTP_OK) status = health_render(conn->loop->server, request.path, &out.writer);
    if (body.failed) status = 503;
    if (status == HTTP_MORE) status = 400;
    if (reply_waiting(&body) > 0) type = "application/json";
    else reply_raw(&body, http_reason(status), strlen(http_reason(status)));
    reply_raw(reply, head, http_head(head, status, type, reply_waiting(&body)));
    if (!head_only) reply_raw(reply, body.at, reply_waiting(&body));
    reply_free(&body);
}
