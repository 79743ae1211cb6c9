/* This file sends questions to the other nodes, answers theirs, and collects the answers (see
 * surveys.h). */
#include "plugins/internal/cluster/surveys.h"

#include "core/base/mem.h"
#include "core/server/conn_requests.h"
#include "plugins/common/pack.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/node/node_layer.h"

#define OPEN_MAX 256u       /* The maximum number of surveys that wait for answers. */
#define QUESTIONS_MAX 1024u /* The maximum number of received questions that wait for a thread. */
#define SURVEY_POLL_MAX_MS 50u
#define MODULE_NAME_BYTES 64u

/* The first three outcomes are sent between nodes. */
enum outcome { ANSWERED, UNSUPPORTED, FAILED, UNREACHABLE, AWAITED, JOINING, DISCONNECTED };
static const char *const failures[] = {NULL,      "unsupported", "failed",      "unreachable",
                                       "timeout", "joining",     "disconnected"};

struct respondent {
    uint64_t id, connection_id; /* The node, and the connection on which the question was sent. */
    char name[CLUSTER_NAME_BYTES];
    bool is_joining; /* True if the node is connected, but one side may not be a member yet. */
    enum outcome outcome;
    struct text answer;
};

struct open_survey {
    LIST_ENTRY(open_survey) link;
    uv_timer_t timer;
    struct loop *loop;
    struct pending_reply *request; /* NULL after a later survey has taken it over. */
    struct call call;
    void (*finish)(struct call *call, const struct survey *survey);
    /* This replaces the three members above in a survey without a client. */
    void (*finish_unattended)(struct server *server, const struct survey *survey);
    struct text question;
    uint64_t id, began_ms;
    size_t n_respondents;
    struct respondent respondents[CLUSTER_NODES_MAX + 1];
};

/* The survey whose finish() is running on this thread. */
static thread_local struct open_survey *finishing;

static struct surveys *surveys_of(const struct server *server)
{
    return &clustering_of(server)->surveys;
}

static enum outcome ask_module(struct server *server, const struct module *module,
                               struct loom_slice question, struct text *ret)
{
    if (module == NULL || module->surveyed == NULL) return UNSUPPORTED;
    module->surveyed(server, question, ret);
    if (!ret->failed && ret->used <= SURVEY_BYTES_MAX) return ANSWERED;
    text_free(ret);
    *ret = (struct text){0};
    return FAILED;
}

static struct pack pack_head(char *at, size_t capacity, uint8_t kind, const struct server *server,
                             uint64_t id)
{
    struct pack p = pack_into(at, capacity);

    pack_u8(&p, kind);
    pack_u64(&p, cluster_self(server->cluster));
    pack_u64(&p, id);
    return p;
}

/* ---- answering ------------------------------------------------------------------------------- */

struct received_question {
    uint64_t sender, id;
    const struct module *module;
    size_t bytes;
    char at[];
};

static void answer_question(struct loop *loop, void *arg)
{
    struct received_question *q = arg;
    struct server *server = loop->server;
    struct text answer = {0};
    char head[32];
    struct pack p = pack_head(head, sizeof head, SURVEY_ANSWER, server, q->id);

    pack_u8(&p, (uint8_t)ask_module(server, q->module, slice_of(q->at, q->bytes), &answer));
    struct peer *peer = peer_of_id(server->cluster, q->sender);

    /* cluster_send() would drop the answer of a restarted cache node that has no table yet. */
    if (peer_is_linked(peer) && !link_out_full(peer->out))
        peer_send(peer, LINK_BROADCAST, LINK_CHANNEL_BROADCAST + BROADCAST_SURVEY,
                  (struct loom_slice[]){packed(&p), text_bytes(&answer)}, 2);
    cluster_wake(server->cluster);
    text_free(&answer);
    mem_free(MEM_BUFFER, q);
    __atomic_fetch_sub(&surveys_of(server)->n_questions, 1, __ATOMIC_RELAXED);
}

/* queue_question() passes a question to the first I/O thread, because the cluster thread must not
 * wait for a partition. A question that is dropped appears to its sender as a timeout. A stopping
 * node answers too, because its I/O threads outlive its connections to the peers. */
static void queue_question(struct server *server, uint64_t sender, uint64_t id, struct unpack *u)
{
    uint32_t *n_questions = &surveys_of(server)->n_questions;
    char name[MODULE_NAME_BYTES];

    unpack_text(u, name, sizeof name);
    struct loom_slice rest = unpack_rest(u);

    if (u->bad || LOAD_RELAXED(*n_questions) >= QUESTIONS_MAX) return;
    struct received_question *q = mem_alloc(MEM_BUFFER, sizeof *q + rest.len);

    if (q == NULL) return;
    *q = (struct received_question){sender, id, NULL, rest.len};
    memcpy(q->at, rest.data, rest.len);
    MODULES_EACH (module)
        if (strcmp(module->name, name) == 0) q->module = module;
    __atomic_fetch_add(n_questions, 1, __ATOMIC_RELAXED);
    if (loop_post(server->loops[0], answer_question, q) == 0) return;
    __atomic_fetch_sub(n_questions, 1, __ATOMIC_RELAXED);
    mem_free(MEM_BUFFER, q);
}

