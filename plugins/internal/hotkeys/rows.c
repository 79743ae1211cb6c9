/* This file encodes, filters, combines and sorts the rows of several nodes (see rows.h). */
#include "plugins/internal/hotkeys/rows.h"

#include "core/server/service.h"
#include "core/store/store.h"
#include "plugins/common/array_sort.h"
#include "plugins/internal/acl/permissions.h"
#include "plugins/internal/sources/api.h"

#define VALUE_MAX 1e18 /* The sum over all nodes stays far from the limit of a double. */

void row_pack(struct text *answer, const struct top_row *row)
{
    const struct sources_api *api = service_find(SERVICE_SOURCES);

    /* The names in the state database of sources contain the keys of other databases. */
    if (row->list != LIST_TOTAL && api != NULL && api->is_reserved(row->name.db)) return;
    char *at = text_extend(answer, 14 + row->name.start.len + row->type.len + sizeof row->values);

    if (at == NULL) return;
    struct pack p = pack_into(at, (size_t)(answer->at + answer->used - at));

    pack_u8(&p, (uint8_t)row->list);
    pack_u8(&p, row->name.db);
    pack_u16(&p, (uint16_t)row->name.start.len);
    pack_bytes(&p, row->name.start.data, row->name.start.len);
    pack_u64(&p, row->name.long_id);
    pack_u8(&p, (uint8_t)row->type.len);
    pack_bytes(&p, row->type.data, row->type.len);
    pack_u8(&p, ROW_VALUES);
    pack_bytes(&p, row->values, sizeof row->values);
}

static void row_unpack(struct unpack *u, struct top_row *ret)
{
    *ret = (struct top_row){.list = unpack_u8(u)};
    ret->name.db = unpack_u8(u);
    ret->name.start = unpack_slice(u, unpack_u16(u));
    ret->name.long_id = unpack_u64(u);
    ret->type = unpack_slice(u, unpack_u8(u));
    for (uint32_t i = 0, n = unpack_u8(u); i < n; i++) {
        double value;

        unpack_bytes(u, &value, sizeof value);
        if (i >= ROW_VALUES) continue;
        u->bad |= !(value >= 0 && value <= VALUE_MAX);
        ret->values[i] = value;
    }
    u->bad |= ret->name.db >= STORE_DBS;
}

bool rows_unpack(struct text *rows, struct unpack *u)
{
    size_t before = rows->used;

    while (!u->bad && unpack_left(u) > 0) {
        struct top_row row;

        row_unpack(u, &row);
        text_add_bytes(rows, &row, sizeof row);
    }
    if (u->bad) rows->used = before;
    return !u->bad;
}

void rows_keep_readable(struct text *rows, const struct permissions *permissions)
{
    struct top_row *all = rows_at(rows);
    size_t n = 0;

    if (permissions == NULL) return;
    for (size_t i = 0; i < rows_count(rows); i++) {
        const struct short_name *name = &all[i].name;
        bool is_prefix = all[i].list == LIST_PREFIXES || name->long_id != 0;

        if (all[i].list == LIST_TOTAL ||
            permissions_allow_reading(permissions, name->db, name->start, is_prefix))
            all[n++] = all[i];
    }
    rows->used = n * sizeof *all;
}

static int compare_row_names(const void *a, const void *b)
{
    const struct top_row *x = a, *y = b;
    struct loom_slice s = x->name.start, t = y->name.start;

    if (x->list != y->list) return x->list < y->list ? -1 : 1;
    int order = memcmp(s.data, t.data, s.len < t.len ? s.len : t.len);

    if (order != 0) return order;
    if (s.len != t.len) return s.len < t.len ? -1 : 1;
    if (x->name.db != y->name.db) return x->name.db - y->name.db;
    return (x->name.long_id > y->name.long_id) - (x->name.long_id < y->name.long_id);
}

void rows_combine(struct text *rows)
{
    struct top_row *all = rows_at(rows);
    size_t n = 0;

    if (rows_count(rows) == 0) return;
    array_sort(all, rows_count(rows), sizeof *all, compare_row_names);
    for (size_t i = 0; i < rows_count(rows); i++) {
        if (n == 0 || compare_row_names(&all[n - 1], &all[i]) != 0) all[n++] = all[i];
        else if (all[i].list != LIST_BIG_KEYS)
            for (uint32_t k = 0; k < ROW_VALUES; k++) all[n - 1].values[k] += all[i].values[k];
    }
    rows->used = n * sizeof *all;
}

static int compare_row_ranks(const void *a, const void *b)
{
    const struct top_row *x = a, *y = b;

    return x->rank != y->rank ? (x->rank < y->rank ? 1 : -1) : compare_row_names(a, b);
}

struct top_row *rows_rank(struct text *rows, enum row_list list,
                          double (*rank)(const struct top_row *row), size_t *ret_n)
{
    struct top_row *all = rows_at(rows), *first = NULL;
    size_t n = 0;

    *ret_n = 0;
    for (size_t i = 0; i < rows_count(rows); i++) {
        if (all[i].list != list) continue;
        if (n++ == 0) first = &all[i];
        all[i].rank = rank(&all[i]);
        *ret_n += all[i].rank > 0;
    }
    array_sort(first, n, sizeof *first, compare_row_ranks);
    return first;
}
