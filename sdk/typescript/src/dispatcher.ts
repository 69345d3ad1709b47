// Makes an asynchronous program take the same decisions in every run.
//
// The program advances in ticks: it gets one outcome, and runs until its microtasks are drained. Outcomes follow
// their order in the journal, so the first run and each replay consist of the same ticks.

import { hasOtherWork, hasTimers } from "./activity.ts";
import { StepCancelled } from "./errors.ts";
import { OutcomeQueue } from "./outcomes.ts";
import type { Session } from "./session.ts";
import { type Call, Waiter } from "./waiter.ts";
import { isWithdrawn } from "./wire.ts";

// How long a call without an outcome can hold up the other branches.
const BARRIER_MS = 5000;
// Prism may hold a new call until the other branches have replayed theirs.
const BARRIER_IN_REPLAY_MS = 500;
// How long a replay gets to reach an earlier step, with and without a sign of other work.
const GAP_MS = { working: 1000, idle: 20 };
const TIMER_MS_MAX = 60_000;
// Further requests wait, which keeps a large `Promise.all` below Prism's limits on open steps and connections.
const LOCAL_STEPS_MAX = 256;
const REPLAYS_MAX = 64;

export class Dispatcher {
  readonly waiters = new Set<Waiter>();
  /** Counts the outcomes that code outside steps has got. */
  delivered = 0;
  readonly #session: Session;
  readonly #outcomes: OutcomeQueue;
  readonly #unsent = new Set<Waiter>();
  readonly #replaying = new Set<Waiter>();
  readonly #running = new Set<Waiter>();
  /** Waiters without a place in the journal. They resume in order, before any further outcome. */
  readonly #barriers = new Set<Waiter>();
  #tickEnd: (() => void)[] = [];
  #whenWaiting: (() => void)[] = [];
  #goal: { reached: () => boolean; resolve: () => void } | undefined;
  #held: { waiter: Waiter; since: number } | undefined;
  #immediate: NodeJS.Immediate | undefined;
  #timer: NodeJS.Timeout | undefined;
  #checking = false;
  #halted = false;

  constructor(session: Session) {
    this.#session = session;
    this.#outcomes = new OutcomeQueue(session.history);
  }

  /** Whether the program may advance without another reply. */
  get busy(): boolean {
    return this.#immediate !== undefined || this.#timer !== undefined;
  }

  /** Registers a call, which is sent after the current tick. */
  add(call: Call): Waiter {
    const waiter = new Waiter(call);
    this.waiters.add(waiter);
    this.#enqueue(waiter);
    return waiter;
  }

