/* This file records the flags, tips and key flags of the bundled commands (see
 * introspect_traits.h). */
#include "plugins/internal/admin/introspect_traits.h"

#include <string.h>

struct trait {
    const char *value;
    const char *commands; /* The names of the commands that have the value, separated by spaces. */
};

/* clang-format off */
/* Valkey lists these flags although the definitions do not imply them. */
static const struct trait added_flags[] = {
    {"admin",
     "cluster|count-failure-reports cluster|replicas cluster|slaves debug"},
    {"allow_busy",
     "auth client|caching client|capa client|getname client|getredir client|id client|no-evict "
     "client|no-touch client|reply client|setinfo client|setname discard function|kill "
     "function|stats hello multi quit replconf reset script|kill select shutdown unwatch watch"},
    {"blocking",
     "wait waitaof"},
    {"loading",
     "acl|deluser acl|load acl|save acl|setuser debug memory|malloc-stats memory|purge "
     "xgroup|help xinfo|help"},
    {"may_replicate", /* COMMAND INFO does not show this flag. */
     "pfcount"},
    {"movablekeys",
     "migrate sort_ro"},
    {"no_async_loading",
     "bgrewriteaof bgsave cluster|addslots cluster|addslotsrange cluster|bumpepoch "
     "cluster|delslots cluster|delslotsrange cluster|failover cluster|flushslots "
     "cluster|forget cluster|meet cluster|replicate cluster|saveconfig "
     "cluster|set-config-epoch cluster|setslot replicaof save slaveof sync"},
    {"no_mandatory_keys",
     "eval eval_ro evalsha evalsha_ro fcall fcall_ro"},
    {"no_multi",
     "client|reply multi watch"},
    {"noscript",
     "auth bgrewriteaof bgsave client|caching client|capa client|getname client|getredir "
     "client|id client|info client|kill client|list client|no-evict client|no-touch "
     "client|pause client|reply client|setinfo client|setname client|tracking "
     "client|trackinginfo client|unblock client|unpause cluster|reset config|get "
     "config|resetstat config|rewrite config|set debug discard exec hello latency|doctor "
     "latency|histogram latency|history latency|latest latency|reset module|list monitor multi "
     "psubscribe punsubscribe quit replicaof reset role save shutdown slaveof ssubscribe "
     "subscribe sunsubscribe unsubscribe unwatch watch"},
    {"readonly",
     "lolwut"},
    {"skip_monitor",
     "eval eval_ro evalsha evalsha_ro fcall fcall_ro"},
    {"stale",
     "acl|deluser acl|load acl|save acl|setuser cluster|addslots cluster|addslotsrange "
     "cluster|bumpepoch cluster|countkeysinslot cluster|delslots cluster|delslotsrange "
     "cluster|failover cluster|flushslots cluster|forget cluster|getkeysinslot cluster|meet "
     "cluster|replicate cluster|reset cluster|saveconfig cluster|set-config-epoch "
     "cluster|setslot debug eval eval_ro evalsha evalsha_ro fcall fcall_ro replicaof "
     "script|exists script|flush script|load script|show slaveof xgroup|help xinfo|help"},
    {"write",
     "migrate"},
    {0},
};

/* Valkey omits these flags although the definitions imply them. */
static const struct trait hidden_flags[] = {
    {"admin",
     "config|help latency|help migrate slowlog|help"},
    {"denyoom",
     "eval evalsha fcall smove"},
    {"fast",
     "psetex set setbit setex"},
    {"loading",
     "asking cluster|count-failure-reports cluster|keyslot cluster|links cluster|replicas "
     "cluster|slaves function|kill function|stats script|kill"},
    {"no_multi",
     "acl|deluser acl|load acl|save acl|setuser client|tracking migrate monitor"},
    {"noscript",
     "acl|help function|help migrate script|help"},
    {"pubsub",
     "pubsub pubsub|help"},
    {"readonly",
     "function|dump function|list function|stats object script|exists script|show"},
    {"skip_slowlog",
     "acl|dryrun acl|setuser auth config|set hello migrate"},
    {"stale",
     "asking function|kill function|stats script|kill"},
    {"write",
     "eval evalsha fcall script|flush script|load"},
    {0},
};

