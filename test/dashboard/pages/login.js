// Logging in and out.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";

import { browserTest, server } from "../support/fixture.js";
import { until } from "../support/wait.js";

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

browserTest("a service on another port gets neither the cookie nor its path", async (tab) => {
  const received = [];
  const service = http.createServer((request, response) => {
    received.push(request.url, request.headers);
    response.writeHead(200, { "content-type": "text/html" }).end('<link rel="icon" href="data:,"><h1>Service</h1>');
  });
  await once(service.listen(0, "127.0.0.1"), "listening");
  const origin = `http://127.0.0.1:${service.address().port}`;
  tab.otherOrigins.push(origin);
  try {
    await tab.open("/ui/jobs");
    await tab.page.locator(".brand").evaluate((link, href) => (link.href = href), `${origin}/ui/jobs`);
    await tab.navigate(tab.page.locator(".brand"));
    for (const path of ["/", "/ui/", "/ui/s/", "/ui/login"]) await tab.page.goto(origin + path);
    assert.doesNotMatch(JSON.stringify(received), /prism-session|[0-9a-f]{32}/);
  } finally {
    service.close().closeAllConnections();
  }
}, { direct: true });

browserTest("addresses and links are plain, and survive a reload and going back", async (tab) => {
  await tab.open("/ui/jobs");
  await tab.follow("Nodes", tab.page);
  await tab.page.reload();
  await tab.see("h1", "Nodes");
  assert.equal(tab.page.url(), `${tab.base}/ui/nodes`);
  assert.doesNotMatch(await tab.page.content(), /\/ui\/s\//);
  await tab.page.goBack();
  await tab.see("h1", "Jobs");
});

browserTest("a new login ends the browser's previous session", async (tab) => {
  const previous = tab.loginTarget;
  await tab.open("/ui/jobs");
  const link = await server.ctl("open", "--print");
  await tab.page.goto(link);
  await until("the session to end", async () => (await tab.page.request.get(previous, { maxRedirects: 0 })).status() === 303);
}, { direct: true });

browserTest("another account's session replaces the current one only with consent", async (tab) => {
  await tab.open("/ui/jobs");
  const token = await server.ctl("token", "create", "stranger", "--role", "viewer");
  const login = await tab.page.request.post(`${tab.base}/ui/login`, { form: { token, next: "/ui/nodes" }, maxRedirects: 0 });
  // Playwright dismisses the question.
  await tab.page.goto(tab.base + login.headers().location, { waitUntil: "commit" });
  await tab.see("h1", "Overview");
  assert.doesNotMatch(await tab.page.locator(".account").innerText(), /stranger/);
}, { direct: true });
