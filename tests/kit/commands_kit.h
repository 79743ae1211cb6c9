/* This header registers the bundled command plugins in a test that has no server. They are loaded from their shared
 * objects, so changing a plugin does not relink any test. Any failure aborts. */
#ifndef TESTS_KIT_COMMANDS_KIT_H
#define TESTS_KIT_COMMANDS_KIT_H

/* commands_kit_register_strings() registers the string and bitmap plugins. */
void commands_kit_register_strings(void);
/* commands_kit_register_hashes() registers the hash plugin. */
void commands_kit_register_hashes(void);
/* commands_kit_register_all() registers all data type and Lua plugins that are not yet registered. */
void commands_kit_register_all(void);

#endif
