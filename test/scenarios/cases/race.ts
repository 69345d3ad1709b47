import { agent, receive, sleep, step } from "prism";
import { effect } from "../outside.ts";

const note = step("note", (winner: string) => {
  effect("note");
  return winner;
});

export const main = agent("races", async () => {
  const winners = [];
  for (const limit of ["50ms", "1h", "1h"] as const) {
    const message = await Promise.race([receive<string>(), sleep(limit)]);
    winners.push(await note(message?.body ?? "timeout"));
  }
  return winners;
});
