/* This header declares CRC-32C (Castagnoli), the checksum of iSCSI, ext4 and SSE4.2. It protects
 * every byte that the node stores on disk.
 *
 * The implementation uses the CPU's CRC instruction if a check at startup finds it (about 8 GB/s).
 * Otherwise it uses slicing-by-8 tables (Kounavis and Berry, 2005; about 1.5 GB/s). Any thread may
 * call these functions. */
#ifndef CORE_BASE_CRC32C_H
#define CORE_BASE_CRC32C_H

#include <stddef.h>
#include <stdint.h>

/* crc32c() extends crc, the checksum of the preceding data, with more bytes. Pass 0 for the first
 * call. */
uint32_t crc32c(uint32_t crc, const void *at, size_t bytes);
/* crc32c_table() is the table-based implementation of crc32c(). It is exported for tests. */
uint32_t crc32c_table(uint32_t crc, const void *at, size_t bytes);
/* crc32c_in_hardware() returns true if crc32c() uses the CPU instruction on this machine. */
bool crc32c_in_hardware(void);

#endif
