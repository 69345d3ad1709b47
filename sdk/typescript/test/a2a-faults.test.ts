// Calls to A2A servers that fail or misbehave, over real connections and on the runner's clock.

import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { type TestContext, test } from "node:test";

import { type PeerFailure, realNetwork } from "../src/a2a/network.ts";
import * as prism from "../src/index.ts";
import { StubNetwork } from "../src/testing/peers.ts";
import { type Fault, MockPeer } from "./a2a-mock.ts";
import { start } from "./support.ts";

const TOKEN = "a-secret-token";
const times = (count: number, fault: Fault) => Array.from({ length: count }, () => fault);
const codeOf = (error: unknown) => (error instanceof prism.A2AError ? error.code : Promise.reject(error as Error));

type CallOptions = prism.A2AOptions & { timeout?: prism.Duration };

/** Starts a program that calls a new server. By default, its result is the reply's text or the error's code. */
async function call(
  context: TestContext,
  settings: Partial<MockPeer>,
  options: CallOptions = {},
  program = (remote: prism.A2AAgent): Promise<unknown> => remote.send("hi", options).then(({ text }) => text, codeOf),
) {
  context.mock.method(StubNetwork.prototype, "exchange", realNetwork.exchange);
  const peer = await MockPeer.start(context, settings);
  return { peer, ...start(context, () => program(new prism.A2AAgent(peer.url, { token: TOKEN, ...options }))) };
}

test("an A2A reply or final state gives its text or code", async (context) => {
  for (const [state, expected] of [[undefined, "direct"], ["FAILED", "failed"], ["REJECTED", "rejected"], ["CANCELED", "canceled"]]) {
    assert.equal(await (await call(context, { state })).main.result(), expected);
  }
});

test("a large integer in an A2A reply is not rounded", async (context) => {
  const faults = { SendMessage: times(1, [200, '{"result": {"message": {"parts": [{"data": [1152921504606846977]}]}}}']) };
  const { main } = await call(context, { faults }, {}, async (remote) => ((await remote.send("hi")).data as unknown[]).map(String));
  assert.deepEqual(await main.result(), ["1152921504606846977"]);
});

test("a deduplicating A2A server gets the same message again", async (context) => {
  const { peer, main } = await call(context, { deduplicates: true, faults: { SendMessage: ["drop before", [503], "drop after"] } });
  assert.deepEqual([await main.result(), peer.messages.length, peer.count("ListTasks")], ["done", 1, 0]);
});

test("an A2A message is not resent with another token, or after a day", async (context) => {
  const outage = () => ({ deduplicates: true, faults: { SendMessage: times(23, [503, "", { "retry-after": "3600" }]) } });
  for (const token of [TOKEN, "another-token"]) {
    const options: CallOptions = { timeout: "2d" };
    const { peer, runner, main } = await call(context, outage(), options);
    await runner.settle();
    options.token = token;
    await main.replay();
    assert.deepEqual([await main.wait(), main.reason, peer.count("SendMessage")], ["PARKED", "unknown_outcome", token === TOKEN ? 23 : 1]);
  }
});

test("another A2A server is searched after a lost response or a crash", async (context) => {
  for (const crashes of [false, true]) {
    const { peer, runner, main } = await call(context, { faults: { SendMessage: crashes ? [] : ["drop after"], ListTasks: times(30, [503]) } });
    peer.tasks.set("t1", { id: "t1", status: {}, artifacts: [], history: [] });
    if (crashes) runner.crashAt("a2a.send", "during");
    assert.deepEqual([await main.result(), peer.count("SendMessage")], ["done", 1]);
  }
});

test("an A2A message in doubt waits for an operator", async (context) => {
  for (const [fault, decision] of [["drop before", { retry: true }], [[503], { retry: true }], ["drop after", { result: { task: "t1" } }]]) {
    const { peer, runner, main } = await call(context, { lists: false, faults: { SendMessage: [fault as Fault] } });
    await runner.advance("2h");
    assert.deepEqual([main.state, main.reason, peer.count("SendMessage")], ["PARKED", "unknown_outcome", 1]);
    await main.resume(decision as never);
    assert.deepEqual([await main.result(), peer.messages.length], ["done", 1]);
  }
});

test("rate limits delay an A2A message, but do not fill the journal", async (context) => {
  const { peer, runner, main } = await call(context, { faults: { SendMessage: times(2, [429, "", { "retry-after": "100" }]) } });
  const began = runner.now;
  assert.deepEqual([await main.result(), peer.messages.length, runner.now - began >= 200_000], ["done", 1, true]);
  const endless = await call(context, { faults: { SendMessage: times(100, [429]) } }, { timeout: "30d" });
  assert.deepEqual([await endless.main.result(), endless.main.steps.length], ["unreachable", 61]);
});

test("a resume sends a denied A2A message, whose error hides the token", async (context) => {
  const echo = { message: `bad header Bearer ${TOKEN}` };
  const faults: MockPeer["faults"] = { card: [[503, echo]], SendMessage: [[401, echo]] };
  const { peer, runner, main } = await call(context, { faults }, {}, async (remote) => (await remote.send("hi")).text);
  await runner.advance("2h");
  const visible = JSON.stringify([main.steps, main.logs]);
  assert.deepEqual([main.state, visible.includes("bad header Bearer ***"), visible.includes(TOKEN)], ["FAILED", true, false]);
  await main.resume();
  assert.deepEqual([await main.result(), peer.messages.length], ["done", 1]);
});

