/* This header declares the [advisor] settings. All of them can change at run time, so the
 * configuration's lock must be held for everything here. */
#ifndef PLUGINS_INTERNAL_ADVISOR_OPTIONS_H
#define PLUGINS_INTERNAL_ADVISOR_OPTIONS_H

#include "core/config/config_table.h"
#include "plugins/internal/advisor/candidates.h"

struct advisor_config {
    bool enabled;
    const char *policies;
    uint32_t cpu_percent;
    bool is_enabled; /* An atomic copy of `enabled`, which needs no lock. */
};

extern const struct config_table advisor_options;

static inline const struct advisor_config *advisor_config(const struct config *config)
{
    return config_values(config, &advisor_options);
}

/* advisor_apply_enabled() is the setter of advisor.enabled, and must also run at startup. */
int advisor_apply_enabled(struct server *server, struct error *error);
/* advisor_check_listed() loads the policies of advisor.policies and runs their pre-flight check. */
int advisor_check_listed(struct server *server, struct error *error);

/* advisor_load_candidates() opens the list and fills it. It logs and skips a policy that cannot be
 * loaded. advisor_candidates_digest() returns a number that changes when that list would. */
int advisor_load_candidates(struct config *config, struct candidates *ret, struct error *error);
uint64_t advisor_candidates_digest(const struct config *config);

#endif
