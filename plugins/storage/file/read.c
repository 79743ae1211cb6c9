/* This file reads a batch of values so that the disk works on all of them at once. Direct reads
 * are submitted together through Linux AIO. For buffered reads, readahead is started for all values
 * first. Any value that is still missing then is read by segment_read(),
 * which also reports the errors. */
#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "value_log.h"

#define READS_AT_ONCE 32u
#define AIO_BUFFER_BYTES (512u << 10)

static const struct segment *segment_of_io(const struct value_log *log,
                                           const struct loom_storage_io *io)
{
    return log->slots[place_slot(io->location)];
}

static void aio_reader_close(struct aio_reader *reader)
{
    /* io_destroy() waits for the reads in progress, so the buffer is unused afterwards. */
    if (reader->context != 0) syscall(SYS_io_destroy, reader->context);
    free(reader->buffer);
    reader->context = 0;
    reader->buffer = NULL;
}

static void stop_using_aio(struct value_log *log, const char *call)
{
    if (__atomic_exchange_n(&log->lacks_aio, true, __ATOMIC_RELAXED)) return;
    log->host->log(log->host, LOOM_LOG_WARN,
                   "Linux AIO is not available: %s() failed: %s. Each thread reads one value at a "
                   "time from %s. Check fs.aio-max-nr and seccomp filters, or raise "
                   "storage.readers",
                   call, strerror(errno), log->dir);
}

/* aio_reader_take() returns a reader for the use of this thread, or NULL if there is none. */
static struct aio_reader *aio_reader_take(struct value_log *log)
{
    if (__atomic_load_n(&log->lacks_aio, __ATOMIC_RELAXED)) return NULL;
    for (size_t i = 0; i < AIO_READERS; i++) {
        struct aio_reader *reader = &log->aio_readers[i];

        if (__atomic_exchange_n(&reader->is_taken, true, __ATOMIC_ACQUIRE)) continue;
        if (reader->context == 0 && syscall(SYS_io_setup, READS_AT_ONCE, &reader->context) != 0)
            stop_using_aio(log, "io_setup");
        else if (reader->buffer == NULL)
            reader->buffer = aligned_alloc(BLOCK_BYTES, AIO_BUFFER_BYTES);
        if (reader->buffer != NULL) return reader;
        __atomic_store_n(&reader->is_taken, false, __ATOMIC_RELEASE);
        break;
    }
    return NULL;
}

/* submit_direct() starts the direct reads that fit into the reader's buffer, and returns their
 * number. requests[i] describes the read of ios[i]. */
static long submit_direct(const struct value_log *log, const struct aio_reader *reader,
                          struct loom_storage_io *const *ios, size_t n, struct iocb *requests)
{
    struct iocb *chosen[READS_AT_ONCE] = {0};
    size_t n_chosen = 0, used_bytes = 0;

    for (size_t i = 0; i < n; i++) {
        const struct segment *segment = segment_of_io(log, ios[i]);
        uint64_t at = place_offset(ios[i]->location), skip = at % BLOCK_BYTES;
        uint64_t bytes = round_up(skip + ios[i]->value_bytes, BLOCK_BYTES);

        if (!segment->is_direct || ios[i]->value_bytes == 0 ||
            bytes > AIO_BUFFER_BYTES - used_bytes)
            continue;
        requests[i] = (struct iocb){.aio_data = i,
                                    .aio_lio_opcode = IOCB_CMD_PREAD,
                                    .aio_fildes = (uint32_t)segment->values_fd,
                                    .aio_buf = (uintptr_t)(reader->buffer + used_bytes),
                                    .aio_nbytes = bytes,
                                    .aio_offset = (int64_t)(at - skip)};
        chosen[n_chosen++] = &requests[i];
        used_bytes += bytes;
    }
    long n_started = syscall(SYS_io_submit, reader->context, n_chosen, chosen);

    return MAX(n_started, 0);
}

static void read_direct(struct value_log *log, struct loom_storage_io *const *ios, size_t n,
                        bool *is_read)
{
    struct aio_reader *reader = aio_reader_take(log);
    struct iocb requests[READS_AT_ONCE];
    struct io_event events[READS_AT_ONCE];

    if (reader == NULL) return;
    for (long n_left = submit_direct(log, reader, ios, n, requests); n_left > 0;) {
        long n_done = syscall(SYS_io_getevents, reader->context, n_left, n_left, events, NULL);

        if (n_done < 0 && errno != EINTR) {
            stop_using_aio(log, "io_getevents");
            aio_reader_close(reader);
            break;
        }
        for (long done = 0; done < n_done; done++, n_left--) {
            size_t i = events[done].data;
            const char *blocks = (const char *)(uintptr_t)requests[i].aio_buf;

            is_read[i] = events[done].res == (int64_t)requests[i].aio_nbytes;
            if (is_read[i])
                memcpy(ios[i]->value, blocks + place_offset(ios[i]->location) % BLOCK_BYTES,
                       ios[i]->value_bytes);
        }
    }
    __atomic_store_n(&reader->is_taken, false, __ATOMIC_RELEASE);
}

bool value_log_try_get(void *self, const struct loom_storage_io *io)
{
    const struct segment *segment = segment_of_io(self, io);
    const struct iovec to = {io->value, io->value_bytes};

    /* With O_DIRECT, the call would wait for the disk in spite of RWF_NOWAIT. */
    return !segment->is_direct &&
           preadv2(segment->values_fd, &to, 1, (off_t)place_offset(io->location), RWF_NOWAIT) ==
               (ssize_t)to.iov_len;
}

static void read_together(struct value_log *log, struct loom_storage_io *const *ios, size_t n)
{
    bool is_read[READS_AT_ONCE] = {0};
    size_t n_direct = 0;

    for (size_t i = 0; i < n; i++) {
        const struct segment *segment = segment_of_io(log, ios[i]);

        if (segment->is_direct) n_direct++;
        else if (n > 1 && ios[i]->value_bytes > 0)
            posix_fadvise(segment->values_fd, (off_t)place_offset(ios[i]->location),
                          ios[i]->value_bytes, POSIX_FADV_WILLNEED);
    }
    if (n_direct > 1) read_direct(log, ios, n, is_read);
    for (size_t i = 0; i < n; i++)
        if (!is_read[i])
            ios[i]->result = segment_read(log, segment_of_io(log, ios[i]), ios[i]->value,
                                          ios[i]->value_bytes, place_offset(ios[i]->location));
}

void value_log_get(void *self, struct loom_storage_io *const *ios, size_t n)
{
    for (size_t i = 0; i < n; i += READS_AT_ONCE)
        read_together(self, ios + i, MIN(n - i, READS_AT_ONCE));
}

size_t value_log_parallel_reads(const void *self)
{
    const struct value_log *log = self;

    return __atomic_load_n(&log->lacks_aio, __ATOMIC_RELAXED) ? 1 : READS_AT_ONCE;
}

void value_log_close_readers(struct value_log *log)
{
    for (size_t i = 0; i < AIO_READERS; i++) aio_reader_close(&log->aio_readers[i]);
}
