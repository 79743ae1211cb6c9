/* options.h - the settings of the module "scripting". */
#ifndef MODULES_SCRIPTING_OPTIONS_H
#define MODULES_SCRIPTING_OPTIONS_H

#include "core/server/config_table.h"

extern const struct config_table scripting_options;

int scripting_apply_options(struct server *server, struct error *error);

#endif
