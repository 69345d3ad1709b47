// Observes work of the program that Prism does not record.

import type { Connection } from "./connection.ts";

const CHECK_INTERVAL_MS = 50;
// The agent's socket and the standard streams.
const ALWAYS_OPEN = ["PipeWrap", "TTYWrap", "Immediate"];

/** Whether a timer keeps the event loop alive. */
export function hasTimers(): boolean {
  return process.getActiveResourcesInfo().includes("Timeout");
}

/** Whether the program may continue without a step's outcome. */
export function hasOtherWork(): boolean {
  return process.getActiveResourcesInfo().some((resource) => !ALWAYS_OPEN.includes(resource));
}

/** Prevents idle stops while a timer is pending, because the timer could not wake the agent. */
export function keepAwake(connection: Connection, awaited: () => string | undefined): void {
  const check = async () => {
    const name = hasTimers() ? awaited() : undefined;
    // A wait with a timeout keeps the process running.
    if (name !== undefined) await connection.peek([name], 1);
    if (!connection.stopped) setTimeout(() => void check(), CHECK_INTERVAL_MS).unref();
  };
  void check();
}
