// Records the steps and fibers that the program has cancelled.
//
// A failing step also cancels the rest of its race, and a resumed agent must run those steps again. So a
// cancellation becomes final only once the program has continued past it.

import type { Connection } from "./connection.ts";
import { ApiError, ignore } from "./errors.ts";
import { type History, ancestors } from "./history.ts";
import { NAMES_MAX, type Usage } from "./wire.ts";

interface Cancellation {
  name: string;
  stop?: () => Promise<Usage | undefined>;
  done: () => void;
}

export class Cancellations {
  readonly #connection: Connection;
  /** Steps, and fibers with a final slash, from all runs. */
  readonly #names: Set<string>;
  #queue: Cancellation[] = [];
  #flushing: Promise<void> | undefined;

  constructor(connection: Connection, history: History) {
    this.#connection = connection;
    this.#names = new Set(history.cancelled);
  }

  get unsent(): boolean {
    return this.#queue.length > 0 || this.#flushing !== undefined;
  }

  /** Queues a cancellation, and resolves once it is recorded or discarded. */
  add(name: string, stop?: Cancellation["stop"]): Promise<void> {
    if (this.#names.has(name)) return Promise.resolve();
    this.#names.add(name);
    return new Promise((done) => this.#queue.push({ name, stop, done }));
  }

  /** Whether a step was cancelled, but not with something that contains it. */
  hasAlone(name: string): boolean {
    return this.#names.has(name) && ![...ancestors(name)].some((outer) => this.#names.has(outer) || this.#names.has(`${outer}/`));
  }

  /** Forgets the names that a stash has dropped. */
  forget(prefix: string): void {
    for (const name of this.#names) if (name.startsWith(prefix) && name !== prefix) this.#names.delete(name);
  }

  discard(): void {
    for (const { done } of this.#queue.splice(0)) done();
  }

  /** Makes the queued cancellations final. */
  async flush(): Promise<void> {
    while (this.unsent) {
      this.#flushing ??= this.#send(this.#queue.splice(0, NAMES_MAX)).finally(() => (this.#flushing = undefined));
      await this.#flushing;
    }
  }

  async #send(batch: Cancellation[]): Promise<void> {
    const used = await Promise.all(batch.map(async ({ stop }) => stop?.()));
    const sum = (field: keyof Usage) => used.reduce((total, usage) => total + (usage?.[field] ?? 0), 0);
    const steps = batch.map(({ name }) => name).filter((name) => !name.endsWith("/"));
    const fibers = batch.filter(({ name }) => name.endsWith("/")).map(({ name }) => name.slice(0, -1));
    try {
      if (steps.length > 0) await this.#cancel(steps, { tokens: sum("tokens"), cost: sum("cost") });
      for (const fiber of fibers) await this.#connection.send("cancel_steps", { fiber }).catch(unlessJournalFull);
    } finally {
      for (const { done } of batch) done();
    }
  }

  async #cancel(steps: string[], usage: Usage): Promise<void> {
    try {
      await this.#connection.send("cancel_steps", { steps, usage });
    } catch (error) {
      unlessJournalFull(error);
      for (const name of steps) await this.#connection.send("cancel_steps", { steps: [name] }).catch(ignore);
    }
  }
}

/** Only what has never begun needs a new record, and the program's next call may be the stash that makes room. */
function unlessJournalFull(error: unknown): void {
  if (!(error instanceof ApiError && error.reason === "journal_full")) throw error;
}
