/* This header declares the part of a survey (core/server/survey.h) that involves other nodes.
 *
 *   BROADCAST_SURVEY   u8 SURVEY_QUESTION | u64 sender | u64 survey id | module name | question
 *                      u8 SURVEY_ANSWER | u64 sender | u64 survey id | u8 outcome | answer
 *
 * A node ignores a message of another kind. */
#ifndef PLUGINS_INTERNAL_CLUSTER_SURVEYS_H
#define PLUGINS_INTERNAL_CLUSTER_SURVEYS_H

#include <sys/queue.h>

#include "core/server/survey.h"

struct surveys {
    pthread_mutex_t lock; /* This lock protects the next three members and the received answers. */
    LIST_HEAD(open_surveys, open_survey) open;
    uint32_t n_open;
    uint64_t last_id;
    uint32_t n_questions; /* The atomic number of received questions that await their answer. */
};

/* surveys_start() makes the node answer questions. Call it before the cluster bus starts. */
void surveys_start(struct server *server);
/* surveys_ask() implements survey() of struct broadcast_ops. It runs on the client's thread. */
void surveys_ask(struct call *call, const struct module *module, struct loom_slice question,
                 void (*finish)(struct call *call, const struct survey *survey));
/* surveys_ask_unattended() implements ask() of struct survey_service. */
void surveys_ask_unattended(struct loop *loop, const struct module *module,
                            struct loom_slice question,
                            void (*finish)(struct server *server, const struct survey *survey));

#endif
