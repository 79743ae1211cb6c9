/* This fuzzer sends the binary form of the memcached protocol, and gives its commands arbitrary replies.
 * tests/kit/memcached_kit.h describes the input and the checks. The responses must also be whole frames. */
#include <stdlib.h>

#include "tests/kit/memcached_kit.h"

#define HEADER_BYTES 24u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size <= MEMCACHED_KIT_FUZZ_HEAD_BYTES || data[MEMCACHED_KIT_FUZZ_HEAD_BYTES] != 0x80) return 0;
    struct memcached_kit_bytes output = memcached_kit_fuzz(data, size);

    for (size_t at = 0; at < output.len;) {
        const uint8_t *header = (const uint8_t *)output.data + at;

        if (output.len - at < HEADER_BYTES || header[0] != 0x81) abort();
        size_t body_bytes = (size_t)header[8] << 24 | header[9] << 16 | header[10] << 8 | header[11];

        at += HEADER_BYTES + body_bytes;
        if (at > output.len || (size_t)(header[2] << 8 | header[3]) + header[4] > body_bytes) abort();
    }
    free(output.data);
    return 0;
}
