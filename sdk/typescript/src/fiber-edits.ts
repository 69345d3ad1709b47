// Saves a fiber's edits to the actor's state in its stash, because a replay skips the code before that.
//
// The code that precedes the first read of the fiber's `state` runs again in a replay. Its edits are therefore left out,
// and the others are repeated at that read. Without such a read, they are repeated when the fiber begins.

import { isDeepStrictEqual } from "node:util";

import type { Change } from "./changes.ts";
import { fill, itemsOf, kindOf, property } from "./containers.ts";
import { type Edit, applyEdit, recordOf, withEdits } from "./edits.ts";
import type { Scope } from "./scope.ts";
import { Shadow } from "./shadow.ts";
import type { StashFields } from "./stashes.ts";
import type { TurnEdits } from "./turn-edits.ts";
import { type Json, VALUE_BYTES_MAX } from "./values.ts";

// The stashes of an agent share 24 MiB, and the actor's state may need 16.
const BYTES_MAX = 4 << 20;
const COMPACT_BYTES_MIN = 16 << 10;

interface Stored {
  edits: Edit[];
  atRead: boolean;
  /** The properties that have grown in a head. */
  growing: string[];
}

/** The fields of a `stash` call. `commit` continues from them, once Prism has stored them. */
export interface FiberStash {
  fields: StashFields;
  commit(): void;
}

const bytesOf = (value: unknown) => Buffer.byteLength(JSON.stringify(value));

/** A head is the code from the start of the fiber, or from a stash, up to the next step or action. */
export class FiberEdits {
  readonly #turn: TurnEdits;
  readonly #scope: Scope;
  readonly #isResumed: boolean;
  readonly #recent: Shadow;
  /** The state before the first edit, until other code changes it. Its difference replaces a list that has doubled. */
  #first: Shadow | undefined;
  #edits: Edit[] = [];
  #preamble: Edit[] = [];
  /** The number of edits at the start of the list that Prism has, if it has a list. */
  #stored: number | undefined;
  #bytes = 0;
  #compactedBytes = 0;
  #unrestored: Edit[];
  #isInside = true;
  #isAtRead: boolean;
  #awaitsFirstRead: boolean;
  #head: { amounts: Map<string, number>; hasRead: boolean } | undefined;
  #restoredGrowth = new Map<string, number>();
  readonly #withheld: { items: unknown[]; start: number; added: unknown[] }[] = [];
  readonly #growing: Set<string>;

