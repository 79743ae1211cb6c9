/* The board holds the latest estimates of this node and of the other nodes. A node that simulates
 * sends its estimates to the others once per second, so every node can report on the whole cluster
 * without waiting. A node that does not simulate sends nothing.
 *
 * Thread: any. The lock is a leaf lock. A zeroed board is valid and empty. */
#ifndef PLUGINS_INTERNAL_ADVISOR_BOARD_H
#define PLUGINS_INTERNAL_ADVISOR_BOARD_H

#include <pthread.h>

#include "core/command/broadcast.h"
#include "plugins/internal/advisor/estimates.h"

#define BOARD_SEND_MS 1000u
#define BOARD_EXPIRY_MS 5000u /* The estimates of a silent node are dropped after this long. */

struct board {
    pthread_mutex_t lock;
    struct estimates own;
    uint32_t n_peers; /* The number of allocated elements, which may be read atomically. */
    struct board_peer {
        struct estimates *estimates;
        uint64_t received_ms; /* The time on the clock of clock_boot_ms(). */
    } peers[CLUSTER_NODES_MAX];
};

void board_free(struct board *board);
void board_set_own(struct board *board, const struct estimates *own);
void board_get_own(struct board *board, struct estimates *ret);
/* board_receive() stores another node's message. It ignores a malformed one. */
void board_receive(struct board *board, struct loom_slice message, uint64_t now_ms);
/* board_copy() returns this node's estimates, followed by those of the other nodes unless `local`
 * is true. The caller frees the array with MEM_OTHER. It is NULL if memory is exhausted. */
struct estimates *board_copy(struct board *board, bool local, uint64_t now_ms, size_t *ret_n);

#endif
