// The log viewer.

import assert from "node:assert/strict";

import { MARKUP, browserTest, proxy, server } from "../support/fixture.js";
import { until } from "../support/wait.js";

browserTest("logs show colours and progress bars, and markup stays text", async (tab) => {
  const job = await server.submit("colours", String.raw`printf '\033[31mred\033[0m\nstep 1\rstep 2\n${MARKUP}\n'`);
  await tab.open(`/ui${job}/tasks/0`);
  await tab.see(".log-lines", MARKUP);
  await tab.see(".log-lines .ansi-1", "red");
  assert.doesNotMatch(await tab.main.getByRole("log").innerText(), /step 1/);
  assert.match(await tab.download("Download"), /step 1\rstep 2/);
});

browserTest("a log follows only while it is scrolled to the end", async (tab) => {
  const job = await server.submit("counter", "seq 200; for n in $(seq 201 2000); do echo $n; sleep 0.1; done");
  await tab.open(`/ui${job}/tasks/0`);
  const log = tab.main.getByRole("log");
  const isAtEnd = () => log.evaluate((pane) => pane.scrollHeight - pane.scrollTop - pane.clientHeight < 5);
  await tab.see(".log-lines div", /^202\s*$/);
  await until("the log to follow", isAtEnd);
  await log.evaluate((pane) => pane.scrollTo(0, 100));
  const lines = log.locator("div");
  await lines.nth((await lines.count()) + 3).waitFor();
  assert.equal(await log.evaluate((pane) => pane.scrollTop), 100);
  await tab.button("Jump to end").click();
  await until("the log to follow again", isAtEnd);
  await server.api(`${job}/cancel`, {});
});

browserTest("a log resumes after a lost connection with each line once", async (tab) => {
  const job = await server.submit("steady", "for n in $(seq 2000); do echo $n; sleep 0.1; done");
  await tab.open(`/ui${job}/tasks/0`);
  const lines = tab.main.getByRole("log").locator("div");
  await lines.nth(2).waitFor();
  tab.expectError(/net::ERR_/);
  proxy.cut();
  await tab.see(".log-viewer[data-state=reconnecting]");
  const shown = await lines.count();
  proxy.restore();
  await lines.nth(shown + 10).waitFor();
  const numbers = await lines.allTextContents();
  assert.deepEqual(numbers, numbers.map((_, index) => String(index + 1)));
  await server.api(`${job}/cancel`, {});
});

browserTest("a log asks for a login after the session has ended", async (tab) => {
  const job = await server.submit("outlives", "echo started; exec sleep 600");
  await tab.open(`/ui${job}/tasks/0`);
  await tab.see(".log-lines", "started");
  tab.expectError(/status of 401/);
  await tab.page.context().clearCookies();
  await server.submit("wakes-the-page", "true");
  await tab.see(".log-status", "Log in");
  await server.api(`${job}/cancel`, {});
});
