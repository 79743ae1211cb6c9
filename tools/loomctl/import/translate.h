/* A translation turns a command that Redis or Valkey has replicated, or has written to an
 * append-only file, into commands with the same effect on LoomCache.
 *
 * It holds all expiry times (hold.h), and removes options that only a replica accepts. It refuses
 * every command that it does not know to be deterministic. */
#ifndef TOOLS_LOOMCTL_IMPORT_TRANSLATE_H
#define TOOLS_LOOMCTL_IMPORT_TRANSLATE_H

#include "tools/loomctl/import/hold.h"

struct translated { /* The words are valid only during emit(). */
    const struct loom_slice *words;
    size_t n_words;
    /* A flush and a change of the function libraries cover all groups, and may be repeated. */
    enum { TRANSLATED_WRITE, TRANSLATED_FLUSH, TRANSLATED_FUNCTION } kind;
    size_t key; /* The index of the first key, or 0 if there is none. */
};

struct translation {
    struct hold *hold;
    bool splits; /* True to emit one command for each key of DEL, MSET and their variants. */
    int (*emit)(void *arg, const struct translated *command);
    void *arg;
    struct error *error;
    /* These become true when a time was relative, and when the state of XADD IDMP was dropped. */
    bool has_relative_times, has_idempotence;
    /* This describes the first command that may have another result on the source, or is NULL. */
    const char *doubtful;
    /* The remaining members are private, and must be zero initially. */
    struct text words;
    char time[24];
};

/* translate_command() calls emit() for each resulting command. A command that changes no data has
 * none. n_words must not be 0.
 * Errors: LOOM_E_UNSUPPORTED, LOOM_E_CORRUPT for invalid arguments, and the errors of emit(). */
int translate_command(struct translation *translation, size_t n_words,
                      const struct loom_slice *words);
void translate_close(struct translation *translation);

#endif
