// Begins, finishes, cancels and drops steps.

import { randomUUID } from "node:crypto";

import { ancestors } from "../history.ts";
import { type Json, digest } from "../values.ts";
import { type StepView, type Usage, isFinished, isWithdrawn } from "../wire.ts";
import { ACTIONS, performAction } from "./actions.ts";
import { refusalAfterAdoption } from "./adoption.ts";
import { findRecipient } from "./forks.ts";
import { type ActionFields, type AgentRecord, Refusal, type StepRecord, type StepRequest, hasOutcome, shapeOf } from "./records.ts";
import { type World, failure, length } from "./world.ts";

const TIMEOUT_GRACE_MS = 2000;
const SKIPPED_RESULTS: Record<string, Json> = {
  send: { id: "" },
  publish: { delivered: 0 },
  reply: { delivered: false },
  get: { ok: false, version: 0, value: null },
  set: { ok: false, version: 0, value: null },
};

export interface FinishRequest {
  name: string;
  effect_key: string;
  result?: Json;
  error?: { message: string; retry?: boolean; kind?: string; timed_out?: boolean; retry_after?: string };
  usage?: Usage;
  set?: ActionFields[];
  send?: ActionFields[];
  outside_work?: { key: string; description?: string; note?: string }[];
}

function kindOf(request: StepRequest): string {
  return Object.keys(ACTIONS).find((kind) => kind in request) ?? "local";
}

function actionOf(request: StepRequest): ActionFields {
  return (request as unknown as Record<string, ActionFields>)[kindOf(request)] as ActionFields;
}

export function isBelowWithdrawn({ steps }: AgentRecord, name: string): boolean {
  const outer = [...ancestors(name)].flatMap((path) => [steps.get(path), steps.get(`${path}/`)]);
  return outer.some((step) => step && isWithdrawn(step));
}

function record(world: World, agent: AgentRecord, request: StepRequest): StepRecord {
  if (agent.steps.size >= agent.stepsMax) {
    throw new Refusal("journal_full", `agent ${agent.name} has ${agent.stepsMax} steps in its journal; add a stash to its loop`);
  }
  if (Buffer.byteLength(request.name) > 256) throw new Refusal("invalid", `invalid step name ${request.name}: use up to 256 bytes`);
  const step: StepRecord = {
    ...{ name: request.name, kind: kindOf(request), state: "RETRYING", attempt: 0, effect_key: randomUUID(), started: world.now },
    ...{ request, action: actionOf(request), identity: undefined, epoch: agent.epoch, began: agent.sequence },
    ...{ skippable: request.skippable ?? false, usedAttempts: 0, stream: "" },
  };
  agent.steps.set(step.name, step);
  return step;
}

/** Returns the result of an added step that an operator has skipped. By default it says that nothing happened. */
export function skippedResult(agent: AgentRecord, request: StepRequest): Json {
  return agent.skipped.get(shapeOf(request.name)) ?? SKIPPED_RESULTS[kindOf(request)] ?? null;
}

/** Returns the step once the program can use it. A new step with a `preset` result does not run. */
export function begin(world: World, agent: AgentRecord, request: StepRequest, preset: Json | undefined): StepRecord | undefined {
  let step = agent.steps.get(request.name);
  const fiber = request.name.slice(0, Math.max(0, request.name.lastIndexOf("/")));
  if (!step && request.stash !== (agent.stashes.get(fiber)?.number ?? 0)) throw new Refusal("conflict", "a stash dropped the step");
  if (!step && !request.cleanup && isBelowWithdrawn(agent, request.name)) withdraw(world, agent, (step = record(world, agent, request)));
  if (step && isWithdrawn(step)) return step;
  const identity = digest([request.input, actionOf(request)]);
  if (step?.identity && step.identity !== identity) {
    step.blocked = "input_changed";
    world.park(agent, step.blocked, `step ${step.name} was recorded with another input`);
    return undefined;
  }
  if (step && hasOutcome(step)) return step;
  if (step?.state === "RUNNING") throw new Refusal("step_in_progress", `step ${step.name} is already running`);
  if (agent.state === "CANCELLING" && !request.cleanup) throw new Refusal("cancelled", `agent ${agent.name} was cancelled`);
  if (isSharedCleanup(agent, request.name)) {
    world.finish(agent, "CANCELLED");
    return undefined;
  }
  if (step?.state === "WAITING" || step?.blocked || (step?.due ?? 0) > world.now || awaitsWriter(agent, request)) return undefined;
  step ??= record(world, agent, request);
  Object.assign(step, { request, action: actionOf(request), identity, attempt: step.attempt + 1, error: undefined, stream: "" });
  step.usedAttempts++;
  const refusal = step.attempt === 1 ? refusalAfterAdoption(agent, step) : undefined;
  if (preset !== undefined) world.conclude(agent, step, { result: preset });
  else if (refusal) world.conclude(agent, step, refusal);
  else if (step.kind !== "local") performAction(world, agent, step);
  else Object.assign(step, { state: "RUNNING", due: request.timeout && world.now + length(request.timeout) + TIMEOUT_GRACE_MS });
  return step.state === "RUNNING" || hasOutcome(step) ? step : undefined;
}

