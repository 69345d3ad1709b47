// Waits for conditions.

import { setTimeout as sleep } from "node:timers/promises";

export const LIMIT_MS = Number(process.env.PRISM_BROWSER_TIMEOUT_MS ?? 30_000);

/** Returns the first truthy result of `check`. */
export async function until(description, check) {
  const deadline = performance.now() + LIMIT_MS;
  while (performance.now() < deadline) {
    const result = await check();
    if (result) return result;
    await sleep(50);
  }
  throw new Error(`timed out waiting for ${description}`);
}
