/* This fuzz target tests ACL rules. The first input line holds rules and the second a command. Any rules must produce a
 * user or an error message. The user's description must recreate the user, both when parsed as rules and when read from
 * the log. All three users and the original rules must authorize the command identically. Both pattern matchers must
 * agree. */
#include <string.h>

#include "core/plugin/ini.h"
#include "core/server/run.h"
#include "plugins/common/glob.h"
#include "plugins/internal/acl/users.h"

#define INPUT_MAX 4096u
#define ARGS_MAX 32u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* as_given - NULL: a word is about the user, not its permissions. */
static struct permissions *as_given(struct loom_slice rules)
{
    struct permissions *permissions = permissions_new(0);
    struct loom_slice word;
    const char *why;

    while (permissions_next_word(&rules, &word))
        if (permissions_apply_rule(permissions, word, 0, &why) != 0) {
            permissions_drop(permissions);
            return NULL;
        }
    return permissions;
}

static void check_command(const struct user *user, struct loom_slice rules, struct loom_slice line)
{
    struct loom_slice argv[ARGS_MAX];
    char text[REFUSAL_TEXT_BYTES];
    struct refusal refusal;
    uint32_t argc = 0;

    while (argc < ARGS_MAX && permissions_next_word(&line, &argv[argc])) argc++;
    if (argc > 1) {
        struct glob *glob = glob_compile(argv[argc - 2], INPUT_MAX, false);

        ASSERT(argv[argc - 2].len > GLOB_ONCE_MAX ||
               glob_match(glob, argv[argc - 1]) == glob_match_once(argv[argc - 2], argv[argc - 1], NULL, NULL));
        glob_free(glob);
    }
    const struct command *def = argc > 0 ? command_resolve(argc, argv) : NULL;
    struct permissions *given = as_given(rules);

    for (uint8_t db = 0; def != NULL && db < 2; db++) {
        bool allowed = permissions_allow(user->permissions, def, argc, argv, db, &refusal);

        if (!allowed) ASSERT(user->limits != NULL && *refusal_text(&refusal, user->permissions, true, text) != '\0');
        if (given != NULL) ASSERT(permissions_allow(given, def, argc, argv, db, &refusal) == allowed);
    }
    permissions_drop(given);
}

static void check_again(struct user *user)
{
    struct users one = {0}, read = {0};
    struct user *again = NULL;
    struct text text = {0};
    struct error error;

    ASSERT(user_declare(&(struct user_rules){.name = user_name(user)},
                        slice_of(user->line.data + 1, user->line.len - 1), &again, &error) == 0);
    ASSERT(slice_equal(again->line, user->line) && users_put(&one, user) == 0);
    users_write(&one, &text);
    ASSERT(users_read(slice_of(text.at, text.used), &(struct users){0}, &read) == 0);
    ASSERT(read.n == 1 && slice_equal(read.all[0]->line, user->line));
    user_drop(again);
    users_free(&one);
    users_free(&read);
    text_free(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct loom_slice all = slice_of(size > 0 ? data : (const uint8_t *)"", size < INPUT_MAX ? size : INPUT_MAX);
    struct loom_slice rest = all, rules = slice_cut(&rest, '\n');
    struct permissions *permissions = NULL;
    struct error error = {0};
    struct user *user = NULL;
    struct users users = {0};

    ASSERT(server_register_commands(&error) == 0);
    permissions_parse(all, &permissions); /* as a damaged log might have them */
    permissions_drop(permissions);
    users_read(all, &(struct users){0}, &users);
    users_free(&users);
    if (user_declare(&(struct user_rules){.name = {"u", 1}}, rules, &user, &error) != 0) {
        ASSERT(error.text[0] != '\0');
        return 0;
    }
    check_again(user);
    check_command(user, rules, rest);
    user_drop(user);
    return 0;
}
