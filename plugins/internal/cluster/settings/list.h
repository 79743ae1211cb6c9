/* A list of settings is a sequence of entries with different names, in no particular order. It has
 * the same form in memory, in messages and on disk:
 *
 *   name NUL | value NUL | file value NUL | author NUL | earlier files NUL |
 *   u64 counter | u64 node id
 *
 * A function that takes a list as a slice needs a valid list. Its results are borrowed from it.
 *
 * Thread: any. Cost: a lookup and a change are linear in the size of the list. */
#ifndef PLUGINS_INTERNAL_CLUSTER_SETTINGS_LIST_H
#define PLUGINS_INTERNAL_CLUSTER_SETTINGS_LIST_H

#include "core/base/text.h"
#include "core/command/broadcast.h"

#define SETTING_LIST_BYTES_MAX (128u << 10)
/* This text stands for the default of a setting, which a node that lacks its plugin cannot know. */
#define SETTING_DEFAULT "(default)"
/* The first agreed list always has this setting, so that it is not empty. */
#define SETTING_REPLICAS "cluster.replicas"

/* Only an agreed list uses the members after `value`. setting_put() takes NULL for "". */
struct setting {
    const char *name, *value;
    const char *file_value; /* The value that a majority of the files last had. */
    const char *author;     /* The node that received CONFIG SET, or "" for a value of the files. */
    uint64_t counter, node; /* The version. `node` only breaks ties. */
    /* The files at the time of a CONFIG SET, or "" if all had file_value. Each member that answered
     * has a space, the CRC32C of its name, a colon and the CRC32C of its value, in hexadecimal. */
    const char *earlier_files;
};

/* setting_next() takes the first entry off *rest. It returns false at the end, and for a malformed
 * entry, which it leaves in *rest. */
bool setting_next(struct loom_slice *rest, struct setting *ret);
#define SETTINGS_EACH(entry, list)                                                                 \
    for (struct loom_slice rest_##entry = (list); rest_##entry.data != NULL;                       \
         rest_##entry.data = NULL)                                                                 \
        for (struct setting entry; setting_next(&rest_##entry, &entry);)

/* setting_list_is_valid() checks bytes from a peer or a file. */
bool setting_list_is_valid(struct loom_slice bytes);
/* setting_find() returns an entry with SETTING_DEFAULT and version 0 if the list has none. */
struct setting setting_find(struct loom_slice list, const char *name);
/* setting_put() adds or replaces an entry, which may be borrowed from the same list. It sets
 * list->failed if memory runs out or the list would exceed SETTING_LIST_BYTES_MAX. */
void setting_put(struct text *list, const struct setting *setting);
/* setting_list_merge() puts each entry of `other` that has a higher version. */
void setting_list_merge(struct text *list, struct loom_slice other);
/* setting_list_stamp() puts all `changes` into the list, with one version above all others. Its
 * counter is at least `least`. */
void setting_list_stamp(struct text *list, struct loom_slice changes, uint64_t least,
                        uint64_t node);
/* setting_list_digest() returns a hash that does not depend on the order of the entries. */
uint64_t setting_list_digest(struct loom_slice list);

/* The files of the voting members that have reported them, in the order of their names. */
struct setting_votes {
    const char *names[CLUSTER_NODES_MAX + 1];
    struct loom_slice files[CLUSTER_NODES_MAX + 1];
    size_t n_files, n_voters; /* n_voters includes the members that have not reported. */
};
/* setting_put_command() puts the name, value and author of a CONFIG SET into *changes. It adds the
 * state of the files, so that an edit that precedes the command does not override it. */
void setting_put_command(struct text *changes, struct setting command, struct loom_slice agreed,
                         const struct setting_votes *votes);
/* setting_list_due() puts into *ret the changes to `agreed` that the files call for. If `agreed` is
 * empty, these are all values of the member that is closest to the majority. */
void setting_list_due(struct loom_slice agreed, const struct setting_votes *votes,
                      struct text *ret);

#endif
