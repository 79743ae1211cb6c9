/* This file renames and disables commands (see renames.h). */
#include "plugins/internal/acl/renames.h"

#include "core/base/log.h"
#include "core/plugin/options.h"
#include "plugins/internal/acl/known_names.h"

#define RENAMES_MAX 256

struct rename_list {
    char text[OPTION_TEXT_MAX]; /* The slices point into this copy of the setting. */
    struct rename {
        /* `name` is empty for a disabled command. This node may lack the original. */
        struct loom_slice original, name;
    } all[RENAMES_MAX];
    size_t n;
};

bool renames_exist;
static struct rename_list active_renames;
static enum naming : uint8_t { NAME_KEPT, NAME_CHANGED, NAME_REMOVED } namings[COMMANDS_MAX];

/* ---- the list -------------------------------------------------------------------------------- */

static struct rename *rename_of_original(struct rename_list *list, struct loom_slice original)
{
    for (struct rename *r = list->all; r < list->all + list->n; r++)
        if (slice_compare_nocase(r->original, original) == 0) return r;
    return NULL;
}

static struct rename *rename_of_name(struct rename_list *list, struct loom_slice name)
{
    for (struct rename *r = list->all; name.len > 0 && r < list->all + list->n; r++)
        if (r->name.len == name.len && slice_compare_nocase(r->name, name) == 0) return r;
    return NULL;
}

static bool has_original_name(struct rename_list *list, struct loom_slice name)
{
    return name.len > 0 && memchr(name.data, '|', name.len) == NULL && known_command(name) &&
           rename_of_original(list, name) == NULL;
}

/* add_rename() returns NULL, or the reason for a refusal. */
static const char *add_rename(struct rename_list *list, struct loom_slice from,
                              struct loom_slice to)
{
    struct rename *r = rename_of_name(list, from);

    if (r == NULL && !has_original_name(list, from))
        return "no such command. Check its name, and that no earlier directive has renamed it";
    if (r == NULL && list->n == RENAMES_MAX) return "too many commands are renamed";
    if (r == NULL) *(r = &list->all[list->n++]) = (struct rename){.original = from};
    r->name.len = 0;
    if (rename_of_name(list, to) != NULL || has_original_name(list, to))
        return "a command with the new name already exists";
    r->name = to;
    return NULL;
}

static int parse_renames(struct rename_list *list, const char *text, struct error *error)
{
    snprintf(list->text, sizeof list->text, "%s", text);
    list->n = 0;
    struct loom_slice rest = slice_of_text(list->text);

    for (size_t number = 1; rest.len > 0; number++) {
        struct loom_slice to = slice_cut(&rest, ' '), from = slice_cut(&to, '=');
        const char *refusal = add_rename(list, from, to);

        if (refusal != NULL)
            return error_set(error, LOOM_E_CONFIG, "invalid rename-command number %zu: %s", number,
                             refusal);
    }
    return 0;
}

int renames_check(const char *list, struct error *error)
{
    return parse_renames(&(struct rename_list){0}, list, error);
}

/* ---- lookups --------------------------------------------------------------------------------- */

const struct command *renames_find(struct loom_slice name)
{
    const struct command *def = command_find(name);

    if (def != NULL && namings[command_index(def)] == NAME_KEPT) return def;
    const struct rename *r = rename_of_name(&active_renames, name);

    return r != NULL ? command_find(r->original) : NULL;
}

bool renames_disable(const struct command *def)
{
    return namings[command_index(def)] == NAME_REMOVED;
}

/* With a NUL after it, a name selects no command, and an error still shows it as it was sent. */
static struct loom_slice spoil_name(struct loom_slice name, struct scratch *scratch)
{
    char *copy = scratch_take(scratch, name.len + 1);

    if (copy == NULL) return slice_of("", 0);
    memcpy(copy, name.data, name.len);
    copy[name.len] = '\0';
    return slice_of(copy, name.len + 1);
}

static const struct command *translate_name(struct loom_slice *name, struct scratch *scratch)
{
    const struct command *def = renames_find(*name);

    if (def != NULL && namings[command_index(def)] == NAME_CHANGED)
        *name = slice_of_text(def->name);
    else if (def == NULL && command_find(*name) != NULL) *name = spoil_name(*name, scratch);
    return def;
}

void renames_translate(uint32_t argc, struct loom_slice *argv, struct scratch *scratch)
{
    if (!renames_exist) return;
    const struct command *def = translate_name(&argv[0], scratch);

    if (def != NULL && def->shape == SHAPE_WRAPPER && argc > 2) translate_name(&argv[2], scratch);
}

/* ---- loading --------------------------------------------------------------------------------- */

static bool changes_name(const struct rename *r)
{
    return r != NULL && slice_compare_nocase(r->original, r->name) != 0;
}

/* replaces_renamed() returns true if the command or one of its subcommands does the work of a
 * command that has lost its name. */
static bool replaces_renamed(const struct command *def)
{
    const char *listed = def->acl.redis_commands;

    for (struct loom_slice rest = slice_of_text(listed != NULL ? listed : ""); rest.len > 0;) {
        struct loom_slice name = slice_cut(&rest, ' ');

        if (changes_name(rename_of_original(&active_renames, slice_cut(&name, '|')))) return true;
    }
    for (const struct command *child = def->children; child != NULL && child->name != NULL; child++)
        if (replaces_renamed(child)) return true;
    return false;
}

int renames_load(const char *list, struct error *error)
{
    char others[512] = "";

    if (parse_renames(&active_renames, list, error) != 0) return error->code;
    renames_exist = active_renames.n > 0;
    for (size_t i = 0; i < command_count(); i++) {
        const struct command *def = command_at(i);
        const struct rename *r = rename_of_original(&active_renames, slice_of_text(def->name));

        namings[i] = NAME_KEPT;
        if (r != NULL && changes_name(r))
            namings[i] = r->name.len > 0 ? NAME_CHANGED : NAME_REMOVED;
        if (r != NULL || !replaces_renamed(def)) continue;
        namings[i] = NAME_REMOVED;
        snprintf(others + strlen(others), sizeof others - strlen(others), " %s", def->name);
    }
    if (*others != '\0')
        LOG_WARN("acl",
                 "rename-command also disables the commands that do the same work:%s. To keep one, "
                 "rename it too, or rename it to its own name",
                 others);
    return 0;
}
