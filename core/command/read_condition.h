/* This part of the executor runs a detached read if a condition holds while its keys are locked. */
#ifndef CORE_COMMAND_READ_CONDITION_H
#define CORE_COMMAND_READ_CONDITION_H

#include "core/command/execute.h"

struct read_condition {
    bool (*holds)(const struct read_condition *condition, const struct call *call);
    uint32_t wait_ms; /* As for partition_lock_within(). */
};

/* execute_read_if() returns false, with no reply, if a lock stays taken or the condition fails. */
bool execute_read_if(struct call *call, struct store_key *key, struct read_condition *condition);

#endif