static void store_answer(struct surveys *surveys, uint64_t sender, uint64_t id, struct unpack *u)
{
    uint8_t outcome = unpack_u8(u);
    struct loom_slice rest = unpack_rest(u);
    struct open_survey *s;

    if (u->bad) return;
    pthread_mutex_lock(&surveys->lock);
    LIST_FOREACH (s, &surveys->open, link)
        for (size_t i = 1; s->id == id && i < s->n_respondents; i++) {
            struct respondent *r = &s->respondents[i];

            if (r->id != sender || r->outcome != AWAITED) continue;
            if (rest.len > 0) text_add_bytes(&r->answer, rest.data, rest.len);
            r->outcome = outcome > FAILED || r->answer.failed ? FAILED : outcome;
        }
    pthread_mutex_unlock(&surveys->lock);
}

static int on_survey_message(void *server, struct loom_slice payload)
{
    struct unpack u = unpack_of(payload);
    uint8_t kind = unpack_u8(&u);

    if (kind != SURVEY_QUESTION && kind != SURVEY_ANSWER) return 0;
    uint64_t sender = unpack_u64(&u), id = unpack_u64(&u);

    if (unpack_left(&u) > SURVEY_BYTES_MAX + MODULE_NAME_BYTES) return LOOM_E_INVALID;
    if (kind == SURVEY_QUESTION) queue_question(server, sender, id, &u);
    else store_answer(surveys_of(server), sender, id, &u);
    return u.bad ? LOOM_E_INVALID : 0;
}

void surveys_start(struct server *server)
{
    struct surveys *surveys = surveys_of(server);

    pthread_mutex_init(&surveys->lock, NULL);
    /* A late answer to a survey of an earlier process must not match a survey of this one. */
    random_entropy(&surveys->last_id, sizeof surveys->last_id);
    cluster_listen(server->cluster, BROADCAST_SURVEY, on_survey_message, server);
}

/* ---- asking ---------------------------------------------------------------------------------- */

static void open_survey_free(struct open_survey *s)
{
    if (s == NULL) return;
    for (size_t i = 0; i < s->n_respondents; i++) text_free(&s->respondents[i].answer);
    text_free(&s->question);
    mem_free(MEM_CONN, s);
}

static void on_survey_closed(uv_handle_t *timer) { open_survey_free(timer->data); }

static void finish_survey(struct open_survey *s)
{
    struct survey_answer answers[CLUSTER_NODES_MAX + 1];
    struct reply reply = {0};

    for (size_t i = 0; i < s->n_respondents; i++) {
        const struct respondent *r = &s->respondents[i];
        enum outcome outcome = r->is_joining && r->outcome >= UNREACHABLE ? JOINING : r->outcome;

        answers[i] = (struct survey_answer){r->name, failures[outcome], text_bytes(&r->answer)};
    }
    const struct survey survey = {text_bytes(&s->question), answers, s->n_respondents};

    if (s->finish_unattended != NULL) {
        if (!LOAD_RELAXED(s->loop->server->stopping))
            s->finish_unattended(s->loop->server, &survey);
        return;
    }
    if (s->request->owner != NULL) {
        reply_begin(&reply, s->call.session->proto, 0);
        s->call.reply = &reply;
        s->call.now_ms = s->loop->now_ms;
        finishing = s;
        s->finish(&s->call, &survey);
        finishing = NULL;
    }
    if (s->request != NULL) requests_answer(s->request, s->loop, &reply);
    else reply_free(&reply);
}

/* is_awaited() gives up on a node whose connection has closed. Unless that node has exited, it may
 * still act on the question. The caller holds the lock of the surveys. */
static bool is_awaited(struct cluster *c, struct respondent *r)
{
    const struct peer *peer = r->outcome == AWAITED ? peer_of_id(c, r->id) : NULL;

    if (peer != NULL &&
        (!peer_is_linked(peer) || LOAD_RELAXED(peer->connection_id) != r->connection_id))
        r->outcome = LOAD_RELAXED(peer->is_exiting) ? UNREACHABLE : DISCONNECTED;
    return r->outcome == AWAITED;
}

static void on_survey_poll(uv_timer_t *timer)
{
    struct open_survey *s = timer->data;
    struct surveys *surveys = surveys_of(s->loop->server);
    uint64_t waited_ms = clock_boot_ms() - s->began_ms, next_ms = 1 + waited_ms / 4;
    bool waits = false;

    pthread_mutex_lock(&surveys->lock);
    for (size_t i = 0; i < s->n_respondents; i++)
        waits |= is_awaited(s->loop->server->cluster, &s->respondents[i]);
    waits &=
        waited_ms < SURVEY_TIMEOUT_MS &&
        (s->request != NULL ? s->request->owner != NULL : !LOAD_RELAXED(s->loop->server->stopping));
    if (!waits) {
        LIST_REMOVE(s, link);
        surveys->n_open--;
    }
    pthread_mutex_unlock(&surveys->lock);
    if (waits) {
        uv_timer_start(timer, on_survey_poll,
                       next_ms < SURVEY_POLL_MAX_MS ? next_ms : SURVEY_POLL_MAX_MS, 0);
        return;
    }
    finish_survey(s);
    uv_close((uv_handle_t *)timer, on_survey_closed);
}

