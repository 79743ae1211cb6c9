// Usage: sentinel.mjs PORT ...
// This program tests that ioredis, configured for Sentinel, finds the master and a replica.
import assert from "node:assert";
import Redis from "ioredis-5";

const sentinels = process.argv.slice(2).map((port) => ({ host: "127.0.0.1", port: Number(port) }));
for (const role of sentinels.length > 1 ? ["master", "slave"] : ["master"]) {
  const client = new Redis({ sentinels, name: "mymaster", role, failoverDetector: true });
  if (role === "master") assert.equal(await client.set("by ioredis", "1"), "OK");
  assert.equal(await client.get("by ioredis"), "1");
  assert.equal((await client.role())[0], role);
  client.disconnect();
}
