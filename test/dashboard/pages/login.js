// Logging in and out.

import assert from "node:assert/strict";

import { browserTest, server } from "../support/fixture.js";

browserTest("a login link works once", async (tab) => {
  const link = await server.ctl("open", "--print");
  await tab.page.goto(link);
  await tab.see("h1", "Overview");
  assert.ok((await tab.page.context().cookies()).every(({ value }) => !value.includes(server.token)));
  tab.expectError(/status of 401/);
  await tab.press("Log out", tab.page);
  await tab.page.goto(link);
  await tab.see("[role=alert]");
  await tab.inspect("login");
}, { direct: true, loggedIn: false });

browserTest("a token login returns to the requested page", async (tab) => {
  tab.expectError(/status of 401/);
  await tab.open("/ui/jobs?state=FAILED");
  await tab.logIn("pt_wrong");
  await tab.see("[role=alert]");
  await tab.logIn(server.token);
  assert.equal(tab.page.url(), `${tab.base}/ui/jobs?state=FAILED`);
}, { loggedIn: false });

browserTest("a form survives an ended session, without JavaScript", async (tab) => {
  tab.expectError(/status of 401/);
  await tab.open("/ui/submit");
  await tab.fill("Command", "echo kept");
  await tab.fill("Name", "interrupted");
  await tab.page.context().clearCookies();
  await tab.press("Run");
  await tab.logIn(server.token);
  await tab.see("h1", "interrupted");
}, { javaScriptEnabled: false });
