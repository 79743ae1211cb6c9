/* This file defines the [database.N] sections, and checks them against the node's limit. */
#include <inttypes.h>
#include <string.h>

#include "core/server/sizing.h"
#include "plugins/internal/pools/pools.h"

#define CONFIG_VALUES struct pools_config

static_assert(CONFIG_DATABASES == STORE_DBS, "the configuration must know every database");

const char *pools_key_name(uint32_t db, const char *key, char ret[CONFIG_NAME_MAX])
{
    snprintf(ret, CONFIG_NAME_MAX, "database.%u.%s", db, key);
    return ret;
}

static int check_sections(const struct config *config, struct error *error)
{
    const struct pools_config *own = pools_config(config);
    uint64_t sum = 0, node_bytes = config->storage.max_memory_bytes;
    uint32_t first_over = STORE_DBS;
    char name[CONFIG_NAME_MAX];

    for (uint32_t db = 0; db < STORE_DBS; db++) {
        sum += own->max_memory_bytes[db];
        if (node_bytes != 0 && sum > node_bytes && first_over == STORE_DBS) first_over = db;
        if (*own->policy[db] == '\0' || own->max_memory_bytes[db] != 0) continue;
        error_set(error, LOOM_E_CONFIG,
                  "a database needs a limit of its own to have a policy of its own. Set "
                  "max_memory in [database.%u], or leave policy empty",
                  db);
        return config_locate_error(config, pools_key_name(db, "policy", name), LOOM_E_CONFIG,
                                   error);
    }
    if (first_over == STORE_DBS) return 0;
    error_set(error, LOOM_E_CONFIG,
              "the limits of the databases add up to %" PRIu64
              " bytes, but [storage] max_memory is %" PRIu64
              " bytes. Lower the limits of the databases, or %s",
              sum, node_bytes,
              sizing_fit_max_memory(config, sum) < sum ? "give the container more memory"
                                                       : "raise [storage] max_memory");
    return config_locate_error(config, pools_key_name(first_over, "max_memory", name),
                               LOOM_E_CONFIG, error);
}

/* Only [database.1] is described, as the example for all sixteen sections. */
/* clang-format off */
#define DATABASE_DEFS(n)                                                                           \
    CONFIG_DEF("database." #n, "max_memory", SIZE, max_memory_bytes[n], "0", 0, 1024 * TIB_BYTES,  \
        "The memory limit of this database, which is taken out of storage.max_memory. Other "      \
        "databases never evict its keys or use its memory. With 0, the database shares the rest "  \
        "with the others. Each database from 0 to 15 can have such a section.",                    \
        .apply = pools_apply, .can_apply = pools_can_apply, .with_section = true,                  \
        .can_evict = true, .scope = CONFIG_CLUSTER_WIDE, .is_hidden = n != 1),                     \
    CONFIG_DEF("database." #n, "policy", STR, policy[n], "", 0, CONFIG_POLICY_BYTES - 1,           \
        "The eviction policy of this database, named as in eviction.policy. It needs max_memory. " \
        "If empty, the database follows eviction.policy.",                                         \
        .apply = pools_apply, .with_section = true, .can_evict = true,                             \
        .option.flags = LOOM_OPTION_UNPROTECTED,                                                   \
        .can_apply = pools_can_apply, .scope = CONFIG_CLUSTER_WIDE, .is_hidden = n != 1),          \
    CONFIG_DEF("database." #n, "sharded", BOOL, is_sharded[n], "true", 0, 0,                       \
        "If false, a cluster keeps all keys of this database in one Raft group, so that "          \
        "transactions and scripts can combine any of them. Use the same value on all nodes. With " \
        "several groups, it can change only while the database is empty.",                         \
        .scope = CONFIG_LOCAL_ALIKE, .is_hidden = n != 1)

static const struct config_def defs[] = {
    DATABASE_DEFS(0), DATABASE_DEFS(1), DATABASE_DEFS(2), DATABASE_DEFS(3),
    DATABASE_DEFS(4), DATABASE_DEFS(5), DATABASE_DEFS(6), DATABASE_DEFS(7),
    DATABASE_DEFS(8), DATABASE_DEFS(9), DATABASE_DEFS(10), DATABASE_DEFS(11),
    DATABASE_DEFS(12), DATABASE_DEFS(13), DATABASE_DEFS(14), DATABASE_DEFS(15),
    {0}};
/* clang-format on */

const struct config_table pools_options = {
    .defs = defs, .values_bytes = sizeof(struct pools_config), .check = check_sections};
