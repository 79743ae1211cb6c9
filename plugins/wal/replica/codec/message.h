/* message.h - what members of a group say to each other, as the payload of a LINK_RAFT frame.
 *
 *   u8 kind (enum adapter_kind) | u64 term | then
 *   APPEND         u64 prev_index | u64 prev_term | u64 commit | u64 sent_ms | u32 n |
 *                  n x (u64 term | u8 type | u32 bytes | payload)
 *   APPEND_RESULT  u64 rejected | u64 last_index | u64 echo_term | u64 echo_ms
 *   VOTE           u64 last_index | u64 last_term | u8 disrupt | u8 pre_vote
 *   VOTE_RESULT    u8 granted | u8 pre_vote
 *   TIMEOUT_NOW    u64 last_index | u64 last_term
 *   INSTALL        u64 last_index | u64 last_term | u64 config_index | u32 bytes | configuration
 *
 * sent_ms is the leader's own clock, read before it wrote the message; the follower gives it back
 * as echo_ms, the greatest that it has had from the leader of echo_term.
 */
#ifndef PLUGINS_WAL_REPLICA_CODEC_MESSAGE_H
#define PLUGINS_WAL_REPLICA_CODEC_MESSAGE_H

#include "plugins/wal/replica/raft/adapter.h"

#define MESSAGE_HEAD_MAX 64u
#define MESSAGE_ENTRY_HEAD 13u

/* message_head - everything but the entries' payloads (and the configuration's) into at, with room
 * for MESSAGE_HEAD_MAX; returns how long it is. */
size_t message_head(const struct adapter_message *message, uint64_t sent_ms, uint64_t echo_term,
                    uint64_t echo_ms, char *at);
/* message_entry_head - what stands before an entry's payload; MESSAGE_ENTRY_HEAD bytes. */
void message_entry_head(uint64_t term, uint8_t type, size_t bytes, char *at);

/* One that came.  Payloads point into the frame. */
struct message_in {
    struct adapter_message message;
    uint64_t sent_ms, echo_term, echo_ms;
    struct adapter_entry *entries; /* grows, is kept from message to message */
    uint32_t room;
};
void message_in_free(struct message_in *in);
/* message_parse - LOOM_E_INVALID: no member says such a thing, with a sentence; LOOM_E_NOMEM. */
int message_parse(struct slice payload, struct message_in *ret, struct error *error);

#endif
