/* This service tells other plugins whether the advisor runs the code of eviction policies. */
#ifndef PLUGINS_INTERNAL_ADVISOR_API_H
#define PLUGINS_INTERNAL_ADVISOR_API_H

#include "core/server/service.h"

#define SERVICE_ADVISOR "advisor"
struct advisor_service {
    /* has_policies() returns true from before the first call into a simulated policy until after
     * the last. A signal handler may call it. */
    bool (*has_policies)(void);
};

#endif
