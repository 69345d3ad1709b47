// Keeps fork points and creates forks, by the rules of `crates/core/agents`.

import { cpSync, rmSync } from "node:fs";

import type { Entry } from "../program.ts";
import type { Stash } from "../wire.ts";
import { filesDigest } from "./adoption.ts";
import { Unsupported } from "./errors.ts";
import { type ActionFields, type AgentRecord, Refusal, type StepRecord, hasOutcome } from "./records.ts";
import type { World } from "./world.ts";

const POINTS_KEPT = 100;
const TURN_FORKS_MAX = 100;

/** An agent between two turns. */
export interface ForkPoint {
  turn: number;
  entry: Entry;
  epoch: number;
  stashes: [string, Stash][];
  steps: StepRecord[];
  directory: string;
  timers: [name: string, every: number][];
  topics: string[];
  /** Why no fork can start here. */
  obstacle: string | undefined;
}

function copyFiles(from: string, to: string): string {
  rmSync(to, { recursive: true });
  cpSync(from, to, { recursive: true, verbatimSymlinks: true });
  return to;
}

/** `openPrefix` selects the steps of the open turn, which are left out. */
function capture(world: World, agent: AgentRecord, directory: string, openPrefix?: string): ForkPoint {
  const isKept = (name: string) => !(openPrefix && name.startsWith(openPrefix));
  const steps = [...agent.steps.values()].filter(({ name }) => isKept(name));
  const child = world.agents.values().find((other) => other.parent === agent && !other.isFork && !other.finished);
  const open = steps.find((step) => !hasOutcome(step));
  return {
    ...{ turn: agent.lastTurn, entry: agent.entry, epoch: agent.epoch, directory, topics: [...agent.topics] },
    stashes: [...agent.stashes].filter(([fiber]) => isKept(fiber)),
    steps: steps.map((step) => ({ ...step })),
    timers: [...agent.timers].map(([name, { every }]) => [name, every]),
    obstacle: child ? `its sub-agent ${child.name} was active` : open && `step ${open.name} was unfinished`,
  };
}

function copy(world: World, original: AgentRecord, name: string, point: ForkPoint, parent?: AgentRecord): AgentRecord {
  if (point.obstacle) throw new Refusal("wrong_state", `agent ${original.name} cannot be forked, because ${point.obstacle}`);
  const fork = world.create(name, point.entry, original.input, parent);
  Object.assign(fork, { isFork: true, turnsBefore: point.turn, epoch: point.epoch, sequence: original.sequence });
  fork.queries = [...original.queries];
  for (const [fiber, stash] of point.stashes) fork.stashes.set(fiber, stash);
  for (const step of point.steps) fork.steps.set(step.name, { ...step });
  copyFiles(point.directory, fork.saved);
  return fork;
}

export interface ForkRequest {
  at?: number;
  entry?: Entry;
  keepTriggers?: boolean;
}

/** Creates a top-level fork. */
export function forkAgent(world: World, original: AgentRecord, name: string, request: ForkRequest): AgentRecord {
  const { at = original.lastTurn, entry, keepTriggers } = request;
  const point = original.points.get(at);
  if (!point) throw new Refusal("not_found", `agent ${original.name} has no fork point after turn ${at}`);
  const { type, key } = original;
  const segment = name.slice(name.lastIndexOf("/") + 1);
  if (name !== (type ? `${type}/${segment}` : segment)) {
    const rule = type ? `name it ${type}/KEY` : "use a name without /";
    throw new Refusal("invalid", `a fork of ${original.name} cannot be called ${name}; ${rule}`);
  }
  const fork = Object.assign(copy(world, original, name, point), { type, key });
  if (entry) Object.assign(fork, { entry, epoch: fork.epoch + 1 });
  if (keepTriggers) {
    for (const topic of point.topics) fork.topics.add(topic);
    for (const [timer, every] of point.timers) fork.timers.set(timer, { every, due: world.now + every });
  }
  return fork;
}

/** Finds an agent to message, call or join. A fork cannot reach the one whose key it has. */
export function findRecipient(world: World, sender: AgentRecord, name: string): AgentRecord {
  const keyed = sender.type && `${sender.type}/${sender.key}`;
  let root = sender;
  while (root.parent) root = root.parent;
  if (root.isFork && name.split("/", 2).join("/") === keyed && root.name !== keyed) {
    const fix = "build the program's own address from its name, not from its key";
    throw new Refusal("forbidden", `fork ${root.name} has the key of ${keyed}, and cannot reach that agent or its sub-agents; ${fix}`);
  }
  return world.find(name);
}

/** Performs a `fork` action. */
export function forkSelf(world: World, agent: AgentRecord, { name, budget }: ActionFields): { name: string } {
  const [{ turnStep }, segment] = [agent, `t${agent.lastTurn + 1}-${name}`];
  if (budget) throw new Unsupported("the runner has no budgets");
  if (!turnStep?.message) throw new Refusal("wrong_state", "an agent can fork itself only inside a turn");
  if (!/^[a-z0-9-]{1,62}[a-z0-9]$/.test(segment)) throw new Refusal("invalid", `invalid fork name ${name}; use a-z, 0-9 and -`);
  if (agent.turnForks.length >= TURN_FORKS_MAX) throw new Refusal("limit_reached", `a turn can have at most ${TURN_FORKS_MAX} forks`);
  const point = capture(world, agent, agent.saved, turnStep.name.slice(0, turnStep.name.lastIndexOf("/") + 1));
  const fork = copy(world, agent, `${agent.name}/${segment}`, point, agent);
  fork.baseFiles = filesDigest(agent.saved);
  agent.turnForks.push(fork);
  return { name: fork.name };
}

/** Applies the adoption of the turn that has just stashed, cancels its forks and keeps a point. */
export function closeTurn(world: World, agent: AgentRecord, fiber: string, succeeded: boolean): void {
  const { adoption, turnForks, points } = agent;
  if (adoption && succeeded) {
    const [own, theirs] = [agent, adoption.fork].map(({ stashes }) => stashes.get(fiber));
    if (adoption.state && own && theirs) agent.stashes.set(fiber, { ...own, state: theirs.state });
    copyFiles(adoption.fork.saved, agent.saved);
    agent.run?.kill();
  }
  for (const fork of turnForks.filter(({ finished }) => !finished)) {
    if (fork.turnStep?.message) world.cancel(fork);
    else world.finish(fork, "CANCELLED");
  }
  Object.assign(agent, { turnForks: [], adoption: undefined });
  if (agent.parent) return;
  const dropped = agent.lastTurn - POINTS_KEPT;
  const directory = points.get(dropped)?.directory ?? world.newDirectory();
  points.delete(dropped);
  points.set(agent.lastTurn, capture(world, agent, copyFiles(agent.saved, directory)));
}
