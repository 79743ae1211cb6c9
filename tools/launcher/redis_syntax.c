/* This file reads redis.conf and the options of redis-server (see redis.h). */
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/protocol/inline.h"
#include "tools/launcher/redis.h"

#define INCLUDE_DEPTH_MAX 16
#define INCLUDED_FILES_MAX 4096

/* The buffer `words` is an array of strings. */
static void append_word(struct text *words, char *word)
{
    text_add_bytes(words, &word, sizeof word);
}

/* append_split() splits a text by the rules of quotes and escapes that inline commands have too. */
static void append_split(struct text *words, const char *text, const char *origin)
{
    struct text buffer = {0};

    text_extend(&buffer, inline_count(slice_of_text(text)) * sizeof(struct loom_slice) + 1);
    struct loom_slice *parts = (void *)launcher_string(&buffer);
    int n = inline_split(launcher_format("%s", text), strlen(text), parts);

    if (n < 0) launcher_fail("%s: unbalanced quotes", origin);
    for (int i = 0; i < n; i++) {
        if (memchr(parts[i].data, '\0', parts[i].len) != NULL)
            launcher_fail("%s: unsupported value: it has the byte \\x00", origin);
        append_word(words, launcher_format("%.*s", (int)parts[i].len, parts[i].data));
    }
}

static void take_values(struct directive *directive, struct text *words)
{
    directive->n_values = words->used / sizeof(char *);
    directive->values = (void *)launcher_string(words);
}

void redis_split_value(struct directive *directive)
{
    struct text words = {0};

    if (directive->n_values != 1 || *directive->values[0] == '\0') return;
    append_split(&words, directive->values[0], directive->origin);
    take_values(directive, &words);
}

static void pass_directive(struct redis_config *config, struct text *words, const char *location)
{
    struct directive directive;

    take_values(&directive, words);
    if (directive.n_values == 0) return;
    char *name = *directive.values++;

    directive.n_values--;
    for (char *c = name; *c != '\0'; c++) *c = (char)tolower((unsigned char)*c);
    directive.name = name;
    /* The name is cut, because a mistake such as --requirepass=secret puts a value into it. */
    directive.origin = launcher_format(
        "%s: %.*s", location, (int)strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-_."), name);
    redis_apply(config, &directive);
}

void redis_read_file(struct redis_config *config, const char *path)
{
    static unsigned depth, n_files;
    bool is_stdin = strcmp(path, "-") == 0;
    int fd = is_stdin ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC);
    const char *name = is_stdin ? "standard input" : path;
    struct stat about;

    if (fd < 0) launcher_fail("cannot open %s: %s", name, strerror(errno));
    /* Docker creates a directory in place of a mounted file that is missing. */
    if (fstat(fd, &about) == 0 && S_ISDIR(about.st_mode)) {
        launcher_log("warning: %s is a directory. As in Redis, it counts as an empty file", name);
        close(fd);
        return;
    }
    if (++depth > INCLUDE_DEPTH_MAX || ++n_files > INCLUDED_FILES_MAX)
        launcher_fail("cannot include %s: too many files are included. Check for a cycle", name);
    char *rest = launcher_read(fd, name), *line;

    for (unsigned number = 1; (line = strsep(&rest, "\n")) != NULL; number++) {
        struct text words = {0};

        line += strspn(line, " \t\r");
        if (*line == '#' || *line == '\0') continue;
        const char *location = launcher_format("%s:%u", name, number);

        append_split(&words, line, location);
        pass_directive(config, &words, location);
    }
    depth--;
}

void redis_read_files(struct redis_config *config, const char *pattern)
{
    glob_t found;

    if (strpbrk(pattern, "*?[") == NULL) {
        redis_read_file(config, pattern);
        return;
    }
    int rc = glob(pattern, 0, NULL, &found);

    if (rc != 0 && rc != GLOB_NOMATCH) launcher_fail("cannot list the files %s", pattern);
    for (size_t i = 0; rc == 0 && i < found.gl_pathc; i++)
        redis_read_file(config, found.gl_pathv[i]);
}

static bool is_option(const char *arg) { return strncmp(arg, "--", 2) == 0; }

void redis_read_options(struct redis_config *config, char **args, size_t n_args, const char *origin)
{
    for (size_t i = 0; i < n_args;) {
        struct text words = {0};

        if (!is_option(args[i]))
            launcher_fail("%s: expected an option that begins with --, such as --port", origin);
        append_split(&words, args[i] + 2, origin);
        bool is_save = slice_is(slice_of_text(args[i++]), "--save");

        /* As in Redis, the first value may begin with "--", and --save alone means --save "". */
        if (is_save && (i == n_args || is_option(args[i])))
            append_word(&words, launcher_format("%s", ""));
        else if (words.used == sizeof(char *) && i < n_args) append_word(&words, args[i++]);
        while (i < n_args && !is_option(args[i])) append_word(&words, args[i++]);
        pass_directive(config, &words, origin);
    }
}

const char *redis_path(const struct redis_config *config, const char *path)
{
    if (*path == '/' || *path == '\0') return path;
    return launcher_format("%s/%s", strcmp(config->dir, "/") == 0 ? "" : config->dir, path);
}
