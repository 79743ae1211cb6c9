/* This file encodes and decodes the snapshot transfer messages (install_private.h). */
#include "core/base/crc32c.h"
#include "plugins/internal/cluster/snapshot/install_private.h"

#define FORMAT 3
#define FIELD(name, bytes) {offsetof(struct install_offer, name), bytes}

static const struct pack_field offer_layout[] = {
    FIELD(file.group, 2),      FIELD(term, 8),
    FIELD(last_index, 8),      FIELD(last_term, 8),
    FIELD(config_index, 8),    FIELD(stamp_ms, 8),
    FIELD(file.sequence, 8),   FIELD(file.node_uuid, 16),
    FIELD(file.n_records, 8),  FIELD(file.raw_bytes, 8),
    FIELD(file.file_bytes, 8), FIELD(file.crc, 4),
    FIELD(config.len, 4),      {0}};

static bool send_frame(struct peer *peer, const char *head, const char *end, struct loom_slice rest)
{
    const struct loom_slice parts[2] = {slice_of(head, (size_t)(end - head)), rest};

    return peer_send(peer, LINK_SNAPSHOT, LINK_CHANNEL_BULK, parts, rest.len > 0 ? 2 : 1);
}

bool install_send_control(struct peer *peer, enum install_kind kind, uint64_t transfer,
                          uint64_t value)
{
    char head[INSTALL_HEADER_MAX], *at = le_put(le_put(head, kind, 1), transfer, 8);

    if (kind == INSTALL_RESUME || kind == INSTALL_ACK) at = le_put(at, value, 8);
    if (kind == INSTALL_REFUSE) at = le_put(at, value, 1);
    return send_frame(peer, head, at, (struct loom_slice){0});
}

bool install_send_begin(struct peer *peer, uint64_t transfer, const struct install_offer *offer)
{
    char head[INSTALL_HEADER_MAX];
    struct pack p = pack_into(head, sizeof head);

    pack_u8(&p, INSTALL_BEGIN);
    pack_u64(&p, transfer);
    pack_u8(&p, FORMAT);
    pack_fields(&p, offer_layout, offer);
    split_history_pack(&p, offer->splits.depth, offer->splits.points);
    return send_frame(peer, head, p.at, offer->config);
}

bool install_send_chunk(struct peer *peer, uint64_t transfer, uint64_t offset,
                        struct loom_slice bytes)
{
    char head[INSTALL_HEADER_MAX], *at = le_put(le_put(head, INSTALL_CHUNK, 1), transfer, 8);

    at = le_put(le_put(at, offset, 8), crc32c(0, bytes.data, bytes.len), 4);
    return send_frame(peer, head, at, bytes);
}

int install_frame_parse(struct loom_slice payload, struct install_frame *ret, struct error *error)
{
    struct unpack u = unpack_of(payload);
    struct install_offer *offer = &ret->offer;

    *ret = (struct install_frame){.kind = (enum install_kind)unpack_u8(&u)};
    ret->transfer = unpack_u64(&u);
    switch (ret->kind) {
    /* Reject impossible values here. The rest is verified against the received file. */
    case INSTALL_BEGIN:
        if (unpack_u8(&u) != FORMAT) u.bad = true;
        unpack_fields(&u, offer_layout, offer);
        split_history_unpack(&u, &offer->splits);
        offer->config = unpack_slice(&u, offer->config.len);
        u.bad |= offer->config.len > INSTALL_CONFIG_MAX || offer->file.file_bytes == 0 ||
                 offer->file.file_bytes > INT64_MAX;
        break;
    case INSTALL_CHUNK:
        ret->offset = unpack_u64(&u);
        ret->crc = unpack_u32(&u);
        ret->bytes = unpack_slice(&u, unpack_left(&u));
        u.bad |= ret->bytes.len == 0 || ret->bytes.len > INSTALL_CHUNK_BYTES;
        break;
    case INSTALL_RESUME:
    case INSTALL_ACK: ret->offset = unpack_u64(&u); break;
    case INSTALL_REFUSE: ret->why = (enum install_refusal)unpack_u8(&u); break;
    case INSTALL_END:
    case INSTALL_VERIFIED:
    case INSTALL_INSTALLED: break;
    default: u.bad = true;
    }
    if (!u.bad && unpack_left(&u) == 0) return 0;
    return error_set(error, LOOM_E_INVALID,
                     "invalid snapshot transfer message (kind %u, %zu bytes)", (unsigned)ret->kind,
                     payload.len);
}
