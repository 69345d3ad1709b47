// Image builds.

import assert from "node:assert/strict";

import { browserTest, server } from "../support/fixture.js";

browserTest("a build's output is followed and downloaded, and the build is cancelled", async (tab) => {
  const dockerfile = "FROM host\nRUN echo compiled $((6 * 7)); sleep 600\n";
  await server.api("/builds", { name: "slow:1", dockerfile, network: ["none"], memory: "64Mi" });
  await tab.open("/ui/builds");
  await tab.follow("slow:1");
  await tab.see(".log-lines", "compiled 42");
  await tab.inspect("build");
  assert.match(await tab.download("Download"), /compiled 42/);
  await tab.confirm("Cancel");
  await tab.seeState("Cancelled");
  await tab.see(".log-status", "Finished");
});
