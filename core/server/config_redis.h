/* These functions translate Redis' settings for the memory of clients. They are the get() and set()
 * members of definitions in config_core.c (see config_table.h). */
#ifndef CORE_SERVER_CONFIG_REDIS_H
#define CORE_SERVER_CONFIG_REDIS_H

#include "core/config/config_table.h"

/* Redis' client-output-buffer-limit consists of groups of class, hard limit, soft limit and
 * seconds. The classes normal and pubsub have three settings each. The class replica is only
 * validated, because no replica connects as a client. */
void config_get_output_limit(const struct config *config, const struct config_key *key, char *ret);
int config_set_output_limit(const char *value, struct config_translation *ret, struct error *error);
/* Redis' maxmemory-clients is shown as a percentage if it was set as one. */
void config_get_client_memory(const struct config *config, const struct config_key *key, char *ret);

#endif
