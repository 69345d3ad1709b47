// Performs the steps that Prism completes itself.

import { describe } from "../errors.ts";
import type { Json } from "../values.ts";
import { Unsupported } from "./errors.ts";
import { adoptFork } from "./adoption.ts";
import { findRecipient, forkSelf } from "./forks.ts";
import { type ActionFields, type AgentRecord, type Outcome, Refusal, type StepRecord } from "./records.ts";
import { type World, failure, length } from "./world.ts";

// Other refusals record nothing.
const RECORDED_REASONS = ["not_found", "wrong_state", "conflict", "adoption_conflict"];
// These actions also record that they were forbidden.
const ADDRESSED_KINDS = ["send", "call", "join"];

/** Returns the action's result, or `undefined` if it waits or has concluded its step. */
type Performer = (world: World, agent: AgentRecord, action: ActionFields, step: StepRecord) => Json | undefined;

const stubbed: Performer = (world, agent, action, step) => {
  const stub = world.stubs.get(step.kind);
  if (!stub) throw new Unsupported(`the runner starts no ${step.kind}; give it a stub`);
  try {
    return stub(action as never);
  } catch (error) {
    return void world.conclude(agent, step, failure("step_failed", describe(error)));
  }
};

export const ACTIONS: Record<string, Performer> = {
  sleep: (world, _, action, step) => void (step.due = action.until ?? world.now + length(action.for ?? 0)),
  command: stubbed,
  job: stubbed,
  sweep: stubbed,
  approval: () => undefined,
  receive: (world, agent) => void world.deliver(agent),
  send(world, agent, { to, subject = null, body }) {
    return { id: world.post(findRecipient(world, agent, to), { from: agent.name, subject, body }) };
  },
  publish: (world, agent, { topic, body }) => ({ delivered: world.publish(agent.name, topic, body) }),
  subscribe: (_, agent, { topic }) => (agent.topics.add(topic), null),
  unsubscribe: (_, agent, { topic }) => (agent.topics.delete(topic), null),
  call(world, agent, { to, method, body, timeout = "1h" }, step) {
    const mail = { from: agent.name, subject: method, body, call: step.effect_key };
    world.call(findRecipient(world, agent, to), mail, (outcome) => world.conclude(agent, step, outcome));
    step.due = world.now + length(timeout);
    return undefined;
  },
  reply: (world, _, action) => ({ delivered: world.reply(action.call, replyOutcome(action)) }),
  spawn(world, agent, { name, entry, input = null, budget }) {
    const code = agent.run?.session?.spawned.get(entry ?? "");
    if (!code || budget) throw new Unsupported("the runner has no budgets, and starts no sub-agent with another command");
    if (!/^[a-z0-9-]{1,63}$/.test(name)) throw new Refusal("invalid", `invalid name ${name}; use up to 63 of a-z, 0-9 and -`);
    return { name: world.create(`${agent.name}/${name}`, code, input, agent).name };
  },
  fork: forkSelf,
  adopt: adoptFork,
  join(world, agent, action, step) {
    const other = findRecipient(world, agent, action.agent);
    return other.finished ? void world.conclude(agent, step, world.joinOutcome(other)) : undefined;
  },
  cancel(world, agent, action) {
    if (!action.agent.startsWith(`${agent.name}/`)) throw new Refusal("forbidden", `agent ${agent.name} can cancel only its descendants`);
    return (world.cancel(world.find(action.agent)), null);
  },
  timer(world, { timers }, { name, every }) {
    if (every === null) timers.delete(name);
    else if (length(every) < 100) throw new Refusal("invalid", `timer ${name} repeats every ${every}; use at least 100ms`);
    else if (timers.get(name)?.every !== length(every)) timers.set(name, { every: length(every), due: world.now + length(every) });
    return null;
  },
  get: (world, _, { key }) => world.getKey(key),
  set: (world, _, { key, value, if_version }) => world.setKey(key, value, if_version),
  watch: (world, _, { key, after_version }) => (world.getKey(key).version === after_version ? undefined : world.getKey(key)),
};

export function replyOutcome({ result = null, error }: Pick<ActionFields, "result" | "error">): Outcome {
  return error === undefined ? { result } : failure("step_failed", error);
}

export function performAction(world: World, agent: AgentRecord, step: StepRecord): void {
  Object.assign(step, { state: "WAITING", due: step.request.timeout && world.now + length(step.request.timeout) });
  try {
    const result = ACTIONS[step.kind]?.(world, agent, step.action, step);
    if (result !== undefined) world.conclude(agent, step, { result });
  } catch (error) {
    const recorded = ADDRESSED_KINDS.includes(step.kind) ? [...RECORDED_REASONS, "forbidden"] : RECORDED_REASONS;
    if (!(error instanceof Refusal && recorded.includes(error.reason))) {
      agent.steps.delete(step.name);
      throw error;
    }
    world.conclude(agent, step, failure(error.reason, error.message));
  }
  if (step.state === "WAITING" && step.due !== undefined && step.due <= world.now) timeOut(world, agent, step);
}

export function timeOut(world: World, agent: AgentRecord, step: StepRecord): void {
  if (step.kind === "sleep") world.conclude(agent, step, { result: null });
  else if (step.kind === "approval") answerApproval(world, agent, step, "expired");
  else world.conclude(agent, step, failure("timeout", `the ${step.kind} timed out`));
}

export function answerApproval(world: World, agent: AgentRecord, step: StepRecord, outcome: string, comment?: string): void {
  const by = outcome === "expired" ? null : "test";
  world.conclude(agent, step, { result: { id: step.effect_key, outcome, by, comment: comment ?? null } });
}
