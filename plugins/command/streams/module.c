/* This file defines the type "stream" and the command tables that the plugin registers. */
#include "plugins/command/streams/stream.h"

const struct loom_type streams_type = {
    COLLECTION_TYPE_FIELDS,    .version = 1,
    .name = "stream",          .dump = stream_dump,
    .restore = stream_restore, .count_elements = stream_count_elements,
};

static const struct loom_command *const tables[] = {
    stream_entry_commands,
    stream_read_commands,
    stream_group_commands,
    stream_pending_commands,
    stream_info_commands,
    stream_delete_commands,
    NULL,
};

const struct loom_command_ops streams_commands = {
    .struct_size = sizeof(struct loom_command_ops),
    .group = "stream",
    LOOM_COMMANDS(tables),
    .type = &streams_type,
};
