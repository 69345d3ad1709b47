// Tokens, namespaces, events and audit.

import assert from "node:assert/strict";

import { MARKUP, browserTest, server } from "../support/fixture.js";

browserTest("a token is created, limited to its role, audited and revoked", async (tab) => {
  await tab.open("/ui/tokens");
  await tab.follow("New token");
  await tab.fill("Name", MARKUP);
  await tab.main.getByLabel("Role").selectOption("viewer");
  await tab.inspect("token-form");
  await tab.press("Create token");
  const token = await tab.page.locator("#token-secret").innerText();

  tab.expectError(/status of 401/);
  await tab.press("Log out", tab.page);
  await tab.open("/ui/nodes/node-1");
  await tab.logIn(token);
  await tab.see("h1", "node-1");
  assert.equal(await tab.button("Drain").count(), 0);
  await tab.press("Log out", tab.page);

  await tab.open("/ui/tokens");
  await tab.logIn(server.token);
  await tab.inspect("tokens");
  await tab.confirm("Revoke", tab.row(MARKUP));
  assert.ok((await server.api("/tokens")).items.every(({ name }) => name !== MARKUP));
  await tab.open("/ui/audit");
  await tab.see("tbody", "revoke");
  await tab.inspect("audit");
  await tab.follow("Verify");
  await tab.seeState("Intact");
});

browserTest("a namespace is created, selected and deleted", async (tab) => {
  await tab.open("/ui/namespaces");
  await tab.follow("New namespace");
  await tab.fill("Name", "research");
  await tab.inspect("namespace-form");
  await tab.press("Save");
  await tab.inspect("namespaces");
  await server.finished(await server.submit("private", "true", { namespace: "research" }));

  const navigation = tab.page.getByRole("banner");
  await navigation.getByTitle("Switch namespace").click();
  await tab.follow("research", navigation);
  await tab.follow("Jobs", navigation);
  await tab.see("tbody", "private");
  assert.equal(await tab.main.locator("tbody tr").count(), 1);
  await tab.follow("Events", navigation);
  await tab.see("tbody", "private");
  await tab.inspect("events");
  await tab.open("/ui/namespaces");
  await tab.confirm("Delete", tab.row("research"));
  assert.equal(await tab.row("research").count(), 0);
});

browserTest("a quota is edited, and a bad value keeps the form", async (tab) => {
  await server.api("/namespaces/limited", { memory: "1Gi" }, "PUT");
  await tab.open("/ui/namespaces");
  await tab.follow("Edit quota", tab.row("limited"));
  await tab.fill("Concurrent tasks", "7");
  await tab.fill("CPUs", MARKUP);
  tab.expectError(/status of 4(00|22)/);
  await tab.press("Save");
  await tab.see("[role=alert]", "cpu");
  assert.equal(await tab.main.getByLabel("CPUs").inputValue(), MARKUP);
  await tab.fill("CPUs", "3");
  await tab.press("Save");
  assert.deepEqual(await tab.row("limited").locator(".note").allTextContents(), ["of 3", "of 1 GiB", "of 7"]);
});

browserTest("usage is listed, and an allowance is set", async (tab) => {
  await server.finished(await server.submit("metered", "true"));
  await tab.open("/ui/usage");
  await tab.see("tbody", "default");
  await tab.inspect("usage");
  await tab.follow("Allowances");
  await tab.follow("Set allowance");
  await tab.fill("Holder", "namespace:default");
  await tab.fill("CPU hours", "500");
  await tab.inspect("allowance-form");
  await tab.press("Save");
  await tab.see("tbody", "of 500");
});
