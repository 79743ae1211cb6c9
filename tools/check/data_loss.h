/* These checks find data that a type loses on its way through a snapshot, the log or DUMP. Hashes
 * of values cannot show that, because they cover only what encode() writes. The checks therefore
 * compare replies with those of an in-memory node, which never encodes a value. */
#ifndef TOOLS_CHECK_DATA_LOSS_H
#define TOOLS_CHECK_DATA_LOSS_H

#include "tools/check/conformance.h"

/* data_loss_try_failovers() runs all commands on replicas that restart and exchange their roles. It
 * also finds the loss of a field that only writes use, such as the next id. */
int data_loss_try_failovers(const struct subject *subject, struct error *error);
/* data_loss_try_copies() lets values grow to several chunks. It reads copies of them that encode()
 * and decode() have made, and copies that dump() and restore() have made. */
int data_loss_try_copies(const struct subject *subject, struct error *error);

#endif
