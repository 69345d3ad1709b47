// Sends the calls of one run, and resends them until Prism answers.

import { setTimeout as delay } from "node:timers/promises";

import { ApiError, Cancelled, PrismError, Stopped, ignore } from "./errors.ts";
import { PROXY_STATUSES, type Response, type Transport, parseError } from "./transport.ts";
import { VALUE_BYTES_MAX, parse } from "./values.ts";
import { type StepView, isFinished, isWithdrawn } from "./wire.ts";

const BODY_BYTES_MAX = VALUE_BYTES_MAX + (1 << 20);
const POLL_INTERVAL_MIN_MS = 200;

export class Connection {
  readonly #transport: Transport;
  readonly #closing = Promise.withResolvers<never>();
  /** Rejects when this process may no longer act for the agent. */
  readonly closed = this.#closing.promise;
  stopped: Stopped | undefined;
  fence: number | undefined;
  /** Whether a call has reported that the agent is being cancelled. */
  cancelled = false;
  /** Learns the size of each accepted call that begins, reads or finishes a step, including its reply. */
  onStepCall: (name: string, bytes: number) => void = ignore;
  /** Learns of each call that commits progress or answers a read-only call, before it is sent. */
  onNewWork: () => void = ignore;
  #ending = false;

  constructor(transport: Transport) {
    this.#transport = transport;
    this.closed.catch(ignore);
  }

  close(reason = new Stopped("the agent has finished")): void {
    this.stopped ??= reason;
    this.#closing.reject(this.stopped);
    this.#transport.close();
  }

  /** All calls are idempotent, so an outage of any length only delays them. */
  async send<T = unknown>(call: string, body: object): Promise<T> {
    const text = JSON.stringify(body);
    const bytes = Buffer.byteLength(text);
    if (bytes > BODY_BYTES_MAX) throw new ApiError("too_large", `\`${call}\` has ${bytes} bytes; keep data above 16 MiB in a file`);
    const ends = call === "complete" || call === "fail";
    this.#ending ||= ends;
    if (ends || call === "stash" || (call === "query" && "reply" in body)) this.onNewWork();
    for (let failures = 0; ; failures++) {
      const response = await this.#post(call, text, failures);
      // The agent's end fences its other calls, whose replies can arrive first.
      if (this.#ending && !ends) return this.closed;
      if (this.stopped) throw this.stopped;
      if (response?.status === 200) {
        const isOfStep = call === "step" || call === "finish";
        if (isOfStep) this.onStepCall((body as { name: string }).name, bytes + Buffer.byteLength(response.text));
        return parse(response.text) as T;
      }
      if (response) this.#throwUnlessTransient(response);
      await delay(10 * 2 ** Math.min(failures, 6));
    }
  }

  /** Repeats a `step` call until the step has finished or satisfies `isReady`. */
  async poll(body: object, isReady: (step: StepView) => boolean = isFinished): Promise<StepView> {
    for (;;) {
      const began = performance.now();
      const step = await this.send<StepView>("step", body);
      this.cancelled ||= step.state === "CANCELLED" && !isWithdrawn(step);
      if (isFinished(step) || isReady(step)) return step;
      await delay(Math.max(0, began + POLL_INTERVAL_MIN_MS - performance.now()));
    }
  }

  /** Returns the step that finished first without reading its outcome, if one does within `seconds`. */
  async peek(steps: string[], seconds = 0): Promise<StepView | undefined> {
    // An error means that none has begun or finished, or else the steps' own requests get it too.
    const step = await this.send<StepView>("wait", { steps, peek: true, timeout: seconds }).catch(ignore);
    return step && isFinished(step) ? step : undefined;
  }

  async #post(call: string, text: string, failures: number): Promise<Response | undefined> {
    if (this.stopped) return undefined;
    try {
      return await this.#transport.post(call, text, this.fence);
    } catch (error) {
      if (error instanceof PrismError) throw error;
      if (failures === 20) console.error(`prism: still trying to reach ${this.#transport.address}: ${String(error)}`);
      return undefined;
    }
  }

  #throwUnlessTransient({ status, text }: Response): void {
    const { reason, message = "", retryable } = parseError(text);
    if (reason === undefined) {
      if (PROXY_STATUSES.includes(status)) return;
      throw new ApiError("internal", `unexpected HTTP ${status} response: ${text.slice(0, 200)}`);
    }
    if (reason === "cancelled") {
      this.cancelled = true;
      throw new Cancelled(message);
    }
    if (reason === "fenced" || reason === "input_changed") {
      const stopped = new Stopped(message);
      this.close(stopped);
      throw stopped;
    }
    if (!retryable) throw new ApiError(reason, message);
  }
}
