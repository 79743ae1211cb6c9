/* This file implements the endpoints that report figures: the doctor's findings and history, the
 * cluster, the advisor and the top keys. */
#include "core/server/module.h"
#include "plugins/internal/console/console.h"

/* ---- doctor ---------------------------------------------------------------------------------- */

static void emit_findings(struct console_request *request)
{
    struct reply_token token;

    if (!console_take_reply(request, &token)) return;
    json_t *findings = json_array();

    for (uint64_t i = 0; i < token.n_elements; i++)
        json_push(&findings, emit_reply(&request->replies));
    if (token.n_elements == 0)
        json_push(&findings,
                  JSON_OF({"level", json_of_string("ok")}, {"check", json_of_string("")},
                          {"node", json_of_string("")},
                          {"text", json_of_string("no problems found by the periodic checks")}));
    request->body = JSON_OF({"findings", findings});
}

void console_get_doctor(struct console_request *request)
{
    ASK(request, WORD("LOOM.DOCTOR"), WORD("LAST"));
    console_then(request, emit_findings);
}

static void emit_events(struct console_request *request)
{
    if (console_check_reply(request))
        request->body = JSON_OF({"events", emit_reply(&request->replies)});
}

void console_get_history(struct console_request *request)
{
    ASK(request, WORD("LOOM.HISTORY"));
    console_then(request, emit_events);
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
