/* A struct reply collects RESP2 or RESP3 replies, so that they can be sent with one write.
 *
 * It consists of a growable byte buffer and a list of blobs that are inserted at offsets in that
 * buffer. Large values are thus sent without copying, and each blob stays referenced until it has
 * been sent.
 *
 *     bytes   $65536 CRLF | CRLF +OK CRLF $40000 CRLF | CRLF
 *                         ^ blob 0                    ^ blob 1
 *
 * A reply usually belongs to a thread and is reused for each read. Output that the socket did not
 * accept moves to a reply that the connection owns (reply_move_rest()). The writing functions
 * return no errors. When memory runs out or the limit is reached, they set `failed` and write
 * nothing more. The connection must then be closed after the replies that were already complete.
 * Only one thread at a time may use a reply. */
#ifndef CORE_PROTOCOL_REPLY_H
#define CORE_PROTOCOL_REPLY_H

#include <string.h>
#include <sys/uio.h>

#include <loomcache/plugin.h>

#include "core/base/blob.h"
#include "core/base/bytes.h"

enum reply_failure { REPLY_NO_FAILURE = 0, REPLY_NOMEM, REPLY_OVER_LIMIT };

struct reply_blob {
    size_t at; /* The blob is sent before the byte at this buffer offset. */
    struct blob *blob;
    const char *from;
    size_t n;
};

/* A zeroed reply is empty, uses RESP2 and has no limit. reply_begin() sets the protocol and the
 * limit. */
struct reply {
    char *at;
    size_t start, bytes; /* The unsent data is at[start] to at[bytes - 1]. */
    size_t end;          /* Maximum for `bytes`, given both the capacity and the limit. */
    size_t capacity;
    size_t limit; /* Maximum for reply_waiting(), or 0 for no limit. */
    /* If extend is not NULL, reaching the limit does not fail the reply at once. extend() receives
     * the sizes that the reply needs with and without its blobs, and returns a higher limit, or 0
     * to refuse. */
    size_t (*extend)(struct reply *reply, size_t waiting, size_t buffered);
    struct reply_blob *blobs;
    uint32_t blob_start, n_blobs, blobs_capacity;
    size_t blob_bytes; /* Number of unsent bytes in blobs. */
    uint8_t proto;     /* 3 means RESP3, and any other value means RESP2. */
    uint8_t failed;    /* A value of enum reply_failure. */
};

/* reply_begin() empties the reply and sets its protocol version and limit. It keeps the buffer
 * unless that is large. */
void reply_begin(struct reply *reply, int proto, size_t limit_bytes);
void reply_free(struct reply *reply);

/* reply_grow() is the slow path of reply_reserve(). */
char *reply_grow(struct reply *reply, size_t bytes) __attribute__((cold));

/* reply_reserve() returns a pointer to at least `bytes` free bytes, or NULL if the reply has
 * failed. Call reply_commit() with the end of the data that was written. */
static inline char *reply_reserve(struct reply *reply, size_t bytes)
{
    if (__builtin_expect(reply->end - reply->bytes < bytes, 0)) return reply_grow(reply, bytes);
    return reply->at + reply->bytes;
}
static inline void reply_commit(struct reply *reply, const char *to)
{
    reply->bytes = (size_t)(to - reply->at);
}

#define REPLY_HEAD_BYTES 24 /* reply_head() writes at most a type byte, 20 digits and CRLF. */

/* reply_head() writes the type byte `mark`, the number n and CRLF to reserved space. It returns the
 * end of the output. */
static inline char *reply_head(char *at, char mark, uint64_t n)
{
    *at++ = mark;
    if (n < 10) {
        *at++ = (char)('0' + n);
    } else if (n < 100) {
        *at++ = (char)('0' + n / 10);
        *at++ = (char)('0' + n % 10);
    } else {
        at += bytes_from_u64(at, n);
    }
    at[0] = '\r';
    at[1] = '\n';
    return at + 2;
}

static inline void reply_raw(struct reply *reply, const void *bytes, size_t n)
{
    char *at = reply_reserve(reply, n);

    if (at == NULL) return;
    memcpy(at, bytes, n);
    reply->bytes += n;
}

static inline void reply_head_only(struct reply *reply, char mark, uint64_t n)
{
    char *at = reply_reserve(reply, REPLY_HEAD_BYTES);

    if (at != NULL) reply_commit(reply, reply_head(at, mark, n));
}

static inline void reply_ok(struct reply *reply) { reply_raw(reply, "+OK\r\n", 5); }
/* reply_line() writes a type byte, text and CRLF. `mark` is '+' for a simple string, '-' for an
 * error, ',' for a double or '(' for a big number. */
void reply_line(struct reply *reply, char mark, const char *text, size_t n);
/* reply_simple() writes the simple string "+text". text must not contain CR or LF. */
void reply_simple(struct reply *reply, const char *text);

static inline void reply_int(struct reply *reply, int64_t value)
{
    char *at = reply_reserve(reply, REPLY_HEAD_BYTES);

    if (at == NULL) return;
    if (__builtin_expect(value >= 0, 1)) {
        at = reply_head(at, ':', (uint64_t)value);
    } else {
        *at++ = ':';
        at += bytes_from_i64(at, value);
        *at++ = '\r';
        *at++ = '\n';
    }
    reply_commit(reply, at);
}

/* reply_sized() writes a length-prefixed string. `mark` is '$' for a bulk string or '=' for a
 * verbatim string. */
