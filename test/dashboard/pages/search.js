// The search box and the filters of lists.

import assert from "node:assert/strict";

import { browserTest, cleanUp, server } from "../support/fixture.js";
import { resources } from "../support/server.js";

browserTest("the search box finds several kinds of work by part of the name", async (tab) => {
  const job = { command: ["true"], resources };
  await server.api("/schedules/nightly-needle", { job: "nightly-needle", schedule: { cron: "@yearly" }, ...job }, "PUT");
  await server.api("/agents/needle", { agent: "needle", external: true }, "PUT");
  await server.finished(await server.submit("needle-count", "true"));
  await tab.open("/ui/nodes");
  await tab.page.keyboard.type("/NEEDLE");
  await Promise.all([tab.page.waitForEvent("load"), tab.page.keyboard.press("Enter")]);
  assert.deepEqual(await tab.main.locator("tbody a").allTextContents(), ["needle", "needle-count", "nightly-needle"]);
  await tab.inspect("search");
  await tab.follow("nightly-needle");
  await tab.confirm("Delete");
  await cleanUp(tab, "/agents/needle");
});

browserTest("a filter that the API refuses keeps the list and says why", async (tab) => {
  await tab.open("/ui/workloads");
  await tab.fill("Label (key=value)", "no equals sign");
  await tab.press("Filter");
  await tab.see("#filter-problem", "expected key=value");
  await tab.see(".empty", "Nothing matches");
  await tab.inspect("filter-problem");
});
