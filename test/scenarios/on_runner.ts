// Runs the scenarios on the TypeScript SDK's test runner: as written, and with a replay after every outcome.

import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { test } from "node:test";
import type { Agent } from "prism";
import { type Decision, Runner, type TestAgent } from "prism/testing";

type Counts = Record<string, number>;
type Code = Record<"main" | "upgraded", Agent<unknown, unknown>>;

type Action =
  | { until: Counts }
  | { reaches: string; reason?: string }
  | { call: string; body: unknown; returns?: unknown; fails?: string }
  | { send: unknown; subject?: string }
  | { approve: string }
  | { deny: string }
  | { resume: Decision & { skip_turn?: boolean } }
  | { kill: true }
  | { upgrade: true }
  | { cancel: true };

interface Scenario {
  input?: unknown;
  kill_during?: string[];
  script?: Action[];
  state?: string;
  result?: unknown;
  effects: Counts;
  distinct_keys?: number;
  turns?: { body: unknown; state: string }[];
  streams?: Record<string, string>;
}

function effects(): { counts: Counts; keys: Set<string> } {
  const [counts, keys] = [{} as Counts, new Set<string>()];
  for (const [, name = "", key = ""] of readFileSync(`${process.env.SCENARIO_DIR}/effects`, "utf8").matchAll(/(.+) (.+)/g)) {
    counts[name] = (counts[name] ?? 0) + 1;
    keys.add(key);
  }
  return { counts, keys };
}

async function act(runner: Runner, agent: TestAgent, code: Code, action: Action): Promise<void> {
  await runner.settle();
  if ("until" in action) {
    for (let tries = 0; Object.entries(action.until).some(([name, count]) => (effects().counts[name] ?? 0) < count); tries++) {
      assert.ok(tries < 100, `the effects did not happen; the agent is ${agent.state}`);
      await runner.advance("100ms");
    }
  } else if ("reaches" in action) {
    assert.deepEqual([await agent.wait(), agent.reason], [action.reaches, action.reason ?? agent.reason]);
  } else if ("call" in action) {
    const reply = agent.call(action.call, action.body);
    if (action.fails) await assert.rejects(reply, new RegExp(action.fails));
    else assert.deepEqual(await reply, action.returns);
  } else if ("send" in action) agent.send(action.send, { subject: action.subject });
  else if ("approve" in action) await agent.approve({ comment: action.approve });
  else if ("deny" in action) await agent.deny({ comment: action.deny });
  else if ("resume" in action) await agent.resume({ ...action.resume, skipTurn: action.resume.skip_turn });
  else if ("cancel" in action) await agent.cancel();
  else await agent.replay("upgrade" in action ? code.upgraded : undefined);
}

async function play(runner: Runner, scenario: Scenario, code: Code): Promise<void> {
  for (const step of scenario.kill_during ?? []) runner.crashAt(step, "during");
  const agent = runner.start(code.main, scenario.input);
  for (const action of scenario.script ?? []) await act(runner, agent, code, action);
  if (scenario.state) assert.equal(await agent.wait(), scenario.state);
  else assert.deepEqual(await agent.result(), scenario.result);
  assert.deepEqual(effects().counts, scenario.effects);
  if (scenario.distinct_keys) assert.equal(effects().keys.size, scenario.distinct_keys);
  if (scenario.turns) assert.deepEqual(agent.turns.map(({ body, state }) => ({ body, state })), scenario.turns);
  for (const [step, text] of Object.entries(scenario.streams ?? {})) assert.equal(agent.stream(step), text);
}

const cases = `${import.meta.dirname}/cases`;
for (const name of readdirSync(cases).flatMap((file) => /(.*)\.json$/.exec(file)?.[1] ?? [])) {
  for (const replayAlways of [false, true]) {
    test(`scenario ${name}${replayAlways ? " with constant replays" : ""}`, async (context) => {
      const [runner, directory] = [new Runner({ replayAlways }), mkdtempSync(`${tmpdir()}/scenario-`)];
      context.after(() => {
        runner.close();
        rmSync(directory, { recursive: true });
      });
      process.env.SCENARIO_DIR = directory;
      writeFileSync(`${directory}/effects`, "");
      const scenario = JSON.parse(readFileSync(`${cases}/${name}.json`, "utf8")) as Scenario;
      await play(runner, scenario, (await import(`${cases}/${name}.ts`)) as Code);
    });
  }
}
