/* This file tests how edits and commands change a list of cluster-wide settings. */
#include <criterion/criterion.h>

#include "plugins/internal/cluster/settings/list.h"

static struct text list, other;

static void free_lists(void)
{
    text_free(&list);
    text_free(&other);
}

TestSuite(setting_list, .fini = free_lists);

/* edit() takes the values of the settings a and b, or NULL for one that the files do not state. */
static void edit(const char *a, const char *b, uint64_t version)
{
    text_free(&other);
    if (a != NULL)
        setting_put(&other, &(struct setting){"a", a, a, .flags = *a == '0' ? SETTING_FILE_NEVER_EVICTS : 0});
    if (b != NULL) setting_put(&other, &(struct setting){.name = "b", .value = b, .file_value = b});
    setting_list_edit(&list, text_bytes(&other), version);
    cr_assert_eq(setting_list_files_digest(text_bytes(&list)), setting_list_files_digest(text_bytes(&other)));
}

/* set() resets the setting if the value is NULL. */
static bool set(const char *name, const char *value, uint8_t flags, uint64_t version)
{
    text_free(&other);
    setting_put(&other, &(struct setting){name, value, .author = value != NULL ? "node" : "", .flags = flags});
    return setting_list_override(&list, text_bytes(&other), version);
}

static void expect(const char *name, const char *value, const char *author, uint64_t version)
{
    const struct setting found = setting_find(text_bytes(&list), name);

    cr_assert_str_eq(found.value, value);
    cr_assert_str_eq(found.author, author);
    cr_assert_eq(found.version, version);
}

Test(setting_list, an_edit_ends_only_the_overrides_of_the_edited_settings)
{
    edit("1", NULL, 1);
    cr_assert(set("a", "2", 0, 2) && set("b", "3", 0, 3));
    edit("1", "4", 4);
    expect("a", "2", "node", 2);
    expect("b", "4", "", 4);
    edit(NULL, "4", 5);
    expect("a", SETTING_DEFAULT, "", 5);
    expect("b", "4", "", 4);
    edit(NULL, "5", 6);
    expect("a", SETTING_DEFAULT, "", 0);
}

Test(setting_list, the_value_of_the_files_is_no_override)
{
    edit("1", NULL, 1);
    cr_assert_not(set("a", "1", 0, 2) || set("a", NULL, 0, 3) || set("b", "9", SETTING_IS_DEFAULT, 4));
    expect("a", "1", "", 3);
    expect("b", SETTING_DEFAULT, "", 4);
    cr_assert(set("a", "9", SETTING_IS_DEFAULT, 5));
    expect("a", "9", "node", 5);
    cr_assert_not(set("a", "9", SETTING_IS_DEFAULT, 6));
}

Test(setting_list, a_reset_remembers_that_the_policy_of_the_files_never_evicts)
{
    edit("0", NULL, 1);
    set("a", "1", 0, 2);
    cr_assert_not(setting_find(text_bytes(&list), "a").flags & SETTING_NEVER_EVICTS);
    set("a", NULL, 0, 3);
    cr_assert(setting_find(text_bytes(&list), "a").flags & SETTING_NEVER_EVICTS);
}

Test(setting_list, a_truncated_list_ends_before_the_damaged_entry)
{
    edit("1", "2", 1);
    for (size_t bytes = 0; bytes < list.used; bytes++)
        cr_assert_eq(setting_find(slice_of(list.at, bytes), "b").version, 0);
}
