/* This plugin has no commands, settings or stages. Other plugins call its functions. */
#include "core/server/module.h"

const struct module disk_module = {.name = "disk"};
