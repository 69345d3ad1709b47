import { agent, fiber, receive, step } from "prism";
import { effect } from "../outside.ts";

const count = step("count", (amount: number) => {
  effect("count");
  return amount;
});

export const main = agent("tally", () =>
  fiber("tally", 0, async (total) => {
    for (;;) {
      const { body } = await receive<number>();
      if (!body) return total.state;
      await total.stash(total.state + (await count(body)));
    }
  }),
);
