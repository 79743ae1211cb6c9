/* This file lists the commands and categories that a node may lack (see known_names.h).
 * test_acl_absent_commands.py compares the lists with real servers and our plugins. */
#include "plugins/internal/acl/known_names.h"

#include <string.h>

/* Each name ends with a space. A subcommand implies its parent. */
static const char *const absent_commands[] = {
    /* Redis 7 and 8, and Valkey 8 and 9, have these commands. */
    "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget "
    "armset arnext arop arring arscan arseek arset client|import-source clusterscan "
    "cluster|cancelslotmigrations cluster|flushslot cluster|getslotmigrations "
    "cluster|migrateslots cluster|migration cluster|slot-stats cluster|syncslots commandlog|get "
    "commandlog|help commandlog|len commandlog|reset failover latency|graph module|load "
    "module|loadex module|unload pfdebug pfselftest psync replconf restore-asking script|debug "
    "sentinel|config sentinel|debug sentinel|failover sentinel|flushconfig sentinel|info-cache "
    "sentinel|is-master-down-by-addr sentinel|is-primary-down-by-addr sentinel|monitor "
    "sentinel|myid sentinel|pending-scripts sentinel|remove sentinel|reset sentinel|set "
    "sentinel|simulate-failure sflush stralgo sync trimslots vadd vcard vdim vemb vgetattr vinfo "
    "vismember vlinks vrandmember vrange vrem vsetattr vsim xcfgset xidmprecord xnack ",
    /* Redis 6 lists these two traps for HTTP requests in the rules that it saves. */
    "host: post ",
    /* The modules that come with Redis 8 or with Valkey's bundle have these commands. */
    "_ft.config _ft.debug bf.load cf.add cf.addnx cf.compact cf.count cf.debug cf.del cf.exists "
    "cf.info cf.insert cf.insertnx cf.loadchunk cf.mexists cf.reserve cf.scandump cms.incrby "
    "cms.info cms.initbydim cms.initbyprob cms.merge cms.query ft._aliasaddifnx ft._aliasdelifx "
    "ft._alterifnx ft._createifnx ft._debug ft._dropifx ft._dropindexifx ft._list ft.add "
    "ft.aggregate ft.aliasadd ft.aliasdel ft.aliaslist ft.aliasupdate ft.alter ft.config|get "
    "ft.config|help ft.config|set ft.create ft.cursor|del ft.cursor|gc ft.cursor|profile "
    "ft.cursor|read ft.del ft.dictadd ft.dictdel ft.dictdump ft.drop ft.dropindex ft.explain "
    "ft.explaincli ft.get ft.hybrid ft.info ft.internal_update ft.mget ft.profile ft.search "
    "ft.spellcheck ft.sugadd ft.sugdel ft.sugget ft.suglen ft.synadd ft.syndump ft.synupdate "
    "ft.tagvals json.numpowby search.clusterinfo search.clusterrefresh search.clusterset "
    "tdigest.add tdigest.byrank tdigest.byrevrank tdigest.cdf tdigest.create tdigest.info "
    "tdigest.max tdigest.merge tdigest.min tdigest.quantile tdigest.rank tdigest.reset "
    "tdigest.revrank tdigest.trimmed_mean timeseries.clusterset timeseries.refreshcluster "
    "topk.add topk.count topk.incrby topk.info topk.list topk.query topk.reserve ts.add ts.alter "
    "ts.create ts.createrule ts.decrby ts.del ts.deleterule ts.get ts.incrby ts.info ts.madd "
    "ts.mget ts.mrange ts.mrevrange ts.queryindex ts.range ts.revrange ",
/* Our own plugins, most of which can be disabled, have these commands. */
#include "plugins/internal/acl/own_names.inc"
    NULL};

static const char *const absent_categories[] = {
    "array bloom cms cuckoo json memcached search tdigest timeseries topk ", NULL};

/* names_include() returns true if a word begins with `name`, which one of the characters in `ends`
 * follows. */
static bool names_include(const char *const *lists, struct loom_slice name, const char *ends)
{
    for (; *lists != NULL; lists++)
        for (const char *at = *lists; *at != '\0'; at = strchr(at, ' ') + 1)
            if (strcspn(at, " ") >= name.len && strchr(ends, at[name.len]) != NULL &&
                slice_compare_nocase(name, slice_of(at, name.len)) == 0)
                return true;
    return false;
}

bool known_command(struct loom_slice name)
{
    const char *bar = memchr(name.data, '|', name.len);
    size_t parent_bytes = bar != NULL ? (size_t)(bar - name.data) : name.len;
    const struct command *def = command_find(slice_of(name.data, parent_bytes));

    if (def != NULL && bar != NULL)
        def = command_child(def, slice_of(bar + 1, name.len - parent_bytes - 1));
    return def != NULL || names_include(absent_commands, name, " |");
}

bool known_container(struct loom_slice name)
{
    const struct command *def = command_find(name);

    return def != NULL ? def->children != NULL : names_include(absent_commands, name, "|");
}

bool known_category(struct loom_slice name) { return names_include(absent_categories, name, " "); }
