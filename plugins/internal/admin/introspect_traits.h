/* A trait is a part of a command's entry in COMMAND INFO that is taken from Valkey 9.1, or from
 * Redis for a command that only Redis has. Clients route and cache commands by these values. The
 * node only imitates those servers with them, so they are not part of the command definitions.
 *
 * Only the bundled commands have traits. tests/e2e/commands/test_command_info.py checks them.
 *
 * Thread: any.
 * Cost: each function searches a few kilobytes of text. */
#ifndef PLUGINS_INTERNAL_ADMIN_INTROSPECT_TRAITS_H
#define PLUGINS_INTERNAL_ADMIN_INTROSPECT_TRAITS_H

#include "core/command/command.h"

/* traits_has_flag() returns true if COMMAND INFO lists `flag` for the command. is_derived is true
 * if the command's definition implies the flag. */
bool traits_has_flag(const struct command *command, const char *flag, bool is_derived);
/* traits_tips() returns the command's tips, separated by spaces. The text may be empty. */
struct loom_slice traits_tips(const struct command *command);
/* traits_key_flags() returns the flags of the command's key specification i, separated by spaces.
 * The text is empty if none are recorded. */
struct loom_slice traits_key_flags(const struct command *command, size_t i);

#endif
