// Runs generated programs with a restart after every outcome. `SEEDS=100` tries more.

import assert from "node:assert/strict";
import { test } from "node:test";

import * as prism from "../src/index.ts";
import { start } from "./support.ts";

type Block = (events: string[]) => Promise<unknown>;

const MESSAGES = 12;

/** Builds a tree of blocks. Each step's argument depends on all earlier events, so another order is a divergence. */
function generate(seed: number, effect: (id: string) => Promise<unknown>): Block {
  let [state, ids] = [seed * 7919, 0];
  const random = (limit: number) => (state = (state * 48271) % 2147483647) % limit;
  const block = (depth: number): Block => {
    const [id, time] = [`b${++ids}`, 1000 * (1 + random(9))];
    const children = depth > 0 ? Array.from({ length: 2 + random(2) }, () => block(depth - 1)) : [];
    const sequence: Block = async (events) => {
      for (const child of children) await child(events);
    };
    const branches = (events: string[]) => children.map((child, at) => prism.fiber(`${id}-${at}`, () => child(events)));
    const leaves: Block[] = [
      (events) => effect(`${id} ${events.join()}`),
      () => prism.sleep(time),
      async (events) => events.push(`message ${String((await prism.receive()).body)}`),
      async (events) => {
        const message = await Promise.race([prism.receive(), prism.sleep(time)]);
        if (message) events.push(`message ${String(message.body)}`);
      },
      () => prism.pin(id, time),
      async (events) => {
        const next = async () => {
          await prism.sleep(2500);
          return (await prism.receive()).body;
        };
        const body = await Promise.race([next(), prism.sleep(time)]);
        if (body !== undefined) events.push(`message ${String(body)}`);
      },
    ];
    const nodes: Block[] = [
      sequence,
      (events) => Promise.all(branches(events)),
      (events) => prism.race(branches(events)),
      (events) => prism.timeout(time, () => sequence(events)).catch((error: unknown) => events.push((error as Error).name)),
      (events) => sequence(events).finally(() => prism.cleanup(() => effect(`${id} ${events.join()}`))),
    ];
    const choices = depth > 0 ? nodes : leaves;
    const body = choices[random(choices.length)] as Block;
    return async (events) => body(events).then(() => events.push(id));
  };
  return block(3);
}

test("generated programs never diverge, repeat an effect or lose a message", async (context) => {
  for (let seed = 1; seed <= Number(process.env.SEEDS ?? 5); seed++) {
    const effects: string[] = [];
    const effect = prism.step("effect", (id: string) => effects.push(id), { onCrash: "retry" });
    const block = generate(seed, effect);
    const program = async () => {
      const events: string[] = [];
      await block(events);
      const bodies = events.flatMap((event) => /^message (.*)/.exec(event)?.[1] ?? []).map(Number);
      while (bodies.length < MESSAGES) bodies.push((await prism.receive<number>()).body);
      return bodies.sort((a, b) => a - b);
    };
    const { runner, main } = start(context, program, { replayAlways: true });
    const sent = Array.from({ length: MESSAGES }, (_, n) => n);
    for (const body of sent) {
      await runner.advance(1000 * (body % 4));
      main.send(body);
    }
    assert.deepEqual(await main.result(), sent, `seed ${seed}`);
    assert.equal(new Set(effects).size, effects.length, `seed ${seed}`);
  }
});
