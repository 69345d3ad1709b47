// Uses what the test runner only imitates, and then replays it in a new process.

import { appendFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import * as prism from "prism";

const VALUES = [new Date(0), new Map([[1n, NaN]]), [undefined], "\ud83d", Buffer.from("ab"), { $prism: "Date" }, 1e21];

const values = prism.step("values", () => {
  appendFileSync("/outside/effects", "values\n");
  return VALUES;
});
const one = prism.step("one", (n: number) => n / n, { onCrash: "retry" });
const crash = prism.step("crash", () => prism.currentStep().attempt > 1 || process.exit(1), { onCrash: "retry" });

await prism
  .agent("tour", async () => {
    const { exitCode, stdout } = await prism.command(["sh", "-c", "echo command >> /outside/effects; echo out; exit 3"]);
    const job = await prism.runJob({ command: ["true"], resources: { cpu: "50m", memory: "32Mi" } });
    const child = await prism.spawn("child", ["true"]);
    // An idle stop would lose this timer, and nothing would wake the agent.
    const timer = await prism.race([setTimeout(1000, "timer"), prism.receive()]);
    const ones = await Promise.all(Array.from({ length: 300 }, (_, n) => one(n + 1)));
    const recorded = await values();
    await crash();
    return {
      command: [exitCode, stdout],
      job: job.state,
      timer,
      values: isDeepStrictEqual(recorded, VALUES),
      steps: ones.reduce((sum, n) => sum + n),
      child: await child.result(),
      runs: prism.info().fence,
    };
  })
  .run();
