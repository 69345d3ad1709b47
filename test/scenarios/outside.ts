// The outside world of a scenario: a directory that no replay restores.

import { appendFileSync, existsSync, readFileSync, rmSync } from "node:fs";
import { currentStep } from "prism";

/** Records an effect of the current step, and returns how often it has happened. */
export function effect(name: string): number {
  const directory = process.env.SCENARIO_DIR;
  appendFileSync(`${directory}/effects`, `${name} ${currentStep().effectKey}\n`);
  if (existsSync(`${directory}/kill-${name}`)) {
    rmSync(`${directory}/kill-${name}`);
    process.kill(process.pid, "SIGKILL");
  }
  return readFileSync(`${directory}/effects`, "utf8").split(/\s/).filter((word) => word === name).length;
}
