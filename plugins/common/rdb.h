/* These functions write and read a string value in the payload format of Redis' DUMP and RESTORE.
 *
 *   | type | string ...                    | version | CRC-64 |
 *   | 0    | length and bytes, or encoded  | 2, LE   | 8, LE  |
 *
 * The two high bits of the string's first byte select its encoding:
 *   00 or 01   length of 6 or 14 bits, followed by the bytes
 *   10         0x80: length of 32 bits, 0x81: length of 64 bits, both big endian
 *   11         0xc0, 0xc1, 0xc2: an integer of 8, 16, 32 bits, little endian; 0xc3: LZF
 * The checksum (Jones' polynomial, reflected, no inversion) covers all bytes before it.
 *
 * The functions work on byte buffers only. They do not access the store or send replies.
 * Thread: [any-thread]. */
#ifndef PLUGINS_COMMON_RDB_H
#define PLUGINS_COMMON_RDB_H

#include <loomcache/plugin.h>

#define RDB_VERSION_WRITTEN 9u /* Redis 5 and later can read this version. */
/* Newest RDB version that may appear in a WAL entry. Newer payloads are rewritten first (see
 * normalize.h). */
#define RDB_VERSION_MAX 11u
#define RDB_TYPE_STRING 0u
#define RDB_TYPE_MODULE 7u
/* A value of a type without dump() begins with these bytes: RDB_TYPE_MODULE, the 64-bit id of a
 * module type named "loomcache", and the tag of a string. That string is the name of the value's
 * type. */
#define RDB_PLUGIN_HEAD "\x07\x81\x96\x8a\x26\x71\xa7\x21\x78\x00\x05"
#define RDB_PLUGIN_HEAD_BYTES (sizeof RDB_PLUGIN_HEAD - 1)
/* In a FUNCTION DUMP payload, each library is this byte followed by its code as a string. */
#define RDB_TYPE_LIBRARY 245u
#define RDB_VERSION_LIBRARY 10u
#define RDB_HEAD_MAX 10u /* The longest header is the type, 0x81 and a 64-bit length. */
#define RDB_TAIL_BYTES 10u

/* These definitions concern whole files. */
#define RDB_FILE_HEADER_BYTES 9
/* Versions from this one on are Valkey's, and their header begins with "VALKEY". */
#define RDB_FILE_VALKEY 80
enum rdb_opcode {
    RDB_OPCODE_KEY_META = 243, /* Valkey uses this opcode for slots that are being imported. */
    RDB_OPCODE_SLOT_INFO,
    RDB_OPCODE_FUNCTION,
    RDB_OPCODE_FUNCTION_DRAFT,
    RDB_OPCODE_MODULE_AUX,
    RDB_OPCODE_IDLE,
    RDB_OPCODE_FREQUENCY,
    RDB_OPCODE_AUX,
    RDB_OPCODE_RESIZE,
    RDB_OPCODE_EXPIRES_MS,
    RDB_OPCODE_EXPIRES_S,
    RDB_OPCODE_SELECT,
    RDB_OPCODE_END
};

/* rdb_crc64() continues the checksum crc over more bytes. Start with crc 0. It takes at most about
 * 1 ns per byte. */
uint64_t rdb_crc64(uint64_t crc, const void *at, size_t bytes);
/* rdb_crc64_join() returns the checksum of two consecutive parts from those of each part. */
uint64_t rdb_crc64_join(uint64_t first, uint64_t second, uint64_t second_bytes);

/* rdb_dump_bytes() returns the buffer size that rdb_dump() needs for this value.
 *
 * rdb_dump() writes the whole payload and returns its length. Like Redis, it encodes small integers
 * as numbers. All other values are written uncompressed. */
size_t rdb_dump_bytes(struct loom_slice value);
size_t rdb_dump(char *at, struct loom_slice value);

/* rdb_put_length() writes a length in RDB encoding, and returns the number of bytes written (at
 * most 9). */
size_t rdb_put_length(char *at, uint64_t length);
/* rdb_seal() appends the version and the checksum to the n bytes at `at`, and returns the total
 * length. The version is the greater of least_version and RDB_VERSION_WRITTEN. */
size_t rdb_seal(char *at, size_t n, uint16_t least_version);
/* rdb_is_newer() returns true if the payload has a correct checksum and a version above
 * RDB_VERSION_MAX. */
bool rdb_is_newer(struct loom_slice payload);
/* rdb_verify() returns true if the payload has a correct checksum and a version up to
 * RDB_VERSION_MAX. */
bool rdb_verify(struct loom_slice payload);

/* rdb_is_plugin_value() returns true if the payload begins with RDB_PLUGIN_HEAD. */
bool rdb_is_plugin_value(struct loom_slice payload);

/* A string that was parsed from a payload. */
struct rdb_string {
    uint64_t bytes;           /* Length of the decoded value in bytes. */
    struct loom_slice stored; /* The bytes in the payload: either the value itself or LZF data. */
    bool packed;              /* True if stored is LZF data, which lzf_unpack() decompresses. */
    char digits[24];          /* Decimal text of an integer value. stored then points here. */
};
/* rdb_parse() parses a payload that has passed rdb_verify(). *ret must not be copied, because
 * ret->stored may point into it.
 * Errors: LOOM_E_UNSUPPORTED if the value is not a string, and LOOM_E_CORRUPT if the lengths are
 * inconsistent or the value is longer than max_bytes. */
int rdb_parse(struct loom_slice payload, uint64_t max_bytes, struct rdb_string *ret);

/* rdb_take() parses the string at the start of *rest as rdb_parse() does, and advances *rest past
 * it. */
int rdb_take(struct loom_slice *rest, uint64_t max_bytes, struct rdb_string *ret);

/* lzf_unpack() decompresses LZF data (Lehmann, liblzf), which consist of literal runs and of back
 * references of up to 8 KiB. It must consume all of `from` and produce exactly to_bytes bytes.
 * Otherwise it returns LOOM_E_CORRUPT and leaves `to` partly written. */
int lzf_unpack(struct loom_slice from, char *to, size_t to_bytes);

#endif
