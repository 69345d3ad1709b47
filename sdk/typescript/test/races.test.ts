import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import * as prism from "../src/index.ts";
import { errorName, start } from "./support.ts";

const next = async () => (await prism.receive()).body;
const lose = (loser: Promise<unknown>) => Promise.race([loser, prism.sleep("1m")]);
const inStep = (body: () => unknown) => prism.step("inside", body, { onCrash: "retry" })();

async function nextAfter(first: unknown): Promise<unknown> {
  await first;
  return await next();
}

async function* messages(): AsyncGenerator<unknown> {
  for (;;) yield await next();
}

const ABANDONING: Record<string, () => Promise<unknown>> = {
  "Promise.race": () => Promise.race([prism.receive(), prism.sleep("1m")]),
  "Promise.any": () => Promise.any(new Set<Promise<unknown>>([prism.receive(), prism.sleep("1m")])),
  "a rejected Promise.all": () => errorName(Promise.all([prism.receive(), prism.watchKey("k", 0, { timeout: "1m" })])),
  "a chain in Promise.race": () => Promise.race([prism.receive().then(({ body }) => body), prism.sleep("1m")]),
  "a fiber in race": () => prism.race([prism.fiber("f", async () => (await prism.receive()).body), prism.sleep("1m")]),
  timeout: () => errorName(prism.timeout("1m", async () => (await prism.receive()).body)),
  "a losing function": () => lose(next()),
  "a function that loses to an approval": () => Promise.race([next(), prism.approval("go?", { timeout: "1m" })]),
  "a function in race": () => prism.race([next(), prism.sleep("1m")]),
  "a function in a rejected Promise.all": () => errorName(Promise.all([next(), prism.watchKey("k", 0, { timeout: "1m" })])),
  "a function that receives after it has lost": () => lose(nextAfter(prism.sleep("90s"))),
  "a nested function": () => lose((async () => [await nextAfter(Promise.resolve())])()),
  "a function that returns it": () => lose((async () => prism.receive())()),
  "a chain on a function": () => lose(prism.sleep("1s").then(next).then(String).finally(Object)),
  "a loser in other combinators": () => lose(Promise.allSettled([Promise.all([next()]), Promise.resolve(next())])),
  "a generator": () => lose(messages().next()),
  "a fiber in Promise.race": () => lose(prism.fiber("f", next)),
  "a losing timeout": () => lose(prism.timeout("1d", next)),
  "a race inside a step": () => inStep(() => lose(nextAfter(setTimeout(1))).then(() => prism.sleep("10m"))),
  "a loser with an error handler": () => {
    const loser = next();
    loser.catch(Object);
    return lose(loser);
  },
  "a loser that has yet to await it": () => {
    const early = async () => {
      const message = prism.receive();
      await prism.sleep("10m");
      return await message;
    };
    return lose(early());
  },
};

for (const [name, abandon] of Object.entries(ABANDONING)) {
  test(`a receive that ${name} abandons takes no message`, async (context) => {
    const program = async () => {
      await abandon();
      await prism.sleep("1h");
      return (await prism.receive()).body;
    };
    const { runner, main } = start(context, program, { replayAlways: true });
    await runner.advance("2m");
    main.send("kept");
    assert.deepEqual([await main.result(), main.logs], ["kept", []]);
  });
}

test("a function that lost a race receives again when it is awaited", async (context) => {
  const program = async () => {
    const loser = nextAfter(null);
    await lose(loser);
    return [await next(), await loser];
  };
  const { runner, main } = start(context, program, { replayAlways: true });
  await runner.advance("2m");
  for (const body of [1, 2]) main.send(body);
  assert.deepEqual(await main.result(), [1, 2]);
});

test("a step that lost a race receives again when it is awaited", async (context) => {
  const { runner, main } = start(context, async () => {
    const loser = inStep(next);
    await lose(loser);
    return [await next(), await loser];
  });
  await runner.advance("2m");
  for (const body of [1, 2]) main.send(body);
  assert.deepEqual(await main.result(), [1, 2]);
});

test("a paused receive resumes after a stash", async (context) => {
  const program = () =>
    prism.fiber("loop", 0, async (ticks) => {
      const loser = next();
      while (!(await lose(loser))) await ticks.stash(ticks.state + 1);
      return [ticks.state, await loser];
    });
  const { runner, main } = start(context, program, { replayAlways: true });
  await runner.advance("3m30s");
  main.send("hello");
  assert.deepEqual(await main.result(), [3, "hello"]);
});

test("a listener beside a race keeps receiving", async (context) => {
  const program = async () => {
    const seen: unknown[] = [];
    const listen = async () => seen.push(await next());
    const loser = (async () => await prism.sleep("1d"))();
    listen().catch(Object);
    const shared = listen();
    await Promise.all([lose(loser), lose(shared), shared, prism.sleep("1h")]);
    return seen;
  };
  const { runner, main } = start(context, program, { replayAlways: true });
  await runner.advance("2m");
  for (const body of [1, 2]) main.send(body);
  assert.deepEqual(await main.result(), [1, 2]);
});

for (const target of ["fiber", "agent"]) {
  test(`cancelling the ${target} of a paused receive runs its cleanup, which can receive`, async (context) => {
    const program = async () => {
      const loser = prism.fiber("f", () => next().finally(() => prism.cleanup(async () => prism.setKey("last", await next()))));
      await lose(loser);
      await prism.sleep("1m");
      if (target === "fiber") loser.cancel();
      await prism.sleep("1d");
    };
    const { runner, main } = start(context, program, { replayAlways: true });
    await runner.advance("3m");
    if (target === "agent") await main.cancel();
    main.send("bye");
    await main.wait();
    assert.equal(runner.getKey("last").value, "bye");
  });
}

