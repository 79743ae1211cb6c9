/* This file stores the estimates of all nodes (see board.h). */
#include "plugins/internal/advisor/board.h"

#include "core/base/mem.h"

void board_free(struct board *board)
{
    while (board->n_peers > 0) mem_free(MEM_OTHER, board->peers[--board->n_peers].estimates);
}

void board_set_own(struct board *board, const struct estimates *own)
{
    pthread_mutex_lock(&board->lock);
    board->own = *own;
    pthread_mutex_unlock(&board->lock);
}

void board_get_own(struct board *board, struct estimates *ret)
{
    pthread_mutex_lock(&board->lock);
    *ret = board->own;
    pthread_mutex_unlock(&board->lock);
}

static bool is_recent(const struct board_peer *peer, uint64_t now_ms)
{
    return peer->received_ms + BOARD_EXPIRY_MS > now_ms;
}

/* slot_of_node() returns the node's element, or else an expired or new one, or NULL. */
static struct board_peer *slot_of_node(struct board *board, const char *node, uint64_t now_ms)
{
    struct board_peer *end = board->peers + board->n_peers, *expired = NULL;

    for (struct board_peer *peer = board->peers; peer < end; peer++) {
        if (strcmp(peer->estimates->node, node) == 0) return peer;
        if (!is_recent(peer, now_ms)) expired = peer;
    }
    if (expired != NULL || board->n_peers == CLUSTER_NODES_MAX) return expired;
    if ((end->estimates = mem_alloc(MEM_OTHER, sizeof *end->estimates)) == NULL) return NULL;
    METRIC_ADD(board->n_peers, 1);
    return end;
}

void board_receive(struct board *board, struct loom_slice message, uint64_t now_ms)
{
    struct estimates received;

    if (!estimates_unpack(message, &received)) return;
    pthread_mutex_lock(&board->lock);
    struct board_peer *peer = slot_of_node(board, received.node, now_ms);

    if (peer != NULL) {
        *peer->estimates = received;
        peer->received_ms = now_ms;
    }
    pthread_mutex_unlock(&board->lock);
}

struct estimates *board_copy(struct board *board, bool local, uint64_t now_ms, size_t *ret_n)
{
    uint32_t n_peers = local ? 0 : LOAD_RELAXED(board->n_peers);
    struct estimates *all = mem_alloc(MEM_OTHER, (1 + n_peers) * sizeof *all);

    if (all == NULL) return NULL;
    pthread_mutex_lock(&board->lock);
    all[0] = board->own;
    *ret_n = 1;
    for (uint32_t i = 0; i < n_peers; i++)
        if (is_recent(&board->peers[i], now_ms)) all[(*ret_n)++] = *board->peers[i].estimates;
    pthread_mutex_unlock(&board->lock);
    return all;
}
