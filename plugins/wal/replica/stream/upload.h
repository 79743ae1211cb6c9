/* upload.h - the values of a large command go ahead of it, in chunks.
 *
 * As one entry, a value of 60 MB would be copied, checked, sent and synced in one piece, with
 * heartbeats and all other commands behind it.  So the client's node takes the values out of the
 * request and sends them through the log one chunk at a time.  Each chunk is a request like any
 * other: proposed, forwarded or repeated.  When all are staged (stage.h) the command follows, small
 * now, and takes its place in the order.  Nothing has happened before that, so a chunk whose leader
 * was lost is simply sent again.  Later commands of the connection are held meanwhile.
 *
 * Thread: the submit queue's.
 */
#ifndef PLUGINS_WAL_REPLICA_STREAM_UPLOAD_H
#define PLUGINS_WAL_REPLICA_STREAM_UPLOAD_H

#include "plugins/wal/replica/state/node.h"

/* upload_is_large - do values or a reply of this size travel in chunks?  [any-thread] */
bool upload_is_large(const struct cluster *c, uint64_t bytes);
size_t upload_chunk_bytes(const struct cluster *c);

/* upload_begin - true: the request, not counted yet, is on its way.  false: it is as it was, and
 * goes in one piece. */
bool upload_begin(struct submit_queue *queue, const struct call *call, struct request *request,
                  uint32_t group);
/* upload_done - one of its chunks is done, and not the caller's any more. */
void upload_done(struct submit_queue *queue, struct request *chunk);
/* upload_forget - one is freed without having been done: its submit queue is closed. */
void upload_forget(struct request *chunk);

#endif
