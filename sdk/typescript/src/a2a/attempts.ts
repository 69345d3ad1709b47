// One attempt of each step of a call. An unsuccessful attempt ends with `AttemptEnd`.
//
// Waiting is a retry of the same step, so a wait of any length needs one journal entry and no process.

import type { Attempt } from "../attempt.ts";
import { AttemptEnd } from "../local.ts";
import { type FailureFields, PeerFailure, type PeerNetwork } from "./network.ts";
import type { PeerAddress } from "./peer.ts";
import { type CardRoute, PeerClient, type PeerLink, type WireMessage, readCard } from "./protocol.ts";
import type { A2AErrorCode, StatusMark, TaskSnapshot } from "./replies.ts";
import { ASKING_STATES, FAILED_STATES, FINISHED_STATES, isSameStatus } from "./tasks.ts";

// Each wait is about a quarter of the time so far.
const [DELAY_MS_MIN, DELAY_FACTOR] = [50, 1.25];
const RETRY_AFTER_MS_MAX = 3_600_000;
// An hour less than the extension promises, for differences between clocks.
const RESEND_MS = 23 * 3_600_000;
const REQUEST_MS = 30_000;
// A direct reply arrives only when the agent's work is done.
const DIRECT_REPLY_MS = 900_000;
// The time for cancelling a task, which fits into an agent's default grace period.
export const CANCEL_MS = 20_000;
const CANCEL_REQUEST_MS = 5000;
// How long a server gets to show a message that it has received.
const SETTLE_MS = 5000;

export type CallAttempt = Pick<Attempt, "attempt" | "effectKey" | "signal" | "started">;

/** The result of `connect`. */
export interface CallRoute extends CardRoute {
  /** The message's ID. */
  id: string;
  /** The fingerprint of the credentials. */
  caller: string;
  time: number;
  deadline: number;
  /** The status that the message answers. */
  mark: StatusMark | undefined;
}

/** A route, or only the message's ID if the card has yet to be read. */
export type CancelRoute = CallRoute | Pick<CallRoute, "id">;

/** A `reply`, the `task` to wait for, a `refusal` without effect, or nothing if the message is in doubt. */
export interface SendOutcome {
  reply?: TaskSnapshot;
  task?: string;
  refusal?: FailureFields;
}

export interface CallSettings {
  network: PeerNetwork;
  peer: PeerAddress;
  timeoutMs: number;
  pollMs: number;
  log: (message: string) => void;
}

function fail(code: A2AErrorCode, message: string): never {
  throw new AttemptEnd({ message, retry: false, kind: code });
}

function failureOf(error: unknown): FailureFields {
  if (error instanceof PeerFailure) return error.fields;
  throw error;
}

/** The work of one call's steps. */
export class CallAttempts {
  readonly #settings: CallSettings;
  #hasWarned = false;

  constructor(settings: CallSettings) {
    this.#settings = settings;
  }

