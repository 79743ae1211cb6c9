/* health.c - see health.h. */
#include "modules/observe/health.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/metric.h"
#include "core/replica/cluster.h"
#include "modules/durable/durability.h"

/* Text in a buffer of fixed size; what does not fit is left out. */
struct text {
    char at[HEALTH_BODY_BYTES];
    size_t n;
};

static void say(struct text *text, const char *format, ...) LOOM_PRINTF(2, 3);
static void say(struct text *text, const char *format, ...)
{
    size_t room = sizeof text->at - text->n;
    va_list args;
    int n;

    va_start(args, format);
    n = vsnprintf(text->at + text->n, room, format, args);
    va_end(args);
    if (n > 0) text->n += (size_t)n < room ? (size_t)n : room - 1;
}

/* A JSON string; at most 255 bytes of it. */
static void say_string(struct text *text, const char *value)
{
    say(text, "\"");
    for (size_t i = 0; i < 255 && value[i] != '\0'; i++) {
        unsigned char c = (unsigned char)value[i];
        if (c == '"' || c == '\\') say(text, "\\%c", c);
        else if (c < 0x20 || c == 0x7f) say(text, "\\u%04x", c);
        else say(text, "%c", c);
    }
    say(text, "\"");
}

/* What the disk says; false: this node has none. */
static bool ask_disk(const struct server *server, struct replica_status *ret)
{
    if (server->replica == NULL) return false;
    replica_status(server->replica, ret);
    return true;
}

static bool recovers(const struct server *server, const struct replica_status *disk)
{
    return !METRIC_READ(server->stopping) && !METRIC_READ(server->serving) && disk != NULL &&
           disk->phase <= REPLICA_READY;
}

/* say_disk - its part of the reasons, each with a comma before it but the first of all. */
static const char *say_disk(struct text *text, const struct replica_status *disk, const char *comma)
{
    if (disk->phase < REPLICA_READY) {
        say(text, "%s\"the data are being read from disk (%s): %" PRIu32 " %%\"", comma,
            durability_phase(disk->phase), disk->percent);
        comma = ",";
    } else if (disk->phase == REPLICA_READY && !disk->accepts_writes) {
        say(text, "%s", comma);
        say_string(text, disk->refusal[0] != '\0' ? disk->refusal
                                                  : "the disk is full: writes are refused");
        comma = ",";
    }
    return comma;
}

/* joined - of a node of a cluster: may it be sent clients?  A node of its own always. */
static bool joined(const struct server *server, struct cluster_view *ret)
{
    if (server->cluster == NULL || !METRIC_READ(server->serving)) return true;
    cluster_view(server->cluster, ret);
    return ret->formed && ret->quorum;
}

/* reasons - what is not as it should be, as a JSON list.  disk: NULL: there is none.  alone: why
 * the cluster does not serve; NULL: it does. */
static void say_reasons(struct text *text, const struct server *server,
                        const struct replica_status *disk, const char *alone)
{
    uint32_t max_clients = METRIC_READ(server->limits.max_clients);
    const char *comma = "";

    say(text, "[");
    if (METRIC_READ(server->stopping)) {
        say(text, "\"the node is shutting down\"");
        comma = ",";
    } else if (!METRIC_READ(server->serving) && !recovers(server, disk)) {
        say(text, "\"the node is starting\"");
        comma = ",";
    }
    if (disk != NULL) comma = say_disk(text, disk, comma);
    if (alone != NULL) {
        say(text, "%s", comma);
        say_string(text, alone);
        comma = ",";
    }
    if (server->store != NULL && !store_can_write(server->store)) {
        say(text,
            "%s\"the resident memory is over storage.rss_max: writes that need memory are "
            "refused\"",
            comma);
        comma = ",";
    }
    if (max_clients > 0 && METRIC_READ(server->n_clients) >= max_clients)
        say(text, "%s\"all %" PRIu32 " client connections (server.max_clients) are in use\"", comma,
            max_clients);
    say(text, "]");
}

static void say_state(struct text *text, const struct server *server, const char *alone)
{
    uint64_t now_ms = clock_unix_ms(), up_ms = now_ms - server->started_ms;
    struct replica_status status, *disk = ask_disk(server, &status) ? &status : NULL;
    const char *word = METRIC_READ(server->stopping)  ? "stopping"
                       : alone != NULL                ? "waiting"
                       : METRIC_READ(server->serving) ? "ok"
                       : recovers(server, disk)       ? "recovering"
                                                      : "starting";

    if (now_ms < server->started_ms) up_ms = 0; /* the wall clock was set back */
    say(text, "{\"status\":\"%s\",", word);
    if (recovers(server, disk)) say(text, "\"percent\":%" PRIu32 ",", disk->percent);
    say(text, "\"node\":");
    say_string(text, server->config->node.id);
    say(text, ",\"version\":\"%s\",\"uptime_seconds\":%" PRIu64 ",\"reasons\":", LOOM_VERSION,
        up_ms / 1000);
    say_reasons(text, server, disk, alone);
    say(text, "}\n");
}

static bool is(struct slice path, const char *text)
{
    return slice_equal(path, slice_of(text, strlen(text)));
}

int health_render(const struct server *server, struct slice path, const struct loom_sink *out,
                  int *ret_status)
{
    struct cluster_view view;
    bool member = joined(server, &view);
    bool serves = METRIC_READ(server->serving) && !METRIC_READ(server->stopping);
    bool removed = !member && cluster_is_removed(server->cluster);
    struct text text = {.n = 0};
    int status = 404, rc;

    if (is(path, "/livez")) status = 200;
    else if (is(path, "/health")) status = serves && !removed ? 200 : 503;
    else if (is(path, "/readyz")) status = serves && member ? 200 : 503;
    if (status == 404)
        say(&text, "{\"status\":\"not found\",\"paths\":[\"/health\",\"/livez\",\"/readyz\"]}\n");
    else say_state(&text, server, member ? NULL : view.why);
    rc = out->write(out->to, text.at, text.n);
    if (rc == 0) *ret_status = status;
    return rc;
}
