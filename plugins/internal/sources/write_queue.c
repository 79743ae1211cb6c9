/* This file keeps the queues of write-through clients (see write_queue.h). */
#include "plugins/internal/sources/write_queue.h"

#include "core/base/mem.h"
#include "core/server/conn_requests.h"

/* Keys with the same hash share a queue, which only delays them. */
struct write_queue {
    struct index_node node;
    TAILQ_HEAD(writer_queue, queued_writer) writers;
    uint64_t advanced_ms;
};

static pthread_mutex_t queues_lock = PTHREAD_MUTEX_INITIALIZER;
static struct index write_queues;

static struct write_queue *write_queue_get(uint64_t hash)
{
    struct index_node *node = index_chain(&write_queues, hash);
    struct write_queue *queue;

    while (node != NULL && node->hash != hash) node = node->next;
    if (node != NULL) return (struct write_queue *)node;
    if ((queue = mem_alloc(MEM_CONN, sizeof *queue)) == NULL) return NULL;
    *queue = (struct write_queue){.node.hash = hash, .advanced_ms = clock_boot_ms()};
    TAILQ_INIT(&queue->writers);
    if (index_add(&write_queues, &queue->node) == 0) return queue;
    mem_free(MEM_CONN, queue);
    return NULL;
}

static void remove_writer(struct queued_writer *writer)
{
    struct write_queue *queue = writer->queue;

    if (writer == TAILQ_FIRST(&queue->writers)) queue->advanced_ms = clock_boot_ms();
    TAILQ_REMOVE(&queue->writers, writer, link);
    writer->queue = NULL;
    if (!TAILQ_EMPTY(&queue->writers)) {
        requests_wake(sources.server);
        return;
    }
    index_remove(&write_queues, &queue->node);
    mem_free(MEM_CONN, queue);
}

bool write_queue_admits(struct queued_writer *writer, struct loom_slice key, uint64_t stalled_ms)
{
    pthread_mutex_lock(&queues_lock);
    if (!writer->has_joined && (writer->queue = write_queue_get(sources_hash(key))) != NULL)
        TAILQ_INSERT_TAIL(&writer->queue->writers, writer, link);
    writer->has_joined = true;
    struct write_queue *queue = writer->queue;

    /* Another filter may have refused the first writer's command, which this plugin cannot see. */
    if (queue != NULL && writer != TAILQ_FIRST(&queue->writers) &&
        clock_boot_ms() > queue->advanced_ms + stalled_ms)
        remove_writer(TAILQ_FIRST(&queue->writers));
    bool is_first = queue == NULL || writer == TAILQ_FIRST(&queue->writers);

    pthread_mutex_unlock(&queues_lock);
    return is_first;
}

void write_queue_leave(struct queued_writer *writer)
{
    if (!writer->has_joined) return;
    pthread_mutex_lock(&queues_lock);
    if (writer->queue != NULL) remove_writer(writer);
    pthread_mutex_unlock(&queues_lock);
}
