/* This file runs operations on small files on a helper thread (see disk_bounded.h). */
#include "plugins/internal/disk/disk_bounded.h"

#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "plugins/internal/disk/disk_owned.h"

#define OPERATOR_FILE STATE_FILE_COUNT

struct file_job {
    char path[PATH_MAX];  /* The directory of a state file, or the path of another file. */
    enum state_file file; /* OPERATOR_FILE for the latter. */
    bool deletes, is_done;
    bool is_abandoned; /* True if the caller has stopped waiting, so the thread frees the job. */
    int rc;
    const char *step;
    size_t bytes;
    char data[];
};

static pthread_mutex_t job_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t job_changed = PTHREAD_COND_INITIALIZER;
static struct file_job *running_job;

static int job_execute(struct file_job *job)
{
    char path[sizeof job->path + NAME_MAX + 1];

    if (disk_owned_is_foreign(job->path)) {
        job->step = "write into the replaced data directory, at";
        return -ESTALE;
    }
    if (job->file == OPERATOR_FILE)
        return disk_rewrite(job->path, job->data, job->bytes, &job->step);
    if (!job->deletes)
        return state_file_write(disk_owned(), job->path, job->file, slice_of(job->data, job->bytes),
                                NULL);
    snprintf(path, sizeof path, "%s/%s", job->path, state_file_name(job->file));
    int rc = disk_owned()->ops->unlink(disk_owned(), path);

    /* A directory that has been moved away still has the file. */
    return rc == -ENOENT && access(job->path, F_OK) == 0 ? 0 : rc;
}

static void *job_thread(void *arg)
{
    struct file_job *job = arg;
    int rc = job_execute(job);

    pthread_mutex_lock(&job_lock);
    job->rc = rc;
    job->is_done = true;
    if (job->is_abandoned) mem_free(MEM_OTHER, job);
    running_job = NULL;
    pthread_cond_broadcast(&job_changed);
    pthread_mutex_unlock(&job_lock);
    return NULL;
}

/* job_run() starts the job and waits for it. The caller holds job_lock. */
static int job_run(struct file_job *job, uint32_t wait_ms)
{
    uint64_t until_ns = clock_monotonic_ns() + wait_ms * UINT64_C(1000000);
    const struct timespec until = {(time_t)(until_ns / 1000000000), (long)(until_ns % 1000000000)};
    pthread_t thread;
    int rc = 0;

    while (running_job != NULL && !running_job->is_abandoned && rc == 0)
        rc = pthread_cond_clockwait(&job_changed, &job_lock, CLOCK_MONOTONIC, &until);
    if (running_job != NULL) return -EBUSY;
    if ((rc = pthread_create(&thread, NULL, job_thread, job)) != 0) return -rc;
    pthread_detach(thread);
    running_job = job;
    while (!job->is_done && rc == 0)
        rc = pthread_cond_clockwait(&job_changed, &job_lock, CLOCK_MONOTONIC, &until);
    job->is_abandoned = !job->is_done;
    return job->is_done ? job->rc : -ETIMEDOUT;
}

static int job_submit(const char *path, enum state_file file, const void *at, size_t bytes,
                      const char **ret_step, uint32_t wait_ms)
{
    if (strlen(path) >= PATH_MAX) return -ENAMETOOLONG;
    struct file_job *job = mem_zalloc(MEM_OTHER, sizeof *job + bytes);

    if (job == NULL) return -ENOMEM;
    strcpy(job->path, path);
    job->file = file;
    job->deletes = at == NULL;
    job->bytes = bytes;
    if (at != NULL) memcpy(job->data, at, bytes);
    pthread_mutex_lock(&job_lock);
    int rc = job_run(job, wait_ms);

    if (job->is_done && job->step != NULL) *ret_step = job->step;
    if (!job->is_abandoned) mem_free(MEM_OTHER, job);
    pthread_mutex_unlock(&job_lock);
    return rc;
}

int disk_bounded_save(const char *dir, enum state_file file, struct loom_slice body,
                      uint32_t wait_ms)
{
    return job_submit(dir, file, body.data, body.len, &(const char *){NULL}, wait_ms);
}

int disk_bounded_rewrite(const char *path, const void *at, size_t bytes, const char **ret_step,
                         uint32_t wait_ms)
{
    *ret_step = "wait for the disk";
    return job_submit(path, OPERATOR_FILE, at, bytes, ret_step, wait_ms);
}