test("outages delay an A2A card and result", async (context) => {
  const outage = () => [...times(5, "drop before"), ...times(5, [502, "<html>"]), ...times(5, [500])];
  const { peer, runner, main } = await call(context, { state: "WORKING", faults: { card: outage(), GetTask: outage() } });
  await runner.advance("1m");
  peer.complete("t1");
  assert.deepEqual([await main.result(), main.steps.length], ["done", 3]);
});

test("an A2A timeout reports a task that may still run", async (context) => {
  for (const fault of [[200, { error: { code: -32002, message: "no" } }], "drop before"] as Fault[]) {
    const { main } = await call(context, { state: "WORKING", faults: { CancelTask: times(100, fault) } }, { timeout: "1m" });
    assert.equal(await main.result(), "abandoned");
  }
});

test("a cancellation finds the task of an unanswered A2A message", async (context) => {
  const faults: MockPeer["faults"] = { SendMessage: ["drop after", [503, "", { "retry-after": "600" }]] };
  const race = (remote: prism.A2AAgent) => prism.race([remote.send("hi"), prism.sleep("1m")]);
  const { peer, main } = await call(context, { deduplicates: true, state: "WORKING", faults }, {}, race);
  await main.result();
  assert.deepEqual(peer.tasks.get("t1")?.status, { state: "TASK_STATE_CANCELED" });
});

test("an answered A2A question is not returned again", async (context) => {
  const answer = async (remote: prism.A2AAgent) => (await remote.send("yes", { task: (await remote.send("hi")).task })).text;
  const { peer, runner, main } = await call(context, { state: "INPUT_REQUIRED" }, {}, answer);
  await runner.advance("1m");
  peer.complete("t1");
  assert.deepEqual([await main.result(), peer.messages.length], ["done", 2]);
});

test("an A2A card cannot send the call to another server", async (context) => {
  const other = await MockPeer.start(context);
  const rpc = `${other.url}/rpc`;
  const cases = [
    [rpc, undefined, "untrusted", 0],
    [other.url, undefined, "done", 0],
    [other.url.replace("/agent", "/proxy/agent"), undefined, "done", 0],
    [rpc, rpc, "done", 1],
  ] as const;
  for (const [cardUrl, endpoint, expected, requests] of cases) {
    const { peer, main } = await call(context, {}, { endpoint });
    peer.cardUrl = cardUrl;
    assert.deepEqual([await main.result(), other.requests.length], [expected, requests]);
  }
});

test("an A2A card with a loopback address is called at the given origin", async (context) => {
  const local = await MockPeer.start(context);
  const { peer, main } = await call(context, {}, {}, async () => (await new prism.A2AAgent(new URL(peer.url).origin).send("hi")).text);
  peer.cardUrl = local.url;
  assert.deepEqual([await main.result(), local.requests.length], ["done", 0]);
});

test("A2A redirects stay within the origin", async (context) => {
  const other = await MockPeer.start(context);
  for (const method of ["card", "SendMessage"]) {
    for (const [location, count, expected] of [[other.url, 1, "untrusted"], ["/moved", 1, "done"], ["/loop", 4, "refused"]] as const) {
      const { main } = await call(context, { faults: { [method]: times(count, [307, "", { location }]) } });
      assert.deepEqual([await main.result(), other.requests], [expected, []]);
    }
  }
});

test("invalid A2A responses fail at once", async (context) => {
  const task = { id: "t", status: { state: "TASK_STATE_COMPLETED" } };
  for (const [method, status, body, code] of [
    ["card", 404, "", "unsupported"],
    ["card", 200, "<html>", "unsupported"],
    ["card", 200, { protocolVersion: "0.3.0", url: "/" }, "unsupported"],
    ["SendMessage", 200, { result: { task: { ...task, artifacts: [7] } } }, "unsupported"],
    ["SendMessage", 200, { result: { task: { ...task, status: { state: [] } } } }, "unsupported"],
    ["SendMessage", 200, { error: { code: -32602, message: "bad" } }, "refused"],
    ["SendMessage", 200, { error: { code: -32603, message: "bug" } }, "peer_error"],
    ["SendMessage", 413, "", "too_large"],
    ["SendMessage", 200, " ".repeat((8 << 20) + 1), "too_large"],
    ["GetTask", 200, { error: { code: -32001, message: "gone" } }, "task_not_found"],
  ] as const) {
    const { peer, main } = await call(context, { state: "WORKING", faults: { [method]: [[status, body]] } });
    assert.deepEqual([await main.result(), peer.count(method)], [code, 1]);
  }
});

test("only a failure to connect proves that an A2A request was not sent", async () => {
  const server = createServer((socket) => socket.resume()).listen(0, "127.0.0.1");
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const isUnsent = () =>
    realNetwork.exchange({ url, headers: {}, body: "{}", limitMs: 1000, signal: new AbortController().signal }).then(
      () => assert.fail("the server answered"),
      ({ fields }: PeerFailure) => fields.isUnsent ?? false,
    );
  assert.equal(await isUnsent(), false);
  await once(server.close(), "close");
  assert.equal(await isUnsent(), true);
});
