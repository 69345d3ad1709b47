import assert from "node:assert/strict";
import { test } from "node:test";

import * as prism from "../src/index.ts";
import { start } from "./support.ts";

test("a failed step records the names and codes of its error's causes, but not their messages", async (context) => {
  const cause = Object.assign(new RangeError("over the limit"), { code: "card_declined" });
  const pay = prism.step("pay", () => Promise.reject(new TypeError("request failed", { cause })), { retryOn: () => false });
  const message = await start(context, () => pay().catch((error: unknown) => (error as Error).message)).main.result();
  assert.match(message, /request failed.*RangeError.*card_declined/);
  assert.doesNotMatch(message, /over the limit/);
});

test("the kind of a plain error is its code, also on a replay", async (context) => {
  const missing = Object.assign(new Error("no such file"), { code: "ENOENT" });
  const read = prism.step("read", () => Promise.reject(missing), { retryOn: () => false });
  const { main } = start(context, () => read().catch((error: unknown) => (error as prism.StepFailed).kind), { replayAlways: true });
  assert.equal(await main.result(), "ENOENT");
});
