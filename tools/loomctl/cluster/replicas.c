/* This file implements `loomctl cluster replicas N`, which changes the number of voters of each
 * Raft group. */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/cluster/cluster_confirm.h"
#include "tools/loomctl/commands.h"

#define POLL_MS 100
/* The request is repeated this often, because a change of leader can discard a proposal. */
#define REQUEST_EVERY_POLLS 20
#define POLLS_MAX 600

static int ask_replicas(struct link *link, uint64_t *ret, struct error *error)
{
    redisReply *status = NULL;
    int rc = link_ask_for(link, REDIS_REPLY_ARRAY, WORDS("LOOM.CLUSTER", "STATUS"), &status, error);
    const redisReply *n = rc == 0 ? link_field(status, "replicas", REDIS_REPLY_INTEGER) : NULL;

    if (n != NULL) *ret = (uint64_t)n->integer;
    else if (rc == 0) rc = link_unexpected(link, "LOOM.CLUSTER STATUS", error);
    freeReplyObject(status);
    return rc;
}

static int await_replicas(struct link *link, const char *n_text, uint64_t n, struct error *error)
{
    for (unsigned poll = 1; poll <= POLLS_MAX; poll++) {
        uint64_t now = 0;
        int rc = ask_replicas(link, &now, error);

        if (rc != 0 || now == n) return rc;
        if ((rc = interrupt_check(error)) != 0) return rc;
        if (poll % REQUEST_EVERY_POLLS == 0)
            link_run(link, WORDS("LOOM.CLUSTER", "REPLICAS", n_text), &(struct error){0});
        usleep(POLL_MS * 1000);
    }
    return error_set(error, LOOM_E_TIMEOUT,
                     "the cluster has not stored the number of replicas after %d s. Check that "
                     "the membership group has a leader (loomctl cluster status), and try again",
                     POLLS_MAX * POLL_MS / 1000);
}

int cluster_run_replicas(struct link *link, const struct ctl_args *args, struct error *error)
{
    const char *n_text = args->words[0];
    uint64_t n;

    if (!bytes_to_u64(slice_of_text(n_text), &n))
        return error_set(error, LOOM_E_CONFIG,
                         "invalid number of replicas '%.40s': expected a number, such as 3",
                         n_text);
    int rc = cluster_confirm_replicas(link, args, n, error);

    if (rc == 0) rc = cluster_request_change(link, "REPLICAS", n_text, error);
    interrupt_watch();
    if (rc == 0) rc = await_replicas(link, n_text, n, error);
    if (rc != 0) return rc;
    if (n == 1) fputs("warning: with one replica, a lost disk loses its keys\n", stderr);
    if (n % 2 == 0)
        fprintf(stderr,
                "warning: %" PRIu64 " replicas tolerate no more failures than %" PRIu64
                ". Use an odd number\n",
                n, n - 1);
    return print_done(args->json, "OK. The groups are changing their members. Follow that with: "
                                  "loomctl cluster status");
}
