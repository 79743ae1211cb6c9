/* This header connects the files of the front end for Redis and Valkey. The rules of launcher.h
 * apply. docs/guides/migrating-from-redis.md describes the behavior. */
#ifndef TOOLS_LAUNCHER_REDIS_H
#define TOOLS_LAUNCHER_REDIS_H

#include "plugins/internal/common/redis_files.h"
#include "tools/launcher/launcher.h"

/* A directive is one line of a redis.conf, or one option of the command line. */
struct directive {
    const char *origin; /* Its location and name, such as "redis.conf:12: maxmemory". */
    const char *name;   /* The name is in lowercase. */
    char **values;
    size_t n_values;
};

/* The directives that have no setting of their own. Each string is valid and never NULL. */
struct redis_config {
    const char *dir; /* An absolute path. */
    const char *dbfilename, *appendfilename, *appenddirname;
    const char *appendonly, *aof_load_truncated, *daemonize, *protected_mode; /* "yes" or "no" */
    const char *supervised, *requirepass, *unixsocketperm;
    const char *save;           /* The rules, separated by spaces. */
    const char *save_at_signal; /* "default", "save" or "nosave" */
    bool has_own_save;
    struct directive bind;
    struct text ignored; /* The names of the ignored directives, each after " ". */
};

/* ---- syntax (redis_syntax.c) ----------------------------------------------------------------- */

/* redis_read_file() applies the directives of a file, or of standard input for "-". */
void redis_read_file(struct redis_config *config, const char *path);
/* redis_read_files() is redis_read_file() for a path that may be a glob pattern. */
void redis_read_files(struct redis_config *config, const char *pattern);
/* redis_read_options() applies the options in arguments such as "--save", "60", "1". */
void redis_read_options(struct redis_config *config, char **args, size_t n_args,
                        const char *origin);
/* redis_split_value() splits a single value into words, as Redis does for a list. */
void redis_split_value(struct directive *directive);
/* redis_path() returns an absolute path for a path that is relative to the current dir. */
const char *redis_path(const struct redis_config *config, const char *path);

/* ---- directives (redis_directives.c, redis_ignored.c) ---------------------------------------- */

/* redis_apply() translates, records, ignores or refuses a directive. */
void redis_apply(struct redis_config *config, struct directive *directive);

enum redis_type {
    REDIS_TEXT,
    REDIS_BOOL,
    REDIS_NUMBER, /* A whole number that is not negative. */
    REDIS_SIZE,   /* Such a number with an optional unit, such as mb. */
    REDIS_SIGNED, /* A size that may be negative. */
    REDIS_CHOICE,
    REDIS_LIST, /* Any number of values. */
    REDIS_TYPES
};
/* redis_ignored[type] names the directives without an effect on LoomCache, separated by spaces. */
extern const char *const redis_ignored[REDIS_TYPES];

/* ---- addresses and users (redis_access.c) ---------------------------------------------------- */

/* redis_add_user() translates the directive user. */
void redis_add_user(struct redis_config *config, struct directive *directive);
/* redis_translate_access() sets the addresses, the password and the socket's mode. With
 * is_printed, it sets the hash of the password, and omits a password that the aclfile overrides. */
void redis_translate_access(const struct redis_config *config, bool is_printed);

/* ---- the files of Redis (redis_data.c, redis_import.c) --------------------------------------- */

/* redis_has_data() returns true if dir has data of LoomCache, or files that Redis would load. */
bool redis_has_data(const struct redis_config *config);
/* redis_find_format() returns the server that is being replaced, "redis" or "valkey". The working
 * directory must be dir. */
const char *redis_find_format(const struct redis_config *config);
/* redis_prepare_data() imports the files of Redis if the data directory does not exist yet, or if
 * they have changed and may replace it. It fails rather than let the node ignore existing data.
 * The working directory must be dir. Cost: it reads the originals that are still in place. */
void redis_prepare_data(const struct redis_config *config);
/* redis_import() loads an RDB file or an AOF into the new data directory `target`, through a node
 * that clients cannot reach. It returns when that node has stopped, and does not sync the files.
 * `policy` decides which keys are evicted if the container cannot hold all. If the result is false,
 * the node or loomctl has printed the reason. The working directory must be dir, and be locked. */
bool redis_import(const char *source, const char *target, const char *policy);

#endif
