/* The state of sources has a value type of its own. Only the sources plugin stores such a value, so
 * a client cannot turn one of its keys into that state. */
#ifndef PLUGINS_INTERNAL_COMMON_SOURCE_STATE_TYPE_H
#define PLUGINS_INTERNAL_COMMON_SOURCE_STATE_TYPE_H

#define SOURCE_STATE_TYPE "source-state"
/* A key with this name and that type makes the stream loom:dead-letter a part of the state. */
#define SOURCE_STATE_SEAL "loom:{loom:dead-letter}"
#define SOURCE_STATE_IS_PRIVATE                                                                    \
    "values of the type " SOURCE_STATE_TYPE " belong to sources, and cannot be copied, moved or "  \
    "restored. Use loomctl backup and loomctl restore"

#endif
