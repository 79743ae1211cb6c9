/* These hash functions determine a key's hash slot and its bucket within a partition.
 *
 * The slot is the same as in Redis Cluster: the CRC16 (XMODEM) of the key or of its {tag}, modulo
 * 16384. It is public and unseeded, because clients compute it too. The bucket comes from a seeded
 * XXH3 (Collet, 2019), so that a client cannot choose keys that collide. */
#ifndef CORE_BASE_HASH_H
#define CORE_BASE_HASH_H

#include <stddef.h>
#include <stdint.h>

#define HASH_SLOTS 16384u

uint16_t hash_crc16(const void *at, size_t bytes);
/* hash_slot() returns the key's slot, from 0 to 16383. If the key has a non-empty {tag}, only the
 * tag is hashed. */
uint16_t hash_slot(const void *key, size_t bytes);
/* hash_key() returns a seeded 64-bit hash of the key and the database number, so equal names in
 * different databases get different hashes. */
uint64_t hash_key(const void *key, size_t bytes, uint8_t db, uint64_t seed);

#endif
