// Finds the awaited step that finished first, although replies arrive in any order.

import type { Connection } from "./connection.ts";
import type { History } from "./history.ts";
import type { Waiter } from "./waiter.ts";
import { NAMES_MAX } from "./wire.ts";

export class OutcomeQueue {
  readonly #history: History;
  /** Sorted by position, latest first. */
  readonly #placed: Waiter[] = [];
  readonly #unplaced = new Set<Waiter>();
  #highest: number;
  /** A sequence number that no unplaced waiter's step had finished by. */
  #floor: number;
  /** The floor that the check in progress will prove. */
  #nextFloor: number;

  constructor(history: History) {
    this.#history = history;
    this.#highest = this.#floor = this.#nextFloor = history.last;
  }

  /** Tracks a waiter whose request is about to be sent. */
  add(waiter: Waiter): void {
    if (this.#history.open.has(waiter.name)) this.#floor = this.#nextFloor = this.#history.last;
    else if (this.#unplaced.size === 0) this.#floor = this.#highest;
    this.#unplaced.add(waiter);
  }

  /** Sets a waiter's position. An error that the journal does not record comes after all known outcomes. */
  place(waiter: Waiter, position = waiter.position ?? this.#highest + 0.5): void {
    if (waiter.position === position) return;
    this.#unlist(waiter);
    waiter.position = position;
    this.#highest = Math.max(this.#highest, Math.floor(position));
    this.#placed.splice(this.#placed.findLastIndex((other) => (other.position ?? 0) > position) + 1, 0, waiter);
  }

  remove(waiter: Waiter): void {
    if (waiter.position === this.#floor + 1) this.#floor++;
    this.#unlist(waiter);
  }

  #unlist(waiter: Waiter): void {
    this.#unplaced.delete(waiter);
    if (waiter.position !== undefined) this.#placed.splice(this.#placed.lastIndexOf(waiter), 1);
    waiter.position = undefined;
  }

  first(): Waiter | undefined {
    return this.#placed.at(-1);
  }

  /** Whether no reply that is still on its way can come before `first`. */
  isCertain({ position = 0 }: Waiter): boolean {
    return this.#unplaced.size === 0 || position <= this.#floor + 1;
  }

  /** Asks Prism whether a step has finished whose reply has not arrived. */
  async check(connection: Connection): Promise<void> {
    this.#nextFloor = this.#highest;
    const waiters = [...this.#unplaced];
    for (let start = 0; start < waiters.length; start += NAMES_MAX) {
      const step = await connection.peek(waiters.slice(start, start + NAMES_MAX).map(({ name }) => name));
      if (step?.sequence === undefined) continue;
      this.#nextFloor = Math.min(this.#nextFloor, step.sequence);
      const finished = waiters.find(({ name }) => name === step.name);
      if (finished && this.#unplaced.has(finished)) this.place(finished, step.sequence);
    }
    this.#floor = this.#nextFloor;
  }
}
