/* strings_kit.h - the commands on strings and bits, for a test that has no use for the other types. */
#ifndef TESTS_KIT_STRINGS_KIT_H
#define TESTS_KIT_STRINGS_KIT_H

#include "core/command/door.h"
#include "plugins/command_bitmaps/bitmaps.h"
#include "plugins/command_strings/strings.h"

static inline void strings_kit_register(void)
{
    LOOM_ASSERT(door_register(&strings_commands, EPOCH_OWN_SET) == 0);
    LOOM_ASSERT(door_register(&bitmaps_commands, EPOCH_OWN_SET) == 0);
}

#endif
