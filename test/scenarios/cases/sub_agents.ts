import { PermanentError, StepFailed, actor, agent, receive, step } from "prism";
import { effect } from "../outside.ts";

const double = step("double", (n: number) => {
  effect("double");
  if (n < 0) throw new PermanentError("negative");
  return 2 * n;
});

const add = step("add", (total: number, amount: number) => {
  effect("add");
  return total + amount;
});

const doubler = agent("doubler", (n: number) => double(n));

const sum = actor("sum", {
  init: ({ start }: { start: number }) => ({ total: start }),
  methods: {
    increase: async (state, amount: number) => (state.total = await add(state.total, amount)),
  },
});

export const main = agent("parent", async () => {
  const [good, bad] = await Promise.all([doubler.spawn("good", 2), doubler.spawn("bad", -1)]);
  const doubled = await good.result();
  const other = await bad.result().catch((error: unknown) => error instanceof StepFailed && "failed");
  const total = await sum.spawn("sum", { start: 3 });
  await total.increase(doubled);
  const last = await total.increase(doubled);
  await receive();
  return [doubled, other, last];
});
