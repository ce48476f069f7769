#!/usr/bin/env bash
# node-redis suspends all commands for about 16 s when its Sentinels become unreachable, although its
# connection to the primary is healthy. Other clients need a Sentinel only to open a connection.
#
# node-redis 6.4.0 with Sentinel 7.0.15 gives this output:
#
#   with a Sentinel: PONG after 0 s
#   after its loss: None of the sentinels are available after 16 s
#   afterwards: PONG after 0 s
#
# The loss of the subscription starts a new discovery with `maxCommandRediscovers` (16) retries, one per
# second, and every command waits for it. Applications meet this whenever the witnesses lose their quorum.
#
# It needs npm, redis-server, redis-sentinel and a network namespace.
set -euo pipefail
t=$(mktemp -d)
trap 'rm -rf "$t"' EXIT
cd "$t"
npm install --silent --prefer-offline --ignore-scripts --no-audit --no-fund --prefix . redis@6.4.0
echo 'sentinel monitor mymaster 127.0.0.1 6379 1' >sentinel.conf
cat >check.mjs <<'END'
import assert from "node:assert";
import { spawn } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { createSentinel } from "redis";

const server = spawn("redis-server", ["--save", ""]);
const sentinel = spawn("redis-sentinel", ["sentinel.conf"]);
process.on("exit", () => [server, sentinel].forEach((child) => child.kill("SIGKILL")));
const client = await createSentinel({ name: "mymaster", sentinelRootNodes: [{ host: "127.0.0.1", port: 26379 }] })
  .on("error", () => {}).connect();

async function ping(when) {
  const start = Date.now();
  const result = await client.ping().catch((error) => error.message);
  const seconds = Math.round((Date.now() - start) / 1000);
  console.log(`${when}: ${result} after ${seconds} s`);
  return { result, seconds };
}

await ping("with a Sentinel");
sentinel.kill("SIGKILL");
await sleep(300);
assert((await ping("after its loss")).seconds > 10, "this has changed");
assert.equal((await ping("afterwards")).result, "PONG");
process.exit(0);
END
unshare --map-root-user --net sh -ec 'ip link set lo up; node check.mjs'
