// Shares a server and a browser, and gives each test a tab with its own session.

import assert from "node:assert/strict";
import fs from "node:fs";
import path from "node:path";
import { after, before, test } from "node:test";

import { ReverseProxy } from "./proxy.js";
import { Server } from "./server.js";
import { DESKTOP, Tab } from "./tab.js";
import { requireTool } from "./tools.js";
import { LIMIT_MS } from "./wait.js";

/** If this were rendered as HTML, the content security policy would log an error. */
export const MARKUP = "<img src=x onerror=alert(1)>";

export const server = new Server();
export const proxy = new ReverseProxy();
let browser;

before(async () => {
  await server.start();
  await proxy.start(server.url);
  const candidates = process.env.PATH.split(":").map((directory) => path.join(directory, "chromium"));
  browser = await requireTool("playwright-core").chromium.launch({
    executablePath: candidates.find((file) => fs.existsSync(file)),
    args: ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
  });
});

after(async () => {
  await browser?.close();
  if (proxy.url) proxy.stop();
  await server.stop();
});

/** Deletes a test's resource. The page closes first, because a live update of it would fail. */
export async function cleanUp(tab, route) {
  await tab.page.close();
  await server.api(route, undefined, "DELETE");
}

/** Declares a test. It goes through the proxy unless `direct` is set, so a URL without the base path fails it. */
export function browserTest(name, body, { direct = false, loggedIn = true, ...contextOptions } = {}) {
  test(name, async (t) => {
    const context = await browser.newContext({ viewport: DESKTOP, timezoneId: "UTC", reducedMotion: "reduce", ...contextOptions });
    context.setDefaultTimeout(LIMIT_MS);
    const tab = new Tab(await context.newPage(), direct ? server.url : proxy.url);
    try {
      if (loggedIn) {
        const headers = { origin: new URL(tab.base).origin };
        const reply = await context.request.post(`${tab.base}/ui/login`, { form: { token: server.token }, headers, maxRedirects: 0, maxRetries: 1 });
        assert.equal(reply.status(), 303, await reply.text());
        tab.loginTarget = new URL(reply.headers().location, tab.base).href;
      }
      await body(tab);
    } catch (error) {
      const text = await tab.page.locator("body").innerText().catch(String);
      t.diagnostic([tab.page.url(), text.replace(/\s+/g, " ").slice(0, 1500), ...tab.problems].join("\n"));
      await tab.screenshot(`failed-${name.replace(/\W+/g, "-")}`).catch((cause) => t.diagnostic(String(cause)));
      throw error;
    } finally {
      proxy.restore();
      await context.close();
    }
    assert.ok(tab.problems.length === 0, tab.problems.join("\n"));
  });
}

/** Declares a slow test, which the default tier leaves out. */
export function longBrowserTest(name, body) {
  if (process.env.PRISM_TEST_LONG !== "0") browserTest(name, body);
}
