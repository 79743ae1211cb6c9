/* These functions invent input for a protocol that they do not know.
 *
 * They build lines from the words in the plugin's file, and binary frames that consist mostly of
 * zeros. An input that has a new effect on the plugin is kept and mutated, as are the samples of
 * the plugin's author. One process has one generator, on one thread. */
#ifndef TOOLS_CHECK_PROTOCOL_INPUTS_H
#define TOOLS_CHECK_PROTOCOL_INPUTS_H

#include "core/base/random.h"
#include "tools/check/protocol_host.h"

/* protocol_inputs_open() reads the plugin's file and subject->samples. */
int protocol_inputs_open(const struct subject *subject, struct error *error);
/* protocol_inputs_next() returns an input, which is valid until the next call. The first inputs are
 * the unchanged samples, and then one line for each word. */
struct loom_slice protocol_inputs_next(struct random *random);
/* protocol_inputs_learn() reports the effect of the last input. */
void protocol_inputs_learn(const struct translation *translation);

#endif
