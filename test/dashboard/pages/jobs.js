// The job list, and actions on jobs, tasks and schedules.

import assert from "node:assert/strict";

import { MARKUP, browserTest, server } from "../support/fixture.js";

browserTest("a job is paused, resumed, cancelled, retried and deleted", async (tab) => {
  const job = await server.submit("sleeper", "exec sleep 600", { array: 2 });
  await tab.open(`/ui${job}/tasks/1`);
  await tab.confirm("Cancel");
  await tab.press("Retry");
  await server.waitFor(job, ({ counts }) => counts.running === 2);
  await tab.open(`/ui${job}`);
  await tab.press("Pause");
  assert.equal((await server.api(job)).paused, true);
  await tab.press("Resume");
  await tab.confirm("Cancel");
  await tab.press("Retry failed");
  await server.waitFor(job, ({ counts }) => counts.running === 2);
  await tab.confirm("Cancel");
  await tab.confirm("Delete");
  tab.expectError(/status of 404/);
  await tab.open(`/ui${job}`);
  await tab.see("[role=alert]", "was removed");
});

browserTest("filters, sorting and paging are kept in the URL", async (tab) => {
  const names = Array.from({ length: 52 }, (_, index) => `batch-${index + 10}`);
  await Promise.all(names.map((name) => server.submit(name, "true")));
  await tab.open("/ui/jobs");
  await tab.inspect("jobs");
  await tab.fill("Name or ID", "batch-");
  await tab.press("Filter");
  await tab.follow(/^Name/, tab.main.getByRole("columnheader"));
  await tab.follow("Next page");
  await tab.page.reload();
  assert.deepEqual(await tab.main.getByRole("link", { name: "batch-" }).allTextContents(), names.slice(50));
  await tab.follow("First page");
  assert.deepEqual(await tab.main.getByRole("link", { name: "batch-" }).allTextContents(), names.slice(0, 50));
});

browserTest("an output file downloads instead of rendering", async (tab) => {
  const job = await server.finished(await server.submit("report", `echo '${MARKUP}' > page.html`, { outputs: ["page.html"] }));
  await tab.open(`/ui${job}`);
  await tab.follow("Files");
  await tab.inspect("job-files");
  assert.equal(await tab.download(/page\.html/), `${MARKUP}\n`);
});

browserTest("a schedule is run, paused, resumed and deleted", async (tab) => {
  await tab.open("/ui/submit");
  await tab.fill("Spec", 'job: nightly\ncommand: [echo, hello]\nschedule: {cron: "0 3 * * *"}\n');
  await tab.press("Submit");
  await tab.press("Run now");
  await tab.see("tbody", "Completed");
  await tab.inspect("schedule");
  await tab.press("Pause");
  assert.equal((await server.api("/schedules/nightly")).paused, true);
  await tab.follow("Schedules");
  await tab.inspect("schedules");
  await tab.follow("nightly");
  await tab.press("Resume");
  await tab.confirm("Delete");
  assert.deepEqual((await server.api("/schedules")).items, []);
});
