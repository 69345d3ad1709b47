import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";

import { actor, agent, approval, currentStep, currentTurn, fiber, receive, rootFiber, sleep, step } from "../src/index.ts";
import { Runner } from "../src/testing/index.ts";
import { Run } from "../src/testing/run.ts";

function newRunner(context: TestContext): Runner {
  const runner = new Runner();
  context.after(() => runner.close());
  return runner;
}

/** Records the stashes that programs send, and hides turns from them while `isOld`. */
function intercept(context: TestContext, isOld = () => false): object[] {
  const [stashes, post] = [[] as object[], Run.prototype.post];
  context.mock.method(Run.prototype, "post", async function (this: Run, call: string, body: string) {
    if (call === "stash") stashes.push(JSON.parse(body));
    const response = await post.call(this, call, body);
    return call === "start" && isOld() ? { ...response, text: response.text.replace(',"turns"', "") } : response;
  });
  return stashes;
}

const down = step("down", () => Promise.reject(new Error("down")));

const notes = actor("notes", {
  init: () => ({ items: [] as unknown[] }),
  async onMessage({ items }, text: string) {
    items.push(text === "unsaveable" ? new URL("http://localhost") : text === "huge" ? "x".repeat(17 << 20) : text);
    if (text === "bad") throw new RangeError("refused");
    if (text === "down") await down();
    if (text === "hold") await approval("Continue?");
    return items.length;
  },
  methods: {
    async fail({ items }, how: string) {
      items.push(how);
      if (how === "down") await down();
      if (how === "result") return new Date();
      throw new Error("failed");
    },
    turn: () => currentTurn().number,
  },
  readOnly: { items: ({ items }) => items },
});

for (const cluster of ["with", "without"]) {
  test(`an error in onMessage fails only its turn and undoes its changes, ${cluster} turns in the cluster`, async (context) => {
    intercept(context, () => cluster === "without");
    const main = newRunner(context).start(notes);
    main.send("one", { subject: "any other subject" });
    for (const text of ["bad", "down", "unsaveable"]) await assert.rejects(main.call("onMessage", text), { name: "StepFailed" });
    assert.equal(await main.call("onMessage", "two"), 2);
    await main.replay();
    assert.deepEqual(await main.call("items"), ["one", "two"]);
    assert.equal(main.turns.length, cluster === "with" ? 5 : 0);
  });
}

test("a state that Prism refuses fails the turn", async (context) => {
  const main = newRunner(context).start(notes);
  await assert.rejects(main.call("onMessage", "huge"), /too_large/);
  assert.equal(await main.call("onMessage", "one"), 1);
});

test("a method keeps its changes when it fails, and its steps still park the agent", async (context) => {
  const main = newRunner(context).start(notes);
  for (const how of ["error", "result"]) await assert.rejects(main.call("fail", how));
  assert.deepEqual([await main.call("items"), await main.call("turn")], [["error", "result"], 3]);
  main.send("down", { subject: "fail" });
  assert.deepEqual([await main.wait(), main.reason], ["PARKED", "attempts_exhausted"]);
});

test("an actor whose first turn is skipped continues from its initial state", async (context) => {
  const main = newRunner(context).start(notes);
  main.send("down", { subject: "fail" });
  assert.equal(await main.wait(), "PARKED");
  const post = context.mock.method(Run.prototype, "post");
  await main.resume({ skipTurn: true });
  const started = await post.mock.calls.find(({ arguments: [call] }) => call === "start")?.result;
  assert.deepEqual(JSON.parse(started?.text ?? "").stashes.calls, { number: 1, state: {} });
  assert.equal(await main.call("onMessage", "one"), 1);
  await main.replay();
  assert.deepEqual(await main.call("items"), ["one"]);
});

test("a method's caller does not wait for the work that the method left running", async (context) => {
  const slow = step("slow", () => approval("Continue?"));
  const main = newRunner(context).start(actor("main", { init: () => ({}), methods: { start: () => (void slow(), "started") } }));
  assert.equal(await main.call("start"), "started");
  await main.approve();
  assert.equal(main.turns[0]?.state, "COMPLETED");
});

const review = step("review", () => approval("Continue?"));
const eager = actor("eager", {
  init: () => ({ items: [] as unknown[] }),
  methods: {
    start({ items }, how: string) {
      items.push(how === "huge now" ? "x".repeat(17 << 20) : how);
      void review().then(() => items.push(how === "huge later" ? "x".repeat(17 << 20) : new URL("http://localhost")));
    },
  },
  readOnly: { items: ({ items }) => items },
});

