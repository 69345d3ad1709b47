import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";

import * as prism from "../src/index.ts";
import { InputRequired, Unsupported } from "../src/testing/index.ts";
import { errorName, start } from "./support.ts";

const URL = "https://peer.test/a2a/shop/billing";
const billing = new prism.A2AAgent(URL, { token: "a-secret-token" });
const ask = (timeout?: prism.Duration) =>
  billing.send("hi", { timeout }).then(
    ({ text }) => text,
    (error: unknown) => (error instanceof prism.A2AError ? [error.code, error.task] : Promise.reject(error as Error)),
  );
const keepWorking = () => undefined;

test("text and data reach an A2A agent and return unchanged", async (context) => {
  const { runner, main } = start(context, async () => [(await billing.send('{"a": 1}\n')).text, (await billing.send({ a: [1, null] })).data]);
  runner.stubA2A(URL, ({ body }) => body);
  assert.deepEqual(await main.result(), ['{"a": 1}\n', { a: [1, null] }]);
});

test("a crash at any point of an A2A call sends one message", async (context) => {
  for (const label of ["a2a.connect", "a2a.send", "a2a.wait"]) {
    for (const when of ["before", "during", "after"] as const) {
      const { runner, main } = start(context, () => ask());
      const peer = runner.stubA2A(URL, keepWorking);
      runner.crashAt(label, when);
      await runner.settle();
      peer.finish("task-1", "done");
      assert.deepEqual([await main.result(), main.runs, peer.messages.length], ["done", 2, 1], `${when} ${label}`);
    }
  }
});

test("a long A2A task takes three steps", async (context) => {
  const { runner, main } = start(context, () => ask("30d"));
  const peer = runner.stubA2A(URL, keepWorking);
  await runner.advance("3h");
  assert.equal(main.steps.length, 3);
  peer.finish("task-1", "done");
  await runner.advance("31s");
  assert.equal(main.state, "COMPLETED");
});

test("questions continue an A2A task, and a context the conversation", async (context) => {
  const haggle = async () => {
    const question = await billing.send("refund", { metadata: { skill: "refund" } });
    const second = await billing.send("42", { task: question.task });
    const done = await billing.send({ approve: true }, { task: second.task });
    const later = await billing.send("thanks", { context: done.context });
    return [question.text, question.needsInput, second.text, done.text, done.needsInput, later.text];
  };
  const { runner, main } = start(context, haggle, { replayAlways: true });
  const answers = [new InputRequired("Which invoice?"), new InputRequired("Sure?"), "paid", "welcome"];
  const { messages } = runner.stubA2A(URL, () => answers.shift());
  assert.deepEqual(await main.result(), ["Which invoice?", true, "Sure?", "paid", false, "welcome"]);
  assert.deepEqual(messages.map(({ task }) => task), ["task-1", "task-1", "task-1", "task-2"]);
  assert.deepEqual([new Set(messages.map((message) => message.context)).size, messages[0]?.metadata], [1, { skill: "refund" }]);
});

test("an A2A question can be left to someone else, or cancelled", async (context) => {
  const { runner, main } = start(context, async () => {
    const [first, second] = [await billing.send("refund"), await billing.send("refund")];
    return [await billing.cancel(first.task), (await billing.wait(second.task)).text];
  });
  const peer = runner.stubA2A(URL, () => new InputRequired("Sure?"));
  await runner.advance("10m");
  peer.finish("task-2", "paid");
  assert.deepEqual([await main.result(), peer.cancelled], [[true, "paid"], ["task-1"]]);
});

test("a failed A2A task rejects with its ID", async (context) => {
  const { runner, main } = start(context, () => ask());
  runner.stubA2A(URL, () => new RangeError("no"));
  assert.deepEqual(await main.result(), ["failed", "task-1"]);
});

test("the timeout of an A2A call cancels its task on time", async (context) => {
  const { runner, main } = start(context, () => ask("10m"));
  const [peer, began] = [runner.stubA2A(URL, keepWorking), runner.now];
  assert.deepEqual([await main.result(), peer.cancelled], [["timeout", "task-1"], ["task-1"]]);
  assert.ok(runner.now - began >= 600_000 && runner.now - began < 615_000);
});

test("cancelling an agent cancels its A2A task, also inside a step", async (context) => {
  for (const program of [() => ask(), prism.step("tool", () => ask())]) {
    const { runner, main } = start(context, () => program());
    const peer = runner.stubA2A(URL, keepWorking);
    await runner.advance("1m");
    await main.cancel();
    assert.deepEqual([await main.wait(), peer.cancelled], ["CANCELLED", ["task-1"]]);
  }
});