static const struct trait tips[] = {
    {"nondeterministic_output",
     "client|info client|list cluster|bumpepoch cluster|count-failure-reports "
     "cluster|getkeysinslot cluster|info cluster|links cluster|myshardid cluster|nodes "
     "cluster|replicas cluster|shards cluster|slaves cluster|slots dump hrandfield hscan "
     "lastsave migrate object|encoding object|freq object|idletime object|refcount pttl spop "
     "srandmember sscan time ttl xadd xautoclaim xclaim xinfo|consumers xpending xtrim "
     "zrandmember zscan"},
    {"nondeterministic_output request_policy:all_nodes response_policy:special",
     "latency|doctor latency|histogram latency|history latency|latest"},
    {"nondeterministic_output request_policy:all_shards response_policy:special",
     "function|stats info memory|doctor memory|malloc-stats memory|stats"},
    {"nondeterministic_output request_policy:special response_policy:special",
     "hotkeys|get scan"},
    {"nondeterministic_output_order",
     "command command|docs command|info command|list function|list hgetall hkeys hvals "
     "module|list sdiff sinter smembers sunion"},
    {"request_policy:all_nodes nondeterministic_output",
     "slowlog|get"},
    {"request_policy:all_nodes response_policy:agg_sum",
     "latency|reset"},
    {"request_policy:all_nodes response_policy:agg_sum nondeterministic_output",
     "slowlog|len"},
    {"request_policy:all_nodes response_policy:all_succeeded",
     "acl|deluser acl|save acl|setuser client|setinfo client|setname config|resetstat "
     "config|rewrite config|set script|flush script|load slowlog|reset"},
    {"request_policy:all_shards nondeterministic_output_order",
     "keys"},
    {"request_policy:all_shards response_policy:agg_logical_and",
     "script|exists"},
    {"request_policy:all_shards response_policy:agg_min",
     "wait waitaof"},
    {"request_policy:all_shards response_policy:agg_sum",
     "dbsize"},
    {"request_policy:all_shards response_policy:all_succeeded",
     "flushall flushdb function|delete function|flush function|load function|restore "
     "memory|purge ping"},
    {"request_policy:all_shards response_policy:one_succeeded",
     "function|kill script|kill"},
    {"request_policy:all_shards response_policy:special nondeterministic_output",
     "randomkey"},
    {"request_policy:multi_shard",
     "mget"},
    {"request_policy:multi_shard response_policy:agg_sum",
     "del exists touch unlink"},
    {"request_policy:multi_shard response_policy:all_succeeded",
     "mset msetex"},
    {"request_policy:special",
     "hotkeys|reset hotkeys|start hotkeys|stop"},
    {0},
};

