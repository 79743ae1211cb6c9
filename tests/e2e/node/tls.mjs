// Usage: tls.mjs PACKAGE PORT DIRECTORY
// This program tests node-redis over TLS, with the certificate in DIRECTORY.
import { readFileSync } from 'node:fs';
import { assert, bytes, check, packageName, port, runAll } from './common.mjs';

const { createClient } = await import(packageName);
const file = (name) => readFileSync(`${process.argv[4]}/${name}`);

async function connect(more) {
    const socket = { tls: true, host: '127.0.0.1', port, reconnectStrategy: false, ...more };
    return createClient({ socket }).on('error', () => {}).connect();
}

const own = { ca: file('ca.crt'), cert: file('tls.crt'), key: file('tls.key') };

check('commands and messages', async () => {
    const [client, listener] = [await connect(own), await connect(own)];
    const value = bytes.toString('hex').repeat(1000);
    await client.set('k', value);
    assert.equal(await client.get('k'), value);
    const heard = new Promise((done) => listener.subscribe('news', done).then(() => client.publish('news', 'hi')));
    assert.equal(await heard, 'hi');
});

check('a node of another authority is not believed', () => assert.rejects(connect({ ...own, ca: undefined })));

await runAll();
