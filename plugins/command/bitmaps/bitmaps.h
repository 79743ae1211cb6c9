/* This header declares the functions that cmd_bit.c and cmd_field.c share. */
#ifndef PLUGINS_COMMAND_BITMAPS_BITMAPS_H
#define PLUGINS_COMMAND_BITMAPS_BITMAPS_H

#include <loomcache/command.h>

extern const struct loom_command_ops bitmaps_commands;

/* bitmap_offset() parses argument arg as a bit offset, which must lie within the maximum string
 * size. If n_bits is not 0, the form "#n" means n * n_bits. It returns 0, or LOOM_E_INVALID after
 * an error reply. */
int bitmap_offset(struct loom_call *call, uint32_t arg, unsigned n_bits, uint64_t *ret);

/* These functions implement BITFIELD and BITFIELD_RO. */
void bitmap_field(struct loom_call *call);
void bitmap_field_ro(struct loom_call *call);

#endif
