/* This file implements `loomctl reload`, `config set --all` and the warning about lower limits (see
 * apply.h). */
#include "tools/loomctl/node/apply.h"

#include <string.h>
#include <time.h>

#include "core/base/clock.h"
#include "tools/loomctl/cli/print.h"

#define APPLY_POLL_MS 20
#define RUNNING_MAX_MS 60000 /* A change may wait for the check of a plugin, or for a script. */
#define WAITING_MAX_MS 10000 /* The time for a silent member, and for a cluster-wide edit. */

static int ask_apply(struct link *link, const char *const *words, redisReply **ret,
                     struct error *error)
{
    int rc = link_ask(link, words, ret, error);
    const redisReply *members = rc == 0 ? link_field(*ret, "members", REDIS_REPLY_ARRAY) : NULL;
    bool is_valid = members != NULL && members->elements > 0 &&
                    link_field(*ret, "id", REDIS_REPLY_INTEGER) != NULL;

    for (size_t i = 0; is_valid && i < members->elements; i++)
        is_valid = link_field(members->element[i], "messages", REDIS_REPLY_ARRAY) != NULL;
    return rc != 0 || is_valid ? rc : link_unexpected(link, "LOOM.APPLY", error);
}

static const redisReply *members_in(const redisReply *reply)
{
    return link_field(reply, "members", REDIS_REPLY_ARRAY);
}

static const redisReply *messages_in(const redisReply *member)
{
    return link_field(member, "messages", REDIS_REPLY_ARRAY);
}

static bool has_result(const redisReply *member, const char *result)
{
    return slice_is(link_text(member, "result"), result);
}

static size_t count_results(const redisReply *members, const char *result)
{
    size_t n = 0;

    for (size_t i = 0; i < members->elements; i++) n += has_result(members->element[i], result);
    return n;
}

/* ---- lower limits ---------------------------------------------------------------------------- */

bool apply_names_limit(const char *key)
{
    return slice_is(slice_of_text(key), "maxmemory") || strcasestr(key, "max_memory") != NULL ||
           strcasestr(key, "max_items") != NULL || strcasestr(key, "process_memory_max") != NULL;
}

static void add_lowered_limits(const redisReply *members, struct text *effects)
{
    for (size_t i = 0; i < members->elements; i++) {
        const redisReply *member = members->element[i], *messages = messages_in(member);

        for (size_t k = 0; !has_result(member, "unreachable") && k < messages->elements; k++)
            text_add(effects, "%s will lower %s.\n", PLAIN(140, link_text(member, "node")),
                     PLAIN(200, bulk_of(messages->element[k])));
    }
}

/* warn_of_limits() sends LOOM.APPLY LIMITS. It returns true if it requires confirmation, which is
 * the case unless at most one member evicts, and only the keys that it holds itself. */
static bool warn_of_limits(struct link *link, const char *const *words, bool may_be_limit,
                           struct confirmation *confirmation)
{
    redisReply *reply = NULL;
    struct error why;
    bool warns = may_be_limit;

    if (ask_apply(link, words, &reply, &why) == 0) {
        const redisReply *members = members_in(reply);
        size_t n_own = count_results(members, "evicts here");

        warns = count_results(members, "evicts everywhere") > 0;
        add_lowered_limits(members, &confirmation->effects);
        if (warns)
            text_add(
                &confirmation->effects,
                "ALL members will evict the keys that no longer fit, or refuse writes, because "
                "the lowest limit applies to every copy of a key.\n");
        else if (n_own > 1)
            text_add(&confirmation->effects,
                     "ALL of these members will evict the keys that no longer fit.\n");
        warns |= n_own > 1;
        strcpy(confirmation->danger,
               "ALL members will evict the keys above a lower limit, or refuse writes: ");
    } else if (may_be_limit) {
        snprintf(confirmation->danger, sizeof confirmation->danger,
                 "cannot check whether keys will be evicted (%.250s): ", why.text);
        text_add(&confirmation->effects,
                 "If a limit becomes lower, ALL members of a cluster may evict keys. The check "
                 "failed: %s\n",
                 why.text);
    }
    freeReplyObject(reply);
    confirmation->needs_yes |= warns;
    confirmation->is_harmless &= !warns;
    return warns;
}

bool apply_warn_of_limit(struct link *link, const struct ctl_args *args,
                         struct confirmation *confirmation)
{
    return warn_of_limits(
        link,
        WORDS("LOOM.APPLY", "LIMITS", args->all ? "ALL" : "LOCAL", args->words[0], args->words[1]),
        apply_names_limit(args->words[0]), confirmation);
}

/* ---- results --------------------------------------------------------------------------------- */

static bool is_silent(const redisReply *member)
{
    const redisReply *messages = messages_in(member);

    return has_result(member, "unreachable") && messages->elements == 1 &&
           slice_is(bulk_of(messages->element[0]), "timeout");
}