test("tracked promises keep their behaviour in races and streams", async (context) => {
  const program = async () => [
    await Promise.race([Promise.resolve("settled"), "pending"]),
    await new Response(new Blob(["te", "xt"]).stream().pipeThrough(new TransformStream())).text(),
  ];
  assert.deepEqual(await start(context, program).main.result(), ["settled", "text"]);
});

test("timeout does not wait for the loser of a race in a cleanup block", async (context) => {
  const release = () => Promise.race([prism.sleep("1s"), prism.sleep("1d")]);
  const body = () => prism.sleep("1h").finally(() => prism.cleanup(release));
  const { main } = start(context, () => errorName(prism.timeout("1m", body)), { timeout: "5s" });
  assert.equal(await main.result(), "StepTimeout");
});

test("a receive that lost a race listens again when it is awaited", async (context) => {
  const program = async () => {
    const message = prism.receive();
    let ticks = 0;
    while (!(await Promise.race([message, prism.sleep("1m")]))) await prism.setKey("ticks", ++ticks);
    return [ticks, (await message).body];
  };
  const { runner, main } = start(context, program, { replayAlways: true });
  await runner.advance("3m30s");
  main.send("hello");
  assert.deepEqual(await main.result(), [3, "hello"]);
});

test("a loser that already had a message gives it back", async (context) => {
  const program = async () => {
    const first = await Promise.race([prism.receive({ subject: "a" }), prism.receive({ subject: "b" })]);
    return [first.body, (await prism.receive()).body, (await prism.receive()).body];
  };
  const { main } = start(context, program, { replayAlways: true });
  for (const [body, subject] of ["a", "b", "c"].entries()) main.send(body, { subject });
  assert.deepEqual(await main.result(), [0, 1, 2]);
});

test("a fiber that stashed loses a replayed race again", async (context) => {
  const { runner, main } = start(context, async () => {
    const slow = prism.fiber("slow", false, async (done) => {
      if (!done.state) await prism.sleep("2m").then(() => done.stash(true));
      return "slow";
    });
    const winner = await Promise.race([slow, prism.sleep("1m").then(() => "fast")]);
    await Promise.all([slow, prism.receive()]);
    return winner;
  });
  await runner.advance("5m");
  await main.replay();
  main.send(null);
  assert.equal(await main.result(), "fast");
});

test("a replay waits for a branch that does other work before its step", async (context) => {
  const { runner, main } = start(context, async () => {
    const late = setTimeout(100).then(() => prism.receive({ subject: "a" }));
    const winner = await Promise.race([late, prism.receive({ subject: "b" }).then((message) => message)]);
    await prism.receive({ subject: "end" });
    return winner.subject;
  });
  while (main.steps.length < 2) await runner.settle();
  main.send(null, { subject: "a" });
  main.send(null, { subject: "b" });
  await main.replay();
  main.send(null, { subject: "end" });
  assert.equal(await main.result(), "a");
});

test("a failure that ends a race does not cancel the other steps of a resumed agent", async (context) => {
  let calls = 0;
  const flaky = prism.step("flaky", () => {
    if (++calls === 1) throw new prism.PermanentError("no");
    return "done";
  });
  const { main } = start(context, async () => {
    try {
      return await prism.timeout("1h", () => flaky());
    } finally {
      await prism.setKey("unlocked", calls);
    }
  });
  assert.equal(await main.wait(), "FAILED");
  await main.resume();
  assert.equal(await main.result(), "done");
});

test("timeout waits for the cleanup of its fiber, whose other steps are cancelled", async (context) => {
  const program = async () => {
    const events: string[] = [];
    const body = async () => {
      events.push(await errorName(prism.sleep("1d")), await errorName(prism.setKey("late", 1)));
      await prism.cleanup(() => prism.sleep("10s"));
      events.push("cleaned");
    };
    events.push(await errorName(prism.timeout("1m", body)));
    return events;
  };
  const { runner, main } = start(context, program, { replayAlways: true });
  assert.deepEqual(await main.result(), ["StepCancelled", "StepCancelled", "cleaned", "StepTimeout"]);
  assert.equal(runner.getKey("late").version, 0);
});

test("a stash awaits open work, cancels open waits and empties the journal", async (context) => {
  const program = () =>
    prism.fiber("loop", 0, async (turns) => {
      while (turns.state < 3) {
        void prism.setKey("turn", turns.state).then(() => prism.setKey("seen", turns.state));
        await Promise.race([prism.receive(), prism.sleep("1d"), prism.sleep(0)]);
        await turns.stash(turns.state + 1);
      }
    });
  const { runner, main } = start(context, program, { replayAlways: true });
  await main.result();
  assert.deepEqual([runner.getKey("seen"), main.steps.length], [{ ok: true, value: 2, version: 6 }, 1]);
});

test("parallel steps are limited in number, and replay in their order", async (context) => {
  let [running, most] = [0, 0];
  const work = prism.step("work", async (n: number) => {
    most = Math.max(most, ++running);
    await setTimeout(n % 3);
    running--;
    return n;
  });
  const orders: number[][] = [];
  const { main } = start(context, async () => {
    const order: number[] = [];
    await Promise.all(Array.from({ length: 300 }, async (_, n) => order.push(await work(n))));
    orders.push(order);
    await prism.receive();
  });
  await main.replay();
  assert.deepEqual([orders[1], orders[0]?.length, most <= 256], [orders[0], 300, true]);
});
