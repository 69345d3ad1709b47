import assert from "node:assert/strict";
import { once } from "node:events";
import { type ServerResponse, createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";

import { AgentBlocked, Client } from "../src/index.ts";

type Scripted = object | ((response: ServerResponse) => unknown);

const BLOCKED = { state: "PARKED", reason: "unknown_outcome", message: "step pay was interrupted" };
const drop = (response: ServerResponse) => response.destroy();
const refuse = (status: number, fields: object) => (response: ServerResponse) =>
  response.writeHead(status).end(JSON.stringify({ message: "refused", retryable: false, ...fields }));

/** Starts a server that answers each request with the next response. */
async function serve(context: TestContext, ...script: Scripted[]) {
  const requests: { url: string; key: unknown; position: unknown; body: string }[] = [];
  const server = createServer(async (request, response) => {
    const { url = "", headers } = request;
    requests.push({ url, key: headers["idempotency-key"], position: headers["last-event-id"], body: await text(request) });
    const next = script.shift() ?? refuse(400, { reason: "unscripted" });
    if (typeof next === "function") next(response);
    else response.end(JSON.stringify(next));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => server.close().closeAllConnections());
  const client = new Client({ api: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, token: "token", namespace: "" });
  return { ada: client.agent("chat/ada"), requests };
}

test("a resent message keeps its key, and its delivery returns the turn's result", async (context) => {
  const busy = refuse(503, { reason: "no_leader", retryable: true });
  const turns = [{ items: [] }, { state: "RUNNING" }, { items: [{ state: "COMPLETED", result: "Hi" }] }];
  const { ada, requests } = await serve(context, drop, busy, { id: "7" }, ...turns);
  assert.equal(await (await ada.send("hello")).result(), "Hi");
  assert.deepEqual(requests.slice(0, 3), Array(3).fill(requests[0]));
  assert.ok(requests[0]?.key);
  assert.equal(requests[3]?.url, "/api/v1/agents/chat%2Fada/turns?message=7&wait=30000ms");
});

test("a request survives a connection that the server closes as it is reused", async (context) => {
  const reset = (response: ServerResponse) => response.socket?.resetAndDestroy();
  const { ada, requests } = await serve(context, { id: "7" }, reset, { items: [{ state: "COMPLETED", result: "Hi" }] });
  assert.equal(await (await ada.send("hello")).result(), "Hi");
  assert.deepEqual(requests[2], requests[1]);
});

test("a fork resends only with a plan, and delivers its message", async (context) => {
  const plan = { at: 2, turns: [], complete: true, consent: "abc", obstacle: null };
  const forked = { agent: { name: "chat/bob" }, resent: 1, message: "9" };
  const { ada, requests } = await serve(context, plan, forked, { items: [{ state: "COMPLETED", result: "Hi" }] });
  await assert.rejects(ada.fork("chat/bob", { resend: true as never }), { name: "UsageError" });
  const { delivery, resent } = await ada.fork("chat/bob", { message: "hello", resend: await ada.forkPlan({ at: 2 }) });
  assert.deepEqual([resent, await delivery?.result()], [1, "Hi"]);
  assert.deepEqual(JSON.parse(requests[1]?.body ?? ""), { name: "chat/bob", at: 2, message: { body: "hello" }, resend: true, consent: "abc" });
  assert.match(requests[2]?.url ?? "", /chat%2Fbob\/turns\?message=9/);
});

test("a failed turn rejects with its error", async (context) => {
  const { ada } = await serve(context, { items: [{ state: "FAILED", error: { code: "step_failed", message: "no", kind: "RangeError" } }] });
  await assert.rejects(ada.message("7").result(), { name: "TurnFailed", code: "step_failed", kind: "RangeError" });
});

test("a blocked agent is reported at once, and the caller can keep waiting for the same call", async (context) => {
  const waiting = { id: "c", state: "WAITING", blocked: BLOCKED };
  const { ada, requests } = await serve(context, waiting, { id: "c", state: "COMPLETED", result: 5 });
  const error = await ada.call("total", null, { idempotencyKey: "mine" }).catch((error: unknown) => error);
  assert.ok(error instanceof AgentBlocked);
  assert.deepEqual([error.state, error.reason], ["PARKED", "unknown_outcome"]);
  assert.equal(await error.delivery.result({ waitIfBlocked: true }), 5);
  assert.deepEqual(requests.map(({ url, key }) => [url.split("%2Fada")[1], key]), [
    ["/calls?wait=30000ms&until_blocked=true", "mine"],
    ["/calls/c?wait=30000ms", undefined],
  ]);
});

test("a message reports an agent that is blocked, or becomes so, or finishes", async (context) => {
  const none = { items: [] };
  const { ada } = await serve(context, { id: "7", blocked: BLOCKED }, none, BLOCKED, none, none, { state: "CANCELLED" }, none);
  await assert.rejects(ada.send("hello"), { name: "AgentBlocked", message: /message 7 stays queued/ });
  await assert.rejects(ada.message("7").result(), { name: "AgentBlocked" });
  await assert.rejects(ada.message("7").result(), { name: "TurnFailed", code: "agent_finished" });
});

test("a wait ends with its timeout or signal", async (context) => {
  const stop = new AbortController();
  const { ada } = await serve(context, { items: [] }, { state: "RUNNING" }, () => stop.abort(new RangeError()));
  await assert.rejects(ada.message("7").result({ timeout: 0 }), { name: "TimeoutError" });
  await assert.rejects(ada.call("total", null, { signal: stop.signal }), RangeError);
});

test("a call works with a server that predates until_blocked", async (context) => {
  const { ada } = await serve(context, refuse(400, { reason: "invalid", cause: "unknown_parameter" }), { state: "COMPLETED", result: 5 });
  assert.equal(await ada.call("total"), 5);
});

test("a refusal is not retried, and a late one is no success", async (context) => {
  const { ada } = await serve(context, refuse(429, { reason: "mailbox_full", retryable: true }), refuse(200, { reason: "not_found" }));
  await assert.rejects(ada.send("hello"), { name: "ApiError", reason: "mailbox_full" });
  await assert.rejects(ada.call("total"), { name: "ApiError", reason: "not_found" });
});

test("a bad key or body is refused before any request", async (context) => {
  const { ada, requests } = await serve(context);
  await assert.rejects(ada.send("hello", { idempotencyKey: "" }), { name: "UsageError" });
  await assert.rejects(ada.send(new Map()), { name: "ValueError" });
  assert.equal(requests.length, 0);
});

test("a feed resumes after its last whole event", async (context) => {
  const whole = ': alive\n\nid: 1\nevent: text\ndata: {"text":"é","error":null}\n\nid: 2\nevent: newer\ndata: {}\n\n';
  const { ada, requests } = await serve(
    context,
    (response) => response.end(`${whole}id: 3\nevent: text\ndata: {"te`),
    (response) => response.write('id: 3\r\nevent: end\r\ndata: {"reason":"finished"}\r\n\r\n'),
  );
  const feed = ada.follow({ lastEventId: "0" });
  assert.deepEqual(await Array.fromAsync(feed), [{ type: "text", text: "é" }, { type: "end", reason: "finished" }]);
  assert.deepEqual([...requests.map(({ position }) => position), feed.lastEventId], ["0", "2", "3"]);
});

test("leaving a feed closes its connection", async (context) => {
  let closed;
  const { ada } = await serve(context, (response) => {
    closed = once(response, "close");
    response.write('event: state\ndata: {"state":"WAITING"}\n\n');
  });
  for await (const event of ada.follow()) if (event.type === "state") break;
  await closed;
});