  #enqueue(waiter: Waiter): void {
    const { history } = this.#session;
    const recorded = history.sequences.get(waiter.name);
    history.reach(waiter.name);
    if (waiter.name) this.#session.output?.noteStep(waiter.name);
    if (waiter.name && waiter.call.scope.isCancelled()) {
      waiter.reply = { error: new StepCancelled(waiter.name) };
      this.#barriers.add(waiter);
    } else if (waiter.ordered && waiter.call.kind === "barrier") {
      this.#barriers.add(waiter);
    } else if (waiter.ordered && recorded !== undefined) {
      this.#outcomes.place(waiter, recorded);
      this.#replaying.add(waiter);
    } else {
      this.#unsent.add(waiter);
    }
    this.wake();
  }

  /** Stops waiting for a step, and cancels it unless `keep` is set. The caller settles the waiter, if anybody listens. */
  withdraw(waiter: Waiter, { keep = false } = {}): boolean {
    if (waiter.call.kind === "barrier" || !this.waiters.has(waiter)) return false;
    const { cancellations, history } = this.#session;
    this.#forget(waiter);
    if (!keep && !waiter.paused && (waiter.sent || history.has(waiter.name))) {
      waiter.cancellation = cancellations.add(waiter.name, waiter.call.stop?.bind(waiter.call));
    }
    waiter.controller.abort(new StepCancelled(waiter.name));
    this.wake();
    return true;
  }

  /** Cancels a wait's step, but keeps the waiter, so that a later cancellation still reaches the code that awaits it. */
  pause(waiter: Waiter): void {
    if (waiter.paused || waiter.call.scope.isCancelled() || !this.withdraw(waiter)) return;
    waiter.paused = true;
    waiter.sent = false;
    this.waiters.add(waiter);
  }

  cancel(waiter: Waiter, error: Error = new StepCancelled(waiter.name)): boolean {
    if (!this.withdraw(waiter) && !waiter.paused) return false;
    waiter.paused = false;
    waiter.settled.reject(error);
    return true;
  }

  atTickEnd(callback: () => void): void {
    this.#tickEnd.push(callback);
    this.wake();
  }

  endTick(): void {
    for (const callback of this.#tickEnd.splice(0)) callback();
  }

  /** Runs `callback` between ticks, once the program has caught up with the journal and waits for a step. */
  whenWaiting(callback: () => void): void {
    this.#whenWaiting.push(callback);
    this.wake();
  }

  /** Halts at the end of the first tick after which `reached` is true. */
  haltWhen(reached: () => boolean): Promise<void> {
    return new Promise((resolve) => {
      this.#goal = { reached, resolve };
      this.wake();
    });
  }

  /** Starts no more ticks. Calls inside running steps are still served. */
  halt(): void {
    this.#halted = true;
  }

  wake(): void {
    this.#immediate ??= setImmediate(() => this.#advance());
  }

  /** Starts the program's next tick, if its cause is known. */
  #advance(): void {
    clearTimeout(this.#timer);
    this.#immediate = this.#timer = undefined;
    if (this.#session.connection.stopped) return;
    this.endTick();
    for (const waiter of this.#unsent) if (!waiter.ordered) void this.#send(waiter);
    if (this.#goal?.reached()) {
      this.halt();
      this.#goal.resolve();
    }
    if (this.#halted) return void this.#session.prepare();
    if (this.#sendReplays() || this.#serveBarrier()) return;
    const first = this.#outcomes.first();
    if (!this.#isRecorded(first)) this.#sendNew();
    if (!first) {
      if (this.waiters.size > 0) for (const callback of this.#whenWaiting.splice(0)) callback();
    } else if (!this.#outcomes.isCertain(first)) {
      this.#check();
    } else if (first.reply && !this.#awaitsProgram(first)) {
      this.#resume(first);
    }
  }

  #isRecorded(waiter: Waiter | undefined): boolean {
    return waiter?.position !== undefined && waiter.position <= this.#session.history.last;
  }

  /** Returns whether a barrier has taken this tick or must be waited for. */
  #serveBarrier(): boolean {
    for (const waiter of this.#barriers) {
      if (waiter.reply) {
        this.#resume(waiter);
        return true;
      }
      if (!waiter.sent) {
        this.#sendNew();
        void this.#send(waiter);
      }
      const mayBeHeld = !this.#session.history.has(waiter.name) && this.#isRecorded(this.#outcomes.first());
      if (this.#holds(waiter, mayBeHeld ? BARRIER_IN_REPLAY_MS : BARRIER_MS)) return true;
      this.#barriers.delete(waiter);
    }
    return false;
  }

  /** Lets a branch catch up that waits for something other than a step, such as a file or a plain timer. */
  #awaitsProgram(first: Waiter): boolean {
    const { history } = this.#session;
    const { position = 0, reply } = first;
    const lasted = Math.min((reply?.step?.finished ?? 0) - (reply?.step?.started ?? 0), TIMER_MS_MAX);
    if (history.hasGap(position)) {
      const limit = hasOtherWork() ? GAP_MS.working + (hasTimers() ? lasted : 0) : GAP_MS.idle;
      if (this.#holds(first, limit * history.patience)) return true;
      history.skipGap(position);
    }
    // A timer may cancel the step again.
    return reply?.step !== undefined && isWithdrawn(reply.step) && hasTimers() && this.#holds(first, GAP_MS.working + lasted);
  }

  /** Whether `waiter` has held up the program for less than `limit` milliseconds. */
  #holds(waiter: Waiter, limit: number): boolean {
    if (this.#held?.waiter !== waiter) this.#held = { waiter, since: performance.now() };
    const left = this.#held.since + limit - performance.now();
    if (left > 0) this.#timer ??= setTimeout(() => this.wake(), Math.min(left, 50));
    return left > 0;
  }

  #check(): void {
    if (this.#checking) return;
    this.#checking = true;
    void this.#outcomes.check(this.#session.connection).then(() => {
      this.#checking = false;
      this.wake();
    });
  }

  /** Returns whether a recorded outcome has yet to arrive. */
  #sendReplays(): boolean {
    let count = 0;
    for (const waiter of this.#replaying) {
      if (++count > REPLAYS_MAX) break;
      if (!waiter.sent) void this.#send(waiter);
    }
    return count > 0;
  }

  #sendNew(): void {
    for (const waiter of this.#unsent) {
      if (waiter.call.kind === "local") {
        if (this.#running.size >= LOCAL_STEPS_MAX && !this.#session.history.has(waiter.name)) continue;
        this.#running.add(waiter);
      }
      this.#outcomes.add(waiter);
      void this.#send(waiter);
    }
    void this.#session.prepare();
  }

  async #send(waiter: Waiter): Promise<void> {
    waiter.sent = true;
    if (waiter.name) this.#session.journal.add(waiter.name);
    this.#unsent.delete(waiter);
    const isAwaited = () => !waiter.controller.signal.aborted;
    let reply: Waiter["reply"];
    try {
      const edits = waiter.call.scope.turn?.edits;
      edits?.admit(waiter);
      const dropping = edits?.fibers.dropOverdue(waiter);
      if (dropping) await dropping;
      // Prism may hold a cancellation until the recorded steps have been requested.
      if (!waiter.ordered || !this.#session.history.has(waiter.name)) await this.#session.prepare();
      reply = { step: isAwaited() ? await waiter.call.run(waiter) : undefined };
    } catch (error) {
      reply = { error };
    }
    if (!isAwaited() || this.#session.connection.stopped) return;
    waiter.reply = reply;
    this.#replaying.delete(waiter);
    this.#running.delete(waiter);
    if (!waiter.ordered) this.#resume(waiter);
    else if (waiter.call.kind === "barrier") this.#barriers.add(waiter);
    else this.#outcomes.place(waiter, reply.step?.sequence);
    this.wake();
  }

  #forget(waiter: Waiter): void {
    this.#outcomes.remove(waiter);
    for (const set of [this.waiters, this.#unsent, this.#replaying, this.#running, this.#barriers]) set.delete(waiter);
  }

  #resume(waiter: Waiter): void {
    const step = waiter.reply?.step;
    this.#forget(waiter);
    if (step && isWithdrawn(step) && waiter.call.renewable && this.#session.cancellations.hasAlone(waiter.name)) {
      waiter.renew();
      this.waiters.add(waiter);
      this.#enqueue(waiter);
    } else {
      if (waiter.ordered) this.delivered++;
      this.#session.output?.noteOutcome(step?.sequence);
      waiter.settle();
      this.wake();
    }
  }
}
