// Runs a call as a sequence of steps. Journals depend on their labels, inputs and results.

import { AsyncLocalStorage } from "node:async_hooks";

import type { Attempt } from "../attempt.ts";
import { Cancelled, StepCancelled, StepFailed, ignore } from "../errors.ts";
import { cleanup } from "../fibers.ts";
import { AttemptEnd } from "../local.ts";
import { currentScope } from "../scope.ts";
import type { Session } from "../session.ts";
import { type StepOptions, currentStep, recorder } from "../steps.ts";
import { digest } from "../values.ts";
import type { CallAttempts, CallRoute, CancelRoute, SendOutcome } from "./attempts.ts";
import type { FailureFields } from "./network.ts";
import { OpenTasks } from "./open-tasks.ts";
import type { PeerAddress } from "./peer.ts";
import type { MessageContent, WireMessage } from "./protocol.ts";
import { A2AError, type A2AReply, ERROR_CODES, type TaskSnapshot, replyOf } from "./replies.ts";
import { FAILED_STATES, isObject, optionalText } from "./tasks.ts";

// The deadline ends the attempts, and each attempt sets the delay of the next.
const RETRYING: StepOptions = { onCrash: "retry", maxAttempts: 1e9, onExhausted: "raise", backoff: { initial: 10, max: 10 } };
// Each refusal of a message adds two steps to the journal.
const REFUSALS_MAX = 30;
// The errors of a wait after which the task is not running.
const ENDED_CODES: readonly string[] = [...FAILED_STATES, "timeout", "task_not_found"];

function codeOf(error: unknown): string {
  return (error instanceof AttemptEnd ? error.fields.kind : undefined) ?? "";
}

function define(label: string, policy = RETRYING) {
  const retryOn = () => false;
  return recorder(`a2a.${label}`, { ...policy, writes: false, retryOn }, { runsProgram: false });
}

const STEPS = {
  connect: define("connect"),
  send: define("send"),
  unknown: define("unknown", { onCrash: "park", onExhausted: "park" }),
  wait: define("wait"),
  cancel: define("cancel"),
};

/** One call, in its own fiber. */
export class DurableCall {
  readonly #attempts: CallAttempts;
  readonly #url: string;
  readonly #openTasks: OpenTasks;
  /** The remote task, once it is known. */
  #task: string | undefined;
  /** The route and the message, from the moment at which a cancellation must reach the peer. */
  #route: CallRoute | undefined;
  #message: WireMessage | undefined;

  constructor(session: Session, attempts: CallAttempts, peer: PeerAddress, task: string | undefined) {
    this.#attempts = attempts;
    this.#url = peer.url;
    this.#openTasks = new OpenTasks(session, peer);
    this.#task = task;
  }

  /** Sends a message, and waits for a result or a question. Without one, waits for the task's result. */
  async reply(content?: MessageContent): Promise<A2AReply> {
    const { attempt } = currentScope();
    const abort = () => attempt?.signal.reason instanceof StepCancelled && this.#cancelWithoutStep(attempt);
    const listener = AsyncLocalStorage.bind(abort);
    attempt?.signal.addEventListener("abort", listener);
    try {
      return replyOf(await this.#reply(content));
    } catch (error) {
      const route = this.#route;
      const isCancelled = error instanceof Cancelled || error instanceof StepCancelled;
      if (route && isCancelled && !attempt?.signal.aborted) await cleanup(() => this.#cancel(route));
      throw error;
    } finally {
      attempt?.signal.removeEventListener("abort", listener);
    }
  }

  /** A cancelled step can run no further step, so the peer gets one unrecorded request. */
  #cancelWithoutStep({ effectKey }: Attempt): void {
    const [route, last] = [this.#route, { attempt: 1, effectKey, started: -Infinity, signal: new AbortController().signal }];
    if (route) cleanup(() => this.#attempts.cancel(last, route, this.#task, this.#message)).catch(ignore);
  }

  /** Cancels the task, and returns whether it has ended as cancelled. */
  async cancel(): Promise<boolean> {
    return this.#cancel(await this.#connect());
  }

  /** Cancels the task of another call, which has sent the message with this ID. */
  async abandon(id: string): Promise<void> {
    this.#message = { messageId: id, role: "ROLE_USER", parts: [] };
    await this.#cancel({ id });
  }

  async #reply(content: MessageContent | undefined): Promise<TaskSnapshot> {
    let route = await this.#connect();
    if (content) {
      const { reply, task, last } = await this.#deliver(route, { ...content, messageId: route.id, role: "ROLE_USER" });
      if (reply) return reply;
      [route, this.#task] = [last, task];
    }
    this.#route = route;
    return this.#step("wait", (attempt) => this.#follow(attempt, route, !content));
  }

  async #follow(attempt: Attempt, route: CallRoute, untilFinished: boolean): Promise<TaskSnapshot> {
    const snapshot = await this.#attempts.follow(attempt, route, String(this.#task), untilFinished).catch((error: unknown) => {
      if (ENDED_CODES.includes(codeOf(error))) this.#openTasks.remove(attempt, route.id, this.#task);
      throw error;
    });
    if (snapshot.state === "completed") this.#openTasks.remove(attempt, route.id, this.#task);
    else this.#openTasks.add(attempt, route.id, this.#task);
    return snapshot;
  }

