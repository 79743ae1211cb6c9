/* This file implements the registry of value types (see types.h). */
#include "core/store/types.h"

#include <stdio.h>
#include <string.h>

#include "core/store/object.h"

#define TYPES_MAX (TYPES_NUMBERS - ENTRY_TYPE_PACKED - 1)

static const struct loom_type *types[TYPES_MAX], *by_number[TYPES_NUMBERS];
static char id_texts[TYPES_MAX][TYPES_ID_MAX + 1];
static struct loom_slice ids[TYPES_MAX];
static size_t n_types;

static bool has_valid_expiry(const struct loom_type *type)
{
    int n = (type->next_expiry_ms != NULL) + (type->count_expired != NULL) +
            (type->remove_expired != NULL) + (type->expiry_event != NULL);

    return n == 0 || (n == 4 && type->object_size != 0 && type->expiry_event_class != 0);
}

int types_register(const struct loom_type *type, const char *vendor)
{
    struct loom_slice name = slice_of(type->name, strlen(type->name));

    if (n_types == TYPES_MAX) return LOOM_E_LIMIT;
    if (name.len == 0 || name.len > TYPES_NAME_MAX || types_find(name) != NULL ||
        type->version > UINT8_MAX || !has_valid_expiry(type) ||
        (type->object_size != 0 && !(type->encode && type->decode && type->release)))
        return LOOM_E_INVALID;
    /* A type without packed values is numbered from the top, so that it renumbers no other type. */
    int step = type->never_packed ? -1 : 1;
    int number = step < 0 ? TYPES_NUMBERS - 1 : ENTRY_TYPE_PACKED;

    while (by_number[number] != NULL || number == ENTRY_TYPE_OBJECT) number += step;
    snprintf(id_texts[n_types], sizeof *id_texts, "%s@%s", type->name, vendor);
    ids[n_types] = strcmp(vendor, TYPES_OWN_VENDOR) == 0 ? name : slice_of_text(id_texts[n_types]);
    types[n_types++] = by_number[number] = type;
    return 0;
}

const struct loom_type *types_at(size_t i) { return i < n_types ? types[i] : NULL; }

const struct loom_type *types_find(struct loom_slice name)
{
    for (size_t i = 0; i < n_types; i++)
        if (slice_is(name, types[i]->name)) return types[i];
    return NULL;
}

struct loom_slice types_id(const struct loom_type *type)
{
    size_t i = 0;

    while (types[i] != type) i++;
    return ids[i];
}

const struct loom_type *types_find_id(struct loom_slice id)
{
    for (size_t i = 0; i < n_types; i++)
        if (slice_equal(id, ids[i])) return types[i];
    return NULL;
}

uint8_t types_kind(const struct loom_type *type)
{
    uint8_t number = ENTRY_TYPE_PACKED;

    if (type == NULL) return ENTRY_TYPE_STRING;
    while (number < TYPES_NUMBERS && by_number[number] != type) number++;
    ASSERT(number < TYPES_NUMBERS);
    return number;
}

const struct loom_type *value_type(loom_entry *e)
{
    uint8_t kind = entry_type(e);

    if (kind < ENTRY_TYPE_PACKED) return NULL;
    return kind == ENTRY_TYPE_OBJECT ? object_of(e)->type : by_number[entry_type_number(e)];
}

const char *value_type_name(loom_entry *e)
{
    const struct loom_type *type = value_type(e);

    return type != NULL ? type->name : "string";
}

int value_hash(struct partition *p, loom_entry *e, uint64_t seed, uint64_t *ret)
{
    const struct loom_type *type = value_type(e);
    struct value_view view;
    uint64_t cursor = 0;
    int rc;

    if (type != NULL) seed = hash_key(type->name, strlen(type->name), 0, seed);
    if (entry_type(e) == ENTRY_TYPE_OBJECT) {
        do object_hash_chunk(object_of(e), &cursor, &seed);
        while (cursor != 0);
        *ret = seed;
        return 0;
    }
    if ((rc = value_read(p, e, &view)) != 0) return rc;
    *ret = hash_key(view.at, view.bytes, 0, seed);
    value_release(&view);
    return 0;
}
