// Saves and restores an actor's state. Journals hold the form of its stash, `{state, known}`.

import { type Change, changesBetween } from "./changes.ts";
import { UsageError, ValueError } from "./errors.ts";
import { type Snapshot, load, update } from "./snapshot.ts";
import { type Json, VALUE_BYTES_MAX, decode, encode, jsonBytes } from "./values.ts";

/** `known` lists the properties that `init` returned, so that one which a method deleted stays deleted. */
type Stored = { state: Json; known: string[] };

/** The state at the end of a turn, whole and as changes to the last stash. */
export interface StateUpdate {
  state: Json;
  /** Absent if Prism has no state yet. */
  changes: Change[] | undefined;
  /** Whether the turn has changed the state. `changes` can also have the properties that `init` has added. */
  hasChanged: boolean;
  /** Continues from this state, once Prism has stored it. */
  commit(): void;
}

export class ActorState {
  readonly #known: string[];
  #stored: Stored | undefined;
  #snapshot: Snapshot;
  /** The state at the end of the last turn. */
  #committed: Json;

  constructor(initial: object, stash: Json | undefined) {
    if (Object.getPrototypeOf(initial) !== Object.prototype) throw new UsageError("the state of an actor must be a plain object");
    // Skipping the first turn leaves an empty object.
    const stored = (this.#stored = (stash as Partial<Stored> | undefined)?.known ? (stash as Stored) : undefined);
    this.#known = Object.keys(initial);
    const added = Object.entries(initial).filter(([key]) => !stored?.known.includes(key));
    const merged = () => ({ ...Object.fromEntries(added), ...(stored && (decode(stored.state) as object)) });
    this.#snapshot = load(stored && added.length === 0 ? stored.state : encode(merged(), "state"));
    this.#committed = this.#snapshot.json;
  }

  /** The object that methods change. */
  get value(): object {
    return this.#snapshot.value as object;
  }

  /** Throws `ValueError` if the state cannot be saved. */
  update(): StateUpdate {
    const snapshot = update(this.value, this.#snapshot, "state");
    const state = { state: snapshot.json, known: this.#known };
    const stored = this.#stored;
    const changes = stored && (["state", "known"] as const).flatMap((key) => changesBetween([key], stored[key], state[key]));
    const commit = () => {
      this.#stored = state;
      this.#snapshot = snapshot;
      this.#committed = snapshot.json;
    };
    const hasChanged = changesBetween(["state"], this.#snapshot.json, snapshot.json).length > 0;
    return { state, changes, hasChanged, commit };
  }

  /** Returns a text that differs once the state does, or nothing while the state cannot be saved. */
  fingerprint(): string | undefined {
    try {
      const { state, changes } = this.update();
      return JSON.stringify(changes ?? state);
    } catch {
      return undefined;
    }
  }

  /** Returns the current state for `rollBack`. Throws `ValueError` if Prism could not store it. */
  savepoint(): Json {
    const { json } = update(this.value, this.#snapshot, "state");
    if (jsonBytes(json) > VALUE_BYTES_MAX) throw new ValueError("state", "exceeds 16 MiB; keep large data in a file");
    return json;
  }

  /** Returns to a savepoint of this turn, or else to the end of the last turn. */
  rollBack(savepoint = this.#committed): void {
    this.#snapshot = load(savepoint);
  }
}
