/* An upload sends the large values of a command through the log in chunks, ahead of the command.
 *
 * As a single entry, a value of 60 MB would be copied, checksummed, sent and synced in one step,
 * which would delay heartbeats and all other commands. The client's node therefore removes the
 * values from the request and sends them one chunk at a time. Each chunk is an ordinary request
 * that is executed, forwarded or sent again. When all chunks are staged (stage.h), the command
 * follows as a small entry, and that entry determines its position in the order. The chunks have no
 * visible effect before that, so a chunk is simply sent again if its leader is lost. Later commands
 * on the same connection wait meanwhile.
 *
 * Thread: The functions run on the submit queue's thread. */
#ifndef PLUGINS_INTERNAL_CLUSTER_FORWARDING_UPLOAD_H
#define PLUGINS_INTERNAL_CLUSTER_FORWARDING_UPLOAD_H

#include "plugins/internal/wal/state/node.h"

/* upload_is_large() returns true if values or a reply of this size are sent in chunks. Any thread
 * may call it. */
bool upload_is_large(const struct cluster *c, uint64_t bytes);
size_t upload_chunk_bytes(const struct cluster *c);

/* upload_begin() starts an upload for a request that is not yet counted as in flight. It returns
 * true if it has taken over the request. Otherwise the request is unchanged and must be submitted
 * whole. */
bool upload_begin(struct submit_queue *queue, const struct call *call, struct request *request,
                  uint32_t group);
/* upload_done() takes ownership of a finished chunk and submits the next chunk or the command. */
void upload_done(struct submit_queue *queue, struct request *chunk);
/* upload_cancel() takes any request that is not in flight, and returns the command with all its
 * values. If the request is a chunk, it is freed. Chunks that are already staged expire later. */
struct request *upload_cancel(struct request *request);
/* upload_forget() is called when a chunk is freed unfinished because its submit queue is closed. */
void upload_forget(struct request *chunk);

#endif
