// Submitting commands and spec files.

import assert from "node:assert/strict";

import { MARKUP, browserTest } from "../support/fixture.js";
import { until } from "../support/wait.js";

browserTest("the form runs a command and shows its result", async (tab) => {
  await tab.open("/ui/submit");
  await tab.fill("Command", `echo '{"answer": 42}'`);
  await tab.fill("Name", "answer");
  await tab.fill("Tasks", "2");
  await tab.press("Run");
  await tab.seeState("Completed");
  assert.match(await tab.download("Export results"), /"answer": ?42/);
  await tab.follow("Task 1", tab.main.getByRole("table"));
  await tab.see("#task-result", "42");
});

browserTest("a spec error is shown at its line, and a dropped file replaces the text", async (tab) => {
  tab.expectError(/status of 422/);
  const spec = `job: pasted\ncommand: [echo, hello]\nretries: "${MARKUP}"\n`;
  const editor = tab.main.getByLabel("Spec", { exact: true });
  await tab.open("/ui/submit");
  await editor.fill(spec);
  await tab.press("Submit");
  await tab.see("[role=alert]", "Line 3");
  await tab.see(".spec-error-line", MARKUP);
  assert.equal(await editor.inputValue(), spec);
  await tab.inspect("submit");

  const dataTransfer = await tab.page.evaluateHandle(() => {
    const transfer = new DataTransfer();
    transfer.items.add(new File(["\ufeffjob: dropped\r\ncommand: [echo, hello]\r\n"], "job.yaml"));
    return transfer;
  });
  await editor.dispatchEvent("drop", { dataTransfer });
  await until("the dropped text", async () => (await editor.inputValue()).includes("dropped"));
  await tab.press("Submit");
  await tab.see("h1", "dropped");
});

browserTest("a chosen spec file runs its attached script", async (tab) => {
  const file = (name, text) => ({ name, mimeType: "text/plain", buffer: Buffer.from(text) });
  await tab.open("/ui/submit");
  await tab.main.getByLabel("Load a file").setInputFiles(file("job.yaml", "job: attached\ncommand: [sh, greet.sh]\nfiles: [greet.sh]\n"));
  await tab.main.getByLabel("Attachments").setInputFiles(file("greet.sh", "echo hello; echo careful >&2\n"));
  await tab.press("Submit");
  await tab.see(".log-lines", "hello");
  await tab.follow("stderr");
  await tab.see(".log-lines", "careful");
});
