// Usage: types.mjs PACKAGE PORT
// This program tests every data type through the native methods of ioredis or node-redis.
import { assert, packageName, port } from './common.mjs';

const module = await import(packageName);
const plain = value => JSON.parse(JSON.stringify(value));
const same = async (said, wanted) => assert.deepEqual(plain(await Promise.all(said)), wanted);
const LIBRARY = "#!lua name=l\nredis.register_function('length', function(k) return redis.call('llen', k[1]) end)";

if (packageName.startsWith('ioredis')) {
    const c = new module.Redis({ port, host: '127.0.0.1' });

    await same([c.set('string', 'v'), c.get('string'), c.setbit('bits', 9, 1), c.bitcount('bits')], ['OK', 'v', 0, 1]);
    await same([c.hset('hash', { a: 1 }), c.hincrbyfloat('hash', 'a', 0.5), c.hgetall('hash')],
               [1, '1.5', { a: '1.5' }]);
    await same([c.rpush('list', 'a', 'b', 'c'), c.blpop('list', 1), c.lrange('list', 0, -1)],
               [3, ['list', 'a'], ['b', 'c']]);
    await same([c.sadd('set', 'a', 'b'), c.sadd('other', 'b'), c.sinter('set', 'other')], [2, 1, ['b']]);
    await same([c.zadd('zset', 2.5, 'a', 2, 'b'), c.zrange('zset', 0, -1, 'WITHSCORES')], [2, ['b', '2', 'a', '2.5']]);
    await same([c.geoadd('geo', 13.361389, 38.115556, 'p', 15.087269, 37.502669, 'c'),
                c.geodist('geo', 'p', 'c', 'km')],
               [2, '166.2742']);
    await same([c.pfadd('hll', 'a', 'b', 'a'), c.pfcount('hll')], [1, 2]);
    await same([c.xadd('stream', '1-1', 'f', 'v'), c.xgroup('CREATE', 'stream', 'g', 0),
                c.xreadgroup('GROUP', 'g', 'anna', 'STREAMS', 'stream', '>'), c.xack('stream', 'g', '1-1')],
               ['1-1', 'OK', [['stream', [['1-1', ['f', 'v']]]]], 1]);
    await same([c.function('LOAD', LIBRARY), c.fcall('length', 1, 'list')], ['l', 2]);
} else {
    const c = await module.createClient({ socket: { port, host: '127.0.0.1' } }).connect();
    const places = [{ member: 'p', longitude: 13.361389, latitude: 38.115556 },
                    { member: 'c', longitude: 15.087269, latitude: 37.502669 }];

    await same([c.set('string', 'v'), c.get('string'), c.setBit('bits', 9, 1), c.bitCount('bits')], ['OK', 'v', 0, 1]);
    await same([c.hSet('hash', { a: 1 }), c.hExpire('hash', 'a', 100), c.hGetAll('hash')], [1, [1], { a: '1' }]);
    await same([c.rPush('list', ['a', 'b', 'c']), c.blPop('list', 1), c.lRange('list', 0, -1)],
               [3, { key: 'list', element: 'a' }, ['b', 'c']]);
    await same([c.sAdd('set', ['a', 'b']), c.sAdd('other', 'b'), c.sInter(['set', 'other'])], [2, 1, ['b']]);
    await same([c.zAdd('zset', { score: 2.5, value: 'a' }), c.zRangeWithScores('zset', 0, -1)],
               [1, [{ value: 'a', score: 2.5 }]]);
    await same([c.geoAdd('geo', places), c.geoDist('geo', 'p', 'c', 'km')], [2, 166.2742]);
    await same([c.pfAdd('hll', ['a', 'b', 'a']), c.pfCount('hll')], [1, 2]);
    await same([c.xAdd('stream', '1-1', { f: 'v' }), c.xGroupCreate('stream', 'g', '0'),
                c.xReadGroup('g', 'anna', { key: 'stream', id: '>' }), c.xAck('stream', 'g', '1-1')],
               ['1-1', 'OK', [{ name: 'stream', messages: [{ id: '1-1', message: { f: 'v' } }] }], 1]);
    await same([c.functionLoad(LIBRARY), c.fCall('length', { keys: ['list'] })], ['l', 2]);
}
console.log('done');
process.exit(0);
