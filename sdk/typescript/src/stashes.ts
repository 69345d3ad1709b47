// Replaces a fiber's steps with a state.

import type { Change } from "./changes.ts";
import { StepCancelled, UsageError, ignore } from "./errors.ts";
import { barrier, nextTick } from "./perform.ts";
import { type Scope, currentScope } from "./scope.ts";
import type { Json } from "./values.ts";
import type { Waiter } from "./waiter.ts";
import type { TurnOutcome } from "./wire.ts";

/** The fields of a `stash` call, other than the fiber and the number. */
export interface StashFields {
  state?: Json;
  changes?: Change[];
  turn?: TurnOutcome;
  keep?: string[];
}

/** A stash that leaves the steps in the journal, and that Prism does not learn of. */
export interface KeptStash {
  keepsSteps: true;
  /** Whether to save the directory, which an earlier process may have done. */
  saves: boolean;
}

/** A replay starts after the code that began these steps, so nothing would read their outcomes. */
function unread({ session: { dispatcher }, prefix, attempt }: Scope): Waiter[] {
  dispatcher.endTick();
  return [...dispatcher.waiters].filter(({ name, call }) => name && name.startsWith(prefix) && call.scope.attempt === attempt);
}

/** Returns a call that a stash of `scope` would wait for. */
export function openWork(scope: Scope): Waiter | undefined {
  return unread(scope).find(({ call }) => call.kind !== "wait");
}

/** Sends a fiber's next stash. It calls `fields` once the fiber's open work has finished. */
export async function commitStash(scope: Scope, fields: () => StashFields | KeptStash): Promise<void> {
  const [caller, { session, path }] = [currentScope(), scope];
  caller.checkCanSave("a stash");
  if (caller.attempt !== scope.attempt) throw new UsageError(`a step cannot stash its fiber ${path}; stash after the step`);
  for (let active; (active = openWork(scope)); ) {
    for (const { call } of unread(scope)) call.scope.beforeStash?.();
    await active.settled.promise.catch(ignore);
    await nextTick(caller);
  }
  if (scope.stashing) throw new UsageError(`fiber ${path} is still stashing; await the stash before the next`);
  const body = { fiber: path, number: scope.stash + 1, ...fields() };
  const send = async () => {
    if (!("keepsSteps" in body)) await session.connection.send("stash", body);
    else if (body.saves && session.environment.directory) await session.connection.send("checkpoint", {});
  };
  for (const waiter of unread(scope)) {
    // A paused receive has no open step, and can resume after the stash.
    if (waiter.paused) session.dispatcher.withdraw(waiter);
    else session.dispatcher.cancel(waiter, new StepCancelled(waiter.name, "its fiber stashed"));
  }
  scope.stashing = true;
  try {
    await barrier(caller, send);
  } finally {
    scope.stashing = false;
  }
  if ("keepsSteps" in body) return scope.advance(scope.stash, scope.kept + 1);
  scope.advance(body.number);
  forgetDropped(scope);
}

/** Forgets the steps and the inner stashes that a stash of this scope has dropped. */
export function forgetDropped({ session, prefix }: Scope): void {
  session.claimed = undefined;
  session.cancellations.forget(prefix);
  session.journal.forget(prefix);
  for (const inner of session.stashes.keys()) if (inner.startsWith(prefix)) session.stashes.delete(inner);
}