  /** After a `refusal` of the message, this first waits or fails, so that a resume sends it. */
  async connect(attempt: CallAttempt, task?: string, earlier?: CallRoute, refusal?: FailureFields): Promise<CallRoute> {
    const { peer, timeoutMs } = this.#settings;
    const deadline = earlier && refusal ? earlier.deadline : attempt.started + timeoutMs;
    try {
      if (refusal && attempt.attempt === 1) throw new PeerFailure(refusal.code, refusal.message, refusal);
      const link = this.#link(attempt, this.#timeUntil(deadline));
      const card = await readCard(link);
      const mark = earlier || !task ? earlier?.mark : (await new PeerClient(link, card).get(task)).mark;
      const [time, id] = [this.#now(), earlier?.id ?? attempt.effectKey];
      // Nothing was sent yet, so an agent that was stopped for longer than the timeout gets it again.
      return { ...card, mark, id, caller: peer.fingerprint(id), time, deadline: time < deadline ? deadline : time + timeoutMs };
    } catch (error) {
      const failure = failureOf(error);
      if (!failure.isTransient || this.#now() + this.#delay(attempt, failure) >= deadline) fail(failure.code, failure.message);
      return this.#retry(attempt, failure, deadline);
    }
  }

  async send(attempt: CallAttempt, route: CallRoute, message: WireMessage): Promise<SendOutcome> {
    const [{ peer }, { deadline }, now] = [this.#settings, route, this.#now()];
    // A server remembers a message only for a time, and only for the same caller.
    const mayResend = route.deduplicates && route.caller === peer.fingerprint(route.id);
    const isInTime = now < Math.min(deadline, route.time + RESEND_MS);
    if (attempt.attempt > 1 && !(mayResend && isInTime)) return this.#search(attempt, route, message);
    if (now >= deadline) fail("timeout", `the timeout passed before the message to ${peer.url} was sent`);
    try {
      const limitMs = this.#timeUntil(deadline, mayResend ? REQUEST_MS : DIRECT_REPLY_MS);
      const snapshot = await this.#client(attempt, route, limitMs).send(message);
      return snapshot.state === "completed" ? { reply: snapshot } : { task: snapshot.task };
    } catch (error) {
      const failure = failureOf(error);
      if (failure.isUnsent && attempt.attempt === 1 && !(mayResend && failure.isTransient)) return { refusal: failure };
      // An internal error is the server's answer, so a search could add nothing.
      if (!failure.isTransient || (failure.code === "peer_error" && !mayResend)) {
        fail(failure.code, `${failure.message}; the agent may have acted on the message`);
      }
      return this.#retry(attempt, failure, deadline);
    }
  }

  async #search(attempt: CallAttempt, route: CallRoute, message: WireMessage): Promise<SendOutcome> {
    const [{ url }, { deadline }] = [this.#settings.peer, route];
    try {
      const task = await this.#client(attempt, route).find(message);
      if (task) return { task };
    } catch (error) {
      const failure = failureOf(error);
      // Any other failure means that the server cannot list its tasks.
      if (failure.code === "unreachable" && this.#now() < deadline + CANCEL_MS) this.#retry(attempt, failure, deadline);
    }
    if (this.#now() < attempt.started + SETTLE_MS) this.#wait(attempt, `searching ${url} for message ${route.id}`, deadline);
    if (this.#now() >= deadline) fail("abandoned", `${url} did not answer in time, but may act on the message`);
    return {};
  }

  /** Parks the agent with an unknown outcome. Only an operator's retry leads to another attempt. */
  park(attempt: CallAttempt, route: CallRoute): unknown {
    if (attempt.attempt > 1) return { resend: true };
    const advice = `resume with --retry to send it again, with --result '{"task": "ID"}', or with --fail`;
    const message = `${this.#settings.peer.url} may have received message ${route.id}, but shows no task for it; ${advice}`;
    this.#settings.log(message);
    throw new AttemptEnd({ message, timed_out: true });
  }

  /** Returns the task once it has a result or a new question. Cancels it at the deadline. */
  async follow(attempt: CallAttempt, route: CallRoute, task: string, untilFinished: boolean): Promise<TaskSnapshot> {
    const [{ peer, timeoutMs }, { deadline }, client] = [this.#settings, route, this.#client(attempt, route)];
    const [name, isLate] = [`task ${peer.quote(task)} of ${peer.url}`, this.#now() >= deadline];
    let snapshot;
    try {
      snapshot = await client.get(task);
      if (ASKING_STATES.includes(snapshot.state) && !untilFinished && this.#isNew(route, snapshot)) return snapshot;
      if (isLate && !FINISHED_STATES.includes(snapshot.state)) snapshot = await client.cancel(task);
    } catch (error) {
      const failure = failureOf(error);
      if (!failure.isTransient) fail(failure.code, failure.message);
      if (this.#now() >= deadline + CANCEL_MS) fail("abandoned", `${name} did not finish in time, and may still run: ${failure.message}`);
      return this.#retry(attempt, failure, deadline);
    }
    const { state } = snapshot;
    if (state === "completed") return snapshot;
    if (state === "canceled" && isLate) fail("timeout", `${name} did not finish within ${timeoutMs / 1000}s, and was cancelled`);
    const reason = peer.quote(snapshot.message.map(({ text }) => text ?? "").join(" "));
    if (FAILED_STATES.includes(state)) fail(state as A2AErrorCode, `${name} ended as ${state}${reason && ": "}${reason}`);
    if (this.#now() >= deadline + CANCEL_MS) fail("abandoned", `${name} did not finish in time, and has not stopped`);
    return this.#wait(attempt, `${name} is ${state}${reason && ": "}${reason}`, deadline);
  }

  /** A task can still show the question that the message has answered. */
  #isNew({ mark, time }: CallRoute, snapshot: TaskSnapshot): boolean {
    return !mark || !isSameStatus(snapshot, mark) || (!mark.some(Boolean) && this.#now() >= time + SETTLE_MS);
  }

  /** Cancels a task, or the one that has the message. Returns its ID and final state. */
  async cancel(attempt: CallAttempt, route: CancelRoute, known?: string, message?: WireMessage): Promise<{ task: string; state: string }> {
    const link = this.#link(attempt, CANCEL_REQUEST_MS);
    let [problem, patience] = ["it has not stopped", CANCEL_MS];
    try {
      const client = new PeerClient(link, "url" in route ? route : await readCard(link));
      const task = known ?? (message && (await client.find(message)));
      const state = task && (await client.cancel(task)).state;
      if (task && state && FINISHED_STATES.includes(state)) return { task, state };
      if (!task) [problem, patience] = [`it shows no task for message ${route.id}`, SETTLE_MS];
    } catch (error) {
      const failure = failureOf(error);
      [problem, patience] = [failure.message, failure.isTransient ? CANCEL_MS : 0];
    }
    if (this.#now() < attempt.started + patience) this.#wait(attempt, problem, attempt.started + patience);
    const warning = `${this.#settings.peer.url} may still work on a cancelled call: ${problem}`;
    this.#settings.log(warning);
    return fail("abandoned", warning);
  }

  #now(): number {
    return this.#settings.network.now();
  }

  #link({ signal }: CallAttempt, limitMs: number): PeerLink {
    return { network: this.#settings.network, peer: this.#settings.peer, limitMs, signal };
  }

  #client(attempt: CallAttempt, route: CallRoute, limitMs = Math.max(this.#timeUntil(route.deadline), CANCEL_REQUEST_MS)): PeerClient {
    return new PeerClient(this.#link(attempt, limitMs), route);
  }

  #timeUntil(deadline: number, limit = REQUEST_MS): number {
    const remaining = deadline - this.#now();
    return remaining > 0 ? Math.min(Math.max(remaining, 1000), limit) : CANCEL_REQUEST_MS;
  }

  #delay({ attempt }: CallAttempt, failure?: FailureFields): number {
    const delay = Math.min(DELAY_MS_MIN * DELAY_FACTOR ** (attempt - 1), this.#settings.pollMs);
    return Math.max(delay, Math.min(failure?.retryAfterMs ?? 0, RETRY_AFTER_MS_MAX));
  }

  #retry(attempt: CallAttempt, failure: FailureFields, deadline: number): never {
    if (!this.#hasWarned) this.#settings.log(`${failure.message} (still trying)`);
    this.#hasWarned = true;
    return this.#wait(attempt, failure.message, deadline, failure);
  }

  #wait(attempt: CallAttempt, reason: string, deadline: number, failure?: FailureFields): never {
    const remaining = deadline - this.#now();
    const delay = Math.min(this.#delay(attempt, failure), remaining > 0 ? remaining : 1000);
    throw new AttemptEnd({ message: reason, retry: true, retry_after: `${Math.floor(delay) + 1}ms` });
  }
}
