/* names.h - while there are two engines, each defines the functions of adapter.h under a prefix of
 * its own: ENGINE(name).  switch.c has the real ones. */
#ifndef CORE_REPLICA_RAFT_LIBRAFT_NAMES_H
#define CORE_REPLICA_RAFT_LIBRAFT_NAMES_H

#ifndef ENGINE
#define ENGINE(name) own_##name
#endif

#define adapter_catch_up(...) ENGINE(catch_up)(__VA_ARGS__)
#define adapter_change(...) ENGINE(change)(__VA_ARGS__)
#define adapter_close(...) ENGINE(close)(__VA_ARGS__)
#define adapter_commit(...) ENGINE(commit)(__VA_ARGS__)
#define adapter_config_committed(...) ENGINE(config_committed)(__VA_ARGS__)
#define adapter_config_now(...) ENGINE(config_now)(__VA_ARGS__)
#define adapter_counts(...) ENGINE(counts)(__VA_ARGS__)
#define adapter_first_index(...) ENGINE(first_index)(__VA_ARGS__)
#define adapter_install(...) ENGINE(install)(__VA_ARGS__)
#define adapter_installed(...) ENGINE(installed)(__VA_ARGS__)
#define adapter_installing(...) ENGINE(installing)(__VA_ARGS__)
#define adapter_last_index(...) ENGINE(last_index)(__VA_ARGS__)
#define adapter_leader(...) ENGINE(leader)(__VA_ARGS__)
#define adapter_match(...) ENGINE(match)(__VA_ARGS__)
#define adapter_open(...) ENGINE(open)(__VA_ARGS__)
#define adapter_persisted(...) ENGINE(persisted)(__VA_ARGS__)
#define adapter_persisted_index(...) ENGINE(persisted_index)(__VA_ARGS__)
#define adapter_postpone(...) ENGINE(postpone)(__VA_ARGS__)
#define adapter_ready(...) ENGINE(ready)(__VA_ARGS__)
#define adapter_receive(...) ENGINE(receive)(__VA_ARGS__)
#define adapter_snapshot_taken(...) ENGINE(snapshot_taken)(__VA_ARGS__)
#define adapter_start(...) ENGINE(start)(__VA_ARGS__)
#define adapter_state(...) ENGINE(state)(__VA_ARGS__)
#define adapter_submit(...) ENGINE(submit)(__VA_ARGS__)
#define adapter_term(...) ENGINE(term)(__VA_ARGS__)
#define adapter_tick(...) ENGINE(tick)(__VA_ARGS__)
#define adapter_transfer(...) ENGINE(transfer)(__VA_ARGS__)
#define adapter_transferring(...) ENGINE(transferring)(__VA_ARGS__)

#include "core/replica/raft/adapter.h"

#endif
