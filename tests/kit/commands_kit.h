/* commands_kit.h - register the bundled command plugins in a test that has no server.  They are
 * loaded from their shared objects, so a change to one of them relinks no test.  Any failure aborts. */
#ifndef TESTS_KIT_COMMANDS_KIT_H
#define TESTS_KIT_COMMANDS_KIT_H

/* commands_kit_register_strings - the plugins strings and bitmaps. */
void commands_kit_register_strings(void);
/* commands_kit_register_all - all that are not registered yet: the data types and Lua. */
void commands_kit_register_all(void);

#endif
