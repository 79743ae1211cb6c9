/* This file defines the module "doctor": its commands, the periodic checks and their metric. */
#include "core/base/clock.h"
#include "core/server/cmd_defs.h"
#include "core/server/loop.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/doctor/doctor.h"

#define CHECK_EVERY_MS 1000u
#define SETTLING_MS 15000u
/* Every member asks every other, so a large cluster must ask less often. */
#define SURVEY_EVERY_MS 5000u
#define SURVEY_EACH_NODE_MS 200u

/* The question of a survey: run the checks again, send their last result, or send the history. */
#define ASK_FRESH "f"
#define ASK_CHEAP "c" /* As ASK_FRESH, but with the last result of the checks with uses_disk. */
#define ASK_LAST "l"
#define ASK_HISTORY "h"

static void doctor_surveyed(struct server *server, struct loom_slice question, struct text *answer)
{
    struct doctor *doctor = doctor_of(server);

    if (slice_equal_text(question, ASK_HISTORY)) {
        doctor_history_write(&doctor->history, answer);
        return;
    }
    if (slice_equal_text(question, ASK_FRESH)) disk_checks_refresh(server);
    if (!slice_equal_text(question, ASK_LAST)) diagnosis_run(server);
    pthread_mutex_lock(&doctor->result_lock);
    if (doctor->own.used > 0) text_add_bytes(answer, doctor->own.at, doctor->own.used);
    answer->failed |= doctor->own.failed;
    pthread_mutex_unlock(&doctor->result_lock);
    if (answer->used > 0 && server->cluster != NULL) incidents_add_clock(answer);
}

/* ---- LOOM.DOCTOR ----------------------------------------------------------------------------- */

/* is_repeated() returns true if one of the first n answers has a finding of the same check about
 * the same node. */
static bool is_repeated(const struct survey *survey, size_t n, const struct record *finding)
{
    struct record r;

    for (size_t i = 0; i < n; i++)
        for (struct loom_slice rest = records_open(survey->answers[i].bytes);
             records_next(&rest, &r);)
            if ((r.kind & ~RECORD_OWN) == (finding->kind & ~RECORD_OWN) &&
                strcmp(r.check, finding->check) == 0 && strcmp(r.subject, finding->subject) == 0)
                return true;
    return false;
}

/* reply_findings() writes the findings of one level from answer i, and returns their number. */
static uint64_t reply_findings(struct call *call, const struct survey *survey, size_t i,
                               struct loom_slice result, enum finding_level level)
{
    struct loom_slice records = records_open(result);
    char text[2 * FINDING_TEXT_BYTES];
    struct record r;
    uint64_t n = 0;

    while (records_next(&records, &r)) {
        if ((r.kind & ~RECORD_OWN) != level || is_repeated(survey, i, &r)) continue;
        if (server_of(call)->cluster != NULL && (r.kind & RECORD_OWN))
            snprintf(text, sizeof text, "%s (on %s)", r.text, r.subject);
        else if (i > 0 && strcmp(r.subject, survey->answers[i].node) != 0)
            snprintf(text, sizeof text, "%s (reported by %s)", r.text, survey->answers[i].node);
        else snprintf(text, sizeof text, "%s", r.text);
        reply_map(call->reply, 4);
        reply_pair_text(call->reply, "level", finding_levels[level]);
        reply_pair_text(call->reply, "check", r.check);
        reply_pair_text(call->reply, "node", r.subject);
        reply_pair_text(call->reply, "text", text);
        n++;
    }
    return n;
}

static void finish_doctor(struct call *call, const struct survey *survey)
{
    struct text compared = {0};
    uint64_t n = 0;

    diagnosis_compare(server_of(call), survey, &compared);
    if (compared.failed || survey->answers[0].failure != NULL) {
        call_failed(call, LOOM_E_NOMEM);
    } else {
        size_t header = reply_later(call->reply);

        for (int level = FINDING_BAD; level >= FINDING_NOTE; level--) {
            for (size_t i = 0; i < survey->n_answers; i++)
                n += reply_findings(call, survey, i, survey->answers[i].bytes, level);
            n += reply_findings(call, survey, 0, text_bytes(&compared), level);
        }
        reply_array_at(call->reply, header, n);
    }
    text_free(&compared);
}

