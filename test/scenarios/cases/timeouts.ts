import { setTimeout } from "node:timers/promises";
import { StepTimeout, agent, currentStep, receive, sleep, step, timeout } from "prism";
import { effect } from "../outside.ts";

const hang = step("hang", () => setTimeout(3_600_000, effect("hang"), { signal: currentStep().signal }), {
  timeout: "200ms",
  onExhausted: "raise",
});

const done = step("done", () => effect("done"));

async function block() {
  await sleep("10ms");
  await receive();
}

export const main = agent("impatient", async () => {
  const expired: string[] = [];
  const cases = { step: hang, wait: () => receive({ timeout: "50ms" }), block: () => timeout("200ms", block) };
  for (const [name, work] of Object.entries(cases)) {
    await work().catch((error: unknown) => error instanceof StepTimeout && expired.push(name));
  }
  await done();
  return [...expired, (await receive()).body];
});
