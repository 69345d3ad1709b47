// An approved tool call runs once, although its turn fails and the rollback restores the approval.

import assert from "node:assert/strict";
import { once } from "node:events";
import { type TestContext, test } from "node:test";
import { PermanentError, actor, currentStep, fiber, step } from "prism-runtime";
import { type ModelMessage, generateText, streamText, tool, withPolicy } from "prism-runtime/ai";
import { z } from "zod";
import { type Scripted, setUp } from "./model.ts";

const [CALL, REFUSAL, ANSWER] = [{ calls: [{ tool: "pay", item: "book", id: "reused" }] }, { status: 400 }, { text: "Done" }];
const deliver = step("deliver", () => null);

async function start(context: TestContext, { streams = false, ownStep = false, changesState = false, isMethod = false } = {}) {
  const { runner, model, requests, load } = await setUp(context);
  const bank = { payments: 0, error: undefined as Error | undefined, during: (): unknown => null };
  const charge = () => {
    bank.payments++;
    bank.during();
    if (bank.error) throw bank.error;
    return `receipt-${bank.payments}`;
  };
  const recorded = step("charge", charge);
  const pay = tool({ inputSchema: z.object({ item: z.string() }), needsApproval: true, execute: async () => (ownStep ? recorded() : charge()) });
  const tools = { pay: ownStep ? withPolicy(pay, false) : pay };
  const init = () => ({ messages: [] as ModelMessage[], approvalId: "", paid: 0 });
  const onMessage = async (state: ReturnType<typeof init>, text: string) => {
    if (text === "status") return;
    if (changesState) bank.during = () => state.paid++;
    const approval = { type: "tool-approval-response", approvalId: state.approvalId, approved: text === "yes" } as const;
    const isDecision = text === "yes" || text === "no";
    const messages: ModelMessage[] = isDecision ? [...state.messages, { role: "tool", content: [approval] }] : [{ role: "user", content: text }];
    try {
      const options = { model, tools, messages };
      const result = streams ? streamText(options) : await generateText(options);
      for (const part of await result.content) if (part.type === "tool-approval-request") state.approvalId = part.approvalId;
      state.messages = [...messages, ...(await result.response).messages];
    } finally {
      await deliver();
    }
  };
  // A method may have the handler's name.
  const chat = isMethod ? runner.start(actor("chat", { init, methods: { onMessage } })) : runner.start(actor("chat", { init, onMessage }));
  /** Each turn is replayed. */
  const say = async (text: string, response: Scripted, state = "COMPLETED") => {
    load([response]);
    runner.crashAt("deliver");
    const outcome = await chat.call("onMessage", text).then(
      () => "COMPLETED",
      () => "FAILED",
    );
    assert.equal(outcome, state);
    return requests.at(-1)?.body ?? "";
  };
  await say("buy", CALL);
  const skipApproval = async () => {
    runner.crashAt(ownStep ? "charge" : "pay", "during");
    await chat.send("yes");
    await chat.resume({ skipTurn: true });
  };
  return { bank, say, chat, skipApproval };
}

for (const options of [{}, { streams: true }, { ownStep: true }, { isMethod: true }]) {
  test(`a later approval gets the result of a failed turn's call, with ${JSON.stringify(options)}`, async (context) => {
    const { bank, say } = await start(context, options);
    await say("yes", REFUSAL, "FAILED");
    await say("yes", REFUSAL, "FAILED");
    assert.match(await say("yes", ANSWER), /"content":"receipt-1"/);
    assert.equal(bank.payments, 1);
  });
}

for (const streams of [false, true]) {
  test(`a later denial gets the result of a failed turn's call, with streams: ${streams}`, async (context) => {
    const { bank, say } = await start(context, { streams });
    await say("yes", REFUSAL, "FAILED");
    await say("no", REFUSAL, "FAILED");
    assert.match(await say("no", ANSWER), /This call already ran.*receipt-1.*denied/);
    assert.equal(bank.payments, 1);
  });
}

test("a later denial does not show the model the results of a tool's inner steps", async (context) => {
  const { say } = await start(context, { ownStep: true });
  await say("yes", REFUSAL, "FAILED");
  assert.match(await say("no", ANSWER), /^(?!.*receipt).*This call already ran/);
});

