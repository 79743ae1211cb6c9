<?php
// types.php PORT - every type through phpredis.
function same($said, $wanted) {
    if ($said !== $wanted) throw new Exception(var_export($said, true) . ' is not ' . var_export($wanted, true));
}
$r = new Redis();
$r->connect('127.0.0.1', (int)$argv[1]);
same([$r->set('string', "a\0b", ['ex' => 100]), $r->get('string'), $r->setBit('bits', 9, true), $r->bitCount('bits')], [true, "a\0b", 0, 1]);
same([$r->hMSet('hash', ['a' => 1]), $r->hIncrByFloat('hash', 'a', 0.5), $r->hGetAll('hash')], [true, 1.5, ['a' => '1.5']]);
same([$r->rPush('list', 'a', 'b', 'c'), $r->blPop(['list'], 1), $r->lRange('list', 0, -1)], [3, ['list', 'a'], ['b', 'c']]);
same([$r->sAdd('set', 'a', 'b'), $r->sAdd('other', 'b'), $r->sInter('set', 'other')], [2, 1, ['b']]);
same([$r->zAdd('zset', 1.5, 'a', 2, 'b'), $r->zIncrBy('zset', 1, 'a'), $r->zRange('zset', 0, -1, true)], [2, 2.5, ['b' => 2.0, 'a' => 2.5]]);
same([$r->geoAdd('geo', 13.361389, 38.115556, 'p', 15.087269, 37.502669, 'c'), $r->geoDist('geo', 'p', 'c', 'km')], [2, 166.2742]);
same([(bool)$r->pfAdd('hll', ['a', 'b', 'a']), $r->pfCount('hll')], [true, 2]);
same([$r->xAdd('stream', '1-1', ['f' => 'v']), $r->xGroup('CREATE', 'stream', 'g', '0')], ['1-1', true]);
same([$r->xReadGroup('g', 'anna', ['stream' => '>']), $r->xAck('stream', 'g', ['1-1'])], [['stream' => ['1-1' => ['f' => 'v']]], 1]);
same([$r->type('zset'), $r->type('stream')], [Redis::REDIS_ZSET, Redis::REDIS_STREAM]);
same($r->evalSha($r->script('load', 'return redis.call("llen", KEYS[1])'), ['list'], 1), 2);
echo "done\n";