test("an A2A call that loses a race cancels its task", async (context) => {
  const tool = prism.step("tool", () => ask());
  const races = [
    () => prism.race([billing.send("hi"), prism.sleep("1m")]),
    () => errorName(prism.timeout("1m", () => billing.send("hi"))),
    () => prism.race([tool(), prism.sleep("1m")]),
  ];
  for (const [index, race] of races.entries()) {
    for (const replayAlways of [false, true]) {
      const { runner, main } = start(context, () => race().then(() => "gave up"), { replayAlways });
      const peer = runner.stubA2A(URL, keepWorking);
      assert.deepEqual([await main.result(), peer.cancelled, peer.messages.length], ["gave up", ["task-1"], 1], `race ${index}`);
    }
  }
});

test("a turn that ends after a race cancels the A2A task that lost", async (context) => {
  const relay = prism.actor("relay", {
    init: () => ({}),
    onMessage: () => prism.race([billing.send("hi"), prism.sleep("1m")]).then(() => "gave up"),
  });
  const { runner } = start(context, () => null);
  const [peer, agent] = [runner.stubA2A(URL, keepWorking), runner.start(relay, undefined, { name: "relay" })];
  for (let turn = 0; turn < 2; turn++) {
    agent.send("hi");
    await runner.advance("2m");
  }
  assert.deepEqual([agent.turns.map(({ state }) => state), peer.cancelled], [["COMPLETED", "COMPLETED"], ["task-1", "task-2"]]);
});

test("a turn does not wait for an A2A call that it has abandoned", async (context) => {
  const failLater = () => prism.sleep("1m").then(() => Promise.reject(new Error("gave up")));
  const turns: [() => Promise<unknown>, string][] = [
    [() => Promise.race([billing.send("hi"), prism.sleep("1m")]), "COMPLETED"],
    [() => Promise.race([ask(), prism.sleep("1m")]), "COMPLETED"],
    [() => Promise.all([billing.send("hi"), failLater()]), "FAILED"],
  ];
  for (const [index, [onMessage, state]] of turns.entries()) {
    for (const replayAlways of [false, true]) {
      const relay = prism.actor(`impatient-${index}-${replayAlways}`, { init: () => ({}), onMessage });
      const { runner } = start(context, () => null, { replayAlways });
      const [peer, agent] = [runner.stubA2A(URL, keepWorking), runner.start(relay, undefined, { name: "relay" })];
      agent.send("hi");
      await runner.advance("2m");
      assert.deepEqual([agent.turns.map((turn) => turn.state), peer.cancelled], [[state], ["task-1"]], `turn ${index}`);
    }
  }
});

test("a turn finishes an A2A call that it has started in the background", async (context) => {
  const onMessage = () => {
    billing.send("one").catch(() => undefined);
    void ask();
  };
  const { runner } = start(context, () => null);
  const peer = runner.stubA2A(URL, keepWorking);
  const agent = runner.start(prism.actor("notifier", { init: () => ({}), onMessage }), undefined, { name: "notifier" });
  agent.send("hi");
  await runner.advance("2m");
  for (const task of ["task-1", "task-2"]) peer.finish(task, "done");
  await runner.advance("1m");
  assert.deepEqual([agent.turns.map(({ state }) => state), peer.cancelled], [["COMPLETED"], []]);
});

test("identical parallel A2A calls are separate messages", async (context) => {
  const { runner, main } = start(context, async () => (await Promise.all([1, 2, 3].map(() => billing.send("hi")))).map(({ task }) => task));
  const peer = runner.stubA2A(URL, () => "ok");
  runner.crashAt("a2a.send", "during");
  assert.deepEqual([new Set(await main.result()).size, peer.messages.length], [3, 3]);
});

test("an A2A call without a stub fails the test", async (context) => {
  await assert.rejects(start(context, () => ask()).main.result(), Unsupported);
});

test("invalid arguments of an A2A call are refused without quoting credentials", () => {
  for (const attempt of [
    () => new prism.A2AAgent("peer.test"),
    () => new prism.A2AAgent("https://ada:hunter2@peer.test"),
    () => new prism.A2AAgent("https://peer.test/?key=hunter2"),
    () => new prism.A2AAgent("http://peer.test", { token: "hunter2" }),
    () => new prism.A2AAgent(URL, { token: "hunter2", endpoint: "http://peer.test" }),
    () => new prism.A2AAgent(URL, { token: "hunter2\nX: 1" }),
    () => new prism.A2AAgent(URL, { token: "" }),
    () => new prism.A2AAgent(URL, { poll: 0 }),
    () => billing.send(undefined),
    () => billing.send(NaN),
    () => billing.send("x".repeat(8 << 20)),
    () => billing.wait(undefined),
  ]) {
    assert.throws(attempt, (error) => error instanceof prism.UsageError && !/hunter2|not running in an agent/.test(error.message));
  }
  assert.doesNotMatch(inspect(billing, { showHidden: true, depth: 9 }), /a-secret-token/);
});
