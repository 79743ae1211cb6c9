/* This file implements sorted sets of users, their replicated text format, and the ACL file. */
#include "plugins/internal/acl/users.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "plugins/internal/disk/disk_bounded.h"

/* users_lower_bound() returns the index at which the name is stored or would be inserted. */
static uint32_t users_lower_bound(const struct users *users, struct loom_slice name)
{
    uint32_t low = 0, high = users->n;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        struct loom_slice candidate = user_name(users->all[middle]);
        size_t bytes = candidate.len < name.len ? candidate.len : name.len;
        int order = bytes > 0 ? memcmp(candidate.data, name.data, bytes) : 0;

        if (order < 0 || (order == 0 && candidate.len < name.len)) low = middle + 1;
        else high = middle;
    }
    return low;
}

struct user *users_find(const struct users *users, struct loom_slice name)
{
    uint32_t at = users_lower_bound(users, name);

    return at < users->n && slice_equal(user_name(users->all[at]), name) ? users->all[at] : NULL;
}

int users_put(struct users *users, struct user *user)
{
    if (users->n == users->capacity) {
        uint32_t capacity = users->capacity != 0 ? 2 * users->capacity : 8;
        void *to = mem_realloc(MEM_CONFIG, users->all, capacity * sizeof(struct user *));

        if (to == NULL) return LOOM_E_NOMEM;
        users->all = to;
        users->capacity = capacity;
    }
    user_hold(user);
    users_remove(users, user_name(user));
    uint32_t at = users_lower_bound(users, user_name(user));

    memmove(users->all + at + 1, users->all + at, (users->n++ - at) * sizeof(struct user *));
    users->all[at] = user;
    return 0;
}

int users_put_all(struct users *users, const struct users *from)
{
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < from->n; i++) rc = users_put(users, from->all[i]);
    return rc;
}

bool users_remove(struct users *users, struct loom_slice name)
{
    uint32_t at = users_lower_bound(users, name);

    if (at == users->n || !slice_equal(user_name(users->all[at]), name)) return false;
    user_drop(users->all[at]);
    memmove(users->all + at, users->all + at + 1, (--users->n - at) * sizeof(struct user *));
    return true;
}

void users_free(struct users *users)
{
    for (uint32_t i = 0; i < users->n; i++) user_drop(users->all[i]);
    mem_free(MEM_CONFIG, users->all);
    *users = (struct users){0};
}

/* ---- replicated format ----------------------------------------------------------------------- */

void users_write(const struct users *users, struct text *to)
{
    for (uint32_t i = 0; i < users->n; i++) {
        const struct user *user = users->all[i];

        text_add(to, "%" PRIu64 " %.*s\n", user->created_version, (int)user->line.len,
                 user->line.data);
    }
}

/* cut_word() removes the first word and the whitespace after it from *line, and returns the
 * word. */
static struct loom_slice cut_word(struct loom_slice *line)
{
    struct loom_slice word = slice_of(line->data, 0);
    size_t n;

    while (word.len < line->len && (unsigned char)word.data[word.len] > ' ') word.len++;
    for (n = word.len; n < line->len && memchr(" \t\r", line->data[n], 3) != NULL;) n++;
    *line = slice_of(line->data + n, line->len - n);
    return word;
}

int users_read(struct loom_slice text, const struct users *known, struct users *ret)
{
    int rc = 0;

    while (rc == 0 && text.len > 0) {
        struct loom_slice line = slice_cut(&text, '\n');
        uint64_t created_version;

        if (!bytes_to_u64(cut_word(&line), &created_version)) return LOOM_E_INVALID;
        struct loom_slice rest = line; /* The line of a user includes its name. */
        struct user *user = users_find(known, cut_word(&rest));

        if (user != NULL && user->created_version == created_version &&
            slice_equal(user->line, line))
            user_hold(user);
        else if ((rc = user_parse(line, created_version, &user)) != 0) return rc;
        rc = users_put(ret, user);
        user_drop(user);
    }
    return rc;
}

/* ---- ACL file -------------------------------------------------------------------------------- */

/* The limit is large enough to load any file that ACL SAVE writes. */
#define FILE_MAX (2 * USERS_TEXT_MAX)

static int load_line(const struct users_file *file, struct loom_slice line, struct users *users,
                     struct error *error)
{
    struct loom_slice first = cut_word(&line);

    if (first.len == 0) first = cut_word(&line);
    if ((first.len == 0 && line.len == 0) || (first.len > 0 && first.data[0] == '#')) return 0;
    if (!slice_equal_text(first, "user") || line.len == 0)
        return error_set(error, LOOM_E_INVALID,
                         "should start with user keyword followed by the username");
    struct user_rules rules = {cut_word(&line), .options = file->options, .is_quiet = true};
    const struct user *known = users_find(file->known, rules.name);
    struct user *user = NULL;

    rules.created_version = known != NULL ? known->created_version : file->created_version;
    int rc = user_declare(&rules, line, &user, error);

    if (rc != 0) return rc;
    if (users_find(users, rules.name) != NULL)
        rc = error_set(error, LOOM_E_INVALID, "Duplicate user '%s' found", user->name);
    else if (users_find(file->local, rules.name) != NULL)
        rc = error_set(
            error, LOOM_E_INVALID,
            "Duplicate user '%s': it is also defined in [users]. Remove one of the definitions",
            user->name);
    else if (users_put(users, user) != 0)
        rc = error_set(error, LOOM_E_NOMEM, "cannot add the user: out of memory");
    user_drop(user);
    return rc;
}

/* users_read_file() reads up to `bytes` bytes of a file. It returns their number, or -errno. */
static ssize_t users_read_file(const char *path, char *to, size_t bytes)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);

    if (fd < 0) return -errno;
    ssize_t n = disk_read_all(disk_real(), fd, 0, to, bytes);

    close(fd);
    return n;
}

int users_load(const struct users_file *file, struct users *ret, struct error *error)
{
    char *all = mem_alloc(MEM_CONFIG, FILE_MAX + 1); /* One more byte reveals a larger file. */
    ssize_t bytes = all != NULL ? users_read_file(file->path, all, FILE_MAX + 1) : -ENOMEM;
    struct loom_slice rest = slice_of(all, bytes > 0 ? (size_t)bytes : 0);
    int rc = 0;

    if (bytes < 0 || bytes > FILE_MAX)
        rc = error_set(error, LOOM_E_IO, "Error loading ACLs, opening file '%.300s': %s",
                       file->path, strerror(bytes < 0 ? (int)-bytes : EFBIG));
    for (uint32_t number = 1; rc == 0 && rest.len > 0; number++) {
        rc = load_line(file, slice_cut(&rest, '\n'), ret, error);
        if (rc != 0) error_wrap(error, "%.200s:%u", file->path, number);
    }
    if (bytes > 0) explicit_bzero(all, (size_t)bytes);
    mem_free(MEM_CONFIG, all);
    return rc;
}

int users_save(const struct users *users, const char *path, struct error *error)
{
    struct text text = {0};

    for (uint32_t i = 0; i < users->n; i++)
        text_add(&text, "user %.*s\n", (int)users->all[i]->line.len, users->all[i]->line.data);
    int rc = text.failed ? -ENOMEM
                         : disk_bounded_rewrite(path, text.at, text.used, &(const char *){NULL},
                                                DISK_BOUNDED_WAIT_MS);

    text_free(&text);
    if (rc == 0) return 0;
    return error_set(error, LOOM_E_IO, "There was an error trying to save the ACLs to '%.300s': %s",
                     path, strerror(-rc));
}
