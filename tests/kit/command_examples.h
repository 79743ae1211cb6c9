/* This header provides the examples of tests/command-examples.txt, which describes their format. The file is read at
 * the first call, and everything stays allocated. An error in it aborts. The functions are not thread-safe. */
#ifndef TESTS_KIT_COMMAND_EXAMPLES_H
#define TESTS_KIT_COMMAND_EXAMPLES_H

#include "core/command/command.h"

#define EXAMPLES_FILE "tests/command-examples.txt"
#define EXAMPLE_PARTS_MAX 8

/* This struct is an example, or the definition of a kind of data. */
struct example {
    const char *text, *section;
    const char *commands[EXAMPLE_PARTS_MAX];
    struct example_key { /* A key that must be created, such as "@hash2". */
        const char *name;
        const struct example *data;
    } keys[EXAMPLE_PARTS_MAX];
    uint32_t n_commands, n_keys;
    const struct command *subject; /* The definition of the last command. */
    bool has_no_effect, is_random;
};

/* examples_all() returns the examples that use only registered commands. The array ends with a NULL text. */
const struct example *examples_all(void);
/* examples_cover() returns true if the command or one of its subcommands is the subject of an example. */
bool examples_cover(const struct command *command);

struct example_values {
    /* This function returns the text for a key or a placeholder, such as "@hash2" or "$count", or NULL for the default.
     * The text may have placeholders. The default for a key is its name. */
    const char *(*lookup)(const char *name, void *arg);
    void *arg;
    const char *key;         /* The key for which data are being created, or NULL. */
    uint32_t n_repeats;      /* The number of repetitions of <words> and <<words>>. */
    uint32_t index;          /* The number of the first element. */
    struct loom_slice reply; /* The previous command's reply, in RESP2. */
};

/* example_is_repeated() returns true if the caller must repeat the whole command, with an ascending index. */
static inline bool example_is_repeated(const char *command) { return command[0] == '<'; }
/* example_expand() returns one command as a line for inline_split(). The next call overwrites it. */
char *example_expand(const char *command, const struct example_values *values);

#endif
