/* This header is shared by the files that connect the protocol to a real node.
 *
 * Thread: the thread of the settings, unless marked otherwise. It may block, because it runs the
 * setters. */
#ifndef PLUGINS_INTERNAL_CLUSTER_SETTINGS_SETTINGS_PRIVATE_H
#define PLUGINS_INTERNAL_CLUSTER_SETTINGS_SETTINGS_PRIVATE_H

#include <sys/queue.h>

#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/settings/protocol.h"
#include "plugins/internal/cluster/settings/settings.h"
#include "plugins/internal/common/protection.h"

/* A command that waits for the thread. The texts of its pairs follow them. */
struct settings_request {
    STAILQ_ENTRY(settings_request) link;
    struct loop *loop;
    struct pending_reply *pending;
    uint64_t received_ms;
    /* These two are set instead of the pairs by settings_await_proposal(). */
    bool (*is_committed)(struct cluster *, const char *word);
    char word[CLUSTER_NAME_BYTES];
    unsigned flags;
    bool is_config_set;
    /* '1' if server.admin_socket_only is set and else '0', and the digit of the enum client_route.
     * The node, the address and the user follow, with spaces between them. */
    char client[SETTINGS_REASON_BYTES];
    char error[640]; /* The error reply without its '-', or "" after a success. */
    size_t n_pairs;
    struct config_pair pairs[];
};

struct settings {
    struct server *server;
    pthread_t thread;
    bool has_thread;
    struct settings_protocol protocol;

    /* protocol.lock protects the next members. Only the thread changes the list. */
    uv_cond_t has_work;
    bool is_stopping, is_woken;
    STAILQ_HEAD(settings_requests, settings_request) requests;
    size_t n_requests;
    struct text unapplied; /* The reason for each value of the record that is not in use here. */

    struct text applied;   /* The values in use. They are those of the files at first. */
    bool is_incomplete;    /* True if they differ from those of the record. */
    uint64_t attempted_id; /* The last record that settings_apply() has received. */
    /* The running command's changes. The local ones take effect together with its record. */
    struct text changes, local;
    struct error local_error;
    bool needs_record; /* True even if no cluster-wide value changes. */
};

/* ---- local.c --------------------------------------------------------------------------------- */

/* settings_read_files() returns the stated values of this node's files. It also marks the keys
 * whose edit has not taken effect. */
struct text settings_read_files(struct settings *s);
/* settings_stage() translates a request to s->changes and s->local, and tries it on this node. */
int settings_stage(struct settings *s, const struct settings_request *request, size_t *ret_at,
                   struct error *error);
/* These two functions implement struct settings_hooks. */
int settings_validate(void *settings, struct loom_slice record, const char *client,
                      struct error *error);
int settings_apply(void *settings, struct loom_slice record, uint64_t *ret_version,
                   struct error *error);
/* settings_are_socket_only() returns the value of server.admin_socket_only. [any-thread] */
bool settings_are_socket_only(struct config *config);

#endif
