/* bitmaps.h - what cmd_bit.c and cmd_field.c share. */
#ifndef PLUGINS_COMMAND_BITMAPS_BITMAPS_H
#define PLUGINS_COMMAND_BITMAPS_BITMAPS_H

#include <loomcache/command.h>

extern const struct loom_command_ops bitmaps_commands;

/* bitmap_offset - an argument as a bit offset below the longest value; with n_bits != 0 "#n"
 * means n times that.  0, or LOOM_E_INVALID after an error reply. */
int bitmap_offset(struct loom_call *call, uint32_t arg, unsigned n_bits, uint64_t *ret);

void bitmap_field(struct loom_call *call);
void bitmap_field_ro(struct loom_call *call);

#endif
