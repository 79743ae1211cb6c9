/* This file runs the surveys that involve no other node (see survey.h). */
#include "core/server/survey.h"

void survey_run(struct call *call, const struct module *module, struct loom_slice question,
                bool local, void (*finish)(struct call *call, const struct survey *survey))
{
    struct server *server = server_of(call);
    struct survey_answer own = {.node = server->cluster != NULL ? server->config->node.id : ""};
    struct text answer = {0};

    if (server->cluster != NULL && !local) {
        server->broadcast->survey(call, module, question, finish);
        return;
    }
    module->surveyed(server, question, &answer);
    own.bytes = text_bytes(&answer);
    if (answer.failed) call_failed(call, LOOM_E_NOMEM);
    else finish(call, &(struct survey){question, &own, 1});
    text_free(&answer);
}
