/* The ID of a stream entry consists of a time in milliseconds and a sequence number, as in
 * "1700000000000-0". */
#ifndef PLUGINS_COMMAND_STREAMS_ID_H
#define PLUGINS_COMMAND_STREAMS_ID_H

#include "plugins/command/common/argument.h"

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
/* stream_id_increment() and stream_id_decrement() change *id to the next or previous ID. They
 * return false if it has wrapped around. */
static inline bool stream_id_increment(struct stream_id *id) { return ++id->seq || ++id->ms; }
static inline bool stream_id_decrement(struct stream_id *id) { return id->seq-- || id->ms--; }

/* stream_id_to_raw() encodes an ID as 16 big-endian bytes, which sort in the same order as IDs. */
struct loom_slice stream_id_to_raw(char at[ID_RAW_BYTES], struct stream_id id);
/* stream_id_from_raw() returns 0-0 if raw is not ID_RAW_BYTES long. */
struct stream_id stream_id_from_raw(struct loom_slice raw);
struct loom_slice stream_id_to_text(char at[ID_TEXT_BYTES], struct stream_id id);
void stream_id_reply(struct loom_call *call, struct stream_id id);

/* stream_id_parse() parses an ID such as "5-3". For an ID without a sequence number, such as "5",
 * it uses missing_seq. */
bool stream_id_parse(struct loom_slice text, uint64_t missing_seq, struct stream_id *ret);

/* The functions below parse command arguments. They return 0, or LOOM_E_INVALID after an error
 * reply. stream_id_error() only sends the reply for an invalid ID. */
int stream_id_error(struct loom_call *call);
int stream_id_argument(struct loom_call *call, uint32_t arg, struct stream_id *ret);
/* stream_id_argument_loose() also accepts "-" for the smallest ID and "+" for the largest. */
int stream_id_argument_loose(struct loom_call *call, uint32_t arg, uint64_t missing_seq,
                             struct stream_id *ret);
/* stream_id_argument_range() parses the two bounds of a range. A bound may be "-", "+" or an ID,
 * and "(" before an ID excludes that ID. The resulting bounds are always inclusive. If end_arg is
 * 0, the range ends at ID_MAX. */
int stream_id_argument_range(struct loom_call *call, uint32_t start_arg, uint32_t end_arg,
                             struct stream_id *ret_start, struct stream_id *ret_end);

#endif
