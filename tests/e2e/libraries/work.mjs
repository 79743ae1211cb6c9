// Usage: work.mjs LIBRARY N PORT PORT PORT
// This program runs N jobs with one client library, using clients on every node of a cluster. After a third of the jobs
// it prints "under way" and waits for a line of input, which the test sends once it has killed the leader. The program
// has no special failover handling: it retries only where the library's users are advised to retry.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { Redis } from 'ioredis';

const [library, count, ...ports] = process.argv.slice(2);
const n = Number(count);
let killed = null;

function client(i) {
    const redis = new Redis({ port: Number(ports[i % ports.length]), host: '127.0.0.1', maxRetriesPerRequest: null });
    return redis.on('error', () => {});
}

// Jobs continue while the leader is killed, but the last third runs only afterward.
async function progress(done) {
    if (done >= n / 3 && !killed) {
        console.log('under way');
        killed = once(process.stdin, 'data');
    }
    if (done >= 2 * n / 3) await killed;
}

async function until(condition) {
    while (!(await condition())) await pause(50);
}

const each = (count, run) => Promise.all(Array.from({ length: count }, (_, i) => run(i)));
const passing = error => /^(UNCERTAIN|CLUSTERDOWN|TRYAGAIN|LOADING)/.test(error.message);

async function again(run) {
    for (;;) {
        try {
            return await run();
        } catch (error) {
            if (!passing(error)) throw error;
            await pause(50);
        }
    }
}

async function bullmq() {
    const { Queue, Worker } = await import('bullmq');
    const queues = ports.map((_, i) => new Queue('mail', { connection: client(i) }).on('error', () => {}));
    const done = new Set();
    const options = { concurrency: 8, lockDuration: 5000, stalledInterval: 2000, maxStalledCount: 10 };

    ports.forEach((_, i) => new Worker('mail', async job => {
        if (job.data.k % 100 === 0 && job.attemptsMade === 0) throw new Error('once');
        done.add(job.data.k);
        await progress(done.size);
        return job.data.k;
    }, { ...options, connection: client(i) }).on('error', () => {}));
    await each(6, async i => {
        for (let k = i; k < n; k += 6) {
            const how = { jobId: `job${k}`, attempts: 3, delay: k % 10 ? 0 : 20, priority: k % 7 ? 0 : 3 };
            await again(() => queues[i % 3].add('send', { k }, how));
        }
    });
    await until(async () => (await again(() => queues[0].getCompletedCount())) === n);
    assert.equal(done.size, n);
    assert.equal(await queues[1].getJobCountByTypes('waiting', 'active', 'delayed', 'failed', 'prioritized'), 0);
    assert.equal((await queues[2].getJob('job100')).returnvalue, 100);
    await until(async () => (await queues[0].getWorkers()).length === ports.length);
}

async function redlock() {
    const { default: Redlock } = await import('redlock');
    let holders = [], done = 0;

    await each(6, async i => {
        const locks = new Redlock([client(i)], { retryCount: -1, retryDelay: 5, retryJitter: 5 });

        locks.on('clientError', () => {});
        while (done < n) {
            const name = `lock${done % 3}`, lock = await locks.lock(name, 3000);

            if (Date.now() < lock.expiration) {
                const others = holders.filter(other => other.resource[0] === name && Date.now() < other.expiration);

                assert.equal(others.length, 0, 'two hold one lock');
                holders.push(lock);
                await pause(1);
                holders = holders.filter(other => other !== lock);
                done += 1;
            }
            await lock.unlock().catch(() => {}); // If this fails, the lock expires.
            await progress(done);
        }
    });
}

// A request whose reply was lost may have used a point, so fewer requests may pass, but never more.
async function limiter() {
    const { RateLimiterRedis } = await import('rate-limiter-flexible');
    const users = 10, points = Math.floor(n / users * 0.8), passed = new Array(users).fill(0);
    let asked = 0;

    await each(6, async i => {
        const limit = new RateLimiterRedis({ storeClient: client(i), points, duration: 3600 });

        while (asked < n) {
            const user = asked++ % users;

            await again(() => limit.consume(`user${user}`).then(() => passed[user]++, refusal => {
                if (refusal instanceof Error) throw refusal;
            }));
            await progress(asked);
        }
    });
    assert.ok(passed.every(count => count <= points && count >= points - 12), `${passed} of ${points}`);
}

// Delivery is at most once, as in Redis, so a message that did not reach every client is sent again.
async function socketio() {
    const { Server } = await import('socket.io');
    const { io } = await import('socket.io-client');
    const { createAdapter } = await import('@socket.io/redis-adapter');
    const heard = ports.map(() => new Set());
    let repeated = 0;

    // The adapter does not wait for the reply to PUBLISH.
    process.on('unhandledRejection', error => assert.ok(passing(error), error));
    const servers = await each(ports.length, async i => {
        const http = createServer().listen(0, '127.0.0.1');
        const server = new Server(http, { adapter: createAdapter(client(i), client(i)) });

        server.on('connection', socket => socket.join('room'));
        await once(http, 'listening');
        const browser = io(`http://127.0.0.1:${http.address().port}`, { transports: ['websocket'] });

        await once(browser.on('job', k => heard[i].add(k)), 'connect');
        return server;
    });
    // The adapter counts the servers with PUBSUB NUMSUB, and waits for that many replies.
    while (await servers[0].of('/').adapter.serverCount() < servers.length) await pause(5);
    assert.equal((await servers[0].fetchSockets()).length, servers.length);
    for (let first = 0; first < n; first += 50) {
        const batch = Array.from({ length: 50 }, (_, i) => first + i);
        const missing = () => batch.filter(k => !heard.every(set => set.has(k)));

        for (let round = 0; missing().length > 0; round++) {
            if (round % 200 === 0) missing().forEach(k => servers[k % 3].to('room').emit('job', k));
            if (round % 200 === 199) repeated += missing().length;
            await pause(5);
        }
        await progress(first + 50);
    }
    assert.ok(repeated < n / 2, `${repeated} were sent again`);
}

// These clients' nodes stay up, so no error is expected, nothing is retried, and no job runs twice.
async function bullmq_once() {
    const { Queue, Worker } = await import('bullmq');
    const queue = new Queue('mail', { connection: client(0) }), done = new Set();
    const fail = error => { throw error; };
    let stop = false, added = 0;

    once(process.stdin, 'data').then(() => stop = true);
    ports.forEach((_, i) => new Worker('mail', async job => {
        assert.ok(!done.has(job.data.k), `job ${job.data.k} runs twice`);
        done.add(job.data.k);
        if (done.size % n === 0) console.log('under way');
    }, { concurrency: 8, connection: client(i) }).on('error', fail).on('failed', (_, error) => fail(error)));
    await each(4, async () => {
        while (!stop) await (added - done.size > n ? pause(5) : queue.add('send', { k: added++ }));
    });
    await until(async () => (await queue.getCompletedCount()) >= added);
    assert.deepEqual([done.size, await queue.getCompletedCount()], [added, added]);
}

await { bullmq, bullmq_once, redlock, limiter, socketio }[library]();
console.log(`done ${n}`);
process.exit(0);
