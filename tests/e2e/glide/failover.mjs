// Usage: failover.mjs MODE PORT ...
// This program connects Valkey GLIDE in one of the modes below. For each line of its input, it writes and reads until
// that succeeds, and prints "done". A new client must then also be able to connect.
import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import readline from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { GlideClient, GlideClusterClient, Logger } from "@valkey/valkey-glide";

const [mode, ...ports] = process.argv.slice(2);
const LIMIT_MS = 60_000;

// Like a Kubernetes Service, this listener passes each connection to a node that is running.
async function startService() {
  const server = net.createServer(async (client) => {
    client.on("error", () => {});
    for (const port of ports) {
      const node = net.connect(Number(port), "127.0.0.1");
      if (!await once(node, "connect").catch(() => false)) continue;
      node.on("error", () => client.destroy());
      return client.pipe(node).pipe(client);
    }
    client.destroy();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server.address().port;
}

const configuration = {
  addresses: (mode === "service" ? [await startService()] : ports).map((port) => ({ host: "127.0.0.1", port: +port })),
  requestTimeout: 2000,
  advancedConfiguration: { connectionTimeout: 5000 },
};
const connect = {
  standalone: () => GlideClient.createClient({ ...configuration, databaseId: 1 }),
  service: () => GlideClient.createClient({ ...configuration, databaseId: 2 }),
  replicas: () => GlideClient.createClient({ ...configuration, databaseId: 3, readFrom: "preferReplica" }),
  cluster: () => GlideClusterClient.createClient(configuration),
}[mode];

// The loss of a node causes errors, but never a wrong reply.
async function retry(run) {
  for (const end = Date.now() + LIMIT_MS; ; await sleep(100)) {
    try {
      return await run();
    } catch (error) {
      if (error instanceof assert.AssertionError || Date.now() > end) throw error;
    }
  }
}

Logger.init("off");
const client = await connect();
let previous = null;
for await (const line of readline.createInterface({ input: process.stdin })) {
  assert.deepEqual(await retry(() => client.mget(["a", "b"])), [previous, previous]);
  assert.equal(await retry(() => client.mset({ a: line, b: line })), "OK");
  const newClient = await retry(connect);
  assert.deepEqual(await retry(() => newClient.mget(["a", "b"])), [line, line]);
  newClient.close();
  previous = line;
  console.log("done");
}
process.exit(0);
