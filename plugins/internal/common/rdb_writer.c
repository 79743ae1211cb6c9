/* This file writes RDB files (see rdb_writer.h). */
#include "plugins/internal/common/rdb_writer.h"

#include <errno.h>
#include <stdio.h>
#include <sys/param.h>

#include "plugins/common/pack.h"
#include "plugins/internal/common/disk.h"

int rdb_writer_flush(struct rdb_writer *w)
{
    const struct loom_slice bytes = text_bytes(&w->buffer);

    if (w->rc == 0 && w->buffer.failed) w->rc = -ENOMEM;
    if (w->rc == 0 && w->may_write != NULL) w->rc = w->may_write(w, bytes.len);
    if (w->rc == 0) w->rc = disk_write_all(disk_real(), w->fd, w->offset, bytes.data, bytes.len);
    w->crc = rdb_crc64(w->crc, bytes.data, bytes.len);
    w->offset += bytes.len;
    w->buffer.used = 0;
    return w->rc;
}

static void append_bytes(struct rdb_writer *w, const char *at, size_t bytes)
{
    for (size_t n; w->rc == 0 && bytes > 0; at += n, bytes -= n) {
        n = MIN(bytes, RDB_WRITER_BUFFER_BYTES - 1 - w->buffer.used);
        text_add_bytes(&w->buffer, at, n);
        if (n < bytes) rdb_writer_flush(w);
    }
}

static void append_number(struct rdb_writer *w, uint64_t value, size_t bytes)
{
    char little[8];

    le_put(little, value, bytes);
    append_bytes(w, little, bytes);
}

static void append_string(struct rdb_writer *w, struct loom_slice text)
{
    char length[RDB_HEAD_MAX];

    append_bytes(w, length, rdb_put_length(length, text.len));
    append_bytes(w, text.data, text.len);
}

/* In a file, the key stands between the type of the value and the rest of it. */
static void append_value(struct loom_writer *to, const void *at, size_t bytes)
{
    struct rdb_writer *w = (struct rdb_writer *)(void *)to;
    size_t n_type = w->key.data != NULL && bytes > 0;

    if (n_type > 0) {
        w->type = *(const uint8_t *)at;
        append_bytes(w, at, n_type);
        w->key_offset = w->offset + w->buffer.used;
        append_string(w, w->key);
        w->key.data = NULL;
    }
    append_bytes(w, (const char *)at + n_type, bytes - n_type);
}

void rdb_writer_open(struct rdb_writer *w, int fd)
{
    *w = (struct rdb_writer){.value = {sizeof w->value, append_value},
                             .fd = fd,
                             .version = RDB_VERSION_WRITTEN,
                             .offset = RDB_FILE_HEADER_BYTES,
                             .db = -1};
}

void rdb_writer_close(struct rdb_writer *w) { text_free(&w->buffer); }

void rdb_writer_require(struct rdb_writer *w, unsigned version)
{
    w->version = MAX(w->version, version);
}

void rdb_writer_aux(struct rdb_writer *w, const char *name, const char *value)
{
    append_number(w, RDB_OPCODE_AUX, 1);
    append_string(w, slice_of_text(name));
    append_string(w, slice_of_text(value));
}

void rdb_writer_library(struct rdb_writer *w, struct loom_slice code)
{
    rdb_writer_require(w, RDB_VERSION_LIBRARY);
    append_number(w, RDB_OPCODE_FUNCTION, 1);
    append_string(w, code);
}

void rdb_writer_key(struct rdb_writer *w, uint8_t db, struct loom_slice name, uint64_t expires_ms)
{
    if (db != w->db) {
        append_number(w, RDB_OPCODE_SELECT, 1);
        append_number(w, db, 1);
        w->db = db;
    }
    if (expires_ms != 0) {
        append_number(w, RDB_OPCODE_EXPIRES_MS, 1);
        append_number(w, expires_ms, 8);
    }
    w->key = slice_of(name.data != NULL ? name.data : "", name.len);
}

void rdb_writer_string(struct rdb_writer *w, struct loom_slice value)
{
    append_value(&w->value, &(char){RDB_TYPE_STRING}, 1);
    append_string(w, value);
}

int rdb_writer_finish(struct rdb_writer *w)
{
    char header[24];

    append_number(w, RDB_OPCODE_END, 1);
    rdb_writer_flush(w);
    snprintf(header, sizeof header, w->version >= RDB_FILE_VALKEY ? "VALKEY%03u" : "REDIS%04u",
             w->version);
    uint64_t header_crc = rdb_crc64(0, header, RDB_FILE_HEADER_BYTES);

    append_number(w, rdb_crc64_join(header_crc, w->crc, w->offset - RDB_FILE_HEADER_BYTES), 8);
    if (rdb_writer_flush(w) == 0)
        w->rc = disk_write_all(disk_real(), w->fd, 0, header, RDB_FILE_HEADER_BYTES);
    return w->rc;
}
