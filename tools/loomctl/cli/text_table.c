/* This file prints tables. It finds the column widths by rendering every cell once before it
 * prints. */
#include "tools/loomctl/cli/text_table.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/client/link.h"

#define CELL_BYTES 256 /* Longer cells are truncated, except in JSON. */

/* --- cells ------------------------------------------------------------------------------------ */

static struct loom_slice cell_text(const redisReply *reply)
{
    bool is_text =
        reply != NULL && (reply->type == REDIS_REPLY_STRING || reply->type == REDIS_REPLY_STATUS);

    return is_text ? slice_of(reply->str, (size_t)reply->len) : slice_of("", 0);
}

struct text_table_cell text_table_cell_of(const redisReply *reply)
{
    struct text_table_cell cell = {.text = cell_text(reply)};

    if (reply != NULL && reply->type == REDIS_REPLY_INTEGER) cell.number = reply->integer;
    if (reply != NULL && reply->type == REDIS_REPLY_ARRAY) cell.list = reply;
    return cell;
}

int text_table_add(struct text_table *table, const struct text_table_cell *row, struct error *error)
{
    ASSERT(table->n_columns <= TEXT_TABLE_COLUMNS_MAX);
    text_add_bytes(&table->cells, row, table->n_columns * sizeof *row);
    table->n_rows++;
    if (!table->cells.failed) return 0;
    return error_set(error, LOOM_E_NOMEM, "cannot build a table of %zu rows: out of memory",
                     table->n_rows);
}

static const struct text_table_cell *cell_at(const struct text_table *table, size_t row,
                                             size_t column)
{
    return (const struct text_table_cell *)(void *)table->cells.at + row * table->n_columns +
           column;
}

int text_table_add_map(struct text_table *table, const redisReply *map, struct error *error)
{
    struct text_table_cell row[TEXT_TABLE_COLUMNS_MAX];

    for (size_t i = 0; i < table->n_columns; i++) {
        const struct text_table_column *column = &table->columns[i];

        row[i] =
            text_table_cell_of(link_field(map, column->field ? column->field : column->name, 0));
    }
    return text_table_add(table, row, error);
}

/* --- JSON ------------------------------------------------------------------------------------- */

static json_t *json_list(const redisReply *list, bool pairs)
{
    json_t *all = pairs ? json_object() : json_array();

    for (size_t i = pairs; list != NULL && i < list->elements; i += 1 + pairs) {
        const redisReply *item = list->element[i];
        json_t *value = item->type == REDIS_REPLY_INTEGER ? json_integer(item->integer)
                                                          : json_of_text(cell_text(item));

        if (pairs) json_put_named(&all, cell_text(list->element[i - 1]), value);
        else json_push(&all, value);
    }
    return all;
}

static json_t *json_cell(const struct text_table_cell *cell, enum column_type form)
{
    switch (form) {
    case COLUMN_TEXT: return json_of_text(cell->text);
    case COLUMN_KEY: return json_of_bytes(cell->text);
    case COLUMN_WORDS: return json_list(cell->list, false);
    case COLUMN_PAIRS: return json_list(cell->list, true);
    default: return json_integer(cell->number);
    }
}

static void print_json_rows(const struct text_table *table)
{
    for (size_t row = 0; row < table->n_rows; row++) {
        json_t *object = json_object();

        for (size_t i = 0; i < table->n_columns; i++)
            json_put(&object, table->columns[i].name,
                     json_cell(cell_at(table, row, i), table->columns[i].form));
        print_json(object);
    }
}

/* --- the table -------------------------------------------------------------------------------- */

static const char *plain_list(char *at, const redisReply *list, bool pairs)
{
    size_t used = 0, n = list == NULL ? 0 : list->elements;

    at[0] = '\0';
    for (size_t i = 0; i < n && used + 8 < CELL_BYTES; i++) {
        const redisReply *item = list->element[i];
        if (i > 0)
            used += (size_t)snprintf(at + used, CELL_BYTES - used, "%c",
                                     pairs && i % 2 == 1 ? '=' : ' ');
        if (item->type == REDIS_REPLY_INTEGER)
            used += (size_t)snprintf(at + used, CELL_BYTES - used, "%lld", item->integer);
        else used += strlen(print_plain(at + used, CELL_BYTES - used, cell_text(item)));
        if (used >= CELL_BYTES) used = CELL_BYTES - 1;
    }
    return at;
}

/* plain_cell() renders a cell into at, and returns at. */
static const char *plain_cell(char *at, const struct text_table_cell *cell, enum column_type form)
{
    switch (form) {
    case COLUMN_KEY:
    case COLUMN_TEXT: return print_plain(at, CELL_BYTES, cell->text);
    case COLUMN_WORDS: return plain_list(at, cell->list, false);
    case COLUMN_PAIRS: return plain_list(at, cell->list, true);
    case COLUMN_BYTES: return strcpy(at, print_bytes((uint64_t)cell->number).text);
    case COLUMN_TIME: return strcpy(at, print_time((uint64_t)cell->number * 1000).text);
    default: snprintf(at, CELL_BYTES, "%" PRId64, cell->number); return at;
    }
}

static bool is_right(enum column_type form)
{
    return form == COLUMN_NUMBER || form == COLUMN_BYTES;
}

static void print_cell(const struct text_table *table, size_t column, const char *text,
                       size_t width)
{
    bool last = column + 1 == table->n_columns, right = is_right(table->columns[column].form);

    if (column > 0) fputs("  ", stdout);
    printf("%*s", last && !right ? 0 : right ? (int)width : -(int)width, text);
}

static void print_table(const struct text_table *table)
{
    size_t widths[TEXT_TABLE_COLUMNS_MAX];
    char text[CELL_BYTES];

    for (size_t i = 0; i < table->n_columns; i++) {
        const struct text_table_column *column = &table->columns[i];
        widths[i] = strlen(column->name);
        for (size_t row = 0; row < table->n_rows; row++) {
            size_t n = strlen(plain_cell(text, cell_at(table, row, i), column->form));
            if (n > widths[i]) widths[i] = n;
        }
    }
    for (size_t i = 0; i < table->n_columns; i++) {
        size_t n = 0;
        for (const char *c = table->columns[i].name; *c != '\0'; c++)
            text[n++] = (char)toupper((unsigned char)*c);
        text[n] = '\0';
        print_cell(table, i, text, widths[i]);
    }
    putchar('\n');
    for (size_t row = 0; row < table->n_rows; row++) {
        for (size_t i = 0; i < table->n_columns; i++)
            print_cell(table, i, plain_cell(text, cell_at(table, row, i), table->columns[i].form),
                       widths[i]);
        putchar('\n');
    }
}

int text_table_end(struct text_table *table, int rc, bool json)
{
    if (rc == 0 && json) print_json_rows(table);
    else if (rc == 0) print_table(table);
    text_free(&table->cells);
    return rc;
}