/* Commas separate the key specifications of a command. */
static const struct trait key_flags[] = {
    {"OW insert",
     "msetnx setnx"},
    {"OW update",
     "mset msetex psetex restore setex"},
    {"OW update,RO access",
     "bitop geosearchstore sdiffstore sinterstore sunionstore zdiffstore zinterstore "
     "zrangestore zunionstore"},
    {"RM delete",
     "del delifeq unlink"},
    {"RO",
     "exists hexists hlen hstrlen llen memory|usage object|encoding object|freq "
     "object|idletime object|refcount scard sismember strlen touch type watch xlen zcard"},
    {"RO access",
     "bitcount bitfield_ro bitpos digest dump eval_ro evalsha_ro expiretime fcall_ro geodist "
     "geohash geopos georadius_ro georadiusbymember_ro geosearch get getbit getrange "
     "hexpiretime hget hgetall hkeys hmget hpexpiretime hpttl hrandfield hscan httl hvals lcs "
     "lindex lpos lrange mget pexpiretime pttl sdiff sinter sintercard smembers smismember "
     "srandmember sscan substr sunion ttl xinfo|consumers xinfo|groups xinfo|stream xpending "
     "xrange xread xreadgroup xrevrange zcount zdiff zinter zintercard zlexcount zmscore "
     "zrandmember zrange zrangebylex zrangebyscore zrank zrevrange zrevrangebylex "
     "zrevrangebyscore zrevrank zscan zscore zunion"},
    {"RO access,OW update",
     "copy"},
    {"RO access,OW update,OW update",
     "georadius georadiusbymember"},
    {"RO access,RO access",
     "sort_ro"},
    {"RO access,RO access,OW update",
     "sort"},
    {"RW access",
     "hgetex pfcount"},
    {"RW access delete",
     "blmpop blpop brpop bzmpop bzpopmax bzpopmin getdel hgetdel lmpop lpop rpop spop zmpop "
     "zpopmax zpopmin"},
    {"RW access delete,OW insert",
     "renamenx"},
    {"RW access delete,OW update",
     "rename"},
    {"RW access delete,RW access delete incomplete",
     "migrate"},
    {"RW access delete,RW insert",
     "blmove brpoplpush lmove rpoplpush smove"},
    {"RW access insert,RO access",
     "pfmerge"},
    {"RW access update",
     "decr decrby eval evalsha fcall getex getset hincrby hincrbyfloat incr incrby incrbyfloat "
     "increx move setbit zincrby"},
    {"RW access update variable_flags",
     "bitfield set"},
    {"RW delete",
     "hdel lrem ltrim srem xautoclaim xdel xdelex xgroup|delconsumer xgroup|destroy xtrim zrem "
     "zremrangebylex zremrangebyrank zremrangebyscore"},
    {"RW delete variable_flags",
     "delex"},
    {"RW insert",
     "append hsetex hsetnx linsert lpush lpushx pfadd rpush rpushx sadd xgroup|create "
     "xgroup|createconsumer"},
    {"RW update",
     "expire expireat geoadd hexpire hexpireat hmset hpersist hpexpire hpexpireat hset lset "
     "persist pexpire pexpireat setrange xack xadd xclaim xgroup|setid xsetid zadd"},
    {"RW update delete",
     "xackdel"},
    {"not_key",
     "spublish ssubscribe sunsubscribe"},
    {0},
};
/* clang-format on */

static bool trait_applies(const struct trait *trait, const struct command *command)
{
    size_t bytes = strlen(command->name);

    /* A third-party command may have the name of a bundled command that is disabled. */
    if (command->set != EPOCH_OWN_SET) return false;
    for (const char *at = trait->commands; (at = strstr(at, command->name)) != NULL; at++)
        if ((at == trait->commands || at[-1] == ' ') && (at[bytes] == ' ' || at[bytes] == '\0'))
            return true;
    return false;
}

static const char *trait_value(const struct trait *table, const struct command *command)
{
    for (; table->value != NULL; table++)
        if (trait_applies(table, command)) return table->value;
    return "";
}

bool traits_has_flag(const struct command *command, const char *flag, bool is_derived)
{
    for (const struct trait *t = is_derived ? hidden_flags : added_flags; t->value != NULL; t++)
        if (strcmp(t->value, flag) == 0 && trait_applies(t, command)) return !is_derived;
    return is_derived;
}

struct loom_slice traits_tips(const struct command *command)
{
    return slice_of_text(trait_value(tips, command));
}

struct loom_slice traits_key_flags(const struct command *command, size_t i)
{
    const char *at = trait_value(key_flags, command);

    for (; i > 0 && *at != '\0'; at++) i -= *at == ',';
    return slice_of(at, strcspn(at, ","));
}
