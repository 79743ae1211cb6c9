/* A list of settings is a sequence of entries with different names, in no particular order. It has
 * the same form in memory, in messages and on disk:
 *
 *   name NUL | value NUL | file value NUL | author NUL | u64 version | u8 flags
 *
 * A malformed entry ends a list. Results are borrowed from the list.
 *
 * Thread: any. Cost: a lookup and a change are linear in the size of the list. */
#ifndef PLUGINS_INTERNAL_CLUSTER_SETTINGS_LIST_H
#define PLUGINS_INTERNAL_CLUSTER_SETTINGS_LIST_H

#include "core/base/text.h"

/* This text stands for a setting that the files do not state. A node that lacks the setting's
 * plugin cannot know its default. */
#define SETTING_DEFAULT "(default)"

enum setting_flag {
    SETTING_NEVER_EVICTS = 1, /* The value names a policy that never evicts. */
    SETTING_FILE_NEVER_EVICTS = 2,
    SETTING_IS_DEFAULT = 4 /* Only in a command: the value equals the default. */
};

/* Only the list of a record uses all members. setting_put() takes NULL for "". */
struct setting {
    const char *name, *value;
    const char *file_value; /* The value in the members' files when their last edit took effect. */
    const char *author;     /* The node that received CONFIG SET, or "" without an override. */
    uint64_t version;       /* The version of the record that last changed the entry. */
    uint8_t flags;
};

/* setting_next() takes the first entry off *rest. It returns false at the end. */
bool setting_next(struct loom_slice *rest, struct setting *ret);
#define SETTINGS_EACH(entry, list)                                                                 \
    for (struct loom_slice rest_##entry = (list); rest_##entry.data != NULL;                       \
         rest_##entry.data = NULL)                                                                 \
        for (struct setting entry; setting_next(&rest_##entry, &entry);)

/* setting_find() returns an entry with SETTING_DEFAULT and version 0 if the list has none. */
struct setting setting_find(struct loom_slice list, const char *name);
/* setting_put() adds or replaces an entry, which may be borrowed from the same list. It sets
 * list->failed if memory runs out. */
void setting_put(struct text *list, const struct setting *setting);

/* setting_list_edit() gives *list the values of `files`, in which each `value` is also the
 * `file_value`. That ends the override of each setting whose file value changes. */
void setting_list_edit(struct text *list, struct loom_slice files, uint64_t version);
/* setting_list_override() applies a command to *list. A change without an author, or to the file
 * value, ends the override. The function returns false if every value has stayed the same. */
bool setting_list_override(struct text *list, struct loom_slice changes, uint64_t version);
/* setting_list_files_digest() hashes the stated file values, regardless of their order. */
uint64_t setting_list_files_digest(struct loom_slice list);
/* setting_list_files_digest_without() does the same, but skips the setting with that name. */
uint64_t setting_list_files_digest_without(struct loom_slice list, const char *name);

#endif
