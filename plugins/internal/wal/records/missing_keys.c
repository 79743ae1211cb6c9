/* This file keeps the names of missing keys on disk, as the redo records that evict them (see
 * missing_keys.h). */
#include "plugins/internal/wal/records/missing_keys.h"

#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "core/store/extension.h"
#include "core/store/logged.h"
#include "plugins/internal/wal/records/log_entry.h"

#define READ_BYTES (512u << 10) /* This holds the longest record, and fits in one Raft entry. */

static pthread_mutex_t missing_keys_lock = PTHREAD_MUTEX_INITIALIZER; /* It protects the file. */

static FILE *open_unlinked(const char *dir)
{
    char path[PATH_MAX];

    snprintf(path, sizeof path, "%s/missing-keys-XXXXXX", dir);
    int fd = mkostemp(path, O_CLOEXEC);
    FILE *file = fd >= 0 && unlink(path) == 0 ? fdopen(fd, "w") : NULL;

    if (file == NULL && fd >= 0) close(fd);
    return file;
}

bool missing_keys_add(struct missing_keys *list, uint8_t db, struct loom_slice name)
{
    char head[3 + VARINT_BYTES] = {EFFECT_DELETE, (char)db, EFFECT_EVICTED};
    size_t head_bytes = (size_t)(varint_put(head + 3, name.len) - head);

    pthread_mutex_lock(&missing_keys_lock);
    if (list->file == NULL) list->file = open_unlinked(list->dir);
    bool is_written = list->file != NULL && fwrite(head, 1, head_bytes, list->file) == head_bytes &&
                      fwrite(name.data, 1, name.len, list->file) == name.len &&
                      fputc(0, list->file) != EOF; /* The body is empty. */

    pthread_mutex_unlock(&missing_keys_lock);
    return is_written;
}

void missing_keys_close(struct missing_keys *list)
{
    pthread_mutex_lock(&missing_keys_lock);
    if (list->file != NULL) fclose(list->file);
    list->file = NULL;
    pthread_mutex_unlock(&missing_keys_lock);
}

static bool is_missing(const struct effects *fx, const struct effect_record *record)
{
    struct store_key key;

    store_key_make_physical(fx->store, record->key, record->db, &key);
    if (key.partition->index - fx->first_partition >= fx->n_partitions) return false;
    partition_apply(key.partition, 0); /* An expired key counts as present, so no time is needed. */
    bool exists = key_index_find(&key.partition->keys, &key.key) != NULL;

    partition_unlock(key.partition);
    return !exists;
}

int missing_keys_log(struct missing_keys *list, uint64_t *offset, struct effects *fx)
{
    char *buffer = mem_alloc(MEM_BACKGROUND, READ_BYTES), *at = buffer;
    struct effect_record record = {0};

    if (buffer == NULL) return LOOM_E_NOMEM;
    pthread_mutex_lock(&missing_keys_lock);
    ssize_t bytes = list->file != NULL && fflush(list->file) == 0
                        ? pread(fileno(list->file), buffer, READ_BYTES, (off_t)*offset)
                        : -1;

    pthread_mutex_unlock(&missing_keys_lock);
    /* A record that the read has cut off is the first one of the next call. */
    for (struct loom_slice rest = slice_of(buffer, bytes > 0 ? (size_t)bytes : 0);
         log_entry_next(&rest, &record, NULL) == 1; at += rest.data - at) {
        if (!is_missing(fx, &record)) continue;
        at[1] = (char)store_db_logical(fx->store, record.db);
        effects_append(fx, slice_of(at, (size_t)(rest.data - at)));
    }
    size_t used_bytes = (size_t)(at - buffer);

    mem_free(MEM_BACKGROUND, buffer);
    *offset += used_bytes;
    return bytes == 0 ? 0 : used_bytes > 0 ? 1 : LOOM_E_IO;
}
