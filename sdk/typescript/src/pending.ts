// The promises that the SDK returns.
//
// `Promise.race([receive(), sleep("1m")])` leaves its loser running, and a `receive` that nobody waits for would
// swallow the next message. So the promise of a `receive` counts its listeners, and the combinators that can
// abandon a promise report when they have.

import { ignore } from "./errors.ts";
import { isInAgent } from "./scope.ts";

/** The result of a step, action or fiber that has started. */
export interface Pending<T> extends Promise<T> {
  /** Cancels the work for good, which then rejects with `StepCancelled`. Returns false if it has already settled. */
  cancel(): boolean;
}

/** Adds `cancel`. A program may await a step long after it has failed, so its rejection counts as handled. */
export function pending<T>(promise: Promise<T>, cancel: () => boolean): Pending<T> {
  void Promise.prototype.then.call(promise, undefined, ignore);
  return Object.assign(promise, { cancel });
}

/** Whether anybody still waits for a promise. It is true until the last listener has left. */
export class Demand {
  wanted = true;
  #listeners = 0;
  readonly #changed: (wanted: boolean) => void;

  constructor(changed: (wanted: boolean) => void) {
    this.#changed = changed;
  }

  get hasListeners(): boolean {
    return this.#listeners > 0;
  }

  add(listeners: 1 | -1): void {
    this.#listeners += listeners;
    if (this.wanted === this.#listeners > 0) return;
    this.wanted = !this.wanted;
    this.#changed(this.wanted);
  }
}

/** A promise whose listeners count towards a `Demand`, also through chains of `then`. */
export class WatchedPromise<T> extends Promise<T> {
  readonly demand: Demand;

  constructor(source: Promise<T>, demand: Demand) {
    super((resolve) => resolve(source));
    this.demand = demand;
  }

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  override then<A = T, B = never>(
    fulfilled?: ((value: T) => A | PromiseLike<A>) | null,
    rejected?: ((reason: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.demand.add(1);
    return new WatchedPromise(super.then(fulfilled, rejected), new Demand((wanted) => this.demand.add(wanted ? 1 : -1)));
  }
}

type Combinator = (this: unknown, values: Iterable<unknown>) => Promise<unknown>;
let installed = false;
let justStarted: (() => void)[] = [];

/** Calls `check` at the end of a race that begins in the same synchronous code, and so may contain the caller. */
export function afterEnclosingRace(check: () => void): void {
  if (justStarted.push(check) === 1) queueMicrotask(() => (justStarted = []));
}

/** Wraps `Promise.race`, `any` and `all`. Without a `receive` among their arguments, they behave as before. */
export function watchCombinators(): void {
  if (installed) return;
  installed = true;
  const combinators = Promise as unknown as Record<string, Combinator>;
  for (const name of ["race", "any", "all"]) {
    const native = combinators[name] as Combinator;
    combinators[name] = function (values) {
      if (this !== Promise || !isInAgent()) return native.call(this, values);
      let items: unknown[];
      try {
        items = [...values];
      } catch (error) {
        return Promise.reject(error as Error);
      }
      const watched = items.filter((item) => item instanceof WatchedPromise);
      const checks = name === "all" ? [] : justStarted.splice(0);
      if (watched.length === 0 && checks.length === 0) return native.call(this, items);
      for (const item of watched) item.demand.add(1);
      const unwatched = items.map((item) => (item instanceof WatchedPromise ? Promise.prototype.then.call(item) : item));
      return native.call(this, unwatched).finally(() => {
        for (const item of watched) item.demand.add(-1);
        for (const check of checks) check();
      });
    };
  }
}
