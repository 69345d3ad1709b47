// Agents that serve typed methods, and the handles that call them.

import type { WaitOptions } from "./action.ts";
import { type InputAnd, type Program, program } from "./agents.ts";
import { Cancelled, UsageError, describe } from "./errors.ts";
import { fiber } from "./fibers.ts";
import { type Message, call, receive, reply, replyError } from "./messages.ts";
import type { Pending } from "./pending.ts";
import { query, read } from "./queries.ts";
import { type Recipient, nameOf } from "./recipient.ts";
import { currentScope } from "./scope.ts";
import { decode, encode } from "./values.ts";

/** Functions that take the actor's state and a call's body. */
export type Methods<State> = Record<string, (state: State, body: never) => unknown>;

export interface ActorDefinition<Input, State, Writers, Readers> {
  /** Returns the initial state. It runs at every start, so an upgrade can add properties. */
  init: (input: Input) => State | Promise<State>;
  /** These run one at a time and may change the state, which is saved with the directory after each call. */
  methods: Writers & Methods<NoInfer<State>>;
  /** These are synchronous, get a copy of the state, and answer while another method waits. */
  readOnly?: Readers & Methods<NoInfer<State>>;
  /** JSON Schemas, against which Prism checks calls and replies. Without them, nothing checks a caller's body. */
  schemas?: { [Name in keyof NoInfer<Writers & Readers>]?: { input?: object; output?: object } };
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

/** Defines an agent that serves its methods until it is cancelled or its parent ends. */
export function actor<Input, State extends object, Writers, Readers = unknown>(
  name: string,
  definition: ActorDefinition<Input, State, Writers, Readers>,
): Actor<Input, Writers & Readers> {
  const names = [...Object.keys(definition.methods), ...Object.keys(definition.readOnly ?? {})];
  const taken = names.find((method, at) => RESERVED.includes(method) || names.indexOf(method) < at);
  if (taken) throw new UsageError(`actor ${name} cannot have a method ${taken}, because the name is taken; rename it`);
  const schemas: Record<string, object | undefined> = definition.schemas ?? {};
  const methods = Object.fromEntries(names.map((method) => [method, Object.hasOwn(schemas, method) ? { ...schemas[method] } : {}]));
  const at = (agent: Recipient) => {
    const calls = names.map((method) => [method, (body?: unknown, options?: WaitOptions) => call(agent, method, body, options)]);
    return { name: nameOf(agent), ...Object.fromEntries(calls) } as ActorHandle<Writers & Readers>;
  };
  const main = async (input: Input) => serve(await definition.init(input), definition.methods, definition.readOnly ?? {});
  return { ...program<Input, never, ActorHandle<Writers & Readers>>({ name, main, methods }, at), at };
}

function serve<State extends object>(initial: State, writers: Methods<State>, readers: Methods<State>): Promise<never> {
  const { session } = currentScope();
  if (Object.getPrototypeOf(initial) !== Object.prototype) throw new UsageError("the state of an actor must be a plain object");
  const known = Object.keys(initial);
  return fiber("calls", { state: initial, known }, async (calls): Promise<never> => {
    const added = Object.entries(initial).filter(([key]) => !calls.state.known.includes(key));
    let state = { ...Object.fromEntries(added), ...calls.state.state };
    const handlers = new Map<string, (body: never) => unknown>();
    for (const [name, method] of Object.entries(writers)) handlers.set(name, (body) => method(state, body));
    for (const [name, method] of Object.entries(readers)) {
      const handler = (body: unknown) => method(decode(encode(state, "state")) as State, (body ?? undefined) as never);
      query(name, handler);
      // A call that arrived before the method was declared read-only is an ordinary message.
      handlers.set(name, (body) => read(session, () => handler(body)));
    }
    for (;;) {
      await dispatch(handlers, await receive());
      await calls.stash({ state, known });
      state = calls.state.state;
    }
  });
}

/** Serves a call. A plain message runs the method that its subject names, without a reply. */
async function dispatch(handlers: Map<string, (body: never) => unknown>, message: Message): Promise<void> {
  try {
    const handler = handlers.get(message.subject ?? "");
    if (!handler) throw new UsageError(`no method ${JSON.stringify(message.subject)}; use one of ${[...handlers.keys()].join(", ")}`);
    const result = await handler((message.body ?? undefined) as never);
    if (message.call) await reply(message, result);
  } catch (error) {
    if (error instanceof Cancelled) throw error;
    currentScope().session.environment.log(`the method ${message.subject} failed`, error);
    if (message.call) await replyError(message, describe(error));
  }
}
