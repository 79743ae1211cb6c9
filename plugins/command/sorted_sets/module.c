/* This file defines the type "zset" and the command tables that the plugin registers. */
#include "plugins/command/sorted_sets/sorted_set.h"

static const char *sorted_set_encoding(struct loom_call *call)
{
    struct collection set;
    return !sorted_set_open(&set, call, 0) && collection_is_packed(&set) ? "listpack" : "skiplist";
}

const struct loom_type sorted_sets_type = {
    COLLECTION_TYPE_FIELDS,
    .version = 1,
    .name = "zset",
    .encoding = sorted_set_encoding,
    .dump = sorted_set_dump,
    .restore = sorted_set_restore,
    .count_elements = collection_count_first,
};

static const struct loom_command *const tables[] = {
    sorted_set_member_commands,
    sorted_set_range_commands,
    sorted_set_pop_commands,
    sorted_set_combine_commands,
    geo_point_commands,
    geo_search_commands,
    NULL,
};
static const char *const table_groups[] = {NULL, NULL, NULL, NULL, "geo", "geo", NULL};
LOOM_STATIC_ASSERT(sizeof table_groups == sizeof tables, "each table needs a group");

const struct loom_command_ops sorted_sets_commands = {
    .struct_size = sizeof(struct loom_command_ops),
    .group = "sorted-set",
    .table_groups = table_groups,
    LOOM_COMMANDS(tables),
    .type = &sorted_sets_type,
};
