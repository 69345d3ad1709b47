// Detects a replay that leaves its recorded path.

import { ancestors } from "../history.ts";
import { isBelowWithdrawn } from "./journal.ts";
import { type AgentRecord, type StepRecord, type StepRequest, shapeOf } from "./records.ts";

export class Replay {
  readonly #agent: AgentRecord;
  /** The recorded steps that the run has not requested yet, in the order in which they began. */
  readonly #unvisited = new Map<string, StepRecord>();
  /** The steps that mark the end of the history. */
  readonly #last: Set<StepRecord>;
  #hasReceived = false;

  constructor(agent: AgentRecord) {
    this.#agent = agent;
    for (const step of agent.steps.values()) {
      const isNested = [...ancestors(step.name)].some((outer) => agent.steps.has(outer));
      const resumed = step.state === "RETRYING" && step.usedAttempts === 0;
      if (step.skippable || step.state === "CANCELLED" || isNested || resumed || isBelowWithdrawn(agent, step.name)) continue;
      this.#unvisited.set(step.name, step);
    }
    const expected = [...this.#unvisited.values()];
    this.#last = new Set([...expected.slice(-1), ...expected.filter(({ kind, state }) => kind === "receive" && state === "WAITING")]);
  }

  /** Marks a step as requested, or the steps of a fiber whose name ends with a slash. */
  visit(name: string): void {
    this.#hasReceived ||= this.#unvisited.get(name)?.message !== undefined;
    this.#unvisited.delete(name);
    if (name.endsWith("/")) for (const inner of this.#unvisited.keys()) if (inner.startsWith(name)) this.#unvisited.delete(inner);
  }

  #find(matches: (step: StepRecord) => boolean): StepRecord | undefined {
    return this.#agent.state === "CANCELLING" ? undefined : [...this.#unvisited.values()].find(matches);
  }

  /** Returns a step that this version of the program recorded and has yet to request. */
  strict(): StepRecord | undefined {
    return this.#find((step) => step.epoch === this.#agent.epoch);
  }

  #isCaughtUp(): boolean {
    return !this.#find((step) => this.#last.has(step)) && !this.strict();
  }

  /** Whether code that uses the name `marker` has yet to replay steps of an earlier version. */
  hasOlderHistory(marker: string): boolean {
    const [fiber] = ancestors(marker);
    const isAhead = (step: StepRecord) => this.#last.has(step) || (fiber !== undefined && step.name.startsWith(`${fiber}/`));
    return this.#find((step) => step.epoch < this.#agent.epoch && isAhead(step)) !== undefined;
  }

  /** Whether a step is not new, has no effect, or is free to leave the recorded path. */
  #isExempt({ name, patch }: StepRequest): boolean {
    const { steps } = this.#agent;
    const isNested = [...ancestors(name)].some((outer) => steps.get(outer)?.state === "RUNNING");
    return this.#unvisited.size === 0 || steps.has(name) || isNested || patch === true;
  }

  /** Returns the recorded `receive` before which a new step would run for a message that was already handled. */
  addedBefore(request: StepRequest): StepRecord | undefined {
    if (!this.#hasReceived || request.skippable || request.cleanup || this.#isExempt(request)) return undefined;
    return isBelowWithdrawn(this.#agent, request.name) ? undefined : this.#find((step) => step.kind === "receive");
  }

  /** Returns a recorded step whose effect a new step might repeat or replace. */
  stepConflict(request: StepRequest): StepRecord | undefined {
    if (this.#isExempt(request)) return undefined;
    const takesMessage = "receive" in request && !this.#isCaughtUp();
    const shape = shapeOf(request.name);
    return this.#find((step) => shapeOf(step.name) === shape || (takesMessage && step.kind === "receive")) ?? this.strict();
  }

  /** Returns a recorded step that a stash would drop before the run has replayed it. */
  stashConflict(fiber: string): StepRecord | undefined {
    return this.#isCaughtUp() ? undefined : this.#find((step) => step.name.startsWith(fiber && `${fiber}/`));
  }
}
