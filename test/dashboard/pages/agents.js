// Agents, their steps and their approvals.

import assert from "node:assert/strict";

import { MARKUP, browserTest, server } from "../support/fixture.js";
import { resources } from "../support/server.js";

/** Starts an agent whose program is the test, and returns a function that makes its calls. */
async function startExternal(name, fields = {}) {
  await server.api(`/agents/${name}`, { agent: name, external: true, ...fields }, "PUT");
  const { token } = await server.api(`/agents/${name}/tokens`, { kind: "program" });
  const post = async (path, body) => {
    const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
    const response = await fetch(`${server.url}/api/v1/agents/${name}/${path}`, { method: "POST", headers, body: JSON.stringify(body) });
    const reply = await response.json();
    assert.ok(response.ok, reply.message);
    return reply;
  };
  const { fence } = await post("start", {});
  return (call, body) => post(`${call}?fence=${fence}`, body);
}

const quote = (text) => `'${text.replaceAll("'", "'\\''")}'`;
const shellStep = (step) => `curl -sS --unix-socket "$PRISM_AGENT_SOCKET" localhost/v1/step -d ${quote(JSON.stringify(step))}`;

browserTest("a sub-agent's request is approved on its parent's page", async (tab) => {
  const ask = shellStep({ name: "confirm", approval: { prompt: `Pay ${MARKUP}?`, details: { amount: 120, to: MARKUP } } });
  const steps = [
    { name: "quote", command: { argv: ["echo", "120"] } },
    { name: "delegate", spawn: { name: "payer", command: ["sh", "-c", ask] } },
    { name: "collect", join: { agent: "buyer/payer" } },
  ];
  await tab.open("/ui/agents");
  await server.api("/agents/buyer", { agent: "buyer", command: ["sh", "-c", steps.map(shellStep).join("\n")], resources }, "PUT");
  await tab.see(".approval h3", MARKUP);
  await tab.inspect("agents");
  await tab.follow("buyer");
  await tab.fill("Comment", "within budget");
  await tab.see("#timeline", "collect");
  await tab.inspect("agent");
  await tab.press("Approve");
  await tab.seeState("Completed");

  await tab.open("/ui/agents?search=pay");
  assert.equal(await tab.main.locator("tbody tr").count(), 1);
  await tab.follow("buyer/payer");
  await tab.follow("Logs");
  await tab.see(".log-lines", /"approved".*within budget/);
  await tab.follow("buyer/payer");
  await tab.follow("buyer");
  await tab.follow("Events");
  await tab.navigate(tab.row("agent.completed").getByRole("link"));
  await tab.confirm("Remove");
  await tab.row("buyer").first().waitFor({ state: "hidden" });
});

browserTest("the overview leads to a parked agent's input and interrupted text", async (tab) => {
  const stream = shellStep({ step: "draft", attempt: 1, offset: 0, text: MARKUP }).replace("v1/step", "v1/stream");
  const script = [shellStep({ name: "draft", preview: MARKUP }), stream, "exit 1"].join("\n");
  await server.api("/agents/author", { agent: "author", command: ["sh", "-c", script], resources }, "PUT");
  await tab.open("/");
  await tab.see("#attention", MARKUP);
  await tab.inspect("overview-agents");
  await tab.follow("author");
  await tab.see("#timeline", MARKUP);
  await tab.follow("draft");
  await tab.see("#input", MARKUP);
  await tab.follow("Show");
  await tab.see("#stream-state", "was interrupted");
  await tab.see("#stream", MARKUP);
  await tab.inspect("agent-stream");
  await server.api("/agents/author/cancel", {});
});

browserTest("a click or comment does not reach an agent's next request", async (tab) => {
  const call = await startExternal("asker");
  for (const name of ["first", "second"]) await call("step", { name, approval: { prompt: name }, wait: false });
  const [{ id }] = (await server.api("/approvals?agent=asker")).items;
  await tab.open("/ui/agents/asker");
  await tab.fill("Comment", "only this one");
  const blocked = tab.page.waitForFunction(() => getComputedStyle(document.querySelector(".approval button")).pointerEvents === "none");
  await Promise.all([blocked, server.api(`/agents/asker/approvals/${id}`, { approve: true })]);
  assert.equal(await tab.main.getByLabel("Comment").inputValue(), "");
  await tab.press("Deny");
});

browserTest("a parked agent is resumed with a result, paused and cancelled", async (tab) => {
  const call = await startExternal("cashier");
  await call("step", { name: MARKUP });
  // A new run replaces the one that has the step open.
  await server.api("/agents/cashier/start", {});
  await tab.open("/ui/agents/cashier");
  await tab.seeState("Parked");
  await tab.see("#timeline .badge", "Unknown");
  await tab.follow("Resume…");
  await tab.main.getByLabel("Record a result").check();
  await tab.fill("Result as JSON", "paid");
  tab.expectError(/status of 400/);
  await tab.press("Resume");
  await tab.see("[role=alert]", "result");
  await tab.inspect("agent-resume");
  await tab.fill("Result as JSON", '{"receipt": 123456789012345678901}');
  await tab.press("Resume");
  await tab.follow(MARKUP);
  await tab.see("#result", '"receipt": 123456789012345678901');
  await tab.inspect("agent-step");

  await tab.follow("cashier");
  await tab.press("Pause");
  await tab.seeState("Paused");
  await tab.press("Resume");
  await tab.confirm("Cancel");
  await tab.seeState("Cancell(ing|ed)");
});

browserTest("an agent's steps are paged, its request is denied and its budget is raised", async (tab) => {
  const call = await startExternal("reader", { budget: { tokens: 1000, cost: 2 } });
  for (let page = 0; page < 50; page++) await call("step", { name: `read-${page}`, get: { key: "page" } });
  await call("step", { name: "publish", approval: { prompt: "Publish the summary?", timeout: "1h" }, wait: false });
  await call("step", { name: "translate" });
  await call("finish", { name: "translate", error: { message: MARKUP, retry: false } });
  await call("step", { name: "summarize" });
  await tab.open("/ui/agents/reader");
  await tab.follow("Next page");
  assert.equal(await tab.main.locator("#timeline .bar").count(), 3);
  await tab.see("#timeline .bad", MARKUP);

  await tab.fill("Comment", "too\nlong");
  const result = "é".repeat(30_000);
  await call("finish", { name: "summarize", result, usage: { tokens: 1200, cost: 0.35 } });
  await tab.seeState("Paused");
  await tab.inspect("agent-budget");
  await tab.press("Deny");
  const [{ result: answer }] = (await server.api("/agents/reader/steps?step=publish")).items;
  assert.deepEqual([answer.outcome, answer.comment], ["denied", "too\nlong"]);

  await tab.open("/ui/agents/reader?cursor=invalid");
  await tab.see(".notice", "Cannot show the steps");
  await tab.follow("Resume…");
  await tab.fill("Reported tokens", "5000");
  await tab.press("Resume");
  await tab.see("#budget", "1,200 of 5,000");
  await tab.follow("Newest first");
  await tab.follow("Show result");
  assert.equal(JSON.parse(await tab.download("Download")), result);
});
