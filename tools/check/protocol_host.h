/* This host runs one connection of a protocol plugin without a socket, and executes no command.
 *
 * The input, the state, the note and the reply each end at an inaccessible page, and the instance
 * is read-only, so an invalid access crashes the check. Any other violation of loomcache/protocol.h
 * is recorded with protocol_host_fault(). One process has one host, on one thread. */
#ifndef TOOLS_CHECK_PROTOCOL_HOST_H
#define TOOLS_CHECK_PROTOCOL_HOST_H

#include <loomcache/protocol.h>

#include "core/base/text.h"
#include "tools/check/conformance.h"

/* This is the longest input of parse(), and so the longest request that a plugin may wait for. */
#define PROTOCOL_WAIT_MAX_BYTES (64u << 20)

/* One call of submit(). */
struct submission {
    char command[32]; /* The name in lower case, which may be truncated. */
    uint32_t argc;
    size_t note_offset, note_bytes;
};

/* The plugin's work since protocol_host_connect(). */
struct translation {
    struct text submissions; /* An array of struct submission. */
    struct text notes;
    struct text commands; /* The arguments of all commands, with their lengths. */
    struct text output;
    size_t waiting_bytes;     /* The input that parse() has not consumed. */
    uint64_t announced_bytes; /* The size of the waiting request according to missing_bytes. */
    bool is_closed;
};

static inline size_t translation_count(const struct translation *translation)
{
    return translation->submissions.used / sizeof(struct submission);
}
static inline const struct submission *translation_at(const struct translation *translation,
                                                      size_t i)
{
    return (const struct submission *)(const void *)translation->submissions.at + i;
}

/* protocol_host_open() starts the plugin. The instance lasts until the process ends. */
int protocol_host_open(const struct subject *subject, struct error *error);
/* protocol_host_connect() begins a connection, and empties `into`, which then records it. Any
 * AUTH logs the client in. */
void protocol_host_connect(struct translation *into, bool is_authenticated);
/* protocol_host_receive() appends bytes to the input, and parses as much as possible. Afterwards,
 * the consumed input is overwritten. The input must not exceed PROTOCOL_WAIT_MAX_BYTES. */
void protocol_host_receive(struct loom_slice more);
/* protocol_host_render() renders submission i with a reply in RESP2, which is ignored if the
 * submission has no command. */
void protocol_host_render(size_t i, const char *reply);
/* protocol_host_state() returns the connection's state, which has *ret_bytes bytes. */
char *protocol_host_state(size_t *ret_bytes);

/* protocol_host_fault() records a fault in the error of protocol_host_open(), unless it has one. */
void protocol_host_fault(const char *format, ...) LOOM_PRINTF(1, 2);
/* protocol_host_set_input() names the input in the report of a fault, a crash or a hang. */
void protocol_host_set_input(struct loom_slice input);

#endif
