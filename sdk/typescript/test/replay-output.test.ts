import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { Console } from "node:console";
import { Writable } from "node:stream";
import { text } from "node:stream/consumers";
import { test } from "node:test";

import { History } from "../src/history.ts";
import { ReplayOutput } from "../src/replay-output.ts";
import type { StepView } from "../src/wire.ts";

function historyOf(finished: string[], open: string[] = []): History {
  const history = finished.map((name, at) => ({ name, sequence: at + 1, cancelled: false, skippable: false }));
  return new History({ history, open_steps: open.map((name) => ({ name }) as StepView), stashes: {} });
}

function replay(...finished: string[]) {
  const lines: string[] = [];
  const marked: string[] = [];
  const stream = new Writable({
    write(chunk: Buffer, _, done) {
      const line = chunk.toString().trim();
      (line.startsWith("[prism replay]") ? marked : lines).push(line);
      done();
    },
  });
  const { log } = new Console(stream);
  return { lines, marked, log, stream, output: new ReplayOutput(historyOf(finished), new Set(finished), [stream]) };
}

test("output is marked until the last recorded step", async () => {
  const { lines, log, stream, output } = replay("a", "b");
  log("old");
  output.noteStep("a");
  await new Promise((resolve) => stream.write(Buffer.from("old"), resolve));
  output.noteStep("b");
  log("new");
  assert.deepEqual(lines, ["new"]);
});

test("a marked copy keeps every line", () => {
  const { marked, log, stream, output } = replay("a");
  log("one\ntwo");
  stream.write("unfinished");
  output.noteStep("a");
  assert.deepEqual(marked, ["[prism replay] one", "[prism replay] two", "[prism replay] unfinished"]);
});

test("a replay that diverges shows its output since the last recorded step", () => {
  const { lines, log, output } = replay("a", "b");
  log("old");
  output.noteStep("a");
  log("another path");
  output.noteStep("c");
  assert.deepEqual(lines, ["another path"]);
});

test("a replay that fails shows its error after the held output", () => {
  const { lines, log } = replay("a");
  log("last words");
  log("prism: the agent failed");
  log("the error");
  assert.deepEqual(lines, ["last words", "prism: the agent failed", "the error"]);
});

test("output after a new outcome is never dropped", () => {
  const { lines, log, output } = replay("a");
  output.noteOutcome(2);
  log("new");
  output.noteStep("a");
  assert.deepEqual(lines, ["new"]);
});

test("a replay that hangs shows its output", (context) => {
  context.mock.timers.enable({ apis: ["setTimeout"] });
  const { lines, log } = replay("a");
  log("stuck");
  context.mock.timers.tick(5000);
  assert.deepEqual(lines, ["stuck"]);
});

test("output that is redirected is not part of the log", async () => {
  const program = `import { isLog } from "${import.meta.resolve("../src/replay-output.ts")}"; console.log("%s", isLog(process.stdout));`;
  const script = '"$@"; "$@" | cat; file=$(mktemp); "$@" > "$file"; cat "$file"; rm "$file"';
  const { stdout } = spawn("sh", ["-c", script, "sh", process.execPath, "--input-type=module", "-e", program], { detached: true });
  assert.equal(await text(stdout), "true\nfalse\nfalse\n");
});

test("steps that no replay requests hold no output", () => {
  const history = historyOf(["calls/a@2"], ["calls/job@1", "calls/sleep@2", "calls/a@2/inner"]);
  assert.deepEqual([...history.stepsAhead({ calls: { number: 2, state: null } })], ["calls/a@2", "calls/sleep@2"]);
});
