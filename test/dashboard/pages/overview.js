// The overview and nodes. These tests run last, so the charts have data and the drain disturbs no other test.

import { browserTest, server } from "../support/fixture.js";
import { resources } from "../support/server.js";

browserTest("three clicks lead from a red number to the log line", async (tab) => {
  const script = '[ "$PRISM_TASK_INDEX" != 7 ] || { echo "shard 7 is corrupt" >&2; exit 3; }';
  await server.finished(await server.submit("ingest", script, { array: 24 }));
  await tab.open("/");
  await tab.see("#chart-cpu canvas");
  await tab.inspect("overview");
  await tab.navigate(tab.main.locator(".stat.bad", { hasText: "Failed tasks" }));
  await tab.follow("ingest");
  await tab.inspect("job");
  await tab.navigate(tab.main.locator(".task-grid a.bad"));
  await tab.see(".log-lines", "shard 7 is corrupt");
  await tab.inspect("task");
});

browserTest("a crashing service needs attention until it is stopped", async (tab) => {
  await server.api("/workloads/crasher", { workload: "crasher", command: ["sh", "-c", "exit 3"], resources }, "PUT");
  await tab.open("/");
  await tab.see("#attention tr", /crasher.*Degraded/s);
  await tab.inspect("overview-attention");
  await tab.follow("crasher", tab.page.locator("#attention"));
  await tab.confirm("Stop");
  await server.waitFor("/overview", (overview) => overview.needs_attention.every(({ name }) => name !== "crasher"));
});

browserTest("the page and its charts use the browser's time zone", async (tab) => {
  await tab.open("/");
  await tab.see("#time-zone", "Asia/Tokyo");
  await tab.see('#chart-cpu [data-chart*="Asia/Tokyo"]');
  await tab.follow("7d");
  await tab.see("#activity [aria-current]", "7d");
  await tab.see("#chart-cpu canvas");
}, { timezoneId: "Asia/Tokyo" });

browserTest("the keyboard reaches the content and follows a link", async (tab) => {
  await tab.open("/");
  for (const key of ["Tab", "Enter", "Tab"]) await tab.page.keyboard.press(key);
  const target = await tab.main.locator("a:focus").evaluate((link) => link.href);
  await tab.page.keyboard.press("Enter");
  await tab.page.waitForURL(target);
});

browserTest("a node is cordoned and drained, and waiting jobs explain why", async (tab) => {
  await tab.open("/ui/nodes");
  await tab.inspect("nodes");
  await tab.follow("node-1");
  await tab.inspect("node");
  await tab.press("Cordon");
  await tab.seeState("Cordoned");
  const job = await server.submit("waiting", "true");
  await tab.open(`/ui${job}`);
  await tab.see(".explain", "cordoned");
  await tab.open("/ui/nodes/node-1");
  await tab.confirm("Drain");
  await tab.seeState("Drain(ing|ed)");
  await tab.press("Uncordon");
  await server.finished(job);
});
