/* This file finds the files of an import, and reads manifests (see aof.h). */
#include "tools/loomctl/import/aof.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define MANIFEST_LINE_BYTES 2048
#define MANIFEST_FILES_MAX 1000u

struct manifest_line {
    char name[NAME_MAX + 1];
    char type;
    uint64_t sequence;
};

bool aof_has_suffix(const char *name, const char *suffix)
{
    size_t n = strlen(name), n_suffix = strlen(suffix);

    return n >= n_suffix && strcmp(name + n - n_suffix, suffix) == 0;
}

static int open_regular(int directory, const char *name, uint64_t *ret_bytes, struct error *error)
{
    struct stat about;
    int fd = openat(directory, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);

    if (fd < 0) return error_set(error, LOOM_E_IO, "cannot open %s: %s", name, strerror(errno));
    if (fstat(fd, &about) == 0 && S_ISREG(about.st_mode)) {
        *ret_bytes = (uint64_t)about.st_size;
        return fd;
    }
    close(fd);
    return error_set(error, LOOM_E_IO, "%s is not a regular file, which can be read twice", name);
}

static int add_aof_file(struct aof_files *files, int directory, const char *path, bool is_first,
                        struct error *error)
{
    const char *slash = strrchr(path, '/');
    struct aof_file file = {0};

    snprintf(file.name, sizeof file.name, "%s", slash != NULL ? slash + 1 : path);
    if (text_extend(&files->memory, sizeof file) == NULL)
        return error_set(error, LOOM_E_NOMEM, "out of memory");
    files->at = (void *)files->memory.at;
    file.fd = open_regular(directory, path, &file.bytes, error);
    if (file.fd < 0) return file.fd;
    if (is_first) memmove(files->at + 1, files->at, files->n * sizeof file);
    files->at[is_first ? 0 : files->n] = file;
    files->n++;
    return 0;
}

/* ---- manifests ------------------------------------------------------------------------------- */

static char take_escape(const char **at)
{
    static const char letters[] = "nrtab", characters[] = "\n\r\t\a\b";
    const char first = *(*at)++, *letter = strchr(letters, first);

    if (first != 'x' || !isxdigit((uint8_t)(*at)[0]) || !isxdigit((uint8_t)(*at)[1]))
        return letter != NULL ? characters[letter - letters] : first;
    *at += 2;
    return (char)strtol((char[]){(*at)[-2], (*at)[-1], '\0'}, NULL, 16);
}

/* take_manifest_word() returns false at the end of the line, or if the word is invalid. Redis
 * quotes a name that has spaces or special characters. */
static bool take_manifest_word(const char **at, char ret[NAME_MAX + 1])
{
    size_t n = 0;

    while (isspace((uint8_t)**at)) ++*at;
    const bool is_quoted = **at == '"';

    for (*at += is_quoted; **at != '\0' && (is_quoted ? **at != '"' : !isspace((uint8_t)**at));) {
        if (n == NAME_MAX) return false;
        ret[n] = *(*at)++;
        if (is_quoted && ret[n] == '\\' && **at != '\0') ret[n] = take_escape(at);
        n++;
    }
    ret[n] = '\0';
    if (is_quoted && **at != '"') return false;
    *at += is_quoted;
    return n > 0;
}

static bool parse_manifest_line(const char *at, struct manifest_line *ret)
{
    char name[NAME_MAX + 1], value[NAME_MAX + 1];

    *ret = (struct manifest_line){0};
    if (strchr(at, '\n') == NULL) return false;
    while (take_manifest_word(&at, name)) {
        if (!take_manifest_word(&at, value)) return false;
        if (strcmp(name, "file") == 0) memcpy(ret->name, value, strlen(value) + 1);
        if (strcmp(name, "type") == 0) ret->type = value[1] == '\0' ? value[0] : '?';
        if (strcmp(name, "seq") == 0 && !bytes_to_u64(slice_of_text(value), &ret->sequence))
            return false;
    }
    return *at == '\0' && *ret->name != '\0' && strchr(ret->name, '/') == NULL &&
           ret->sequence > 0 && (ret->type == 'b' || ret->type == 'i' || ret->type == 'h');
}

static int read_aof_manifest(struct aof_files *files, int directory, const char *name,
                             struct error *error)
{
    int fd = open_regular(directory, name, &(uint64_t){0}, error), rc = 0;
    FILE *manifest = fd >= 0 ? fdopen(fd, "r") : NULL;
    char text[MANIFEST_LINE_BYTES];
    uint64_t sequence = 0;
    bool has_base = false;