static void ask_members(struct call *call, bool is_local, const char *question,
                        void (*finish)(struct call *call, const struct survey *survey))
{
    survey_run(call, &doctor_module, slice_of_text(question),
               is_local || !LOAD_RELAXED(server_of(call)->serving), finish);
}

static void run_doctor(struct call *call)
{
    bool is_local = call->argc > 1 && slice_is(call->argv[1], "local");
    bool is_last = slice_is(call->argv[call->argc - 1], "last");

    if (call->argc != 1u + is_local + is_last)
        call_error(call, "syntax error: expected LOOM.DOCTOR [LOCAL] [LAST]");
    else ask_members(call, is_local, is_last ? ASK_CHEAP : ASK_FRESH, finish_doctor);
}

static void run_history(struct call *call)
{
    bool is_local = call->argc > 1 && slice_is(call->argv[1], "local");

    if (call->argc != 1u + is_local)
        call_error(call, "syntax error: expected LOOM.HISTORY [LOCAL]");
    else ask_members(call, is_local, ASK_HISTORY, doctor_history_reply);
}

static const struct command doctor_commands[] = {
    CMD_DEF("loom.doctor", run_doctor, -1, COMMAND_LOADING | COMMAND_NO_MULTI | COMMAND_NO_SCRIPT,
            "server", "1.0.0", "[LOCAL] [LAST]",
            "Returns the level, check, node and text of each finding, the worst first. LOCAL asks "
            "no other member. LAST starts no new check of the files.",
            .acl.categories = LOOM_CATEGORY_ADMIN, .acl.redis_commands = "info"),
    CMD_DEF("loom.history", run_history, -1, COMMAND_ADMIN | COMMAND_NO_MULTI | COMMAND_NO_SCRIPT,
            "server", "1.0.0", "[LOCAL]",
            "Returns the recent starts, findings, elections and changes of all members, the newest "
            "first.",
            .acl.categories = LOOM_CATEGORY_ADMIN,
            .acl.redis_commands = "info config|get acl|users"),
    CMD_END,
};

/* ---- the metric ------------------------------------------------------------------------------ */

static void finish_periodic_survey(struct server *server, const struct survey *survey)
{
    struct doctor *doctor = doctor_of(server);
    struct text compared = {0};

    diagnosis_compare(server, survey, &compared);
    diagnosis_replace(server, &doctor->compared, compared);
    doctor->next_survey_ms =
        clock_boot_ms() + SURVEY_EVERY_MS + SURVEY_EACH_NODE_MS * survey->n_answers;
}

static void doctor_tick(struct server *server, uint64_t every_ms)
{
    struct doctor *doctor = doctor_of(server);

    (void)every_ms;
    if (server->cluster == NULL || !LOAD_RELAXED(server->serving) ||
        LOAD_RELAXED(server->stopping) || clock_boot_ms() < doctor->next_survey_ms)
        return;
    const struct survey_service *surveys = service_find(SERVICE_SURVEY);

    doctor->next_survey_ms = clock_boot_ms() + SURVEY_EVERY_MS;
    surveys->ask(server->loops[0], &doctor_module, slice_of_text(ASK_LAST), finish_periodic_survey);
}

#define FINDINGS                                                                                   \
    GAUGE("loomcache_doctor_findings",                                                             \
          "Findings that this node's health checks have now, as in loomctl doctor.")

