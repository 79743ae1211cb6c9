/* health.c - see health.h. */
#include "plugins/monitoring/health.h"
#include "core/server/watchdog.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "core/server/module.h"

/* Text in a buffer of fixed size; what does not fit is left out. */
struct json {
    char at[HEALTH_BODY_BYTES];
    size_t n;
};

static void json_add(struct json *text, const char *format, ...) LOOM_PRINTF(2, 3);
static void json_add(struct json *text, const char *format, ...)
{
    size_t room = sizeof text->at - text->n;
    va_list args;
    int n;

    va_start(args, format);
    n = vsnprintf(text->at + text->n, room, format, args);
    va_end(args);
    if (n > 0) text->n += (size_t)n < room ? (size_t)n : room - 1;
}

/* A JSON string; at most 255 bytes of it. */
static void json_add_string(struct json *text, const char *value)
{
    json_add(text, "\"");
    for (size_t i = 0; i < 255 && value[i] != '\0'; i++) {
        unsigned char c = (unsigned char)value[i];
        if (c == '"' || c == '\\') json_add(text, "\\%c", c);
        else if (c < 0x20 || c == 0x7f) json_add(text, "\\u%04x", c);
        else json_add(text, "%c", c);
    }
    json_add(text, "\"");
}

struct health {
    struct facts reader; /* first: its callback finds the rest */
    struct json reasons; /* each with a comma before it */
    enum fact_problem worst;
    bool is_stuck;
};

static void note_problem(struct facts *reader, enum fact_problem problem, const char *sentence)
{
    struct health *health = (struct health *)reader;

    if (problem > health->worst) health->worst = problem;
    json_add(&health->reasons, ",");
    json_add_string(&health->reasons, sentence);
}

static void add_state(struct json *body, const struct health *health, bool serving, bool stopping)
{
    const struct server *server = health->reader.server;
    bool recovering = !stopping && !serving && health->reader.loaded_percent >= 0;
    const char *status = "ok", *reason = "";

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
    } else if (health->worst >= PROBLEM_WAITING) {
        status = "waiting";
    }
    json_add(body, "{\"status\":\"%s\",", status);
    if (recovering) json_add(body, "\"percent\":%d,", health->reader.loaded_percent);
    json_add(body, "\"node\":");
    json_add_string(body, server->config->node.id);
    json_add(body, ",\"version\":\"%s\",\"uptime_seconds\":%" PRIu64, LOOM_VERSION,
             server_uptime_ms(server) / 1000);
    json_add(body, ",\"reasons\":[%s%s]}\n", reason, health->reasons.at + (*reason == '\0'));
}

int health_render(struct server *server, struct slice path, const struct loom_sink *out)
{
    struct health health = {.reader = {server, .problem = note_problem, .loaded_percent = -1}};
    bool serving = __atomic_load_n(&server->serving, __ATOMIC_ACQUIRE);
    bool stopping = METRIC_READ(server->stopping), serves = serving && !stopping;
    struct json body = {.n = 0};
    int status = 404, rc;

    char where[BLAME_TEXT_BYTES];

    health.is_stuck = watchdog_is_stuck(where);
    if (health.is_stuck) /* the others may need a lock that it holds */
        facts_problem(&health.reader, PROBLEM_REMOVED, "%s does not return", where);
    MODULES_EACH (module)
        for (const struct fact_source *s = module->facts; s != NULL && s->state != NULL; s++)
            if (s->health && !health.is_stuck) s->state(&health.reader);
    if (slice_equal_text(path, "/livez")) status = health.is_stuck ? 503 : 200;
    else if (slice_equal_text(path, "/health"))
        status = serves && health.worst < PROBLEM_REMOVED ? 200 : 503;
    else if (slice_equal_text(path, "/readyz"))
        status = serves && health.worst < PROBLEM_WAITING ? 200 : 503;
    if (status != 404) add_state(&body, &health, serving, stopping);
    else
        json_add(&body,
                 "{\"status\":\"not found\",\"paths\":[\"/health\",\"/livez\",\"/readyz\"]}\n");
    rc = out->write(out->to, body.at, body.n);
    return rc == 0 ? status : rc;
}
