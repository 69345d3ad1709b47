// Pages with a stream, when the token of their login is revoked.

import assert from "node:assert/strict";

import { browserTest, cleanUp, server } from "../support/fixture.js";
import { resources } from "../support/server.js";

/** Opens a page with a new token, revokes it once `ready` shows, and returns the statuses that followed. */
async function revokeOn(tab, route, ready) {
  const token = await server.api("/tokens", { name: "short-lived", role: "submitter" });
  tab.expectError(/status of 401|ERR_INCOMPLETE_CHUNKED_ENCODING/);
  await tab.open(route);
  await tab.logIn(token.token);
  await tab.see(ready);
  const statuses = await tab.page.evaluateHandle(() => {
    const texts = [];
    const record = () => texts.push(...Array.from(document.querySelectorAll("[role=status]"), (it) => it.textContent));
    new MutationObserver(record).observe(document.body, { childList: true, subtree: true });
    return texts;
  });
  await server.api(`/tokens/${token.id}`, undefined, "DELETE");
  await tab.see("#outdated", "session has ended");
  return () => statuses.evaluate((texts) => texts.join());
}

browserTest("a revoked login stops a log without looking like an outage", async (tab) => {
  const spec = { workload: "ticker", command: ["sh", "-c", "while sleep 0.2; do echo tick; done"], resources };
  await server.api("/workloads/ticker", spec, "PUT");
  const statuses = await revokeOn(tab, "/ui/workloads/ticker/logs", ".log-lines div");
  await tab.see(".log-status", "Log in");
  assert.doesNotMatch(await statuses(), /Reconnecting|Waiting|Finished/);
  await tab.inspect("logged-out-log");
  await cleanUp(tab, "/workloads/ticker");
}, { loggedIn: false });

browserTest("a revoked login stops a terminal, which continues after a login in another tab", async (tab) => {
  const { id } = await server.api("/sandboxes", { resources });
  const statuses = await revokeOn(tab, `/ui/sandboxes/${id}/terminal`, "#terminal[data-state=connected]");
  await tab.see("#terminal[data-state=logged-out]");
  assert.doesNotMatch(await statuses(), /Connection lost/);
  await tab.inspect("logged-out-terminal");

  const other = await tab.page.context().newPage();
  await other.goto(`${tab.base}/ui/login?ended=session`);
  await other.getByLabel("Token").fill(server.token);
  await other.getByRole("button", { name: "Log in" }).click();
  await tab.see("#terminal[data-state=connected]");
  assert.ok(await tab.page.locator("#outdated").isHidden());
  await cleanUp(tab, `/sandboxes/${id}`);
}, { loggedIn: false });
