/* This file implements the test helpers that script_kit.h declares. */
#include "tests/unit/core/server/script_kit.h"

struct cmd_kit kit;
static struct reply output;

void script_kit_open(void) { cmd_kit_open(&kit, NULL); }

void script_kit_close(void)
{
    local_scripts_clear(local_scripts_of(&kit.server));
    languages_drop_caches();
    reply_free(&output);
    cmd_kit_close(&kit);
}

const char *script_say(const char *script)
{
    const struct loom_slice argv[] = {{"eval", 4}, {script, strlen(script)}, {"0", 1}};

    reply_begin(&output, 2, 0);
    execute_batch(&kit.loop.executor, &kit.conn.session, &output, &(struct execute_item){3, argv, NULL}, 1, kit.now_ms);
    reply_raw(&output, "", 1);
    return output.failed == REPLY_NO_FAILURE ? output.at : "-OOM";
}

void script_steps(const struct cmd_step *steps, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        const char *reply = script_say(steps[i].line);

        cr_expect_not_null(strstr(reply, steps[i].reply), "%s\nsaid %.300s\nnot %s", steps[i].line, reply,
                           steps[i].reply);
    }
}
