// Sandbox files and terminals.

import assert from "node:assert/strict";

import { MARKUP, browserTest, proxy, server } from "../support/fixture.js";
import { resources } from "../support/server.js";

browserTest("a sandbox keeps an uploaded file across a stop", async (tab) => {
  await tab.open("/ui/sandboxes");
  await tab.press("New sandbox");
  await tab.seeState("Running");
  await tab.inspect("sandbox");
  await tab.follow("Files");
  await tab.main.getByLabel("Add a file").setInputFiles({ name: MARKUP, mimeType: "text/plain", buffer: Buffer.from("kept") });
  await tab.press("Upload");
  await tab.inspect("sandbox-files");
  await tab.follow("Details");
  await tab.confirm("Stop");
  await tab.press("Start");
  await tab.follow("Files");
  assert.equal(await tab.download(MARKUP), "kept");
  assert.match(await tab.download("Download as tar"), /ustar.*\0kept\0/s);
  await tab.follow("Details");
  await tab.confirm("Delete");
  await server.waitFor("/sandboxes", ({ items }) => items.every(({ status }) => status !== "RUNNING"));
});

browserTest("a terminal keeps its shell across a reload and a lost connection", async (tab) => {
  async function run(command, output) {
    await tab.see("#terminal[data-state=connected]");
    await tab.page.locator("#terminal textarea").focus();
    await tab.page.keyboard.type(`${command}\n`);
    await tab.see(".xterm-rows", output);
  }
  await server.api("/sandboxes", { name: "scratch", resources });
  await tab.open("/ui/sandboxes");
  await tab.inspect("sandboxes");
  await tab.follow("scratch");
  await tab.follow("Terminal");
  await run("n=7; echo first-$n", "first-7");
  await tab.page.reload();
  await run("echo second-$n", "second-7");
  tab.expectError(/net::ERR_/);
  proxy.cut();
  await tab.see("#terminal[data-state=reconnecting]");
  proxy.restore();
  await run("echo third-$n", "third-7");
  assert.deepEqual((await tab.page.locator(".xterm-rows").innerText()).match(/(first|second|third)-7/g), ["first-7", "second-7", "third-7"]);
  await tab.inspect("terminal");
  await tab.button("Close shell").click();
  await tab.see("#terminal[data-state=closed]");
  await tab.button("New shell").click();
  await run("echo fourth-${n:-unset}", "fourth-unset");
  await tab.page.keyboard.press("Control+m");
  await tab.page.keyboard.press("Space");
  await tab.see(".xterm-accessibility-tree", "fourth-unset");
});
