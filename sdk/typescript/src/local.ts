// Runs a local step: begins it, calls its function and records the outcome.

import { AsyncLocalStorage } from "node:async_hooks";
import { randomUUID } from "node:crypto";

import { Attempt } from "./attempt.ts";
import { demandFor, listenFor } from "./demand.ts";
import { span } from "./duration.ts";
import { ApiError, Cancelled, PermanentError, StepFailed, StepTimeout, UsageError, ValueError } from "./errors.ts";
import { describe, ignore, kindOf } from "./errors.ts";
import type { Scope, StepIdentity } from "./scope.ts";
import type { TurnEdits } from "./turn-edits.ts";
import { type Json, VALUE_BYTES_MAX, jsonBytes } from "./values.ts";
import type { Call, Waiter } from "./waiter.ts";
import type { StepView, Usage } from "./wire.ts";

// How long a cancellation waits for the step's code to stop. Its files are saved with the cancellation.
const STOP_MS = { writing: 5000, other: 500 };
// `setTimeout` fires at once above this. Prism enforces the timeout too.
const TIMER_MS_MAX = 2 ** 31 - 1;
// A nested step's failure is recorded, so another attempt would only replay it.
const PERMANENT = [PermanentError, UsageError, StepFailed];

export interface LocalWork {
  request: StepIdentity & { writes?: boolean; [option: string]: unknown };
  body: () => Promise<Json> | Json;
  timeoutMs?: number;
  retryOn?: (error: unknown) => boolean;
  /** Records the changes that `body` makes to an actor's state. */
  edits?: TurnEdits;
}

type Failure = { message: string; retry?: boolean; kind?: string; timed_out?: boolean; retry_after?: string };
type Outcome = { result: Json } | { error: Failure };

/** Ends an attempt of the SDK's own step with these fields as its `error`, and logs nothing. */
export class AttemptEnd extends Error {
  readonly fields: Failure;

  constructor(fields: Failure) {
    super(fields.message);
    this.fields = fields;
  }
}

/** Waits for `work` for at most `limit` milliseconds. */
export async function within(limit: number, work: Promise<unknown>): Promise<void> {
  let timer;
  await Promise.race([work.catch(ignore), new Promise((resolve) => (timer = setTimeout(resolve, limit)))]);
  clearTimeout(timer);
}

export class LocalStep implements Call {
  readonly kind: "local" | "barrier";
  readonly scope: Scope;
  readonly name: string;
  readonly #work: LocalWork;
  /** Restores the caller's own asynchronous context, such as a trace. */
  readonly #inContext = AsyncLocalStorage.snapshot();
  #current: { attempt: Attempt; outcome: Promise<Outcome> } | undefined;

  constructor(scope: Scope, work: LocalWork, kind: "local" | "barrier" = "local") {
    this.kind = kind;
    this.scope = scope;
    this.name = work.request.name;
    this.#work = work;
  }

