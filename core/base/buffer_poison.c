/* This file poisons borrowed buffers when their lifetime ends (see buffer_poison.h). */
#include "core/base/buffer_poison.h"

#include <stdlib.h>
#include <string.h>

#ifndef LOOM_POISON_BUFFERS
#define LOOM_POISON_BUFFERS 0
#endif
#ifdef __SANITIZE_ADDRESS__
#define LOOM_POISON_FREED 0
#else
#define LOOM_POISON_FREED LOOM_POISON_BUFFERS
#endif
#define FREED_BYTES 16384u

void buffer_poison(void *at, size_t bytes)
{
    size_t n = bytes < BUFFER_POISON_BYTES ? bytes : BUFFER_POISON_BYTES;

    if (!LOOM_POISON_BUFFERS || bytes == 0) return;
    memset(at, BUFFER_POISON, n);
    if (bytes > n) memset((char *)at + bytes - n, BUFFER_POISON, n);
    /* Without this barrier, the compiler could remove the stores if free() follows. */
    __asm__ volatile("" : : "r"(at) : "memory");
}

/* Large buffers are mostly untouched, so poisoning all of one would fault in every page. */
void buffer_poison_freed(void *at, size_t bytes)
{
    if (LOOM_POISON_FREED) buffer_poison(at, bytes < FREED_BYTES ? bytes : FREED_BYTES);
}

/* The copy does not use mem_alloc(), because it must count neither as the node's memory nor as an
 * allocation for fault injection. */
struct loom_slice buffer_borrow(struct loom_slice bytes)
{
    char *copy;

    if (!LOOM_POISON_BUFFERS || bytes.len == 0 || bytes.len > BUFFER_POISON_BYTES) return bytes;
    copy = malloc(bytes.len);
    if (copy == NULL) return bytes;
    memcpy(copy, bytes.data, bytes.len);
    return slice_of(copy, bytes.len);
}

void buffer_return(struct loom_slice borrowed, struct loom_slice bytes)
{
    void *copy = (void *)(uintptr_t)borrowed.data;

    if (borrowed.data == bytes.data) return;
    buffer_poison(copy, borrowed.len);
    free(copy);
}
