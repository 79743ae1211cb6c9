/* This file applies the newest settings record, and runs the steps of a change (protocol.h). */
#include "plugins/internal/cluster/settings/protocol.h"

#include <stdio.h>
#include <stdlib.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/random.h"
#include "plugins/internal/cluster/membership/reconciler.h"

#define POLL_MS 500u /* The longest pause between two questions to a member that is awaited. */
#define POLL_MIN_MS 5u
#define REPLICAS "cluster.replicas"
#define ATTEMPTS_MAX 100u /* A command ends after this many other changes have come first. */

#define SETTINGS_MEMBERS_EACH(member, p)                                                           \
    for (const struct settings_member *member = (p)->members;                                      \
         member < (p)->members + (p)->n_members; member++)

static void publish_reason(struct settings_protocol *p, char *to, const char *reason)
{
    pthread_mutex_lock(&p->lock);
    snprintf(to, SETTINGS_REASON_BYTES, "%.*s", (int)SETTINGS_REASON_BYTES - 1, reason);
    pthread_mutex_unlock(&p->lock);
}

bool settings_publish(struct settings_protocol *p, struct text *to, struct text *from)
{
    bool is_new = !from->failed && !slice_equal(text_bytes(to), text_bytes(from));
    struct text unused = is_new ? *to : *from;

    pthread_mutex_lock(&p->lock);
    if (is_new) *to = *from;
    if (is_new) p->files_digest = setting_list_files_digest(text_bytes(&p->files));
    pthread_mutex_unlock(&p->lock);
    text_free(&unused);
    *from = (struct text){0};
    return is_new;
}

static void restart_timers(struct settings_protocol *p)
{
    p->next_question_ms = p->next_apply_ms = p->next_edit_ms = 0;
    p->is_edit_refused = false;
}

void settings_protocol_read_files(struct settings_protocol *p, struct text *files)
{
    if (settings_publish(p, &p->files, files)) restart_timers(p);
}

/* ---- the record in use ----------------------------------------------------------------------- */

static void copy_table(struct settings_protocol *p)
{
    struct cluster *c = p->cluster;
    struct text record = {0};

    pthread_mutex_lock(&c->lock);
    p->n_members = c->members->n;
    p->is_behind = false;
    for (uint32_t i = 0; i < p->n_members; i++) {
        const struct members_node *node = &c->members->all[i];

        p->members[i].id = node->id;
        p->members[i].is_voter = !node->labels.is_reader && node->state != MEMBER_LEAVING;
        memcpy(p->members[i].name, node->name, sizeof node->name);
    }
    for (uint32_t i = 0; i < cluster_n_peers(c); i++)
        if (peer_is_present(&c->transport->peers[i]) &&
            c->transport->peers[i].members_epoch > c->members->epoch)
            p->is_behind = true;
    text_add_bytes(&record, c->members->record.at, c->members->record.bytes);
    pthread_mutex_unlock(&c->lock);
    if (record.failed) p->n_members = 0; /* The members must belong to the record. */
    if (!settings_publish(p, &p->record, &record)) return;
    restart_timers(p);
    p->is_spread = false;
}

static void note_applied(struct cluster *c, struct loom_slice record)
{
    pthread_mutex_lock(&c->lock);
    settings_record_store(&c->groups->record.applied, record);
    STORE_RELEASE(c->groups->record.applied_id, settings_record_parse(record).id);
    pthread_mutex_unlock(&c->lock);
    cluster_wake(c);
}

static int apply_record(struct settings_protocol *p, struct error *error)
{
    struct cluster *c = p->cluster;
    uint64_t version = 0;

    if (p->record.used == 0 || clock_boot_ms() < p->next_apply_ms) return 0;
    int rc = p->hooks.apply(p->hooks.arg, text_bytes(&p->record), &version, error);

    if (rc != 0 && strncmp(p->failure, error->text, sizeof p->failure - 1) != 0)
        LOG_ERROR("config", "cannot apply the cluster-wide settings: %s", error->text);
    publish_reason(p, p->failure, rc != 0 ? error->text : "");
    pthread_mutex_lock(&p->lock);
    p->substituted_version = version;
    pthread_mutex_unlock(&p->lock);
    if (rc == 0) note_applied(c, text_bytes(&p->record));
    STORE_RELAXED(c->groups->record.has_failed, rc != 0);
    p->next_apply_ms = rc != 0 || version != 0 ? clock_boot_ms() + SETTINGS_RETRY_MS : UINT64_MAX;
    SETTINGS_MEMBERS_EACH (member, p)
        if (version != 0) settings_answer(p, member->id);
    return rc;
}

