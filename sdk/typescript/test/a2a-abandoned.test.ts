// A cancelled agent cancels its open remote tasks, or reports them.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";

import { realNetwork } from "../src/a2a/network.ts";
import { knownPeers } from "../src/a2a/open-tasks.ts";
import * as prism from "../src/index.ts";
import { StubNetwork } from "../src/testing/peers.ts";
import { type Fault, MockPeer } from "./a2a-mock.ts";
import { start } from "./support.ts";

const CLEAN = "cancelled by request";
const count = prism.step("count", (number: number) => number);
type Turn = (connect: () => prism.A2AAgent) => Promise<unknown>;

const longTurn: Turn = async (connect) => {
  await prism.fiber("long", 0, async (fiber) => {
    const remote = connect();
    if (fiber.state) return;
    await remote.send("hi");
    await fiber.stash(1);
  });
  for (let number = 0; number < 60; number++) await count(number);
};

/** Cancels an actor during a turn, in a process that knows only the handles of its replay. */
async function cancel(context: TestContext, settings: Partial<MockPeer>, turn = longTurn) {
  // Stacked mocks would leave the real network in place after the test.
  context.mock.reset();
  context.mock.method(StubNetwork.prototype, "exchange", realNetwork.exchange);
  const peer = await MockPeer.start(context, settings);
  const connect = () => new prism.A2AAgent(peer.url, { token: "a-secret-token" });
  const desk = prism.actor("desk", { init: () => ({}), onMessage: () => turn(connect).then(() => prism.sleep("1d")) });
  const { runner } = start(context, () => null);
  const agent = runner.start(desk, undefined, { name: "desk" });
  agent.send("hi");
  await runner.advance("1s");
  knownPeers.clear();
  await agent.replay();
  await agent.cancel();
  assert.equal(await agent.wait(), "CANCELLED");
  const cancelled = [...peer.tasks.values()].filter(({ status }) => status.state === "TASK_STATE_CANCELED");
  return { peer, agent, outcome: [agent.error, cancelled.length] };
}

test("a working A2A task is cancelled with a handle that the turn has created", async (context) => {
  const { peer, outcome } = await cancel(context, { state: "WORKING" });
  assert.deepEqual([outcome, peer.count("CancelTask")], [[CLEAN, 1], 1]);
});

test("an A2A question is cancelled after a stash and many steps", async (context) => {
  assert.deepEqual((await cancel(context, { state: "INPUT_REQUIRED" })).outcome, [CLEAN, 1]);
});

test("all open A2A questions are cancelled", async (context) => {
  const twice: Turn = (connect) => Promise.all([connect().send("one"), connect().send("two")]);
  assert.deepEqual((await cancel(context, { state: "INPUT_REQUIRED" }, twice)).outcome, [CLEAN, 2]);
});

test("an A2A task that has ended is left alone", async (context) => {
  const { peer, outcome } = await cancel(context, { state: "COMPLETED" });
  assert.deepEqual([outcome, peer.count("CancelTask")], [[CLEAN, 0], 0]);
});

test("an A2A task that the peer does not cancel is reported", async (context) => {
  const refusal: Fault = [200, '{"error": {"code": -32002, "message": "no"}}'];
  for (const [state, fault] of [["WORKING", refusal], ["INPUT_REQUIRED", "drop before"]] as const) {
    const { peer, agent } = await cancel(context, { state, faults: { CancelTask: Array.from({ length: 200 }, () => fault) } });
    assert.ok(agent.error?.endsWith(`may still run: A2A task t1 at ${peer.url}`), agent.error);
    assert.deepEqual(agent.steps.filter(({ label }) => label === "a2a.cancel").map((step) => step.state), ["FAILED"]);
  }
});

test("an A2A task whose handle no replay creates is reported", async (context) => {
  const inStep: Turn = (connect) => prism.step("tool", async () => (await connect().send("hi")).text)();
  const { agent } = await cancel(context, { state: "INPUT_REQUIRED" }, inStep);
  assert.match(String(agent.error), /may still run: A2A task t1/);
});
