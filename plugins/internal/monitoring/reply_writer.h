/* A reply_writer appends the output of a plugin to a reply, which records any failure. */
#ifndef PLUGINS_INTERNAL_MONITORING_REPLY_WRITER_H
#define PLUGINS_INTERNAL_MONITORING_REPLY_WRITER_H

#include "core/protocol/reply.h"

struct reply_writer {
    struct loom_writer writer; /* This member must be first: reply_writer_write() casts it. */
    struct reply *reply;
};

static inline void reply_writer_write(struct loom_writer *writer, const void *data, size_t len)
{
    if (len > 0) reply_raw(((struct reply_writer *)writer)->reply, data, len);
}

static inline struct reply_writer reply_writer_of(struct reply *reply)
{
    return (struct reply_writer){{sizeof(struct loom_writer), reply_writer_write}, reply};
}

#endif