/** Whether a cancelled fork has reached cleanup outside turns, which only its original runs. */
function isSharedCleanup({ isFork, state, turnStep }: AgentRecord, name: string): boolean {
  const prefix = turnStep?.name.slice(0, turnStep.name.lastIndexOf("/") + 1);
  return isFork && state === "CANCELLING" && !(prefix && name.startsWith(prefix));
}

export function openWriter({ steps }: AgentRecord): StepRecord | undefined {
  return [...steps.values()].find((step) => step.state === "RUNNING" && step.request.writes);
}

function awaitsWriter(agent: AgentRecord, request: StepRequest): boolean {
  return request.writes === true && openWriter(agent) !== undefined;
}

export function charge(agent: AgentRecord, usage: Usage | undefined): void {
  agent.usage.tokens += usage?.tokens ?? 0;
  agent.usage.cost += usage?.cost ?? 0;
}

export function finish(world: World, agent: AgentRecord, request: FinishRequest): StepRecord {
  const { set = [], send = [], error } = request;
  const step = agent.steps.get(request.name);
  if (step?.effect_key !== request.effect_key) throw new Refusal("not_found", `step ${request.name} has not begun`);
  if (step.state === "RUNNING") {
    const stale = set.find(({ key, if_version }) => if_version !== undefined && if_version !== world.getKey(key).version);
    if (stale) throw new Refusal("conflict", `key ${stale.key} is at version ${world.getKey(stale.key).version}`);
    for (const { to } of send) world.checkCanReceive(findRecipient(world, agent, to));
    for (const { key, value } of set) world.setKey(key, value);
    for (const { to, subject = null, body } of send) world.post(world.find(to), { from: agent.name, subject, body });
    for (const { key, description, note = "" } of request.outside_work ?? []) {
      if (description) agent.outsideWork.set(key, { key, description, note, fiber: step.name.slice(0, step.name.lastIndexOf("/")) });
      else agent.outsideWork.delete(key);
    }
    const recorded = error && { code: error.timed_out ? "timeout" : "step_failed", message: error.message, kind: error.kind };
    if (!recorded) world.conclude(agent, step, { result: request.result ?? null });
    else if (error.retry === false) world.conclude(agent, step, { error: recorded });
    else failAttempt(world, agent, step, recorded, length(error.retry_after ?? 0));
  }
  charge(agent, request.usage);
  return step;
}

/** Handles an attempt that failed, timed out or was `lost` with its process. */
export function failAttempt(world: World, agent: AgentRecord, step: StepRecord, error: NonNullable<StepView["error"]>, delayMin = 0): void {
  const { on_crash, on_exhausted, max_attempts = 3, backoff: { initial = "500ms", max = "30s", factor = 2 } = {} } = step.request;
  const mayRepeat = error.code === "step_failed" || on_crash === "retry";
  if (mayRepeat && step.usedAttempts < max_attempts) {
    const delay = Math.min(length(initial) * factor ** (step.usedAttempts - 1), Math.max(length(max), length(initial)));
    Object.assign(step, { state: "RETRYING", error, due: error.code === "lost" ? undefined : world.now + Math.max(delay, delayMin) });
  } else if (on_exhausted === "raise" && (mayRepeat || error.code === "timeout")) {
    world.conclude(agent, step, { error });
  } else {
    if (mayRepeat) world.conclude(agent, step, { error });
    else Object.assign(step, { state: "UNKNOWN", error, due: undefined });
    step.blocked = mayRepeat ? "attempts_exhausted" : "unknown_outcome";
    world.park(agent, step.blocked, `step ${step.name}: ${error.message}`);
  }
}

export function withdraw(world: World, agent: AgentRecord, step: StepRecord): void {
  if (step.state === "CANCELLED") return;
  const { message } = step;
  if (message && (!message.call || world.calls.has(message.call))) agent.mailbox.push(message);
  world.conclude(agent, step, failure("step_cancelled", "the program cancelled this step"));
  Object.assign(step, { state: "CANCELLED", message: undefined });
}

/** Cancels steps, and fibers whose names end with a slash. */
export function cancelSteps(world: World, agent: AgentRecord, names: string[]): void {
  for (const name of names) {
    const prefix = name.endsWith("/") ? name : `${name}/`;
    for (const step of agent.steps.values()) {
      if (step.name.startsWith(prefix) && !isFinished(step) && !step.request.cleanup) withdraw(world, agent, step);
    }
    withdraw(world, agent, agent.steps.get(name) ?? record(world, agent, { name, stash: 0, cleanup: false }));
  }
  agent.mailbox.sort((a, b) => Number(a.id) - Number(b.id));
  world.deliver(agent);
}
