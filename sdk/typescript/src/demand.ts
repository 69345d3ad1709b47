// Tracks whether the program still waits for a promise, so that an abandoned `receive` takes no message.
//
// JavaScript does not tell the loser of a race, so this module follows the agent's promises with V8's promise hooks.
// A promise waits for the one that it awaits, is derived from, is resolved with or combines, until it settles.

import { promiseHooks } from "node:v8";

import { isInAgent } from "./scope.ts";

/** The listeners of one promise. */
export class Demand {
  /** Whether it waits only on behalf of its listeners, like the result of `catch`. */
  passive = false;
  /** Whether the promise's next job runs a callback or resumes a function. Any other job adopts another promise. */
  hasReaction = false;
  /** Runs inside a promise hook, and so must create no promise. */
  onChange: (() => void) | undefined;
  #listeners = 0;
  #hadListeners = false;
  #sources: Demand[] = [];

  /** Work that never had a listener runs in the background on purpose. */
  get wanted(): boolean {
    return this.#listeners > 0 || !(this.#hadListeners || this.passive);
  }

  waitFor(source: Demand): void {
    this.#sources.push(source);
    if (this.wanted || this.#hadListeners) source.#count(this.wanted ? 1 : 0);
  }

  stopWaiting(): void {
    for (const source of this.#sources.splice(0)) if (this.wanted) source.#count(-1);
  }

  /** Adds or removes a listener. 0 stands for one that is abandoned already. A chain can be too long for recursion. */
  #count(listeners: number): void {
    const changes: [Demand, number][] = [[this, listeners]];
    for (const [demand, change] of changes) {
      const [wasWanted, hadListeners] = [demand.wanted, demand.#hadListeners];
      demand.#listeners += change;
      demand.#hadListeners = true;
      if (demand.wanted === wasWanted && hadListeners) continue;
      demand.onChange?.();
      for (const source of demand.#sources) changes.push([source, Number(demand.wanted) - Number(wasWanted)]);
    }
  }
}

const DEMAND = Symbol("demand");
type Tracked = Promise<unknown> & { [DEMAND]?: Demand };

/** The demand for the promise whose constructor was just read, which `then` does before it creates its result. */
let inspected: Demand | undefined;
/** The wrapper that an `await` has just created. The next promise only serves to resume the function. */
let wrapper: Tracked | undefined;
/** What the engine or the SDK is calling `then` for. */
let waiting: Demand | undefined;
let combining = false;
let passive = false;
let installed = false;

/**
 * The hooks name the function that awaits a promise only if that promise has a foreign constructor. The engine then
 * wraps it in a new promise, whose parent is the function's. So the agent's promises claim to have this one.
 */
const FOREIGN = Object.defineProperty(class extends Promise<unknown> {}, Symbol.species, { value: Promise });
Object.defineProperty(FOREIGN, "name", { value: "Promise" });

const PROTOTYPE = Object.create(Promise.prototype, {
  constructor: {
    get(this: Tracked) {
      inspected = this[DEMAND];
      // A wrapper would let a plain value overtake a settled promise in a race.
      return combining ? Promise : FOREIGN;
    },
    set(this: Tracked, value: unknown) {
      Object.defineProperty(this, "constructor", { value, writable: true, configurable: true });
    },
  },
  catch: passiveMethod("catch"),
  finally: passiveMethod("finally"),
}) as object;

/** The callbacks of these methods never see the value. */
function passiveMethod(name: "catch" | "finally"): PropertyDescriptor {
  function value(this: Tracked, callback: () => void): unknown {
    passive = true;
    try {
      return Promise.prototype[name].call(this, callback);
    } finally {
      passive = false;
    }
  }
  return { value, writable: true, configurable: true };
}

/** Returns the demand for a promise, and tracks the promise from now on. */
export function demandFor(promise: Tracked): Demand {
  if (promise[DEMAND]) return promise[DEMAND];
  if (Object.getPrototypeOf(promise) === Promise.prototype) Object.setPrototypeOf(promise, PROTOTYPE);
  return (promise[DEMAND] = new Demand());
}

function init(promise: Tracked, parent: Tracked | undefined): void {
  const [isDerived, resumes] = [parent?.[DEMAND] === inspected, parent && parent === wrapper];
  inspected = wrapper = undefined;
  if (resumes || !isInAgent() || Object.getPrototypeOf(promise) !== Promise.prototype) return;
  const [demand, other] = [demandFor(promise), parent?.[DEMAND]];
  if (other && !isDerived) {
    // The parent belongs to an async function, which has reached its next `await`.
    wrapper = promise;
    other.stopWaiting();
    other.waitFor(demand);
  } else if (parent) {
    demand.hasReaction = true;
    demand.passive = passive;
    if (other) demand.waitFor(other);
    waiting?.waitFor(demand);
  }
}

function before({ [DEMAND]: demand }: Tracked): void {
  waiting = demand?.hasReaction ? undefined : demand;
  if (!demand?.hasReaction) return;
  demand.stopWaiting();
  // Even the callback of `catch` may return a promise that runs in the background.
  demand.hasReaction = demand.passive = false;
}

function settled({ [DEMAND]: demand }: Tracked): void {
  demand?.stopWaiting();
}

/** Runs `listen`, whose calls of `then` count only while `demand` is wanted. */
export function listenFor<T>(demand: Demand, listen: () => T): T {
  const outer = [waiting, combining] as const;
  [waiting, combining] = [demand, true];
  try {
    return listen();
  } finally {
    [waiting, combining] = outer;
  }
}

type Combinator = (this: unknown, values: Iterable<unknown>) => Promise<unknown>;

/** Starts to track the promises that agents create. Other promises are not affected. */
export function trackPromises(): void {
  if (installed) return;
  installed = true;
  promiseHooks.createHook({ init, settled, before, after: () => (waiting = undefined) });
  // The hooks do not connect a combinator's result with its arguments.
  const combinators = Promise as unknown as Record<string, Combinator>;
  for (const name of ["race", "any", "all", "allSettled"]) {
    const native = combinators[name] as Combinator;
    combinators[name] = function (values) {
      if (this !== Promise || !isInAgent()) return native.call(this, values);
      let items: unknown[];
      try {
        items = [...values];
      } catch (error) {
        return Promise.reject(error as Error);
      }
      const group = new Demand();
      const result = listenFor(group, () => native.call(this, items));
      demandFor(result).waitFor(group);
      return result;
    };
  }
}
