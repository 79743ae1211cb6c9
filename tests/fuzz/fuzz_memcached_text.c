/* This fuzzer sends the text and meta forms of the memcached protocol, and gives their commands arbitrary replies.
 * tests/kit/memcached_kit.h describes the input and the checks. The responses must also end with a whole line. */
#include <stdlib.h>
#include <string.h>

#include "tests/kit/memcached_kit.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size <= MEMCACHED_KIT_FUZZ_HEAD_BYTES || data[MEMCACHED_KIT_FUZZ_HEAD_BYTES] == 0x80) return 0;
    struct memcached_kit_bytes output = memcached_kit_fuzz(data, size);

    if (output.len > 0 && (output.len < 2 || memcmp(output.data + output.len - 2, "\r\n", 2) != 0)) abort();
    free(output.data);
    return 0;
}
