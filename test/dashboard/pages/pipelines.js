// Pipeline runs: the graph of stages, reasons and cancelling.

import assert from "node:assert/strict";

import { browserTest, server } from "../support/fixture.js";
import { resources } from "../support/server.js";

const COMMIT = "0123456789abcdef0123456789abcdef01234567";

/** Submits four stages, of which the third runs `script`, and returns the run's API route. */
async function submit(pipeline, script) {
  const data = { job: "split", at: "data" };
  const stages = [
    { job: "split", command: "echo 1 > rows", outputs: ["rows"] },
    { sweep: "fit", inputs: [data], command: "echo '{\"score\": {x}}'", space: { x: [1, 2] }, objective: { maximize: "score" } },
    { job: "score", inputs: [data], after: ["fit"], command: script },
    { job: "publish", after: ["score"], command: "true" },
  ];
  const { id } = await server.api("/pipelines", { pipeline, resources, stages, git: { commit: COMMIT, dirty: true } });
  return `/pipelines/${id}`;
}

browserTest("a pipeline's page shows which stages ran and why", async (tab) => {
  await server.finished(await submit("study", "true"));
  await server.finished(await submit("study", "exit 1"));
  await tab.open("/ui/pipelines?name=study");
  await tab.row("Failed").getByText("2 cached").waitFor();
  await tab.inspect("pipelines");
  await tab.follow("study", tab.row("Failed"));
  await tab.seeState("Failed");
  await tab.see(".facts", `${COMMIT.slice(0, 12)} with uncommitted changes`);
  await tab.see("#stage-fit", /Cached\s.*2 \/ 2/s);
  await tab.see("#stage-score", /Failed\s.*Needs: fit, split\s+Why it ran: .*command/s);
  await tab.see("#stage-publish .badge", "Blocked");
  assert.equal(await tab.main.locator("#stage-score > svg path").count(), 2);
  await tab.inspect("pipeline");
  await tab.follow("fit");
  assert.match(tab.page.url(), /\/ui\/sweeps\//);
});

browserTest("a running pipeline updates its page, and can be cancelled", async (tab) => {
  await tab.open(`/ui${await submit("endless", "sleep 600")}`);
  await tab.see("#stage-score", "1 running");
  await tab.see("#stage-publish .badge", "Waiting");
  await tab.confirm("Cancel");
  await tab.seeState("Cancelled");
  await tab.follow("score");
  await tab.seeState("Cancelled");
});
