/* This file implements `loomctl shutdown`. It asks for confirmation if the node's keys would be
 * lost. */
#include <inttypes.h>

#include "tools/loomctl/cli/confirm.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/commands.h"
#include "tools/loomctl/transfer/walk.h"

static uint64_t keys_in_info(struct loom_slice info)
{
    uint64_t sum = 0, n;
    char name[16];

    for (unsigned db = 0; db < WALK_DATABASES; db++) {
        snprintf(name, sizeof name, "db%u", db);
        if (bytes_to_u64(link_value_in(link_info_field(info, name), "keys", '=', ','), &n))
            sum += n;
    }
    return sum;
}

/* SHUTDOWN ABORT has no effect, but needs the same permission as SHUTDOWN. */
static int check_may_shut_down(struct link *link, struct error *error)
{
    int rc = link_run(link, WORDS("SHUTDOWN", "ABORT"), error);

    return link->refusal & REFUSAL_NO_SHUTDOWN ? 0 : rc;
}

/* If the setting cannot be read, the node counts as having no such backend. */
static bool has_disk_backend(struct link *link)
{
    redisReply *reply = NULL;

    link_ask(link, WORDS("CONFIG", "GET", "storage.backend"), &reply, &(struct error){0});
    struct loom_slice name = link_text(reply, "storage.backend");
    bool has = name.len > 0 && !slice_is(name, "memory");

    freeReplyObject(reply);
    return has;
}

static int confirm_shutdown(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct confirmation confirmation = {0};
    struct text *effects = &confirmation.effects;
    redisReply *info = NULL;
    int rc = args->dry_run ? check_may_shut_down(link, error) : 0;

    if (rc != 0) return rc;
    text_add(effects, "The node at %s will stop.\n", link->where);
    if (link_ask_for(link, REDIS_REPLY_STRING, WORDS("INFO"), &info, error) != 0) {
        text_add(effects, "Unless it has persistence, its keys will be lost. INFO failed: %s\n",
                 error->text);
    } else {
        uint64_t n_keys = keys_in_info(bulk_of(info));
        bool is_persistent = link_info_field(bulk_of(info), "wal_sync").len > 0;

        confirmation.is_harmless = is_persistent || n_keys == 0;
        text_add(effects, "It has %s, so its %" PRIu64 " keys will be %s.\n",
                 is_persistent ? "persistence" : "no persistence", n_keys,
                 is_persistent ? "kept"
                 : has_disk_backend(link)
                     ? "lost, unless its storage backend saves them for a warm restart"
                     : "lost");
    }
    freeReplyObject(info);
    return confirm_effects(&confirmation, args, error);
}

int shutdown_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    int rc = confirm_is_wanted(args) ? confirm_shutdown(link, args, error) : 0;

    if (rc == 0) rc = link_shutdown(link, error);
    if (rc != 0) return rc;
    return print_done(args->json, "OK. The node closed the connection and is shutting down.");
}
