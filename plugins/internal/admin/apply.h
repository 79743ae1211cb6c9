/* LOOM.APPLY makes every member reload its configuration or change a local setting.
 *
 * A change can take longer than a survey waits, and must not block an I/O thread. Each member
 * therefore queues a job for its control thread, and keeps the result for later surveys.
 *
 * A client that can change discovery can choose the members. No member can therefore vouch for a
 * client, and the client of another node counts as remote (protection.h).
 *
 *   question   APPLY_FORMAT | u8 enum apply_action | u64 id | u8 is_socket_only |
 *              sender, address, user and name, each with a NUL | value
 *   answer     APPLY_FORMAT | u8 enum apply_result | messages, each with a NUL */
#ifndef PLUGINS_INTERNAL_ADMIN_APPLY_H
#define PLUGINS_INTERNAL_ADMIN_APPLY_H

#include "core/base/text.h"
#include "core/server/server.h"
#include "plugins/internal/admin/control.h"
#include "plugins/internal/common/protection.h"

#define APPLY_FORMAT "\3" /* It differs from the formats of the plugin's other surveys. */
#define APPLY_JOBS_MAX 16u

enum apply_action { APPLY_RELOAD, APPLY_SET, APPLY_RESULT, APPLY_LIMITS, APPLY_ACTIONS };

/* Of the first four results, a job has the highest that any of its changes has. */
enum apply_result {
    APPLY_APPLIED,
    APPLY_WAITING, /* The cluster does not use a cluster-wide value of the file yet. */
    APPLY_NEEDS_RESTART,
    APPLY_REFUSED,
    APPLY_RUNNING,
    APPLY_UNKNOWN, /* The member does not have the job. */
    /* These three results answer APPLY_LIMITS. */
    APPLY_HARMLESS,
    APPLY_EVICTS_HERE,
    APPLY_EVICTS_EVERYWHERE,
    APPLY_RESULTS
};

/* The strings of a question are borrowed. All except `value` are followed by a NUL. */
struct apply_question {
    enum apply_action action;
    uint64_t id;
    bool is_socket_only; /* The sender's server.admin_socket_only. */
    /* The node that has received the command, and the client that has sent it. */
    struct loom_slice sender, address, user;
    struct loom_slice name, value; /* With APPLY_LIMITS, an empty name stands for the file. */
};

/* This is the route of the client whose question the thread is asking, and otherwise
 * ROUTE_REMOTE. */
extern thread_local enum client_route apply_asking_route;

struct apply_outcome {
    enum apply_result result;
    struct text messages;
    uint64_t discovery_swap; /* The number of the swap that the job has begun, or 0. */
};

struct apply_jobs {
    uint64_t n_queued, n_done; /* Job number n is in all[n % APPLY_JOBS_MAX]. */
    struct apply_job {
        struct control_job job; /* This member must be first, because the functions cast it. */
        uint64_t id;
        enum client_route route;
        bool is_reload;
        struct text question;
        /* The control thread fills in next_outcome without the lock. */
        struct apply_outcome outcome, next_outcome;
    } all[APPLY_JOBS_MAX];
};

extern const struct command apply_subcommands[];

/* apply_question_parse() returns false if `bytes` is not a valid question of LOOM.APPLY. */
bool apply_question_parse(struct loom_slice bytes, struct apply_question *ret);
/* apply_surveyed() answers the surveys of LOOM.APPLY on each node. [any I/O thread] */
void apply_surveyed(struct server *server, struct loom_slice question, struct text *answer);

/* apply_jobs_close() drops all jobs. Call it after control_close(). [control] */
void apply_jobs_close(struct server *server);

/* apply_find_setting() returns the setting that has this LoomCache or Redis name, or NULL. It needs
 * the lock of the configuration. apply_is_limit() returns true if a lower value can evict keys. */
const struct config_key *apply_find_setting(const struct config *config, struct loom_slice name);
bool apply_is_limit(const struct config_key *key);
/* apply_check_limits() answers APPLY_LIMITS. It adds a message for each limit that would become
 * lower, and changes nothing. [any-thread] */
enum apply_result apply_check_limits(struct config *config, const struct apply_question *question,
                                     struct text *messages);

#endif
