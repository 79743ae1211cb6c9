/* tiering.h - the module "tiering": a node whose storage.backend is not "memory". */
#ifndef PLUGINS_TIERING_TIERING_H
#define PLUGINS_TIERING_TIERING_H

#include "core/server/module.h"

/* waiting.c: the events command_arrived and command_held. */
bool waiting_arrived(struct call *call, bool again);
void waiting_held(const struct call *call);

/* type_check.c: the hook types_changed of core/store/tier.h. */
int tiering_check_types(void *server, struct error *error);

/* facts.c */
void tiering_facts(struct facts *f);

#endif
