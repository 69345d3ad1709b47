// Defines agents, and starts, joins and cancels sub-agents.

import { type ActionOptions, type WaitOptions, action, unchanged } from "./action.ts";
import { type Duration, span } from "./duration.ts";
import { ignore } from "./errors.ts";
import { type ExternalOptions, launch, register } from "./launch.ts";
import type { Pending } from "./pending.ts";
import type { Entry } from "./program.ts";
import { type Recipient, nameOf } from "./recipient.ts";
import { currentScope, readingScope } from "./scope.ts";

/** Limits for a sub-agent and everything that it starts. */
export interface Budget {
  cpuTime?: Duration;
  wallTime?: Duration;
  tokens?: number;
  cost?: number;
}

export interface SpawnOptions extends ActionOptions {
  budget?: Budget;
}

/** An input, which is optional if its type allows `undefined`, and options. */
export type InputAnd<Input, Options> = undefined extends Input ? [input?: Input, options?: Options] : [input: Input, options?: Options];

/** A sub-agent. */
export interface Child<Output> {
  /** The full name. */
  readonly name: string;
  /** Waits for the result. Rejects with `StepFailed` if the sub-agent failed or was cancelled. */
  result(options?: WaitOptions): Pending<Output>;
}

/** Code that runs as an agent, or as a sub-agent with a `Handle`. */
export interface Program<Input, Output, Handle> {
  /** @internal */
  readonly entry: Entry;
  /**
   * Runs the program, or in a sub-agent the code that it was spawned for. Define all agents first.
   * Unless the agent is external, the process exits if the agent does not complete.
   */
  run(options?: ExternalOptions): Promise<Output>;
  /** Starts the code as a sub-agent. `name` is the last segment of its name. */
  spawn(name: string, ...rest: InputAnd<Input, SpawnOptions>): Pending<Handle>;
}

export type Agent<Input, Output> = Program<Input, Output, Child<Output>>;

/** Defines an agent. Its input and result are JSON, and an uncaught error fails it. */
export function agent<Input, Output>(name: string, main: (input: Input) => Output): Agent<Input, Awaited<Output>> {
  return program({ name, main }, child<Awaited<Output>>);
}

export function program<Input, Output, Handle>(entry: Entry, handle: (name: string) => Handle): Program<Input, Output, Handle> {
  register(entry);
  return {
    entry,
    run: (options) => launch(entry, options) as Promise<Output>,
    spawn(name, ...[input, options]) {
      currentScope().session.spawned.set(entry.name, entry);
      return spawnAction({ name, entry: entry.name, input }, options ?? {}, handle);
    },
  };
}

function child<Output>(name: string): Child<Output> {
  return { name, result: (options) => join<Output>(name, options) };
}

export function budgetFields(limits: Budget | undefined): object | undefined {
  return limits && { cpu_time: span(limits.cpuTime), wall_time: span(limits.wallTime), tokens: limits.tokens, cost: limits.cost };
}

function spawnAction<Handle>(fields: object, options: SpawnOptions, handle: (name: string) => Handle): Pending<Handle> {
  const budget = budgetFields(options.budget);
  return action("spawn", { ...fields, budget }, options, ({ name }: { name: string }) => handle(name));
}

/** Starts a sub-agent that runs another command with this agent's image and files. */
export function spawn<Output = unknown>(
  name: string,
  command: readonly string[],
  input?: unknown,
  options: SpawnOptions = {},
): Pending<Child<Output>> {
  return spawnAction({ name, command, input }, options, child<Output>);
}

/** Waits for any agent's result. Rejects with `StepFailed` if it failed or was cancelled. */
export function join<Output = unknown>(agent: Recipient, options: WaitOptions = {}): Pending<Output> {
  return action("join", { agent: nameOf(agent) }, options, unchanged<Output>);
}

/** Cancels a descendant. */
export function cancel(agent: Recipient, options: ActionOptions = {}): Pending<void> {
  return action("cancel", { agent: nameOf(agent) }, options, ignore);
}

/** The agent as it was when this process started. */
export interface AgentInfo {
  /** The full name, such as `editor/writer`. */
  name: string;
  namespace: string;
  /** The deployed type that the agent or its ancestor belongs to. */
  type: string | undefined;
  /** The key within that type. A fork has its original's key, so only `name` is the agent's address. */
  key: string | undefined;
  /** Counts the agent's runs from 1. */
  fence: number;
  cancelled: boolean;
}

/** Describes the running agent. */
export function info(): AgentInfo {
  const { started, environment } = readingScope().session;
  const { name, namespace, fence, cancelled } = started;
  return { name, namespace, type: environment.type, key: environment.key, fence, cancelled };
}