static struct open_survey *open_survey_new(struct loop *loop, struct loom_slice question)
{
    struct server *server = loop->server;
    struct open_survey *s = mem_zalloc(MEM_CONN, sizeof *s);
    struct cluster_node nodes[CLUSTER_NODES_MAX];
    size_t n_nodes = cluster_nodes(server->cluster, nodes, CLUSTER_NODES_MAX);

    if (s == NULL) return NULL;
    s->loop = loop;
    if (question.len > 0) text_add_bytes(&s->question, question.data, question.len);
    snprintf(s->respondents[s->n_respondents++].name, CLUSTER_NAME_BYTES, "%s",
             server->config->node.id);
    for (const struct cluster_node *node = nodes; node < nodes + n_nodes; node++) {
        struct respondent *r = &s->respondents[s->n_respondents];

        if (node->self) continue;
        *r = (struct respondent){.id = node->id, .outcome = AWAITED};
        r->is_joining = node->linked && (node->joining || !cluster_is_formed(server->cluster));
        memcpy(r->name, node->name, sizeof r->name);
        s->n_respondents++;
    }
    return s;
}

/* send_question() registers the survey, so that answers find it, and then asks the other nodes. */
static void send_question(struct open_survey *s, const struct module *module)
{
    struct server *server = s->loop->server;
    struct surveys *surveys = surveys_of(server);
    char head[32 + MODULE_NAME_BYTES];

    pthread_mutex_lock(&surveys->lock);
    s->id = ++surveys->last_id;
    LIST_INSERT_HEAD(&surveys->open, s, link);
    surveys->n_open++;
    pthread_mutex_unlock(&surveys->lock);
    struct pack p = pack_head(head, sizeof head, SURVEY_QUESTION, server, s->id);

    pack_text(&p, module->name);
    for (struct respondent *r = s->respondents + 1; r < s->respondents + s->n_respondents; r++) {
        const struct peer *peer = peer_of_id(server->cluster, r->id);

        r->connection_id = peer != NULL ? LOAD_RELAXED(peer->connection_id) : 0;
        if (cluster_send(server->cluster, r->id, BROADCAST_SURVEY,
                         (struct loom_slice[]){packed(&p), text_bytes(&s->question)}, 2))
            continue;
        pthread_mutex_lock(&surveys->lock);
        r->outcome = UNREACHABLE;
        pthread_mutex_unlock(&surveys->lock);
    }
}

static void begin_survey(struct open_survey *s, const struct module *module,
                         struct loom_slice question)
{
    s->began_ms = clock_boot_ms();
    send_question(s, module);
    s->respondents[0].outcome =
        ask_module(s->loop->server, module, question, &s->respondents[0].answer);
    uv_timer_init(&s->loop->uv, &s->timer);
    s->timer.data = s;
    uv_timer_start(&s->timer, on_survey_poll, 1, 0);
}

static bool may_ask(struct call *call, bool continues)
{
    struct surveys *surveys = surveys_of(server_of(call));

    if (!continues && (call->locked || call->reply != &conn_of(call->session)->loop->reply))
        return call_error(call, "cannot ask the other nodes inside a transaction: send the "
                                "command outside MULTI");
    pthread_mutex_lock(&surveys->lock);
    bool is_full = surveys->n_open >= OPEN_MAX;

    pthread_mutex_unlock(&surveys->lock);
    if (is_full)
        reply_error(call->reply,
                    "TRYAGAIN cannot ask the other nodes: %u commands already wait "
                    "for their answers",
                    OPEN_MAX);
    return !is_full;
}

void surveys_ask(struct call *call, const struct module *module, struct loom_slice question,
                 void (*finish)(struct call *call, const struct survey *survey))
{
    bool continues = finishing != NULL && call == &finishing->call;

    if (!may_ask(call, continues)) return;
    struct open_survey *s = open_survey_new(conn_of(call->session)->loop, question);

    if (s != NULL && !s->question.failed)
        s->request = continues ? finishing->request : requests_defer(call);
    if (s == NULL || s->request == NULL) {
        open_survey_free(s);
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    if (continues) finishing->request = NULL;
    call->session->waiting = SESSION_HELD;
    s->finish = finish;
    s->call = (struct call){.command = call->command,
                            .executor = call->executor,
                            .store = call->store,
                            .session = call->session};
    begin_survey(s, module, question);
}

void surveys_ask_unattended(struct loop *loop, const struct module *module,
                            struct loom_slice question,
                            void (*finish)(struct server *server, const struct survey *survey))
{
    struct open_survey *s = open_survey_new(loop, question);

    if (s == NULL || s->question.failed) {
        open_survey_free(s);
        return;
    }
    s->finish_unattended = finish;
    begin_survey(s, module, question);
}