test("the changes that an early reply has confirmed survive work that spoils the state", async (context) => {
  const main = newRunner(context).start(eager);
  for (const how of ["huge later", "unsaveable later"]) {
    await main.call("start", how);
    await main.approve();
    await main.replay();
  }
  assert.deepEqual([await main.call("items"), main.turns.map(({ state }) => state)], [["huge later", "unsaveable later"], ["FAILED", "FAILED"]]);
});

test("a state that is too large gets no early success", async (context) => {
  await assert.rejects(newRunner(context).start(eager).call("start", "huge now"), /16 MiB/);
});

test("a turn sends only its changes", async (context) => {
  const stashes = intercept(context);
  const main = newRunner(context).start(notes);
  await main.call("onMessage", "one");
  await main.replay();
  await main.call("onMessage", "two");
  const changes = [{ path: ["state", "items"], keep: 1, append: ["two"] }];
  assert.deepEqual(stashes[1], { fiber: "calls", number: 2, changes, turn: { result: 2, changed_state: true } });
});

test("an actor continues in mid-turn from a journal without turns", async (context) => {
  let isOld = true;
  intercept(context, () => isOld);
  const main = newRunner(context).start(notes);
  main.send("one");
  main.send("hold");
  await main.replay();
  isOld = false;
  await main.replay();
  await main.approve();
  assert.deepEqual([await main.call("items"), main.turns.map(({ number }) => number)], [["one", "hold"], [2]]);
});

test("a method named onMessage gets only its own subject, and keeps its name beside a handler", async (context) => {
  const [runner, init, methods] = [newRunner(context), () => ({}), { onMessage: () => "method" }];
  const released = runner.start(actor("released", { init, methods }));
  const both = runner.start(actor("both", { init, methods, onMessage: () => "handler" }), undefined, { name: "both" });
  for (const main of [released, both]) main.send(null);
  assert.equal(await both.call("onMessage"), "method");
  assert.deepEqual([released.turns[0]?.state, both.turns[0]?.result], ["FAILED", "handler"]);
});

test("the next attempt waits for retryAfter", async (context) => {
  const runner = newRunner(context);
  const limited = step("limited", () => {
    currentStep().retryAfter = "10m";
    if (currentStep().attempt === 1) throw new Error("busy");
  });
  const began = runner.now;
  await runner.start(agent("main", () => limited())).result();
  assert.ok(runner.now - began >= 600_000);
});

test("a failed agent keeps its mail, and refuses calls", async (context) => {
  let fixed = false;
  const main = newRunner(context).start(agent("main", async () => (fixed ? (await receive()).body : assert.fail())));
  assert.equal(await main.wait(), "FAILED");
  main.send("kept");
  await assert.rejects(main.call("any"), /cannot receive/);
  fixed = true;
  await main.resume();
  assert.equal(await main.result(), "kept");
});

test("an operator can allow a step that an upgrade added to old turns", async (context) => {
  const texts: string[] = [];
  const sms = step("sms", (text: string) => texts.push(text));
  const loop = (added: boolean) =>
    agent("loop", async () => {
      for (;;) await (added ? sms : String)((await receive<string>()).body);
    });
  const main = newRunner(context).start(loop(false));
  main.send("one");
  await main.replay(loop(true));
  assert.deepEqual([main.reason, texts], ["diverged", []]);
  await main.resume({ acceptDivergence: true });
  assert.deepEqual([main.state, texts], ["WAITING", ["one"]]);
});

test("rootFiber drops a loop's old steps without repeating any", async (context) => {
  const effects: string[] = [];
  const log = step("log", (text: string) => effects.push(text));
  const loop = (stashes: boolean) =>
    agent("loop", async () => {
      await fiber("setup", () => log("setup"));
      const root = stashes ? rootFiber(0) : undefined;
      for (let count = root?.state ?? 0; ; await root?.stash(++count)) {
        const { body } = await receive<string>();
        if (body === "end") return count;
        await log(body);
      }
    });
  const main = newRunner(context).start(loop(false));
  main.send("one");
  main.send("two");
  await main.replay(loop(true));
  main.send("one");
  await main.replay();
  assert.deepEqual(main.steps.map(({ label }) => label), ["log", "receive"]);
  main.send("end");
  assert.deepEqual([await main.result(), effects], [3, ["setup", "one", "two", "one"]]);
});

test("rootFiber refuses work that its stash would drop", async (context) => {
  const runner = newRunner(context);
  const open = agent("open", () => (void sleep("1h"), rootFiber(0).state));
  const stashed = agent("stashed", async () => (await fiber("inner", 0, (inner) => inner.stash(1)), rootFiber(0).state));
  await assert.rejects(runner.start(open, undefined, { name: "open" }).result(), /still open/);
  await assert.rejects(runner.start(stashed).result(), /earlier stash/);
});
