/* This header defines the frame header of a link (link.h). Only link.c and link_in.c use it. */
#ifndef PLUGINS_INTERNAL_CLUSTER_TRANSPORT_LINK_FRAME_H
#define PLUGINS_INTERNAL_CLUSTER_TRANSPORT_LINK_FRAME_H

#include "plugins/internal/cluster/transport/link.h"

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__,
               "frame headers are copied without byte swapping");

enum { LINK_MORE = 1, LINK_COMPRESSED = 2, LINK_FIRST = 4, LINK_FLAGS = 7 };

struct link_header {
    uint32_t bytes, crc; /* Length and CRC-32C of the body, which starts at `kind`. */
    uint8_t kind, flags;
    uint16_t channel;
};
_Static_assert(sizeof(struct link_header) == LINK_HEADER_BYTES,
               "the frame header must have no padding");

#define LINK_BODY_OFFSET 8u /* Offset of the body in a frame. */
#define LINK_BODY_MIN (LINK_HEADER_BYTES - LINK_BODY_OFFSET)
#define LINK_BODY_MAX (LINK_FRAME_MAX - LINK_BODY_OFFSET)

#endif
