// An external agent, which prints its result or why it stopped.

import { appendFileSync } from "node:fs";
import { Stopped, agent, receive, step } from "prism";

const once = step("once", () => appendFileSync("outside/effects", "step\n"));

const remote = agent("remote", async () => {
  await once();
  return (await receive({ name: "wait" })).body;
});

console.log(await remote.run({ external: "remote" }).catch((error: unknown) => (error instanceof Stopped ? error.name : error)));
