// Finishes a step while the daemon is down.

import { appendFileSync, existsSync, writeFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { agent, currentStep, receive, step } from "prism";

const hold = step("hold", async () => {
  appendFileSync("/outside/effects", "step\n");
  writeFileSync("/outside/step.held", "");
  while (!existsSync("/outside/step.released")) await setTimeout(20);
  currentStep().reportUsage({ tokens: 7 });
});

await agent("patient", async () => {
  const [, message] = await Promise.all([hold(), receive()]);
  return message.body;
}).run();
