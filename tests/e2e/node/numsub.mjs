// Usage: numsub.mjs PORT
// This program counts subscribers as socket.io's Redis adapter does with an ioredis Cluster: it adds up the replies of
// all nodes. It prints each sum on request, and the count that an ordinary ioredis client gets for another channel.
import readline from 'node:readline';
import { Cluster, Redis } from 'ioredis-5';

const seed = { host: '127.0.0.1', port: Number(process.argv[2]) };
const clients = [new Cluster([seed]), new Cluster([seed]), new Cluster([seed])];
const ordinary = new Redis(seed);

// ioredis reports an error and tries again if the slot map takes more than a second, as it can on a busy machine.
for (const client of clients) client.on('error', (error) => console.error(error.message));
await Promise.all(clients.map((client) => new Promise((resolve) => { client.once('ready', resolve); })));
await Promise.all(clients.slice(1).map((client) => client.subscribe('requests')));
for await (const channel of readline.createInterface({ input: process.stdin })) {
    const counts = await Promise.all(clients[0].nodes().map((node) => node.call('PUBSUB', 'NUMSUB', 'requests')));
    const [, other] = await ordinary.call('PUBSUB', 'NUMSUB', channel);

    console.log(counts.length, counts.reduce((sum, [, n]) => sum + n, 0), other);
}
process.exit(0);
