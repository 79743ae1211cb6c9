/* id.h - the id of a stream's entry: milliseconds and a sequence number, "1700000000000-0". */
#ifndef PLUGINS_COMMAND_STREAMS_ID_H
#define PLUGINS_COMMAND_STREAMS_ID_H

#include "plugins/common/collection/argument.h"

struct stream_id {
    uint64_t ms, seq;
};
#define ID_ZERO ((struct stream_id){0, 0})
#define ID_MAX ((struct stream_id){UINT64_MAX, UINT64_MAX})
#define ID_TEXT_BYTES 41
#define ID_RAW_BYTES 16

static inline int stream_id_compare(struct stream_id a, struct stream_id b)
{
    return a.ms != b.ms ? (a.ms > b.ms) - (a.ms < b.ms) : (a.seq > b.seq) - (a.seq < b.seq);
}
static inline bool stream_id_is_zero(struct stream_id id) { return !id.ms && !id.seq; }
/* stream_id_increment, stream_id_decrement - false: there is none, and it has wrapped around. */
static inline bool stream_id_increment(struct stream_id *id) { return ++id->seq || ++id->ms; }
static inline bool stream_id_decrement(struct stream_id *id) { return id->seq-- || id->ms--; }

/* stream_id_to_raw - big-endian, which sorts as ids do. */
struct loom_span stream_id_to_raw(char at[ID_RAW_BYTES], struct stream_id id);
struct stream_id stream_id_from_raw(struct loom_span raw); /* 0-0 if it has another length */
struct loom_span stream_id_to_text(char at[ID_TEXT_BYTES], struct stream_id id);
void stream_id_reply(struct loom_call *call, struct stream_id id);

/* stream_id_parse - "5-3", or "5" with missing_seq. */
bool stream_id_parse(struct loom_span text, uint64_t missing_seq, struct stream_id *ret);

/* These read an argument; 0, or LOOM_E_INVALID after an error reply. */
int stream_id_error(struct loom_call *call);
int stream_id_argument(struct loom_call *call, uint32_t arg, struct stream_id *ret);
/* stream_id_argument_loose - also "-" and "+". */
int stream_id_argument_loose(struct loom_call *call, uint32_t arg, uint64_t missing_seq,
                             struct stream_id *ret);
/* stream_id_argument_range - two loose ones, perhaps excluded by "("; the results are included.
 * end_arg 0: no end is given. */
int stream_id_argument_range(struct loom_call *call, uint32_t start_arg, uint32_t end_arg,
                             struct stream_id *ret_start, struct stream_id *ret_end);

#endif
