import { agent, receive, step } from "prism";
import { effect } from "../outside.ts";

const rank = step("rank", (place: number, subject: string) => {
  effect("rank");
  return `${place}:${subject}`;
});

export const main = agent("order", async () => {
  const ranked: string[] = [];
  let arrived = 0;
  const branch = async (subject: string) => {
    await receive({ subject });
    ranked.push(await rank(++arrived, subject));
  };
  await Promise.all(["a", "b", "c"].map(branch));
  await receive({ subject: "end" });
  return ranked;
});
