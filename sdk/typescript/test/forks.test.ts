import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { type TestContext, test } from "node:test";

import { AdoptionConflict, actor, adopt, approval, call, cleanup, currentStep, currentTurn, directory, fork, info, join, send, sleep, step, subscribe } from "../src/index.ts";
import { Runner, type RunnerOptions } from "../src/testing/index.ts";
import { start } from "./support.ts";

let effects: string[] = [];

function newRunner(context: TestContext, options?: RunnerOptions): Runner {
  const runner = new Runner(options);
  effects = [];
  context.after(() => runner.close());
  return runner;
}

const write = step("write", (text: string) => {
  effects.push(text);
  writeFileSync(`${directory()}/note`, text);
});
const read = step("read", () => readFileSync(`${directory()}/note`, "utf8"));

async function init() {
  await write("start");
  await subscribe("news");
  return { notes: [] as string[] };
}

const helper = actor("helper", { init: () => ({}) });

const notes = actor("notes", {
  init,
  async onMessage(state, text: string) {
    state.notes.push(text);
    if (text === "pay" && !(await approval("Pay?")).approved) return ["denied"];
    await write(text);
    if (text === "helper") await helper.spawn("helper");
    return state.notes;
  },
  methods: { describe: async (state) => [info().name, info().key ?? null, currentTurn().number, state.notes, await read()] },
});

const loud = actor("loud", { init, onMessage: (state, text: string) => [...state.notes, text.toUpperCase()] });

async function converse(runner: Runner, ...texts: string[]) {
  const agent = runner.start(notes, undefined, { type: "chat", key: "ada" });
  for (const text of texts) await agent.call("onMessage", text);
  return agent;
}

test("a fork has the state and files of its turn, repeats nothing and leaves the original alone", async (context) => {
  const agent = await converse(newRunner(context), "one", "two", "three");
  const other = await agent.fork("chat/bob", { at: 2 });
  assert.deepEqual(await other.call("describe"), ["chat/bob", "ada", 3, ["one", "two"], "two"]);
  assert.deepEqual(effects, ["start", "one", "two", "three"]);
  await other.call("onMessage", "new");
  await agent.replay();
  assert.deepEqual(await agent.call("describe"), ["chat/ada", "ada", 4, ["one", "two", "three"], "three"]);
});

test("a fork asks for its own approval", async (context) => {
  const agent = await converse(newRunner(context), "one");
  agent.send("pay");
  await agent.approve();
  const other = await agent.fork("chat/bob", { at: 1 });
  other.send("pay");
  await other.deny();
  assert.deepEqual([other.turns[0]?.result, effects], [["denied"], ["start", "one", "pay"]]);
});

test("a fork can have new code", async (context) => {
  const agent = await converse(newRunner(context), "one", "two");
  const other = await agent.fork("chat/bob", { at: 1, code: loud });
  assert.deepEqual(await other.call("onMessage", "two"), ["one", "TWO"]);
});

test("subscriptions are copied only on request", async (context) => {
  const runner = newRunner(context);
  const agent = await converse(runner, "one");
  await agent.fork("chat/quiet");
  assert.equal(runner.publish("news", "first"), 1);
  await agent.fork("chat/listening", { keepTriggers: true });
  assert.equal(runner.publish("news", "second"), 2);
});

test("an active sub-agent, a missing turn and a bad name are refused", async (context) => {
  const agent = await converse(newRunner(context), "one", "helper");
  await assert.rejects(agent.fork("chat/bob"), /chat\/ada\/helper/);
  await assert.rejects(agent.fork("chat/bob", { at: 3 }), { reason: "not_found" });
  await assert.rejects(agent.fork("bob", { at: 1 }), { reason: "invalid" });
  await assert.rejects(agent.fork("chat/ada", { at: 1 }), { reason: "conflict" });
});

const sendWithStep = step("sendWithStep", (to: string) => currentStep().send(to, "stray"));

const keyed = actor("keyed", {
  init: async () => (await write(`${info().key}`), {}),
  onMessage: () => [info().name, info().key ?? null],
  methods: {
    async reach(_, how: string): Promise<void> {
      const to = `${info().type}/${info().key}`;
      if (how === "send") await send(to, null);
      if (how === "call") await call(to, "onMessage", null);
      if (how === "join") await join(to);
      if (how === "step") await sendWithStep(to);
      if (how === "sub-agent") await (await keyed.spawn("helper")).reach("send");
    },
  },
});

test("a fork of a fork has the first key, and replays a constructor that uses it", async (context) => {
  const agent = newRunner(context).start(keyed, undefined, { type: "chat", key: "ada" });
  await agent.call("onMessage");
  const second = await agent.fork("chat/ada-2");
  await second.call("onMessage");
  const third = await second.fork("chat/bob");
  assert.deepEqual([await third.call("onMessage"), effects], [["chat/bob", "ada"], ["ada"]]);
});

test("a fork cannot reach the agent whose key it has", async (context) => {
  const agent = newRunner(context).start(keyed, undefined, { type: "chat", key: "ada" });
  await agent.call("reach", "send");
  const other = await agent.fork("chat/ada-2", { at: 1 });
  for (const how of ["send", "call", "join", "step", "sub-agent"]) {
    await assert.rejects(other.call("reach", how), /has the key of chat\/ada,/, how);
  }
  assert.equal(agent.turns.length, 2);
});

