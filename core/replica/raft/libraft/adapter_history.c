/* adapter_history.c - configurations as the engine wants them, and which held at which index. */
#include <string.h>

#include "core/base/mem.h"
#include "core/replica/raft/libraft/adapter_private.h"

_Static_assert(ADAPTER_STANDBY == (int)RAFT_STANDBY && ADAPTER_VOTER == (int)RAFT_VOTER,
               "same numbers");

int adapter_config_raft(struct slice payload, struct raft_configuration *ret, struct error *error)
{
    struct raft_configuration out;
    struct adapter_config config;
    int rc = adapter_config_decode(payload, &config, error);

    if (rc != 0) return rc;
    raft_configuration_init(&out);
    for (uint32_t i = 0; i < config.n; i++) {
        const struct adapter_member *member = &config.members[i];

        if (raft_configuration_add(&out, member->id, member->address, (int)member->role) != 0) {
            raft_configuration_close(&out);
            return error_set(error, LOOM_E_NOMEM, "no memory for a group's configuration");
        }
    }
    *ret = out;
    return 0;
}

/* ---- the history -------------------------------------------------------------------------- */

int adapter_history_add(struct raft_adapter *adapter, uint64_t index, struct slice payload)
{
    struct adapter_history *h = &adapter->history;
    char *copy = mem_alloc(MEM_OTHER, payload.bytes);

    if (copy == NULL) return LOOM_E_NOMEM;
    if (h->n == h->room) {
        size_t room = h->room == 0 ? 4 : 2 * h->room;
        void *items = mem_realloc(MEM_OTHER, h->items, room * sizeof *h->items);

        if (items == NULL) {
            mem_free(MEM_OTHER, copy);
            return LOOM_E_NOMEM;
        }
        h->items = items;
        h->room = room;
    }
    memcpy(copy, payload.at, payload.bytes);
    h->items[h->n++] = (struct adapter_history_item){index, payload.bytes, copy};
    return 0;
}

void adapter_history_truncate(struct raft_adapter *adapter, uint64_t index)
{
    struct adapter_history *h = &adapter->history;

    while (h->n > 0 && h->items[h->n - 1].index >= index)
        mem_free(MEM_OTHER, h->items[--h->n].payload);
    if (h->n_committed > h->n) h->n_committed = h->n;
}

void adapter_history_forget(struct raft_adapter *adapter, uint64_t index)
{
    struct adapter_history *h = &adapter->history;
    size_t n = 0; /* how many go */

    while (n + 1 < h->n && h->items[n + 1].index <= index)
        mem_free(MEM_OTHER, h->items[n++].payload);
    if (n == 0) return;
    memmove(h->items, h->items + n, (h->n - n) * sizeof *h->items);
    h->n -= n;
    h->n_committed = h->n_committed > n ? h->n_committed - n : 0;
}

void adapter_history_clear(struct raft_adapter *adapter)
{
    adapter_history_truncate(adapter, 0);
    mem_free(MEM_OTHER, adapter->history.items);
    adapter->history = (struct adapter_history){0};
}

const struct adapter_history_item *adapter_history_at(const struct raft_adapter *adapter,
                                                      uint64_t index)
{
    const struct adapter_history *h = &adapter->history;

    for (size_t i = h->n; i > 0; i--)
        if (h->items[i - 1].index <= index) return &h->items[i - 1];
    return NULL;
}

const struct raft_server *adapter_server(const struct raft_adapter *adapter, uint64_t id)
{
    const struct raft_configuration *config = &adapter->raft.configuration;

    for (unsigned i = 0; i < config->n; i++)
        if (config->servers[i].id == id) return &config->servers[i];
    return NULL;
}

void adapter_config_now(const struct raft_adapter *adapter, struct adapter_config *ret)
{
    const struct raft_configuration *config = &adapter->raft.configuration;

    *ret = (struct adapter_config){.n = config->n};
    for (unsigned i = 0; i < config->n; i++) { /* each bound was checked on its way in */
        ret->members[i].id = config->servers[i].id;
        ret->members[i].role = (enum adapter_role)config->servers[i].role;
        strcpy(ret->members[i].address, config->servers[i].address);
    }
}

uint64_t adapter_config_committed(const struct raft_adapter *adapter, uint64_t index,
                                  struct slice *ret)
{
    const struct adapter_history *h = &adapter->history;

    for (size_t i = h->n_committed; i > 0; i--)
        if (h->items[i - 1].index <= index) {
            *ret = slice_of(h->items[i - 1].payload, h->items[i - 1].bytes);
            return h->items[i - 1].index;
        }
    return 0;
}
