// Live updates.

import assert from "node:assert/strict";

import { browserTest, proxy, server } from "../support/fixture.js";

browserTest("a page reports a lost connection, then catches up and keeps typed text", async (tab) => {
  await tab.open("/ui/jobs");
  await tab.see("#connection[data-state=live]");
  await tab.fill("Name or ID", "half-typed");
  tab.expectError(/net::ERR_/);
  proxy.cut();
  await tab.see("[role=status]", "Connection lost");
  await server.submit("unseen", "true");
  proxy.restore();
  await tab.see("tbody", "unseen");
  assert.equal(await tab.page.locator(":focus").inputValue(), "half-typed");
});

browserTest("a hidden tab closes its stream, then catches up and keeps open details", async (tab) => {
  // Headless tabs are always visible.
  const setHidden = (hidden) => tab.page.evaluate((value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  }, hidden);
  const job = await server.submit("background", "exec sleep 600");
  await tab.open(`/ui${job}`);
  await tab.see("#connection[data-state=live]");
  await tab.page.locator("#job-spec summary").click();
  await Promise.all([tab.page.waitForEvent("requestfailed", (request) => request.url().includes("/ui/live")), setHidden(true)]);
  await server.api(`${job}/cancel`, {});
  await setHidden(false);
  await tab.seeState("Cancelled");
  await tab.see("#job-spec[open]");
});

browserTest("a confirmation stays open across an update, and can be declined", async (tab) => {
  const job = await server.submit("spared", "exec sleep 600");
  await tab.open(`/ui${job}`);
  await tab.button("Cancel").click();
  await server.api(`${job}/pause`, {});
  await tab.seeState("Paused");
  await tab.button("Go back").click();
  await tab.main.getByRole("alertdialog").waitFor({ state: "hidden" });
  assert.equal((await server.api(job)).counts.cancelled, 0);
  await server.api(`${job}/cancel`, {});
});

browserTest("a page reports an ended session and offers to log in", async (tab) => {
  await tab.open("/ui/jobs?search=later");
  await tab.see("#connection[data-state=live]");
  tab.expectError(/status of 401/);
  await tab.page.context().clearCookies();
  await server.submit("later", "true");
  await tab.see("[role=status]", "session has ended");
  await tab.follow("Log in");
  await tab.logIn(server.token);
  await tab.see("tbody", "later");
});
