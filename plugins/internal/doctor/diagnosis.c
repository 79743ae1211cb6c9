/* This file runs the checks of all modules, and compares the properties of the members. */
#include <stdio.h>

#include "core/base/clock.h"
#include "core/server/watchdog.h"
#include "plugins/internal/doctor/doctor.h"

#define CHECK_FINDINGS_MAX 128u
#define RESULT_BYTES_MAX (SURVEY_BYTES_MAX / 16)
#define TRENDS_MAX 2048u
#define MEMBERS_MAX 256u
#define DISK_CHECKS_LATE_MS 15000u

const char *const finding_levels[FINDING_LEVELS] = {"note", "warn", "bad"};

/* ---- records --------------------------------------------------------------------------------- */

struct loom_slice records_open(struct loom_slice result)
{
    if (result.len == 0 || result.data[0] != DOCTOR_FORMAT) return slice_of("", 0);
    return slice_of(result.data + 1, result.len - 1);
}

bool records_next(struct loom_slice *records, struct record *ret)
{
    const char **strings[] = {&ret->check, &ret->subject, &ret->text};
    const char *at = records->data, *end = at + records->len;

    if (at == end) return false;
    ret->kind = (uint8_t)*at++;
    for (size_t i = 0; i < 3; i++) {
        *strings[i] = at;
        at = memchr(at, '\0', (size_t)(end - at));
        if (at++ == NULL) return false;
    }
    *records = slice_of(at, (size_t)(end - at));
    return (ret->kind & RECORD_LEVEL) < FINDING_LEVELS;
}

/* ---- the argument of a check ----------------------------------------------------------------- */

struct run {
    struct diagnosis diagnosis; /* This member must be first, because the functions cast it. */
    struct text *out;
    const char *check;
    uint32_t n_findings;
    uint64_t now_ms;
};

struct tracked {
    uint64_t key, run, number, changed_ms, second;
    uint64_t growth[TREND_LONG_SECONDS]; /* The increase in each second, by its remainder. */
};

/* A text may quote a peer that was refused, so its control characters are replaced. */
static void add_record(struct run *run, uint8_t kind, const char *subject, const char *text)
{
    const char *strings[] = {run->check, subject, text};

    if (run->out->used > RESULT_BYTES_MAX) return;
    text_add_bytes(run->out, &kind, 1);
    for (size_t i = 0; i < 3; i++) {
        size_t n = strnlen(strings[i], FINDING_TEXT_BYTES - 1);
        char *to = text_extend(run->out, n + 1);

        if (to == NULL) return;
        for (const char *at = strings[i]; n-- > 0; at++) *to++ = (uint8_t)*at < ' ' ? '?' : *at;
        *to = '\0';
    }
}

static LOOM_PRINTF(4, 5) void add_finding(struct diagnosis *d, enum finding_level level,
                                          const char *node, const char *format, ...)
{
    struct run *run = (struct run *)d;
    char text[FINDING_TEXT_BYTES];
    va_list args;

    if (run->n_findings++ >= CHECK_FINDINGS_MAX) return;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (node != NULL) add_record(run, level, node, text);
    else add_record(run, level | RECORD_OWN, d->server->config->node.id, text);
}

static void add_property(struct diagnosis *d, const char *name, const char *value)
{
    if (d->server->cluster != NULL) add_record((struct run *)d, RECORD_PROPERTY, name, value);
}

/* find_tracked() returns the history of a key, or a new one, or NULL if there is no space. */
static struct tracked *find_tracked(struct run *run, const char *text, uint64_t number)
{
    struct doctor *doctor = doctor_of(run->diagnosis.server);
    struct tracked *all = (struct tracked *)doctor->trends.at, *unused = NULL;
    size_t n = doctor->trends.used / sizeof *all;
    uint64_t key = (uintptr_t)run->check;

    for (; *text != '\0'; text++) key = (key ^ (uint8_t)*text) * 0x100000001b3u; /* FNV-1a */
    for (size_t i = 0; i < n; i++) {
        if (all[i].run + 1 < run->diagnosis.run) unused = &all[i];
        else if (all[i].key == key) return &all[i];
    }
    if (unused == NULL && n < TRENDS_MAX)
        unused = (void *)text_extend(&doctor->trends, sizeof *all);
    doctor->trends.failed = false;
    if (unused != NULL)
        *unused = (struct tracked){key, 0, number, run->now_ms, run->now_ms / 1000, {0}};
    return unused;
}

