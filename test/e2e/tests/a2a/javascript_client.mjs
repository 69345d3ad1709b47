// Uses the agent with the official JavaScript client. The argument names the function to run.
import assert from "node:assert/strict";
import { existsSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { ListTasksRequest, SendMessageRequest, TaskState } from "@a2a-js/sdk";
import { ClientFactory } from "@a2a-js/sdk/client";
import { TaskNotCancelableError, TaskNotFoundError, UnsupportedOperationError } from "@a2a-js/sdk/errors";

// The client resolves the card's path against this URL, so it needs the slash.
const client = await new ClientFactory().createFromUrl(`${process.env.AGENT_URL}/`);
const options = {
  serviceParameters: { Authorization: `Bearer ${process.env.ADA_TOKEN}` },
  signal: AbortSignal.timeout(300_000),
};

function request(content, fields = {}, configuration = {}) {
  const part = typeof content === "string" ? { text: content } : { data: content };
  const message = { messageId: crypto.randomUUID(), role: "ROLE_USER", parts: [part], contextId: "talk", ...fields };
  return SendMessageRequest.fromJSON({ message, configuration });
}

const send = (...args) => client.sendMessage(request(...args), options);
const stream = (...args) => client.sendMessageStream(request(...args), options);
const subscribe = (id) => client.resubscribeTask({ id }, options);
const list = (fields) => client.listTasks(ListTasksRequest.fromJSON({ contextId: "talk", ...fields }), options);
const touch = (path) => writeFileSync(path, "");
const release = (name) => touch(`outside/${name}.released`);

function reply(task) {
  assert.equal(task.status.state, TaskState.TASK_STATE_COMPLETED, JSON.stringify(task));
  return task.artifacts[0].parts[0].content.value;
}

/** Returns the task's ID and the artifact's text. The stream must run from a snapshot to completion. */
async function follow(events, onText) {
  const { payload: snapshot } = (await events.next()).value;
  assert.equal(snapshot.$case, "task");
  let text = "";
  let state;
  for await (const { payload } of events) {
    state = payload.value.status?.state;
    if (payload.$case === "artifactUpdate") {
      text = (payload.value.append ? text : "") + payload.value.artifact.parts[0].content.value;
      onText?.();
    }
  }
  assert.equal(state, TaskState.TASK_STATE_COMPLETED);
  return [snapshot.value.id, text];
}

async function leaveAfterText(text) {
  for await (const { payload } of stream(text)) {
    if (payload.$case === "artifactUpdate") return payload.value.taskId;
  }
  assert.fail("the stream had no text");
}

async function checkMessages() {
  const first = await send("hello");
  assert.equal(reply(first), "hello #1");
  assert.deepEqual((await client.getTask({ id: first.id }, options)).artifacts, first.artifacts);
  const fresh = await send("hello", { contextId: "" });
  assert.equal(reply(fresh), "hello #1");
  assert.notEqual(fresh.contextId, "talk");

  const failed = await send("fail");
  assert.equal(failed.status.state, TaskState.TASK_STATE_FAILED);
  assert.equal(failed.status.message.parts[0].content.value, "ValueError: we have no unicorns");
  const added = await send({ left: 2, right: 3 }, { metadata: { skill: "add" } });
  assert.deepEqual(reply(added), { sum: 5 });

  const page = await list({ pageSize: 2 });
  const rest = await list({ pageToken: page.nextPageToken });
  const ids = (...tasks) => tasks.map((task) => task.id);
  assert.deepEqual([ids(...page.tasks), ids(...rest.tasks)], [ids(added, failed), ids(first)]);

  await assert.rejects(client.getTask({ id: "unknown" }, options), TaskNotFoundError);
  await assert.rejects(client.cancelTask({ id: first.id }, options), TaskNotCancelableError);
  await assert.rejects(send("more", { taskId: first.id }), UnsupportedOperationError);
}

async function checkStreams() {
  const [streamed, text] = await follow(stream("slow streamed"), () => release("streamed"));
  assert.equal(text, "one two");
  await assert.rejects(subscribe(streamed).next(), UnsupportedOperationError);

  // The work continues after its sender has left, and two subscribers see the same events.
  const left = await leaveAfterText("slow left");
  const streams = [subscribe(left), subscribe(left)];
  const starts = await Promise.all(streams.map(async (events) => [await events.next(), await events.next()]));
  release("left");
  const rests = await Promise.all(streams.map((events) => Array.fromAsync(events)));
  assert.deepEqual([starts[0], rests[0]], [starts[1], rests[1]]);
  assert.equal(rests[0].at(-1).payload.value.status.state, TaskState.TASK_STATE_COMPLETED);

  const cancelled = await client.cancelTask({ id: await leaveAfterText("slow cancelled") }, options);
  assert.equal(cancelled.status.state, TaskState.TASK_STATE_CANCELED);
  // The step was never released, so only a stopped turn lets the context serve this message.
  assert.match(reply(await send("next")), /^next #/);
}

async function checkApprovals() {
  const { taskId, status } = (await Array.fromAsync(stream("refund approved"))).at(-1).payload.value;
  assert.equal(status.state, TaskState.TASK_STATE_INPUT_REQUIRED);
  assert.equal(status.message.parts[0].content.value, "Refund 7?");
  const done = await send({ approve: true }, { taskId });
  assert.deepEqual([done.id, reply(done)], [taskId, "refunded"]);

  const waiting = await send("refund denied");
  assert.equal(reply(await send("only half", { taskId: waiting.id })), "denied: only half");
}

async function operations() {
  await checkMessages();
  await checkStreams();
  await checkApprovals();
  const started = await send("slow polled", {}, { returnImmediately: true });
  assert.deepEqual(await follow(subscribe(started.id), () => release("polled")), [started.id, "one two"]);
}

async function failures() {
  const tasks = [];
  for (const name of ["worker", "leader"]) {
    // The two requests have one message, so they share a task.
    const message = request(`slow ${name}`);
    const following = follow(client.sendMessageStream(message, options), () => touch(`${name}.ready`));
    const [streamed, blocked] = await Promise.all([following, client.sendMessage(message, options)]);
    assert.deepEqual([...streamed, reply(blocked)], [blocked.id, "one two", "one two"]);
    tasks.push(blocked.id);
  }

  const waiting = await send("refund restart");
  touch("restart.ready");
  while (!existsSync("restart.done")) await sleep(100, null, { signal: options.signal });
  const events = subscribe(waiting.id);
  assert.deepEqual((await events.next()).value.payload.value.status, waiting.status);
  assert.equal(reply(await send("approve", { taskId: waiting.id })), "refunded");
  assert.equal((await Array.fromAsync(events)).at(-1).payload.value.status.state, TaskState.TASK_STATE_COMPLETED);
  for (const id of tasks) assert.equal(reply(await client.getTask({ id }, options)), "one two");
}

await { operations, failures }[process.argv[2]]();