  async #send(attempt: Attempt, route: CallRoute, message: WireMessage): Promise<SendOutcome> {
    const outcome = await this.#attempts.send(attempt, route, message).catch((error: unknown) => {
      // The message was not sent. A task that it would have answered stays open.
      if (codeOf(error) === "timeout") this.#openTasks.remove(attempt, route.id);
      throw error;
    });
    if (outcome.task) this.#openTasks.add(attempt, route.id, outcome.task);
    else if (outcome.reply ?? outcome.refusal) this.#openTasks.remove(attempt, route.id, outcome.reply && this.#task);
    return outcome;
  }

  /** Returns the last route, with a `reply` or a `task`. */
  async #deliver(first: CallRoute, message: WireMessage): Promise<SendOutcome & { last: CallRoute }> {
    this.#message = message;
    for (let [route, refusals] = [first, 0]; ; ) {
      const last = (this.#route = route);
      const { refusal, ...outcome } = await this.#step("send", (attempt) => this.#send(attempt, last, message), message.parts);
      if (outcome.reply ?? outcome.task) return { ...outcome, last };
      if (refusal) {
        if (!this.#task) this.#route = undefined;
        const retryAfterMs = Math.max(refusal.retryAfterMs ?? 0, Math.min(250 * 2 ** ++refusals, 60_000));
        route = await this.#connect(last, { ...refusal, retryAfterMs, isTransient: refusal.isTransient && refusals < REFUSALS_MAX });
        continue;
      }
      const task = await this.#decide(last);
      route = await this.#connect(last);
      if (task) return { task, last: route };
    }
  }

  /** Returns the task that an operator names, or nothing for a resend. Any other decision parks the agent again. */
  async #decide(route: CallRoute): Promise<string | undefined> {
    for (;;) {
      const decision = await this.#step("unknown", (attempt) => this.#attempts.park(attempt, route));
      if (isObject(decision) && (optionalText(decision.task) ?? decision.resend === true)) return optionalText(decision.task);
    }
  }

  #connect(earlier?: CallRoute, refusal?: FailureFields): Promise<CallRoute> {
    return this.#step("connect", async (attempt) => {
      const route = await this.#attempts.connect(attempt, this.#task, earlier, refusal);
      // The process may die as soon as the next step has sent the message.
      this.#openTasks.add(attempt, route.id, this.#task);
      return route;
    });
  }

  async #cancel(route: CancelRoute): Promise<boolean> {
    const cancel = async (attempt: Attempt) => {
      const { task, state } = await this.#attempts.cancel(attempt, route, this.#task, this.#message);
      this.#openTasks.remove(attempt, route.id, task);
      return state;
    };
    try {
      return (await this.#step("cancel", cancel)) === "canceled";
    } catch (error) {
      if (!(error instanceof A2AError)) throw error;
      // Only the end of the run gives a task a second try.
      if (currentScope().session.connection.cancelled) this.#openTasks.giveUp(route.id, this.#task);
      return false;
    }
  }

  async #step<Result>(label: keyof typeof STEPS, work: (attempt: Attempt) => Result, parts?: unknown): Promise<Awaited<Result>> {
    const call = { input: digest(this.#url), preview: () => JSON.stringify({ url: this.#url, parts }) };
    try {
      return await STEPS[label](currentScope(), call, () => work(currentStep() as Attempt));
    } catch (error) {
      if (!(error instanceof StepFailed)) throw error;
      const code = ERROR_CODES.find((known) => known === error.kind);
      throw code ? new A2AError(error.step, code, error.detail, this.#task) : error;
    }
  }
}
