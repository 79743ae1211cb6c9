/* A command may hold the lock of a partition for a long time, so some threads must never wait for
 * it. These functions serve such threads, and let development builds check the rule. */
#ifndef CORE_STORE_LOCK_RULE_H
#define CORE_STORE_LOCK_RULE_H

#include "core/store/store.h"

/* partition_try_lock() is like partition_lock(), but returns false instead of waiting. */
bool partition_try_lock(struct partition *p, uint64_t now_ms);
/* partition_lock_within() waits for *wait_ms, and clears it on failure to spare the next calls. */
bool partition_lock_within(struct partition *p, uint64_t now_ms, uint32_t *wait_ms);

/* lock_rule_set() installs a function that returns true if the calling thread may wait for a
 * partition lock, or removes it. Builds without tests ignore it. */
void lock_rule_set(bool (*may_wait)(void));

/* lock_rule_assert() ends the process if the installed function returns false. */
void lock_rule_assert(void);

#endif
