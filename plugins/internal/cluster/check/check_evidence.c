/* This file records the findings (the evidence) of the consistency check. A corrupt value may also
 * be in the node's own snapshot, so a quarantine must survive a restart. The state is saved in the
 * state file `divergence`, which is created when it is first needed:
 *
 *   quarantined GROUP INDEX      or: disputed GROUP INDEX
 *   evidence TEXT */
#include "plugins/internal/cluster/check/check_private.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <time.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/internal/common/state_file.h"

#define EVIDENCE "evidence "
#define FILE_BYTES (WAL_NODE_GROUPS_MAX * 48u + CHECK_EVIDENCE_MAX * (CHECK_EVIDENCE_BYTES + 16))
#define SAVE_AGAIN_MS 10000u

static void evidence_keep(struct checks *all, const char *line)
{
    pthread_mutex_lock(&all->lock);
    if (all->n_evidence == CHECK_EVIDENCE_MAX)
        memmove(all->evidence, all->evidence + 1, --all->n_evidence * sizeof all->evidence[0]);
    snprintf(all->evidence[all->n_evidence++], CHECK_EVIDENCE_BYTES, "%s", line);
    pthread_mutex_unlock(&all->lock);
}

void evidence_add(struct check *check, const char *format, ...)
{
    char line[CHECK_EVIDENCE_BYTES];
    time_t now = (time_t)(clock_unix_ms() / 1000);
    struct tm utc;
    size_t time_bytes = strftime(line, sizeof line, "%FT%TZ ", gmtime_r(&now, &utc));
    size_t n = time_bytes;
    va_list args;

    n += (size_t)snprintf(line + n, sizeof line - n, "group %u: ", check->group->index);
    va_start(args, format);
    vsnprintf(line + n, sizeof line - n, format, args);
    va_end(args);
    for (char *at = line; *at != '\0'; at++)
        if (*at < ' ' || *at > '~') *at = '?';
    if (check->state == CHECK_CONSISTENT) LOG_INFO("check", "%s", line + time_bytes);
    else LOG_ERROR("check", "%s", line + time_bytes);
    evidence_keep(check->all, line);
    __atomic_store_n(&check->all->unsaved, true, __ATOMIC_RELEASE);
}

bool check_evidence(struct cluster *c, uint32_t i, char ret[CHECK_EVIDENCE_BYTES])
{
    struct checks *all = c->checks;
    bool exists;

    pthread_mutex_lock(&all->lock);
    exists = i < all->n_evidence;
    if (exists) memcpy(ret, all->evidence[i], CHECK_EVIDENCE_BYTES);
    pthread_mutex_unlock(&all->lock);
    return exists;
}

/* ---- the file -------------------------------------------------------------------------------- */

static size_t evidence_print(struct checks *all, char *text)
{
    size_t n = 0;
    char line[CHECK_EVIDENCE_BYTES];

    DATA_GROUPS_EACH (i, all->c->wal_node) {
        const struct check *check = &all->groups[i];

        stall_lock(&check->group->lock);
        enum check_state state = check->awaits_keys ? check->saved_state : check->state;

        if (state != CHECK_CONSISTENT)
            n += (size_t)snprintf(text + n, FILE_BYTES - n, "%s %u %" PRIu64 "\n",
                                  state == CHECK_DISPUTED ? "disputed" : "quarantined", i,
                                  check->differs_index);
        pthread_mutex_unlock(&check->group->lock);
    }
    for (uint32_t i = 0; check_evidence(all->c, i, line); i++)
        n += (size_t)snprintf(text + n, FILE_BYTES - n, EVIDENCE "%s\n", line);
    return n;
}

void evidence_save(struct checks *all, uint64_t now_ms)
{
    const struct wal_node *w = all->c->wal_node;
    int rc = -ENOMEM;

    if (now_ms < all->save_ms || LOAD_RELAXED(w->disk_stalled) ||
        !__atomic_exchange_n(&all->unsaved, false, __ATOMIC_ACQ_REL))
        return;
    char *text = mem_alloc(MEM_OTHER, FILE_BYTES);

    if (text != NULL)
        rc = state_file_write(w->disk, w->dir, STATE_FILE_DIVERGENCE,
                              slice_of(text, evidence_print(all, text)), NULL);
    mem_free(MEM_OTHER, text);
    if (rc == 0) return;
    LOG_WARN("check", "cannot write %s/divergence: %s", w->dir, strerror(-rc));
    STORE_RELAXED(all->unsaved, true);
    all->save_ms = now_ms + SAVE_AGAIN_MS;
}

static bool evidence_parse_line(struct checks *all, const char *line)
{
    char word[16];
    unsigned group;
    uint64_t index;

    if (strncmp(line, EVIDENCE, strlen(EVIDENCE)) == 0) {
        evidence_keep(all, line + strlen(EVIDENCE));
        return true;
    }
    if (sscanf(line, "%15s %3u %19" SCNu64, word, &group, &index) != 3 ||
        !cluster_may_have_data_group(all->c, group))
        return false;
    if (strcmp(word, "disputed") == 0) all->groups[group].state = CHECK_DISPUTED;
    else if (strcmp(word, "quarantined") == 0) all->groups[group].state = CHECK_QUARANTINED;
    else return false;
    all->groups[group].differs_index = index;
    /* The restart may have repaired this copy, and only a scrub can show that. */
    all->groups[group].scrub.asked = all->groups[group].state == CHECK_DISPUTED;
    LOG_WARN("check",
             "consistency check failed before the restart: group %u is still %s. Run 'loomctl "
             "cluster check' for details",
             group, word);
    return true;
}

int evidence_load(struct checks *all, struct error *error)
{
    const struct wal_node *w = all->c->wal_node;
    struct text body;
    struct error why;
    int rc = state_file_read(w->disk, w->dir, STATE_FILE_DIVERGENCE, &body, &why);

    for (char *rest = body.at; rc == 0 && rest != NULL && *rest != '\0';)
        if (!evidence_parse_line(all, strsep(&rest, "\n")))
            rc = state_file_corrupt(w->dir, STATE_FILE_DIVERGENCE, "a line is invalid", &why);
    text_free(&body);
    return rc < 0 ? error_set(error, rc, "%s", why.text) : 0;
}
