/* switch.c - which engine a group gets when it is opened, by the variable LOOM_RAFT_ENGINE:
 *
 *   own      ours; the default
 *   libraft  the packaged one, behind the guards of this folder
 *   mixed    for tests: one or the other by the group's seed, so anew with each start
 *
 * Without this folder, and the line of engine.h that includes names.h, ours is the only one.
 */
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/replica/raft/adapter.h"

struct raft_adapter {
    bool packaged;
    struct raft_adapter *engine; /* as that engine defines it */
};

#define BOTH(name) __typeof__(adapter_##name) own_##name, libraft_##name
#define CHOSEN(name) (adapter->packaged ? libraft_##name : own_##name)

BOTH(open);
int adapter_open(const struct adapter_settings *settings, struct raft_adapter **ret,
                 struct error *error)
{
    const char *wish = getenv("LOOM_RAFT_ENGINE");
    struct raft_adapter *adapter;
    int rc;

    if (wish == NULL || *wish == '\0') wish = "own";
    if (!strcmp(wish, "mixed")) wish = settings->seed & 1 ? "libraft" : "own";
    if (strcmp(wish, "own") != 0 && strcmp(wish, "libraft") != 0)
        return error_set(error, LOOM_E_CONFIG, "LOOM_RAFT_ENGINE=%.40s: expected own or libraft",
                         wish);
    adapter = mem_alloc(MEM_OTHER, sizeof *adapter);
    if (adapter == NULL)
        return error_set(error, LOOM_E_NOMEM, "no memory for group %u", settings->group);
    adapter->packaged = !strcmp(wish, "libraft");
    rc = CHOSEN(open)(settings, &adapter->engine, error);
    if (rc == 0) *ret = adapter;
    else mem_free(MEM_OTHER, adapter);
    return rc;
}

BOTH(close);
void adapter_close(struct raft_adapter *adapter)
{
    if (adapter != NULL) CHOSEN(close)(adapter->engine);
    mem_free(MEM_OTHER, adapter);
}

BOTH(postpone);
void adapter_postpone(struct raft_adapter *adapter, uint64_t now_ms)
{
    CHOSEN(postpone)(adapter->engine, now_ms);
}

BOTH(config_now);
void adapter_config_now(const struct raft_adapter *adapter, struct adapter_config *ret)
{
    CHOSEN(config_now)(adapter->engine, ret);
}

__typeof__(adapter_counts) libraft_counts;
const struct adapter_counts *adapter_counts(const struct raft_adapter *adapter)
{
    static const struct adapter_counts none;

    return adapter->packaged ? libraft_counts(adapter->engine) : &none;
}

/* clang-format off */
#define PASS(type, name, parameters, ...) \
    BOTH(name); \
    type adapter_##name parameters { return CHOSEN(name)(__VA_ARGS__); }
#define ASK(type, name) PASS(type, name, (const struct raft_adapter *adapter), adapter->engine)
#define STEP(name, parameters, ...) \
    PASS(int, name, (struct raft_adapter *adapter, LIST parameters, struct adapter_update *ret, \
                     struct error *error), adapter->engine, __VA_ARGS__, ret, error)
#define LIST(...) __VA_ARGS__

STEP(start, (const struct adapter_boot *boot, uint64_t ms), boot, ms)
STEP(submit, (const struct adapter_entry *entries, size_t n, uint64_t ms), entries, n, ms)
STEP(persisted, (uint64_t index, uint64_t ms), index, ms)
STEP(tick, (uint64_t ms), ms)
STEP(receive, (const struct adapter_message *message, uint64_t ms), message, ms)
STEP(snapshot_taken, (uint64_t index, uint64_t term, uint64_t trailing, struct slice config,
                      uint64_t config_index, uint64_t ms),
     index, term, trailing, config, config_index, ms)
STEP(install, (const struct adapter_message *message, uint64_t ms), message, ms)
STEP(installed, (uint64_t ms), ms)
STEP(change, (enum adapter_change change, const struct adapter_member *member, uint64_t ms),
     change, member, ms)
STEP(transfer, (uint64_t id, uint64_t ms), id, ms)
ASK(bool, installing)
ASK(bool, transferring)
ASK(bool, ready)
ASK(enum adapter_state, state)
ASK(uint64_t, term)
ASK(uint64_t, commit)
ASK(uint64_t, last_index)
ASK(uint64_t, first_index)
ASK(uint64_t, persisted_index)
ASK(uint64_t, leader)
PASS(uint64_t, match, (const struct raft_adapter *adapter, uint64_t id), adapter->engine, id)
PASS(enum adapter_catch_up, catch_up, (const struct raft_adapter *adapter, uint64_t id),
     adapter->engine, id)
PASS(uint64_t, config_committed,
     (const struct raft_adapter *adapter, uint64_t index, struct slice *ret),
     adapter->engine, index, ret)
