// Stacks from a pasted file and from Git.

import { execFileSync } from "node:child_process";
import fs from "node:fs";

import { browserTest, server } from "../support/fixture.js";
import { loadBusybox } from "../support/image.js";

/** Commits a Compose file with one service, and returns the abbreviated commit ID. */
function commitService(repository, service) {
  const options = { cwd: repository, env: { PATH: process.env.PATH }, encoding: "utf8" };
  const git = (...args) => execFileSync("git", ["-c", "user.name=test", "-c", "user.email=test@example.com", ...args], options);
  fs.mkdirSync(repository, { recursive: true });
  const definition = { image: "tools", command: ["/busybox", "sleep", "600"], stop_signal: "SIGKILL" };
  fs.writeFileSync(`${repository}/compose.yaml`, JSON.stringify({ services: { [service]: definition } }));
  git("init", "--quiet");
  git("add", ".");
  git("commit", "--message", service);
  return git("rev-parse", "HEAD").slice(0, 12);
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

browserTest("a stack from Git is redeployed at its latest commit", async (tab) => {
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
  await tab.confirm("Delete");
  await server.waitFor("/stacks", ({ items }) => items.length === 0);
});
