/* buffer.h - bytes that grow at their end.  The first failure stays: append on, and look once. */
#ifndef CORE_CTL_BUFFER_H
#define CORE_CTL_BUFFER_H

#include "core/base/bytes.h"

struct ctl_buffer { /* all zero: empty */
    char *at;       /* the owner's, for free() */
    size_t bytes, room;
    bool failed; /* out of memory */
};

/* ctl_buffer_extend - so many more bytes, not yet written; NULL: failed.  Its bytes may move. */
char *ctl_buffer_extend(struct ctl_buffer *buffer, size_t bytes);
void ctl_buffer_append(struct ctl_buffer *buffer, struct slice more);
/* ctl_buffer_command - one command in RESP. */
void ctl_buffer_command(struct ctl_buffer *buffer, size_t n_words, const struct slice *words);

static inline struct slice ctl_buffer_slice(const struct ctl_buffer *buffer)
{
    return slice_of(buffer->at != NULL ? buffer->at : "", buffer->bytes);
}

#endif
