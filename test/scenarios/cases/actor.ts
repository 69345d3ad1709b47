import { actor, approval, step } from "prism";
import { effect } from "../outside.ts";

const book = step("book", (amount: number) => {
  effect("book");
  return amount;
});

export const main = actor("account", {
  init: () => ({ total: 0, held: 0 }),
  methods: {
    async deposit(state, { amount }: { amount: number }) {
      if (amount <= 0) throw new RangeError("the amount must be positive");
      return (state.total += await book(amount));
    },
    async withdraw(state, { amount }: { amount: number }) {
      state.held = amount;
      if ((await approval("Withdraw?")).approved) state.total += await book(-amount);
      state.held = 0;
    },
  },
  readOnly: { balance: (state) => state },
  schemas: { deposit: { input: { type: "object", required: ["amount"] }, output: { type: "integer" } } },
});
