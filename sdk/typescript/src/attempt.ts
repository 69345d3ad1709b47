// One execution of a step's function.

import type { Connection } from "./connection.ts";
import { type Duration, milliseconds } from "./duration.ts";
import { UsageError, ignore } from "./errors.ts";
import { type Recipient, nameOf } from "./recipient.ts";
import type { Session } from "./session.ts";
import { type Json, plain } from "./values.ts";
import type { OutsideWorkReport, StepView, Usage } from "./wire.ts";

// A character takes up to six bytes in JSON, so a whole stream may not fit in one request.
const STREAM_PIECE_CHARS = 1 << 20;
const RETRY_AFTER_MS_MAX = 86_400_000;

/** The attempt that a step's function runs in. */
export interface StepContext {
  /** The step's full name. */
  readonly name: string;
  /** The attempt's number, from 1. */
  readonly attempt: number;
  /** An idempotency key for outside services, which all attempts share. */
  readonly effectKey: string;
  /** Aborts when the step times out or the program cancels it. Pass it to `fetch` and the like. */
  readonly signal: AbortSignal;
  /** Set this before throwing, and the next attempt waits at least so long, up to 24 hours. */
  retryAfter: Duration | undefined;
  /** Charges the agent's budget when the attempt ends, even if it fails. */
  reportUsage(usage: Usage): void;
  /** Appends to the step's live output. Calls keep their order, so they need not be awaited. */
  stream(text: string): Promise<void>;
  /** Sends a message in the commit that records the result. */
  send(to: Recipient, body: unknown, options?: { subject?: string }): void;
  /** Writes a shared key in the commit that records the result. A version conflict fails the step. */
  setKey(key: string, value: unknown, options?: { ifVersion?: number }): void;
  /** Deletes a shared key in the commit that records the result. */
  deleteKey(key: string, options?: { ifVersion?: number }): void;
}

export class Attempt implements StepContext {
  readonly name: string;
  readonly attempt: number;
  readonly effectKey: string;
  readonly signal: AbortSignal;
  /** The start of the step's first attempt, in Unix milliseconds. */
  readonly started: number;
  readonly effects = { send: [] as Json[], set: [] as Json[] };
  /** Unlike the effects, this also commits with an error. */
  outsideWork: OutsideWorkReport[] | undefined;
  /** Stops the waits that the attempt's code has begun. */
  readonly waits = new Set<() => void>();
  /** The steps that the attempt's code is running. */
  readonly nested = new Set<Promise<unknown>>();
  readonly #session: Session;
  #usage = { tokens: 0, cost: 0 };
  #retryAfter: number | undefined;
  #ended = false;
  #streaming = Promise.resolve();
  #unstreamed = "";
  #offset = 0;

  constructor(session: Session, step: StepView, signal: AbortSignal) {
    this.#session = session;
    this.name = step.name;
    this.attempt = step.attempt;
    this.effectKey = step.effect_key;
    this.started = step.started;
    this.signal = signal;
  }

  get retryAfter(): number | undefined {
    return this.#retryAfter;
  }

  set retryAfter(delay: Duration | undefined) {
    this.#retryAfter = delay === undefined ? undefined : Math.min(milliseconds(delay), RETRY_AFTER_MS_MAX);
  }

  // These are fields, so that they can be destructured.

  readonly reportUsage: StepContext["reportUsage"] = ({ tokens = 0, cost = 0 }) => {
    if (!Number.isSafeInteger(tokens) || tokens < 0 || !Number.isFinite(cost) || cost < 0) {
      throw new UsageError(`invalid usage of ${tokens} tokens at a cost of ${cost}; use a count and a finite cost, from 0`);
    }
    this.checkOpen("reportUsage");
    this.#usage.tokens += tokens;
    this.#usage.cost += cost;
  };

  readonly send: StepContext["send"] = (to, body, { subject } = {}) => {
    this.checkOpen("send");
    this.effects.send.push(plain({ to: nameOf(to), subject, body: body ?? null }, "send"));
  };

  readonly setKey: StepContext["setKey"] = (key, value, { ifVersion } = {}) => {
    this.checkOpen("setKey");
    this.effects.set.push(plain({ key, value: value ?? null, if_version: ifVersion }, "set"));
  };

  readonly deleteKey: StepContext["deleteKey"] = (key, { ifVersion } = {}) => {
    this.checkOpen("deleteKey");
    this.effects.set.push(plain({ key, delete: true, if_version: ifVersion }, "set"));
  };

  readonly stream: StepContext["stream"] = (text) => {
    if (!this.#session.environment.directory) throw new UsageError("an external agent cannot stream; print the text instead");
    this.checkOpen("stream");
    this.#unstreamed += text;
    this.#streaming = this.#streaming.then(() => this.#sendText(this.#session.connection));
    this.#streaming.catch(ignore);
    return this.#streaming;
  };

  async #sendText(connection: Connection): Promise<void> {
    for (;;) {
      // The second half of a surrogate pair may still come.
      const text = this.#unstreamed.slice(0, STREAM_PIECE_CHARS).replace(/[\ud800-\udbff]$/, "").toWellFormed();
      if (!text) return;
      this.#unstreamed = this.#unstreamed.slice(text.length);
      await connection.send("stream", { step: this.name, attempt: this.attempt, offset: this.#offset, text });
      this.#offset += Buffer.byteLength(text);
    }
  }

  checkOpen(operation: string): void {
    if (this.#ended) throw new UsageError(`step ${this.name} has ended; call ${operation} before its function returns`);
  }

  takeUsage(): Usage | undefined {
    const usage = this.#usage;
    this.#usage = { tokens: 0, cost: 0 };
    return usage.tokens || usage.cost ? usage : undefined;
  }

  /** Waits for the streamed text. Losing live output is no reason to repeat an effect. */
  async end(): Promise<void> {
    this.#ended = true;
    await this.#streaming.catch((error: unknown) => {
      if (!this.signal.aborted) this.#session.environment.log(`step ${this.name} could not stream all of its text`, error);
    });
  }
}
