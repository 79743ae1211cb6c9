/* loan.h - borrowed bytes, and the end of a loan.
 *
 * THE CONTRACT, in every room: a slice or pointer that a function is handed (a received message, a
 * command's arguments, a log entry's payload, scratch memory, a reply's buffer, an entry's key or
 * value) is borrowed until that function returns, unless its header names a longer loan.  A callee
 * that wants the bytes afterwards copies them, or holds their blob.
 *
 * A stale slice usually still reads the right bytes, and so passes every test.  Therefore lenders
 * say when a loan ends, and every build with tests overwrites the bytes then (LOOM_POISON_LOANS),
 * and the first 16 KiB of what is freed.  In a release these functions are empty.  [any-thread]
 */
#ifndef CORE_BASE_LOAN_H
#define CORE_BASE_LOAN_H

#include "core/base/bytes.h"

#define LOAN_POISON 0xdb
/* Of a longer loan, so much at either end: a test's large values stay as fast as a user's. */
#define LOAN_POISON_BYTES (256u << 10)

/* loan_end - no borrower may read these bytes any more; their owner will use the memory again. */
void loan_end(void *at, size_t bytes);
/* loan_free - the same just before free(); left to AddressSanitizer where there is one. */
void loan_free(void *at, size_t bytes);

/* For bytes that the lender may not overwrite.  loan_begin - what to lend in their place: a copy
 * where loans are poisoned, else the bytes themselves.  loan_return - that loan ends. */
struct slice loan_begin(struct slice bytes);
void loan_return(struct slice lent, struct slice bytes);

#endif
