/* This header lets another internal plugin inspect a call of a script without naming this plugin in
 * NEEDS. */
#ifndef PLUGINS_INTERNAL_SCRIPTING_API_H
#define PLUGINS_INTERNAL_SCRIPTING_API_H

#include "core/server/service.h"

#define SERVICE_SCRIPTING "scripting"
struct scripting_api {
    /* declares_no_writes() returns true if the arguments are those of EVAL, EVALSHA or FCALL, and
     * this node has the code, and the code has the flag no-writes. It briefly locks a partition, so
     * the caller must hold none. Any thread may call it. */
    bool (*declares_no_writes)(struct server *server, const struct loom_slice *argv,
                               uint64_t now_ms);
};

#endif
