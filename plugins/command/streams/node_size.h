/* These functions compute the size that a chunk would have as a stream node of Valkey, which is a
 * listpack. Applications rely on how many entries `MAXLEN ~` keeps, and that depends on where the
 * nodes end. The chunk's own size is no substitute, because its format is more compact. */
#ifndef PLUGINS_COMMAND_STREAMS_NODE_SIZE_H
#define PLUGINS_COMMAND_STREAMS_NODE_SIZE_H

#include "plugins/command/streams/chunk.h"

/* node_size_of_head() returns the size of a node without entries that has these field names. */
uint64_t node_size_of_head(struct words words);
/* node_size_of_entry() takes the same arguments as chunk_write_entry(). */
uint64_t node_size_of_entry(struct stream_id chunk_id, struct stream_id id, struct words words,
                            bool own_names);
/* node_size_of_chunk() decodes the whole chunk. It cannot count deleted entries, as Valkey does. */
uint64_t node_size_of_chunk(const struct chunk *chunk);
/* node_is_full() returns true if Valkey would not add these words to a node of this size. */
bool node_is_full(uint64_t node_bytes, struct words words);

#endif