  constructor(turn: TurnEdits, scope: Scope, stash: Json | undefined) {
    const { edits = [], atRead = false, growing = [] } = (recordOf(stash) ?? {}) as Partial<Stored>;
    [this.#turn, this.#scope, this.#isResumed] = [turn, scope, stash !== undefined];
    [this.#unrestored, this.#isAtRead, this.#growing] = [[...edits], atRead, new Set(growing)];
    [this.#recent, this.#first] = [new Shadow(turn.state), new Shadow(turn.state)];
    this.#awaitsFirstRead = !this.#isResumed || atRead;
    this.#head = { amounts: this.#amounts(), hasRead: false };
    if (!atRead) this.#restore();
  }

  #contains(prefix: string): boolean {
    return prefix.startsWith(this.#scope.prefix);
  }

  /** Notes that code in the scope with this prefix is about to run. */
  enter(prefix: string): void {
    if (this.#contains(prefix) === this.#isInside) return;
    this.#flush();
    this.#isInside = !this.#isInside;
  }

  /** Returns whether the fiber has made a new edit. */
  #flush(): boolean {
    const edit = this.#recent.edit();
    if (edit && this.#isInside) this.#add(edit);
    else if (edit) this.#first = undefined;
    return edit !== undefined && this.#isInside;
  }

  #add(edit: Edit): void {
    this.#edits.push(edit);
    this.#bytes += bytesOf(edit);
  }

  #replace(edits: Edit[]): void {
    [this.#edits, this.#stored] = [edits, undefined];
    this.#bytes = this.#compactedBytes = bytesOf(edits);
  }

  /** Notes that the program reads the fiber's `state`. */
  noteRead(state: unknown): void {
    if (!this.#head || this.#head.hasRead) return;
    this.#head.hasRead = true;
    if (this.#awaitsFirstRead) {
      this.#flush();
      [this.#awaitsFirstRead, this.#isAtRead, this.#preamble] = [false, true, this.#edits];
      this.#replace([]);
      if (this.#preamble.length > 0) this.#first = new Shadow(this.#turn.state);
      this.#head.amounts = this.#amounts();
      this.#restore();
      this.#withhold(state);
    } else if (this.#preamble.length > 0 && this.#flush()) {
      // The loop changes the actor's state before it reads its own, so the first such edit was no preamble.
      if (this.#isResumed) this.#lose("a loop changes it before it reads its fiber's state; read that first");
      this.#replace([...this.#preamble, ...this.#edits]);
      [this.#preamble, this.#isAtRead, this.#first] = [[], false, undefined];
    }
  }

  /** Notes a step, an action or a stash in `scope`. */
  noteCall(scope: Scope): void {
    if (!this.#head || !this.#contains(scope.prefix)) return;
    this.#restore();
    for (const [key, growth] of this.#growth()) {
      const isDoubled = !this.#growing.has(key) && growth === this.#restoredGrowth.get(key) && !this.#arrayAt(key);
      if (isDoubled) this.#lose(`a stash has already restored ${key}; do not rebuild it from the fiber's state`);
      this.#growing.add(key);
    }
    for (const { items, start, added } of this.#withheld.splice(0)) {
      const isRebuilt = isDeepStrictEqual(items.slice(start, start + added.length), added);
      if (!isRebuilt) fill(items, items.slice(0, start).concat(added, items.slice(start)));
    }
    [this.#head, this.#awaitsFirstRead] = [undefined, false];
    this.#restoredGrowth.clear();
  }

  close(): void {
    this.noteCall(this.#scope);
    if (!(this.#scope.attempt && this.#scope.stash)) this.#turn.fibers.delete(this.#scope.path);
  }

  stash(state: Json): FiberStash {
    this.noteCall(this.#scope);
    this.#flush();
    this.#compact(Math.min(BYTES_MAX, VALUE_BYTES_MAX - bytesOf([state, ...this.#growing]) - 1000));
    const [edits, keep] = [[...this.#edits], this.#stored];
    for (const edit of edits.slice(keep)) this.#turn.checkRecordable(edit);
    const commit = () => {
      this.#stored = edits.length || undefined;
      this.#head = { amounts: this.#amounts(), hasRead: false };
    };
    const header = { atRead: this.#isAtRead, growing: [...this.#growing] };
    if (edits.length === 0) return { fields: { state }, commit };
    if (keep === undefined || !this.#scope.session.hasTurns) return { fields: { state: withEdits(state, { ...header, edits }) }, commit };
    const changes = Object.entries({ ...header, value: state }).map(([key, value]): Change => ({ path: [key], value }));
    return { fields: { changes: [...changes, { path: ["edits"], keep, append: edits.slice(keep) }] }, commit };
  }

  #compact(bytesMax: number): void {
    if (this.#first && this.#bytes > Math.min(bytesMax, Math.max(COMPACT_BYTES_MIN, 2 * this.#compactedBytes))) {
      const edit = this.#first.edit({ keep: true });
      this.#replace(edit ? [edit] : []);
    }
    if (this.#edits.length > 0 && this.#bytes > bytesMax) {
      this.#first = undefined;
      this.#replace([{ lost: "the changes in a fiber exceed 4 MiB; keep them in the fiber's state" }]);
    }
  }

  /** Repeats the stash's edits. The shadow notices them, so the next stash has them too. */
  #restore(): void {
    if (!this.#head || this.#unrestored.length === 0) return;
    this.#turn.enter(this.#scope);
    this.#head.amounts = this.#amounts();
    for (const edit of this.#unrestored.splice(0)) this.#lose(applyEdit(this.#turn.state, edit));
    this.#restoredGrowth = this.#growth();
    this.#head.amounts = this.#amounts();
  }

  #lose(cause: string | undefined): void {
    if (!cause) return;
    this.#turn.refuse(cause);
    this.#first = undefined;
    this.#add({ lost: cause });
  }

  /**
   * Takes out the restored items that `state` has too, until the head shows whether it adds them itself.
   * Released programs had no other way to keep them.
   */
  #withhold(state: unknown): void {
    const arrays = [state, ...(kindOf(state) === "Object" ? itemsOf(state as object) : [])].filter((value) => Array.isArray(value));
    for (const [key, count] of this.#restoredGrowth) {
      const items = this.#arrayAt(key);
      if (!items || count <= 0 || !arrays.some((array) => isDeepStrictEqual(array.slice(-count), items.slice(-count)))) continue;
      this.#withheld.push({ items, start: items.length - count, added: items.splice(-count) });
    }
  }

  #arrayAt(key: string): unknown[] | undefined {
    const value = property(this.#turn.state, key);
    return Array.isArray(value) ? value : undefined;
  }

  #amounts(): Map<string, number> {
    const amounts = Object.entries(this.#turn.state).map(([key, value]: [string, unknown]) => [key, this.#arrayAt(key)?.length ?? value]);
    return new Map(amounts.filter((entry): entry is [string, number] => Number.isFinite(entry[1])));
  }

  #growth(): Map<string, number> {
    const growth = [...this.#amounts()].map(([key, amount]) => [key, amount - (this.#head?.amounts.get(key) ?? amount)] as const);
    return new Map(growth.filter(([, amount]) => amount !== 0));
  }
}
