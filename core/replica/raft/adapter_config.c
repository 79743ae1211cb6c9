/* adapter_config.c - who belongs to a group: as bytes in the log, as the engine wants it, and which
 * configuration held at which index.
 *
 *   1  format, 1
 *   8  number of members, little endian
 *   per member: 8 id, little endian; address, ending in NUL; 1 role (0 standby, 1 voter)
 *   zeros up to a multiple of 8
 *
 * These are the bytes that the engine's own decoder reads, too, and it checks no bound: whatever
 * comes from a disk or a peer passes adapter_config_decode() first.
 */
#include <string.h>

#include "core/base/mem.h"
#include "core/replica/raft/adapter_private.h"

#define FORMAT 1
#define HEAD_BYTES 9u

_Static_assert(ADAPTER_STANDBY == (int)RAFT_STANDBY && ADAPTER_VOTER == (int)RAFT_VOTER,
               "same numbers");

static char *put_u64(char *at, uint64_t value)
{
    for (int i = 0; i < 8; i++) *at++ = (char)(value >> (8 * i));
    return at;
}

static uint64_t get_u64(const char *at)
{
    uint64_t value = 0;

    for (int i = 7; i >= 0; i--) value = value << 8 | (unsigned char)at[i];
    return value;
}

static size_t padded_bytes(size_t bytes) { return (bytes + 7) & ~(size_t)7; }

size_t adapter_config_encode(const struct adapter_config *config, void *at, size_t room)
{
    size_t bytes = HEAD_BYTES;

    LOOM_ASSERT(config->n >= 1 && config->n <= ADAPTER_MEMBERS_MAX);
    for (uint32_t i = 0; i < config->n; i++)
        bytes += 8 + strlen(config->members[i].address) + 1 + 1;
    bytes = padded_bytes(bytes);
    if (bytes > room) return 0;

    char *to = at;

    memset(to, 0, bytes);
    *to++ = FORMAT;
    to = put_u64(to, config->n);
    for (uint32_t i = 0; i < config->n; i++) {
        const struct adapter_member *member = &config->members[i];
        size_t length = strlen(member->address) + 1;

        to = put_u64(to, member->id);
        memcpy(to, member->address, length);
        to += length;
        *to++ = (char)member->role;
    }
    return bytes;
}

/* One member from the bytes left; moves *at.  Why not, or NULL. */
static const char *get_member(const char **at, const char *end, struct adapter_member *ret)
{
    if (end - *at < 8) return "ends inside a member's id";
    ret->id = get_u64(*at);
    *at += 8;
    if (ret->id == 0) return "has a member with id 0";

    size_t left = (size_t)(end - *at);
    size_t length = strnlen(*at, left);

    if (length == left) return "ends inside a member's address";
    if (length == 0 || length >= sizeof ret->address) return "has an address of wrong length";
    memcpy(ret->address, *at, length + 1);
    *at += length + 1;
    if (*at == end) return "ends before a member's role";
    switch (*(*at)++) {
    case ADAPTER_STANDBY: ret->role = ADAPTER_STANDBY; break;
    case ADAPTER_VOTER: ret->role = ADAPTER_VOTER; break;
    default: return "has a member with an unknown role";
    }
    return NULL;
}

static const char *get_members(struct slice payload, struct adapter_config *ret)
{
    const char *at = payload.at + HEAD_BYTES, *end = payload.at + payload.bytes;
    bool voter = false;

    for (uint32_t i = 0; i < ret->n; i++) {
        struct adapter_member *member = &ret->members[i];
        const char *why = get_member(&at, end, member);

        if (why != NULL) return why;
        for (uint32_t j = 0; j < i; j++) {
            if (ret->members[j].id == member->id) return "has an id twice";
            if (!strcmp(ret->members[j].address, member->address)) return "has an address twice";
        }
        voter |= member->role == ADAPTER_VOTER;
    }
    if (!voter) return "has no voter";
    if (padded_bytes((size_t)(at - payload.at)) != payload.bytes) return "has a wrong length";
    for (; at < end; at++)
        if (*at != 0) return "has bytes after its end";
    return NULL;
}

int adapter_config_decode(struct slice payload, struct adapter_config *ret, struct error *error)
{
    struct adapter_config config = {0};
    const char *why = NULL;

    if (payload.bytes < HEAD_BYTES) why = "is too short";
    else if (payload.at[0] != FORMAT) why = "has an unknown format";
    else {
        uint64_t n = get_u64(payload.at + 1);

        if (n < 1 || n > ADAPTER_MEMBERS_MAX) why = "has no members, or too many";
        else {
            config.n = (uint32_t)n;
            why = get_members(payload, &config);
        }
    }
    if (why != NULL)
        return error_set(error, LOOM_E_CORRUPT, "a group's configuration of %zu bytes %s",
                         payload.bytes, why);
    *ret = config;
    return 0;
}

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