/* ---- the members ----------------------------------------------------------------------------- */

/* reachable_leader() returns the leader of the membership group, or the coordinator, or 0. */
static uint64_t reachable_leader(struct cluster *c)
{
    uint32_t group = wal_node_membership_id(c->wal_node);

    return cluster_is_cache(c) || cluster_is_led(c, group) ? leader_of(c, group) : 0;
}

/* first_unconfirmed() returns a member that is not known to have confirmed the record, or NULL. It
 * prefers one that is connected. */
static const struct settings_member *first_unconfirmed(struct settings_protocol *p)
{
    uint64_t id = settings_fields_of(&p->record).id;
    const struct settings_member *found = NULL;
    bool is_settled = p->settled_id == id;

    SETTINGS_MEMBERS_EACH (member, p) {
        const struct settings_peer peer = settings_peer_of(p, member->id);

        is_settled |= peer.settled_id == id && p->step != CHANGE_CONFIRMING;
        if (peer.confirmed_id != id && (found == NULL || !node_is_present(p->cluster, found->id)))
            found = member;
    }
    if ((found != NULL && !is_settled) || p->n_members == 0) return found;
    pthread_mutex_lock(&p->lock);
    p->settled_id = id;
    pthread_mutex_unlock(&p->lock);
    return NULL;
}

/* first_substituting() returns a member that does not use a value of this or a later version. */
static const struct settings_member *first_substituting(struct settings_protocol *p,
                                                        uint64_t version)
{
    SETTINGS_MEMBERS_EACH (member, p)
        if (settings_peer_of(p, member->id).substituted_version >= version) return member;
    return NULL;
}

static bool has_edit(const struct settings_protocol *p)
{
    return p->files_digest != setting_list_files_digest(settings_fields_of(&p->record).list);
}

static uint64_t replicas_in(const struct settings_protocol *p, const char *value)
{
    uint64_t replicas = strtoul(value, NULL, 10);

    return replicas != 0 ? replicas : p->hooks.default_replicas;
}

/* starts_replication() returns true if this node's edit raises cluster.replicas from 1 and changes
 * nothing else. Such an edit needs only the files of all voting members but one, because the
 * restart of that member would be an outage. A larger edit is not divided, because its other part
 * may raise a limit for the new replicas. */
static bool starts_replication(const struct settings_protocol *p)
{
    const struct settings_fields present = settings_fields_of(&p->record);
    const struct loom_slice files = text_bytes(&p->files);
    uint64_t replicas = replicas_in(p, setting_find(files, REPLICAS).file_value), n_voters = 0;

    SETTINGS_MEMBERS_EACH (member, p) n_voters += member->is_voter;
    return present.replicas == 1 && replicas > 1 && replicas <= n_voters &&
           strcmp(setting_find(present.list, REPLICAS).file_value, "1") == 0 &&
           setting_list_files_digest_without(files, REPLICAS) ==
               setting_list_files_digest_without(present.list, REPLICAS);
}

/* edit_is_agreed() returns true if all voting members have read this node's edit, or all but one
 * for starts_replication(). *ret_rank is the number of voters before this node. */
static bool edit_is_agreed(struct settings_protocol *p, uint32_t *ret_rank)
{
    const struct settings_member *other = NULL;
    char obstacle[SETTINGS_REASON_BYTES] = "";
    bool is_edited = has_edit(p);
    bool may_skip_one = starts_replication(p);
    uint32_t n_voters = 0;

    *ret_rank = MEMBERS_MAX;
    SETTINGS_MEMBERS_EACH (member, p) {
        if (!is_edited || !member->is_voter) continue;
        if (member->id == cluster_self(p->cluster)) *ret_rank = n_voters;
        else if (!node_is_present(p->cluster, member->id)) other = member;
        else if (settings_peer_of(p, member->id).files_digest != p->files_digest) {
            if (!may_skip_one && other == NULL) other = member;
            may_skip_one = false;
        }
        n_voters++;
    }
    if (other != NULL)
        snprintf(obstacle, sizeof obstacle, "%s %s", other->name,
                 node_is_present(p->cluster, other->id)
                     ? "has read other values. Compare them with loomctl config diff"
                     : "is unreachable");
    if (other == NULL && *ret_rank < MEMBERS_MAX) return true;
    publish_reason(p, p->obstacle, obstacle);
    p->next_edit_ms = 0;
    p->is_edit_refused = false;
    return false;
}

