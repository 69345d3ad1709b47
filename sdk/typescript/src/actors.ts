// Agents that serve messages and typed methods, and the handles that call them.

import type { WaitOptions } from "./action.ts";
import { type InputAnd, type Program, program } from "./agents.ts";
import { UsageError } from "./errors.ts";
import { call } from "./messages.ts";
import type { Pending } from "./pending.ts";
import { type Recipient, nameOf } from "./recipient.ts";
import { type ActorCode, TurnLoop } from "./turns.ts";

/** Functions that take the actor's state and a call's body. */
export type Methods<State> = Record<string, (state: State, body: never) => unknown>;

interface Schemas {
  input?: object;
  output?: object;
}

/** The result of `onMessage` in a definition without one. */
type NoHandler = "the actor has no onMessage";
type Handler<Body, Result> = [Result, NoHandler] extends [NoHandler, Result] ? unknown : { onMessage(state: never, body: Body): Result };

export interface ActorDefinition<Input, State, Writers, Readers, Body = unknown, Result = unknown> {
  /** Returns the initial state. It runs at every start, so an upgrade can add properties. */
  init: (input: Input) => State | Promise<State>;
  /**
   * Gets the body of each message whose subject names no method, and is callable as the method `onMessage`.
   * If it throws, the turn fails and the state returns to its last saved value.
   */
  onMessage?: (state: NoInfer<State>, body: Body) => Result;
  /** These run one at a time and may change the state, which is saved with the directory even if they throw. */
  methods?: Writers & Methods<NoInfer<State>>;
  /** These are synchronous, get a copy of the state, and answer while another method waits. */
  readOnly?: Readers & Methods<NoInfer<State>>;
  /** JSON Schemas, against which Prism checks calls and replies. Without them, nothing checks a caller's body. */
  schemas?: { [Name in keyof NoInfer<Writers & Readers>]?: Schemas } & { onMessage?: Schemas };
}

/** An actor's full name, with a function for each method. */
export type ActorHandle<All> = { readonly name: string } & {
  readonly [Name in keyof All]: All[Name] extends (state: never, body: infer Body) => infer Result
    ? (...args: InputAnd<Body, WaitOptions>) => Pending<Awaited<Result>>
    : never;
};

export interface Actor<Input, All> extends Program<Input, never, ActorHandle<All>> {
  /** Returns a handle for an existing agent, or for a key of a deployed type. */
  at(agent: Recipient): ActorHandle<All>;
}

// A handle with `then` would be taken for a promise.
const RESERVED = ["name", "then"];

/** Defines an agent that serves one message or call at a time, until it is cancelled or its parent ends. */
export function actor<Input, State extends object, Writers = unknown, Readers = unknown, Body = unknown, Result = NoHandler>(
  name: string,
  definition: ActorDefinition<Input, State, Writers, Readers, Body, Result>,
): Actor<Input, Writers & Readers & Omit<Handler<Body, Result>, keyof (Writers & Readers)>> {
  const code: ActorCode = { writers: definition.methods ?? {}, readers: definition.readOnly ?? {}, onMessage: definition.onMessage };
  const names = [...Object.keys(code.writers), ...Object.keys(code.readers)];
  const taken = names.find((method, at) => RESERVED.includes(method) || names.indexOf(method) < at);
  if (taken) throw new UsageError(`actor ${name} cannot have a method ${taken}, because the name is taken; rename it`);
  if (code.onMessage && !names.includes("onMessage")) names.push("onMessage");
  const schemas: Record<string, object | undefined> = definition.schemas ?? {};
  const methods = Object.fromEntries(names.map((method) => [method, Object.hasOwn(schemas, method) ? { ...schemas[method] } : {}]));
  const at = (agent: Recipient) => {
    const calls = names.map((method) => [method, (body?: unknown, options?: WaitOptions) => call(agent, method, body, options)]);
    return { name: nameOf(agent), ...Object.fromEntries(calls) } as never;
  };
  const main = async (input: Input) => new TurnLoop(await definition.init(input), code).run();
  return { ...program<Input, never, never>({ name, main, methods }, at), at };
}
