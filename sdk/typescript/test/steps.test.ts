import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import * as prism from "../src/index.ts";
import { errorName, start } from "./support.ts";

test("step names hold the fiber, digest, stash and repeat", async (context) => {
  const echo = prism.step("echo", (value?: number) => value);
  const { runner, main } = start(context, () =>
    prism.fiber("a/b", 0, async (fiber) => {
      await fiber.stash(1);
      await Promise.all([echo(), echo(undefined)]);
      await prism.receive({ name: "next" });
    }),
  );
  await runner.settle();
  const names = main.steps.map(({ name }) => name);
  assert.deepEqual(names, ["a%2Fb/echo:4f53cda18c2b@1", "a%2Fb/echo:4f53cda18c2b@1#2", "a%2Fb/next@1"]);
});

test("a step gets a copy of its arguments as they were at the call", async (context) => {
  const append = prism.step("append", (items: number[]) => items.push(0) && items);
  const { main } = start(context, async () => {
    const items = [1];
    const appended = append(items);
    items.push(2);
    return [await appended, items].flat();
  });
  assert.deepEqual(await main.result(), [1, 0, 1, 2]);
});

test("a result that cannot be recorded fails its step on the first run, without a retry", async (context) => {
  let calls = 0;
  const load = prism.step("load", () => ({ calls: ++calls, link: new URL("http://localhost") }));
  const { main } = start(context, () => load());
  await assert.rejects(main.result(), /result\.link is an instance of URL/);
  assert.equal(calls, 1);
});

test("an agent whose result is not JSON fails", async (context) => {
  await assert.rejects(start(context, () => ({ at: new Date() })).main.result(), /result\.at is a Date/);
});

test("failed attempts are charged, and exhausted ones park the agent until a resume", async (context) => {
  const ask = prism.step("ask", () => {
    prism.currentStep().reportUsage({ tokens: 10, cost: 0.5 });
    if (prism.currentStep().attempt < 4) throw new Error("busy");
    return "answer";
  });
  const { main } = start(context, () => ask());
  assert.deepEqual([await main.wait(), main.reason], ["PARKED", "attempts_exhausted"]);
  await main.resume();
  assert.deepEqual([await main.result(), main.usage], ["answer", { tokens: 40, cost: 2 }]);
});

test("retryOn selects the errors that cause another attempt", async (context) => {
  const errors = [new TypeError("again"), new RangeError("final")];
  const call = prism.step("call", () => Promise.reject(errors.shift() as Error), { retryOn: (error) => error instanceof TypeError });
  const { main } = start(context, () => call().catch((error: unknown) => (error as prism.StepFailed).kind));
  assert.deepEqual([await main.result(), main.steps[0]?.attempt], ["RangeError", 2]);
});

test("a refused commit fails the step without repeating its effect", async (context) => {
  let calls = 0;
  const save = prism.step("save", () => prism.currentStep().setKey("k", ++calls, { ifVersion: 7 }));
  const { runner, main } = start(context, () => errorName(save()));
  assert.deepEqual([await main.result(), calls, runner.getKey("k").version], ["StepFailed", 1, 0]);
});

test("a stream keeps a character that is split between two calls", async (context) => {
  const speak = prism.step("speak", async () => {
    for (const unit of "a😀b".split("")) await prism.currentStep().stream(unit);
  });
  const { main } = start(context, () => speak());
  await main.result();
  assert.equal(main.stream("speak"), "a😀b");
});

test("another attempt replays nested steps and waits for a message again", async (context) => {
  let calls = 0;
  const inner = prism.step("inner", () => ++calls);
  const outer = prism.step("outer", async () => {
    const [count, next] = [await inner(), prism.receive()];
    await prism.sleep("1s");
    if (prism.currentStep().attempt === 1) throw new Error("again");
    return [count, (await next).body];
  });
  const { runner, main } = start(context, () => outer());
  await runner.advance("1m");
  main.send("late");
  assert.deepEqual(await main.result(), [1, "late"]);
});

