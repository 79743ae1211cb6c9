/* This file responds to HTTP requests that arrive on the client port (see conn.h). */
#include "core/protocol/http.h"
#include "core/server/conn.h"
#include "core/server/module.h"

/* render_page() passes the request to the first module that has an http_page hook. It returns the
 * HTTP status. */
static int render_page(struct server *server, struct slice path, struct loom_writer *out)
{
    MODULES_EACH (module)
        if (module->http_page != NULL) return module->http_page(server, path, out);
    return 404;
}

void conn_write_page(struct conn *conn, struct slice line)
{
    struct reply *reply = &conn->loop->reply, body = {0};
    struct reply_writer out = reply_writer_of(&body);
    struct http_request request = {0};
    char whole[HTTP_LINE_BYTES + 8], head[HTTP_HEAD_BYTES] = "";
    const char *type = "text/plain";
    int status = 400;

    if (line.bytes < HTTP_LINE_BYTES) {
        memcpy(whole, line.at, line.bytes);
        memcpy(whole + line.bytes, "\r\n", 2);
        status = http_parse(slice_of(whole, line.bytes + 2), &request);
    }
    reply_begin(&body, 2, 65536);
    bool head_only = status == HTTP_OK && request.head;

    if (status == HTTP_OK) status = render_page(conn->loop->server, request.path, &out.writer);
    if (body.failed) status = 503;
    if (status == HTTP_MORE) status = 400;
    if (reply_waiting(&body) > 0) type = "application/json";
    else reply_raw(&body, http_reason(status), strlen(http_reason(status)));
    reply_raw(reply, head, http_head(head, status, type, reply_waiting(&body)));
    if (!head_only) reply_raw(reply, body.at, reply_waiting(&body));
    reply_free(&body);
}
