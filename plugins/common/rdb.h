/* rdb.h - one string in the form that Redis' DUMP gives out and its RESTORE takes.
 *
 *   | type | string ...                    | version | CRC-64 |
 *   | 0    | length and bytes, or packed   | 2, LE   | 8, LE  |
 *
 * The string's first byte says how it is kept (the two high bits):
 *   00 or 01   length of 6 or 14 bits, the bytes follow
 *   10         0x80: length of 32 bits, 0x81: of 64, both big endian
 *   11         0xc0, 0xc1, 0xc2: an integer of 8, 16, 32 bits, little endian; 0xc3: LZF
 * The checksum (Jones' polynomial, reflected, no inversion) covers everything before it.
 *
 * Pure functions of bytes: no store, no reply.  Thread: [any-thread].
 */
#ifndef PLUGINS_COMMON_RDB_H
#define PLUGINS_COMMON_RDB_H

#include <loomcache/plugin.h>

#include "core/base/bytes.h"

#define RDB_VERSION_WRITTEN 9u /* Redis 5 and later read it */
#define RDB_VERSION_MAX 11u    /* in a log; newer ones are rewritten: normalize.h */
#define RDB_TYPE_STRING 0u
#define RDB_TYPE_LIBRARY 245u /* FUNCTION DUMP: for each library this, and its code as a string */
#define RDB_VERSION_LIBRARY 10u
#define RDB_HEAD_MAX 10u /* type, 0x81, 64 bits of length */
#define RDB_TAIL_BYTES 10u

/* rdb_crc64 - go on with a checksum; start with 0.  About 1 ns per byte or less. */
uint64_t rdb_crc64(uint64_t crc, const void *at, size_t bytes);

/* rdb_dump_bytes - room that rdb_dump() needs for this value.
 * rdb_dump - write the whole payload; how many bytes it has.  Small integers are packed as Redis
 * does, everything else is written as it is. */
size_t rdb_dump_bytes(struct slice value);
size_t rdb_dump(char *at, struct slice value);

/* rdb_put_length - a plain one, in at most 9 bytes; how many. */
size_t rdb_put_length(char *at, uint64_t length);
/* rdb_seal - a version and the checksum behind n bytes; the length with them. */
size_t rdb_seal(char *at, size_t n, uint16_t least_version);
/* rdb_is_newer - of a version above RDB_VERSION_MAX, with the right checksum? */
bool rdb_is_newer(struct slice payload);
/* rdb_verify - is this a payload of a version we read, with the right checksum? */
bool rdb_verify(struct slice payload);

/* rdb_type_name - the name that TYPE would reply for this payload, by its first byte.  NULL for a
 * string, and for a byte that no bundled type restores. */
const char *rdb_type_name(struct slice payload);

/* A string found in a payload. */
struct rdb_string {
    uint64_t bytes;      /* of the value */
    struct slice stored; /* as it lies in the payload: the value itself, or LZF */
    bool packed;         /* LZF: lzf_unpack() makes the value */
    char digits[24];     /* an integer, as text; stored points to it */
};
/* rdb_parse - read a verified payload.  LOOM_E_UNSUPPORTED: another type than string;
 * LOOM_E_CORRUPT: lengths that do not add up, or a value longer than max_bytes.  *ret must not be
 * copied (stored may point into it). */
int rdb_parse(struct slice payload, uint64_t max_bytes, struct rdb_string *ret);

/* rdb_take - the same of the string that *rest begins with, which moves on. */
int rdb_take(struct slice *rest, uint64_t max_bytes, struct rdb_string *ret);

/* lzf_unpack - LZF (Lehmann, liblzf): runs of literals, and references at most 8 KiB back.
 * Reads exactly from, writes exactly to_bytes, or returns LOOM_E_CORRUPT, with to
 * partly written. */
int lzf_unpack(struct slice from, char *to, size_t to_bytes);

#endif