const writer = actor("writer", {
  init: () => ({ drafts: [] as string[] }),
  async onMessage({ drafts }, mode: string): Promise<string> {
    const texts = ["long", "longest", "short"];
    const forks = await Promise.all(texts.map(async (text) => writer.at(await fork(text))));
    if (mode === "early") await adopt(forks[0] ?? "");
    const scores = await Promise.all(forks.map((other, at) => other.attempt(texts[at] ?? "")));
    const best = forks[scores.indexOf(Math.max(...scores))] ?? { name: "" };
    if (mode === "judge" || mode === "overwrite") await write("own");
    try {
      await adopt(best, { state: mode !== "files", overwriteFiles: mode === "overwrite" });
    } catch (error) {
      if (error instanceof AdoptionConflict) return "refused";
      throw error;
    }
    if (mode === "scribble") writeFileSync(`${directory()}/note`, "own");
    if (mode === "files" || mode === "both") drafts.push("own");
    if (mode === "write") await write("summary");
    if (mode === "again") await fork("next");
    if (mode === "fail") throw new Error("no luck");
    return best.name;
  },
  methods: {
    async attempt({ drafts }, text: string) {
      drafts.push(text);
      await write(text);
      await sleep("10m");
      return text.length;
    },
    describe: async ({ drafts }) => [drafts, await read()],
  },
});

test("forks run in parallel, and the best is adopted", async (context) => {
  const runner = newRunner(context);
  const [agent, began] = [runner.start(writer), runner.now];
  assert.equal(await agent.call("onMessage", ""), "main/t1-longest");
  assert.ok(runner.now - began < 20 * 60_000);
  assert.deepEqual(await agent.call("describe"), [["longest"], "longest"]);
  assert.equal(runner.agent("main/t1-short").state, "CANCELLED");
  await agent.call("onMessage", "");
  assert.deepEqual(await agent.call("describe"), [["longest", "longest"], "longest"]);
});

test("replays repeat no attempt", async (context) => {
  const agent = newRunner(context, { replayAlways: true }).start(writer);
  await agent.call("onMessage", "");
  assert.deepEqual(await agent.call("describe"), [["longest"], "longest"]);
  assert.deepEqual(effects.toSorted(), ["long", "longest", "short"]);
});

test("adopting only the files keeps the actor's own state", async (context) => {
  const agent = newRunner(context).start(writer);
  await agent.call("onMessage", "files");
  assert.deepEqual(await agent.call("describe"), [["own"], "longest"]);
});

test("a failed turn adopts nothing", async (context) => {
  const agent = newRunner(context).start(writer);
  await agent.call("attempt", "first");
  for (const [mode, error] of Object.entries({ fail: /no luck/, both: /changed its state/, early: /wait for its reply/ })) {
    await assert.rejects(agent.call("onMessage", mode), error);
    assert.deepEqual(await agent.call("describe"), [["first"], "first"]);
  }
});

test("work that needs the files cannot follow an adoption", async (context) => {
  const agent = newRunner(context).start(writer);
  for (const mode of ["write", "again"]) await assert.rejects(agent.call("onMessage", mode), /AdoptionConflict.*cannot follow `adopt`/);
  assert.ok(!effects.includes("summary"));
});

test("a change since the fork is discarded only on request", async (context) => {
  const agent = newRunner(context).start(writer);
  assert.equal(await agent.call("onMessage", "judge"), "refused");
  assert.deepEqual(await agent.call("describe"), [[], "own"]);
  await agent.call("attempt", "reset");
  await agent.call("onMessage", "overwrite");
  assert.deepEqual(await agent.call("describe"), [["reset", "longest"], "longest"]);
});

test("a write outside steps after an adoption fails the turn, and stays", async (context) => {
  const agent = newRunner(context).start(writer);
  await assert.rejects(agent.call("onMessage", "scribble"), /adoption_conflict/);
  assert.deepEqual(await agent.call("describe"), [[], "own"]);
});

test("an agent without turns cannot fork", async (context) => {
  await assert.rejects(start(context, () => fork("a")).main.result(), /only in a turn/);
});

test("only the original cleans up outside turns", async (context) => {
  let leave: () => Promise<void>;
  const tenant = actor("tenant", {
    init() {
      const { promise, resolve } = Promise.withResolvers<void>();
      const lease = promise.then(() => cleanup(() => write("lease")));
      leave = () => (resolve(), lease);
      return {};
    },
    async onMessage(_, nights: number) {
      const ownLeave = leave;
      await sleep(`${nights}d`).catch(async (error: unknown) => {
        await cleanup(() => write("stay"));
        await ownLeave();
        throw error;
      });
    },
  });
  const original = newRunner(context).start(tenant);
  await original.call("onMessage", 0);
  const other = await original.fork("other");
  for (const agent of [original, other]) {
    await agent.send(1);
    await agent.cancel();
    assert.equal(agent.state, "CANCELLED");
  }
  assert.deepEqual(effects, ["stay", "lease", "stay"]);
});
