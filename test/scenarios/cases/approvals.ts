import { agent, approval, step } from "prism";
import { effect } from "../outside.ts";

const spend = step("spend", (amount: number) => effect("spend") * amount);

export const main = agent("purchases", async () => {
  const decisions = [];
  for (const [amount, timeout] of [[1, "1h"], [2, "1h"], [3, "50ms"]] as const) {
    const decision = await approval("Spend this?", { details: { amount }, timeout });
    if (decision.approved) await spend(amount);
    decisions.push([decision.outcome, decision.comment]);
  }
  return decisions;
});
