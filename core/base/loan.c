/* This file poisons borrowed buffers when their lifetime ends (see buffer_poison.h). */
#include "core/base/loan.h"

#include <stdlib.h>
#include <string.h>

#ifndef LOOM_POISON_LOANS
#define LOOM_POISON_LOANS 0
#endif
#ifdef __SANITIZE_ADDRESS__
#define LOOM_POISON_FREED 0
#else
#define LOOM_POISON_FREED LOOM_POISON_LOANS
#endif
#define FREED_BYTES 16384u

void loan_end(void *at, size_t bytes)
{
    size_t n = bytes < LOAN_POISON_BYTES ? bytes : LOAN_POISON_BYTES;

    if (!LOOM_POISON_LOANS || bytes == 0) return;
    memset(at, LOAN_POISON, n);
    if (bytes > n) memset((char *)at + bytes - n, LOAN_POISON, n);
    /* Without this barrier, the compiler could remove the stores if free() follows. */
    __asm__ volatile("" : : "r"(at) : "memory");
}

/* Large buffers are mostly untouched, so poisoning all of one would fault in every page. */
void loan_free(void *at, size_t bytes)
{
    if (LOOM_POISON_FREED) loan_end(at, bytes < FREED_BYTES ? bytes : FREED_BYTES);
}

/* The copy does not use mem_alloc(), because it must count neither as the node's memory nor as an
 * allocation for fault injection. */
struct slice loan_begin(struct slice bytes)
{
    char *copy;

    if (!LOOM_POISON_LOANS || bytes.bytes == 0 || bytes.bytes > LOAN_POISON_BYTES) return bytes;
    copy = malloc(bytes.bytes);
    if (copy == NULL) return bytes;
    memcpy(copy, bytes.at, bytes.bytes);
    return slice_of(copy, bytes.bytes);
}

void loan_return(struct slice borrowed, struct slice bytes)
{
    void *copy = (void *)(uintptr_t)borrowed.at;

    if (borrowed.at == bytes.at) return;
    loan_end(copy, borrowed.bytes);
    free(copy);
}
