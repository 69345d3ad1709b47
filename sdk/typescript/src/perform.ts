// Turns a call into the promise that the program gets.

import { INTERRUPTED, callMemo } from "./carried.ts";
import { ignore } from "./errors.ts";
import { type Pending, pending } from "./pending.ts";
import { type Scope, segment } from "./scope.ts";
import type { Json } from "./values.ts";
import type { Call, Waiter } from "./waiter.ts";
import { type StepView, resultOf } from "./wire.ts";

const functions = new Set<string>();

/** Registers a step function, by which Prism tells a renamed function from an added one. */
export function define(label: string, fixed: boolean): void {
  functions.add(segment(fixed ? label : `${label}:000000000000`));
}

/** Returns the field `defined` for a step that could repeat the effect of a function that it replaces. */
export function defined({ session }: Scope, name: string): string[] | undefined {
  const { history, started } = session;
  // A fork's first run already has recorded steps.
  const hasHistory = started.fence > 1 || history.sequences.size > 0;
  return hasHistory && !history.sequences.has(name) ? [...functions, ...history.markers] : undefined;
}

/** Starts a call. Inside a step, the call ends with the attempt. */
export function begin(call: Call): Waiter {
  const { attempt, session } = call.scope;
  if (!call.scope.cleanup) attempt?.signal.throwIfAborted();
  call.scope.turn?.edits.noteCall(call.scope, call.name);
  const waiter = session.dispatcher.add(call);
  if (!attempt) return waiter;
  const settled = waiter.settled.promise;
  const stop = () => {
    // Other actions continue, so that the next attempt finds them.
    const stopped = session.dispatcher.withdraw(waiter, { keep: !call.renewable });
    if (stopped && attempt.signal.aborted) waiter.settled.reject(attempt.signal.reason);
  };
  const forget = () => {
    attempt.nested.delete(settled);
    attempt.waits.delete(stop);
  };
  if (call.kind === "local") attempt.nested.add(settled);
  else attempt.waits.add(stop);
  settled.finally(forget).catch(ignore);
  return waiter;
}

export function outcomeOf<T>(waiter: Waiter, decode: (result: Json) => T): Promise<T> {
  return waiter.settled.promise.then((step) => decode(resultOf(step as StepView)));
}

export function perform<T>(call: Call, decode: (result: Json) => T): Pending<T> {
  const { name, scope } = call;
  const memo = scope.attempt ? undefined : callMemo();
  const kept = name && memo?.recall(name);
  if (kept) {
    memo?.remember(kept);
    return pending(Promise.resolve(kept).then(resultOf).then(decode), () => false);
  }
  const waiter = begin(call);
  if (memo && name) {
    const noteRefusal = (error: unknown) => {
      const isInterrupted = error === scope.turn?.edits.refusal?.error && scope.session.history.open.has(name);
      // Without an outcome, the step would run again in a later turn.
      if (isInterrupted) memo.remember({ name, state: "FAILED", error: INTERRUPTED });
    };
    waiter.settled.promise.then((step) => step && memo.remember({ ...step, name }), noteRefusal);
  }
  return pending(outcomeOf(waiter, decode), () => call.scope.session.dispatcher.cancel(waiter));
}

/** Runs `work` between two ticks. */
export async function barrier(scope: Scope, work: () => Promise<unknown>): Promise<void> {
  await begin({ kind: "barrier", scope, run: () => work().then(() => undefined) }).settled.promise;
}

/** Waits until the program has reacted to the last outcome. */
export function nextTick(scope: Scope): Promise<void> {
  return barrier(scope, () => Promise.resolve());
}
