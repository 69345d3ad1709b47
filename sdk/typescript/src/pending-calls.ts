// Tracks the tool calls that a model has requested and that have not run, such as those awaiting approval.
//
// The server ends a skipped turn without the program, so nothing records which of them that turn has run.

import type { Change } from "./changes.ts";
import type { Json } from "./values.ts";

// Stashes hold this key, but only while a call is pending.
const STATE_KEY = "pendingCalls";
const PENDING_MAX = 1000;

/** The turn that wrote the entry, and whether each call may have run. */
type Entry = { turn: number; calls: [string, boolean][] };

/** Additions to the stash that ends a turn. `commit` starts the next turn. */
export interface CallsUpdate {
  fields: Record<string, Json>;
  changes: Change[];
  commit(): void;
}

export class PendingCalls {
  #saved: Entry | undefined;
  #before: Entry["calls"];
  #calls: Map<string, boolean>;

  constructor(stash: Json | undefined, lastTurn: number) {
    const saved = (this.#saved = (stash as Record<string, Entry> | undefined)?.[STATE_KEY]);
    this.#before = saved?.calls.map(([call, mayHaveRun]) => [call, mayHaveRun || saved.turn !== lastTurn]) ?? [];
    this.#calls = new Map(this.#before);
  }

  request(call: string): void {
    this.#calls.delete(call);
    this.#calls.set(call, false);
  }

  finish(call: string): void {
    this.#calls.delete(call);
  }

  /** Returns whether an operator skipped a turn while the call was pending. */
  mayHaveRun(call: string): boolean {
    return this.#calls.get(call) ?? false;
  }

  update(turn: number, rollsBack: boolean): CallsUpdate {
    const calls = (rollsBack ? this.#before : [...this.#calls]).slice(-PENDING_MAX);
    const entry = calls.length > 0 ? { turn, calls } : undefined;
    return {
      fields: entry ? { [STATE_KEY]: entry } : {},
      changes: this.#changes(entry),
      commit: () => {
        [this.#saved, this.#before, this.#calls] = [entry, calls, new Map(calls)];
      },
    };
  }

  #changes(entry: Entry | undefined): Change[] {
    if (!entry) return this.#saved ? [{ path: [STATE_KEY], delete: true }] : [];
    const hasSameCalls = JSON.stringify(entry.calls) === JSON.stringify(this.#saved?.calls);
    return [hasSameCalls ? { path: [STATE_KEY, "turn"], value: entry.turn } : { path: [STATE_KEY], value: entry }];
  }
}
