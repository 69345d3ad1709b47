import assert from "node:assert/strict";
import { test } from "node:test";

import * as prism from "../src/index.ts";
import { Stuck, Unsupported } from "../src/testing/index.ts";
import { errorName, start } from "./support.ts";

test("time moves only as far as the test says", async (context) => {
  const { runner, main } = start(context, () => prism.sleep("30d"));
  await runner.advance("29d23h");
  assert.equal(main.state, "WAITING");
  await runner.advance("1h");
  assert.equal(main.state, "COMPLETED");
});

test("a replay finds code that depends on a random number", async (context) => {
  const { main } = start(context, () => prism.setKey("k", Math.random()), { replayAlways: true });
  assert.deepEqual([await main.wait(), main.reason], ["PARKED", "diverged"]);
});

test("a crash repeats a step only if it comes during the step", async (context) => {
  for (const [when, expected] of [["before", 1], ["during", 2], ["after", 1]] as const) {
    let calls = 0;
    const count = prism.step("count", () => ++calls, { onCrash: "retry" });
    const { runner, main } = start(context, () => count());
    runner.crashAt("count", when);
    assert.deepEqual([await main.result(), main.runs], [expected, 2]);
  }
});

test("a test that waits in vain is told why", async (context) => {
  await assert.rejects(start(context, () => prism.receive()).main.result(), Stuck);
  await assert.rejects(start(context, () => prism.command(["true"])).main.result(), Unsupported);
  const hang = prism.step("hang", () => new Promise(() => undefined));
  await assert.rejects(start(context, () => hang(), { timeout: 100 }).main.result(), Stuck);
});

test("stubs answer commands and jobs", async (context) => {
  const { runner, main } = start(context, async () => {
    const { stdout, exitCode } = await prism.command(["echo", "hi"]);
    return [stdout, exitCode, (await prism.runJob({ n: 2 })).results, await errorName(prism.runSweep({}))];
  });
  runner.stubCommand(({ argv }) => argv.join(" "));
  runner.stubJob(({ n }) => ({ results: [n] }));
  runner.stubSweep(() => assert.fail("no capacity"));
  assert.deepEqual(await main.result(), ["echo hi", 0, [2], "StepFailed"]);
});

test("a read-only method answers from the replayed state, records nothing and cannot use steps", async (context) => {
  const { main } = start(context, async () => {
    const seen: unknown[] = [];
    prism.query("seen", () => seen);
    prism.query("cheat", () => prism.setKey("k", 1));
    for (;;) seen.push((await prism.receive()).body);
  });
  main.send(1);
  await main.replay();
  assert.deepEqual(await main.call("seen"), [1]);
  await assert.rejects(main.call("cheat"), /UsageError/);
  assert.equal(main.steps.length, 2);
});

test("a call of a read-only method that an upgrade removed becomes a message", async (context) => {
  const serve = async () => prism.reply(await prism.receive(), "ordinary");
  const { main } = start(context, () => (prism.query("status", () => "read-only"), serve()));
  await main.replay(prism.agent("main", serve));
  assert.equal(await main.call("status"), "ordinary");
});

test("an upgrade adds properties to an actor's state, and revives none that a method removed", async (context) => {
  const version = (initial: { draft?: string; since?: Date }) =>
    prism.actor("editor", {
      init: () => initial,
      methods: { discard: (state) => delete state.draft },
      readOnly: { show: ({ draft, since }) => [draft ?? null, since?.getTime() ?? null, prism.info().key] },
    });
  const { runner } = start(context, () => null);
  const editor = runner.start(version({ draft: "a" }), undefined, { type: "editor", key: "ada" });
  await editor.call("discard");
  await editor.replay(version({ draft: "a", since: new Date(5) }));
  assert.deepEqual(await editor.call("show"), [null, 5, "ada"]);
});
