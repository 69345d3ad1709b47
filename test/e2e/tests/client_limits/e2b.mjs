// Uses the E2B JavaScript SDK at the limits in docs/reference/limits.md, and past them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Sandbox } from "@e2b/code-interpreter";
import { Template } from "e2b";

const FRAMING = 512; // The part of a limit that the client's own fields may take.
const PATIENT = { timeoutMs: 300_000, requestTimeoutMs: 300_000 };
const text = (size) => "x".repeat(size);
const times = (length, make) => Array.from({ length }, (_, n) => make(n));

async function check(use, limit, cause, framing = 0) {
  const result = await use(limit - framing);
  await assert.rejects(use(limit + 1), cause);
  return result;
}

function inSandbox(name, body) {
  test(name, async () => {
    const box = await Sandbox.create();
    await body(box).finally(() => box.kill());
  });
}

test("metadata has 16 KiB", async () => {
  const create = async (n) => (await Sandbox.create({ metadata: { a: text(n) } })).kill();
  await check(create, 16 << 10, /16 ?Ki|16,?384/, FRAMING);
});

inSandbox("a command has 128 KiB", async (box) => {
  const done = await check((n) => box.commands.run(`printf ${text(n)}`), 128 << 10, /128 ?Ki|131,?072/, FRAMING);
  assert.equal(done.stdout.length, (128 << 10) - FRAMING);
});

inSandbox("an upload has 10,000 files", async (box) => {
  const write = (count) => box.files.write(times(count, (n) => ({ path: `d/${n}`, data: "x" })), PATIENT);
  assert.equal((await check(write, 10_000, /10,?000/)).length, 10_000);
});

inSandbox("file metadata has 4 KiB", async (box) => {
  await check((n) => box.files.write("m", "", { metadata: { a: text(n) } }), 4 << 10, /4 ?Ki|4,?096/, FRAMING);
});

inSandbox("a listing has 100,000 entries", async (box) => {
  const list = async (n) => {
    await box.commands.run(`mkdir -p d; cd d; seq ${n} | xargs touch`, PATIENT);
    return box.files.list("d", PATIENT);
  };
  assert.equal((await check(list, 100_000, /100,?000/)).length, 100_000);
});

inSandbox("a sandbox has 32 watches", async (box) => {
  const watch = () => box.files.watchDir(".", () => {});
  const watches = await Promise.all(times(32, watch));
  await assert.rejects(watch, /32/);
  await Promise.all(watches.map((handle) => handle.stop()));
});

inSandbox("a watch has 20,000 directories", async (box) => {
  const watch = async (n) => {
    await box.commands.run(`mkdir -p d; cd d; seq ${n - 1} | xargs mkdir -p`, PATIENT);
    await (await box.files.watchDir("d", () => {}, { recursive: true, ...PATIENT })).stop();
  };
  await check(watch, 20_000, /20,?000/);
});

inSandbox("a sandbox has 64 contexts", async (box) => {
  const create = () => box.createCodeContext({ language: "bash" });
  for (let n = (await box.listCodeContexts()).length; n < 64; n++) await create();
  await assert.rejects(create, /64/);
});

inSandbox("a cell has 16 MiB", async (box) => {
  const cell = await check((n) => box.runCode(`len('${text(n)}')`, PATIENT), 16 << 20, /16 MiB|Too Large/, FRAMING);
  assert.equal(Number(cell.text), (16 << 20) - FRAMING);
});

inSandbox("a result has 64 MiB", async (box) => {
  const show = (n) => box.runCode(`class Page:\n    def _repr_html_(self): return 'x' * ${n}\nPage()`, PATIENT);
  assert.equal((await show((64 << 20) - FRAMING)).results[0].html.length, (64 << 20) - FRAMING);
  const { error, logs } = await show((64 << 20) + 1);
  assert.match(JSON.stringify([error, logs]), /64 MiB/);
});

test("a template has 100 tags and a name of 128 characters", async () => {
  await check((n) => Template.build(Template().fromBaseImage(), `${text(n)}:t0`), 128, /128/);
  await check((count) => Template.assignTags(`${text(128)}:t0`, times(count, (n) => `t${n}`)), 100, /100/);
});

test("a build has 256 steps", async () => {
  const steps = (count) => times(count, String).reduce((all, STEP) => all.setEnvs({ STEP }), Template().fromBaseImage());
  await check((n) => Template.build(steps(n), "steps"), 256, /256/);
});
