/* This header declares the error for a stored value that no loaded data type can read. Such a value
 * is intact, so it must never be skipped or quarantined like corrupt data. */
#ifndef PLUGINS_INTERNAL_WAL_RECORDS_MISSING_TYPE_H
#define PLUGINS_INTERNAL_WAL_RECORDS_MISSING_TYPE_H

#include "core/base/error.h"

/* missing_type_error() sets a message that names the type and the remedy, and returns
 * LOOM_E_CONFIG. The id (core/store/types.h) and the version are those of the value.
 * [any-thread] */
int missing_type_error(struct loom_slice id, uint8_t version, struct error *error);

#endif
