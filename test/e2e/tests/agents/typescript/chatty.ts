// Prints around its steps. The first process dies in a step, and the second during its replay.

import * as prism from "prism-runtime";

const first = prism.step("first", () => 1);
const second = prism.step(
  "second",
  () => {
    console.log("working");
    if (prism.info().fence === 1) process.exit(1);
  },
  { onCrash: "retry" },
);

await prism
  .agent("chatty", async () => {
    console.log("starting");
    await first();
    if (prism.info().fence === 2) {
      console.log("dying");
      process.exit(1);
    }
    console.log("between");
    await second();
    console.log("done");
  })
  .run();
