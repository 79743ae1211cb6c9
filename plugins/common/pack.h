/* These functions serialize and parse numbers and strings. A bounds error sets a sticky flag, so
 * the caller checks only once, at the end.
 *
 * Numbers are little-endian. A string is a u8 length followed by its bytes, without a NUL. The
 * functions have no global state. */
#ifndef PLUGINS_COMMON_PACK_H
#define PLUGINS_COMMON_PACK_H

#include <stddef.h>
#include <string.h>

#include "core/base/int_encoding.h"

struct pack {
    char *start, *at, *end;
    bool full; /* True if something did not fit. The whole output is then invalid. */
};
static inline struct pack pack_into(void *at, size_t capacity)
{
    return (struct pack){at, at, (char *)at + capacity, false};
}
static inline void pack_bytes(struct pack *p, const void *from, size_t n)
{
    if (p->full || (size_t)(p->end - p->at) < n) {
        p->full = true;
        return;
    }
    if (n > 0) memcpy(p->at, from, n);
    p->at += n;
}
static inline void pack_number(struct pack *p, uint64_t value, size_t n)
{
    char bytes[8];

    le_put(bytes, value, n);
    pack_bytes(p, bytes, n);
}
static inline void pack_u8(struct pack *p, uint8_t value) { pack_number(p, value, 1); }
static inline void pack_u16(struct pack *p, uint16_t value) { pack_number(p, value, 2); }
static inline void pack_u32(struct pack *p, uint32_t value) { pack_number(p, value, 4); }
static inline void pack_u64(struct pack *p, uint64_t value) { pack_number(p, value, 8); }
/* pack_text() writes a string, truncated to 255 bytes. */
static inline void pack_text(struct pack *p, const char *text)
{
    size_t n = strlen(text) < 255 ? strlen(text) : 255;

    pack_u8(p, (uint8_t)n);
    pack_bytes(p, text, n);
}
/* packed() returns the output so far, or an empty slice if it did not fit. */
static inline struct loom_slice packed(const struct pack *p)
{
    return slice_of(p->start, p->full ? 0 : (size_t)(p->at - p->start));
}

struct unpack {
    const char *at, *end;
    /* True if the input ended early or a string was invalid. All results are then invalid. */
    bool bad;
};
static inline struct unpack unpack_of(struct loom_slice bytes)
{
    return (struct unpack){bytes.data, bytes.data + bytes.len, false};
}
static inline size_t unpack_left(const struct unpack *u) { return (size_t)(u->end - u->at); }
static inline void unpack_bytes(struct unpack *u, void *to, size_t n)
{
    if (u->bad || unpack_left(u) < n) {
        u->bad = true;
        memset(to, 0, n);
        return;
    }
    if (n > 0) memcpy(to, u->at, n);
    u->at += n;
}
static inline uint64_t unpack_number(struct unpack *u, size_t n)
{
    char bytes[8];

    unpack_bytes(u, bytes, n);
    return le_get(bytes, n);
}
static inline uint8_t unpack_u8(struct unpack *u) { return (uint8_t)unpack_number(u, 1); }
static inline uint16_t unpack_u16(struct unpack *u) { return (uint16_t)unpack_number(u, 2); }
static inline uint32_t unpack_u32(struct unpack *u) { return (uint32_t)unpack_number(u, 4); }
static inline uint64_t unpack_u64(struct unpack *u) { return unpack_number(u, 8); }
/* unpack_text() reads a string into `to` and NUL-terminates it. It sets u->bad if the string does
 * not fit or contains spaces or control characters. */
static inline void unpack_text(struct unpack *u, char *to, size_t capacity)
{
    size_t n = unpack_u8(u);

    to[0] = '\0';
    if (n >= capacity) u->bad = true;
    if (u->bad) return;
    unpack_bytes(u, to, n);
    if (u->bad) n = 0;
    to[n] = '\0';
    for (size_t i = 0; i < n; i++)
        if ((unsigned char)to[i] <= ' ' || to[i] == 0x7f) u->bad = true;
}
/* unpack_rest() returns the remaining input without consuming it. */
static inline struct loom_slice unpack_rest(const struct unpack *u)
{
    return u->bad ? slice_of("", 0) : slice_of(u->at, unpack_left(u));
}

/* unpack_slice() consumes the given number of bytes and returns them as a borrowed slice. */
static inline struct loom_slice unpack_slice(struct unpack *u, uint64_t bytes)
{
    if (bytes > unpack_left(u)) u->bad = true;
    struct loom_slice taken = slice_of(u->at, u->bad ? 0 : bytes);

    u->at += taken.len;
    return taken;
}

/* An array of pack_field lists the members of a struct in wire order, for both packing and
 * unpacking. It ends with {0}. A member may be wider than its wire encoding, so unpack into a
 * zeroed struct. */
struct pack_field {
    uint16_t offset, bytes;
};
_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__,
               "fields are copied in host byte order, which must be little-endian");

static inline void pack_fields(struct pack *p, const struct pack_field *f, const void *from)
{
    for (; f->bytes != 0; f++) pack_bytes(p, (const char *)from + f->offset, f->bytes);
}

static inline void unpack_fields(struct unpack *u, const struct pack_field *f, void *to)
{
    for (; f->bytes != 0; f++) unpack_bytes(u, (char *)to + f->offset, f->bytes);
}

#endif
