/* acl.h - the module's state, and what its files have of each other.  README.md has the whole. */
#ifndef PLUGINS_ACL_ACL_H
#define PLUGINS_ACL_ACL_H

#include "core/server/login.h"
#include "plugins/acl/denials.h"
#include "plugins/acl/directory.h"
#include "plugins/acl/throttle.h"

/* Versions of the users that a log keeps.  0: it has none, and none need be asked for. */
#define VERSION_ANNOUNCED 1u /* it has none yet, but every node must ask from now on */
#define VERSION_FIRST 2u
#define ACL_EPOCH 3 /* of its commands: a script that names one is told the same on every replica */
#define FOR_EVER UINT64_MAX
#define USERS_UNCONFIRMED                                                                          \
    "CLUSTERDOWN this node cannot confirm its users with a majority: it serves those of [users]"

/* All times are clock_monotonic_ns(). */

/* ---- change.c: SETUSER, DELUSER, LOAD or SAVE, from its arrival to its reply ----------------- */

enum change_kind { CHANGE_SETUSER, CHANGE_DELUSER, CHANGE_LOAD, CHANGE_SAVE };

struct change {
    struct change *next;
    enum change_kind kind;
    struct loop *loop;
    struct promise *request; /* its client's, on that loop */
    char user[USER_NAME_MAX + 1], from[64];
    uint64_t began_ns;  /* when its turn came; 0: not yet */
    uint64_t version;   /* that has it, once there is one */
    uint64_t spread_ns; /* from then on no node can serve by an older one */
    int64_t n_deleted;
    struct error error; /* code 0: none; else the reply, with its code */
    size_t bytes;
    uint32_t n_words;
    struct slice words[]; /* copies of the arguments behind the subcommand */
};

/* change_new - NULL: no memory.  [the client's thread] */
struct change *change_new(const struct call *call, enum change_kind kind);
void change_free(struct change *change);
/* change_make - the common users as they would be, as a log's text; *ret_differs: from what they
 * are.  Files are read and written.  false: its error is set.  [control], with edit_lock held. */
bool change_make(struct change *change, struct directory *d, uint64_t born, struct text *ret,
                 bool *ret_differs);
/* change_end - its client's thread replies, and frees it.  false: no memory; again later. */
bool change_end(struct change *change);

/* ---- ledger.c: this node's copy of what the log keeps, and for how long it may rely on it ---- */

struct acl;

struct errand { /* a command of the node's own, which the first I/O thread submits */
    struct acl *acl;
    enum {
        ERRAND_IDLE,
        ERRAND_SENT,
        ERRAND_DONE
    } state;                 /* atomic; while SENT all is that thread's */
    uint64_t sent_ns, print; /* the ledger's, then */
    uint32_t argc;
    struct slice argv[6];
    char numbers[3][24];
    struct text said;
};

struct ledger {              /* [control], but for what is marked */
    uint64_t version, print; /* the former: METRIC_READ() */
    struct text text;
    struct text proposed; /* what the write under way makes of it */
    uint64_t proposed_version;
    struct errand read, write;
    const char *folder;         /* NULL: the node has no log */
    bool is_marked;             /* the folder says that the log has users */
    bool has_asked;             /* and that this node has once read that it had none */
    uint64_t doubted_ns;        /* not 0: a read that is sent after this is needed */
    uint64_t lease_ns, wait_ns; /* cluster.election_timeout, cluster.wait */
    uint64_t sure_until_ns;     /* atomic: no newer version has been answered for before */
    uint64_t unsure_ns;         /* atomic: since a read was last answered; see ledger_tick() */
    bool is_provisional;        /* atomic: the node has never been told, and goes by its files */
};

/* ledger_open - before clients are accepted.  ledger_load - the data are there. */
int ledger_open(struct acl *acl, struct error *error);
int ledger_load(struct acl *acl, struct error *error);
void ledger_close(struct ledger *ledger);
/* ledger_step - take the answer to a read, and send the next.  true: one has renewed the lease. */
bool ledger_step(struct acl *acl, uint64_t now_ns);
/* ledger_tick - counts only time in which the node could have asked: what has stood still, or run
 * scripts, is not cut off for that.  [the first I/O thread] */
void ledger_tick(struct server *server, uint64_t every_ms);
/* ledger_propose - the next version; text is moved.  With edit_lock held. */
void ledger_propose(struct acl *acl, struct text *text, uint64_t now_ns);
/* ledger_outcome - of that, once.  0: it is *ret_version; LOOM_E_BUSY: not known yet;
 * LOOM_E_CANCELLED: another change came first; else the error is the client's reply. */
int ledger_outcome(struct acl *acl, uint64_t *ret_version, struct error *error);
static inline bool ledger_is_sure(const struct ledger *ledger, uint64_t now_ns)
{
    return now_ns < __atomic_load_n(&ledger->sure_until_ns, __ATOMIC_ACQUIRE);
}

/* cmd_ledger.c: the log's two commands.  ledger_print - of a version with its text; 0 of none. */
extern const struct command command_rows_ledger[];
uint64_t ledger_print(uint64_t version, struct slice text);
void ledger_reply(const struct store *store, uint64_t print, struct reply *reply);

/* ---- keeper.c: takes changes in turn, and answers when they are in force everywhere ---------- */

struct keeper {
    pthread_mutex_t lock; /* a leaf; for what follows, up to the timer */
    bool is_open;
    struct change *arrived, **arrived_end;
    uint32_t n_changes;
    struct node_version {
        uint64_t id, version, heard_ns;
    } nodes[CLUSTER_NODES_MAX];
    uv_async_t wake;
    uv_timer_t timer;
    struct change *current, *spreading;
    bool is_writing; /* for the current one */
    /* Generations of the directory: asked for (atomic); by loop: posted for, done (atomic). */
    uint32_t sweep_for, posted[SERVER_LOOPS_MAX], swept[SERVER_LOOPS_MAX];
    uint64_t told_version; /* to the other nodes */
    bool is_outdated;      /* atomic: a newer version exists, and this node cannot get it */
};

void keeper_open(struct acl *acl);
void keeper_close(struct acl *acl); /* changes that are under way are answered with an error */
void keeper_wake(struct acl *acl);  /* [any-thread] */
void keeper_take(struct call *call, enum change_kind kind); /* the reply comes later */

/* ---- guard.c --------------------------------------------------------------------------------- */

extern const struct login_ops guard_ops;
/* guard_sweep - hold each of its connections against the users as they are now.  [that loop] */
void guard_sweep(struct acl *acl, struct loop *loop);

/* ---- module.c -------------------------------------------------------------------------------- */

struct acl {
    struct server *server;
    struct directory directory;
    struct ledger ledger;
    struct keeper keeper;
    struct denials denials;
    struct throttle throttle;
};
struct acl *acl_of(const struct server *server); /* [any-thread] */
extern const struct command command_rows_acl[];

#endif
