// This program increments a key on the primary until it is killed. Its arguments are a JSON file
// with the settings, and the library, which is also the name of the key.
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

const [file, library] = process.argv.slice(2);
const { user: username, password, ca, reads_replica: readsReplica, ...settings } = JSON.parse(readFileSync(file));
const sentinels = settings.sentinels.map((address) => {
  const [host, port] = address.split(":");
  return { host, port: Number(port) };
});
const report = (error) => console.error(new Date().toISOString(), String(error));

async function connectIoredis() {
  const { Redis } = await import("ioredis");
  return new Redis({
    name: "mymaster",
    role: readsReplica ? "slave" : "master",
    sentinels,
    sentinelUsername: username,
    sentinelPassword: password,
    ...(ca && { sentinelTLS: { ca }, tls: { ca }, enableTLSForSentinelMode: true }),
    failoverDetector: true,
    connectTimeout: 2000,
    sentinelCommandTimeout: 2000,
    socketTimeout: 2000,
  }).on("error", report);
}

async function connectNodeRedis() {
  const { createSentinel } = await import("redis");
  const options = { pingInterval: 1000, socket: { connectTimeout: 2000, socketTimeout: 3000, tls: Boolean(ca), ca } };
  return createSentinel({
    name: "mymaster",
    replicaPoolSize: readsReplica ? 1 : 0,
    sentinelRootNodes: sentinels,
    sentinelClientOptions: { ...options, username, password },
    nodeClientOptions: options,
  }).on("error", report).connect();
}

const client = await (library === "ioredis" ? connectIoredis() : connectNodeRedis());
for (;;) {
  await Promise.all([client[readsReplica ? "get" : "incr"](library).catch(report), sleep(20)]);
}
