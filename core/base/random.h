/* This header declares a fast pseudorandom generator (xoshiro256**, Blackman and Vigna, 2018) and
 * access to the kernel's entropy. */
#ifndef CORE_BASE_RANDOM_H
#define CORE_BASE_RANDOM_H

#include <stddef.h>
#include <stdint.h>

struct random {
    uint64_t s[4];
};
void random_seed(struct random *random, uint64_t seed);
uint64_t random_next(struct random *random);
/* random_below() returns a uniformly distributed number from 0 to n - 1. n must be positive. */
uint64_t random_below(struct random *random, uint64_t n);
/* random_entropy() fills a buffer with random bytes from the kernel. It aborts if getrandom()
 * fails, which is not expected. */
void random_entropy(void *at, size_t bytes);
/* random_simulate() makes random_entropy() use the generator `from` instead of the kernel. Pass
 * NULL to undo that. It is only for single-threaded simulations. */
void random_simulate(struct random *from);

#endif
