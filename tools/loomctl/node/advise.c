/* This file implements `loomctl advise`. The node formats the report. */
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/commands.h"

#define ADVICE_LINE_BYTES 1024

static void print_report_lines(struct loom_slice text)
{
    while (text.len > 0) puts(PLAIN(ADVICE_LINE_BYTES, slice_cut(&text, '\n')));
}

int advise_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    redisReply *reply = NULL;
    int rc = link_ask_for(link, REDIS_REPLY_STRING,
                          WORDS("LOOM.ADVISOR", args->json ? "REPORT" : "SHOW"), &reply, error);

    if (rc == 0 && args->json) puts(reply->str);
    else if (rc == 0) print_report_lines(bulk_of(reply));
    freeReplyObject(reply);
    return rc;
}
