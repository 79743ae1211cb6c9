/* This file encodes and decodes a Raft configuration, which is the list of a group's members. The
 * payload of a configuration entry has this layout, with sizes in bytes:
 *
 *   1  format version, always 1
 *   8  number of members, little endian
 *   per member: 8 id, little endian; address, ending in NUL; 1 role (0 learner, 1 voter)
 *   zero padding to a multiple of 8 */
#include <string.h>

#include "plugins/common/pack.h"
#include "plugins/internal/wal/records/raft_config.h"

#define FORMAT 1
#define CONFIG_HEAD_BYTES 9u

static size_t padded_bytes(size_t bytes) { return (bytes + 7) & ~(size_t)7; }

size_t raft_config_encode(const struct raft_config *config, void *at, size_t capacity)
{
    size_t bytes = CONFIG_HEAD_BYTES;

    ASSERT(config->n >= 1 && config->n <= RAFT_MEMBERS_MAX);
    for (uint32_t i = 0; i < config->n; i++)
        bytes += 8 + strlen(config->members[i].address) + 1 + 1;
    bytes = padded_bytes(bytes);
    if (bytes > capacity) return 0;

    char *to = at;

    memset(to, 0, bytes);
    *to++ = FORMAT;
    to = le_put(to, config->n, 8);
    for (uint32_t i = 0; i < config->n; i++) {
        const struct raft_member *member = &config->members[i];
        size_t length = strlen(member->address) + 1;

        to = le_put(to, member->id, 8);
        memcpy(to, member->address, length);
        to += length;
        *to++ = (char)member->role;
    }
    return bytes;
}

/* get_member() decodes one member and advances *at. It returns NULL on success, or the reason why
 * the bytes are invalid. */
static const char *get_member(const char **at, const char *end, struct raft_member *ret)
{
    if (end - *at < 8) return "ends inside a member's id";
    ret->id = le_get(*at, 8);
    *at += 8;
    if (ret->id == 0) return "has a member with id 0";

    size_t left = (size_t)(end - *at);
    size_t length = strnlen(*at, left);

    if (length == left) return "ends inside a member's address";
    if (length == 0 || length >= sizeof ret->address) return "has an address of invalid length";
    memcpy(ret->address, *at, length + 1);
    *at += length + 1;
    if (*at == end) return "ends before a member's role";
    switch (*(*at)++) {
    case RAFT_LEARNER: ret->role = RAFT_LEARNER; break;
    case RAFT_VOTER: ret->role = RAFT_VOTER; break;
    default: return "has a member with an unknown role";
    }
    return NULL;
}

static const char *get_members(struct loom_slice payload, struct raft_config *ret)
{
    const char *at = payload.data + CONFIG_HEAD_BYTES, *end = payload.data + payload.len;
    bool voter = false;

    for (uint32_t i = 0; i < ret->n; i++) {
        struct raft_member *member = &ret->members[i];
        const char *why = get_member(&at, end, member);

        if (why != NULL) return why;
        for (uint32_t j = 0; j < i; j++) {
            if (ret->members[j].id == member->id) return "lists an id twice";
            if (!strcmp(ret->members[j].address, member->address)) return "lists an address twice";
        }
        voter |= member->role == RAFT_VOTER;
    }
    if (!voter) return "has no voter";
    if (padded_bytes((size_t)(at - payload.data)) != payload.len) return "has the wrong length";
    for (; at < end; at++)
        if (*at != 0) return "has non-zero bytes after its end";
    return NULL;
}

int raft_config_decode(struct loom_slice payload, struct raft_config *ret, struct error *error)
{
    struct raft_config config = {0};
    const char *why = NULL;

    if (payload.len < CONFIG_HEAD_BYTES) why = "is too short";
    else if (payload.data[0] != FORMAT) why = "has an unknown format";
    else {
        uint64_t n = le_get(payload.data + 1, 8);

        if (n < 1 || n > RAFT_MEMBERS_MAX) why = "has an invalid number of members";
        else {
            config.n = (uint32_t)n;
            why = get_members(payload, &config);
        }
    }
    if (why != NULL)
        return error_set(error, LOOM_E_CORRUPT,
                         "invalid Raft configuration: the payload of %zu bytes %s", payload.len,
                         why);
    *ret = config;
    return 0;
}
