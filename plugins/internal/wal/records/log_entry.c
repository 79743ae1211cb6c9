/* This file writes and parses the payload of a log entry (see log_entry.h). */
#include "plugins/internal/wal/records/log_entry.h"

#include <string.h>

#include "core/command/command_api.h"
#include "core/store/types.h"

#define TIMESTAMP_OFFSET 1u
#define HEAD_BYTES 11u

static uint32_t undescribed_kinds(const struct epochs *epochs)
{
    const struct loom_type *type;
    uint32_t kinds = 0;

    for (size_t i = 0; (type = types_at(i)) != NULL; i++)
        if (LOOM_HAS(type, apply_edit_epoch) &&
            type->apply_edit_epoch > epochs->of[command_api_set_of_type(type)])
            kinds |= 1u << types_kind(type);
    return kinds;
}

void log_entry_begin(struct effects *fx, const struct epochs *epochs)
{
    char head[HEAD_BYTES + EPOCH_SETS_MAX * (EPOCH_NAME_BYTES + 2)];
    struct pack p = pack_into(head, sizeof head);

    pack_u8(&p, LOG_ENTRY_VERSION);
    pack_u64(&p, 0);
    pack_u16(&p, 0);
    for (uint32_t i = EPOCH_OWN_SET + 1; epoch_set_at(i) != NULL; i++) {
        if (epochs->of[i] == 0) continue;
        head[HEAD_BYTES - 1]++;
        pack_text(&p, epoch_set_at(i)->name);
        pack_u8(&p, epochs->of[i]);
    }
    effects_append(fx, packed(&p));
    if (epoch_set_at(EPOCH_OWN_SET + 1) != NULL) fx->undescribed_kinds = undescribed_kinds(epochs);
}

void log_entry_finish(struct effects *fx, uint64_t timestamp_ms, uint8_t flags)
{
    char tail[LOG_ENTRY_TAIL_BYTES];

    le_put(tail, fx->notes.bytes, LOG_ENTRY_TAIL_BYTES);
    effects_append(fx, slice_of(fx->notes.at, fx->notes.bytes));
    effects_append(fx, slice_of(tail, LOG_ENTRY_TAIL_BYTES));
    if (!fx->has_failed) le_put(le_put(fx->redo.at + TIMESTAMP_OFFSET, timestamp_ms, 8), flags, 1);
}

static int parse_epoch(struct unpack *u, struct epochs *epochs, struct error *error)
{
    struct slice name = unpack_slice(u, unpack_u8(u));
    uint8_t epoch = unpack_u8(u);

    if (u->bad) return 0;
    int i = epoch_set_find(name);
    const struct epoch_set *set = i >= 0 ? epoch_set_at((uint32_t)i) : NULL;

    if (set == NULL || epoch < set->oldest || epoch > set->newest)
        return error_set(
            error, LOOM_E_CORRUPT,
            "cannot apply a log entry: it needs epoch %u of the command plugin %.*s, which %s. "
            "Add a build that supports this epoch to [plugins] commands",
            epoch, (int)(name.bytes < 48 ? name.bytes : 48), name.at,
            set == NULL ? "is not loaded" : "is loaded in a version without that epoch");
    epochs->of[i] = epoch;
    return 0;
}

static int refuse_version(uint8_t version, struct error *error)
{
    if (version > 0 && version < LOG_ENTRY_VERSION)
        return error_set(
            error, LOOM_E_CORRUPT,
            "unsupported log entry version %u: it holds commands, which this build does "
            "not replay. Follow the procedure in docs/guides/upgrading.md",
            version);
    return error_set(error, LOOM_E_CORRUPT,
                     "unsupported log entry version %u: this build supports %u. The data directory "
                     "may have been written by a newer LoomCache",
                     version, LOG_ENTRY_VERSION);
}

int log_entry_parse(struct slice payload, struct log_entry *ret, struct error *error)
{
    struct unpack u = unpack_of(payload);
    uint8_t version = unpack_u8(&u);
    int rc = 0;

    if (!u.bad && version != LOG_ENTRY_VERSION) return refuse_version(version, error);
    *ret = (struct log_entry){.timestamp_ms = unpack_u64(&u), .epochs = {{EPOCH_OWN}}};
    ret->flags = unpack_u8(&u);
    for (uint8_t n = unpack_u8(&u); rc == 0 && n > 0; n--)
        rc = parse_epoch(&u, &ret->epochs, error);
    if (rc != 0) return rc;
    ret->records = slice_of(u.at, unpack_left(&u));
    if (u.bad || !log_entry_cut_notes(&ret->records))
        return error_set(error, LOOM_E_CORRUPT,
                         "corrupt log entry of %zu bytes: the header is truncated", payload.bytes);
    ret->notes = slice_of(u.at + ret->records.bytes,
                          unpack_left(&u) - LOG_ENTRY_TAIL_BYTES - ret->records.bytes);
    return 0;
}
