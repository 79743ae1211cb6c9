// Usage: cluster.mjs PACKAGE ROUTING PORT ...
// This program tests the cluster client of node-redis or ioredis against three nodes.
//
// The Python test writes one event per line to standard input, such as 'begin' or 'killed'. The program runs the
// checks for that event and prints one line for each. It then prints 'did EVENT' and waits for the next event.
import assert from 'node:assert/strict';
import readline from 'node:readline';

const [packageName, routing, ...ports] = process.argv.slice(2);
const library = await import(packageName);
const N_KEYS = 100;
const keys = Array.from({ length: N_KEYS }, (_, i) => `${packageName}:${i}`);
const said = []; // Errors that the client library reported.

// This gives both libraries the same small interface.
async function nodeRedis() {
    const cluster = library.createCluster({
        rootNodes: ports.map((port) => ({ url: `redis://127.0.0.1:${port}` })),
        topologyRefreshOnReconnectionAttemptStrategy: 200, // In ms after a node is lost. The default is 5 s.
    });
    cluster.on('error', (error) => said.push(error.message));
    await cluster.connect();
    return {
        masters: () => cluster.masters.map((node) => `${node.host}:${node.port}`),
        set: (key, value) => cluster.set(key, value),
        get: (key) => cluster.get(key),
        mset: (pairs) => cluster.mSet(pairs),
        mget: (names) => cluster.mGet(names),
        multi: (key) => cluster.multi().incr(key).incr(key).exec(),
        pipeline: (key) => cluster.multi().incr(key).get(key).execAsPipeline(),
        rename: (from, to) => cluster.rename(from, to),
        close: () => cluster.destroy(),
    };
}

async function ioredis() {
    const cluster = new library.Cluster(ports.map((port) => ({ host: '127.0.0.1', port: Number(port) })));
    cluster.on('error', (error) => said.push(error.message));
    await new Promise((resolve) => { cluster.once('ready', resolve); });
    const values = (replies) => replies.map(([error, value]) => { if (error) throw error; return value; });
    return {
        masters: () => cluster.nodes('master').map((node) => `${node.options.host}:${node.options.port}`),
        set: (key, value) => cluster.set(key, value),
        get: (key) => cluster.get(key),
        mset: (pairs) => cluster.mset(pairs),
        mget: (names) => cluster.mget(names),
        multi: async (key) => values(await cluster.multi().incr(key).incr(key).exec()),
        pipeline: async (key) => values(await cluster.pipeline().incr(key).get(key).exec()),
        rename: (from, to) => cluster.rename(from, to),
        close: () => cluster.disconnect(),
    };
}

const connect = packageName.startsWith('io') ? ioredis : nodeRedis;
let client = await connect();
let round = 0;

// All keys are written and read concurrently, so the library sends them as pipelines.
async function writeAndRead() {
    round += 1;
    await Promise.all(keys.map((key, i) => client.set(key, `${round}.${i}`)));
    const back = await Promise.all(keys.map((key) => client.get(key)));
    assert.deepEqual(back, keys.map((_, i) => `${round}.${i}`));
}

function pause(ms) {
    return new Promise((resolve) => { setTimeout(resolve, ms); });
}

function vain(ms) {
    return pause(ms).then(() => { throw new Error('it waits in vain'); });
}

// Commands in flight when a node is killed may fail. Later commands must succeed again soon.
async function eventually(run) {
    for (const end = Date.now() + 20000; ; await pause(20)) {
        try {
            await run();
            return;
        } catch (error) {
            if (Date.now() > end) throw error;
        }
    }
}

const checks = {
    begin: [
        ['finds all three nodes', async () => {
            assert.equal(new Set(client.masters()).size, 3, client.masters().join(' '));
        }],
        ['keys of all slots', writeAndRead],
        ['several keys with a hash tag', async () => {
            const tag = `{${packageName}}`;
            await client.mset({ [`${tag}a`]: '1', [`${tag}b`]: '2' });
            assert.deepEqual(await client.mget([`${tag}a`, `${tag}b`, `${tag}c`]), ['1', '2', null]);
        }],
        ['transactions and pipelines', async () => {
            const key = `n:${packageName}`;
            assert.deepEqual(await client.multi(key), [1, 2]);
            assert.deepEqual(await client.pipeline(key), [3, '3']);
        }],
        ['keys of different groups are refused', async () => {
            await assert.rejects(client.rename(keys[0], keys[1]), /CROSSSLOT/);
        }],
    ],
    transferred: [['nothing fails when leaders change', writeAndRead]],
    demoted: [['goes on when two nodes lose all their slots', async () => {
        // node-redis destroys its connection to such a node, with all commands in flight. It must therefore learn the
        // new slot map while it has only one command.
        if (connect === nodeRedis) for (const key of keys) await client.get(key);
        await writeAndRead();
    }]],
    killed: [['goes on without the lost node', async () => {
        // node-redis 5 waits forever for a dead node, so an application must create a new client. Its connect() hangs
        // too if the slot map that it receives predates the election.
        if (packageName === 'redis-5') {
            client.close();
            await eventually(async () => { client = await Promise.race([connect(), vain(1500)]); });
        }
        await eventually(writeAndRead);
    }]],
};

for await (const word of readline.createInterface({ input: process.stdin })) {
    for (const [name, run] of checks[word]) {
        try {
            await Promise.race([run(), vain(45000)]);
            console.log(`ok ${name}`);
        } catch (error) {
            const lines = String(error.stack).split('\n').slice(0, 6).join(' | ');
            console.log(`not ok ${routing}, ${name}: ${lines}; it said: ${said.slice(-3).join('; ')}`);
        }
    }
    console.log(`did ${word}`);
}
client.close();
process.exit(0);