  /** Runs attempts until the step has an outcome. */
  async run(waiter: Waiter): Promise<StepView> {
    const { session, attempt: outer } = this.scope;
    const signal = outer ? AbortSignal.any([waiter.controller.signal, outer.signal]) : waiter.controller.signal;
    // After a failure, `step` waits for the backoff or the operator, or returns the recorded error.
    for (let first = true; ; first = false) {
      signal.throwIfAborted();
      const begin = session.connection.poll({ ...this.#work.request, token: randomUUID() }, (step) => step.state === "RUNNING");
      const begun = await (first ? session.track(begin) : begin);
      if (begun.state !== "RUNNING") return begun;
      const step = await session.track(this.#attempt(begun, waiter, signal));
      if (step.state === "COMPLETED") return step;
    }
  }

  async stop(): Promise<Usage | undefined> {
    const current = this.#current;
    if (current) await within(this.#work.request.writes ? STOP_MS.writing : STOP_MS.other, current.outcome);
    if (current) await this.#markUnrecorded();
    return current?.attempt.takeUsage();
  }

  async #markUnrecorded(): Promise<void> {
    const { edits } = this.#work;
    try {
      await edits?.markUnrecorded(this.scope, this.name);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      edits?.failAtEnd(`a step's change to it cannot be recorded: ${describe(error)}`);
    }
  }

  async #attempt(begun: StepView, waiter: Waiter, outer: AbortSignal): Promise<StepView> {
    const [{ session }, { timeoutMs }, limit] = [this.scope, this.#work, new AbortController()];
    const attempt = new Attempt(session, begun, AbortSignal.any([outer, limit.signal]));
    const expire = () => limit.abort(new StepTimeout(this.name, `the attempt did not finish within ${timeoutMs} ms`));
    const timer = timeoutMs === undefined || timeoutMs > TIMER_MS_MAX ? undefined : setTimeout(expire, timeoutMs);
    this.#current = { attempt, outcome: this.#execute(attempt, waiter) };
    const outcome = await this.#current.outcome;
    clearTimeout(timer);
    // If the cancellation is discarded, this outcome counts. Otherwise only its usage does.
    await waiter.cancellation;
    const header = { name: this.name, attempt: attempt.attempt, effect_key: attempt.effectKey, usage: attempt.takeUsage() };
    const finish = (fields: object) => session.connection.send<StepView>("finish", { ...header, ...fields });
    try {
      if ("error" in outcome) {
        if (!waiter.cancellation) await this.#markUnrecorded();
        return await finish({ ...outcome, outside_work: attempt.outsideWork });
      }
      // The reply has its own result if Prism masked a secret in it.
      return { ...outcome, ...(await finish({ ...outcome, ...attempt.effects, outside_work: attempt.outsideWork })) };
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      // A refused outcome leaves the step open. Its effect has happened, so it must not be retried.
      return await finish({ error: { message: describe(error), kind: kindOf(error), retry: false } });
    }
  }

  async #execute(attempt: Attempt, waiter: Waiter): Promise<Outcome> {
    this.scope.session.output?.end();
    const inner = this.scope.child(this.name);
    inner.attempt = attempt;
    if (this.#work.request.writes) inner.writer = this.name;
    const stopWaits = () => [...attempt.waits].forEach((stop) => stop());
    attempt.signal.addEventListener("abort", stopWaits);
    try {
      attempt.signal.throwIfAborted();
      const call = () => this.#inContext(() => inner.enter(() => this.#callBody(waiter)));
      const result = await (this.#work.edits?.watch(this.name, call) ?? call());
      const bytes = jsonBytes(result);
      if (bytes > VALUE_BYTES_MAX) throw new ValueError("result", `has ${bytes} bytes; keep data above 16 MiB in a file`);
      return { result };
    } catch (error) {
      // The next attempt could not begin a nested step that is still running.
      await Promise.allSettled(attempt.nested);
      return this.#failure(attempt, error);
    } finally {
      attempt.signal.removeEventListener("abort", stopWaits);
      stopWaits();
      await attempt.end();
    }
  }

  /** Calls the step's function, which counts as awaited only while the program waits for the step. */
  #callBody(waiter: Waiter): Promise<Json> {
    const result = (async () => this.#work.body())();
    return new Promise((resolve, reject) => listenFor(demandFor(waiter.settled.promise), () => result.then(resolve, reject)));
  }

  #failure({ signal, attempt, retryAfter }: Attempt, error: unknown): Outcome {
    if (error instanceof AttemptEnd) return { error: error.fields };
    if (signal.reason instanceof StepTimeout) return { error: { message: describe(signal.reason), timed_out: true } };
    const interrupted = signal.aborted || error instanceof Cancelled;
    if (!interrupted) this.scope.session.environment.log(`attempt ${attempt} of step ${this.name} failed`, error);
    const kind = (error instanceof StepFailed ? error.kind : undefined) ?? kindOf(error);
    const delay = this.scope.session.hasTurns ? span(retryAfter) : undefined;
    return { error: { message: describe(error), kind, retry: interrupted || this.#mayRetry(error), retry_after: delay } };
  }

  #mayRetry(error: unknown): boolean {
    try {
      return !PERMANENT.some((type) => error instanceof type) && (this.#work.retryOn?.(error) ?? true);
    } catch (problem) {
      this.scope.session.environment.log(`retryOn of step ${this.name} failed`, problem);
      return false;
    }
  }
}
