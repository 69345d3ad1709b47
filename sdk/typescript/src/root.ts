// Adds a stash to a loop that has run without one.

import { UsageError } from "./errors.ts";
import { type Fiber, open } from "./fibers.ts";
import { ancestors } from "./history.ts";
import { currentScope } from "./scope.ts";
import { commitStash } from "./stashes.ts";
import { decode, encode } from "./values.ts";

/**
 * Returns a fiber for the rest of the program that, unlike `fiber`, renames no recorded step.
 *
 * Call it once, just before a loop, and continue from its `state`. Its `stash` saves nothing while old iterations
 * are being replayed, and then drops them all. Steps before this call stay recorded.
 */
export function rootFiber<State>(initial: State): Fiber<State> {
  const scope = currentScope();
  const { claimed, dispatcher, history, stashes } = scope.session;
  if (scope.path) throw new UsageError(`rootFiber cannot be used inside ${scope.path}; stash that fiber instead`);
  // A renewed wait has a suffix.
  const isEarlier = (name: string) => [name, ...ancestors(name)].some((path) => claimed?.has(path.replace(/\+\d+$/, "")));
  if (!claimed || [...stashes.keys()].some(isEarlier)) {
    throw new UsageError("a root stash would drop an earlier stash; call rootFiber once, before any fiber that stashes");
  }
  const [active] = dispatcher.waiters;
  if (active && !active.paused) throw new UsageError(`step ${active.name} is still open; await it before calling rootFiber`);
  // These steps come before the state, so each start requests them again.
  const keep = [...new Set([...claimed, ...[...history.sequences.keys()].filter(isEarlier)])];
  scope.session.claimed = undefined;
  let isCaughtUp = false;
  const root = open(scope, decode(encode(initial, "root: state")) as State, async (_, fields) => {
    isCaughtUp ||= !history.isAhead() && !history.hasUnreadMessage();
    if (isCaughtUp) await commitStash(scope, () => ({ ...fields(), keep }));
  });
  if (scope.stash) scope.advance(scope.stash);
  return root;
}
