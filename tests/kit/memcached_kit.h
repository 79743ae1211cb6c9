/* This header runs protocol_memcached.so without a server, for its unit tests and fuzzers. The kit aborts if the plugin
 * breaks a rule of loomcache/protocol.h. It passes every input and note in a block of exactly its size. */
#ifndef TESTS_KIT_MEMCACHED_KIT_H
#define TESTS_KIT_MEMCACHED_KIT_H

#include <loomcache/protocol.h>

#define MEMCACHED_KIT_ITEM_MAX_BYTES 1024
#define MEMCACHED_KIT_VALUES_MAX 8

struct memcached_kit_bytes {
    char *data;
    size_t len;
};

struct memcached_kit {
    struct loom_requests requests; /* The test sets is_authenticated. */
    struct loom_requests follow_ups;
    struct loom_writer writer;
    struct memcached_kit_response *queue; /* The responses that have not been rendered. */
    /* answer() stores the reply of a command in `items`, and returns the number of its values. */
    size_t (*answer)(struct memcached_kit *, uint32_t argc, const struct loom_slice *argv,
                     struct loom_reply_item *items);
    struct memcached_kit_bytes input, output; /* The bytes that parse() has not consumed, and the responses. */
    uint64_t notes_hash;                      /* A hash of all notes so far. */
    uint32_t n_submits;                       /* The calls of submit() by the latest parse(). */
    bool is_closed;
    bool delays_replies; /* While the test sets it, nothing is rendered. */
    void *self, *state;
};

/* memcached_kit_open() begins a connection that has logged in. The caller then sets `answer`. */
void memcached_kit_open(struct memcached_kit *kit);
void memcached_kit_close(struct memcached_kit *kit);
/* memcached_kit_option() returns the field of the instance for an option. */
void *memcached_kit_option(struct memcached_kit *kit, const char *key);
/* memcached_kit_send() passes `len` bytes to the plugin, in reads of piece_bytes bytes. */
void memcached_kit_send(struct memcached_kit *kit, const void *data, size_t len, size_t piece_bytes);

/* memcached_kit_fuzz() sends a fuzzer's input once whole and once in pieces, and expects the same notes. The input
 * begins with MEMCACHED_KIT_FUZZ_HEAD_BYTES bytes that select the pieces, the login state and arbitrary replies. The
 * caller frees the responses that are returned. */
#define MEMCACHED_KIT_FUZZ_HEAD_BYTES 8u
struct memcached_kit_bytes memcached_kit_fuzz(const uint8_t *data, size_t size);

#endif