static void doctor_statistics(struct statistics_reader *f)
{
    struct doctor *doctor = doctor_of(f->server);
    uint32_t n[FINDING_LEVELS] = {0};
    struct record r;

    /* The zeros clear the findings that a StatsD server has kept from before a crash. */
    CHECKS_EACH (check)
        for (int level = 0; f->metric != NULL && level < FINDING_LEVELS; level++)
            STATISTIC(f, NULL, 0, FINDINGS,
                      LABELS("check,level", check->name, finding_levels[level]));
    pthread_mutex_lock(&doctor->result_lock);
    for (int i = 0; i < 2; i++)
        for (struct loom_slice rest =
                 records_open(text_bytes(i ? &doctor->compared : &doctor->own));
             records_next(&rest, &r);) {
            if (r.kind == RECORD_PROPERTY) continue;
            n[r.kind & RECORD_LEVEL]++;
            STATISTIC(f, NULL, 1, FINDINGS,
                      LABELS("check,level", r.check, finding_levels[r.kind & RECORD_LEVEL]));
        }
    pthread_mutex_unlock(&doctor->result_lock);
    STATISTIC(f, "doctor_problems", n[FINDING_WARN] + n[FINDING_BAD],
              GAUGE("loomcache_doctor_problems",
                    "Findings of this node's health checks with the level warn or bad."));
}

/* ---- the module ------------------------------------------------------------------------------ */

static int doctor_prepare(struct server *server, struct error *error)
{
    (void)error;
    pthread_mutex_init(&doctor_of(server)->run_lock, NULL);
    pthread_mutex_init(&doctor_of(server)->result_lock, NULL);
    pthread_mutex_init(&doctor_of(server)->history.lock, NULL);
    pthread_mutex_init(&doctor_of(server)->disk.lock, NULL);
    pthread_cond_init(&doctor_of(server)->disk.changed, NULL);
    return 0;
}

static void allow_checks(struct doctor *doctor, bool may_run)
{
    pthread_mutex_lock(&doctor->run_lock);
    doctor->may_run = may_run;
    pthread_mutex_unlock(&doctor->run_lock);
}

static void on_check_timer(uv_timer_t *timer) { diagnosis_run(timer->data); }

/* The periodic checks run on the control thread, so that they delay no client. */
static int doctor_serve(struct server *server, struct error *error)
{
    struct doctor *doctor = doctor_of(server);

    loop_post_all(server, outcomes_reserve_codes, NULL);
    pthread_mutex_lock(&doctor->result_lock);
    doctor->settling_until_ms = clock_boot_ms() + SETTLING_MS;
    pthread_mutex_unlock(&doctor->result_lock);
    config_lock(server->config);
    const struct config_key *dir = config_find(server->config, "persistence.dir");

    config_unlock(server->config);
    doctor_history_open(&doctor->history,
                        server->config->server.persistence_enabled ? dir->text : "");
    allow_checks(doctor, true);
    diagnosis_run(server);
    uv_timer_init(&server->uv, &doctor->timer);
    doctor->timer.data = server;
    uv_timer_start(&doctor->timer, on_check_timer, CHECK_EVERY_MS, CHECK_EVERY_MS);
    return disk_checks_start(server, error);
}

static void doctor_cancel(struct server *server)
{
    struct doctor *doctor = doctor_of(server);

    if (doctor->timer.data == NULL) return;
    allow_checks(doctor, false);
    uv_close((uv_handle_t *)&doctor->timer, NULL);
    doctor->timer.data = NULL;
}

static void doctor_close(struct server *server)
{
    struct doctor *doctor = doctor_of(server);

    text_free(&doctor->trends);
    text_free(&doctor->disk.result);
    text_free(&doctor->own);
    text_free(&doctor->compared);
}

const struct module doctor_module = {
    .name = "doctor",
    .state_bytes = sizeof(struct doctor),
    .commands = (const struct command *const[]){doctor_commands, NULL},
    .statistics =
        (const struct statistics_source[]){{STATISTICS_LOOMCACHE, .report = doctor_statistics},
                                           {0}},
    .services = (const struct service[]){{SERVICE_CHECKS, outcome_checks},
                                         {SERVICE_CHECKS, incident_checks},
                                         {0}},
    .start = {[MODULE_PREPARE] = doctor_prepare, [MODULE_SERVE] = doctor_serve},
    .stop = {[MODULE_CANCEL] = doctor_cancel,
             [MODULE_DETACH] = disk_checks_stop,
             [MODULE_CLOSE] = doctor_close},
    .tick = doctor_tick,
    .surveyed = doctor_surveyed,
    .audited = incidents_audited,
};
