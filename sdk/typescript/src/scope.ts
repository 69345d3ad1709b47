// Names steps, so that a replay finds them in whatever order parallel work runs.
//
// A name is `FIBER/LABEL:DIGEST@STASH#REPEAT`. The digest covers the arguments, and only identical calls are
// numbered. Journals outlive SDK versions, so this format must not change.

import { AsyncLocalStorage } from "node:async_hooks";
import { promiseHooks } from "node:v8";

import type { Attempt } from "./attempt.ts";
import type { CarriedCalls } from "./carried.ts";
import { UsageError } from "./errors.ts";
import type { Session } from "./session.ts";
import type { ActorState } from "./state.ts";
import type { TurnEdits } from "./turn-edits.ts";
import type { Turn } from "./turns.ts";
import { digest } from "./values.ts";

const LABEL_BYTES_MAX = 80;
const storage = new AsyncLocalStorage<Scope>();

/** The fields of a `step` call that identify the step. */
export interface StepIdentity {
  name: string;
  stash: number;
  cleanup: boolean;
}

/** A prefix of step names: the root, a fiber or the inside of a step. */
export class Scope {
  readonly session: Session;
  readonly path: string;
  readonly parent: Scope | undefined;
  /** The attempt that this code runs in. Such code need not take the same path again. */
  attempt: Attempt | undefined;
  /** The enclosing step with `writes: true`. */
  writer: string | undefined;
  cleanup: boolean;
  /** The actor's turn that this code runs in. */
  turn: (Turn & { state: ActorState; carried: CarriedCalls; edits: TurnEdits; mayAdopt?: true }) | undefined;
  /** The default for steps that do not set this option. */
  onExhausted: "raise" | undefined;
  /** Runs before an enclosing stash waits for a step of this fiber. */
  beforeStash: (() => void) | undefined;
  /** Whether this is the handler of a read-only call. */
  reading = false;
  cancelled = false;
  stashing = false;
  stash = 0;
  /** The number of stashes that have kept the steps, and that `stash` does not count. */
  kept = 0;
  readonly #repeats = new Map<string, number>();
  #cleanupScope: Scope | undefined;

  constructor(session: Session, path = "", parent?: Scope) {
    this.session = session;
    this.path = path;
    this.parent = parent;
    this.attempt = parent?.attempt;
    this.writer = parent?.writer;
    this.cleanup = parent?.cleanup ?? false;
    this.turn = parent?.turn;
    this.onExhausted = parent?.onExhausted;
  }

  /** Makes this the current scope of `body` and of all that it starts. */
  enter<T>(body: () => T): T {
    const outer = storage.getStore();
    this.turn?.edits.enter(this);
    try {
      return storage.run(this, body);
    } finally {
      // The caller of a step's function is the SDK.
      if (outer && outer.attempt === this.attempt) outer.turn?.edits.enter(outer);
    }
  }

  child(path: string): Scope {
    return new Scope(this.session, path, this);
  }

  /** All cleanup blocks share one fiber, because a cancellation reaches parallel branches in no recorded order. */
  cleanupScope(): Scope {
    this.#cleanupScope ??= this.child(this.claim("cleanup"));
    this.#cleanupScope.cleanup = true;
    return this.#cleanupScope;
  }

  /** Whether the program cancelled this fiber, or one around it that no cleanup block shields it from. */
  isCancelled(): boolean {
    if (this.cancelled || !this.parent) return this.cancelled;
    return this !== this.parent.#cleanupScope && this.parent.isCancelled();
  }

  /** Names the next call. The stash number keeps it apart from steps that survived a stash. */
  claim(label: string, input = ""): string {
    if (this.stashing) throw new UsageError(`fiber ${this.path} is still stashing; await the stash before ${label}`);
    const key = `${label}\0${input}`;
    const repeat = (this.#repeats.get(key) ?? 0) + 1;
    this.#repeats.set(key, repeat);
    const name = `${segment(label)}${this.round ? `@${this.round}` : ""}${repeat > 1 ? `#${repeat}` : ""}`;
    this.session.claimed?.add(this.prefix + name);
    return this.prefix + name;
  }

  /** Counts the stashes of both kinds. It is the number `STASH` in a name. */
  get round(): number {
    return this.stash + this.kept;
  }

  /** The start of the names in this scope. */
  get prefix(): string {
    return this.path && `${this.path}/`;
  }

  /** Identifies a step by the digest of its input. Prism parks the agent if a `fixed` name gets another input. */
  identify(label: string, input: string, fixed?: string): StepIdentity {
    return { name: this.claim(fixed ?? `${label}:${input.slice(0, 12)}`, input), stash: this.stash, cleanup: this.cleanup };
  }

  /** Forgets the calls before a stash. */
  advance(stash: number, kept = this.kept): void {
    this.stash = stash;
    this.kept = kept;
    this.#repeats.clear();
    this.#cleanupScope = undefined;
  }

  /** Refuses an operation that would wait forever for the step that contains it. */
  checkCanSave(operation: string): void {
    if (this.writer) throw new UsageError(`${operation} cannot save the directory inside step ${this.writer}; move it out`);
  }
}

/** Escapes and shortens a label for use in a name. */
export function segment(label: string): string {
  const name = label.toWellFormed().replace(/[%/@#+\p{Cc}]/gu, encodeURIComponent);
  const fits = name && label.isWellFormed() && Buffer.byteLength(name) <= LABEL_BYTES_MAX;
  return fits ? name : `${name.slice(0, 16).toWellFormed()}:${digest(label).slice(0, 12)}`;
}

let isTracking = false;

/** From now on, tells a turn whenever a promise resumes its code. */
export function trackTurns(): void {
  if (isTracking) return;
  isTracking = true;
  const scopes = new WeakMap<object, Scope>();
  promiseHooks.onInit((promise) => {
    const scope = storage.getStore();
    if (scope?.turn) scopes.set(promise, scope);
  });
  promiseHooks.onBefore((promise) => {
    const scope = scopes.get(promise);
    scope?.turn?.edits.enter(scope);
  });
}

export function isInAgent(): boolean {
  return storage.getStore() !== undefined;
}

/** Returns the scope of the calling code, which may be a read-only handler. */
export function readingScope(): Scope {
  const scope = storage.getStore();
  if (!scope) throw new UsageError("this code is not running in an agent; call it from the function that you gave to `agent`");
  return scope;
}

/** Returns the scope of the calling code. */
export function currentScope(): Scope {
  const scope = readingScope();
  if (scope.reading) throw new UsageError("a read-only method cannot use steps, actions or fibers; make it an ordinary method");
  return scope;
}
