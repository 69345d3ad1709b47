// A call that the program waits for.

import type { Scope } from "./scope.ts";
import type { StepView, Usage } from "./wire.ts";

/**
 * - `local`: a step whose code runs in this process.
 * - `wait`: an action that only waits, so that cancelling and repeating it is harmless.
 * - `instant`: an action that Prism completes at once.
 * - `work`: any other action.
 * - `barrier`: a call without a place in the order of outcomes, such as a stash. No outcome passes it.
 */
export type CallKind = "local" | "wait" | "instant" | "work" | "barrier";

export interface Call {
  kind: CallKind;
  scope: Scope;
  /** The step's name, if there is a step. */
  name?: string;
  /** Whether to start again under another name if only an earlier run or attempt cancelled the step. */
  renewable?: boolean;
  run(waiter: Waiter): Promise<StepView | undefined>;
  /** Waits briefly for the step's code to stop, and returns its unreported usage. */
  stop?(): Promise<Usage | undefined>;
}

export class Waiter {
  readonly call: Call;
  readonly settled = Promise.withResolvers<StepView | undefined>();
  /** Aborts when the program stops waiting. */
  readonly controller = new AbortController();
  name: string;
  renewals = 0;
  sent = false;
  /** Whether its step was cancelled because the program does not wait for it at present. */
  paused = false;
  reply: { step: StepView | undefined; error?: never } | { step?: never; error: unknown } | undefined;
  /** The place of its outcome in the journal, which can be known before the reply arrives. */
  position: number | undefined;
  /** Resolves once the step's cancellation is recorded or discarded. */
  cancellation: Promise<void> | undefined;

  constructor(call: Call) {
    this.call = call;
    this.name = call.name ?? "";
  }

  /** Whether the outcome must reach the program at the same point in every run. */
  get ordered(): boolean {
    return !this.call.scope.attempt;
  }

  renew(): void {
    this.name = `${this.call.name ?? ""}+${++this.renewals + 1}`;
    this.sent = false;
    this.reply = undefined;
  }

  settle(): void {
    if (this.reply && "error" in this.reply) this.settled.reject(this.reply.error);
    else this.settled.resolve(this.reply?.step);
  }
}
