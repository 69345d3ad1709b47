// Uses examples/agents/chat in Chromium. `test/e2e/tests/agents/shell/chat.sh` starts the cluster and runs this file.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs from "node:fs";

import { requireTool } from "./support/tools.js";
import { LIMIT_MS, until } from "./support/wait.js";

const MARKUP = "<img src=x onerror=alert(1)>";

const shell = (script) => execFileSync("bash", ["-ec", script], { encoding: "utf8", timeout: LIMIT_MS }).trim();
const orders = () => fs.readFileSync("orders", "utf8").match(/".*"/g);

const browser = await requireTool("playwright-core").chromium.launch({
  executablePath: shell("command -v chromium"),
  args: ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
});
const page = await browser.newPage();
page.setDefaultTimeout(LIMIT_MS);
const errors = [];
page.on("pageerror", (error) => errors.push(error.stack));

const lines = () => page.locator("#messages p").allTextContents();
const lastLine = (pattern) => until(`the line ${pattern}`, async () => pattern.test((await lines()).at(-1) ?? ""));
const press = (name) => page.getByRole("button", { name }).click();

async function say(text) {
  await page.getByLabel("Message").fill(text);
  await press("Send");
}

try {
  await page.goto("http://127.0.0.1:8398");
  await page.getByRole("status").getByText(/RUNNING|WAITING/).waitFor();

  await say("count");
  await lastLine(/^1 2 3/);
  await page.reload();
  await lastLine(/^1 2 3 4 5/);
  await press("Stop");
  await lastLine(/^Stopped/);

  // The worker dies after the tool call, during the reply. A long item makes that reply slow.
  const item = `${MARKUP}${" tea".repeat(40)}`;
  await say(`order ${item}`);
  await press("Approve");
  await lastLine(/^My prompt/);
  shell('kill -9 "$WORKER_PID"; prismd end --data-dir=w1/data; prismctl node uncordon w2');
  assert.doesNotMatch((await lines()).at(-1), /tea\.$/, "the reply ended before the kill");
  await lastLine(/^My prompt.*tea\.$/);

  // A new version arrives in the middle of a turn, and waits for its end.
  await say("order milk");
  await page.getByText("Order milk?").waitFor();
  shell("sed -i 's/Be brief/Be kind/' chat.yaml; prismctl agent deploy chat.yaml");
  await press("Approve");
  await lastLine(/^My prompt.*milk\.$/);
  await until("the upgrade", () => shell("prismctl agent ls -o json").match(/"version": ?2/));
  await say("hello");
  await lastLine(/was: hello$/);

  const reply = (style, last) => `My prompt is: You are a shop assistant. Be ${style}. The last message was: ${last}`;
  const purchase = (name) => [`order ${name}`, `Ordered ${name}.`, reply("brief", `Ordered ${name}.`)];
  const expected = ["count", "Stopped.", ...purchase(item), ...purchase("milk"), "hello", reply("kind", "hello")];
  assert.deepEqual(await lines(), expected);
  await page.reload();
  await until("the history", async () => (await lines()).length >= expected.length);
  await lastLine(/was: hello$/);
  assert.deepEqual(await lines(), expected);
  assert.deepEqual(orders(), [`"${item}"`, '"milk"']);
  assert.equal(await page.locator("img").count(), 0);
  assert.deepEqual(errors, []);
} catch (error) {
  console.error(await page.locator("main").innerText(), errors);
  throw error;
} finally {
  await browser.close();
}
