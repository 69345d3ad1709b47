// Waits for the outcome of a message or call that Prism has stored.

import { type Duration, milliseconds } from "../duration.ts";
import { PrismError } from "../errors.ts";
import { pause } from "./gateway.ts";

/** The length of one long poll. */
export const POLL_MS = 30_000;
// A long poll for a turn returns at once while the agent is blocked.
const POLL_INTERVAL_MIN_MS = { blocked: 1000, other: 50 };

export interface Blocked {
  state: "PARKED" | "PAUSED" | "FAILED";
  reason?: string | null;
  message?: string | null;
}

/** A call, or the turn of a message. */
export interface Progress {
  state: "WAITING" | "COMPLETED" | "FAILED";
  result?: unknown;
  error?: { code: string; message: string; kind?: string | null } | null;
  blocked?: Blocked | null;
}

export type Poll = (waitMs: number, untilBlocked: boolean, signal: AbortSignal | undefined) => Promise<Progress>;

export interface ResultOptions {
  /** After this long, reject with an error named `TimeoutError`. The agent continues. Default: one hour. */
  timeout?: Duration;
  /** Keep waiting while the agent needs an operator. */
  waitIfBlocked?: boolean;
  /** Stops the wait. The agent continues. */
  signal?: AbortSignal;
}

/** An agent needs an operator. The message or call stays queued, so do not send it again. */
export class AgentBlocked extends PrismError {
  override name = "AgentBlocked";
  readonly state: Blocked["state"];
  /** Such as `unknown_outcome`. */
  readonly reason: string | undefined;
  /** To keep waiting, use `delivery.result({ waitIfBlocked: true })`. */
  readonly delivery: Delivery;

  /** @internal */
  constructor(delivery: Delivery, { state, reason, message }: Blocked) {
    const [{ agent, kind, id }, cause] = [delivery, [reason, message].filter(Boolean).join(": ")];
    const advice = `${kind} ${id} stays queued until \`prismctl agent resume ${agent}\``;
    super(`agent ${agent} is ${state.toLowerCase()}${cause && ` (${cause})`}; ${advice}`);
    this.state = state;
    this.reason = reason ?? undefined;
    this.delivery = delivery;
  }
}

/** An agent did not serve a message or call. `kind` names the error that it threw, if any. */
export class TurnFailed extends PrismError {
  override name = "TurnFailed";
  readonly agent: string;
  readonly code: string;
  readonly kind: string | undefined;

  /** @internal */
  constructor(agent: string, code: string, message: string, kind?: string | null) {
    super(`agent ${agent}: ${message} (${code})`);
    this.agent = agent;
    this.code = code;
    this.kind = kind ?? undefined;
  }
}

/** A message or call that Prism has stored. */
export class Delivery<Result = unknown> {
  readonly agent: string;
  readonly kind: "message" | "call";
  readonly id: string;
  readonly #poll: Poll;

  /** @internal */
  constructor(agent: string, kind: "message" | "call", id: string, poll: Poll) {
    this.agent = agent;
    this.kind = kind;
    this.id = id;
    this.#poll = poll;
  }

  /**
   * Waits for the turn that serves the message or call, and returns its result. Only an actor has turns for messages.
   * Rejects with `TurnFailed` or `AgentBlocked`.
   */
  result({ timeout = "1h", ...options }: ResultOptions = {}): Promise<Result> {
    return this.wait(undefined, milliseconds(timeout), options);
  }

  /** @internal */
  async wait(known: Progress | undefined, limit: number, { waitIfBlocked = false, signal }: ResultOptions): Promise<Result> {
    const deadline = performance.now() + limit;
    const left = () => Math.max(1, Math.ceil(deadline - performance.now()));
    for (; ; known = undefined) {
      const began = performance.now();
      const { state, result, error, blocked } = known ?? (await this.#poll(Math.min(POLL_MS, left()), !waitIfBlocked, signal));
      if (state === "COMPLETED") return (result ?? null) as Result;
      if (state === "FAILED") throw new TurnFailed(this.agent, error?.code ?? "step_failed", error?.message ?? "", error?.kind);
      if (blocked && !waitIfBlocked) throw new AgentBlocked(this, blocked);
      if (performance.now() >= deadline) {
        throw new DOMException(`agent ${this.agent} has not finished ${this.kind} ${this.id} after ${limit} ms`, "TimeoutError");
      }
      const interval = blocked ? POLL_INTERVAL_MIN_MS.blocked : POLL_INTERVAL_MIN_MS.other;
      await pause(Math.min(left(), Math.max(0, began + interval - performance.now())), signal);
    }
  }
}
