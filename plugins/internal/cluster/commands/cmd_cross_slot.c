/* This file implements LOOM.CLUSTER CROSSSLOT. It collects every node's counts of the requests that
 * a split would break (struct cross_slot_use).
 *
 * A node answers the survey in the format of INFO, with one line for each database that had such a
 * request. Another line counts the handshakes of clients that would become cluster clients. A later
 * release can add fields.
 *
 *   db0:requests=12,divisible=9,last_command=exec,last_age_s=3
 *   mode_detection:requests=2 */
#include <inttypes.h>

#include "core/base/clock.h"
#include "core/server/survey.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/options.h"
#include "plugins/internal/common/reply_helpers.h"

void cross_slot_surveyed(struct server *server, struct loom_slice question, struct text *answer)
{
    const struct clustering *own = clustering_of(server);
    uint64_t now_ms = clock_unix_ms();

    (void)question;
    if (LOAD_RELAXED(own->client_view) != CONFIG_VIEW_STANDALONE)
        text_add(answer, "mode_detection:requests=%" PRIu64 "\r\n",
                 LOAD_RELAXED(own->n_maps_refused));
    for (uint8_t db = 0; db < STORE_DBS; db++) {
        const struct cross_slot_use *use = store_cross_slot(server->store, db);
        const char *command = LOAD_RELAXED(use->last_command);
        uint64_t last_ms = LOAD_RELAXED(use->last_ms);

        if (command == NULL) continue;
        text_add(answer,
                 "db%u:requests=%" PRIu64 ",divisible=%" PRIu64
                 ",last_command=%s,last_age_s=%" PRIu64 "\r\n",
                 db, LOAD_RELAXED(use->n), LOAD_RELAXED(use->n_divisible), command,
                 now_ms > last_ms ? (now_ms - last_ms) / 1000 : 0);
    }
}

static void reply_cross_slot(struct call *call, const struct survey *survey)
{
    reply_array(call->reply, survey->n_answers);
    for (size_t i = 0; i < survey->n_answers; i++) {
        const struct survey_answer *answer = &survey->answers[i];

        reply_map(call->reply, 3);
        reply_pair_text(call->reply, "name", answer->node);
        reply_pair_text(call->reply, "failure", answer->failure != NULL ? answer->failure : "");
        reply_text(call->reply, "info");
        reply_bulk(call->reply, answer->bytes.data, answer->bytes.len);
    }
}

void cross_slot_run(struct call *call)
{
    if (require_cluster(call))
        survey_run(call, &cluster_module, slice_of("", 0), false, reply_cross_slot);
}
