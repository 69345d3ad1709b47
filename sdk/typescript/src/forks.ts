// Lets an actor try several things from the same state and files, and continue from the best.

import { type ActionOptions, action } from "./action.ts";
import { type SpawnOptions, budgetFields } from "./agents.ts";
import { UsageError, ignore } from "./errors.ts";
import type { Pending } from "./pending.ts";
import { type Recipient, nameOf } from "./recipient.ts";
import { currentScope } from "./scope.ts";

function openTurn(what: string) {
  const { turn, session } = currentScope();
  if (!turn) throw new UsageError(`${what} works only in a turn; call it from a method of an actor`);
  if (!session.started.features?.includes("forks")) {
    throw new UsageError(`${what} needs a newer Prism; upgrade all servers and this agent's node`);
  }
  currentScope().checkCanSave(what);
  return turn;
}

/**
 * Creates a copy of this actor, and returns its full name. The actor's `at` gives a handle for it.
 * The fork has the state from before this turn and the present files. It is a sub-agent that shares
 * this agent's budget, and it is cancelled when the turn ends.
 */
export function fork(name: string, options: SpawnOptions = {}): Pending<string> {
  openTurn("fork");
  return action("fork", { name, budget: budgetFields(options.budget) }, options, (result: { name: string }) => result.name);
}

export interface AdoptOptions extends ActionOptions {
  /** Also take the fork's state, in which case this turn must not change the actor's own. Default: true. */
  state?: boolean;
  /** Discard the changes that the actor has made to its files since it created the fork. Default: false. */
  overwriteFiles?: boolean;
}

/**
 * Continues with a fork's files and state, once this turn has ended without an error.
 * Rejects with `AdoptionConflict` if the actor has changed its files since it created the fork.
 * The rest of the turn cannot use the files, because they are still the old ones.
 */
export function adopt(chosen: Recipient, { state = true, overwriteFiles = false, ...options }: AdoptOptions = {}): Pending<void> {
  openTurn("adopt").mayAdopt = true;
  return action("adopt", { fork: nameOf(chosen), state, overwrite_files: overwriteFiles }, options, ignore);
}
