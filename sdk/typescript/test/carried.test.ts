// The limits on the outcomes that an actor keeps of a failed turn's tool calls.

import assert from "node:assert/strict";
import { test } from "node:test";
import { CarriedCalls, callMemo } from "../src/carried.ts";

test("large results do not displace a call", async () => {
  const [calls, ids] = [new CarriedCalls(undefined, 0), ["a", "b", "c", "d", "e"]];
  const outcome = { name: "pay", state: "COMPLETED", result: "x".repeat(1_000_000) };
  for (const id of ids) await calls.run("", { tool: "pay", id, input: "" }, () => callMemo()?.remember(outcome));
  calls.update(1, true).commit();
  const states = ids.map((id) => calls.unclaimed("pay", id)?.pay?.state);
  assert.deepEqual(states, ["FAILED", "COMPLETED", "COMPLETED", "COMPLETED", "COMPLETED"]);
});