static LOOM_PRINTF(3, 4) struct trend
    update_trend(struct diagnosis *d, uint64_t number, const char *key_format, ...)
{
    struct run *run = (struct run *)d;
    uint64_t second = run->now_ms / 1000;
    struct trend trend = {0};
    char key[256];
    va_list args;

    va_start(args, key_format);
    vsnprintf(key, sizeof key, key_format, args);
    va_end(args);
    struct tracked *t = find_tracked(run, key, number);

    if (t == NULL) return trend;
    for (uint64_t i = 1; t->second + i <= second && i <= TREND_LONG_SECONDS; i++)
        t->growth[(t->second + i) % TREND_LONG_SECONDS] = 0;
    if (number > t->number) t->growth[second % TREND_LONG_SECONDS] += number - t->number;
    if (number != t->number) t->changed_ms = run->now_ms;
    t->number = number;
    t->second = second;
    t->run = d->run;
    trend.unchanged_ms = run->now_ms - t->changed_ms;
    for (size_t age = 0; age < TREND_LONG_SECONDS; age++) {
        uint64_t growth = t->growth[(second + TREND_LONG_SECONDS - age) % TREND_LONG_SECONDS];

        trend.long_growth += growth;
        if (age >= TREND_SECONDS) continue;
        trend.growth += growth;
        trend.n_seconds += growth > 0;
    }
    return trend;
}

static LOOM_PRINTF(2, 3) void add_event(struct diagnosis *d, const char *format, ...)
{
    char text[HISTORY_TEXT_BYTES];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    doctor_history_add(&doctor_of(d->server)->history, FINDING_NOTE, ((struct run *)d)->check,
                       text);
}

static struct run run_begin(struct server *server, struct text *out)
{
    text_add_bytes(out, &(char){DOCTOR_FORMAT}, 1);
    const struct diagnosis d = {.server = server,
                                .report = add_finding,
                                .property = add_property,
                                .trend = update_trend,
                                .event = add_event};

    return (struct run){d, out, "", 0, clock_boot_ms()};
}

static struct diagnosis *run_select(struct run *run, const char *check)
{
    run->check = check;
    run->n_findings = 0;
    return &run->diagnosis;
}

/* ---- this node ------------------------------------------------------------------------------- */

struct probe {
    struct statistics_reader reader; /* This member must be first, because add_problem() casts. */
    struct run *run;
};

/* add_problem() turns a state that the health probes report into a finding. */
static void add_problem(struct statistics_reader *reader, enum health_problem problem,
                        const char *message)
{
    struct run *run = ((struct probe *)reader)->run;
    const char *node = reader->server->config->node.id;

    if (problem == PROBLEM_DISK_FULL)
        add_finding(run_select(run, "disk_full"), FINDING_BAD, node,
                    "disk full: %s has no space for its WAL, so it cannot store writes. Free some "
                    "space in its persistence.dir",
                    node);
    else if (problem == PROBLEM_DISK_STALLED)
        add_finding(run_select(run, "disk_stalled"), FINDING_BAD, node,
                    "disk stalled: the disk of %s does not respond, so the node cannot store "
                    "writes. Check the device and the kernel's log",
                    node);
    else if (problem == PROBLEM_WAL_LOST)
        add_finding(
            run_select(run, "wal_lost"), FINDING_BAD, NULL,
            "%s, so the node stores no writes, and a restart may lose its keys. Move it "
            "back if you can. Otherwise run loomctl export FILE before the node "
            "stops, start it with an empty directory, and run loomctl import FILE. A member "
            "whose keys have other copies needs only the empty directory",
            message);
    else if (problem == PROBLEM_WARNING)
        add_finding(run_select(run, "not_serving"), FINDING_WARN, NULL, "not serving all keys: %s",
                    message);
    else add_finding(run_select(run, "not_serving"), FINDING_BAD, NULL, "not serving: %s", message);
}

static void run_checks(struct run *run, bool may_run)
{
    struct server *server = run->diagnosis.server;
    struct probe probe = {{server, .problem = add_problem}, run};

    MODULES_EACH (module)
        for (const struct statistics_source *s = module->statistics; s && s->report != NULL; s++)
            if (s->health) s->report(&probe.reader);
    if (!may_run) {
        add_finding(run_select(run, "not_serving"), FINDING_BAD, NULL,
                    "not serving: the node is %s. Wait, or see its log",
                    LOAD_RELAXED(server->stopping) ? "shutting down" : "starting");
        return;
    }
    CHECKS_EACH (check)
        if (check->run != NULL && !check->uses_disk) check->run(run_select(run, check->name));
    bool is_owed;
    uint64_t running_ms = disk_checks_copy(server, run->out, &is_owed);

    if (running_ms >= DISK_CHECKS_LATE_MS)
        add_finding(run_select(run, "restart_unchecked"), FINDING_WARN, NULL,
                    "restart not checked: the check of the node's files has not ended within %u s. "
                    "Check the disks of its configuration, its plugins and its data",
                    DISK_CHECKS_LATE_MS / 1000);
    else if (is_owed)
        add_finding(run_select(run, "restart_unchecked"), FINDING_NOTE, NULL,
                    "restart not checked yet: the node is still reading its files. "
                    "LOOM.DOCTOR LAST shows the result");
}

