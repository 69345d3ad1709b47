// Actions: the steps that Prism completes itself.

import { randomUUID } from "node:crypto";

import { type Duration, span } from "./duration.ts";
import type { Pending } from "./pending.ts";
import { defined, perform } from "./perform.ts";
import { type Scope, currentScope } from "./scope.ts";
import { type Json, digest, plain } from "./values.ts";
import type { Call } from "./waiter.ts";

export interface ActionOptions {
  /** A fixed name for the step. Using it with other arguments parks the agent. */
  name?: string;
}

export interface WaitOptions extends ActionOptions {
  /** Stop waiting after this long, and reject with `StepTimeout`. */
  timeout?: Duration;
  /** Whether Prism may stop an idle process during the wait. Default: true. */
  suspend?: boolean;
}

const WAITS = ["sleep", "receive", "approval", "join", "watch"];
const WORK = ["command", "job", "sweep", "call"];
// The actions that could repeat the effect of a function that they replace.
const EFFECTS = [...WORK, "send", "publish", "reply", "spawn", "cancel", "set"];

/** Further fields of the `step` call. */
export interface StepFields {
  writes?: boolean;
  turn?: true;
}

/** Names an action. */
export function actionCall(scope: Scope, kind: string, fields: object, options: WaitOptions, extra: StepFields = {}): Call {
  const action = plain(fields, kind);
  const identity = scope.identify(kind, digest(action), options.name);
  const request = {
    ...identity,
    ...extra,
    ...(extra.writes && scope.session.history.sequences.has(identity.name) && { writes: false }),
    [kind]: action,
    timeout: span(options.timeout),
    suspend: options.suspend,
    defined: EFFECTS.includes(kind) ? defined(scope, identity.name) : undefined,
    token: randomUUID(),
  };
  return {
    kind: WAITS.includes(kind) ? "wait" : WORK.includes(kind) ? "work" : "instant",
    scope,
    name: identity.name,
    renewable: WAITS.includes(kind) || (kind === "command" && scope.attempt !== undefined),
    run: ({ name }) => scope.session.connection.poll({ ...request, name }),
  };
}

export function action<T>(kind: string, fields: object, options: WaitOptions, decode: (result: never) => T): Pending<T> {
  return perform(actionCall(currentScope(), kind, fields, options), decode as (result: Json) => T);
}

/** Decodes a result that has the caller's type. */
export function unchanged<T>(result: T): T {
  return result;
}