/* A cluster-wide edit needs every member, so it is awaited only if all have read their files. */
static bool may_still_change(const redisReply *members, uint64_t waited_ms)
{
    bool has_silent = false;

    if (count_results(members, "running") > 0) return waited_ms < RUNNING_MAX_MS;
    for (size_t i = 0; i < members->elements; i++) has_silent |= is_silent(members->element[i]);
    return waited_ms < WAITING_MAX_MS &&
           (has_silent ||
            (count_results(members, "waiting") > 0 && count_results(members, "refused") == 0 &&
             count_results(members, "unreachable") == 0));
}

/* await_results() replaces *reply until the members have finished the change that it names. */
static int await_results(struct link *link, redisReply **reply, struct error *error)
{
    uint64_t began_ms = clock_boot_ms();
    char id[24];
    int rc = 0;

    snprintf(id, sizeof id, "%lld", link_field(*reply, "id", REDIS_REPLY_INTEGER)->integer);
    while (rc == 0 && may_still_change(members_in(*reply), clock_boot_ms() - began_ms)) {
        freeReplyObject(*reply);
        *reply = NULL;
        nanosleep(&(struct timespec){.tv_nsec = APPLY_POLL_MS * 1000000L}, NULL);
        rc = ask_apply(link, WORDS("LOOM.APPLY", "RESULT", id), reply, error);
    }
    return rc;
}

static const char *explain_result(const redisReply *member)
{
    if (has_result(member, "running")) return "the change has not finished yet";
    if (has_result(member, "unknown"))
        return "the member was busy or unreachable when the change began, or has restarted since";
    if (is_silent(member)) return "the member does not answer, and may still make the change";
    return has_result(member, "unreachable") ? "the member has not confirmed the change" : NULL;
}

static void print_member_result(const redisReply *member, bool json)
{
    const redisReply *messages = messages_in(member);
    const char *explanation = explain_result(member);
    json_t *list = json ? json_array() : NULL;

    if (!json)
        printf("%s: %s\n", PLAIN(140, link_text(member, "node")),
               PLAIN(40, link_text(member, "result")));
    for (size_t i = 0; i < messages->elements + (explanation != NULL); i++) {
        struct loom_slice text =
            i < messages->elements ? bulk_of(messages->element[i]) : slice_of_text(explanation);

        if (slice_is(text, "unreachable") || slice_is(text, "timeout")) continue;
        if (json) json_push(&list, json_of_text(text));
        else printf("  %s\n", PLAIN(1024, text));
    }
    if (json)
        print_json(JSON_OF({"node", json_of_text(link_text(member, "node"))},
                           {"result", json_of_text(link_text(member, "result"))},
                           {"messages", list}));
}

/* report_results() waits for the change in `reply`, prints each member's result, and frees it. */
static int report_results(struct link *link, redisReply *reply, bool json, const char *done,
                          struct error *error)
{
    int rc = await_results(link, &reply, error);

    if (rc != 0) {
        freeReplyObject(reply);
        return error_wrap(error, "the change has begun, but its result is unknown");
    }
    const redisReply *members = members_in(reply);
    size_t n_failed = members->elements - count_results(members, "applied");

    for (size_t i = 0; i < members->elements; i++) print_member_result(members->element[i], json);
    if (n_failed > 0)
        rc = error_set(error, LOOM_E_STATE,
                       "the change is incomplete on %zu of %zu members. Remove the cause and "
                       "repeat the command, or restart those that need it",
                       n_failed, members->elements);
    else if (!json) puts(done);
    freeReplyObject(reply);
    return rc;
}

/* ---- the commands ---------------------------------------------------------------------------- */

int apply_reload(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct confirmation confirmation = {0};
    redisReply *reply = NULL;

    text_add(&confirmation.effects,
             "Every member will read its configuration again, and may then refuse it.\n");
    size_t harmless_bytes = confirmation.effects.used;

    if (args->dry_run || !args->yes)
        warn_of_limits(link, WORDS("LOOM.APPLY", "LIMITS", "ALL"), true, &confirmation);
    confirmation.is_harmless = confirmation.effects.used == harmless_bytes;
    int rc = confirm_effects(&confirmation, args, error);

    if (rc == 0) rc = ask_apply(link, WORDS("LOOM.APPLY", "RELOAD"), &reply, error);
    if (rc == 0)
        return report_results(link, reply, args->json, "OK. Every member has reloaded.", error);
    freeReplyObject(reply);
    return rc;
}

int apply_set(struct link *link, const struct ctl_args *args, struct error *error)
{
    redisReply *reply = NULL;
    int rc =
        ask_apply(link, WORDS("LOOM.APPLY", "SET", args->words[0], args->words[1]), &reply, error);

    if (rc == 0)
        return report_results(link, reply, args->json,
                              "OK. The change lasts on each member until that member restarts. To "
                              "keep it, put it into every member's file.",
                              error);
    freeReplyObject(reply);
    return link->refusal & REFUSAL_CLUSTER_WIDE ? APPLY_CLUSTER_WIDE : rc;
}
