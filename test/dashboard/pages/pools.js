// Pools and other clusters.

import { MARKUP, browserTest, server } from "../support/fixture.js";
import { Server } from "../support/server.js";

/** A provider whose only machine stays pending. */
const PROVIDER = `
  const fs = require("node:fs");
  const { action, machine } = JSON.parse(fs.readFileSync(0));
  const { RECORD, REASON } = process.env;
  if (action === "create") fs.writeFileSync(RECORD, machine);
  if (action === "remove") fs.rmSync(RECORD, { force: true });
  const names = fs.existsSync(RECORD) ? [fs.readFileSync(RECORD, "utf8")] : [];
  console.log(JSON.stringify({ id: "vm-1", machines: names.map((name) => ({ name, id: "vm-1", state: "pending", reason: REASON })) }));
`.replaceAll("\n", "");

browserTest("a pool shows the machine that a job waits for, and can be paused", async (tab) => {
  const command = { run: [process.execPath, "-e", PROVIDER], env: { RECORD: `${server.directory}/machine`, REASON: MARKUP } };
  const machine = { cpu: 1000, memory: "8Gi" };
  await server.api("/pools/burst", { pool: "burst", provider: "command", command, machine, max: 1, listing_delay: "1s" }, "PUT");
  const job = await server.submit("wide", "true", { pools: ["burst"], resources: { cpu: 1000 } });
  await tab.open(`/ui${job}`);
  await tab.see(".explain", "Pool burst");
  await tab.follow("Pools", tab.page);
  await tab.inspect("pools");
  await tab.follow("burst");
  await tab.see("table[aria-label=Machines]", "vm-1");
  await tab.press("Pause");
  await tab.seeState("Paused");
  await tab.inspect("pool");
  await tab.press("Resume");
  await tab.seeState("Active");
  await tab.follow("Pools", tab.page);
  await server.api(`${job}/cancel`, {});
  await server.ctl("pool", "rm", "burst");
});

browserTest("a silent cluster leaves the total, and its job becomes unknown", async (tab) => {
  const other = new Server();
  await other.start();
  let job;
  try {
    await server.api("/clusters/site-b", { url: other.url, token: other.token }, "PUT");
    job = await server.submit("away", "sleep 600", { cluster: "site-b" });
    await tab.open("/ui/clusters");
    await tab.row("site-b").getByText("Reachable", { exact: true }).waitFor();
    await server.waitFor(job, ({ status }) => status === "RUNNING");
  } finally {
    await other.stop();
  }
  await server.waitFor(job, ({ remote }) => remote.unknown_since);
  await tab.open(`/ui${job}`);
  await tab.see(".facts", "Status unknown since");
  await tab.inspect("remote-job");
  await server.waitFor("/clusters", ({ missing }) => missing.length === 1);
  await tab.follow("site-b");
  await tab.see(".notice", "site-b");
  await tab.inspect("clusters");
  await server.ctl("cluster", "rm", "--force", "site-b");
});
