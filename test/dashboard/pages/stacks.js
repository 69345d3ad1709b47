// Stacks from a pasted file and from Git.

import assert from "node:assert/strict";

import { browserTest, longBrowserTest, server } from "../support/fixture.js";
import { commit } from "../support/git.js";
import { loadBusybox } from "../support/image.js";

/** Commits a Compose file with one service, and returns the abbreviated commit ID. */
function commitService(repository, service) {
  const command = ["/busybox", "sh", "-c", 'echo "mode $$MODE"; test "$$MODE" != broken && exec /busybox sleep 600'];
  const definition = { image: "tools", command, stop_signal: "SIGKILL", "x-prism": { update: { min_healthy: "500ms" } } };
  return commit(repository, { "compose.yaml": JSON.stringify({ services: { [service]: definition } }) });
}

browserTest("a pasted Compose file becomes a stack, which can be deleted", async (tab) => {
  await loadBusybox(server, "tools");
  await tab.open("/ui/submit");
  await tab.fill("Spec", 'services:\n  api:\n    image: tools\n    command: [/busybox, sleep, "600"]\n    ports: ["8000"]\n');
  await tab.fill("Stack name", "shop");
  await tab.press("Submit");
  await tab.see("table[aria-label=Services]", "Running");
  await tab.inspect("stack");
  await tab.follow("Stacks");
  await tab.inspect("stacks");
  await tab.follow("shop");
  await tab.confirm("Delete");
  await server.waitFor("/stacks", ({ items }) => items.length === 0);
});

longBrowserTest("a stack from Git is redeployed at its latest commit, and keeps the edits that worked", async (tab) => {
  await loadBusybox(server, "tools");
  const repository = `${server.directory}/repository`;
  const first = commitService(repository, "reader");
  await server.ctl("stack", "up", "-d", "-p", "library", "--git", `file://${repository}`);
  const second = commitService(repository, "writer");
  await tab.open("/ui/stacks/library");
  await tab.see(".facts", first);
  await tab.confirm("Redeploy");
  await tab.see(".facts", second);
  await tab.row("writer").getByText("Running").waitFor();

  for (const [label, value] of [["New value", "edited"], ["MODE", "broken"]]) {
    await server.api("/stacks/library?wait=20s");
    await tab.follow("Edit", tab.row("writer"));
    if (label === "New value") await tab.fill("New name", "MODE");
    await tab.fill(label, value);
    await tab.press("Review");
    await tab.press("Apply");
    await tab.see("#overrides", "env.MODE");
    await tab.follow("library");
  }
  await tab.see("#failure pre", "mode broken");
  await tab.see("#failure", "has rolled back");
  await tab.inspect("stack-failed");
  await tab.confirm("Redeploy");
  assert.deepEqual((await server.api("/workloads/library-writer")).spec.env, { MODE: "edited" });
  await tab.confirm("Delete");
  await server.waitFor("/stacks", ({ items }) => items.length === 0);
});
