/* This protocol replaces the settings record (../placement/settings_record.h), in the steps that
 * README.md describes. It knows nothing of the configuration, never waits, and has no thread, so
 * both simulators run it.
 *
 * Thread: one thread calls all functions, unless they are marked otherwise. */
#ifndef PLUGINS_INTERNAL_CLUSTER_SETTINGS_PROTOCOL_H
#define PLUGINS_INTERNAL_CLUSTER_SETTINGS_PROTOCOL_H

#include "plugins/internal/cluster/node/node_layer.h"
#include "plugins/internal/cluster/settings/list.h"

#define SETTINGS_RETRY_MS 3000u /* The pause after a record that a node could not apply. */
#define SETTINGS_STEP_MS 8000u  /* The time limit of each step. */
#define SETTINGS_REASON_BYTES 400u

struct settings_hooks {
    /* validate() checks that this node could apply the next record. `client` is that of a command
     * at another node, or is empty. apply() puts a record into effect. If it has to substitute
     * values, it sets *ret_version to the newest of their versions, and is then repeated. Both
     * functions may block. */
    int (*validate)(void *arg, struct loom_slice record, const char *client, struct error *error);
    int (*apply)(void *arg, struct loom_slice record, uint64_t *ret_version, struct error *error);
    void (*wake)(void *arg); /* It must cause a tick soon. [any-thread] */
    void *arg;
    uint32_t default_replicas;
};

struct settings_command {
    struct loom_slice changes; /* As for setting_list_override(). Borrowed until the end. */
    const char *client;        /* A text for the other nodes' validate(). It is borrowed too. */
    uint64_t until_ms;         /* The command waits for an unreachable member until then. */
    bool is_forced;            /* True to go on without the unreachable members. */
    bool needs_record;         /* True to make a new record even if no value changes. */
};

/* This struct holds the last answer of a node, and its last question. */
struct settings_peer {
    uint64_t id;
    uint64_t files_digest, confirmed_id, settled_id, validated_id, substituted_version;
    char refusal[SETTINGS_REASON_BYTES];
    struct text question; /* It is empty unless a record waits for its validation here. */
    uint64_t answered_id;
    char own_refusal[SETTINGS_REASON_BYTES];
};

enum settings_step {
    CHANGE_NONE,
    CHANGE_PREPARING,
    CHANGE_VALIDATING,
    CHANGE_PROPOSING,
    CHANGE_CONFIRMING
};

struct settings_protocol {
    struct cluster *cluster;
    struct settings_hooks hooks;

    /* The lock protects the next members. Only the ticking thread changes those before `peers`, so
     * it reads them without the lock. No other lock is taken under it. */
    pthread_mutex_t lock;
    struct text record, files; /* The newest record, and the values of this node's files. */
    uint64_t files_digest, substituted_version;
    uint64_t settled_id;                  /* A record that every member has confirmed. */
    char failure[SETTINGS_REASON_BYTES];  /* Why `record` has not been applied, or "". */
    char obstacle[SETTINGS_REASON_BYTES]; /* Why the edit of this node's files waits, or "". */
    struct settings_peer peers[CLUSTER_NODES_MAX + 1]; /* As in the cluster, and then this node. */

    struct settings_member {
        uint64_t id;
        char name[MEMBERS_NAME_BYTES];
        bool is_voter;
    } members[MEMBERS_MAX];
    uint32_t n_members;
    bool is_spread;      /* True if every connected member has confirmed `record`. */
    bool is_behind;      /* True if a peer has a newer table. */
    uint64_t doubted_id; /* A record whose successor this node has validated. */

    /* The remaining members describe the change in progress, which is an edit or the command. */
    enum settings_step step;
    struct text next;
    bool is_edit, has_command;
    struct settings_command command;
    uint32_t n_attempts;
    bool was_proposed; /* After a failed command: true if the change may be in effect. */
    /* The outcome of the last command. LOOM_E_STATE means that a member or the leader was
     * unreachable, and LOOM_E_CONFIG that a member has refused the record. */
    struct error outcome;
    uint64_t step_ms, next_question_ms, next_apply_ms, next_edit_ms;
    bool is_edit_refused;
};

/* settings_protocol_open() prepares a zeroed struct, before the recovery. It copies the values that
 * the node has started with, as for setting_list_edit(). Close the struct even after an error.
 * Errors: LOOM_E_LIMIT if they do not fit into a record, and LOOM_E_NOMEM. */
int settings_protocol_open(struct settings_protocol *p, struct cluster *cluster,
                           const struct settings_hooks *hooks, const struct text *files,
                           struct error *error);
/* settings_protocol_close() goes between the end of the cluster thread and cluster_close(). */
void settings_protocol_close(struct settings_protocol *p);
/* settings_protocol_restore() applies the record of the file `members`, before the recovery. */
int settings_protocol_restore(struct settings_protocol *p, struct error *error);
/* settings_protocol_read_files() takes over *files, after the files were read again. */
void settings_protocol_read_files(struct settings_protocol *p, struct text *files);
/* settings_protocol_begin() starts a command. It has ended when p->has_command is false again. */
void settings_protocol_begin(struct settings_protocol *p, const struct settings_command *command);
/* settings_protocol_tick() does the work that is due, and returns the time until the next tick. */
uint32_t settings_protocol_tick(struct settings_protocol *p);

/* settings_publish() replaces *to under the lock, unless *from has failed, and frees *from. It
 * returns true after a change. */
bool settings_publish(struct settings_protocol *p, struct text *to, struct text *from);

static inline struct settings_fields settings_fields_of(const struct text *record)
{
    return settings_record_parse(text_bytes(record));
}

/* ---- messages.c ------------------------------------------------------------------------------ */

/* settings_receive() handles a message. [any-thread] */
int settings_receive(void *protocol, struct loom_slice payload);
/* settings_ask() asks a node for its state. With a record, the node also validates that. */
void settings_ask(struct settings_protocol *p, uint64_t id, struct loom_slice record,
                  const char *client);
void settings_propose(struct settings_protocol *p, uint64_t leader, struct loom_slice record);
/* settings_answer() sends this node's state to a node that has not asked. */
void settings_answer(struct settings_protocol *p, uint64_t id);
/* settings_answer_questions() validates the records that follow p->record. */
void settings_answer_questions(struct settings_protocol *p);
/* settings_peer_of() returns a copy without the question, which is zeroed before any answer. */
struct settings_peer settings_peer_of(struct settings_protocol *p, uint64_t id);

#endif
