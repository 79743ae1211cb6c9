/* This file implements the thread that writes the diagnostic log (see log_output.h). */
#include "core/base/log_output.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/metric.h"

#define BUFFER_BYTES (64u << 10)

static struct {
    pthread_mutex_t lock;
    pthread_cond_t queued, written;
    bool is_started, is_stalled, has_failed; /* These flags are read atomically. */
    /* Once a file has been opened, this number never changes. A new destination is installed with
     * dup3(), so that a concurrent write() never uses a closed or reused descriptor. */
    int fd;
    uint64_t n_queued, n_written, n_dropped;
    size_t used;
} output = {.lock = PTHREAD_MUTEX_INITIALIZER,
            .queued = PTHREAD_COND_INITIALIZER,
            .written = PTHREAD_COND_INITIALIZER,
            .fd = STDERR_FILENO};
static char output_path[PATH_MAX];      /* It is empty for standard error. */
static char queued_lines[BUFFER_BYTES]; /* Each line ends with its only newline. */

static int open_log_file(const char *path)
{
    return open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0640);
}

int log_output_open(const char *path, struct error *error)
{
    bool is_file = path != NULL && *path != '\0';
    int fd = is_file ? open_log_file(path) : STDERR_FILENO, why = 0;

    if (fd < 0)
        return error_set(error, LOOM_E_IO,
                         "cannot open log file %s: %s. Use a path in an existing, writable "
                         "directory, or leave the setting empty to log to standard error",
                         path, strerror(errno));
    pthread_mutex_lock(&output.lock);
    if (output.fd == STDERR_FILENO) STORE_RELAXED(output.fd, fd);
    else if (dup3(fd, output.fd, O_CLOEXEC) < 0) why = errno;
    if (why == 0) snprintf(output_path, sizeof output_path, "%s", is_file ? path : "");
    if (is_file && fd != output.fd) close(fd);
    pthread_mutex_unlock(&output.lock);
    if (why == 0) return 0;
    return error_set(error, LOOM_E_IO, "cannot switch the log's output: %s", strerror(why));
}

/* follow_rotation() replaces a file that has been renamed or deleted. Redis opens its log for each
 * line, so its logrotate rules send no signal. The lock is held, except while the disk is used. */
static void follow_rotation(void)
{
    char path[sizeof output_path];
    struct stat named, opened;

    if (*strcpy(path, output_path) == '\0') return;
    pthread_mutex_unlock(&output.lock);
    bool is_current = stat(path, &named) == 0 && fstat(LOAD_RELAXED(output.fd), &opened) == 0 &&
                      named.st_ino == opened.st_ino && named.st_dev == opened.st_dev;
    int fd = is_current ? -1 : open_log_file(path);

    pthread_mutex_lock(&output.lock);
    if (fd < 0) return;
    if (strcmp(path, output_path) == 0) dup3(fd, output.fd, O_CLOEXEC);
    close(fd);
}

static void write_line(const char *line, size_t bytes)
{
    ssize_t n;

    do n = write(LOAD_RELAXED(output.fd), line, bytes);
    while (n < 0 && errno == EINTR);
    STORE_RELAXED(output.has_failed, n != (ssize_t)bytes);
    if (n != (ssize_t)bytes) __atomic_fetch_add(&output.n_dropped, 1, __ATOMIC_RELAXED);
}

/* Other threads only append to the buffer, so this thread reads its first line without the lock. */
static void *output_thread(void *arg)
{
    pthread_setname_np(pthread_self(), "log-output");
    pthread_mutex_lock(&output.lock);
    for (;;) {
        while (output.used == 0) pthread_cond_wait(&output.queued, &output.lock);
        size_t bytes = (size_t)((char *)memchr(queued_lines, '\n', output.used) - queued_lines) + 1;

        follow_rotation();
        pthread_mutex_unlock(&output.lock);
        write_line(queued_lines, bytes);
        pthread_mutex_lock(&output.lock);
        memmove(queued_lines, queued_lines + bytes, output.used -= bytes);
        output.n_written++;
        if (output.used == 0) STORE_RELAXED(output.is_stalled, false);
        pthread_cond_broadcast(&output.written);
    }
    return arg;
}

void log_output_start(void)
{
    sigset_t all, previous;
    pthread_t thread;

    if (LOAD_RELAXED(output.is_started)) return;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &previous);
    if (pthread_create(&thread, NULL, output_thread, NULL) == 0) {
        pthread_detach(thread);
        STORE_RELAXED(output.is_started, true);
    }
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
}

/* wait_for_line() waits until the line with this number is written or the output is stalled. */
static void wait_for_line(uint64_t number)
{
    uint64_t until_ns = clock_monotonic_ns() + LOG_OUTPUT_WAIT_MS * UINT64_C(1000000);
    const struct timespec until = {(time_t)(until_ns / 1000000000), (long)(until_ns % 1000000000)};

    while (output.n_written < number && !output.is_stalled)
        if (pthread_cond_clockwait(&output.written, &output.lock, CLOCK_MONOTONIC, &until) != 0)
            STORE_RELAXED(output.is_stalled, output.n_written < number);
}

void log_output_write(const char *line, size_t bytes)
{
    if (!LOAD_RELAXED(output.is_started)) {
        write_line(line, bytes);
        return;
    }
    pthread_mutex_lock(&output.lock);
    if (bytes <= BUFFER_BYTES - output.used) {
        memcpy(queued_lines + output.used, line, bytes);
        output.used += bytes;
        queued_lines[output.used - 1] = '\n';
        pthread_cond_signal(&output.queued);
        wait_for_line(++output.n_queued);
    } else {
        __atomic_fetch_add(&output.n_dropped, 1, __ATOMIC_RELAXED);
    }
    pthread_mutex_unlock(&output.lock);
}

bool log_output_is_failing(void)
{
    return LOAD_RELAXED(output.is_stalled) || LOAD_RELAXED(output.has_failed);
}

uint64_t log_output_dropped(void) { return LOAD_RELAXED(output.n_dropped); }
