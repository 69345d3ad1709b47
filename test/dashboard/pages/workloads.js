// Workloads and their instances.

import { browserTest, server } from "../support/fixture.js";
import { resources } from "../support/server.js";

const WEB = "/workloads/web";
const spec = (version) => ({ workload: "web", command: ["sh", "-c", `echo ${version}; exec sleep 600`], resources, update: { min_healthy: "0s" } });
const rolledOut = (revision) => server.waitFor(WEB, (web) => web.revision === revision && web.rollout.phase === "COMPLETE");

browserTest("a workload is rolled back, scaled, restarted, stopped and deleted", async (tab) => {
  await tab.open("/ui/submit");
  await tab.fill("Spec", JSON.stringify(spec("first")));
  await tab.press("Submit");
  await rolledOut(1);
  await server.api(WEB, spec("second"), "PUT");
  await rolledOut(2);
  await tab.follow("Workloads");
  await tab.inspect("workloads");
  await tab.follow("web");
  await tab.confirm("Roll back");
  await rolledOut(1);
  await tab.fill("Replicas", "2");
  await tab.press("Scale");
  await server.waitFor(WEB, (web) => web.ready === 2);
  await tab.inspect("workload");

  await tab.follow("Logs", tab.row("Running"));
  await tab.see(".log-lines", "first");
  await tab.follow("web");
  await tab.follow("Terminal", tab.row("Running"));
  await tab.see("#terminal[data-state=connected]");
  await tab.follow("web");

  await tab.confirm("Restart");
  await rolledOut(3);
  await tab.confirm("Stop");
  await server.waitFor(WEB, (web) => web.ready === 0);
  await tab.press("Start");
  await server.waitFor(WEB, (web) => web.ready === 2);
  await tab.confirm("Delete");
  await server.waitFor("/workloads", ({ items }) => items.every(({ name }) => name !== "web"));
});
