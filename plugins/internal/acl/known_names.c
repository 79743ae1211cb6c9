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
    /* The plugins that can be disabled have these commands. */
    "append asking bf.add bf.card bf.debug bf.exists bf.info bf.insert bf.loadchunk bf.madd "
    "bf.mexists bf.reserve bf.scandump bgrewriteaof bgsave bitcount bitfield bitfield_ro bitop "
    "bitpos blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin client|caching "
    "client|getredir client|tracking client|trackinginfo cluster|addslots cluster|addslotsrange "
    "cluster|bumpepoch cluster|count-failure-reports cluster|countkeysinslot cluster|delslots "
    "cluster|delslotsrange cluster|failover cluster|flushslots cluster|forget "
    "cluster|getkeysinslot cluster|help cluster|info cluster|keyslot cluster|links cluster|meet "
    "cluster|myid cluster|myshardid cluster|nodes cluster|replicas cluster|replicate "
    "cluster|reset cluster|saveconfig cluster|set-config-epoch cluster|setslot cluster|shards "
    "cluster|slaves cluster|slots decr decrby delex delifeq digest eval eval_ro evalsha "
    "evalsha_ro fcall fcall_ro function|delete function|dump function|flush function|help "
    "function|kill function|list function|load function|restore function|stats geoadd geodist "
    "geohash geopos georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch "
    "geosearchstore get getbit getdel getex getrange getset hdel hexists hexpire hexpireat "
    "hexpiretime hget hgetall hgetdel hgetex hincrby hincrbyfloat hkeys hlen hmget hmset "
    "hotkeys|get hotkeys|help hotkeys|reset hotkeys|start hotkeys|stop hpersist hpexpire "
    "hpexpireat hpexpiretime hpttl hrandfield hscan hset hsetex hsetnx hstrlen httl hvals incr "
    "incrby incrbyfloat increx info json.arrappend json.arrindex json.arrinsert json.arrlen "
    "json.arrpop json.arrtrim json.clear json.debug|help json.debug|memory json.del json.forget "
    "json.get json.merge json.mget json.mset json.numincrby json.nummultby json.objkeys "
    "json.objlen json.resp json.set json.strappend json.strlen json.toggle json.type lastsave "
    "latency|doctor latency|help latency|histogram latency|history latency|latest latency|reset "
    "lcs lindex linsert llen lmove lmpop "
    "loom.advisor|help loom.advisor|report loom.advisor|show loom.advisor|traceread "
    "loom.advisor|tracestart loom.advisor|tracestop loom.backup|begin loom.backup|end "
    "loom.backup|help loom.backup|read loom.cluster|check loom.cluster|crossslot "
    "loom.cluster|drain loom.cluster|groups loom.cluster|help loom.cluster|members "
    "loom.cluster|rebalance loom.cluster|recover loom.cluster|reinstall loom.cluster|remove "
    "loom.cluster|replicas loom.cluster|restart-lost loom.cluster|scrub loom.cluster|status "
    "loom.cluster|transfer loom.abandon loom.discard loom.doctor loom.figures loom.once "
    "loom.queued loom.requeue loom.top lpop lpos lpush lpushx lrange lrem lset ltrim ",
    "mc.arith mc.delete mc.get mc.invalidate mc.set mc.store mc.touch "
    "memory|doctor memory|help memory|malloc-stats memory|purge memory|stats memory|usage mget "
    "migrate monitor mset msetex msetnx pfadd pfcount pfmerge psetex psubscribe publish "
    "pubsub|channels pubsub|help pubsub|numpat pubsub|numsub pubsub|shardchannels "
    "pubsub|shardnumsub punsubscribe readonly readwrite replicaof role rpop rpoplpush rpush "
    "rpushx sadd save scard script|exists script|flush script|help script|kill script|load "
    "script|show sdiff sdiffstore sentinel|ckquorum sentinel|get-master-addr-by-name "
    "sentinel|get-primary-addr-by-name sentinel|help sentinel|master sentinel|masters "
    "sentinel|primaries sentinel|primary sentinel|replicas sentinel|sentinels sentinel|slaves set "
    "setbit setex setnx setrange sinter sintercard sinterstore sismember slaveof slowlog|get "
    "slowlog|help slowlog|len slowlog|reset smembers smismember smove sort sort_ro spop spublish "
    "srandmember srem sscan ssubscribe strlen subscribe substr sunion sunionstore sunsubscribe "
    "unsubscribe wait waitaof xack xackdel xadd xautoclaim xclaim xdel xdelex xgroup|create "
    "xgroup|createconsumer xgroup|delconsumer xgroup|destroy xgroup|help xgroup|setid "
    "xinfo|consumers xinfo|groups xinfo|help xinfo|stream xlen xpending xrange xread xreadgroup "
    "xrevrange xsetid xtrim zadd zcard zcount zdiff zdiffstore zincrby zinter zintercard "
    "zinterstore zlexcount zmpop zmscore zpopmax zpopmin zrandmember zrange zrangebylex "
    "zrangebyscore zrangestore zrank zrem zremrangebylex zremrangebyrank zremrangebyscore "
    "zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion zunionstore ",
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
