/* This file implements the test helpers that commands_kit.h declares. */
#include "tests/kit/commands_kit.h"

#include <stdio.h>
#include <stdlib.h>

#include "core/command/command_api.h"
#include "core/plugin/bundled.h"

static void register_once(const struct bundled_entry *entry)
{
    static bool is_registered[BUNDLED_MAX];
    struct error error = {0};

    if (is_registered[entry - bundled_manifest]) return;
    is_registered[entry - bundled_manifest] = true;
    if (bundled_open(entry, "", &error) != 0) {
        fprintf(stderr, "%s\n", error.text);
        abort();
    }
    ASSERT(command_api_register(bundled_plugin(entry)->ops, EPOCH_OWN_SET) == 0);
}

void commands_kit_register_strings(void)
{
    register_once(bundled_find("strings"));
    register_once(bundled_find("bitmaps"));
}

void commands_kit_register_hashes(void) { register_once(bundled_find("hashes")); }

void commands_kit_register_all(void)
{
    BUNDLED_EACH (entry)
        if (entry->flags & BUNDLED_COMMANDS) register_once(entry);
}
