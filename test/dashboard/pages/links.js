// Every link and filter, and the buttons of limited tokens. These tests run late, to see the other tests' records.

import assert from "node:assert/strict";

import { crawl } from "../support/crawl.js";
import { MARKUP, browserTest, server } from "../support/fixture.js";
import { resources } from "../support/server.js";

const PAGES_MAX = 800;
let populated;

/** Adds active work, because most other tests remove theirs. */
async function populate() {
  const idle = { command: ["sleep", "600"], resources };
  await server.api("/namespaces/linked", {}, "PUT");
  await server.api("/workloads/linked?namespace=linked", { workload: "linked", ...idle }, "PUT");
  await server.api("/schedules/linked?namespace=linked", { job: "linked", schedule: { cron: "@yearly" }, ...idle }, "PUT");
  await server.api("/sandboxes", { name: "linked", namespace: "linked", resources });
  await server.finished(await server.submit("linked", "exit 1", { namespace: "linked" }));
}

/** Logs in with a token, and follows every link. */
async function followLinks(tab, token, filterText) {
  await (populated ??= populate());
  // The crawl reports each failed request with its cause.
  tab.expectError(/Failed to load resource/);
  await tab.open("/ui/search");
  await tab.logIn(token);
  const found = await tab.page.evaluate(crawl, { base: tab.base, pagesMax: PAGES_MAX, filterText });
  assert.ok(found.broken.length === 0, found.broken.join("\n"));
  assert.ok(found.isComplete, `more than ${PAGES_MAX} pages, the last of them ${found.pages.slice(-5)}`);
  return found;
}

async function createToken(name, ...flags) {
  await (populated ??= populate());
  return server.ctl("token", "create", name, ...flags);
}

const matching = (addresses, pattern) => [...new Set(addresses.filter((address) => pattern.test(address)))];

browserTest("every link leads to a page, and every filter accepts any text", async (tab) => {
  const { pages } = await followLinks(tab, server.token, `Web_(${MARKUP}`);
  assert.ok(pages.some((page) => /^\/ui\/jobs\/\w+\/tasks\/0/.test(page)), pages.join("\n"));
}, { loggedIn: false });

browserTest("links lead a viewer to no refusal and no action", async (tab) => {
  const { actions } = await followLinks(tab, await createToken("links-viewer", "--role=viewer", "--namespace=linked"));
  assert.deepEqual(actions, []);
}, { loggedIn: false });

browserTest("links lead a submitter of one namespace to no action on the cluster", async (tab) => {
  const { actions } = await followLinks(tab, await createToken("links-submitter", "--role=submitter", "--namespace=linked"));
  assert.notDeepEqual(matching(actions, /^\/ui\/workloads\/linked\//), []);
  assert.deepEqual(matching(actions, /^\/ui\/(nodes|pools|namespaces|tokens|usage)/), []);
}, { loggedIn: false });

browserTest("links lead a scoped token only to the actions in its scope", async (tab) => {
  const scope = ["--role=submitter", "--namespace=linked", "--resource=schedules", "--resource=sandboxes", "--verb=read", "--verb=change"];
  const { actions } = await followLinks(tab, await createToken("links-scoped", ...scope));
  assert.notDeepEqual(matching(actions, /^\/ui\/schedules\/linked\/pause/), []);
  assert.deepEqual(matching(actions, /^\/ui\/(?!schedules\/|sandboxes\/)|\/(run|delete|fork)\b/), []);
}, { loggedIn: false });