bool diagnosis_run_disk_checks(struct server *server, bool is_requested, struct text *ret)
{
    struct run run = run_begin(server, ret);

    run.diagnosis.is_requested = is_requested;
    CHECKS_EACH (check)
        if (check->uses_disk) check->run(run_select(&run, check->name));
    return !run.diagnosis.is_unfinished;
}

/* has_finding() looks for a finding above a note, with the check and the node of `like`, that
 * precedes it if both are in `result`. */
static bool has_finding(struct loom_slice result, const struct record *like)
{
    struct record r;

    for (struct loom_slice rest = records_open(result);
         records_next(&rest, &r) && r.check != like->check;)
        if ((r.kind & RECORD_LEVEL) > FINDING_NOTE && strcmp(r.check, like->check) == 0 &&
            strcmp(r.subject, like->subject) == 0)
            return true;
    return false;
}

static bool has_any_finding(struct loom_slice result)
{
    struct record r;

    for (struct loom_slice rest = records_open(result); records_next(&rest, &r);)
        if ((r.kind & RECORD_LEVEL) > FINDING_NOTE) return true;
    return false;
}

static size_t first_sentence_bytes(const char *text)
{
    size_t n = 0;

    while (text[n] != '\0' && !(strchr(".?", text[n]) != NULL && text[n + 1] == ' ')) n++;
    return n + (text[n] == '?');
}

/* record_missing() adds an event for each finding of `result` that `other` lacks. */
static void record_missing(struct doctor_history *history, struct loom_slice result,
                           struct loom_slice other, bool has_ended)
{
    char text[HISTORY_TEXT_BYTES];
    struct record r;

    for (struct loom_slice rest = records_open(result); records_next(&rest, &r);) {
        enum finding_level level = r.kind & RECORD_LEVEL;

        if (level == FINDING_NOTE || has_finding(other, &r) || has_finding(result, &r)) continue;
        bool names_node = !(r.kind & RECORD_OWN) && *r.subject != '\0';

        /* A finding begins with a fixed phrase, and its remedy follows the first sentence. */
        if (has_ended)
            snprintf(text, sizeof text, "ended: %.*s%s%s", (int)strcspn(r.text, ":"), r.text,
                     names_node ? ": " : "", names_node ? r.subject : "");
        else snprintf(text, sizeof text, "%.*s", (int)first_sentence_bytes(r.text), r.text);
        doctor_history_add(history, has_ended ? FINDING_NOTE : level, r.check, text);
    }
}

void diagnosis_replace(struct server *server, struct text *stored, struct text result)
{
    struct doctor *doctor = doctor_of(server);

    pthread_mutex_lock(&doctor->result_lock);
    struct loom_slice before = text_bytes(stored);

    /* Every member begins without its peers. Only the findings that outlast that are events. */
    if (stored == &doctor->own && doctor->settling_until_ms != 0) {
        before = slice_of("", 0);
        if (!has_any_finding(text_bytes(&result)) || clock_boot_ms() >= doctor->settling_until_ms)
            doctor->settling_until_ms = 0;
    }
    if (doctor->settling_until_ms == 0 && !LOAD_RELAXED(server->stopping) && !result.failed) {
        record_missing(&doctor->history, before, text_bytes(&result), true);
        record_missing(&doctor->history, text_bytes(&result), before, false);
    }
    text_free(stored);
    *stored = result;
    pthread_mutex_unlock(&doctor->result_lock);
}