/* ---- the steps of a change ------------------------------------------------------------------- */

/* build_record() sets p->next. It returns 1 if no value changes. */
static int build_record(struct settings_protocol *p, struct error *error)
{
    const struct settings_fields present = settings_fields_of(&p->record);
    struct text list = {0};
    bool has_changed = true;
    uint64_t id = 0;
    char head[25];

    text_add_bytes(&list, present.list.data, present.list.len);
    if (p->is_edit) setting_list_edit(&list, text_bytes(&p->files), present.version + 1);
    else has_changed = setting_list_override(&list, p->command.changes, present.version + 1);
    uint64_t replicas = replicas_in(p, setting_find(text_bytes(&list), REPLICAS).value);

    while (id == 0) random_entropy(&id, sizeof id);
    le_put(le_put(le_put(le_put(head, present.version + 1, 8), id, 8), present.id, 8), replicas, 1);
    text_free(&p->next);
    text_add_bytes(&p->next, head, sizeof head);
    text_add_bytes(&p->next, text_bytes(&list).data, list.used);
    p->next.failed |= list.failed;
    text_free(&list);
    if (p->next.failed) return error_set(error, LOOM_E_NOMEM, "out of memory for the settings");
    if (p->next.used <= SETTINGS_RECORD_BYTES_MAX) return !has_changed;
    return error_set(error, LOOM_E_LIMIT,
                     "the cluster-wide settings need %zu bytes, but the limit is %u", p->next.used,
                     SETTINGS_RECORD_BYTES_MAX);
}

static void enter_step(struct settings_protocol *p, enum settings_step step)
{
    p->step = step;
    p->step_ms = clock_boot_ms();
    p->next_question_ms = 0;
}

static bool is_overdue(const struct settings_protocol *p)
{
    return clock_boot_ms() >= p->step_ms + SETTINGS_STEP_MS;
}

/* Each step returns LOOM_E_BUSY while the change goes on, and otherwise the outcome. */
static int step_prepare(struct settings_protocol *p, struct error *error)
{
    bool has_leader = p->n_members > 0 && reachable_leader(p->cluster) != 0;
    int rc = build_record(p, error);

    if (rc < 0) return rc;
    /* The values that all members use need no record, unless another change may be on its way. */
    if (rc == 1 && !p->command.needs_record && has_leader && !p->is_behind &&
        p->doubted_id != settings_fields_of(&p->record).id && first_unconfirmed(p) == NULL &&
        first_substituting(p, 1) == NULL)
        return 0;
    rc = has_leader ? 0 : error_set(error, LOOM_E_STATE, "no majority of the members is reachable");
    SETTINGS_MEMBERS_EACH (member, p)
        if (rc == 0 && (p->is_edit || !p->command.is_forced) &&
            !node_is_present(p->cluster, member->id))
            rc = error_set(
                error, LOOM_E_STATE,
                "%s is unreachable. Start or remove it, or use --force with loomctl config set "
                "or reset",
                member->name);
    if (rc != 0) return p->is_edit || clock_boot_ms() >= p->command.until_ms ? rc : LOOM_E_BUSY;
    if (!p->is_edit && ++p->n_attempts > ATTEMPTS_MAX)
        return error_set(error, LOOM_E_TIMEOUT, "%u other changes came first", ATTEMPTS_MAX);
    enter_step(p, CHANGE_VALIDATING);
    return LOOM_E_BUSY;
}

