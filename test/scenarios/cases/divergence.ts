import { agent, receive, step } from "prism";
import { effect } from "../outside.ts";

const charge = step("charge", (amount: number) => effect("charge") * amount);

export const main = agent("old-price", () => charge(10).then(() => receive()));
export const upgraded = agent("new-price", () => charge(12).then(() => receive()));