static inline void reply_sized(struct reply *reply, char mark, const void *bytes, size_t n)
{
    char *at = reply_reserve(reply, n + REPLY_HEAD_BYTES + 2);

    if (at == NULL) return;
    at = reply_head(at, mark, n);
    if (n > 0) memcpy(at, bytes, n);
    at += n;
    at[0] = '\r';
    at[1] = '\n';
    reply_commit(reply, at + 2);
}
static inline void reply_bulk(struct reply *reply, const void *bytes, size_t n)
{
    reply_sized(reply, '$', bytes, n);
}
static inline void reply_text(struct reply *reply, const char *text)
{
    reply_bulk(reply, text, strlen(text));
}
/* reply_bulk_int() writes the decimal digits of value as a bulk string. */
void reply_bulk_int(struct reply *reply, int64_t value);

static inline void reply_null(struct reply *reply)
{
    if (reply->proto == 3) reply_raw(reply, "_\r\n", 3);
    else reply_raw(reply, "$-1\r\n", 5);
}
/* reply_null_array() writes a null that is a null array in RESP2, such as the reply of EXEC after a
 * watched key has changed. */
static inline void reply_null_array(struct reply *reply)
{
    if (reply->proto == 3) reply_raw(reply, "_\r\n", 3);
    else reply_raw(reply, "*-1\r\n", 5);
}

static inline void reply_array(struct reply *reply, uint64_t n) { reply_head_only(reply, '*', n); }
/* reply_map() writes the header of a map with n pairs. In RESP2 that is an array of 2n elements. */
static inline void reply_map(struct reply *reply, uint64_t n)
{
    if (reply->proto == 3) reply_head_only(reply, '%', n);
    else reply_head_only(reply, '*', 2 * n);
}
static inline void reply_set(struct reply *reply, uint64_t n)
{
    reply_head_only(reply, reply->proto == 3 ? '~' : '*', n);
}
static inline void reply_bool(struct reply *reply, bool value)
{
    if (reply->proto == 3) reply_raw(reply, value ? "#t\r\n" : "#f\r\n", 4);
    else reply_int(reply, value);
}
/* reply_double() writes the shortest decimal form that parses back to the same number. */
void reply_double(struct reply *reply, double value);
/* reply_big_number() writes an integer of any length, given as an optional '-' and digits. In RESP2
 * it is a bulk string. */
void reply_big_number(struct reply *reply, struct loom_slice digits);
/* reply_verbatim() writes human-readable text with a three-letter format, such as "txt". In RESP2
 * it is a bulk string. */
void reply_verbatim(struct reply *reply, const char *kind, struct loom_slice text);

/* reply_error() writes an error reply. The text begins with the error code ("ERR ..."), without the
 * leading '-'. CR and LF, which could come from client input, are replaced by spaces. The text is
 * truncated to fit 512 bytes. */
void reply_error(struct reply *reply, const char *format, ...) LOOM_PRINTF(2, 3);

/* reply_blob() writes n bytes of a blob, starting at `from`, as a bulk string without copying them.
 * It takes a reference to the blob. reply_blob_raw() does the same without the framing of RESP. */
void reply_blob(struct reply *reply, struct blob *blob, const char *from, size_t n);
void reply_blob_raw(struct reply *reply, struct blob *blob, const char *from, size_t n);

/* reply_later() reserves space for the header of an array or map of still unknown length, and
 * returns its offset. reply_array_at() or reply_map_at() fills in the header. Fill in nested
 * headers before outer headers. Filling in a header moves all the data written after it once. */
size_t reply_later(struct reply *reply);
void reply_array_at(struct reply *reply, size_t offset, uint64_t n);
void reply_map_at(struct reply *reply, size_t offset, uint64_t n);

/* reply_rewind() discards everything written since reply->bytes had the given value. That position
 * must not be inside a value, and reply_cut() must not have been called since. It does not clear
 * `failed`. */
void reply_rewind(struct reply *reply, size_t bytes);

/* reply_waiting() returns the number of unsent bytes, including blobs. */
static inline size_t reply_waiting(const struct reply *reply)
{
    return reply->bytes - reply->start + reply->blob_bytes;
}
/* reply_iovecs() fills at most cap iovecs with the unsent output, skipping its first `offset`
 * bytes. It returns the number of iovecs. */
size_t reply_iovecs(const struct reply *reply, size_t offset, struct iovec *ret, size_t cap);
/* reply_cut() removes the first n bytes of the output after they have been sent. */
void reply_cut(struct reply *reply, size_t n);
/* reply_copy() appends at most n bytes of the unsent output of `from`, starting at offset, to `to`.
 * It takes a new reference to blobs instead of copying them. reply_flatten() copies the same range,
 * including the blobs, to plain memory. */
void reply_copy(struct reply *to, const struct reply *from, size_t offset, size_t n);
void reply_flatten(const struct reply *reply, size_t offset, char *to, size_t n);
/* reply_move_front() moves the first n bytes of the output of `from` to the end of `to`. They must
 * consist of complete values. */
void reply_move_front(struct reply *to, struct reply *from, size_t n);
/* reply_move_rest() appends the output of `from` after offset to `to`, and empties `from`. It
 * copies the buffered bytes and transfers the blob references. It sets to->failed if the output
 * does not fit. If `to` is empty, it takes over a large buffer instead of copying it. */
void reply_move_rest(struct reply *to, struct reply *from, size_t offset);

#endif
