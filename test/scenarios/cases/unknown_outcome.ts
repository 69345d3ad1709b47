import { agent, step } from "prism";
import { effect } from "../outside.ts";

const pay = step("pay", () => {
  effect("pay");
  return "paid";
});

export const main = agent("billing", () => pay());
