/* This file implements `loomctl doctor`, which prints the findings of LOOM.DOCTOR. */
#include "tools/loomctl/commands.h"

#include <string.h>
#include <unistd.h>

#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/transfer/target.h"

#define CHECK_ATTEMPTS 600u
#define CHECK_PAUSE_MS 100u
#define QUIET_ATTEMPTS 20u

json_t *doctor_finding_json(const redisReply *finding)
{
    return JSON_OF({"level", json_of_text(link_text(finding, "level"))},
                   {"check", json_of_text(link_text(finding, "check"))},
                   {"node", json_of_text(link_text(finding, "node"))},
                   {"text", json_of_text(link_text(finding, "text"))});
}

void doctor_print_finding(const redisReply *finding)
{
    printf("%-5s %s\n", PLAIN(16, link_text(finding, "level")),
           PLAIN(1200, link_text(finding, "text")));
}

/* shared_text() returns the text of a finding without its ending " (on NODE)". The result is empty
 * if the text has another ending. */
static struct loom_slice shared_text(const redisReply *finding)
{
    struct loom_slice text = link_text(finding, "text");
    char ending[160];
    size_t n =
        (size_t)snprintf(ending, sizeof ending, " (on %s)", PLAIN(140, link_text(finding, "node")));
    bool has_ending = text.len > n && memcmp(text.data + text.len - n, ending, n) == 0;

    return slice_of(text.data, has_ending ? text.len - n : 0);
}

static bool is_same_finding(const redisReply *a, const redisReply *b)
{
    return shared_text(a).len > 0 && slice_equal(shared_text(a), shared_text(b)) &&
           slice_equal(link_text(a, "level"), link_text(b, "level"));
}

/* print_merged() prints a finding that several members have once, with all their names. */
static void print_merged(const redisReply *list, size_t at)
{
    const redisReply *finding = list->element[at];

    if (shared_text(finding).len == 0) {
        doctor_print_finding(finding);
        return;
    }
    for (size_t i = 0; i < at; i++)
        if (is_same_finding(finding, list->element[i])) return;
    printf("%-5s %s (on ", PLAIN(16, link_text(finding, "level")),
           PLAIN(1200, shared_text(finding)));
    for (size_t i = at; i < list->elements; i++)
        if (is_same_finding(finding, list->element[i]))
            printf("%s%s", i > at ? ", " : "", PLAIN(140, link_text(list->element[i], "node")));
    puts(")");
}

/* print_healthy() also shows the size of a cluster, unless the user may not ask for it. */
static void print_healthy(struct link *link, bool json, bool has_notes)
{
    const char *verdict = has_notes ? "no problems found, but see the notes" : "no problems found";
    char text[120];
    redisReply *status = NULL;
    uint64_t is_cluster = 0;
    struct error ignored;

    snprintf(text, sizeof text, "%s", verdict);
    if (link_ask_info(link, "cluster", "cluster_enabled", &is_cluster, &ignored) == 0 &&
        is_cluster && link_ask(link, WORDS("LOOM.CLUSTER", "STATUS"), &status, &ignored) == 0) {
        const redisReply *nodes = link_field(status, "nodes", REDIS_REPLY_ARRAY);
        const redisReply *groups = link_field(status, "groups", REDIS_REPLY_ARRAY);

        if (nodes != NULL && groups != NULL)
            snprintf(text, sizeof text, "%zu nodes, %zu %s with a leader; %s", nodes->elements,
                     groups->elements, groups->elements == 1 ? "group" : "groups, each", verdict);
    }
    freeReplyObject(status);
    if (!json) printf("ok    %s\n", text);
    else
        print_json(JSON_OF({"level", json_of_string("ok")}, {"check", json_of_string("")},
                           {"node", json_of_string("")}, {"text", json_of_string(text)}));
}

/* A node cannot check this itself, because its checks must not read keys. */
static bool report_unfinished_import(struct link *link, bool json)
{
    if (!target_has_marker(link)) return false;
    if (!json) printf("warn  %s\n", TARGET_UNFINISHED);
    else
        print_json(JSON_OF(
            {"level", json_of_string("warn")}, {"check", json_of_string("import_unfinished")},
            {"node", json_of_string("")}, {"text", json_of_string(TARGET_UNFINISHED)}));
    return true;
}

static bool has_unchecked(const redisReply *list, const char *level)
{
    for (size_t i = 0; i < list->elements; i++)
        if (slice_is(link_text(list->element[i], "check"), "restart_unchecked") &&
            slice_is(link_text(list->element[i], "level"), level))
            return true;
    return false;
}

static size_t count_silent(const redisReply *list)
{
    size_t n = 0;

    for (size_t i = 0; i < list->elements; i++)
        n += slice_is(link_text(list->element[i], "check"), "node_silent") ||
             slice_is(link_text(list->element[i], "check"), "node_unreachable");
    return n;
}

/* A node checks its files in the background, so that it delays no client. A member that returns
 * meanwhile has missed the request, which must then be repeated. */
static int ask_until_checked(struct link *link, redisReply **ret, struct error *error)
{
    int rc = link_ask_for(link, REDIS_REPLY_ARRAY, WORDS("LOOM.DOCTOR"), ret, error);
    size_t n_silent = rc == 0 ? count_silent(*ret) : 0;

    for (unsigned n = 1; rc == 0 && n < CHECK_ATTEMPTS && has_unchecked(*ret, "note"); n++) {
        if (n == QUIET_ATTEMPTS && isatty(STDERR_FILENO))
            fputs("Waiting for the check of the WAL and the other files.\n", stderr);
        freeReplyObject(*ret);
        *ret = NULL;
        usleep(CHECK_PAUSE_MS * 1000);
        rc = link_ask_for(link, REDIS_REPLY_ARRAY, WORDS("LOOM.DOCTOR", "LAST"), ret, error);
        if (rc != 0 || count_silent(*ret) >= n_silent) continue;
        freeReplyObject(*ret);
        *ret = NULL;
        rc = link_ask_for(link, REDIS_REPLY_ARRAY, WORDS("LOOM.DOCTOR"), ret, error);
        if (rc == 0) n_silent = count_silent(*ret);
    }
    return rc;
}

int doctor_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    redisReply *list = NULL;
    size_t n_bad = 0, n_warnings = 0;
    int rc = ask_until_checked(link, &list, error);

    for (size_t i = 0; rc == 0 && i < list->elements; i++) {
        n_bad += slice_is(link_text(list->element[i], "level"), "bad");
        n_warnings += slice_is(link_text(list->element[i], "level"), "warn");
        if (args->json) print_json(doctor_finding_json(list->element[i]));
        else print_merged(list, i);
    }
    bool is_incomplete = rc == 0 && (has_unchecked(list, "note") || has_unchecked(list, "warn"));
    bool has_notes = rc == 0 && list->elements > 0;

    freeReplyObject(list);
    if (rc != 0) return rc;
    if (n_bad > 0)
        return error_set(error, LOOM_E_STATE, "%zu problem%s found", n_bad, n_bad == 1 ? "" : "s");
    n_warnings += report_unfinished_import(link, args->json);
    if (is_incomplete)
        return error_set(error, LOOM_E_STATE,
                         "the checks have not ended. Run the doctor again. If a program keeps "
                         "sending LOOM.DOCTOR, let it send LOOM.DOCTOR LAST");
    if (n_warnings == 0) print_healthy(link, args->json, has_notes);
    return 0;
}
