/* These tests check the lists of cluster-wide settings, and the rule of the majority. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "plugins/internal/cluster/settings/list.h"

TestSuite(setting_list);

/* list_of() builds a list from a text such as "a=1 b=2". */
static struct text list_of(const char *words)
{
    struct text list = {0};
    char name[32], value[32];

    for (int n; sscanf(words, " %31[^=]=%31s%n", name, value, &n) == 2; words += n)
        setting_put(&list, &(struct setting){.name = name, .value = value, .file_value = value});
    return list;
}

/* votes_of() names the members after their positions, and skips those whose file is "down". */
static struct setting_votes votes_of(const char *const *files, size_t n_voters, struct text lists[static 8])
{
    static const char *const names[] = {"a", "b", "c", "d", "e", "f", "g", "h"};
    struct setting_votes votes = {.n_voters = n_voters};

    for (size_t i = 0; files[i] != NULL; i++) {
        if (strcmp(files[i], "down") == 0) continue;
        lists[votes.n_files] = list_of(files[i]);
        votes.files[votes.n_files] = text_bytes(&lists[votes.n_files]);
        votes.names[votes.n_files++] = names[i];
    }
    return votes;
}

static void expect_due(struct loom_slice agreed, const char *const *files, size_t n_voters, const char *expected)
{
    struct text lists[8], due = {0}, wanted = list_of(expected);
    struct setting_votes votes = votes_of(files, n_voters, lists);

    setting_list_due(agreed, &votes, &due);
    cr_expect_eq(setting_list_digest(text_bytes(&due)), setting_list_digest(text_bytes(&wanted)), "not '%s'", expected);
    while (votes.n_files > 0) text_free(&lists[--votes.n_files]);
    text_free(&due);
    text_free(&wanted);
}

/* after_command() returns the agreed list after a CONFIG SET of p, which the files had as "old". */
static struct text after_command(const char *const *files, size_t n_voters)
{
    struct text lists[8], before = list_of("p=old"), after = {0};
    struct setting_votes votes = votes_of(files, n_voters, lists);

    setting_put_command(&after, (struct setting){.name = "p", .value = "set", .author = "a"}, text_bytes(&before),
                        &votes);
    while (votes.n_files > 0) text_free(&lists[--votes.n_files]);
    text_free(&before);
    return after;
}
#define FILES(...) ((const char *const[]){__VA_ARGS__, NULL})

Test(setting_list, a_value_is_due_only_when_a_majority_of_all_voters_has_changed)
{
    struct text agreed = list_of("p=old");

    expect_due(text_bytes(&agreed), FILES("p=new", "p=old", "p=old"), 3, "");
    expect_due(text_bytes(&agreed), FILES("p=new", "p=other", "p=old"), 3, "");
    expect_due(text_bytes(&agreed), FILES("p=old", "p=new", "p=new"), 3, "p=new");
    expect_due(text_bytes(&agreed), FILES("p=new", "p=new"), 3, "p=new");
    expect_due(text_bytes(&agreed), FILES("p=new", "p=new", "p=old"), 4, "");
    expect_due(text_bytes(&agreed), FILES("p=new", "p=new", "p=old"), 5, "");
    expect_due(text_bytes(&agreed), FILES("q=1", "q=1", "p=old"), 3, "p=(default) q=1");
    text_free(&agreed);
}

/* This tries three values in each of five files, and each majority that can answer the command. */
Test(setting_list, unchanged_files_never_undo_a_command)
{
    static const char *const values[] = {"p=old", "p=new", ""};

    for (unsigned digits = 0; digits < 3 * 3 * 3 * 3 * 3; digits++)
        for (unsigned is_up = 0; is_up < 1u << 5; is_up++) {
            const char *all[6] = {0}, *seen[6] = {0};

            if (__builtin_popcount(is_up) < 3) continue;
            for (unsigned i = 0, rest = digits; i < 5; i++, rest /= 3) {
                all[i] = values[rest % 3];
                seen[i] = is_up >> i & 1 ? all[i] : "down";
            }
            struct text agreed = after_command(seen, 5);

            expect_due(text_bytes(&agreed), all, 5, "");
            expect_due(text_bytes(&agreed), FILES("p=later", "p=later", "p=later"), 5, "p=later");
            text_free(&agreed);
        }
}

Test(setting_list, an_edit_that_began_before_a_command_overrides_it_once_it_goes_on)
{
    struct text agreed = after_command(FILES("down", "p=new", "p=old"), 3);

    expect_due(text_bytes(&agreed), FILES("p=new", "p=new", "p=old"), 3, "");
    expect_due(text_bytes(&agreed), FILES("p=new", "p=new"), 2, "");
    expect_due(text_bytes(&agreed), FILES("p=old", "p=new", "p=new"), 3, "p=new");
    expect_due(text_bytes(&agreed), FILES("p=new", "p=new", "p=new"), 3, "p=new");
    expect_due(text_bytes(&agreed), FILES("down", "down", "down", "p=new", "p=new"), 3, "p=new");
    text_free(&agreed);
}

Test(setting_list, the_first_list_is_one_complete_file)
{
    struct loom_slice none = slice_of("", 0);

    expect_due(none, FILES("", "", ""), 3, "cluster.replicas=(default)");
    expect_due(none, FILES("p=1"), 3, "");
    expect_due(none, FILES("", "limit=2 policy=none", "limit=3 policy=none"), 3,
               "cluster.replicas=(default) limit=2 policy=none");
}

Test(setting_list, merging_keeps_the_higher_version_in_any_order)
{
    struct text a = {0}, b = {0}, ab = {0}, ba = {0}, first = list_of("p=1 q=1"), second = list_of("q=2 r=2");
    struct text third = list_of("p=3");

    setting_list_stamp(&a, text_bytes(&first), 0, 1);
    setting_list_stamp(&a, text_bytes(&third), 0, 1);
    setting_list_stamp(&b, text_bytes(&second), 0, 2);
    setting_list_merge(&ab, text_bytes(&a));
    setting_list_merge(&ab, text_bytes(&b));
    setting_list_merge(&ba, text_bytes(&b));
    setting_list_merge(&ba, text_bytes(&a));
    cr_expect_eq(setting_list_digest(text_bytes(&ab)), setting_list_digest(text_bytes(&ba)));
    cr_expect_str_eq(setting_find(text_bytes(&ba), "p").value, "3");
    cr_expect_str_eq(setting_find(text_bytes(&ba), "q").value, "2");
    cr_expect_str_eq(setting_find(text_bytes(&ba), "s").value, SETTING_DEFAULT);
    for (struct text **at = (struct text *[]){&a, &b, &ab, &ba, &first, &second, &third, NULL}; *at != NULL; at++)
        text_free(*at);
}

Test(setting_list, a_truncated_list_is_invalid_and_a_list_is_bounded)
{
    struct text list = list_of("name=value");
    char name[16], value[2000] = "";

    for (size_t n = 0; n <= list.used; n++)
        cr_expect_eq(setting_list_is_valid(slice_of(list.at, n)), n == 0 || n == list.used);
    memset(value, 'v', sizeof value - 1);
    for (int i = 0; i < 100; i++) {
        snprintf(name, sizeof name, "%d", i);
        setting_put(&list, &(struct setting){.name = name, .value = value});
    }
    cr_expect(list.failed && setting_list_is_valid(text_bytes(&list)));
    text_free(&list);
}
