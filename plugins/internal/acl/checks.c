/* This file implements the doctor's checks of the credentials, which each node configures itself.
 *
 * Members compare short fingerprints. A fingerprint would help to guess a password offline, so it
 * goes only to the peers, and no finding shows it. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/hash.h"
#include "plugins/internal/acl/acl.h"
#include "plugins/internal/doctor/api.h"

#define FINGERPRINT_BYTES 9u /* Eight hexadecimal digits and a comma. */
#define FINGERPRINTS_MAX 32u

static void state_password_required(struct diagnosis *d)
{
    d->property(d, "password", server_password_required(d->server) ? "required" : "not required");
}

static void report_password_missing(struct diagnosis *d,
                                    const struct property_difference *difference)
{
    d->report(d, FINDING_BAD, "",
              "password missing on some members: a password is %s. Set server.requirepass on "
              "every node, and send SIGHUP",
              difference->summary);
}

static void state_passwords(struct diagnosis *d)
{
    struct user *user = user_table_find(&acl_of(d->server)->user_table, USER_DEFAULT, NULL);
    char list[FINGERPRINTS_MAX * FINGERPRINT_BYTES + 1] = "";

    for (uint32_t i = 0; user->is_on && i < user->n_hashes && i < FINGERPRINTS_MAX; i++)
        snprintf(list + i * FINGERPRINT_BYTES, FINGERPRINT_BYTES + 1, "%08" PRIx32 ",",
                 (uint32_t)hash_key(user_hash_at(user, i).data, LOGIN_HASH_BYTES, 0, 0));
    if (!user_is_open(user)) d->property(d, "passwords", list);
    user_drop(user);
}

/* name_others() lists the members whose value lacks `part`, or is not the first value if `part` is
 * NULL. It returns false if there is no such member. */
static bool name_others(const struct property_difference *difference, const char *part,
                        char ret[FINDING_TEXT_BYTES])
{
    size_t used = 0;

    for (size_t i = 1; i < difference->n && used < FINDING_TEXT_BYTES; i++)
        if (part != NULL ? strstr(difference->values[i], part) == NULL
                         : strcmp(difference->values[i], difference->values[0]) != 0)
            used += (size_t)snprintf(ret + used, FINDING_TEXT_BYTES - used, "%s%s",
                                     used > 0 ? ", " : "", difference->nodes[i]);
    return used > 0;
}

/* report_passwords() accepts lists that have a password in common, as in a rotation. */
static void report_passwords(struct diagnosis *d, const struct property_difference *difference)
{
    char one[FINGERPRINT_BYTES + 1], others[FINDING_TEXT_BYTES];

    for (const char *at = difference->values[0]; strlen(at) >= FINGERPRINT_BYTES;
         at += FINGERPRINT_BYTES) {
        snprintf(one, sizeof one, "%.*s", (int)FINGERPRINT_BYTES, at);
        if (!name_others(difference, one, others)) return;
    }
    if (name_others(difference, NULL, others))
        d->report(
            d, FINDING_BAD, "",
            "passwords differ: no password of the default user works on all members, because "
            "%s differs from %s. Give every node the same server.requirepass, and send SIGHUP",
            difference->nodes[0], others);
}

static void state_local_users(struct diagnosis *d)
{
    struct user_table *table = &acl_of(d->server)->user_table;
    char text[FINGERPRINT_BYTES];
    uint32_t sum = 0;

    pthread_mutex_lock(&table->lock);
    for (uint32_t i = 0; i < table->local.n; i++)
        sum +=
            (uint32_t)hash_key(table->local.all[i]->line.data, table->local.all[i]->line.len, 0, 0);
    pthread_mutex_unlock(&table->lock);
    snprintf(text, sizeof text, "%08" PRIx32, sum);
    d->property(d, "users", text);
}

static void report_local_users(struct diagnosis *d, const struct property_difference *difference)
{
    char others[FINDING_TEXT_BYTES];

    if (name_others(difference, NULL, others))
        d->report(
            d, FINDING_WARN, "",
            "users differ: the [users] section of %s differs from that of %s. Give every node "
            "the same section, and send SIGHUP",
            difference->nodes[0], others);
}

static void check_rotation(struct diagnosis *d)
{
    static const char *const names[] = {"server.second_password", "cluster.second_secret"};
    struct config *config = d->server->config;

    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        if (!config_lock_briefly(config)) return;
        const struct config_key *key = config_find(config, names[i]);
        bool is_set = key != NULL && *key->text != '\0';

        config_unlock(config);
        if (is_set)
            d->report(d, FINDING_NOTE, NULL,
                      "rotation unfinished: %s is set, so two values are accepted. Remove it when "
                      "the old value is no longer in use",
                      names[i]);
    }
}

const struct doctor_check acl_checks[] = {
    {"password_missing", .run = state_password_required, .differs = report_password_missing},
    {"passwords_differ", .run = state_passwords, .differs = report_passwords},
    {"users_differ", .run = state_local_users, .differs = report_local_users},
    {"rotation_unfinished", .run = check_rotation},
    {0},
};
