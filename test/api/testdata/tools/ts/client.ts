// This client uses openapi-typescript and openapi-fetch. The arguments are the URL of a witness, a
// token, a host, and a host whose power-off requires approval from a second user.
import createClient from "openapi-fetch";
import type { components, paths } from "./api/schema.js";

declare const process: { argv: string[] };
const [baseUrl, token, host, guarded] = process.argv.slice(2);
const c = createClient<paths>({ baseUrl, headers: { Authorization: `Bearer ${token}` } });

function must<T>(answer: { data?: T; error?: unknown }): NonNullable<T> {
  if (!answer.data) throw new Error(JSON.stringify(answer.error));
  return answer.data;
}

async function off(host: string) {
  const params = { header: { "Idempotency-Key": host } };
  return must(await c.POST("/v1/fences", { params, body: { op: "off", host, reason: "a test", timeout: "5m" } })).request.id!;
}

const id = await off(host);
const done = must(await c.GET("/v1/requests/{id}", { params: { path: { id }, query: { wait: "2m" } } }));
const proof = done.action!.evidence!;
console.log("order:", done.request.status, done.action!.outcome);
console.log("proof:", proof.grade, proof.devices![0].readings!.at(-1)!.state, new Date(proof.finished) >= new Date(proof.started));

// @ts-expect-error: The grade is a union of string literals, so an unknown value does not compile.
if (proof.grade === "surely-off") throw new Error("no such grade");

const stream = must(await c.GET("/v1/fences/{id}/events", { params: { path: { id: `${id}` } }, parseAs: "stream" }));
for (const [, data] of (await new Response(stream).text()).matchAll(/^data: (.*)$/gm)) {
  console.log("event:", (JSON.parse(data) as components["schemas"]["Event"]).kind);
}

const back = must(await c.POST("/v1/requests/{id}/cancel", { params: { path: { id: await off(guarded) } }, body: { reason: "a mistake" } }));
console.log("taken back:", back.request.status, back.effect);
console.log("error:", (await c.GET("/v1/clusters/{cluster}", { params: { path: { cluster: "none" } } })).error?.code);
