/* These functions are the handshake between two nodes, as the cluster bus calls it.
 *
 * On a new connection, each side first sends one LINK_HELLO frame, which cluster_hello() builds. No
 * other frame is accepted before it. cluster_accept_hello() validates the other side's hello and
 * identifies the peer. Each pair of nodes has one link. If two connections exist, the connection
 * that the node with the smaller id opened is kept.
 *
 * Thread: The cluster thread, unless stated otherwise. */
#ifndef PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_HELLO_H
#define PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_HELLO_H

#include "plugins/internal/cluster/base/cluster_settings.h"

enum cluster_hello_result {
    /* This connection becomes the link. Close any older connection to the peer. */
    CLUSTER_HELLO_ACCEPTED,
    /* A preferred connection exists. Close this connection without logging. */
    CLUSTER_HELLO_DUPLICATE,
    /* The peer is refused: wrong cluster, wrong secret, retired disk, or this node itself. The
     * error has the reason. */
    CLUSTER_HELLO_REFUSED
};
#define CLUSTER_OWN_CONNECTION "peer refused: the connection leads back to this node"
/* cluster_hello() writes this node's LINK_HELLO payload to at and returns its length in bytes.
 * nonce is the challenge with which the peer must prove that it has the cluster secret. */
size_t cluster_hello(struct cluster *cluster, const uint8_t nonce[16], char *at, size_t capacity);
/* cluster_hello_name() extracts the node name from a hello and reports whether it is this node's
 * own name. It neither validates nor records the peer. It returns LOOM_E_INVALID if the hello is
 * malformed. */
int cluster_hello_name(const struct cluster *cluster, struct loom_slice hello,
                       char ret[CLUSTER_NAME_BYTES], bool *ret_is_own, struct error *error);
/* cluster_accept_hello() validates a peer's hello and stores the peer's index in *ret_peer. dialled
 * is true if this node opened the connection. */
enum cluster_hello_result cluster_accept_hello(struct cluster *cluster, struct loom_slice hello,
                                               bool dialled, uint64_t now_ms, uint32_t *ret_peer,
                                               struct error *error);
/* The node that opens a connection must first prove that it has the cluster secret. Only then does
 * the cluster bus call cluster_accept_hello(). An unauthenticated connection therefore cannot take
 * over a member's link or peer slot, and it obtains no proof that it could replay elsewhere.
 *
 * cluster_validate_hello() checks a hello as cluster_accept_hello() would, but changes nothing.
 * cluster_validate_proof() checks that the frame after the hello is the correct response to our
 * nonce. Both return LOOM_E_INVALID if the check fails. */
int cluster_validate_hello(struct cluster *cluster, struct loom_slice hello, struct error *error);
int cluster_validate_proof(struct cluster *cluster, struct loom_slice hello,
                           const uint8_t nonce[16], uint8_t kind, struct loom_slice payload,
                           struct error *error);
/* cluster_set_secrets() replaces the secrets. `second` may be empty. It returns false if the node
 * would get its first secret or lose its last. Any thread may call it.
 *
 * The change takes effect when cluster_take_secrets() returns true. cluster_review_proof() must
 * then be called for each connected peer. It proves the new secrets to the peer, or returns
 * LOOM_E_INVALID if the peer has proven none of them. The connection must then be closed. */
bool cluster_set_secrets(struct cluster *cluster, const char *secret, const char *second);
bool cluster_take_secrets(struct cluster *cluster);
int cluster_review_proof(struct cluster *cluster, uint32_t peer, struct error *error);
/* cluster_peer_address() records the remote IP address of a peer's new connection. */
void cluster_peer_address(struct cluster *cluster, uint32_t peer, const char *ip);

/* A reason for which a node could not connect or join. A refused node keeps trying. */
#define CLUSTER_REFUSALS_MAX 8u
#define CLUSTER_REFUSAL_MS 6000u /* A refusal that does not recur for this long is over. */
struct cluster_refusal {
    uint64_t first_ms, last_ms;
    int code;
    char peer[CLUSTER_NAME_BYTES], reason[400];
};
/* cluster_note_refusal() records a refusal by this node or by the peer. The caller does not hold
 * the cluster's lock. cluster_refusals() returns those that are not over. */
void cluster_note_refusal(struct cluster *c, const char *peer, const struct error *reason);
size_t cluster_refusals(struct cluster *c, struct cluster_refusal ret[CLUSTER_REFUSALS_MAX]);

#endif
