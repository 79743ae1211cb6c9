/* The pools plugin gives databases a memory limit and an eviction policy of their own. It turns the
 * [database.N] sections into the store's pools (core/store/pool.h), and reports on them. */
#ifndef PLUGINS_INTERNAL_POOLS_POOLS_H
#define PLUGINS_INTERNAL_POOLS_POOLS_H

#include "core/server/module.h"
#include "core/store/pool.h"

/* All fields except is_sharded are live, and are read with the configuration's lock held. */
struct pools_config {
    uint64_t max_memory_bytes[STORE_DBS]; /* 0 if the database has no limit of its own. */
    const char *policy[STORE_DBS];        /* "" if the database follows eviction.policy. */
    bool is_sharded[STORE_DBS];
};

extern const struct config_table pools_options;

static inline const struct pools_config *pools_config(const struct config *config)
{
    return config_values(config, &pools_options);
}

/* pools_key_name() returns the full name of a key of [database.N]. */
const char *pools_key_name(uint32_t db, const char *key, char ret[CONFIG_NAME_MAX]);
/* pools_apply() is the setter of all keys. It makes the store's pools match the configuration. */
int pools_apply(struct server *server, struct error *error);
int pools_can_apply(struct server *server, struct error *error);
void pools_statistics(struct statistics_reader *f);

#endif
