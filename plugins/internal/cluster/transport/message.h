/* This header defines the wire format of Raft messages, which are the payloads of LINK_RAFT frames.
 *
 *   u8 kind (enum raft_message_kind) | u64 term | followed by
 *   APPEND         u64 prev_index | u64 prev_term | u64 commit | u64 sent_ms | u32 n |
 *                  n x (u64 term | u8 type | u32 bytes | payload)
 *   APPEND_RESULT  u64 rejected | u64 last_index | u64 echo_term | u64 echo_ms
 *   VOTE           u64 last_index | u64 last_term | u8 disrupt | u8 pre_vote
 *   VOTE_RESULT    u8 granted | u8 pre_vote
 *   TIMEOUT_NOW    u64 last_index | u64 last_term | u64 sent_ms
 *   INSTALL        u64 last_index | u64 last_term | u64 config_index | u32 bytes | configuration
 *
 * sent_ms is the leader's clock, read before it wrote the message. A follower returns, as echo_ms,
 * the highest sent_ms that it has received from the leader of echo_term. The leader computes its
 * lease from these values. In TIMEOUT_NOW, sent_ms is the group's clock in Unix time instead. */
#ifndef PLUGINS_INTERNAL_CLUSTER_TRANSPORT_MESSAGE_H
#define PLUGINS_INTERNAL_CLUSTER_TRANSPORT_MESSAGE_H

#include "plugins/internal/cluster/raft/raft.h"

#define MESSAGE_HEAD_MAX 64u
#define MESSAGE_ENTRY_HEAD 13u

/* message_head() encodes a message without its entries and its configuration. at must have space
 * for MESSAGE_HEAD_MAX bytes. The function returns the encoded length. */
size_t message_head(const struct raft_message *message, uint64_t sent_ms, uint64_t echo_term,
                    uint64_t echo_ms, char *at);
/* message_entry_head() encodes the MESSAGE_ENTRY_HEAD bytes that precede an entry's payload. */
void message_entry_head(uint64_t term, uint8_t type, size_t bytes, char *at);

/* A message_in is a received message. Its payloads point into the frame. */
struct message_in {
    struct raft_message message;
    uint64_t sent_ms, echo_term, echo_ms;
    /* Array that grows as needed and is reused for each message. */
    struct raft_entry *entries;
    uint32_t capacity;
};
void message_in_free(struct message_in *in);
/* message_parse() decodes a message. It fails with LOOM_E_INVALID if the message is malformed, or
 * with LOOM_E_NOMEM. */
int message_parse(struct loom_slice payload, struct message_in *ret, struct error *error);

#endif
