/* These functions submit a command that stays within one group. A replicated cluster and cache mode
 * share them. They run on the submit queue's thread. */
#ifndef PLUGINS_INTERNAL_CLUSTER_FORWARDING_SUBMIT_CALL_H
#define PLUGINS_INTERNAL_CLUSTER_FORWARDING_SUBMIT_CALL_H

#include "plugins/internal/cluster/forwarding/forwarding_layer.h"

/* submit_call() creates and submits the request for a command or an EXEC. submit_watch() does that
 * for a WATCH outside MULTI, or refuses it if refusal is not NULL. Both return EXECUTE_TAKEN. *ret
 * stays NULL if the reply has been written directly. */
enum execute_action submit_call(struct submit_queue *queue, struct call *call,
                                const struct store_key *key, uint32_t group, struct request **ret);
enum execute_action submit_watch(struct submit_queue *queue, struct call *call, uint32_t group,
                                 const char *refusal, struct request **ret);
/* submit_describe_move() writes the MOVED error that sends a client to a peer. It returns false if
 * peer is NULL or the command cannot be redirected. */
bool submit_describe_move(struct cluster *c, const struct call *call, const struct peer *peer,
                          char *why, size_t capacity);

#endif
