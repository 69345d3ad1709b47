// Workloads and their instances.

import assert from "node:assert/strict";

import { browserTest, cleanUp, MARKUP, server } from "../support/fixture.js";
import { loadBusybox } from "../support/image.js";
import { resources } from "../support/server.js";

const WEB = "/workloads/web";
const spec = (version) => ({ workload: "web", command: ["sh", "-c", `echo ${version}; exec sleep 600`], resources, update: { min_healthy: "0s" } });
const rolledOut = (revision) => server.waitFor(WEB, (web) => web.revision === revision && web.rollout.phase === "COMPLETE");

browserTest("a workload is rolled back, scaled, restarted, stopped and deleted", async (tab) => {
  await tab.open("/ui/submit");
  await tab.fill("Spec", JSON.stringify(spec("first")));
  await tab.press("Submit");
  await rolledOut(1);
  await server.api(WEB, spec("second"), "PUT");
  await rolledOut(2);
  await tab.follow("Workloads");
  await tab.inspect("workloads");
  await tab.follow("web");
  await tab.confirm("Roll back", tab.main.locator("#summary"));
  await rolledOut(1);
  await tab.fill("Replicas", "2");
  await tab.press("Scale");
  await server.waitFor(WEB, (web) => web.ready === 2);
  await tab.inspect("workload");

  await tab.follow("Logs", tab.row("Running"));
  await tab.see(".log-lines", "first");
  await tab.follow("web");
  await tab.follow("Terminal", tab.row("Running"));
  await tab.see("#terminal[data-state=connected]");
  await tab.follow("web");

  await tab.confirm("Restart");
  await rolledOut(3);
  await tab.confirm("Stop");
  await server.waitFor(WEB, (web) => web.ready === 0);
  await tab.press("Start");
  await server.waitFor(WEB, (web) => web.ready === 2);
  await tab.confirm("Delete");
  await server.waitFor("/workloads", ({ items }) => items.every(({ name }) => name !== "web"));
});

const BLOG = "/workloads/blog";
const settled = async () => (await server.api(`${BLOG}?wait=20s`)).spec;
const SERVE = `echo "mode $MODE"; test "$MODE" != broken && exec /busybox httpd -f -p $PORT`;

const inspected = new Set();

/** Opens a form of the app's page, fills it in, and goes to the plan. */
async function review(tab, section, fields) {
  await tab.follow(`Edit ${section}`);
  for (const [label, value] of Object.entries(fields)) await tab.fill(label, value);
  if (!inspected.has(section)) await tab.inspect(`edit-${section.replace(" ", "-")}`);
  inspected.add(section);
  await tab.press("Review");
}

browserTest("an app's settings are edited, and a broken edit is explained", async (tab) => {
  await loadBusybox(server, "tools");
  const settings = { command: ["/busybox", "sh", "-c", SERVE], env: { MODE: "first", NOTE: MARKUP }, resources, grace: "0s" };
  await server.api("/apps/blog", { release: { image: "tools", commit: "0123456789abcdef" }, origin: "test", settings }, "PUT");
  await settled();
  await tab.open(`/ui${BLOG}`);
  await tab.see("#summary", "0123456789ab");
  await tab.see("#summary a", "http://127.0.0.1:");

  await review(tab, "secrets", { Variable: "API_KEY" });
  await tab.fill("Value", "hunter2");
  await tab.inspect("plan-secret");
  await tab.press("Apply");
  assert.deepEqual((await settled()).secrets, [{ name: "blog-api-key", env: "API_KEY" }]);
  for (const [section, fields] of [["host names", { "Host name": "blog.example" }], ["size", { Memory: "96Mi" }], ["volumes", { "Mount path": "/data" }]]) {
    await review(tab, section, fields);
    await tab.press("Apply");
    await settled();
  }
  await tab.see("#summary a", "https://blog.example");
  await tab.see("#size-section", "96 MiB");
  await tab.see("#volumes-section a");

  await tab.follow("Edit secrets");
  await tab.main.getByLabel("API_KEY").selectOption("Replace the value");
  await tab.inspect("replace-secret");
  await tab.press("Review");
  await tab.see(".plan", "new value");
  await tab.fill("Value", "hunter22");
  await tab.press("Apply");
  await settled();
  assert.deepEqual((await server.api(BLOG)).stale_secrets, []);

  await review(tab, "variables", { MODE: "broken" });
  await tab.press("Apply");
  await tab.see("#failure pre", "mode broken");
  await tab.see("#failure", "has rolled back");
  await tab.inspect("app-failed");
  assert.doesNotMatch((await tab.page.content()) + server.log + JSON.stringify(await server.api("/events?kind=audit&limit=1000")), /hunter2/);
  await tab.press("Keep the running values");
  assert.equal((await server.api("/apps/blog")).settings.env.MODE, "first");
  await cleanUp(tab, `${BLOG}?volumes=true`);
});

browserTest("without JavaScript, an edit keeps other values and yields to a newer change", async (tab) => {
  const env = { KEPT: "\nfirst\r\nsecond\n", MINE: "old", THEIRS: "old" };
  const apply = (changes) => server.api("/workloads/notes", { ...spec("notes"), workload: "notes", env: { ...env, ...changes } }, "PUT");
  await apply({});
  await tab.open("/ui/workloads/notes/edit/variables");
  await tab.fill("MINE", "two\nlines");
  await tab.press("Review");
  await apply({ THEIRS: "new" });
  tab.expectError(/status of 409/);
  await tab.press("Apply");
  await tab.see("[role=alert]", "was changed after you opened this form");
  await tab.press("Review");
  await tab.press("Apply");
  assert.deepEqual((await server.api("/workloads/notes")).spec.env, { ...env, MINE: "two\nlines", THEIRS: "new" });
  await cleanUp(tab, "/workloads/notes");
}, { javaScriptEnabled: false });

browserTest("an edit that abandons a volume's data needs consent", async (tab) => {
  const volumes = [{ name: "ledger-old", at: "/data", size: "1Mi", keep: true }];
  await server.api("/workloads/ledger", { ...spec("ledger"), workload: "ledger", volumes }, "PUT");
  await server.api("/workloads/ledger?wait=20s");
  await tab.open("/ui/workloads/ledger/edit/volumes");
  await tab.main.getByLabel("Unmount /data").check();
  await tab.fill("Mount path", "/data");
  await tab.press("Review");
  await tab.see(".notice.bad", "ledger-old");
  await tab.screenshot("plan-loss");
  await tab.main.getByLabel("Accept the data loss").check();
  await tab.press("Apply");
  await tab.see("#volumes-section", "ledger-data");
  await cleanUp(tab, "/workloads/ledger?volumes=true");
});
