/* This header is shared by the files of the fuzz target fuzz_peer.c. */
#ifndef TESTS_FUZZ_PEER_PEER_FUZZ_H
#define TESTS_FUZZ_PEER_PEER_FUZZ_H

#include "plugins/internal/cluster/node/dispatch.h"
#include "plugins/internal/cluster/settings/protocol.h"

#define SAMPLE_BYTES 8192u

struct message {
    uint8_t kind;
    uint32_t from; /* The number of the sender among the peers. */
    uint16_t stream;
    size_t bytes;
    char *at;
};

/* These are the unread bytes of the fuzzer's input. After their end, each byte is 0. */
struct input {
    const uint8_t *at, *end;
};
static inline uint8_t input_byte(struct input *in) { return in->at < in->end ? *in->at++ : 0; }

/* ---- fuzz_peer.c ------------------------------------------------------------------------------------------------- */

void must(bool holds, const char *what, const char *why);
/* mutate() returns a changed copy of a message, whose bytes the caller frees. It reads the flags and the mutations, and
 * sets *ret_ms to the time that passes after the message. */
struct message mutate(struct input *in, const struct message *original, uint64_t *ret_ms);
/* deliver() passes a message to a node of either mode, and records that its row was reached. It returns false if the
 * node closes the connection. */
bool deliver(struct cluster *c, uint32_t peer, const struct message *m, const bool *is_broken);

/* ---- samples.c --------------------------------------------------------------------------------------------------- */

size_t samples_count(void);
/* sample_message() writes the i-th sample to `at`, as the peer would send it to the node. */
struct message sample_message(size_t i, const struct cluster *c, uint32_t peer, char at[SAMPLE_BYTES]);

/* ---- listeners.c ------------------------------------------------------------------------------------------------- */

/* listeners_prepare() starts the bundled plugins. listeners_attach() makes them receive the broadcasts of a node, until
 * listeners_detach(). Their state lasts from one input to the next. */
void listeners_prepare(void);
void listeners_attach(struct cluster *c);
void listeners_detach(void);
/* open_lenient_settings() starts the protocol of the settings in a zeroed struct. It accepts all values. */
void open_lenient_settings(struct settings_protocol *p, struct cluster *c);

/* ---- cache_nodes.c ----------------------------------------------------------------------------------------------- */

/* In cache mode, the types below this number are the rows of its table, and the others are the samples. */
#define CACHE_FUZZ_ROWS 32u
/* cache_nodes_run() is one input in cache mode. */
void cache_nodes_run(struct input *in);

#endif
