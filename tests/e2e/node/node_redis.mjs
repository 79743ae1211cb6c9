// Usage: node_redis.mjs PACKAGE PORT LOCKED_PORT PASSWORD
// This program tests the node-redis client against a server. The server on LOCKED_PORT requires PASSWORD.
import { assert, bytes, check, lockedPort, packageName, password, port, runAll } from './common.mjs';

const { createClient, RESP_TYPES } = await import(packageName);

async function connected(options) {
    const client = createClient({ socket: { port, host: '127.0.0.1' }, ...options });
    client.on('error', () => {}); // Each command reports its own error by rejecting.
    await client.connect();
    return client;
}

for (const RESP of [2, 3]) {
    const about = (name) => `RESP${RESP} ${name}`;
    const fresh = async () => {
        const client = await connected({ RESP });
        await client.flushAll();
        return client;
    };

    check(about('basics'), async () => {
        const c = await fresh();
        assert.equal(await c.ping(), 'PONG');
        assert.equal(await c.set('k', 'v'), 'OK');
        assert.equal(await c.get('k'), 'v');
        assert.equal(await c.get('absent'), null);
        assert.equal(await c.set('k', 'w', { NX: true }), null);
        assert.equal(await c.incrBy('n', 7), 7);
        assert.equal(await c.incrByFloat('n', 0.5).then(Number), 7.5);
        await assert.rejects(c.incr('k'), /not an integer/);
        assert.deepEqual(await c.mGet(['k', 'absent', 'n']), ['v', null, '7.5']);
        assert.equal(await c.del(['k', 'absent']), 1);
        c.destroy();
    });

    check(about('expiry and scan'), async () => {
        const c = await fresh();
        await c.set('t', 'v', { expiration: { type: 'EX', value: 100 } });
        assert.ok((await c.ttl('t')) >= 80);
        for (let i = 0; i < 300; i++) c.set(`key:${i}`, String(i));
        await c.ping();
        const seen = new Set();
        for await (const keys of c.scanIterator({ MATCH: 'key:*', COUNT: 50 }))
            for (const key of keys) seen.add(key);
        assert.equal(seen.size, 300);
        c.destroy();
    });

    check(about('commands sent together'), async () => {
        const c = await fresh();
        const said = await Promise.all(
            Array.from({ length: 5000 }, (_, i) => c.set(`p:${i}`, String(i))));
        assert.ok(said.every((one) => one === 'OK'));
        const back = await Promise.all(Array.from({ length: 5000 }, (_, i) => c.get(`p:${i}`)));
        assert.deepEqual(back, Array.from({ length: 5000 }, (_, i) => String(i)));
        c.destroy();
    });

    check(about('multi and watch'), async () => {
        const c = await fresh();
        const other = await connected({ RESP });
        assert.deepEqual(await c.multi().set('a', '1').incr('a').get('a').exec(), ['OK', 2, '2']);
        await c.watch('a');
        await other.set('a', '9');
        await assert.rejects(c.multi().set('a', '3').exec(), /watch/i);
        assert.equal(await c.get('a'), '9');
        c.destroy();
        other.destroy();
    });

    check(about('binary buffers'), async () => {
        const c = await fresh();
        const b = c.withTypeMapping({ [RESP_TYPES.BLOB_STRING]: Buffer });
        const big = Buffer.concat(Array(4096).fill(bytes));
        await b.set(bytes, big);
        assert.ok((await b.get(bytes)).equals(big));
        c.destroy();
    });

    check(about('bloom filters'), async () => {
        const client = await fresh();
        const binary = client.withTypeMapping({ [RESP_TYPES.BLOB_STRING]: Buffer });

        assert.equal(await client.bf.reserve('seen', 0.001, 2, { EXPANSION: 4 }), 'OK');
        assert.equal(await client.bf.add('seen', 'a'), true);
        assert.deepEqual(await client.bf.mAdd('seen', ['a', 'b']), [false, true]);
        assert.deepEqual(await client.bf.insert('seen', ['c'], { NOCREATE: true }), [true]);
        for (let at = { iterator: 0 }; (at = await binary.bf.scanDump('seen', at.iterator)).iterator !== 0;)
            assert.equal(await client.bf.loadChunk('copy', at.iterator, at.chunk), 'OK');
        assert.equal(await client.bf.exists('copy', 'a'), true);
        assert.deepEqual(await client.bf.mExists('copy', ['c', 'd']), [true, false]);
        assert.equal(await client.bf.card('copy'), 3);
        assert.equal((await client.bf.info('copy'))['Number of filters'], 2);
        assert.deepEqual((await client.moduleList()).map(module => module.name), ['bf', 'ReJSON']);
        await client.close();
    });

    check(about('JSON'), async () => {
        const c = await fresh();
        const user = { name: 'Zoë', tags: ['a'], visits: 1, active: true, address: { city: 'Graz' } };

        assert.equal(await c.json.set('user', '$', user), 'OK');
        assert.equal(await c.json.set('user', '$', {}, { condition: 'NX' }), null);
        assert.deepEqual(await c.json.get('user'), user);
        assert.deepEqual(await c.json.arrAppend('user', '$.tags', 'b', 'c'), [3]);
        assert.deepEqual(await c.json.arrIndex('user', '$.tags', 'c'), [2]);
        assert.deepEqual(await c.json.arrPop('user', { path: '$.tags' }), ['c']);
        assert.deepEqual(await c.json.numIncrBy('user', '$.visits', 2), [3]);
        assert.deepEqual(await c.json.strAppend('user', '!', { path: '$.name' }), [5]);
        assert.deepEqual(await c.json.toggle('user', '$.active'), [0]);
        assert.equal(await c.json.merge('user', '$', { address: { city: null, zip: 8010 } }), 'OK');
        assert.deepEqual(await c.json.objKeys('user', { path: '$.address' }), [['zip']]);
        assert.deepEqual(await c.json.type('user', { path: '$.tags' }), ['array']);
        assert.equal(await c.json.mSet([{ key: 'other', path: '$', value: { visits: 0 } }]), 'OK');
        assert.deepEqual(await c.json.mGet(['user', 'absent', 'other'], '$.visits'), [[3], null, [0]]);
        assert.equal(await c.json.del('user', { path: '$..zip' }), 1);
        await c.close();
    });

    check(about('server commands'), async () => {
        const c = await fresh();
        assert.equal((await c.configGet('port')).port, String(port));
        assert.match(await c.info('server'), /redis_version:/);
        assert.ok((await c.commandCount()) > 80);
        await c.clientSetName('noded');
        assert.equal((await c.clientInfo()).name, 'noded');
        assert.ok((await c.clientList()).some((one) => one.name === 'noded'));
        await c.select(3);
        assert.equal(await c.dbSize(), 0);
        c.destroy();
    });

    check(about('messages'), async () => {
        const c = await fresh();
        const listener = await connected({ RESP });
        const heard = [];
        await listener.subscribe('news', (text) => heard.push(text));
        await listener.sSubscribe('news', (text) => heard.push(`shard ${text}`));
        assert.deepEqual([await c.publish('news', 'a'), await c.sPublish('news', 'b')], [1, 1]);
        await listener.unsubscribe();
        assert.deepEqual(heard, ['a', 'shard b']);
        c.destroy();
        listener.destroy();
    });

    check(about('scripts'), async () => {
        const c = await fresh();
        const sha = await c.scriptLoad("return redis.call('incrby', KEYS[1], ARGV[1])");
        assert.equal(await c.evalSha(sha, { keys: ['n'], arguments: ['3'] }), 3);
        await assert.rejects(c.evalShaRo(sha, { keys: ['n'], arguments: ['3'] }), /read-only scripts/);
        c.destroy();
    });

    check(about('password'), async () => {
        const at = { RESP, socket: { port: lockedPort, host: '127.0.0.1' } };
        const c = await connected({ ...at, password });
        assert.equal(await c.set('k', 'v'), 'OK');
        c.destroy();
        const off = { ...at.socket, reconnectStrategy: false };
        await assert.rejects(connected({ RESP, socket: off, password: 'wrong' }), /WRONGPASS/);
    });

    check(about('a user'), async () => {
        const at = { RESP, socket: { port: lockedPort, host: '127.0.0.1' } };
        const admin = await connected({ ...at, password });
        await admin.aclSetUser('app', ['reset', 'on', '>its own', '~app:*', '+@all', '-@admin']);
        assert.equal((await admin.aclGetUser('app')).keys, '~app:*');
        const c = await connected({ ...at, username: 'app', password: 'its own' });
        assert.equal(await c.aclWhoAmI(), 'app');
        assert.equal(await c.set('app:1', 'v'), 'OK');
        await assert.rejects(c.get('k'), /NOPERM/);
        assert.equal((await admin.aclLog(1))[0].object, 'k');
        c.destroy();
        admin.destroy();
    });
}

check('reconnects after being killed', async () => {
    const c = await connected({ RESP: 3 });
    const killer = await connected({ RESP: 3 });
    const ready = new Promise((resolve) => { c.once('ready', resolve); });
    await killer.sendCommand(['CLIENT', 'KILL', 'ID', String(await c.clientId())]);
    await ready;
    assert.equal(await c.ping(), 'PONG');
    c.destroy();
    killer.destroy();
});

await runAll();