static int step_validate(struct settings_protocol *p, struct error *error)
{
    const struct settings_fields next = settings_fields_of(&p->next);
    bool is_forced = !p->is_edit && p->command.is_forced;
    bool must_restart = next.previous_id != settings_fields_of(&p->record).id;
    const struct settings_member *awaited = NULL;
    uint32_t rank;

    SETTINGS_MEMBERS_EACH (member, p) {
        const struct settings_peer peer = settings_peer_of(p, member->id);

        if (peer.validated_id == next.id && *peer.refusal != '\0' && !must_restart)
            return error_set(error, LOOM_E_CONFIG, "%s cannot apply it: %s", member->name,
                             peer.refusal);
        if (peer.validated_id == next.id) continue;
        if (node_is_present(p->cluster, member->id)) awaited = member;
        else must_restart |= !is_forced;
    }
    if (awaited != NULL && !must_restart && !is_overdue(p)) return LOOM_E_BUSY;
    if (awaited != NULL && !must_restart && !is_forced)
        return error_set(error, LOOM_E_TIMEOUT, "%s is connected, but has not answered in %u s",
                         awaited->name, SETTINGS_STEP_MS / 1000);
    /* The answers carry the present digests. They may have shown that an edit was withdrawn, or
     * have revealed an earlier edit, which must not undo the command. */
    bool is_agreed = edit_is_agreed(p, &rank);

    if (!p->is_edit) must_restart |= is_agreed && !p->is_edit_refused;
    else must_restart |= !is_agreed || setting_list_files_digest(next.list) != p->files_digest;
    enter_step(p, must_restart || p->n_members == 0 ? CHANGE_NONE : CHANGE_PROPOSING);
    return LOOM_E_BUSY;
}

static int step_propose(struct settings_protocol *p, struct error *error)
{
    const struct settings_fields present = settings_fields_of(&p->record);
    const struct settings_fields next = settings_fields_of(&p->next);

    if (present.id == next.previous_id && !is_overdue(p)) return LOOM_E_BUSY;
    if (present.id == next.id && p->is_edit) return 0;
    /* A Raft log has one record for each version. In cache mode, a record can be lost again. */
    bool has_lost =
        present.id != next.id && present.version == next.version && !cluster_is_cache(p->cluster);

    p->was_proposed |= !p->is_edit && !has_lost;
    if (present.id == next.previous_id)
        return error_set(error, LOOM_E_TIMEOUT, "the change was not committed in %u s",
                         SETTINGS_STEP_MS / 1000);
    enter_step(p, present.id == next.id ? CHANGE_CONFIRMING : CHANGE_NONE);
    return LOOM_E_BUSY;
}

static int step_confirm(struct settings_protocol *p, struct error *error)
{
    if (settings_fields_of(&p->record).id != settings_fields_of(&p->next).id)
        return error_set(error, LOOM_E_STATE, "another change came before all members had it");
    const struct settings_member *awaited = first_unconfirmed(p);
    const struct settings_member *other =
        first_substituting(p, settings_fields_of(&p->next).version);

    if (other != NULL) return error_set(error, LOOM_E_CONFIG, "%s cannot apply it", other->name);
    if (awaited == NULL) return p->n_members > 0 ? 0 : LOOM_E_BUSY;
    if (!is_overdue(p) && (!p->command.is_forced || node_is_present(p->cluster, awaited->id)))
        return LOOM_E_BUSY;
    return error_set(error, LOOM_E_TIMEOUT,
                     "the change is committed, and %s will use it too, but has not confirmed that",
                     awaited->name);
}

/* All voting members find the edit. They take turns, because a validation may start processes. */
static void choose_change(struct settings_protocol *p)
{
    uint64_t now_ms = clock_boot_ms();
    uint32_t rank;
    bool is_agreed = edit_is_agreed(p, &rank);
    uint64_t pause_ms = p->is_edit_refused ? (rank + 1ull) * SETTINGS_RETRY_MS : rank * POLL_MS;

    if (is_agreed && p->next_edit_ms == 0) p->next_edit_ms = now_ms + pause_ms;
    p->is_edit =
        is_agreed && (now_ms >= p->next_edit_ms || (p->has_command && !p->is_edit_refused));
    if (p->is_edit || p->has_command) enter_step(p, CHANGE_PREPARING);
}

static void end_change(struct settings_protocol *p, int rc, struct error *error)
{
    p->step = CHANGE_NONE;
    if (!p->is_edit) {
        p->outcome = rc != 0 ? *error : (struct error){0};
        p->has_command = false;
        return;
    }
    if (rc == LOOM_E_CONFIG && strncmp(p->obstacle, error->text, sizeof p->obstacle - 1) != 0)
        LOG_WARN("config", "edit of cluster-wide settings postponed: %s", error->text);
    publish_reason(p, p->obstacle, rc != 0 ? error->text : "");
    p->is_edit_refused = rc != 0;
    p->next_edit_ms = 0;
}

