/* This file implements compaction, which copies the live records out of the emptiest segment (see
 * value_log.h). That segment is deleted later, when the core has dropped the old addresses. So
 * compaction uses space before it frees any, and must begin while some is still free. */
#include <fcntl.h>
#include <unistd.h>

#include "value_log.h"

/* Only a segment with a smaller fraction of live data is compacted. */
#define WORTH_BELOW (15.0 / 16)
#define REST_TICKS 100u

/* reclaimable_bytes() estimates the space that will become free through the compaction done so far.
 * A partly compacted segment counts in proportion, so that every step counts immediately. */
static uint64_t reclaimable_bytes(const struct value_log *log)
{
    double sum = 0;

    for (uint32_t slot = 1; slot < log->slots_end; slot++) {
        const struct segment *s = log->slots[slot];

        if (s != NULL && s->compacted.record > 0 &&
            (s == log->victim || s->compacted.record == s->end.record))
            sum += (double)s->disk_bytes * s->compacted.record / s->end.record;
    }
    return (uint64_t)sum;
}

static struct segment *choose_victim(const struct value_log *log, uint64_t below_id)
{
    struct segment *best = NULL;
    double least = WORTH_BELOW;

    for (uint32_t slot = 1; slot < log->slots_end; slot++) {
        struct segment *s = log->slots[slot];

        if (s == NULL || s->is_head || s->id >= below_id || s->live_bytes == 0 ||
            s->resume_tick > log->n_ticks || s->compacted.record == s->end.record)
            continue;
        double used = (double)s->live_bytes / (double)(s->end.values_at + s->end.labels_at);

        if (used < least) best = s, least = used;
    }
    return best;
}

/* This struct holds the next records of the segment that is being compacted, and the copies of the
 * live records among them. */
struct step {
    struct loom_storage_io records[RECORDS_AT_ONCE], copies[RECORDS_AT_ONCE], *all[RECORDS_AT_ONCE];
    size_t n_records, n_copies;
};

/* read_step() reads as many live values as fit into the window buffer. A value that is larger than
 * the buffer forms a step of its own and is not read here; append_all() copies it from the file. */
static int read_step(struct value_log *log, const struct segment *victim, struct step *step)
{
    char name[NAME_BYTES];
    int fd = disk_open(log, value_log_segment_name(victim->id, LABELS, name), O_RDONLY);
    uint64_t from = 0, bytes = 0;

    if (fd < 0) return fd;
    int n = segment_labels(log, victim, fd, victim->compacted, step->records);

    close(fd);
    if (n < 0) return n;
    for (step->n_records = step->n_copies = 0; step->n_records < (size_t)n; step->n_records++) {
        const struct loom_storage_io *record = &step->records[step->n_records];
        struct loom_storage_io *copy = &step->copies[step->n_copies];
        uint64_t at = place_offset(record->location);

        if (!is_live(victim, place_record(record->location))) continue;
        if (step->n_copies == 0) from = at;
        else if (at + record->value_bytes - from > WINDOW_BYTES) break;
        bytes = at + record->value_bytes - from;
        *copy = *record;
        if (bytes <= WINDOW_BYTES) copy->value = log->window + (at - from);
        step->all[step->n_copies++] = copy;
    }
    return bytes <= WINDOW_BYTES ? segment_read(log, victim, log->window, bytes, from) : 0;
}

/* offer_step() reports the new address of each copy to the core with moved(). It stops advancing at
 * the first copy that failed, drops the later copies, and returns that copy's error. */
static int offer_step(struct value_log *log, struct segment *victim, const struct step *step)
{
    const struct loom_storage_io *copy = step->copies;
    int rc = 0;

    for (size_t i = 0; i < step->n_records; i++) {
        const struct loom_storage_io *record = &step->records[i];

        if (is_live(victim, place_record(record->location))) {
            if (rc == 0) rc = copy->result;
            if (rc == 0 && log->env->moved(log->host, record, copy->location) == 0)
                loom_counter_add(log->n_compacted, (uint64_t)copy->meta_bytes + copy->value_bytes);
            else if (copy->result == 0) segment_drop(log, copy);
            copy++;
        }
        if (rc == 0) cursor_pass(&victim->compacted, record);
    }
    return rc;
}

bool compact_step(struct value_log *log, uint64_t wanted_bytes, uint64_t below_id)
{
    struct step step;

    if (free_bytes(log) >= wanted_bytes || free_bytes(log) + reclaimable_bytes(log) >= wanted_bytes)
        return false;
    if (log->victim == NULL && (log->victim = choose_victim(log, below_id)) == NULL) return false;
    struct segment *victim = log->victim;
    int rc = read_step(log, victim, &step);

    if (rc == 0) {
        append_all(log, &log->survivors, step.all, step.n_copies, 0);
        rc = offer_step(log, victim, &step);
    }
    if (rc == LOOM_E_IO || rc == LOOM_E_CORRUPT) victim->resume_tick = log->n_ticks + REST_TICKS;
    if (victim->resume_tick > log->n_ticks || victim->compacted.record == victim->end.record)
        log->victim = NULL;
    return rc == 0;
}
