// Tests against scripted replies, for what the runner's model never does.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import * as prism from "../src/index.ts";
import { connect, drive } from "../src/program.ts";
import type { Response } from "../src/transport.ts";
import { serverTransport } from "../src/transport.ts";

interface Body {
  name: string;
  steps: string[];
  token: string;
  defined?: string[];
}

const STARTED = { name: "main", fence: 2, input: null, stashes: {}, open_steps: [], features: ["replay", "queries"] };
const ok = (reply: object): Response => ({ status: 200, text: JSON.stringify(reply) });
const refusal = (reason: string, retryable = false): Response => ({ status: 409, text: JSON.stringify({ reason, retryable }) });
const completed = (name: string, sequence: number) => ok({ name, state: "COMPLETED", result: null, sequence });

async function run(main: () => unknown, serve: (call: string, body: Body) => Response | Promise<Response>, started = {}) {
  const post = async (call: string, body: string) => (call === "start" ? ok({ ...STARTED, ...started }) : serve(call, JSON.parse(body) as Body));
  const entry = { name: "main", main };
  return drive(entry, await connect(entry, { address: "script", post, close: () => undefined }, { log: () => undefined }));
}

test("outcomes follow the journal's order, however their replies are delayed", async () => {
  for (let seed = 1; seed <= 20; seed++) {
    let state = seed;
    const jitter = async () => {
      for (let ticks = (state = (state * 48271) % 2147483647) % 12; ticks > 0; ticks--) await setImmediate();
    };
    const journal: string[] = [];
    const serve = async (call: string, { name, steps }: Body) => {
      await jitter();
      if (call === "step") journal.push(name);
      const found = call === "wait" ? journal.find((step) => steps.includes(step)) : name;
      await jitter();
      return call === "complete" ? ok({}) : found ? completed(found, journal.indexOf(found) * (1 + (seed % 2)) + 1) : refusal("timeout");
    };
    const seen: string[] = [];
    const branch = async (label: string) => {
      for (const name of [1, 2, 3].map((turn) => `${label}${turn}`)) await prism.sleep(1, { name }).then(() => seen.push(name));
    };
    await run(async () => void (await Promise.all(["a", "b", "c", "d", "e"].map(branch))), serve);
    assert.deepEqual(seen, journal, `seed ${seed}`);
  }
});

test("a call is resent unchanged after a broken connection or a retryable error", async () => {
  const bodies: Body[] = [];
  const replies = [undefined, refusal("no_leader", true), { status: 502, text: "<html>" }, completed("nap", 1), ok({})];
  await run(
    () => prism.sleep(1),
    (_, body) => (bodies.push(body), replies.shift() ?? Promise.reject(new Error("reset"))),
  );
  assert.deepEqual(bodies.slice(0, 4), Array(4).fill(bodies[0]));
  assert.ok(bodies[0]?.token);
});

test("a fenced program stops without running its error handlers", async () => {
  let handled = false;
  const main = () => prism.sleep(1).catch(() => (handled = true));
  await assert.rejects(run(main, () => refusal("fenced")), prism.Stopped);
  await setImmediate();
  assert.equal(handled, false);
});

test("a call that the agent's own end fences does not hide the result", async () => {
  const ended = Promise.withResolvers<Response>();
  const serve = async (call: string) => {
    if (call === "query") return ended.promise;
    ended.resolve(refusal("fenced"));
    await setImmediate();
    return ok({});
  };
  assert.equal(await run(() => 7, serve, { queries: ["status"] }), 7);
});

test("a new step lists the program's functions and the recorded markers", async () => {
  const listed = prism.step("listed", () => 1);
  let defined: string[] | undefined;
  const history = [{ name: "f/patched.old@1#2", sequence: 1, cancelled: false, skippable: true }];
  await run(listed, (_, body) => ((defined ??= body.defined), completed(body.name, 2)), { history });
  // Earlier tests in this process have defined steps too.
  assert.deepEqual(defined?.slice(-2), ["listed:000000000000", "patched.old"]);
});

test("an older cluster is refused before the program runs", async () => {
  await assert.rejects(run(assert.fail, () => ok({}), { features: undefined }), prism.UsageError);
});

test("an external agent sends its token, namespace and fence below the server's base path", async (context) => {
  const requests: string[] = [];
  const server = createServer((request, response) => {
    requests.push(`${request.url} ${request.headers.authorization}`);
    response.end(JSON.stringify(STARTED));
  }).listen(0, "127.0.0.1");
  context.after(() => server.close());
  await once(server, "listening");
  const api = `http://127.0.0.1:${(server.address() as AddressInfo).port}/base/`;
  assert.equal(await prism.agent("main", () => 7).run({ external: "a/b", api, token: "secret", namespace: "team" }), 7);
  assert.deepEqual(requests, [
    "/base/api/v1/agents/a%2Fb/start?namespace=team Bearer secret",
    "/base/api/v1/agents/a%2Fb/complete?namespace=team&fence=2 Bearer secret",
  ]);
});

test("an external agent sends its token unencrypted only to loopback, unless PRISM_CLEAR_TEXT is 1", (context) => {
  context.mock.property(process, "env", {});
  // Creating a transport sends nothing.
  const create = (api: string) => serverTransport("main", { api, token: "secret" }).close();
  assert.throws(() => create("http://prism.invalid:8008"), /not encrypted.*PRISM_CLEAR_TEXT=1/);
  for (const api of ["http://localhost:1", "http://127.0.0.2:1", "http://[::1]:1", "https://prism.invalid"]) create(api);
  process.env.PRISM_CLEAR_TEXT = "1";
  create("http://prism.invalid:8008");
});