static void advance_change(struct settings_protocol *p)
{
    static int (*const steps[])(struct settings_protocol *, struct error *) = {
        NULL, step_prepare, step_validate, step_propose, step_confirm};
    struct error error = {0};

    if (p->step == CHANGE_NONE) choose_change(p);
    int rc = p->step != CHANGE_NONE ? steps[p->step](p, &error) : LOOM_E_BUSY;

    if (rc != LOOM_E_BUSY) end_change(p, rc, &error);
}

/* send_due() asks the members whose answers are missing, so an idle cluster sends nothing. */
static void send_due(struct settings_protocol *p, bool is_settled)
{
    uint64_t now_ms = clock_boot_ms(), pause_ms = POLL_MIN_MS + (now_ms - p->step_ms) / 4;
    uint64_t leader = reachable_leader(p->cluster);

    if (now_ms < p->next_question_ms) return;
    p->next_question_ms =
        now_ms + (p->step != CHANGE_NONE && pause_ms < POLL_MS ? pause_ms : POLL_MS);
    if (p->step == CHANGE_PROPOSING && leader != 0)
        settings_propose(p, leader, text_bytes(&p->next));
    bool compares_files = has_edit(p);

    SETTINGS_MEMBERS_EACH (member, p) {
        const struct settings_peer peer = settings_peer_of(p, member->id);

        if (p->step == CHANGE_VALIDATING && peer.validated_id != settings_fields_of(&p->next).id)
            settings_ask(p, member->id, text_bytes(&p->next), p->is_edit ? "" : p->command.client);
        else if ((!is_settled && peer.confirmed_id != settings_fields_of(&p->record).id) ||
                 (compares_files && member->is_voter && peer.files_digest != p->files_digest))
            settings_ask(p, member->id, slice_of("", 0), "");
    }
}

uint32_t settings_protocol_tick(struct settings_protocol *p)
{
    enum settings_step step = p->step;

    copy_table(p);
    apply_record(p, &(struct error){0});
    if (!cluster_is_formed(p->cluster)) p->n_members = 0;
    advance_change(p);
    /* No other record is validated before this node's own is confirmed, so it stays the newest. */
    if (p->step != CHANGE_CONFIRMING) settings_answer_questions(p);
    const struct settings_member *awaited = first_unconfirmed(p);

    p->is_spread = awaited == NULL || !node_is_present(p->cluster, awaited->id);
    send_due(p, awaited == NULL);
    uint64_t now_ms = clock_boot_ms();

    return step != p->step || now_ms >= p->next_question_ms
               ? 0
               : (uint32_t)(p->next_question_ms - now_ms);
}

void settings_protocol_begin(struct settings_protocol *p, const struct settings_command *command)
{
    p->command = *command;
    p->has_command = true;
    p->was_proposed = false;
    p->n_attempts = 0;
}

/* ---- opening and closing --------------------------------------------------------------------- */

int settings_protocol_open(struct settings_protocol *p, struct cluster *cluster,
                           const struct settings_hooks *hooks, const struct text *files,
                           struct error *error)
{
    p->cluster = cluster;
    p->hooks = *hooks;
    pthread_mutex_init(&p->lock, NULL);
    text_add_bytes(&p->files, files->at, files->used);
    p->files_digest = setting_list_files_digest(text_bytes(&p->files));
    p->is_edit = true;
    if (files->failed || p->files.failed)
        return error_set(error, LOOM_E_NOMEM, "out of memory for the settings");
    if (build_record(p, error) != 0) return error->code;
    note_applied(cluster, text_bytes(&p->next));
    cluster->groups->record.wake = hooks->wake;
    cluster->groups->record.arg = hooks->arg;
    cluster_listen(cluster, BROADCAST_SETTINGS, settings_receive, p);
    return 0;
}

int settings_protocol_restore(struct settings_protocol *p, struct error *error)
{
    copy_table(p);
    return apply_record(p, error);
}

void settings_protocol_close(struct settings_protocol *p)
{
    p->cluster->groups->record.wake = NULL;
    for (size_t i = 0; i <= CLUSTER_NODES_MAX; i++) text_free(&p->peers[i].question);
    text_free(&p->record);
    text_free(&p->files);
    text_free(&p->next);
    pthread_mutex_destroy(&p->lock);
}
