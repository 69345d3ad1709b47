// Secrets, images, backup schedules and deploys that fail.

import assert from "node:assert/strict";

import { browserTest, cleanUp, longBrowserTest, server } from "../support/fixture.js";
import { commit, serveGit } from "../support/git.js";
import { loadBusybox } from "../support/image.js";
import { resources } from "../support/server.js";

/** Succeeds if a job receives this text, in printf's notation, from the secret `pem`. */
async function assertSecret(text) {
  const job = await server.finished(await server.submit("reader", `test "$PEM" = "$(printf '${text}')"`, { secrets: ["pem"] }));
  assert.equal((await server.api(job)).status, "COMPLETED");
}

async function createSecret(tab, value) {
  await tab.open("/ui/secrets/new");
  await tab.fill("Name", "pem");
  await tab.fill("Value", value);
}

browserTest("a secret keeps its line breaks, is replaced only on request, and never returns to a page", async (tab) => {
  await createSecret(tab, "hunter\nkey");
  await tab.press("Create secret");
  await tab.inspect("secrets");
  await createSecret(tab, "hunter2");
  tab.expectError(/status of (412|401)/);
  await tab.press("Create secret");
  await tab.see("[role=alert]", "already exists");
  await tab.inspect("secret-new");
  assert.doesNotMatch(await tab.page.content(), /hunter/);
  await assertSecret("hunter\\nkey");

  await tab.follow("Cancel");
  await tab.follow("Replace", tab.row("pem"));
  await tab.main.getByLabel("Or a file").setInputFiles({ name: "key", mimeType: "text/plain", buffer: Buffer.from("hunter\r\n3") });
  await tab.press("Replace value");
  await assertSecret("hunter\\r\\n3");
  await tab.confirm("Delete", tab.row("pem"));
  assert.equal(await tab.row("pem").count(), 0);

  await createSecret(tab, "hunter4");
  await tab.page.context().clearCookies();
  await tab.press("Create secret");
  await tab.see("[role=alert]", "nothing was changed");
  assert.equal(await tab.page.locator("input[name=form]").count(), 0);
});

longBrowserTest("a refused pull returns to its form, and an image is removed", async (tab) => {
  await loadBusybox(server, "spare");
  await tab.open("/ui/images");
  await tab.inspect("images");
  await tab.follow("Pull an image");
  await tab.fill("Image", "Not An Image");
  tab.expectError(/status of 4\d\d/);
  await tab.press("Pull");
  await tab.see("[role=alert]");
  await tab.inspect("image-pull");
  await tab.follow("Images");
  await tab.navigate(tab.row("spare").getByRole("link"));
  await tab.inspect("image");
  await tab.confirm("Remove");
  assert.equal(await tab.row("spare").count(), 0);
});

longBrowserTest("a failed deploy shows its log and can be edited, and no deploy replaces a workload", async (tab) => {
  const repository = `${server.directory}/git/faulty`;
  commit(repository, { Dockerfile: "FROM host\nRUN echo missing $((6 * 7)); false\n", "prism.yaml": "build: {network: [none]}" });
  await tab.open("/ui/submit");
  await tab.follow("Deploy from Git");
  await tab.fill("Repository URL", `file://${repository}`);
  await tab.fill("Port", "81");
  await tab.press("Deploy");
  await tab.seeState("Failed");
  await tab.see(".log-lines", "missing 42");
  await tab.inspect("deploy-failed");
  await tab.follow("Edit and try again");
  assert.equal(await tab.main.getByLabel("Port").first().inputValue(), "81");

  await server.api("/workloads/faulty", { workload: "faulty", command: ["true"], replicas: 0 }, "PUT");
  tab.expectError(/status of 409/);
  await tab.press("Deploy");
  await tab.see("[role=alert]", "already exists");
  await cleanUp(tab, "/workloads/faulty");
});

longBrowserTest("an app is redeployed at its latest commit, and a missing access token is asked for", async (tab) => {
  await loadBusybox(server, "tools");
  const repository = `${server.directory}/git/memo`;
  const Dockerfile = 'FROM tools\nCOPY version /\nCMD ["/busybox", "sleep", "600"]\n';
  const settings = { resources, port: "none", replicas: 0 };
  commit(repository, { Dockerfile, version: "1" });
  using git = await serveGit(`${server.directory}/git`, "hunter4");
  await server.api("/apps/memo", { git: { url: `${git.url.replace("//", "//git:hunter4@")}/memo` }, settings }, "PUT");
  await server.api("/secrets/app.memo.git.request", undefined, "DELETE");

  const second = commit(repository, { version: "2" });
  await tab.open("/ui/workloads/memo");
  await tab.inspect("app-from-git");
  await tab.confirm("Redeploy");
  await tab.see("[role=alert]", "enter an access token");
  await tab.inspect("redeploy-token");
  await tab.fill("Access token", "hunter4");
  await tab.button("Redeploy").click();
  await tab.see("#summary", second);

  commit(repository, { Dockerfile: "FROM tools\nCOPY absent /\n" });
  await tab.confirm("Redeploy");
  await tab.seeState("Failed");
  await tab.inspect("redeploy-failed");
  await tab.follow("Back to the app");
  await tab.follow("See why");
  await tab.follow("Try again");
  const third = commit(repository, { Dockerfile, version: "3" });
  await tab.button("Redeploy").click();
  await tab.see("#summary", third);
  await cleanUp(tab, "/workloads/memo");
});

longBrowserTest("a volume's backup schedule is set, changed and removed", async (tab) => {
  const repositories = await server.api("/repositories");
  if (repositories.items.length === 0) await server.api("/repositories/main", { location: `${server.directory}/backups`, passphrase: "a long hunter passphrase" }, "PUT");
  await server.api("/volumes/ledger", { size: "8Mi" }, "PUT");
  await tab.open("/ui/volumes");
  await tab.follow("ledger");
  await tab.follow("Schedule backups");
  await tab.fill("When", "0 3 * * *");
  await tab.press("Save schedule");
  await tab.see(".facts", "0 3 * * * (UTC)");
  await tab.open("/ui/volumes/schedules");
  await tab.inspect("backup-schedules");
  await tab.follow("Change", tab.row("ledger"));
  await tab.inspect("backup-schedule");
  await server.api("/volumes/ledger/backup-schedule", { cron: "0 3 * * *", keep: 50 }, "PUT");
  tab.expectError(/status of 409/);
  await tab.press("Save schedule");
  await tab.see("[role=alert]", "nothing was saved");
  await tab.fill("Weekly", "9");
  await tab.press("Save schedule");
  await tab.see(".facts", /0 3 \* \* \*.*50 newest.*9 weekly/s);
  await tab.follow("Change schedule");
  await tab.confirm("Remove schedule");
  await tab.see(".facts", "Not scheduled");
  await tab.open("/ui/volumes/repositories");
  await tab.press("Check");
  await tab.row("main").getByText("Passed").waitFor();
  await cleanUp(tab, "/volumes/ledger");
});
