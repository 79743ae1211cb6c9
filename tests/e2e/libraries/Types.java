// Types PORT - every type through Jedis, in RESP2 and RESP3.
import java.util.List;
import java.util.Map;
import java.util.Set;
import redis.clients.jedis.*;
import redis.clients.jedis.args.GeoUnit;
import redis.clients.jedis.params.*;
import redis.clients.jedis.resps.Tuple;

public class Types {
    static void same(Object said, Object wanted) {
        if (!wanted.equals(said)) throw new AssertionError(said + " is not " + wanted);
    }

    static void eachType(Jedis r) {
        same(List.of(r.set("string", "v", new SetParams().ex(100)), r.get("string")), List.of("OK", "v"));
        same(List.of(r.setbit("bits", 9, true), r.bitcount("bits")), List.of(false, 1L));
        same(List.of(r.hset("hash", Map.of("a", "1")), r.hincrByFloat("hash", "a", 0.5)), List.of(1L, 1.5));
        same(r.hgetAll("hash"), Map.of("a", "1.5"));
        same(List.of(r.rpush("list", "a", "b", "c"), r.blpop(1, "list")), List.of(3L, List.of("list", "a")));
        same(List.of(r.sadd("set", "a", "b"), r.sadd("other", "b")), List.of(2L, 1L));
        same(r.sinter("set", "other"), Set.of("b"));
        same(List.of(r.zadd("zset", Map.of("a", 1.5, "b", 2.0)), r.zincrby("zset", 1, "a")), List.of(2L, 2.5));
        same(r.zrangeWithScores("zset", 0, -1), List.of(new Tuple("b", 2.0), new Tuple("a", 2.5)));
        same(r.geoadd("geo", 13.361389, 38.115556, "p") + r.geoadd("geo", 15.087269, 37.502669, "c"), 2L);
        same(r.geodist("geo", "p", "c", GeoUnit.KM), 166.2742);
        same(List.of(r.pfadd("hll", "a", "b", "a"), r.pfcount("hll")), List.of(1L, 2L));

        var id = r.xadd("stream", new StreamEntryID(1, 1), Map.of("f", "v"));
        same(r.xgroupCreate("stream", "g", new StreamEntryID(), false), "OK");
        var read = r.xreadGroup("g", "anna", new XReadGroupParams(), Map.of("stream", StreamEntryID.UNRECEIVED_ENTRY));
        same(read.get(0).getValue().get(0).getFields(), Map.of("f", "v"));
        same(List.of(r.xpending("stream", "g").getTotal(), r.xack("stream", "g", id)), List.of(1L, 1L));
        same(r.xinfoStream("stream").getLastGeneratedId(), id);

        same(r.evalsha(r.scriptLoad("return redis.call('llen', KEYS[1])"), 1, "list"), 2L);
        var transaction = r.multi();
        transaction.incr("n");
        transaction.type("zset");
        same(transaction.exec(), List.of(1L, "zset"));
    }

    public static void main(String[] args) {
        for (var protocol : RedisProtocol.values()) {
            var config = DefaultJedisClientConfig.builder().protocol(protocol).timeoutMillis(30000).build();
            try (var r = new Jedis("127.0.0.1", Integer.parseInt(args[0]), config)) {
                r.flushAll();
                eachType(r);
            }
        }
        System.out.println("done");
    }
}
