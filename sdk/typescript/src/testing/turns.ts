// Stashes, the turns that they end, and the upgrades that wait for those.

import type { Change } from "../changes.ts";
import type { StashFields } from "../stashes.ts";
import { type Json, VALUE_BYTES_MAX, jsonBytes } from "../values.ts";
import type { TurnOutcome } from "../wire.ts";
import { checkAdoption } from "./adoption.ts";
import { closeTurn } from "./forks.ts";
import { withdraw } from "./journal.ts";
import { type AgentRecord, Refusal, hasOutcome, lastLabel } from "./records.ts";
import type { World } from "./world.ts";

export interface StashRequest extends StashFields {
  fiber: string;
  number: number;
}

export function stash(world: World, agent: AgentRecord, { fiber, number, state = null, changes, turn, keep }: StashRequest): void {
  const [prefix, kept] = [fiber && `${fiber}/`, new Set(keep)];
  const next = changes?.reduce(changed, agent.stashes.get(fiber)?.state ?? {}) ?? state;
  if (jsonBytes(next) > VALUE_BYTES_MAX) throw new Refusal("too_large", "a state can have at most 16 MiB");
  if (turn && !("error" in turn)) checkAdoption(agent, turn.changed_state ?? false);
  if (turn) endTurn(world, agent, prefix, number, turn);
  for (const step of agent.steps.values()) {
    if (!step.name.startsWith(prefix) || step.name === prefix) continue;
    if (hasOutcome(step) && !kept.has(step.name)) agent.steps.delete(step.name);
    else step.skippable = true;
  }
  for (const inner of agent.stashes.keys()) if (inner.startsWith(prefix)) agent.stashes.delete(inner);
  agent.stashes.set(fiber, { number, state: next });
  if (turn) closeTurn(world, agent, fiber, !("error" in turn));
}

export function changed(state: Json | undefined, change: Change): Json {
  const [key, ...path] = change.path;
  if (key === undefined) return "append" in change ? (state as Json[]).slice(0, change.keep).concat(change.append) : valueOf(change);
  const object = (state ?? {}) as Record<string, Json>;
  if (path.length === 0 && "delete" in change) return Object.fromEntries(Object.entries(object).filter(([other]) => other !== key));
  return { ...object, [key]: changed(object[key], { ...change, path }) };
}

function valueOf(change: Change): Json {
  return "value" in change ? change.value : null;
}

function endTurn(world: World, agent: AgentRecord, prefix: string, number: number, outcome: TurnOutcome): void {
  const { turnStep } = agent;
  if (!turnStep?.message) throw new Refusal("wrong_state", `agent ${agent.name} has no turn in progress`);
  const { body, call } = turnStep.message;
  const [result, error] = "error" in outcome ? [undefined, outcome.error] : [outcome.result, undefined];
  if (call) world.reply(call, error ? { error: { code: "step_failed", ...error } } : { result: result ?? null });
  const steps = [...agent.steps.keys()].filter((name) => name.startsWith(prefix) && name !== turnStep.name).map(lastLabel);
  agent.turns.push({ number, state: error ? "FAILED" : "COMPLETED", body, result, error: error?.message, steps });
  agent.turnStep = undefined;
}

/** Fails the open turn with the state that it began with. */
export function skipTurn(world: World, agent: AgentRecord): void {
  const { turnStep } = agent;
  const fiber = turnStep?.name.slice(0, turnStep.name.lastIndexOf("/")) ?? "";
  const error = { message: "an operator skipped the turn", kind: "Error" };
  for (const step of agent.steps.values()) {
    if (!step.name.startsWith(`${fiber}/`)) continue;
    step.blocked = undefined;
    if (!hasOutcome(step)) withdraw(world, agent, step);
  }
  stash(world, agent, { fiber, number: (agent.stashes.get(fiber)?.number ?? 0) + 1, changes: [], turn: { error } });
}

/** Replaces the program, unless no upgrade waits or a turn delays it. */
export function applyUpgrade(agent: AgentRecord): boolean {
  const needsFix = (agent.state === "PARKED" || agent.state === "FAILED") && agent.reason !== "unknown_outcome";
  if (!agent.upgrade || (agent.turnStep?.message && !needsFix)) return false;
  Object.assign(agent, { entry: agent.upgrade, upgrade: undefined, epoch: agent.epoch + 1, addedStep: undefined });
  agent.skipped.clear();
  agent.run?.kill();
  return true;
}
