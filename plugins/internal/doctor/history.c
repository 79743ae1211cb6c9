/* This file keeps the history of a node, and merges those of the members (see history.h). */
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "plugins/common/array_sort.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/common/state_file.h"
#include "plugins/internal/doctor/doctor.h"

#define KIND_START "start"
#define KIND_STOP "stop"
#define KIND_CRASH "crash"
#define SAME_EVENT_MS 2000u /* Members that record the same text within this time saw one event. */
#define REPLY_EVENTS_MAX 500u

/* ---- the list -------------------------------------------------------------------------------- */

static void drop_most_frequent(struct doctor_history *history)
{
    struct doctor_event *all = history->events;
    size_t victim = 0, most = 0;

    for (size_t i = 0; i < history->n; i++) {
        size_t n = 0;

        for (size_t k = i; k < history->n; k++) n += strcmp(all[k].kind, all[i].kind) == 0;
        if (n > most) most = n, victim = i;
    }
    memmove(&all[victim], &all[victim + 1], (--history->n - victim) * sizeof *all);
}

/* The caller holds the lock. */
static void append_event(struct doctor_history *history, const struct doctor_event *event)
{
    if (history->n == HISTORY_EVENTS_MAX) drop_most_frequent(history);
    history->events[history->n++] = *event;
    history->is_saved = false;
}

/* A text may quote a setting or a peer, so its control characters are replaced. */
static struct doctor_event event_of(uint64_t unix_ms, enum finding_level level,
                                    struct loom_slice kind, struct loom_slice text)
{
    struct doctor_event event = {.unix_ms = unix_ms, .level = level};

    snprintf(event.kind, sizeof event.kind, "%.*s", (int)kind.len, kind.data);
    for (size_t i = 0; i < text.len && i + 1 < sizeof event.text; i++)
        event.text[i] = (uint8_t)text.data[i] < ' ' ? '?' : text.data[i];
    return event;
}

void doctor_history_add(struct doctor_history *history, enum finding_level level, const char *kind,
                        const char *text)
{
    const struct doctor_event event =
        event_of(clock_unix_ms(), level, slice_of_text(kind), slice_of_text(text));

    pthread_mutex_lock(&history->lock);
    if (LOAD_RELAXED(history->is_open)) append_event(history, &event);
    pthread_mutex_unlock(&history->lock);
}

uint32_t doctor_history_count_crashes(struct doctor_history *history, uint64_t since_unix_ms)
{
    uint32_t n = 0;

    pthread_mutex_lock(&history->lock);
    for (const struct doctor_event *e = history->events; e < history->events + history->n; e++)
        n += e->unix_ms >= since_unix_ms && strcmp(e->kind, KIND_CRASH) == 0;
    pthread_mutex_unlock(&history->lock);
    return n;
}

/* ---- lines ----------------------------------------------------------------------------------- */

static void write_lines(const struct doctor_history *history, struct text *ret)
{
    for (const struct doctor_event *e = history->events; e < history->events + history->n; e++)
        text_add(ret, "%" PRIu64 " %s %s %s\n", e->unix_ms, finding_levels[e->level], e->kind,
                 e->text);
}

void doctor_history_write(struct doctor_history *history, struct text *ret)
{
    pthread_mutex_lock(&history->lock);
    write_lines(history, ret);
    pthread_mutex_unlock(&history->lock);
}

/* next_event() takes the first line. It returns false at the end, or if the line is malformed. */
static bool next_event(struct loom_slice *lines, struct doctor_event *ret)
{
    struct loom_slice line = slice_cut(lines, '\n');
    uint64_t unix_ms;

    if (!bytes_to_u64(slice_cut(&line, ' '), &unix_ms) || unix_ms > INT64_MAX) return false;
    struct loom_slice name = slice_cut(&line, ' '), kind = slice_cut(&line, ' ');

    for (enum finding_level level = FINDING_NOTE; level < FINDING_LEVELS; level++) {
        if (!slice_equal_text(name, finding_levels[level])) continue;
        *ret = event_of(unix_ms, level, kind, line);
        return true;
    }
    return false;
}

/* ---- the file -------------------------------------------------------------------------------- */

/* load_events() returns true if the last run in the file has no stop. */
static bool load_events(struct doctor_history *history, const char *dir)
{
    struct text body = {0};
    struct doctor_event event;
    struct error error;
    bool was_running = false;

    if (state_file_read(disk_real(), dir, STATE_FILE_HISTORY, &body, &error) < 0)
        LOG_WARN("doctor", "%s", error.text);
    pthread_mutex_lock(&history->lock);
    for (struct loom_slice rest = text_bytes(&body); next_event(&rest, &event);) {
        if (strcmp(event.kind, KIND_START) == 0) was_running = true;
        if (strcmp(event.kind, KIND_STOP) == 0) was_running = false;
        append_event(history, &event);
    }
    pthread_mutex_unlock(&history->lock);
    text_free(&body);
    return was_running;
}

