// Usage: memcached.mjs PORT [USER PASSWORD]
// This program tests memjs, which uses the binary protocol. With a user, it logs in with SASL.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import memjs from 'memjs';

const [port, username, password] = process.argv.slice(2);
const options = { timeout: 60, conntimeout: 60, retries: 1, logger: { log() {} } };
const connect = login => memjs.Client.create(`127.0.0.1:${port}`, { ...options, ...login });
const client = connect({ username, password });
const text = async key => (await client.get(key)).value?.toString();

await client.flush();
const large = randomBytes(500000);
assert.equal(await client.set('large', large, { expires: 1000 }), true);
assert.deepEqual((await client.get('large')).value, large);
assert.equal(await text('absent'), undefined);
assert.deepEqual([await client.add('key', 'a', {}), await client.add('key', 'x', {})], [true, false]);
assert.deepEqual([await client.replace('key', 'b', {}), await client.replace('absent', 'x', {})], [true, false]);
assert.deepEqual([await client.append('key', 'c'), await text('key')], [true, 'bc']);
assert.equal((await client.increment('n', 1, { initial: 40 })).value, 40);
assert.equal((await client.increment('n', 2, {})).value, 42);
assert.equal((await client.decrement('n', 99, {})).value, 0);
assert.deepEqual([await client.touch('key', 100), await client.touch('absent', 100)], [true, false]);
assert.deepEqual([await client.delete('large'), await client.delete('large')], [true, false]);
await assert.rejects(client.set('large', randomBytes(2 << 20), {}), /too large/i);

// These requests share one connection, and do not wait for each other.
const keys = Array.from({ length: 200 }, (_, i) => `key ${i}`);
assert.ok((await Promise.all(keys.map(key => client.set(key, key, {})))).every(Boolean));
assert.deepEqual(await Promise.all(keys.map(text)), keys);
const stats = await new Promise(resolve => client.stats((error, server, all) => resolve(all)));
assert.ok(Number(stats.pid) > 0);

if (username) {
    await assert.rejects(connect({ username, password: 'wrong' }).get('key'), /auth/i);
    await assert.rejects(connect({}).get('key'), /auth/i);
}
console.log('done');
process.exit(0);
