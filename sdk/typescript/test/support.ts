import type { TestContext } from "node:test";

import { agent } from "../src/index.ts";
import { Runner, type RunnerOptions } from "../src/testing/index.ts";

/** Starts `main` in a runner that closes with the test. */
export function start<Output>(context: TestContext, main: () => Output, options?: RunnerOptions) {
  const runner = new Runner(options);
  context.after(() => runner.close());
  return { runner, main: runner.start(agent("main", main)) };
}

/** Returns the name of the error with which a promise rejects. */
export function errorName(promise: Promise<unknown>): Promise<string> {
  return promise.then(
    () => "none",
    (error: unknown) => (error as Error).name,
  );
}
