/* This file implements the endpoints that report figures: the doctor's findings, the cluster, the
 * advisor and the top keys. */
#include "core/server/module.h"
#include "core/server/watchdog.h"
#include "plugins/internal/console/console.h"

/* ---- doctor ---------------------------------------------------------------------------------- */

/* ask_for_info() runs the cheapest form of INFO. The figures of /health are those of INFO, so the
 * permission for INFO decides whether the user gets them. */
static void ask_for_info(struct console_request *request)
{
    ASK(request, WORD("INFO"), WORD("errorstats"));
}

struct diagnosis {
    /* This member must be first, because add_health_finding() casts it. */
    struct statistics_reader reader;
    json_t *findings;
};

static void add_finding(struct diagnosis *diagnosis, const char *level, const char *source,
                        struct loom_slice text)
{
    json_push(&diagnosis->findings,
              JSON_OF({"level", json_of_string(level)}, {"source", json_of_string(source)},
                      {"text", json_of_text(text)}));
}

static void add_health_finding(struct statistics_reader *reader, enum health_problem problem,
                               const char *message)
{
    add_finding((struct diagnosis *)reader, problem == PROBLEM_WARNING ? "warn" : "bad", "node",
                WORD(message));
}

static void add_health_findings(struct diagnosis *diagnosis)
{
    char where[ATTRIBUTION_TEXT_BYTES];

    /* The sources are then skipped, because they may need a lock that the stuck thread holds. */
    if (watchdog_is_stuck(where)) {
        statistics_problem(&diagnosis->reader, PROBLEM_REMOVED,
                           "plugin call is stuck: %s has not returned", where);
        return;
    }
    MODULES_EACH (module)
        for (const struct statistics_source *s = module->statistics; s && s->report != NULL; s++)
            if (s->health) s->report(&diagnosis->reader);
}

/* add_memory_findings() reads the reply of MEMORY DOCTOR, in which a finding is a line that begins
 * with " * ". */
static void add_memory_findings(struct diagnosis *diagnosis, struct loom_slice text)
{
    while (text.len > 0) {
        struct loom_slice line = slice_cut(&text, '\n');

        if (slice_take(&line, " * ")) add_finding(diagnosis, "note", "memory", line);
    }
}

static void add_cluster_finding(struct diagnosis *diagnosis, struct loom_slice line)
{
    if (slice_take(&line, "bad ")) add_finding(diagnosis, "bad", "cluster", line);
    else if (slice_take(&line, "warn ")) add_finding(diagnosis, "warn", "cluster", line);
    else if (slice_take(&line, "note ")) add_finding(diagnosis, "note", "cluster", line);
}

static void emit_findings(struct console_request *request)
{
    struct diagnosis diagnosis = {.reader = {request->server, .problem = add_health_finding}};
    struct reply_token token;

    if (!console_take_reply(request, &token)) return;
    diagnosis.findings = json_array();
    add_health_findings(&diagnosis);
    /* The replies of the two doctors differ in their type. */
    while (request->replies.len > 0) {
        token = reply_read(&request->replies);
        if (token.type == '-') add_finding(&diagnosis, "warn", "node", token.text);
        else if (token.type != '*') add_memory_findings(&diagnosis, reply_token_text(token));
        for (uint64_t i = 0; i < token.n_elements; i++)
            add_cluster_finding(&diagnosis, reply_read(&request->replies).text);
    }
    if (json_array_size(diagnosis.findings) == 0)
        add_finding(&diagnosis, "ok", "node", WORD("no problems found"));
    request->body = JSON_OF({"findings", diagnosis.findings});
}

void console_get_doctor(struct console_request *request)
{
    ask_for_info(request);
    if (request->server->cluster != NULL && MAY_RUN(request, WORD("LOOM.CLUSTER"), WORD("DOCTOR")))
        ASK(request, WORD("LOOM.CLUSTER"), WORD("DOCTOR"));
    if (MAY_RUN(request, WORD("MEMORY"), WORD("DOCTOR")))
        ASK(request, WORD("MEMORY"), WORD("DOCTOR"));
    console_then(request, emit_findings);
}

/* ---- reports of other plugins ---------------------------------------------------------------- */

static void emit_cluster_status(struct console_request *request)
{
    if (console_check_reply(request)) request->body = emit_reply(&request->replies);
}

void console_get_cluster(struct console_request *request)
{
    ASK(request, WORD("LOOM.CLUSTER"), WORD("STATUS"));
    console_then(request, emit_cluster_status);
}

/* copy_report() responds with a reply that already is JSON. */
static void copy_report(struct console_request *request)
{
    struct reply_token token;

    if (console_take_reply(request, &token)) request->report = token.text;
}

void console_get_advisor(struct console_request *request)
{
    ASK(request, WORD("LOOM.ADVISOR"), WORD("REPORT"));
    console_then(request, copy_report);
}

void console_get_top(struct console_request *request)
{
    uint64_t count = 10, is_local = 0;
    char digits[24];

    if (!console_number(request, "count", 1, 100, &count) ||
        !console_number(request, "local", 0, 1, &is_local))
        return;
    struct loom_slice n = slice_of(digits, bytes_from_u64(digits, count));

    if (is_local) ASK(request, WORD("LOOM.TOP"), WORD("LOCAL"), WORD("COUNT"), n);
    else ASK(request, WORD("LOOM.TOP"), WORD("COUNT"), n);
    console_then(request, copy_report);
}
