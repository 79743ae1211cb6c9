/* This plugin has no commands, settings or stages. Other plugins call disk_bounded.h. */
#include "core/server/module.h"

const struct module disk_module = {.name = "disk"};