test("a denial after a skipped turn says that the call may have run", async (context) => {
  const { say, skipApproval } = await start(context);
  await skipApproval();
  await say("yes", REFUSAL, "FAILED");
  assert.match(await say("no", ANSWER), /This call may have run/);
});

test("a denial of a call that never ran is unchanged", async (context) => {
  const { bank, say } = await start(context);
  assert.doesNotMatch(await say("no", ANSWER), /earlier turn/);
  assert.equal(bank.payments, 0);
});

for (const options of [{}, { streams: true }, { ownStep: true }]) {
  test(`a call that a skipped turn may have run does not run again, with ${JSON.stringify(options)}`, async (context) => {
    const { bank, say, skipApproval } = await start(context, options);
    await skipApproval();
    await say("yes", REFUSAL, "FAILED");
    assert.match(await say("yes", ANSWER), /operator skipped/);
    assert.equal(bank.payments, 1);
    await say("buy again", CALL);
    assert.match(await say("yes", ANSWER), /receipt-2/);
  });
}

test("a call that the program cancelled does not run again", async (context) => {
  const { runner, model, requests } = await setUp(context, CALL, ANSWER);
  const began = Promise.withResolvers<null>();
  const awaitPayment = step("awaitPayment", () => began.promise);
  let payments = 0;
  const execute = async () => {
    began.resolve(null);
    if (++payments === 1) await once(currentStep().signal, "abort");
    return "receipt";
  };
  const tools = { pay: tool({ inputSchema: z.object({ item: z.string() }), needsApproval: true, execute }) };
  const chat = runner.start(
    actor("chat", {
      init: () => ({ messages: [{ role: "user", content: "buy" }] as ModelMessage[] }),
      async onMessage({ messages }, cancels: boolean) {
        const run = fiber("run", () => generateText({ model, tools, messages }));
        if (cancels) {
          await awaitPayment();
          run.cancel();
          await run.catch(() => null);
          await deliver();
          throw new Error("too slow");
        }
        const { content, response } = await run;
        messages.push(...response.messages);
        for (const part of content) {
          if (part.type !== "tool-approval-request") continue;
          messages.push({ role: "tool", content: [{ type: "tool-approval-response", approvalId: part.approvalId, approved: true }] });
        }
      },
    }),
  );
  await chat.call("onMessage", false);
  runner.crashAt("deliver");
  await assert.rejects(chat.call("onMessage", true), /too slow/);
  await chat.call("onMessage", false);
  assert.equal(payments, 1);
  assert.match(requests.at(-1)?.body ?? "", /cancelled while it ran/);
});

test("other turns do not keep a pending call from running", async (context) => {
  const { say, chat } = await start(context);
  await chat.call("onMessage", "status");
  assert.match(await say("yes", ANSWER), /receipt-1/);
});

test("a call that Prism failed for changing the state does not run again", async (context) => {
  const { bank, say } = await start(context, { changesState: true });
  await say("yes", ANSWER, "FAILED");
  assert.match(await say("yes", ANSWER), /may have taken effect/);
  assert.equal(bank.payments, 1);
});

test("a later approval gets the error of a failed turn's call", async (context) => {
  const { bank, say } = await start(context);
  bank.error = new Error("no answer");
  await say("yes", REFUSAL, "FAILED");
  assert.match(await say("yes", ANSWER), /no answer/);
  assert.equal(bank.payments, 1);
});

test("a tool's error that failed the turn is not kept", async (context) => {
  const { bank, say } = await start(context);
  bank.error = new PermanentError("no account");
  await say("yes", ANSWER, "FAILED");
  bank.error = undefined;
  assert.match(await say("yes", ANSWER), /receipt-2/);
});

for (const streams of [false, true]) {
  test(`a new call with the ID of a kept one runs, with streams: ${streams}`, async (context) => {
    const { say } = await start(context, { streams });
    await say("yes", REFUSAL, "FAILED");
    await say("buy again", CALL);
    assert.match(await say("yes", ANSWER), /receipt-2/);
  });
}
