/* subcommand.h - what XGROUP and XINFO share.  command: their name, in upper case. */
#ifndef MODULES_STREAMS_SUBCOMMAND_H
#define MODULES_STREAMS_SUBCOMMAND_H

#include "modules/streams/group.h"

/* stream_group_of_subcommand - the group of argument 3, or -NOGROUP. */
int stream_group_of_subcommand(struct stream *s, struct group *ret);
int stream_subcommand_error(struct loom_call *call, const char *command); /* in its options */
void stream_subcommand_help(struct loom_call *call, const char *command,
                            const struct loom_command *rows);

#endif
