import { PermanentError, agent, receive, step } from "prism";
import { effect } from "../outside.ts";

const build = step("build", () => {
  effect("build");
  return "built";
});

const ship = step("ship", () => {
  if (effect("ship") === 1) throw new PermanentError("the port is closed");
  return "shipped";
});

export const main = agent("release", async () => {
  const built = await build();
  const [shipped, message] = await Promise.all([ship(), receive()]);
  return [built, shipped, message.body];
});