test("a failing agent lets its running steps finish, so a resume does not repeat them", async (context) => {
  const calls: string[] = [];
  const slow = prism.step("slow", () => setTimeout(20).then(() => calls.push("slow")));
  const broken = prism.step("broken", () => {
    if (calls.push("broken") === 1) throw new prism.PermanentError("no");
  });
  const { main } = start(context, async () => (await Promise.all([slow(), broken()])).length);
  assert.equal(await main.wait(), "FAILED");
  await main.resume();
  assert.deepEqual([await main.result(), calls], [2, ["broken", "slow", "broken"]]);
});

test("a cancelled step is aborted, charged and never run again", async (context) => {
  let calls = 0;
  const started = Promise.withResolvers<number>();
  const generate = prism.step("generate", async () => {
    const { signal, reportUsage } = prism.currentStep();
    reportUsage({ tokens: 3 });
    started.resolve(++calls);
    await once(signal, "abort");
  });
  const { main } = start(context, async () => {
    const work = generate();
    await prism.race([work, prism.receive({ subject: "stop" })]);
    await prism.receive();
    return errorName(work);
  });
  void started.promise.then(() => main.send(null, { subject: "stop" }));
  await main.replay();
  main.send(null);
  assert.deepEqual([await main.result(), calls, main.usage.tokens], ["StepCancelled", 1, 3]);
});

test("an action that is not awaited still precedes the agent's end", async (context) => {
  const { runner, main } = start(context, () => void prism.setKey("k", 1));
  await main.result();
  assert.equal(runner.getKey("k").value, 1);
});

test("the database rolls back on an error, and refuses promises and code outside steps", async (context) => {
  const write = prism.step("write", () => {
    prism.db((sql) => sql.exec("CREATE TABLE t (n)"));
    assert.throws(() => prism.db((sql) => sql.exec("INSERT INTO t VALUES (1); INSERT INTO missing VALUES (1)")));
    assert.throws(() => prism.db((sql) => Promise.resolve(sql.exec("INSERT INTO t VALUES (2)"))), prism.UsageError);
  });
  const { main } = start(context, async () => {
    assert.throws(() => prism.db(() => 1), prism.UsageError);
    await write();
  });
  await main.result();
  assert.equal(main.db((sql) => sql.prepare("SELECT * FROM t").all()).length, 0);
});

test("misuse is refused", () => {
  assert.throws(() => prism.sleep(1), prism.UsageError);
  assert.throws(() => prism.step("a", () => 1, { on_crash: "retry" } as object), prism.UsageError);
  assert.throws(() => prism.actor("a", { init: () => ({}), methods: { then: () => 1 } }), prism.UsageError);
});

test("the database refuses code that outlives its step", async (context) => {
  const ended = Promise.withResolvers<undefined>();
  let late = Promise.resolve("");
  const leak = prism.step("leak", () => void (late = errorName(ended.promise.then(() => prism.db(() => 1)))));
  await start(context, () => leak()).main.result();
  ended.resolve(undefined);
  assert.equal(await late, "UsageError");
});

test("a version of NaN does not make a step's write unconditional", async (context) => {
  const save = prism.step("save", () => prism.currentStep().setKey("k", 1, { ifVersion: NaN }));
  const { runner, main } = start(context, () => save().catch((error: unknown) => (error as prism.StepFailed).kind));
  assert.deepEqual([await main.result(), runner.getKey("k").version], ["ValueError", 0]);
});

test("unlimited attempts are refused instead of becoming the default", () => {
  assert.throws(() => prism.step("a", () => 1, { maxAttempts: Infinity }), prism.ValueError);
});

test("a read-only method gets its default for an omitted body", async (context) => {
  const { runner } = start(context, () => null);
  const pages = prism.actor("pages", { init: () => ({}), methods: {}, readOnly: { size: (_, size: number = 10) => size } });
  const actor = runner.start(pages, undefined, { name: "pages" });
  assert.equal(await actor.call("size"), 10);
});

test("a publish that one full mailbox refuses reaches nobody", async (context) => {
  const subscriber = prism.agent("subscriber", () => prism.subscribe("news").then(() => prism.receive({ subject: "news" })));
  const { runner } = start(context, () => null);
  const [first, full] = ["first", "full"].map((name) => runner.start(subscriber, undefined, { name }));
  await runner.settle();
  for (let n = 0; n < 1000; n++) full?.send(n);
  assert.throws(() => runner.publish("news", 1));
  await runner.settle();
  assert.equal(first?.state, "WAITING");
});