void diagnosis_run(struct server *server)
{
    struct doctor *doctor = doctor_of(server);
    char where[ATTRIBUTION_TEXT_BYTES];
    struct text result = {0};
    /* The checks are then skipped, because they may need a lock that the stuck thread holds. */
    bool is_stuck = watchdog_is_stuck(where);

    if (!is_stuck) pthread_mutex_lock(&doctor->run_lock);
    struct run run = run_begin(server, &result);

    if (is_stuck) {
        add_finding(run_select(&run, "plugin_failing"), FINDING_BAD, NULL,
                    "plugin call is stuck: %s has not returned. Replace the plugin", where);
    } else {
        run.diagnosis.run = ++doctor->n_runs;
        run_checks(&run, doctor->may_run);
    }
    diagnosis_replace(server, &doctor->own, result);
    if (!is_stuck) pthread_mutex_unlock(&doctor->run_lock);
}

/* ---- the members ----------------------------------------------------------------------------- */

/* find_record() returns the text of a property or of a finding in an answer, or NULL. */
static const char *find_record(const struct survey_answer *answer, bool is_property,
                               const char *check, const char *subject)
{
    struct loom_slice records = records_open(answer->bytes);
    struct record r;

    while (records_next(&records, &r))
        if ((r.kind == RECORD_PROPERTY) == is_property && strcmp(r.subject, subject) == 0 &&
            strcmp(r.check, check) == 0)
            return r.text;
    return NULL;
}

static void summarize(const struct property_difference *difference, struct text *ret)
{
    const char *const *values = difference->values;

    for (size_t i = 0, k; i < difference->n; i++) {
        for (k = 0; strcmp(values[k], values[i]) != 0;) k++;
        if (k < i) continue;
        text_add(ret, "%s%s on ", i > 0 ? "; " : "", *values[i] != '\0' ? values[i] : "\"\"");
        size_t n = 0;

        for (; k < difference->n; k++)
            if (strcmp(values[k], values[i]) == 0 && n++ < 4)
                text_add(ret, "%s%s", n > 1 ? ", " : "", difference->nodes[k]);
        if (n > 4) text_add(ret, " and %zu more", n - 4);
    }
    text_add_bytes(ret, "", 1);
}

/* compare_property() compares a property of answer `first`, unless an earlier answer has it too. */
static void compare_property(struct run *run, const struct doctor_check *check,
                             const struct survey *survey, size_t first, const char *name)
{
    const char *nodes[MEMBERS_MAX], *values[MEMBERS_MAX];
    struct property_difference difference = {name, .nodes = nodes, .values = values};
    struct text summary = {0};
    bool differs = false;

    for (size_t i = 0; i < survey->n_answers && i < MEMBERS_MAX; i++) {
        const char *value = find_record(&survey->answers[i], true, check->name, name);

        if (value == NULL) continue;
        if (i < first) return;
        nodes[difference.n] = survey->answers[i].node;
        values[difference.n++] = value;
        differs |= strcmp(value, values[0]) != 0;
    }
    if (!differs) return;
    summarize(&difference, &summary);
    difference.summary = summary.failed ? "" : summary.at;
    check->differs(&run->diagnosis, &difference);
    text_free(&summary);
}

static void compare_properties(struct run *run, const struct doctor_check *check,
                               const struct survey *survey)
{
    run_select(run, check->name);
    for (size_t i = 0; i < survey->n_answers; i++) {
        struct loom_slice records = records_open(survey->answers[i].bytes);
        struct record r;

        while (records_next(&records, &r))
            if (r.kind == RECORD_PROPERTY && strcmp(r.check, check->name) == 0)
                compare_property(run, check, survey, i, r.subject);
    }
}

static void report_silent(struct diagnosis *d, const struct survey *survey)
{
    for (const struct survey_answer *a = survey->answers + 1;
         a < survey->answers + survey->n_answers; a++) {
        if (a->failure == NULL && a->bytes.len > 0 && a->bytes.data[0] == DOCTOR_FORMAT) continue;
        if (a->failure == NULL || strcmp(a->failure, "unsupported") == 0)
            d->report(d, FINDING_WARN, a->node,
                      "node not checked: %s does not run this version of the doctor plugin. Enable "
                      "the plugin there, or finish the upgrade",
                      a->node);
        else if (strcmp(a->failure, "joining") != 0 &&
                 find_record(survey->answers, false, "node_unreachable", a->node) == NULL)
            d->report(d, FINDING_BAD, a->node,
                      "node not answering: %s has not answered within %u s (%s). Check whether it "
                      "is paused, overloaded or cut off",
                      a->node, SURVEY_TIMEOUT_MS / 1000, a->failure);
    }
}

void diagnosis_compare(struct server *server, const struct survey *survey, struct text *ret)
{
    struct run run = run_begin(server, ret);

    report_silent(run_select(&run, "node_silent"), survey);
    CHECKS_EACH (check)
        if (check->differs != NULL) compare_properties(&run, check, survey);
}
