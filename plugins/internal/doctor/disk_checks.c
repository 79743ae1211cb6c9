/* This file runs the thread that may wait for a disk. It runs the checks with uses_disk, and keeps
 * the history in the data directory. */
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mutex.h"
#include "plugins/internal/doctor/doctor.h"

#define RUN_EVERY_MS 2000u
/* The caller is an I/O thread. A run takes a few milliseconds, unless it has costly work. */
#define REFRESH_WAIT_MS 20u
#define STOP_WAIT_MS 5000u

/* wait_for_change() returns false once the time has come. */
static bool wait_for_change(struct disk_checks *c, const struct timespec *until)
{
    return pthread_cond_clockwait(&c->changed, &c->lock, CLOCK_MONOTONIC, until) == 0;
}

static void *disk_checks_main(void *arg)
{
    struct server *server = arg;
    struct doctor *doctor = doctor_of(server);
    struct disk_checks *c = &doctor->disk;

    pthread_setname_np(pthread_self(), "doctor");
    pthread_mutex_lock(&c->lock);
    while (!c->must_stop) {
        const struct timespec until = deadline_after_ms(CLOCK_MONOTONIC, RUN_EVERY_MS);
        struct text result = {0};
        bool is_requested = c->is_wanted;

        c->is_wanted = false;
        c->n_begun++;
        c->began_ms = clock_boot_ms();
        pthread_mutex_unlock(&c->lock);
        doctor_history_save(&doctor->history);
        bool is_complete = diagnosis_run_disk_checks(server, is_requested, &result);

        pthread_mutex_lock(&c->lock);
        text_free(&c->result);
        c->result = result;
        c->n_ended++;
        c->is_owed = c->is_wanted || !is_complete;
        pthread_cond_broadcast(&c->changed);
        while (!c->must_stop && !c->is_owed && wait_for_change(c, &until)) {
        }
    }
    pthread_mutex_unlock(&c->lock);
    doctor_history_close(&doctor->history);
    pthread_mutex_lock(&c->lock);
    c->has_ended = true;
    pthread_cond_broadcast(&c->changed);
    pthread_mutex_unlock(&c->lock);
    return NULL;
}

int disk_checks_start(struct server *server, struct error *error)
{
    struct disk_checks *c = &doctor_of(server)->disk;

    pthread_mutex_lock(&c->lock);
    bool is_running = c->is_running =
        pthread_create(&c->thread, NULL, disk_checks_main, server) == 0;

    pthread_mutex_unlock(&c->lock);
    return is_running ? 0 : error_set(error, LOOM_E_IO, "cannot start the thread of the doctor");
}

void disk_checks_stop(struct server *server)
{
    struct disk_checks *c = &doctor_of(server)->disk;
    const struct timespec until = deadline_after_ms(CLOCK_MONOTONIC, STOP_WAIT_MS);

    pthread_mutex_lock(&c->lock);
    bool was_running = c->is_running;

    c->is_running = false;
    c->must_stop = true;
    pthread_cond_broadcast(&c->changed);
    while (was_running && !c->has_ended && wait_for_change(c, &until)) {
    }
    bool is_stuck = was_running && !c->has_ended;

    pthread_mutex_unlock(&c->lock);
    if (is_stuck) {
        LOG_ERROR("doctor", "shutdown timed out: a disk has not answered the doctor within %u ms",
                  STOP_WAIT_MS);
        _exit(SHUTDOWN_EXIT_LATE);
    }
    if (was_running) pthread_join(c->thread, NULL);
}

void disk_checks_refresh(struct server *server)
{
    struct disk_checks *c = &doctor_of(server)->disk;
    const struct timespec until = deadline_after_ms(CLOCK_MONOTONIC, REFRESH_WAIT_MS);

    pthread_mutex_lock(&c->lock);
    /* If the disk is slow, only the first caller waits. */
    bool is_late = c->n_begun > c->n_ended && clock_boot_ms() - c->began_ms >= REFRESH_WAIT_MS;

    c->is_wanted = c->is_owed = true;
    pthread_cond_broadcast(&c->changed);
    while (c->is_running && !is_late && c->is_owed && wait_for_change(c, &until)) {
    }
    pthread_mutex_unlock(&c->lock);
}

uint64_t disk_checks_copy(struct server *server, struct text *ret, bool *ret_is_owed)
{
    struct disk_checks *c = &doctor_of(server)->disk;

    pthread_mutex_lock(&c->lock);
    struct loom_slice records = records_open(text_bytes(&c->result));
    uint64_t running_ms = c->n_begun > c->n_ended ? clock_boot_ms() - c->began_ms : 0;

    *ret_is_owed = c->is_owed;
    if (records.len > 0 && !c->result.failed) text_add_bytes(ret, records.data, records.len);
    pthread_mutex_unlock(&c->lock);
    return running_ms;
}