    if (fd < 0) return fd;
    if (manifest == NULL) {
        close(fd);
        return error_set(error, LOOM_E_NOMEM, "out of memory");
    }
    files->has_manifest = true;
    for (unsigned number = 1; rc == 0 && fgets(text, sizeof text, manifest) != NULL; number++) {
        struct manifest_line line;

        if (*text == '#') continue;
        if (!parse_manifest_line(text, &line))
            rc = error_set(error, LOOM_E_CORRUPT, "expected \"file NAME seq NUMBER type b|i|h\"");
        else if (line.type == 'h') continue;
        else if (line.type == 'b' ? has_base : line.sequence <= sequence)
            rc = error_set(error, LOOM_E_CORRUPT, "expected one base, and rising sequence numbers");
        else if (files->n == MANIFEST_FILES_MAX)
            rc = error_set(error, LOOM_E_CORRUPT, "expected at most %u files", MANIFEST_FILES_MAX);
        else rc = add_aof_file(files, directory, line.name, line.type == 'b', error);
        if (rc != 0) error_wrap(error, "%s, line %u", name, number);
        if (line.type == 'b') has_base = true;
        else sequence = line.sequence;
    }
    if (rc == 0 && ferror(manifest)) rc = error_set(error, LOOM_E_IO, "cannot read %s", name);
    if (rc == 0 && files->n == 0) rc = error_set(error, LOOM_E_CORRUPT, "%s lists no file", name);
    fclose(manifest);
    return rc;
}

/* next_manifest() skips the temporary manifest that a crash can leave. */
static const char *next_manifest(DIR *directory)
{
    /* cppcheck-suppress readdirCalled ; no other thread uses this stream */
    for (const struct dirent *entry; (entry = readdir(directory)) != NULL;)
        if (aof_has_suffix(entry->d_name, ".manifest") && strncmp(entry->d_name, "temp-", 5) != 0)
            return entry->d_name;
    return NULL;
}

static int open_aof_directory(struct aof_files *files, DIR *directory, struct error *error)
{
    const char *found = next_manifest(directory);
    char name[NAME_MAX + 1];

    if (found == NULL)
        return error_set(error, LOOM_E_INVALID,
                         "the directory has no manifest. Give the path of Redis' appendonlydir, of "
                         "an append-only file or of an RDB file");
    snprintf(name, sizeof name, "%s", found);
    if (next_manifest(directory) == NULL)
        return read_aof_manifest(files, dirfd(directory), name, error);
    return error_set(error, LOOM_E_INVALID,
                     "the directory has several manifests. Give one of them");
}

/* A base that was an AOF of Redis 6 keeps its name, so only the manifest reveals it as a part. */
static bool is_aof_part(DIR *directory, const char *name)
{
    bool is_part = aof_has_suffix(name, ".base.rdb") || aof_has_suffix(name, ".base.aof") ||
                   aof_has_suffix(name, ".incr.aof");

    for (const char *manifest;
         directory != NULL && (manifest = next_manifest(directory)) != NULL;) {
        struct aof_files listed = {0};

        read_aof_manifest(&listed, dirfd(directory), manifest, &(struct error){0});
        for (size_t i = 0; i < listed.n; i++) is_part |= strcmp(listed.at[i].name, name) == 0;
        aof_close(&listed);
    }
    return is_part;
}

int aof_open(struct aof_files *files, const char *path, bool allows_part, struct error *error)
{
    const char *slash = strrchr(path, '/'), *name = slash != NULL ? slash + 1 : path;
    char parent[PATH_MAX];
    DIR *directory = opendir(path);
    int rc;

    snprintf(parent, sizeof parent, "%.*s.", (int)(name - path), path);
    if (directory != NULL) {
        rc = open_aof_directory(files, directory, error);
    } else if (aof_has_suffix(name, ".manifest")) {
        directory = opendir(parent);
        rc = directory != NULL
                 ? read_aof_manifest(files, dirfd(directory), name, error)
                 : error_set(error, LOOM_E_IO, "cannot open its directory: %s", strerror(errno));
    } else {
        rc = add_aof_file(files, AT_FDCWD, path, true, error);
        directory = opendir(parent);
        if (rc == 0 && !allows_part && is_aof_part(directory, name))
            rc = error_set(error, LOOM_E_INVALID,
                           "it is only one part of an append-only file. Give the directory with "
                           "the manifest, or use --partial to import this part alone");
    }
    if (directory != NULL) closedir(directory);
    return rc;
}

void aof_close(struct aof_files *files)
{
    for (size_t i = 0; i < files->n; i++) close(files->at[i].fd);
    text_free(&files->memory);
    *files = (struct aof_files){0};
}