void doctor_history_open(struct doctor_history *history, const char *dir)
{
    bool has_crashed = load_events(history, dir);
    char path[PATH_MAX];

    snprintf(path, sizeof path, "%s/%s", dir, state_file_name(STATE_FILE_HISTORY));
    history->fd = *dir != '\0' ? open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600) : -1;
    if (*dir != '\0' && history->fd < 0)
        LOG_WARN("doctor", "cannot open %s: %m. The history will not survive a restart", path);
    STORE_RELAXED(history->is_open, true);
    if (has_crashed)
        doctor_history_add(history, FINDING_WARN, KIND_CRASH,
                           "the previous run ended without a shutdown, by a crash, a kill or a "
                           "power failure");
    doctor_history_add(history, FINDING_NOTE, KIND_START,
                       "the node started, version " LOOM_VERSION);
    doctor_history_save(history);
}

void doctor_history_save(struct doctor_history *history)
{
    struct text body = {0};

    pthread_mutex_lock(&history->lock);
    if (!history->is_saved && history->fd >= 0) write_lines(history, &body);
    history->is_saved = true;
    pthread_mutex_unlock(&history->lock);
    if (body.failed ||
        (body.used > 0 && state_file_overwrite(disk_real(), history->fd, STATE_FILE_HISTORY,
                                               text_bytes(&body)) != 0)) {
        pthread_mutex_lock(&history->lock);
        history->is_saved = false;
        pthread_mutex_unlock(&history->lock);
    }
    text_free(&body);
}

void doctor_history_close(struct doctor_history *history)
{
    doctor_history_add(history, FINDING_NOTE, KIND_STOP, "the node stopped");
    doctor_history_save(history);
    if (history->fd >= 0) close(history->fd);
}

/* ---- LOOM.HISTORY ---------------------------------------------------------------------------- */

struct merged_event {
    struct doctor_event event;
    const char *node; /* NULL once the event has been merged into a newer one. */
    size_t order;
};

static int compare_newest_first(const void *left, const void *right)
{
    const struct merged_event *a = left, *b = right;

    if (a->event.unix_ms != b->event.unix_ms) return a->event.unix_ms < b->event.unix_ms ? 1 : -1;
    return a->order < b->order ? 1 : -1;
}

/* collect_events() appends the events of one answer, or one that explains why it is missing. */
static void collect_events(const struct survey_answer *answer, const char *node, struct text *all)
{
    struct merged_event merged = {.node = node};
    struct loom_slice rest = answer->bytes;
    char text[HISTORY_TEXT_BYTES];

    if (answer->failure != NULL) {
        snprintf(text, sizeof text, "the history of %s is missing here (%s)", node,
                 answer->failure);
        merged.event = event_of(clock_unix_ms(), FINDING_WARN, slice_of_text("node_silent"),
                                slice_of_text(text));
        text_add_bytes(all, &merged, sizeof merged);
    }
    for (; merged.order < HISTORY_EVENTS_MAX && next_event(&rest, &merged.event); merged.order++)
        text_add_bytes(all, &merged, sizeof merged);
}

/* reply_merged() writes an event with the names of all members that have recorded it. */
static void reply_merged(struct reply *reply, struct merged_event *first, struct merged_event *end)
{
    const struct doctor_event *event = &first->event;
    const char *nodes[HISTORY_EVENTS_MAX];
    size_t n = 0;

    /* Members start, stop and crash on their own, even if the text is the same. */
    if (option_lists_word(KIND_START "," KIND_STOP "," KIND_CRASH, event->kind)) end = first + 1;
    for (struct merged_event *m = first;
         m < end && m->event.unix_ms + SAME_EVENT_MS >= event->unix_ms && n < HISTORY_EVENTS_MAX;
         m++) {
        size_t at = 0;

        if (m->node == NULL || strcmp(m->event.text, event->text) != 0) continue;
        while (at < n && strcmp(nodes[at], m->node) < 0) at++;
        if (at < n && strcmp(nodes[at], m->node) == 0) break; /* This is an earlier event. */
        memmove(&nodes[at + 1], &nodes[at], (n++ - at) * sizeof *nodes);
        nodes[at] = m->node;
        m->node = NULL;
    }
    reply_map(reply, 5);
    reply_pair_int(reply, "time", (int64_t)(event->unix_ms / 1000));
    reply_pair_text(reply, "level", finding_levels[event->level]);
    reply_pair_text(reply, "kind", event->kind);
    reply_text(reply, "nodes");
    reply_array(reply, n);
    for (size_t i = 0; i < n; i++) reply_text(reply, nodes[i]);
    reply_pair_text(reply, "text", event->text);
}

void doctor_history_reply(struct call *call, const struct survey *survey)
{
    struct text events = {0};
    uint64_t n_replied = 0;

    for (size_t i = 0; i < survey->n_answers; i++)
        collect_events(&survey->answers[i],
                       i == 0 ? server_of(call)->config->node.id : survey->answers[i].node,
                       &events);
    struct merged_event *all = (void *)events.at;
    size_t n = events.used / sizeof *all;

    if (events.failed) {
        call_failed(call, LOOM_E_NOMEM);
    } else {
        size_t header = reply_later(call->reply);

        if (n > 0) array_sort(all, n, sizeof *all, compare_newest_first);
        for (size_t i = 0; i < n && n_replied < REPLY_EVENTS_MAX; i++)
            if (all[i].node != NULL) reply_merged(call->reply, &all[i], all + n), n_replied++;
        reply_array_at(call->reply, header, n_replied);
    }
    text_free(&events);
}
