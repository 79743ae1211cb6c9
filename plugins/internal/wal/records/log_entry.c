/* This file writes and parses the payload of a log entry (see log_entry.h). */
#include "plugins/internal/wal/records/log_entry.h"

#include "core/command/command_api.h"
#include "core/store/types.h"
#include "plugins/common/pack.h"

#define TIMESTAMP_OFFSET 1u
#define HEAD_BYTES 10u

/* set_type_epochs() gives the recorder the active epoch of each type. */
static void set_type_epochs(struct effects *fx, const struct epochs *epochs)
{
    const struct loom_type *type;

    fx->undescribed_kinds = 0;
    for (size_t i = 0; (type = types_at(i)) != NULL; i++) {
        uint8_t set = command_api_set_of_type(type), kind = types_kind(type);

        fx->epochs[kind] = epochs->of[set];
        if (set != EPOCH_OWN_SET) fx->third_party_kinds |= 1u << kind;
        if (type->apply_edit_epoch > epochs->of[set]) fx->undescribed_kinds |= 1u << kind;
    }
}

void log_entry_begin(struct effects *fx, const struct epochs *epochs)
{
    static const char head[HEAD_BYTES] = {LOG_ENTRY_VERSION};

    effects_append(fx, slice_of(head, sizeof head));
    if (epoch_set_at(EPOCH_OWN_SET + 1) != NULL) set_type_epochs(fx, epochs);
}

void log_entry_finish(struct effects *fx, uint64_t timestamp_ms, uint8_t flags)
{
    char tail[LOG_ENTRY_TAIL_BYTES];

    le_put(tail, fx->notes.bytes, LOG_ENTRY_TAIL_BYTES);
    effects_append(fx, slice_of(fx->notes.at, fx->notes.bytes));
    effects_append(fx, slice_of(tail, LOG_ENTRY_TAIL_BYTES));
    if (!fx->has_failed) le_put(le_put(fx->redo.at + TIMESTAMP_OFFSET, timestamp_ms, 8), flags, 1);
}

/* There are eight stepes for each doubling, from 128 KiB to 7.5 GiB. */
static uint64_t growth_step_bytes(uint32_t step)
{
    return (UINT64_C(8) + step % 8) << (14 + step / 8);
}

uint8_t log_entry_growth_flags(uint64_t bytes)
{
    uint32_t step = 0;

    while (step < UINT8_MAX >> 1 && growth_step_bytes(step) < bytes) step++;
    return (uint8_t)(step << 1);
}

uint64_t log_entry_growth_bytes(struct loom_slice payload)
{
    uint32_t step = payload.len >= HEAD_BYTES ? (uint8_t)payload.data[HEAD_BYTES - 1] >> 1 : 0;

    return step != 0 ? growth_step_bytes(step) : 0;
}

int log_entry_parse(struct loom_slice payload, struct log_entry *ret, struct error *error)
{
    struct unpack u = unpack_of(payload);
    uint8_t version = unpack_u8(&u);

    if (!u.bad && version != LOG_ENTRY_VERSION)
        return error_set(error, LOOM_E_CORRUPT,
                         "unsupported version: a log entry has format version %u, but this "
                         "release reads version %u. Use the release that wrote it",
                         version, LOG_ENTRY_VERSION);
    *ret = (struct log_entry){.timestamp_ms = unpack_u64(&u)};
    ret->flags = unpack_u8(&u);
    ret->records = slice_of(u.at, unpack_left(&u));
    if (u.bad || !log_entry_cut_notes(&ret->records))
        return error_set(error, LOOM_E_CORRUPT,
                         "corrupt log entry of %zu bytes: the header is truncated", payload.len);
    ret->notes = slice_of(u.at + ret->records.len,
                          unpack_left(&u) - LOG_ENTRY_TAIL_BYTES - ret->records.len);
    return 0;
}
