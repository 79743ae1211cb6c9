/* A survey lets a command ask every node of the cluster a question, and combine the answers into
 * one reply. On each node, the module's surveyed() hook (module.h) writes the answer. A standalone
 * node asks only itself, so a module needs no separate code for that case.
 *
 * A question is sent once, outside the Raft logs, and needs no quorum. A node without a link is
 * reported at once, and a silent node after SURVEY_TIMEOUT_MS. Such a node may still have received
 * the question. The module defines the format of questions and answers, and must version it. */
#ifndef CORE_SERVER_SURVEY_H
#define CORE_SERVER_SURVEY_H

#include "core/server/module.h"

#define SURVEY_TIMEOUT_MS 2000u
#define SURVEY_BYTES_MAX (8u << 20) /* The maximum size of a question or an answer. */

struct survey_answer {
    const char *node; /* The node's name in the cluster, or "" on a standalone node. */
    /* NULL if the node has answered. Otherwise "unreachable", "timeout", "disconnected" after the
     * question was sent, "joining" if one of the two nodes is not a member yet, "unsupported" if
     * the node lacks the module, or "failed" if the answer was too large or memory ran out. */
    const char *failure;
    struct loom_slice bytes; /* The bytes that surveyed() wrote. They must be validated. */
};

/* Everything in a survey is borrowed until finish() returns. answers[0] is from this node. */
struct survey {
    struct loom_slice question;
    const struct survey_answer *answers;
    size_t n_answers;
};

/* survey_run() is called by a command's handler instead of writing a reply. It asks every node, or
 * only this node if `local` is true. finish() then runs on the same thread, possibly later, and
 * either writes the reply or calls survey_run() again. Its call has the client's session, but no
 * arguments. finish() does not run if the client has disconnected or survey_run() has replied with
 * an error. Other nodes cannot be asked from a transaction. A command that allows transactions
 * must not lock partitions in surveyed(). */
void survey_run(struct call *call, const struct module *module, struct loom_slice question,
                bool local, void (*finish)(struct call *call, const struct survey *survey));

/* The cluster plugin provides this service for a survey that no client waits for. Call ask() on the
 * loop's thread, in a cluster. finish() runs there later, unless memory ran out. */
#define SERVICE_SURVEY "survey"
struct survey_service {
    void (*ask)(struct loop *loop, const struct module *module, struct loom_slice question,
                void (*finish)(struct server *server, const struct survey *survey));
};

#endif
