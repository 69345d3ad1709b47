// Sweep charts, actions and the offline report.

import assert from "node:assert/strict";

import { browserTest, server } from "../support/fixture.js";
import { resources } from "../support/server.js";

const TRAIN = String.raw`for epoch in 1 2 3 4 5 6 7 8; do echo "{\"loss\": $((900 / (epoch + $1) + $2))}"; done; exec sleep $3`;

/** Each beam prints a curve and then sleeps for `seconds`. */
async function submitSweep(name, space, seconds) {
  const command = ["sh", "-c", TRAIN, "train", "{depth}", "{noise}", String(seconds)];
  const { id } = await server.api("/sweeps", { sweep: name, command, space, resources, objective: { minimize: "loss" } });
  return `/sweeps/${id}`;
}

browserTest("a sweep shows its charts and best beam, also as an offline report", async (tab) => {
  await server.finished(await submitSweep("tune", { depth: [1, 2, 4, 7], noise: [3, 20, 40] }, 0));
  await tab.open("/ui/sweeps");
  await tab.inspect("sweeps");
  await tab.follow("tune");
  for (const chart of ["curves", "progress", "parameter-0", "parameter-1"]) await tab.see(`#chart-${chart} canvas`);
  await tab.see("#best", "63");
  await tab.inspect("sweep");
  assert.equal((await tab.download("Download CSV")).trim().split("\n").length, 13);
  await tab.follow(/^noise/, tab.main.getByRole("columnheader"));
  await tab.see("th[aria-sort]", "noise");
  await tab.follow("Show", tab.main.locator("#beams tbody tr").nth(5));
  await tab.see("#chart-curves .legend", /beam \d/i);
  await tab.follow("Best tenth");
  await tab.see("#chart-curves canvas");

  await server.ctl("sweep", "report", "tune", "report.html");
  await tab.page.goto("about:blank");
  tab.base = `file://${server.directory}`;
  await tab.open("/report.html");
  await tab.see("prism-chart canvas");
  await tab.screenshot("sweep-report");
});

browserTest("a running sweep shows curves, and can be paused, finished or cancelled", async (tab) => {
  const space = { depth: [1, 2], noise: [3] };
  const sweep = await submitSweep("training", space, 600);
  await tab.open(`/ui${sweep}`);
  await tab.see("#chart-curves canvas");
  await tab.seeState("Running");
  await tab.press("Pause");
  await tab.press("Resume");
  await tab.confirm("Finish");
  await server.finished(sweep);

  await tab.open(`/ui${await submitSweep("abandoned", space, 600)}`);
  await tab.confirm("Cancel");
  await tab.seeState("Cancelled");
  await tab.confirm("Delete");
  assert.equal(await tab.row("abandoned").count(), 0);
});

browserTest("a failed beam is retried, and its point in a chart opens its task", async (tab) => {
  const command = ["sh", "-c", `[ "$PRISM_TASK_ATTEMPT" -gt 1 ] && echo '{"loss": 5}'`, "train", "{depth}"];
  const { id } = await server.api("/sweeps", { sweep: "flaky", command, space: { depth: [1] }, retries: 0, resources, objective: { minimize: "loss" } });
  await tab.open(`/ui/sweeps/${id}`);
  await tab.seeState("Failed");
  await tab.press("Retry failed");
  await tab.seeState("Completed");
  // A chart's only point is at its centre.
  await tab.navigate(tab.main.locator("#chart-progress .u-over"));
  await tab.see("#task-result", "loss");
});
